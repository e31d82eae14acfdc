"""The rules for which files a fault or a clean-up may touch, on a temporary folder."""

import os
import time
from pathlib import Path

import pytest

from splitbrain.cluster.agent import paths
from splitbrain.cluster.agent.files import birth, creations, ownership
from splitbrain.cluster.agent.files.creations import EXPECTED, Creations
from splitbrain.cluster.agent.files.ownership import OwnFiles
from splitbrain.cluster.agent.files.shared_folders import refuse_shared
from splitbrain.cluster.agent.tool import RefusedError
from splitbrain.core.errors import UsageError
from splitbrain.core.system import DaemonSpec

pytestmark = pytest.mark.linux

HOUR_NS = 3600 * 10**9


@pytest.fixture
def srv(tmp_path, monkeypatch):
    """A folder on a host that outlives the run, which began an hour ago.

    Files count as born when they were modified, so that tests can choose their age.
    """
    monkeypatch.setattr(paths, "LASTING", tmp_path / "splitbrain")
    monkeypatch.setattr(creations, "_RESERVE_BYTES", 256)
    monkeypatch.setattr(birth, "birth_ns", lambda _path: None)
    paths.LASTING.mkdir()
    ownership.begin(loses_power=False)
    ownership._record(began_ns=time.time_ns() - HOUR_NS)
    creations.create()
    (tmp_path / "srv").mkdir()
    return (tmp_path / "srv").resolve()


def write(file: Path, *, hours_ago: int = 0) -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("data")
    if hours_ago:
        os.utime(file, ns=(0, time.time_ns() - hours_ago * HOUR_NS))
    return file


def created(path: Path) -> Path:
    """Record that a daemon has created what is at a path."""
    Creations().add("db", str(path), birth.identity(str(path)))
    return path


def left(srv: Path) -> set[str]:
    assert ownership.remove_data() == []
    return {str(path.relative_to(srv)) for path in srv.rglob("*")}


def test_a_declared_directory_owns_its_content_but_no_sibling_with_a_longer_name(srv):
    ownership.declare(str(srv / "data"))
    inside = [write(srv / "data/db"), write(srv / "data/wal/1"), srv / "data"]
    outside = [write(srv / "data2/db"), write(srv / "data.backup"), srv / "dat", srv]
    own = OwnFiles()
    assert [path for path in (*inside, *outside) if own.may_touch(path)] == inside
    assert left(srv) == {"data2", "data2/db", "data.backup"}


def test_a_sibling_with_a_longer_name_is_declared_and_checked_by_itself(srv):
    ownership.declare(str(srv / "data"))
    write(srv / "data2/db", hours_ago=2)
    with pytest.raises(RefusedError, match="data2/db is left from before this run"):
        ownership.declare(str(srv / "data2"))


def test_everything_may_be_touched_only_on_a_host_that_was_made_for_the_run(srv):
    file = write(srv / "theirs")
    assert (OwnFiles().may_touch(file), OwnFiles().damageable([file])) == (False, [])
    assert OwnFiles().may_touch(paths.LASTING / "db/file")
    ownership._state_file().unlink()
    assert (OwnFiles().may_touch(file), OwnFiles().damageable([file])) == (True, [file])


@pytest.mark.parametrize("hours_ago", [2, -2], ids=["past", "future"])
def test_a_file_with_a_time_outside_the_run_is_a_leftover_and_stays(srv, hours_ago):
    file = write(srv / "data/deep/db", hours_ago=hours_ago)
    with pytest.raises(RefusedError, match="db is left from before this run") as refusal:
        ownership.declare(str(srv / "data"))
    assert "empty" not in str(refusal.value).replace(str(srv), "")
    assert not OwnFiles().may_touch(file)
    assert "data/deep/db" in left(srv)


def test_the_run_has_the_times_from_its_first_moment_until_now(monkeypatch):
    monkeypatch.setattr(ownership.time, "time_ns", lambda: 20)
    assert [at for at in (9, 10, 20, 21) if not ownership.is_before_run(at, 10)] == [10, 20]


def test_a_file_is_as_old_as_its_birth_although_it_was_modified_since(srv, monkeypatch):
    write(srv / "data/db")
    monkeypatch.setattr(birth, "birth_ns", lambda _path: time.time_ns() - 2 * HOUR_NS)
    with pytest.raises(RefusedError, match="is left from before"):
        ownership.declare(str(srv / "data"))


