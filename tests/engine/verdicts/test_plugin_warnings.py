"""Warnings about users' code that raises, proves nothing, or is never used."""

from dataclasses import replace
from pathlib import Path

import pytest
from timed_runs import op as timed_op
from timed_runs import timed_run

from splitbrain import Evidence, Load, Nemesis, Workload, op
from splitbrain.core.literal_history import literal_history
from splitbrain.engine.verdicts.case import Case
from splitbrain.engine.verdicts.judge import judge_run
from splitbrain.engine.verdicts.warnings import list_warnings
from splitbrain.formats.checking.check import show_path
from splitbrain.generators import simulate
from splitbrain.pytest_plugin import Checked
from splitbrain.search.hunt.run_warnings import RunWarnings
from splitbrain.user_code import adapter
from splitbrain.workloads.register import Register
from splitbrain.workloads.shared.adapter import WorkloadAdapter

SHORT = {"cluster": "sim", "nodes": 3, "time_limit": 3}


@pytest.mark.parametrize(
    ("raising", "working", "is_expected", "warns"),
    [(4, 1, False, True), (4, 4, False, False), (2, 0, False, False), (4, 1, True, False)],
)
def test_an_operation_that_mostly_raises(raising, working, is_expected, warns):
    items = [op("release", outcome="info")] * raising + [op("release")] * working + [op("get")] * 9
    rows = [it if it.took_effect else replace(it, error="Odd: no") for it in literal_history(items)]
    kind = {"f": "release", "name": "Odd", "location": "a.py, line 3", "is_expected": is_expected}
    evidence = Evidence(history=literal_history(rows), facts={"client_exceptions": [kind]})
    warning = "4 of 5 release operations raised an exception without any fault: Odd: no"
    assert list_warnings(evidence) == (f"{warning} (a.py, line 3); see tracebacks.txt",) * warns


@pytest.mark.thorough
def test_a_stored_run_points_to_its_tracebacks(splitbrain, monkeypatch):
    def ask(*_):
        raise OSError("broken")

    monkeypatch.setattr("splitbrain.cluster.sim.simulator.Simulator.ask", ask)
    path = splitbrain.run(**SHORT, nemesis="none").result.path
    assert (path / "tracebacks.txt").read_text().count("== read raised OSError") == 1
    assert f"{path.name}/tracebacks.txt" in Checked(show_path(path), width=300).explanation


@pytest.mark.thorough
@pytest.mark.parametrize(("proof", "warns"), [({}, True), ({"dropped": 3}, False)])
def test_a_nemesis_that_proves_nothing(splitbrain, proof, warns):
    class Own(Nemesis):
        def inject(self, testbed, resolved):
            return proof

    result = splitbrain.run(**SHORT, nemesis=Own).result
    assert any("proved none of its faults" in line for line in result.warnings) == warns
    assert name_for_hunt(result) == ["unproved-nemesis"] * warns


def name_for_hunt(result):
    warnings = RunWarnings()
    warnings.record_run(result.bare(), 1, None)
    return [group.rule for group in warnings.groups()]


@pytest.mark.parametrize(
    ("writer", "warning", "name"),
    [
        ("_warn_of_false_results", "reworded", "false-for-refusal"),
        ("_warn_of_unproved_nemeses", "reworded", "unproved-nemesis"),
        ("find_mostly_raising", ("reworded", False), "raising-client"),
    ],
)
def test_a_hunt_names_a_warning_however_it_is_worded(monkeypatch, writer, warning, name):
    monkeypatch.setattr(f"splitbrain.engine.verdicts.warnings.{writer}", lambda *_: [warning])
    result = judge_run(Case(label="", path=Path(), evidence=timed_run([timed_op(1)])))
    assert result.warnings == ("reworded",)
    assert name_for_hunt(result) == [name]


async def process(self, client):
    await client.call("read", "own")


def adapted(base, **members):
    members |= {"checkers": lambda self, load: [], "__module__": __name__}
    return WorkloadAdapter(type("Own", (base,), members)(), "own.py")


@pytest.mark.parametrize("member", [{"process": process}, {"rate_hz": 5.0}, {"final_read": "get"}])
def test_a_member_that_a_built_in_parent_ignores(member):
    (warning,) = adapter.warnings_of(adapted(Register, **member))
    effect = "is used only by hunts" if "rate_hz" in member else "is not used"
    assert f"{next(iter(member))!r} {effect}, since Register has its own" in warning
    assert not adapter.warnings_of(adapted(Workload, **{"process": process} | member))


def test_the_advice_makes_the_members_count():
    phases = {"main": Workload.main, "final": Workload.final}
    workload = adapted(Register, process=process, final_read="get", **phases)
    load = Load(seed=1, nodes=("n1",), concurrency=1, time_limit_s=0.1)
    assert not adapter.warnings_of(workload)
    assert {it.key for it in simulate(workload.main(load), workers=1).operations} == {"own"}
    assert {it.f for it in simulate(workload.final(load, [1]), workers=1).operations} == {"get"}


def test_process_beside_an_own_main():
    def extends(self, load):
        return Workload.main(self, load)

    assert adapter.warnings_of(adapted(Workload, process=process, main=lambda self, load: None))
    assert not adapter.warnings_of(adapted(Workload, process=process, main=extends))
