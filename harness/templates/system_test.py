"""Test example under faults: pytest test_example.py"""

from pathlib import Path

from splitbrain.pytest_plugin import Runner

SYSTEM = str(Path(__file__).with_name("example.py"))


def test_example_is_linearizable_under_partitions(splitbrain: Runner) -> None:
    run = splitbrain.run(system=SYSTEM, nodes=3, nemeses="partition", time_limit_s=10)
    assert run.valid, run.explanation
