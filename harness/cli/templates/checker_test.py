"""Test that example accepts a correct system and finds its anomaly: pytest test_example.py"""

from pathlib import Path

from splitbrain import judge, op
from splitbrain.pytest_plugin import Runner

CHECKER = str(Path(__file__).with_name("example.py"))


def test_example_accepts_a_correct_system(splitbrain: Runner) -> None:
    run = splitbrain.run(system="raft", checkers=[CHECKER], nemeses="none", time_limit_s=5)
    assert run.valid, run.explanation


def test_example_finds_a_value_that_was_never_written() -> None:
    verdict = judge([op("write", "x", 1), op("read", "x", result=7)], CHECKER)
    assert [anomaly.name for anomaly in verdict.anomalies] == ["thin-air-read"]
