"""Test that a correct system survives example: pytest test_example.py"""

from pathlib import Path

from splitbrain.pytest_plugin import Runner

NEMESIS = str(Path(__file__).with_name("example.py"))


def test_raft_survives_example(splitbrain: Runner) -> None:
    run = splitbrain.run(system="raft", nemeses=[NEMESIS], time_limit_s=10)
    assert run.valid, run.explanation
