"""Nodes are called as their cluster calls them, before a run as in it."""

from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.cluster.ssh.keys import KeyPair
from splitbrain.core.errors import UsageError
from splitbrain.core.exit_code import BAD_USAGE
from splitbrain.core.fault import At, Condition, Fault, ResolvedFault, Schedule, When
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.prepare import prepare

MEMORY = Path(__file__).parents[1] / "testdata" / "plugins" / "memory.py"
PLAN = Plan(
    system=f"{MEMORY}:MemorySystem",
    workload="register",
    cluster=f"{MEMORY}:DatabaseCluster",
    node_count=3,
    concurrency=6,
    time_limit_s=1.5,
)
KILL = Fault(id="k", kind="kill", start=At(0.2), duration_s=0.3, target=["db1"])


def plan(**changes: object) -> Plan:
    return Plan(**{name: getattr(PLAN, name) for name in PLAN.__dataclass_fields__} | changes)  # type: ignore[arg-type]


@pytest.mark.thorough
@pytest.mark.parametrize("way", ["schedule", "resolved"])
def test_a_fault_may_name_the_hosts_of_the_cluster(tmp_path: Path, way: str) -> None:
    resolved = (ResolvedFault(fault=KILL, nodes=("db1",)),)
    asked = {"schedule": Schedule((KILL,))} if way == "schedule" else {"resolved": resolved}
    result = execute(plan(**asked), store=tmp_path, monitor=NullMonitor())
    assert result.failure is None
    assert result.status is Status.VALID, {k: v.reasons for k, v in result.verdicts.items()}
    hit = [event.resolved for _, event in result.evidence.faults or () if event.resolved]
    assert [item["nodes"] for item in hit] == [["db1"]]  # type: ignore[index, call-overload]


def test_unknown_node_is_reported_with_the_known_ones() -> None:
    fault = Fault(id="k", kind="kill", start=At(0.2), target=["n1"])
    with pytest.raises(UsageError, match=r"no node 'n1'; there are db1, db2, db3"):
        prepare(plan(schedule=Schedule((fault,))))
    start = When(Condition("journal", {"kind": "invoke"}, node="n1"), within_s=1.0)
    with pytest.raises(UsageError, match=r"no node 'n1'; there are db1, db2, db3"):
        prepare(plan(schedule=Schedule((Fault(id="k", kind="kill", start=start),))))


def test_a_fault_may_name_hosts_of_ones_own(tmp_path: Path) -> None:
    key = KeyPair.generate()
    (tmp_path / "key").write_text(key.private)
    hosts = [
        f'[nodes.db{n}]\naddress = "192.0.2.{n}"\nkey = "key"\nhost_key = "{key.public}"\n'
        for n in (1, 2, 3)
    ]
    (tmp_path / "hosts.toml").write_text("".join(hosts))
    own = plan(system="raft", cluster=f"{tmp_path / 'hosts.toml'}", schedule=Schedule((KILL,)))
    assert prepare(own).experiment.cluster.topology.nodes == ("db1", "db2", "db3")


@pytest.mark.thorough
def test_an_unknown_host_key_is_bad_usage_and_leaves_latest_alone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    execute(plan(), store=tmp_path / "store", monitor=NullMonitor())
    before = (tmp_path / "store" / "latest").resolve()
    hosts = "ssh:db1.invalid,db2.invalid"
    assert run_command(["run", "--cluster", hosts, "--time-limit", "1"]) == BAD_USAGE
    said = capsys.readouterr().err
    assert said.startswith("splitbrain: db1.invalid: the key of db1.invalid is not in ")
    assert said.endswith(
        f"db2.invalid: `splitbrain doctor --cluster {hosts}` shows how to fix each\n"
    )
    assert said.count("\n") == 1
    assert (tmp_path / "store" / "latest").resolve() == before


@pytest.mark.parametrize(
    ("nodes", "detail", "advice"),
    [
        (("db4",), None, "--nodes"),
        (("db1",), {"grudge": {"db1": ["db4"]}}, "--nodes"),
        (("n1",), None, "--schedule"),
    ],
)
def test_missing_nodes_of_a_replayed_run_are_reported_with_advice(
    nodes: tuple[str, ...], detail: dict[str, object] | None, advice: str
) -> None:
    resolved = ResolvedFault(fault=KILL, nodes=nodes, detail=detail)  # type: ignore[arg-type]
    with pytest.raises(UsageError, match=r"there are only db1, db2, db3: .*" + advice):
        prepare(plan(resolved=(resolved,)))
