"""The checker for watches: an example of each anomaly, and a comparison with the definition."""

from collections import Counter
from random import Random
from typing import Any

import pytest
from scaling import scaled

from splitbrain.checkers.data_types.watch import Watch
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status, Verdict

UPDATES = {2: [[0, 10]], 3: [[0, None]], 4: [[5, 11]], 5: [[0, 12], [1, 12]], 6: [[1, 13]]}
EVENTS = [[2, 0, 10], [3, 0, None], [5, 0, 12], [5, 1, 12], [6, 1, 13]]


def judge(updates: dict[int, Any], start: int, *responses: Any, more: Any = ()) -> Verdict:
    """Judge a watch of items 0 and 1. A response is a list of events, or a progress."""
    about = {"watch": 1, "node": "n1", "items": [0, 2], "start": start}
    rows = [{"f": "update", "argument": u, "result": u, "version": at} for at, u in updates.items()]
    rows += more
    for response in responses:
        kind = "events" if isinstance(response, list) else "progress"
        rows.append({"f": "receive", "result": [{**about, kind: response}]})
    history = History.of(
        Operation(
            **{"outcome": Outcome.OK, **row},
            process=0 if row["f"] == "receive" else n + 1,
            session=0 if row["f"] == "receive" else n + 1,
            invoke_index=2 * n,
            complete_index=2 * n + 1,
        )
        for n, row in enumerate(rows)
    )
    return Watch().check(from_history(history))


@pytest.mark.parametrize(
    ("start", "responses", "name"),
    [
        (1, [EVENTS[:2], 4, EVENTS[2:], 6], None),
        (4, [3, EVENTS[2:4]], None),
        (1, [EVENTS[1:]], "lost-event"),
        (1, [[*EVENTS[:3], EVENTS[4]]], "lost-event"),
        (3, [EVENTS[2:]], "lost-event"),
        (1, [EVENTS, EVENTS[4:]], "nonmonotonic-watch"),
        (6, [[EVENTS[4], EVENTS[4]]], "nonmonotonic-watch"),
        (3, [EVENTS], "event-before-start"),
        (1, [EVENTS[:1], 3], "early-progress"),
        (6, [4, EVENTS[4:]], "progress-before-start"),
        (6, [[[6, 1, 99]]], "inconsistent-revisions"),
        (7, [[[7, 1, 99]]], "inconsistent-revisions"),
    ],
)
def test_each_broken_guarantee_has_its_name(start, responses, name):
    verdict = judge(UPDATES, start, *responses)
    assert {anomaly.name for anomaly in verdict.anomalies} == ({name} if name else set())
    assert verdict.valid == (name is None)


def test_a_deletion_that_is_lost_at_the_revision_of_a_compaction_has_its_own_name():
    for oldest in (2, 3):
        compact = {"f": "compact", "argument": 0, "result": oldest}
        (lost,) = judge(UPDATES, 3, EVENTS[2:], more=[compact]).anomalies
        assert lost.name == ("lost-deletion" if oldest == 3 else "lost-event")


def test_two_updates_must_not_get_one_revision():
    again = {"f": "update", "argument": [[9, 1]], "result": [[9, 1]], "version": 4}
    (found,) = judge(UPDATES, 1, EVENTS, more=[again]).anomalies
    assert found.name == "inconsistent-revisions"


@pytest.mark.parametrize(("outcome", "is_valid"), [(Outcome.INFO, True), (Outcome.FAIL, False)])
def test_an_update_without_an_answer_may_be_delivered(outcome, is_valid):
    update = {"f": "update", "argument": [[1, 99]], "outcome": outcome}
    assert judge(UPDATES, 7, [[7, 1, 99]], more=[update]).valid == is_valid


def test_without_events_nothing_is_known():
    assert judge(UPDATES, 7, 6).status is Status.UNKNOWN


def is_correct(due: list[Any], start: int, responses: list[Any]) -> bool:
    """After each response, exactly the events up to its revision have been delivered."""
    delivered: list[Any] = []
    for response in responses:
        if isinstance(response, list):
            delivered += response
            if delivered != [event for event in due if event[0] <= response[-1][0]]:
                return False
        elif response < start - 1 or any(e[0] <= response and e not in delivered for e in due):
            return False
    return True


def test_the_verdict_is_that_of_the_definition():
    seen = Counter[bool]()
    for seed in range(scaled(400)):
        rng = Random(seed)
        updates = {
            at: [[item, rng.choice([None, at])] for item in sorted(rng.sample(range(3), size))]
            for at, size in enumerate(rng.choices([1, 2], k=5), 2)
        }
        events = [[at, *change] for at in updates for change in updates[at] if change[0] < 2]
        start, responses = rng.randint(1, 4), list[Any]()
        for at in range(start - (rng.random() < 0.1), 7):
            batch = [event for event in events if event[0] == at and rng.random() > 0.04]
            responses += [batch] * (bool(batch) * (1 + (rng.random() < 0.04)))
            responses += [at + rng.randint(-2, 1)] * (rng.random() < 0.3)
        expected = is_correct([event for event in events if event[0] >= start], start, responses)
        assert (not judge(updates, start, *responses).anomalies) == expected, seed
        seen[expected] += 1
    assert min(seen[True], seen[False]) > seen.total() / 5
