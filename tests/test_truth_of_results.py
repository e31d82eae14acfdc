"""`assert result` passes only for a valid result."""

from pathlib import Path

import pytest

from splitbrain import Evidence, Status
from splitbrain.core.exit_code import INVALID, UNKNOWN, VALID
from splitbrain.core.run import RunResult
from splitbrain.engine.store.summary_file import HuntSummary
from splitbrain.pytest_plugin import Checked, Hunted
from splitbrain.shrinking.recheck import Presence, Recheck, Tally


@pytest.mark.parametrize("status", Status)
def test_a_run(status):
    result = RunResult(label="kv", path=Path(), status=status, verdicts={}, evidence=Evidence())
    assert bool(result) is bool(Checked(result)) is (status is Status.VALID)


@pytest.mark.parametrize("code", [VALID, INVALID, UNKNOWN, None])
def test_a_hunt(code):
    summary = HuntSummary(counts={}, failures=(), ended="time", exit_code=code)
    assert bool(summary) is bool(Hunted(summary)) is (code == VALID)


@pytest.mark.parametrize("presence", Presence)
def test_a_recheck(presence):
    fields = {"presence": presence, "tally": Tally(0, 4), "required": 4}
    assert bool(Recheck(**fields)) is (presence is Presence.GONE)
    assert not Recheck(**fields, other_failures=(Path("run"),))
