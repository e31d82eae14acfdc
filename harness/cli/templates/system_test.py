"""Test example under faults: pytest test_example.py"""

from pathlib import Path

from splitbrain.pytest_plugin import Runner

SYSTEM = str(Path(__file__).with_name("example.py"))


def test_example_is_linearizable_under_pauses(splitbrain: Runner) -> None:
    # Add "kill" once writes survive it. For a replicated system, use three nodes and "partition".
    run = splitbrain.run(system=SYSTEM, nodes=1, nemeses=["pause"], time_limit_s=10)
    assert run.valid, run.explanation
