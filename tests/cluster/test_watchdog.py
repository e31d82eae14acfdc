"""The watchdog heals a node despite errors."""

import json
from types import SimpleNamespace

import pytest

from splitbrain.cluster.agent import faults, paths, watchdog
from splitbrain.cluster.agent.faults import clock

pytestmark = pytest.mark.linux


class Over(BaseException):
    """Ends the loop."""


@pytest.fixture
def node(tmp_path, monkeypatch):
    """A node with an expired lease and an active fault."""
    for name in ("LEASE", "INTENT", "EXPIRED"):
        monkeypatch.setattr(paths, name, tmp_path / name.lower())
    paths.LEASE.write_text("1.0")
    paths.intend("cut")
    monkeypatch.setattr(clock, "follow", lambda: None)


def watch(monkeypatch, rounds, *heals):
    """Run the watchdog for some rounds, with these functions to heal faults."""
    kinds = {str(n): SimpleNamespace(heal=heal) for n, heal in enumerate(heals)}
    monkeypatch.setattr(faults, "known", lambda: kinds)
    left = iter(range(rounds - 1))

    def sleep(_s):
        if next(left, None) is None:
            raise Over

    monkeypatch.setattr(watchdog.time, "sleep", sleep)
    with pytest.raises(Over):
        watchdog.watch()


def cut(_layer):
    found = paths.intents()
    paths.forget("cut")
    return found


def recorded():
    return [json.loads(line)["undone"] for line in paths.EXPIRED.read_text().splitlines()]


def test_heals_although_clocks_cannot_be_followed(node, monkeypatch):
    monkeypatch.setattr(clock, "follow", lambda: {}["a surprise"])
    watch(monkeypatch, 1, cut)
    assert recorded() == [["cut"]]


def test_failure_to_heal_one_fault_does_not_stop_others(node, monkeypatch):
    watch(monkeypatch, 2, lambda _layer: {}["a surprise"], cut)
    assert recorded() == [["cut"]]


def test_expiry_is_recorded_once_there_is_space(node, monkeypatch):
    """This happens on a full disk."""
    paths.EXPIRED.mkdir()

    def make_room():
        if not paths.intents():
            paths.EXPIRED.rmdir()

    monkeypatch.setattr(clock, "follow", make_room)
    watch(monkeypatch, 2, cut)
    assert recorded() == [["cut"]]
