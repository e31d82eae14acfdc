"""A watch that is opened after the faults must deliver its client's own update in time."""

from dataclasses import replace

import pytest

from splitbrain.checkers.data_types.watch import Watch
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status

SECOND = 10**9
ABOUT = {"watch": 1, "node": "n1", "items": [300, 304], "start": 9}
WATCH = {"f": "watch", "argument": {"items": [300, 304], "start": 1}, "node": "n1"}
RECEIVE = {"f": "receive", "result": []}


def update(item=300):
    return {"f": "update", "argument": [[item, 1]], "result": [[item, 1]], "version": 9}


def judge(*rows, waited_s=30, settled=True, final_index=1):
    """All operations take from second 6 to 7, except the last, which begins later."""
    times = {"start_ns": 6 * SECOND, "end_ns": 7 * SECOND}
    *first, last = (
        Operation(
            **{"process": 1, "session": 1, "outcome": Outcome.OK, **times, **row},
            invoke_index=10 * number,
            complete_index=10 * number + 1,
        )
        for number, row in enumerate(rows, 1)
    )
    last = replace(last, start_ns=(7 + waited_s) * SECOND, end_ns=(8 + waited_s) * SECOND)
    final = (final_index, Phase(name="final", time_ns=0, settled=settled))
    return Watch().check(Evidence(history=History.of([*first, last]), phases=(final,)))


@pytest.mark.parametrize(("item", "waited_s"), [(300, 30), (303, 45)])
def test_silence_for_the_whole_time_is_a_lost_event(item, waited_s):
    rows = (WATCH, RECEIVE, WATCH, update(item), RECEIVE, RECEIVE)
    (lost,) = judge(*rows, waited_s=waited_s).anomalies
    assert lost.name == "lost-event"
    assert f"on n1 did not deliver a change within {waited_s} s" in lost.explanation
    assert [it.invoke_index for it in lost.operations] == [30, 40, 60]


@pytest.mark.parametrize("doubt", [{"waited_s": 29}, {"settled": False}])
def test_silence_is_unknown_if_it_was_shorter_or_the_system_was_still_busy(doubt):
    verdict = judge(WATCH, update(), RECEIVE, **doubt)
    assert verdict.status is Status.UNKNOWN
    assert "may still do so" in " ".join(verdict.reasons)


@pytest.mark.parametrize(
    "rows",
    [
        [WATCH, update(299), RECEIVE],
        [WATCH, update(304), RECEIVE],
        [WATCH, update(305), RECEIVE],
        [WATCH, update()],
        [{**WATCH, "argument": {"items": [300, 304], "start": 2}}, update(), RECEIVE],
        [WATCH, update(), {**RECEIVE, "outcome": Outcome.FAIL}],
        [WATCH, update(), {**RECEIVE, "process": 2}],
        [WATCH, update(), {"f": "compact", "argument": 1, "result": 9}, RECEIVE],
        [WATCH, update(), {**RECEIVE, "result": [{**ABOUT, "events": [[9, 300, 1]]}]}, RECEIVE],
    ],
)
def test_a_watch_that_owes_nothing_is_not_doubted(rows):
    verdict = judge(*rows)
    assert not verdict.anomalies
    assert "did not deliver" not in " ".join(verdict.reasons)


def test_a_watch_from_before_the_final_phase_may_stay_silent():
    assert not judge(WATCH, update(), RECEIVE, final_index=15).anomalies
