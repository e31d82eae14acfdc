"""Values of numpy and pandas in the verdicts of users' checkers."""

import numpy as np
import pandas as pd
import pytest

from splitbrain import Anomaly, History, Operation, Outcome, judge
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
