"""Each planted bug is found with its schedule, which a correct system survives."""

from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.core.bug import PlantedBug
from splitbrain.core.fault import Schedule
from splitbrain.core.verdict import Status
from splitbrain.gate.outcome import run_once
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.search.hunt.supported_workloads import is_simulated

BUGS = [bug for bug in catalog.bugs() if is_simulated(bug.system)]
each_bug = pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.name)


@pytest.mark.thorough(after=10)
@each_bug
def test_every_bug_is_complete(bug: PlantedBug) -> None:
    assert bug.promise
    assert bug.origin
    assert bug.defect  # beside whatever masks it switched off
    assert Schedule.from_value(bug.schedule.to_value()) == bug.schedule
    prepared = prepare(catalog.plan_of_bug(bug, seed=0, cluster="sim"))
    assert bug.checker in {checker.name for checker in prepared.checkers}


def test_names_are_unique() -> None:
    names = [bug.name for bug in catalog.bugs()]
    assert len(set(names)) == len(names)
    assert sum(bug.system == "raft" for bug in BUGS) >= 12


@pytest.mark.thorough
@each_bug
def test_every_directed_schedule_finds_its_bug(bug: PlantedBug) -> None:
    outcome = run_once(catalog.plan_of_bug(bug, seed=0, cluster="sim"), 2000)
    assert outcome.has(bug.checker, [bug.anomaly]), str(outcome)


@pytest.mark.thorough
@each_bug
def test_the_correct_system_survives_the_schedule(bug: PlantedBug) -> None:
    plan = catalog.plan_of_bug(bug, seed=0, cluster="sim")
    options = {key: value for key, value in plan.options.items() if key not in bug.defect}
    outcome = run_once(replace(plan, bug=None, options=options), 3000)
    # While everybody is down nothing can succeed, which only the floor of operations dislikes.
    is_idle = str(outcome).startswith("unknown: stats: 0 operations succeeded while a fault")
    assert outcome.status == Status.VALID or is_idle, str(outcome)


def test_a_run_leaves_no_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr("tempfile.tempdir", None)
    bug = catalog.bug("votes-never-enough")
    run_once(catalog.plan_of_bug(bug, seed=0, cluster="sim"), 1)
    assert list(tmp_path.iterdir()) == []
