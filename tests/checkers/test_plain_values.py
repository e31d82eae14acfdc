"""Values of numpy and pandas in the verdicts of users' checkers."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from splitbrain import Anomaly, Checker, History, Operation, Outcome, Status, judge
from splitbrain.core.rules import AppliedRule
from splitbrain.core.value import canonical
from splitbrain.core.verdict import invalid

READ = Operation(
    process=0, session=0, f="read", outcome=Outcome.OK, invoke_index=0, complete_index=1
)
FRAME = pd.DataFrame({"token": [7, 7], "sold": pd.array([1, None], dtype="Int64")})
ROWS = [{"token": 7, "sold": 1}, {"token": 7, "sold": None}]


def judged(proof, **stats):
    class Books:
        name, needs = "books", frozenset()

        def check(self, evidence):
            return invalid([Anomaly(name="lost", explanation="lost", evidence=proof)], **stats)

    return judge(History.of([READ]), Books())


@pytest.mark.parametrize(
    ("given", "stored"),
    [
        (np.uint64(2**63 + 1), 2**63 + 1),
        ([np.True_, np.float32(0.5), np.float64("nan"), pd.NaT], [True, 0.5, "nan", None]),
        (np.array([[1], [2]]), [[1], [2]]),
        (np.array([1]), [1]),
        (FRAME, ROWS),
        (FRAME.token.value_counts(), {"7": 2}),
        (FRAME.set_index("token").sold, [1, None]),
        (FRAME.index, [0, 1]),
        ({np.int64(1): pd.Timestamp("2020-01-02")}, {"1": "2020-01-02 00:00:00"}),
        ({1: "a", "1": "b"}, "{1: 'a', '1': 'b'}"),
    ],
)
def test_they_are_stored_as_json(given, stored):
    verdict = judged(({"first": given},), figure=given)
    assert canonical(verdict.anomalies[0].evidence[0]) == canonical({"first": stored})
    assert canonical(verdict.stats["figure"]) == canonical(stored)


def test_a_frame_or_a_dictionary_can_be_the_whole_evidence():
    assert judged(FRAME).anomalies[0].evidence == tuple(ROWS)
    assert judged(ROWS[0]).anomalies[0].evidence == (ROWS[0],)


LATER = replace(READ, invoke_index=5, complete_index=6, result=[2**70])
HISTORY = History.of([READ, LATER])
LAST = HISTORY.frame().tail(1).reset_index(drop=True)


def judged_with(parts, **of_verdict):
    class Own(Checker):
        def check(self, evidence):
            return replace(invalid([Anomaly(name="x", explanation="x", **parts)]), **of_verdict)

    return judge(HISTORY, Own())


@pytest.mark.parametrize(
    "rows",
    [
        LAST,
        [*LAST.itertuples()],
        [LAST.iloc[0]],
        LAST.to_dict("records"),
        [replace(LATER, process=np.int64(0))],
    ],
)
def test_rows_of_the_frame_become_operations(rows):
    assert judged_with({"operations": rows}).anomalies[0].operations == (LATER,)


@pytest.mark.parametrize(
    ("parts", "of_verdict"),
    [
        ({"operations": [1]}, {}),
        ({"operations": None}, {}),
        ({"operations": LAST[["f"]]}, {}),
        ({"operations": [READ], "cycle": [(1, "why")]}, {}),
        ({"operations": [READ], "cycle": [(0, "why")], "edges": ["ww", "wr"]}, {}),
        ({"signature": [1]}, {}),
        ({"order": "first"}, {}),
        ({}, {"stats": [1]}),
        ({}, {"rules": [AppliedRule(rule="lost-log", text="gone", node=1)]}),
        ({}, {"warnings": None}),
    ],
)
def test_a_malformed_verdict_is_unknown_and_names_its_checker(parts, of_verdict):
    verdict = judged_with(parts, **of_verdict)
    assert verdict.status is Status.UNKNOWN
    assert "malformed verdict" in verdict.reasons[0]
    assert "test_plain_values.py, line" in verdict.reasons[0]
