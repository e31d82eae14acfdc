"""Test that a correct system passes example: pytest test_example.py"""

from pathlib import Path

from splitbrain.pytest_plugin import Runner

WORKLOAD = str(Path(__file__).with_name("example.py"))


def test_raft_passes_example(splitbrain: Runner) -> None:
    run = splitbrain.run(system="raft", workload=WORKLOAD, nemeses="partition", time_limit_s=10)
    assert run.valid, run.explanation
