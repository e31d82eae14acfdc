"""When a file was created, and the list of those that daemons have created."""

import subprocess
import time

import pytest

from splitbrain.cluster.agent import paths
from splitbrain.cluster.agent.files import birth, creations, ownership
from splitbrain.cluster.agent.files.creations import EXPECTED, Creations

pytestmark = pytest.mark.linux

RESERVE = 64


@pytest.fixture
def listed(tmp_path, monkeypatch):
    """The file of an empty list."""
    monkeypatch.setattr(paths, "LASTING", tmp_path)
    monkeypatch.setattr(creations, "_RESERVE_BYTES", RESERVE)
    creations.create()
    return tmp_path / "creations.jsonl"


def test_a_file_or_link_is_born_when_stat_says_so(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "file").touch()
    (tmp_path / "link").symlink_to("/")
    for name in ("file", "link", "/proc/version"):
        stat = subprocess.run(["stat", "-c", "%.9W", name], capture_output=True, check=True)
        digits = bytes(filter(b"0123456789".__contains__, stat.stdout))
        assert birth.birth_ns(name) == (int(digits) or None)
    assert birth.birth_ns("missing") is None


def test_the_list_grows_only_when_it_is_full_and_keeps_every_line(listed):
    writers, used = (Creations(), Creations()), 0
    for number in range(20):
        writers[number % 2].add("db", f"/{number}", None, syncs=number == 3)
        used = len(listed.read_bytes().rstrip(b"\0"))
        assert listed.stat().st_size == -(-used // RESERVE) * RESERVE
    creations.create()
    assert listed.stat().st_size < used + RESERVE
    assert [*Creations().daemon_of] == [f"/{number}" for number in range(20)]


def test_only_a_line_that_must_be_on_the_disk_is_synced(listed, monkeypatch):
    synced = []
    monkeypatch.setattr(creations.os, "fdatasync", synced.append)
    Creations().add("db", "/a", None)
    assert not synced
    Creations().add("db", "/b", EXPECTED, syncs=True)
    assert synced


def test_lines_that_a_power_cut_has_torn_are_skipped(listed):
    listed.write_bytes(b'["db", "/a", nu\n["db", "/b", null]\n["db", "/c", null]' + bytes(9))
    assert [*Creations().daemon_of] == ["/b"]
    listed.write_bytes(b'["db", "/a", null]\n\0\0\n["db", "/stale", null]\n')
    assert [*Creations().daemon_of] == ["/a"]


def test_a_file_is_owned_while_it_is_expected_and_then_by_its_identity(listed, tmp_path):
    file, own = tmp_path / "data", Creations()
    own.add("db", str(file), EXPECTED)
    assert not own.has(str(file))
    file.touch()
    assert own.has(str(file))
    own.settle(str(file))
    assert (Creations().has(str(file)), Creations().expected) == (True, set())


def test_the_run_began_when_it_took_the_host_although_the_clock_was_set_since(listed, monkeypatch):
    second = 10**9
    monkeypatch.setattr(time, "clock_gettime_ns", lambda _clock: 50 * second)
    ownership.begin(loses_power=True)
    monkeypatch.setattr(time, "clock_gettime_ns", lambda _clock: 80 * second)
    monkeypatch.setattr(time, "time_ns", lambda: 1000 * second)
    ownership.begin(loses_power=False)  # after a reboot
    began_ns = ownership.began_ns()
    assert 969.9 * second < began_ns < 969.99 * second  # files may have the time of the last tick
    monkeypatch.setattr(time, "time_ns", lambda: 5 * second)
    assert (ownership.began_ns(), ownership.loses_power()) == (began_ns, True)


def test_the_first_leftover_is_reported(listed):
    assert ownership.leftover() is None
    ownership.note_leftover("db", "/srv/first")
    ownership.note_leftover("db", "/srv/second")
    assert ownership.leftover().startswith("/srv/first ")
