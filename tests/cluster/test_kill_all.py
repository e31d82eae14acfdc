"""Kills and pauses on a slow node: their time limit is for the processes, not for the search."""

from types import SimpleNamespace

import pytest

from splitbrain.cluster.agent import processes


def test_late_kill_succeeds_if_no_process_is_left(monkeypatch):
    monkeypatch.setattr(processes, "of_daemon", lambda _: [])
    assert processes.kill_all(SimpleNamespace(name="db"), limit_s=-1.0) == []


def test_a_process_that_was_found_late_is_still_killed(monkeypatch):
    alive = [SimpleNamespace(pid=7, send_signal=lambda _: alive.clear())]
    monkeypatch.setattr(processes, "of_daemon", lambda _: [*alive])
    monkeypatch.setattr(processes, "_still_alive", lambda _: [])
    assert processes.kill_all(SimpleNamespace(name="db"), limit_s=-1.0) == [7]


def test_a_slow_search_does_not_fail_a_pause(monkeypatch):
    signals = []
    process = SimpleNamespace(pid=7, send_signal=signals.append)
    monkeypatch.setattr(processes, "of_daemon", lambda _: [process])
    monkeypatch.setattr(processes, "is_stopped", lambda _: bool(signals))
    assert processes.stop_all(SimpleNamespace(name="db"), limit_s=-1.0) == [7]


@pytest.mark.parametrize("act", [processes.kill_all, processes.stop_all])
def test_a_process_that_ignores_its_signal_is_named(monkeypatch, act):
    process = SimpleNamespace(pid=7, send_signal=lambda _: None)
    monkeypatch.setattr(processes, "of_daemon", lambda _: [process])
    monkeypatch.setattr(processes, "is_stopped", lambda _: False)
    with pytest.raises(TimeoutError, match=r"db: processes \[7\] do not"):
        act(SimpleNamespace(name="db"), limit_s=0.0)
