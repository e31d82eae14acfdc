"""Check stored histories with refused operations and easily confused values."""

from pathlib import Path

import pytest

from splitbrain import judge
from splitbrain.formats.read import read_history

EXAMPLES = Path(__file__).parent.parent / "testdata" / "values"

SESSIONS = ("read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads")
REGISTERS = ("linearizable", "sequential", "causal", *SESSIONS, "regular", "staleness")

EXPECTED = [
    # (history, checkers, names of the anomalies)
    ("refused-delete", ("deletions",), set()),
    ("refused-write", ("deletions",), set()),
    ("cas-of-a-value-by-itself", REGISTERS, {"thin-air-read"}),
    ("cas-in-a-circle", ("linearizable",), {"broken-cas-chain"}),
    ("cas-in-a-circle", REGISTERS[1:], {"thin-air-read"}),
    ("smallest-integer", ("linearizable", "regular"), {"stale-read"}),
    ("smallest-integer", ("sequential", "causal"), {"write-co-read"}),
    ("smallest-integer", ("read-your-writes",), {"read-your-writes-violation"}),
    ("smallest-integer", ("staleness",), {"k-exceeded"}),
    ("negative-zero", REGISTERS, set()),
]


@pytest.mark.thorough(after=10)
@pytest.mark.parametrize(
    ("example", "checker", "names"),
    [(example, checker, names) for example, checkers, names in EXPECTED for checker in checkers],
)
def test_example_verdicts(example, checker, names):
    history = read_history(EXAMPLES / f"{example}.jsonl").history
    verdict = judge(history, checker, **({"k": 1} if checker == "staleness" else {}))
    assert {anomaly.name for anomaly in verdict.anomalies} == names
    assert verdict.valid is not bool(names), verdict
    assert not any("no read" in reason for reason in verdict.reasons)
