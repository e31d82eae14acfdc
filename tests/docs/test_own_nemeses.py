"""The nemeses of docs/extend/nemesis.md work as printed, on every cluster."""

import ast
import dataclasses
import re
import shutil
from pathlib import Path
from unittest.mock import Mock

import pytest

from splitbrain import catalog
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import At, Fault, ResolvedFault
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.verdict import Status
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute

BLOCK = re.compile(r"Put this into `([^`]+)`[^\n]*:\n\n```python\n(.*?)```", re.DOTALL)
PAGES = {"extend/nemesis.md": {"nemeses/isolate.py"}}


@pytest.fixture
def project(tmp_path: Path, repository: Path) -> Path:
    for page, wanted in PAGES.items():
        found = dict(BLOCK.findall((repository / "docs" / page).read_text()))
        assert wanted <= set(found)
        for name, code in found.items():
            (tmp_path / name).parent.mkdir(exist_ok=True)
            (tmp_path / name).write_text(code)
    shutil.copy(repository / "examples/snippets/busy.py", tmp_path / "nemeses")
    return tmp_path


@pytest.fixture
def inventory(tmp_path: Path) -> str:
    """Hosts that look like somebody else's, in whose network the test runs."""
    hosts = _Bare(node_count=3)
    with hosts.entered():
        try:
            hosts.up()
            running = hosts._running
            running.end_leases()
            key = tmp_path / "key"
            key.touch(mode=0o600)
            key.write_text((running.state.path / "client_key").read_text())
            lines = ["[defaults]", 'key = "key"', "reboot = true"]
            for node, address in hosts.topology.addresses.items():
                pinned = running.host_keys[node].public
                lines += [f"[nodes.{node}]", f'address = "{address}"', f'host_key = "{pinned}"']
            (tmp_path / "hosts.toml").write_text("\n".join(lines) + "\n")
            yield str(tmp_path / "hosts.toml")
        finally:
            hosts.down()


class _Bare(Embedded):
    """Hosts on which nothing of the harness runs."""

    def _equip(self, node: str) -> None:
        """Leave the host as it booted."""

    def _prepare(self, node: str) -> None:
        """Leave the host as it booted."""

    def _prepare_folder(self, plan, host_key, client_key) -> None:
        """Mount no directory for the data of the harness."""
        super()._prepare_folder(plan, host_key, client_key)
        (plan.folder / "stores" / "data").rmdir()


def names(project: Path) -> tuple[str, ...]:
    """Return the reference of each nemesis that the pages show."""
    files = sorted((project / "nemeses").glob("*.py"))
    return tuple(f"{file}:{name}" for file in files for name in classes(file))


def reference(project: Path, name: str) -> str:
    (found,) = (known for known in names(project) if known.endswith(f":{name}"))
    return found


def classes(file: Path) -> list[str]:
    body = ast.parse(file.read_text()).body
    return [part.name for part in body if isinstance(part, ast.ClassDef)]


def kinds(project: Path) -> list[str]:
    return [catalog.nemesis(name).kind for name in names(project)]


def carry_out(project: Path, cluster: str, store: Path) -> RunResult:
    plan = Plan(
        system="raft",
        workload="register",
        nemeses=names(project),
        cluster=cluster,
        node_count=3,
        time_limit_s=8.0,
        interval_s=4.0,
        seed=3,
    )
    return execute(plan, store=store, monitor=NullMonitor())


def require_valid(result: RunResult, expected: list[str]) -> None:
    assert result.failure is None
    reasons = {name: (v.status.value, v.reasons) for name, v in result.verdicts.items()}
    assert result.status is Status.VALID, reasons
    states = {(event.kind, event.state) for _, event in result.evidence.faults or ()}
    for kind in expected:
        assert {(kind, "active"), (kind, "healed")} <= states


def test_the_nemeses_are_short_and_whole(project: Path) -> None:
    for name in names(project):
        path = Path(name.rpartition(":")[0])
        assert len(path.read_text().splitlines()) <= 30
        assert ast.get_docstring(ast.parse(path.read_text()))
    assert {"isolate", "busy"} <= set(kinds(project))


def test_a_facet_that_is_missing_refuses_with_the_reason(project: Path) -> None:
    testbed = Testbed(nodes=("n1",), host=None, daemons=None)
    isolate, busy = (catalog.nemesis(reference(project, name)) for name in ("Isolate", "Busy"))
    assert isolate.unavailable(testbed) == "it needs partitions and clocks"
    assert busy.unavailable(testbed) is None
    in_virtual_time = dataclasses.replace(testbed, later=lambda seconds, action: None)
    assert busy.unavailable(in_virtual_time) == "it needs hosts that carry out commands"


@pytest.mark.parametrize("victims", [("n1",), ("n1", "n2")])
def test_isolate_cuts_every_link_between_victims_and_others(project: Path, victims) -> None:
    nodes = ("n1", "n2", "n3", "n4", "n5")
    network, clocks = Mock(**{"cut.return_value": {}}), Mock(**{"skew.return_value": {}})
    testbed = Testbed(nodes=nodes, host=None, daemons=None, network=network, clocks=clocks)
    resolved = ResolvedFault(fault=Fault(id="a", kind="isolate", start=At(0)), nodes=victims)
    catalog.nemesis(reference(project, "Isolate")).inject(testbed, resolved)
    _, drops = network.cut.call_args.args
    for node in nodes:
        assert drops[node] == {peer for peer in nodes if (peer in victims) != (node in victims)}


def test_the_simulator_refuses_what_needs_commands(project: Path, tmp_path: Path) -> None:
    busy = reference(project, "Busy")
    plan = Plan(
        system="raft", workload="register", nemeses=(busy,), cluster="sim", time_limit_s=1.0
    )
    result = execute(plan, store=tmp_path / "store", monitor=NullMonitor())
    assert result.refused
    assert "it needs hosts that carry out commands" in str(result.failure)


def test_the_page_names_every_facet(repository: Path) -> None:
    text = (repository / "docs/extend/nemesis.md").read_text()
    optional = {field.name for field in dataclasses.fields(Testbed) if field.default is None}
    for name in {*optional, "daemons"}:
        assert f"`testbed.{name}`" in text.partition("## Facets")[2]


@pytest.mark.embedded
def test_they_work_on_embedded_hosts(project: Path, tmp_path: Path) -> None:
    require_valid(carry_out(project, "embedded", tmp_path / "store"), kinds(project))


@pytest.mark.embedded
@pytest.mark.slow("CI has the same nemeses on embedded hosts")
def test_they_work_on_hosts_of_ones_own(project: Path, inventory: str, tmp_path: Path) -> None:
    require_valid(carry_out(project, inventory, tmp_path / "store"), kinds(project))


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.embedded
def test_the_nemesis_that_restarts_daemons_works(repository: Path, tmp_path: Path) -> None:
    page = (repository / "docs/extend/nemesis.md").read_text()
    blocks = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    (code,) = (block for block in blocks if "class DropCache" in block)
    (tmp_path / "nemeses").mkdir()
    (tmp_path / "nemeses/drop_cache.py").write_text(code)
    require_valid(carry_out(tmp_path, "embedded", tmp_path / "store"), kinds(tmp_path))
