"""How long a run waits for a system to settle, on a clock that only the waits advance."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from splitbrain.engine.controller.final.settler import SettleOutcome, Settler
from splitbrain.engine.controller.optional_probes import GaveUpError


def settle(
    report, *, limit_s=60, patience_s=None, pace=1, down_from_s=1000, stopped_s=0, is_ended=False
):
    """Return the seconds waited and the outcome. report: what `unsettled` says at each second."""
    clock = SimpleNamespace(s=0)

    def wait(_seconds):
        clock.s += 1

    run = Mock(
        now_s=lambda: 100 + clock.s + stopped_s * clock.s, wait=wait, recovery_bound_s=lambda: 10
    )
    run.timing.stopped_s = lambda: stopped_s * clock.s
    run.system = SimpleNamespace(unsettled=lambda _: report(clock.s), settle_limit_s=limit_s)
    run.probes.watch = getattr
    run.cluster.topology.without.return_value = Mock(pace=pace)
    run.experiment.patience_s = patience_s
    run.control.stopped = is_ended
    run.cannot_settle = lambda: clock.s >= down_from_s
    outcome = Settler(run).settle("it did not settle")
    return clock.s, outcome


@pytest.mark.parametrize(("at_s", "reason"), [(5, None), (11, None), (12, "busy")])
def test_a_system_that_settles_after_its_bound_is_quoted(at_s, reason):
    outcome = SettleOutcome(has_settled=True, reason=reason)
    assert settle(lambda s: "busy" if s < at_s else None) == (at_s, outcome)


@pytest.mark.parametrize(
    ("options", "waited_s", "shortened_s"),
    [
        ({}, 60, None),
        ({"stopped_s": 3}, 60, None),
        ({"limit_s": None}, 10, None),
        ({"limit_s": 7, "pace": 3}, 21, None),
        ({"patience_s": 20}, 20, 20),
        ({"patience_s": 2}, 10, 10),
        ({"patience_s": 90}, 60, None),
    ],
)
def test_a_system_without_progress_gets_its_limit_or_a_hunts_patience(
    options, waited_s, shortened_s
):
    outcome = SettleOutcome(has_settled=False, reason="busy", shortened_to_s=shortened_s)
    assert settle(lambda _: "busy", **options) == (waited_s + 1, outcome)


@pytest.mark.parametrize(("until_s", "waited_s", "is_draining"), [(30, 35, False), (99, 61, True)])
def test_a_shrinking_backlog_gets_four_more_bounds_while_it_shrinks(until_s, waited_s, is_draining):
    at_s, outcome = settle(lambda s: f"{100 - min(s, until_s)} jobs", limit_s=20)
    assert (at_s, outcome.has_settled, outcome.is_draining) == (waited_s, False, is_draining)
    assert outcome.shortened_to_s is None


@pytest.mark.parametrize(("pace", "waited_s"), [(1, 11), (3, 17)])
def test_the_others_get_three_seconds_once_a_daemon_stays_down(pace, waited_s):
    outcome = SettleOutcome(has_settled=False, reason="busy")
    assert settle(lambda _: "busy", down_from_s=7, pace=pace) == (waited_s, outcome)


def test_a_run_that_is_ended_does_not_wait():
    outcome = SettleOutcome(has_settled=False, reason="busy")
    assert settle(lambda _: "busy", is_ended=True) == (0, outcome)


@pytest.mark.parametrize(("is_explained", "reason"), [(True, None), (False, "no answer")])
def test_a_probe_that_gives_up_means_unsettled_unless_that_is_explained(is_explained, reason):
    error = GaveUpError("no answer")
    error.is_explained = is_explained
    outcome = SettleOutcome(has_settled=is_explained, reason=reason)
    assert settle(Mock(side_effect=error)) == (0, outcome)
