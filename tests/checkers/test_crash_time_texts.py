"""A crash is dated by the controller's clock, and named with the faults at that time."""

from dataclasses import replace

import pytest
from timed_runs import fault, ns, timed_run

from splitbrain.checkers.every_run.crash_times import describe_crash_time, find_exit_time_ns
from splitbrain.checkers.every_run.daemon_exits import find_exits
from splitbrain.core.evidence import Log
from splitbrain.core.journal import ClockSample

EPOCH_S = 1_767_225_600
"""The first second of 2026."""
FAULTS = [fault("kill", 12, 14), fault("pause", 16, 20, ["n2"]), fault("partition", 18, 21, [])]
RUN = timed_run(faults=FAULTS, phases={"setup": 0, "main": 10}, epoch_ns=ns(EPOCH_S))


def exit_at(at_s):
    text = f"splitbrain: it ended by itself with status 1 at Unix time {EPOCH_S + at_s:.3f}"
    log = Log(node="n1", daemon="db", text=text)
    return log, find_exits(log, has_died=False)[0]


@pytest.mark.parametrize(
    ("at_s", "text"),
    [
        (9, "at start-up"),
        (10, "at 0.00 s, before any fault took hold"),
        (13, "at 3.00 s, during kill on n1"),
        (15.5, "at 5.50 s, 1.50 s after kill on n1 was healed"),
        (19, "at 9.00 s, during pause on n2 and partition"),
        (47, "at 37.00 s, 26.00 s after partition was healed"),
    ],
)
def test_a_crash_has_the_active_faults_or_else_the_last_one(at_s, text):
    log, ending = exit_at(at_s)
    assert describe_crash_time(RUN, log, 1, ending) == f" ({text})"


def test_without_an_exit_the_last_timestamp_before_the_crash_counts():
    lines = ["2026-01-01T00:00:11Z a", "2026-01-01T00:00:13Z b", "panic", "2026-01-01T00:00:19Z c"]
    log = Log(node="n1", daemon="db", text="\n".join(lines))
    assert "last timestamp at 3.00 s" in describe_crash_time(RUN, log, 3, None)
    assert not describe_crash_time(RUN, replace(log, text="panic"), 1, None)
    far_up = replace(log, text="\n".join([lines[0], *["busy"] * 1000]))
    assert not describe_crash_time(RUN, far_up, 1000, None)


@pytest.mark.parametrize(("offset_s", "exit_s"), [(3, 27), (-3, 33), (1, 30), (-0.5, 30)])
def test_a_clock_is_corrected_by_what_it_is_surely_off_while_no_fault_skews_it(offset_s, exit_s):
    samples = [("n2", 11, 7), ("n0", 11, 7), ("n1", 13, 9), ("n1", 15, offset_s)]
    clocks = tuple(
        (0, ClockSample(node=node, time_ns=ns(at), offset_ns=ns(off), uncertainty_ns=ns(1)))
        for node, at, off in samples
    )
    assert find_exit_time_ns(replace(RUN, clocks=clocks), "n1", exit_at(30)[1]) == ns(exit_s)


def test_an_exit_has_no_time_in_a_run_that_did_not_record_its_own():
    assert find_exit_time_ns(RUN, "n1", exit_at(30)[1]) == ns(30)
    assert find_exit_time_ns(replace(RUN, epoch_ns=None), "n1", exit_at(30)[1]) is None
