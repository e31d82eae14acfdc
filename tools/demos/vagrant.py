"""Demonstration on virtual machines: Raft with network, clock and power faults.

`python -m splitbrain.demos.vagrant` exits 0 if Raft was valid, every fault was injected and healed,
and the machines were removed completely.
"""

import tempfile
import time
from pathlib import Path

from rich.console import Console
from rich.text import Text

from splitbrain.cluster.vagrant import cluster as vagrant
from splitbrain.cluster.vagrant.fleet import Fleet
from splitbrain.cluster.vagrant.settings import read_settings
from splitbrain.core.exit_code import FAILED, INVALID, UNKNOWN, VALID
from splitbrain.core.fault import After
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.value import Value
from splitbrain.demos import run_demo
from splitbrain.engine.report.terminal.live import LiveReport
from splitbrain.runs.execute import execute
from splitbrain.system_under_test.schedules import fault, schedule

NODES = 3
SEED = 11
LOAD_S = 90.0
HOUR_AHEAD: dict[str, Value] = {"shape": "jump", "offset_s": 3600}
FAULTS = schedule(
    fault("cut", "partition", 4.0, 10.0, shape="leader"),
    fault("future", "clock", After("cut", 3.0, healed=True), 8.0, "one", **HOUR_AHEAD),
    fault("dark", "power", After("future", 3.0, healed=True), 5.0, "leader"),
)


def main() -> int:
    """Run the demonstration and return the exit code."""
    console = Console(highlight=False, markup=False, emoji=False)
    status, missing = vagrant.status(NODES)
    if status == "MISSING":
        for what, advice in missing:
            console.print(Text(f"vagrant-demo: this needs {what}: {advice}"))
        return FAILED
    began_s = time.monotonic()
    fleet = Fleet(read_settings(NODES), lambda line: console.print(Text(line)))
    directory = fleet.settings.folder
    if fleet.roster() is not None:
        console.print(Text("using the machines that already exist; they are kept"))
        return _verdict(console, _run(console), began_s)
    try:
        with fleet.held():
            fleet.up()
        result = _run(console)
    finally:
        with fleet.held():
            fleet.destroy()
    if directory.exists():
        console.print(Text(f"the machines were not removed completely: {directory}"))
        return FAILED
    console.print(Text("the machines were removed completely"))
    return _verdict(console, result, began_s)


def _run(console: Console) -> RunResult:
    plan = Plan(
        system="raft",
        workload="register",
        cluster="vagrant",
        node_count=NODES,
        nemeses=FAULTS.kinds,
        schedule=FAULTS,
        time_limit_s=LOAD_S,
        concurrency=2 * NODES,
        seed=SEED,
    )
    report = LiveReport(console)
    try:
        return execute(plan, store=Path(tempfile.mkdtemp(prefix="splitbrain-")), monitor=report)
    finally:
        report.close()


def _verdict(console: Console, result: RunResult, began_s: float) -> int:
    active = {life.id for life in fault_lives(result.evidence.faults) if life.took_hold}
    missed = sorted({item.id for item in FAULTS} - active)
    all_expected = result.valid and not missed
    word = "as expected" if all_expected else "not as expected"
    inactive = f", and {', '.join(missed)} had no effect" if missed else ""
    seconds = time.monotonic() - began_s
    line = f"{word}: raft is {result.status.value}{inactive}; {seconds:.0f} s in total"
    console.print(Text(line, style="bold"))
    if result.interrupted:
        return UNKNOWN
    return VALID if all_expected else INVALID


if __name__ == "__main__":
    run_demo("vagrant-demo", main)
