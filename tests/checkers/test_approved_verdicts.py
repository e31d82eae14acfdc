"""Each checker gives its approved verdicts, with their proofs, explanations and figures."""

from pathlib import Path

import pytest
from approved_cases import FOLDER, describe, judge_case, read_cases

from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Anomaly, invalid

EACH_CHECKER = pytest.mark.parametrize("path", sorted(FOLDER.glob("*.jsonl")), ids=lambda p: p.stem)
ADVICE = "if you have meant this change, run `python tests/checkers/approved_cases.py`"
BATCH_SIZES = (
    "data_types.log.entries._AT_ONCE",
    "data_types.log.record._TEXTS_AT_ONCE",
    "data_types.set.presence._PAIRS_AT_ONCE",
    "every_run.overlaps._ROWS_AT_ONCE",
    "registers.causal_order.write_index._READS_AT_ONCE",
    "registers.seen_sessions.PAIRS_AT_ONCE",
    "shared.numbering._AT_ONCE",
    "transactions.accesses.AT_ONCE",
    "transactions.direct.PAIRS_AT_ONCE",
    "transactions.real_time._AT_ONCE",
    "transactions.versions.BLOCK",
)


def compare(path: Path, step: int = 1) -> None:
    """Assert that every so many cases of a file get their verdicts."""
    cases = [*enumerate(read_cases(path))][::step]
    assert cases
    for number, (case, approved) in cases:
        verdict = judge_case(path.stem, case)
        assert verdict.decode() == approved.decode(), f"{path}:{2 * number + 1}: {ADVICE}"


@pytest.mark.thorough
@EACH_CHECKER
def test_a_checker_gives_the_whole_verdict_that_was_approved(path: Path) -> None:
    compare(path)


@pytest.mark.thorough
@EACH_CHECKER
def test_the_size_of_batches_changes_no_verdict(path: Path, monkeypatch) -> None:
    for name in BATCH_SIZES:
        monkeypatch.setattr(f"splitbrain.checkers.{name}", 3)
    compare(path, step=2)


def test_the_description_of_a_verdict_lacks_only_defaults_and_the_duration() -> None:
    read = Operation(process=0, session=0, f="read", outcome=Outcome.OK, invoke_index=7)
    anomaly = Anomaly(name="stale-read", explanation="", operations=(read,))
    assert describe(invalid([anomaly], share=2 / 3, seconds=0.1)) == {
        "status": "invalid",
        "anomalies": [{"name": "stale-read", "explanation": "", "operations": [7]}],
        "stats": {"share": 0.666666667},
    }