def test_installed_files_are_removed_but_older_folders_stay(srv):
    write(srv / "data/installed")
    (srv / "data/lost+found").mkdir()
    os.utime(srv / "data/lost+found", ns=(0, 0))
    ownership.declare(str(srv / "data"))
    write(srv / "data/new/db")
    assert left(srv) == {"data", "data/lost+found"}


def test_an_old_link_to_a_folder_is_a_leftover(srv):
    (srv / "data").mkdir()
    (srv / "data/wal").symlink_to(srv)
    os.utime(srv / "data/wal", ns=(0, 0), follow_symlinks=False)
    with pytest.raises(RefusedError, match="wal is left from before"):
        ownership.declare(str(srv / "data"))


def test_a_link_stands_for_its_target_and_is_removed_without_it(srv):
    ownership.declare(str(srv / "data"))
    theirs, ours = write(srv / "theirs/file"), write(srv / "data/db")
    (srv / "data/out").symlink_to(theirs.parent)
    (srv / "in").symlink_to(ours)
    own = OwnFiles()
    assert not own.may_touch(srv / "data/out/file")
    assert not own.may_touch(srv / "data/../theirs/file")
    assert own.may_touch(srv / "in")
    assert left(srv) == {"in", "theirs", "theirs/file"}


def test_a_declared_directory_that_became_a_link_is_not_emptied(srv):
    ownership.declare(str(srv / "data"))
    (srv / "data").symlink_to(write(srv / "theirs/file").parent)
    assert "theirs/file" in left(srv)


def test_a_file_with_a_hard_link_of_others_is_not_damaged(srv):
    ownership.declare(str(srv / "data"))
    alone, backed_up, twin = (write(srv / "data" / name) for name in ("a", "b", "c"))
    os.link(backed_up, srv / "backup")
    os.link(twin, srv / "data/d")
    files = [alone, backed_up, twin, srv / "data/d", srv / "backup", srv / "data/gone"]
    assert OwnFiles().damageable(files) == [alone, twin, srv / "data/d"]


def test_a_created_file_is_owned_only_while_that_very_file_is_there(srv):
    own = OwnFiles()
    kept, replaced = created(write(srv / "kept")), created(write(srv / "replaced"))
    write(srv / "theirs").replace(replaced)
    assert (own.may_touch(kept), own.may_touch(replaced)) == (True, False)
    assert left(srv) == {"replaced"}


def test_a_created_folder_gives_no_right_to_what_others_put_there(srv):
    theirs = write(srv / "shared/theirs")
    for path in (theirs.parent, write(srv / "shared/db"), write(srv / "own/db"), srv / "own"):
        created(path)
    assert not OwnFiles().may_touch(theirs)
    assert left(srv) == {"shared", "shared/theirs"}


def test_a_path_whose_creation_a_power_cut_prevented_is_not_owned_later(srv):
    for name in ("made", "never"):
        Creations().add("db", str(srv / name), EXPECTED)
    write(srv / "made")
    ownership.begin(loses_power=True)
    write(srv / "never")
    assert left(srv) == {"never"}


@pytest.mark.parametrize(
    "folder", ["/", "//", "/data", "/srv/", "/var/lib", "/var/lib/db/..", "/tmp", "/home/ann"]
)
def test_a_shared_directory_cannot_be_declared(folder):
    with pytest.raises(RefusedError, match="give it a directory of its own"):
        refuse_shared(folder, "db")


def test_a_link_to_a_shared_directory_cannot_be_declared(tmp_path):
    (tmp_path / "data").symlink_to("/var/lib")
    with pytest.raises(RefusedError, match=r"leads to /var/lib, .* such as /var/lib/db$"):
        refuse_shared(str(tmp_path / "data"), "db")
    for own in ("/data/db", "/database", "/var/lib/db", "/home/ann/db", str(tmp_path)):
        refuse_shared(own, "db")


@pytest.mark.parametrize(
    ("data_dirs", "advice"),
    [
        ("/var/lib/db", "with the comma"),
        (("data",), "absolute path"),
        (("/var/lib/db", "~/db"), "absolute path"),
        (("",), "absolute path"),
    ],
)
def test_data_dirs_are_a_tuple_of_absolute_paths(data_dirs, advice):
    with pytest.raises(UsageError, match=advice):
        DaemonSpec(name="db", argv=("/bin/db",), data_dirs=data_dirs)
