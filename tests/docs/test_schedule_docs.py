"""The example of docs/reference/schedules.md is a schedule, and a run follows it."""

import json
import re
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain import catalog, fault_lives
from splitbrain.cli.main import run_command
from splitbrain.core.errors import UsageError
from splitbrain.core.fault import After, At, Condition, Fault, ResolvedFault, Schedule, When
from splitbrain.core.run import ALL_DRAWINGS, Plan
from splitbrain.core.value import Value
from splitbrain.engine.store.run_directory import read_schedule
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.simulate import simulate

PLAN = Plan(system="raft", workload="register", node_count=3, time_limit_s=6.0)


@pytest.fixture
def text(repository: Path) -> str:
    return (repository / "docs/reference/schedules.md").read_text()


@pytest.fixture
def example(text: str, tmp_path: Path) -> Path:
    (block,) = re.findall(r"```json\n(.*?)```", text, re.DOTALL)
    file = tmp_path / "mine.json"
    file.write_text(block)
    return file


def test_the_example_shows_every_kind_of_start_and_is_accepted(example: Path) -> None:
    schedule = read_schedule(example)
    assert {type(fault.start) for fault in schedule} == {At, After, When}
    prepare(replace(PLAN, schedule=schedule))


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_the_python_example_injects_both_faults(text: str) -> None:
    (code,) = re.findall(r"```python\n(.*?)```", text, re.DOTALL)
    injected = []

    def run(system: str, schedule: Schedule, time_limit_s: float) -> SimpleNamespace:
        plan = replace(PLAN, system=system, schedule=schedule, time_limit_s=time_limit_s)
        result = simulate(replace(plan, cluster="sim", node_count=5))
        injected.extend(life.id for life in fault_lives(result.evidence.faults) if life.took_hold)
        return SimpleNamespace(valid=result.valid, explanation=result.rules)

    names: dict = {}
    exec(code, names)
    names["test_a_crash_during_a_partition"](SimpleNamespace(run=run))
    assert injected == ["cut", "crash"]


def test_what_there_is_is_described(text: str) -> None:
    known = {*Fault.__annotations__, *Condition.__annotations__, *ALL_DRAWINGS, *catalog.PACKAGES}
    assert set(re.findall(r"^\| `(\w[\w-]*)`", text, re.MULTILINE)) == known


def test_packages_are_listed_with_their_kinds(text: str) -> None:
    for name, listed in catalog.PACKAGES.items():
        if name != "all":
            assert f"| `{name}` | {', '.join(f'`{kind}`' for kind in listed)} |" in text


@pytest.mark.slow("CI reads this example, and follows other schedules on hosts")
@pytest.mark.embedded
def test_a_run_follows_the_example(
    example: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(example.parent)
    arguments = ["run", "--schedule", str(example), "--nodes", "3", "--time-limit", "10"]
    assert run_command([*arguments, "--rate", "200", "--json"]) == 0
    said = json.loads(capsys.readouterr().out)
    faults = said["checkers"]["faults"]["stats"]["kinds"]
    assert {kind: row["active"] for kind, row in faults.items()} == {
        "clock": 1,
        "kill": 1,
        "partition": 1,
    }


@pytest.mark.parametrize(
    ("fault", "said"),
    [
        ({"kind": "kill", "target": "leadr"}, "'leadr' is not a target"),
        ({"kind": "kill", "target": ["n4"]}, "there is no node 'n4'; there are n1, n2, n3"),
        ({"kind": "kill", "target": []}, "the target is an empty list"),
        (
            {"kind": "partition", "params": {"shape": "half"}},
            "majority, one, one-way or null, not 'half'",
        ),
        ({"kind": "clock"}, 'needs "offset_s"'),
        ({"kind": "kil"}, "there is no nemesis 'kil'"),
    ],
)
def test_a_mistake_is_found_before_anything_starts(fault: dict[str, object], said: str) -> None:
    whole = {"id": "a", "start": {"at_s": 1}, **fault}
    schedule = Schedule.from_value({"version": 1, "faults": [whole]})  # type: ignore[dict-item]
    with pytest.raises(UsageError) as raised:
        prepare(replace(PLAN, schedule=schedule))
    assert said in str(raised.value)


def test_clusters_that_cannot_hit_clients_refuse_it_before_the_run() -> None:
    late = {"loss": 1, "peers": "clients"}
    schedule = Schedule((Fault(id="a", kind="packets", start=At(1.0), params=late),))
    said = "^the fault 'a': only embedded hosts support faults between clients and nodes$"
    with pytest.raises(UsageError, match=said):
        prepare(replace(PLAN, schedule=schedule, cluster="sim"))
    prepare(replace(PLAN, schedule=schedule))


def test_nodes_of_a_bigger_run_are_refused_with_what_to_do() -> None:
    fault = Fault(id="a", kind="kill", start=At(1.0))
    said = r"'a' involved n5, and there are only n1, n2, n3: .* --nodes"
    with pytest.raises(UsageError, match=said):
        prepare(replace(PLAN, resolved=(ResolvedFault(fault=fault, nodes=("n1", "n5")),)))


def test_nodes_on_the_other_side_of_a_cut_must_be_there_too() -> None:
    fault = Fault(id="a", kind="partition", start=At(1.0))

    def cut_off_from(*others: str) -> Plan:
        detail: Value = {"shape": "leader", "grudge": {"n1": [*others]}}
        return replace(PLAN, resolved=(ResolvedFault(fault=fault, nodes=("n1",), detail=detail),))

    prepare(cut_off_from("n2", "n3"))
    with pytest.raises(UsageError, match="'a' involved n4, and there are only n1, n2, n3"):
        prepare(cut_off_from("n2", "n4"))
