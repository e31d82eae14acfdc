"""With default options every workload finds a plain mistake, and passes the server without it."""

from pathlib import Path
from typing import Any

import pytest
from racy_server import DATA_TYPES

from splitbrain import catalog
from splitbrain.catalog.builtins import MAELSTROM_WORKLOADS, WORKLOADS
from splitbrain.cli.main import run_command
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Status, found_anomalies
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.runs.simulate import simulate

SERVER = f"{Path(__file__).with_name('racy_server.py')}:RacyServer"
PLANTED = {"topics": "forgotten-cursor", "membership": "forgotten-metadata"}
"""For workloads that need a protocol of their own, a planted bug that shows after a crash."""
SIMULATED = [*DATA_TYPES, *PLANTED]


def run(workload: str, nodes: int, *, is_broken: bool, **options: Any) -> RunResult:
    """Run a server with the default load and faults, also if it has a planted bug."""
    if workload in PLANTED:
        bug = catalog.bug(PLANTED[workload])
        server = {"system": bug.system, "options": bug.defect if is_broken else {}}
    else:
        server = {"system": SERVER, "options": {"workload": workload, "locks": not is_broken}}
    given = PlanOptions(
        cluster="sim", workload=workload, node_count=nodes, seed=2, **server, **options
    )
    return simulate(make_plan(given))


def require_told_apart(workload: str, nodes: int) -> None:
    broken = run(workload, nodes, is_broken=True)
    assert broken.status is Status.INVALID
    assert not {"logs", "recovery"} & {checker for checker, _ in found_anomalies(broken.verdicts)}
    correct = run(workload, nodes, is_broken=False)
    reasons = [why for one in correct.verdicts.values() if not one.valid for why in one.reasons]
    if (workload, nodes) == ("membership", 1):  # alone, a member has no failure to detect
        assert correct.status is Status.UNKNOWN
        assert reasons == ["no member is known to have watched another one"]
    else:
        assert correct.valid, reasons


def test_every_workload_has_a_broken_server():
    assert {*SIMULATED, "commands", "none"} == {*WORKLOADS, *MAELSTROM_WORKLOADS}


@pytest.mark.thorough
@pytest.mark.parametrize("workload", SIMULATED)
def test_on_one_node(workload: str):
    require_told_apart(workload, 1)


@pytest.mark.thorough
@pytest.mark.parametrize("workload", SIMULATED)
def test_on_three_nodes(workload: str):
    require_told_apart(workload, 3)


@pytest.mark.thorough
@pytest.mark.parametrize("workload", sorted(DATA_TYPES.keys() - {"watch"}))
def test_the_mistake_needs_concurrency(workload: str):
    """The workload `watch` is left out, since it cannot run with one client."""
    assert run(workload, 1, is_broken=True, concurrency=1, nemeses=(), time_limit_s=10.0).valid


RESERVE = """#!/bin/sh
cd "$TMPDIR"
{lock}
mkdir reserved || exit 1
sleep 0.2
rmdir reserved
"""


@pytest.mark.slow("CI has the same race on one node", but=["1"])
@pytest.mark.embedded
@pytest.mark.parametrize("nodes", [1, 3])
def test_commands_that_race(nodes: int, tmp_path: Path):
    """Here the user's commands are the service: two of them must not hold one reservation."""
    command = tmp_path / "commands" / "parallel_driver_reserve"
    command.parent.mkdir()
    options = f"run --nodes {nodes} --nemesis none --time-limit 3 --seed 2".split()
    options += ["--commands", str(command.parent), "--store", str(tmp_path / "store")]
    for lock, exit_code in (("", 1), ("exec 9>lock; flock 9", 0)):
        command.write_text(RESERVE.format(lock=lock))
        command.chmod(0o755)
        assert run_command(options) == exit_code
