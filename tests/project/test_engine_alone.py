"""The engine runs and reports without the applications, and without the plug-ins it does not use.

The import contract cannot show this, because it does not see what the catalogue loads by name.
"""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from rings import ring_of

import splitbrain

pytestmark = pytest.mark.thorough

PROGRAM = """
import json, pathlib, sys

unimportable = set(json.loads(pathlib.Path("unimportable.json").read_text()))
refused = []  # the harness survives some failed imports, so record them too

class Refuser:
    def find_spec(self, name, path, target=None):
        if name in unimportable:
            refused.append(name)
            raise ModuleNotFoundError(f"{name} is outside the engine", name=name)

sys.meta_path.insert(0, Refuser())

from rich.console import Console
from splitbrain import catalog
from splitbrain.core.run import Plan
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.report.terminal.console import show_result
from splitbrain.runs.execute import execute

result = execute(eval(sys.argv[1]), store=pathlib.Path("store"), monitor=NullMonitor())
show_result(Console(), result)
assert not refused, refused
"""

# What the reference systems and the workloads share, and what a partition needs.
COMMON_PLUGINS = (
    *("system_under_test.reference", "system_under_test.client", "system_under_test.schedules"),
    *("workloads.final_reads", "workloads.keyed", "nemeses.partition", "nemeses.grudges"),
)


def list_modules() -> list[str]:
    """Return all modules and packages, without the leading `splitbrain.`."""
    top = Path(splitbrain.__file__).parent
    files = (file.relative_to(top).with_suffix("") for file in top.rglob("*.py"))
    return [".".join(file.parts).removesuffix(".__init__") for file in files]


def list_unimportable(used_plugins: tuple[str, ...]) -> list[str]:
    """Return all modules but the engine, some plug-ins, and the packages around these."""
    assert {ring_of(name) for name in used_plugins} == {"plugins"}
    prefixes = tuple(f"{name}." for name in used_plugins)
    modules = list_modules()
    kept = {
        name for name in modules if ring_of(name) == "engine" or f"{name}.".startswith(prefixes)
    }
    packages = {name.rsplit(".", depth)[0] for name in kept for depth in range(name.count(".") + 1)}
    return [f"splitbrain.{name}" for name in modules if name not in packages]


@pytest.mark.slow("other cases in CI take nearly all its branches", but=["valid"])
@pytest.mark.parametrize(
    ("plan", "used_plugins", "verdict"),
    [
        pytest.param(
            "Plan(system='pubsub', workload='topics', nemeses=('partition',), cluster='sim', "
            "node_count=3, time_limit_s=5, seed=1)",
            (
                "workloads.topics",
                "checkers.data_types.delivery",
                "checkers.data_types.topic_filters",
            ),
            "VALID",
            id="valid",
        ),
        pytest.param(
            "catalog.plan_of_bug(catalog.bug('stale-read'), seed=1, cluster='sim')",
            (
                *("workloads.register", "workloads.retry_steps"),
                *(
                    "checkers.registers",
                    "checkers.protocols.raft",
                    "checkers.protocols.raft_traces",
                ),
            ),
            "INVALID",
            id="invalid",
        ),
    ],
)
def test_a_simulation_needs_only_the_engine_and_its_own_plugins(
    tmp_path, plan, used_plugins, verdict
):
    unimportable = list_unimportable((*COMMON_PLUGINS, *used_plugins))
    assert {"splitbrain.cli", "splitbrain.system_under_test.databases"} <= {*unimportable}
    (tmp_path / "unimportable.json").write_text(json.dumps(unimportable))

    command = (sys.executable, "-c", PROGRAM, plan)
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert verdict in done.stdout.split(), done.stdout
    (page,) = tmp_path.glob("store/*/2*/report.html")
    assert verdict.lower() in page.read_text()
