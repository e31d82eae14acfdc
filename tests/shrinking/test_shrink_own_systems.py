"""Test shrinking with the user-defined system of docs/clusters/simulator.md."""

from pathlib import Path

import pytest

from splitbrain.core.errors import UsageError
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute
from splitbrain.shrinking.stored_run import shrink

WRITES = """
        self.values[key] = value
        copies = ["""
FORGETS = """
        self.writes = getattr(self, "writes", 0) + 1
        if self.writes % EVERY:
            self.values[key] = value
        copies = ["""
INIT = """
    def __init__(self, *, read_anywhere=False):
"""
COUNTED = """
    thresholds = {"every": 1}

    def __init__(self, *, read_anywhere=False, every=40):
        global EVERY
        EVERY = every
"""
READS = """"value": self.values.get(key)}"""
FICKLE = """"value": random.choice([None, self.values.get(key)])}"""
MENDED = """"value": self.values.get(key) if Path("mended").exists() else None}"""


@pytest.fixture
def stage(repository: Path, tmp_path: Path):
    """Return a function that runs a changed version of the documented system."""
    code = (repository / "examples/snippets/copies.py").read_text()

    def run(*changes: tuple[str, str]) -> Path:
        changed = code
        for before, after in changes:
            assert before in changed
            changed = changed.replace(before, after)
        (tmp_path / "copies.py").write_text(f"import random\nfrom pathlib import Path\n\n{changed}")
        plan = Plan(
            system=f"{tmp_path / 'copies.py'}:Copies", workload="register", cluster="sim",
            node_count=3, time_limit_s=6.0, rate_hz=60.0,
        )  # fmt: skip
        result = execute(plan, store=tmp_path, monitor=NullMonitor())
        assert result.status is Status.INVALID, result.verdicts
        return result.path

    return run


@pytest.mark.thorough
def test_default_thresholds_are_lowered(stage, tmp_path):
    path = stage((WRITES, FORGETS), (INIT, COUNTED))
    found = shrink(path, store=tmp_path, monitor=NullMonitor())
    assert found.result.plan.options == {"every": 1}
    assert found.operations[1] <= 2


@pytest.mark.thorough
def test_nondeterministic_system_is_reported(stage, tmp_path):
    path = stage((READS, FICKLE))
    with pytest.raises(UsageError, match="the system is not deterministic, or its code"):
        shrink(path, store=tmp_path, monitor=NullMonitor())


class Mends(NullMonitor):
    """Mends the system once the run begins that is to be kept."""

    def started(self, plan: Plan, path: Path) -> None:
        Path("mended").touch()


@pytest.mark.thorough
def test_minimal_case_that_does_not_fail_again_names_its_cause(stage, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    path = stage((READS, MENDED))
    with pytest.raises(UsageError, match="did not fail again: the repeated run differs") as e:
        shrink(path, store=tmp_path, monitor=Mends())
    assert "the system is not deterministic" in str(e.value)
