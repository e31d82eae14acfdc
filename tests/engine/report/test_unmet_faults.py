"""A fault that the system never met is shown as such by every report, and by hunts."""

import json
from dataclasses import replace
from pathlib import Path

import pytest
import sickly_store

from splitbrain.analysis.suspects import likeliest
from splitbrain.checkers.every_run.faults import Faults
from splitbrain.cli.main import run_command
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.journal import FaultState
from splitbrain.core.reach import Reach
from splitbrain.core.verdict import Anomaly
from splitbrain.search.hunt.run_warnings import RunWarnings

WHY = "no message between nodes was affected"


@pytest.mark.thorough
def test_a_partition_of_nodes_that_never_talk_is_not_met(tmp_path: Path, capsys):
    words = ["run", "--system", f"{sickly_store.__file__}:SicklyStore", "--cluster", "sim"]
    words += ["--nodes", "3", "--nemesis", "partition", "--time-limit", "4", "--rate", "50"]
    assert run_command([*words, "--seed", "1", "--store", str(tmp_path), "--json"]) == 2
    result = json.loads(capsys.readouterr().out)
    assert {fault["met"] for fault in result["faults"]} == {0}
    assert f"the system met no fault of the kind 'partition': {WHY}" in str(result["rules"])

    page = (Path(result["path"]) / "report.html").read_text(encoding="utf-8")
    assert f"not met: {WHY}" in page
    for options in ([], ["--verbose"]):
        run_command(["check", result["path"], *options])
        assert "not met by the system)" in " ".join(capsys.readouterr().out.split())


def held(kind: str, met: int, *spared: str) -> FaultLife:
    reach = Reach(met=met, counted="packet", spared=spared)
    return FaultLife(id=kind, kind=kind, state=FaultState.HEALED, active_ns=1, reach=reach)


@pytest.mark.parametrize(
    ("lives", "facts", "rules"),
    [
        ([held("dns", 0), held("disk", 0)], {}, {"unmet-faults"}),
        ([held("dns", 0), held("dns", 1)], {}, set()),
        ([held("dns", 0), held("disk", 1)], {}, {"partial-schedule"}),
        ([held("dns", 0)], {"may_avoid_faults": True}, {"partial-schedule"}),
    ],
)
def test_a_run_is_unknown_only_if_it_met_no_fault(monkeypatch, lives, facts, rules):
    monkeypatch.setattr("splitbrain.checkers.every_run.faults.fault_lives", lambda _: lives)
    verdict = Faults(kinds=["dns"]).check(Evidence(faults=(), facts=facts))
    assert {record.rule for record in verdict.rules} == rules
    assert verdict.valid == ("unmet-faults" not in rules)


@pytest.mark.parametrize(("met", "suspects"), [(0, []), (1, ["partition"])])
def test_only_a_fault_that_was_met_is_suspected(met: int, suspects: list[str]):
    partition = replace(held("partition", met), nodes=("n1",))
    anomaly = Anomaly(name="lost-write", explanation="")
    assert [fault.id for fault in likeliest(anomaly, [partition])] == suspects


@pytest.mark.parametrize(
    ("runs", "named", "expected"),
    [
        ([[held("dns", 0)], [held("dns", 0)]], (), "met no fault of the kind 'dns'"),
        ([[held("dns", 0)], [held("packets", 1)]], ("dns",), "met no fault of the kind 'dns'"),
        ([[held("packets", 1, "multicast")]], (), "missed a part of the system: multicast"),
        ([[held("dns", 0)], [held("packets", 1)]], (), None),
        ([[held("dns", 0)], [held("dns", 1)]], ("dns",), None),
    ],
)
def test_a_hunt_warns_of_kinds_that_none_of_its_runs_has_met(runs, named, expected):
    warnings = RunWarnings()
    for seed, faults in enumerate(runs):
        warnings.record_faults(faults, seed, None)
    texts = [group.text for group in warnings.groups(named)]
    assert [expected in text for text in texts] == ([True] if expected else [])
