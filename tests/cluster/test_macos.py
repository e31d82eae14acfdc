"""Everything that needs no namespaces works on an imitation of macOS, child processes included."""

import ast
import json
import os
import runpy
import subprocess
import sys
from pathlib import Path

import pytest

IMITATION = Path(__file__).with_name("as_on_macos")
MACOS = runpy.run_path(str(IMITATION / "macos_imitation.py"))
MAY_USE_LINUX = (
    "harness/util/linux.py",
    "harness/user_code/heartbeat.py",  # runs as a program that imports nothing of ours
    # What runs on nodes.
    "harness/cluster/agent/",
    "harness/cli/templates/system_server.py",
    "system_under_test/reference/node/",
    "system_under_test/maelstrom/bridge.py",
    "system_under_test/commands/keeper.py",
    # Clusters that need Linux, and say so.
    "harness/cluster/embedded/",
    "harness/cluster/containers/",
    "harness/cluster/kubernetes/",
    "harness/cluster/replay/",
    "harness/cluster/mounts.py",
    "harness/cluster/run_owner.py",
    "harness/cluster/vagrant/libvirt_host.py",
    "harness/cluster/vagrant/acceleration.py",
)
SIMULATED = ("--cluster", "sim", "--time-limit", "2", "--nodes", "3")


def uses_of_linux(code):
    """Return the expressions in a module that would fail on macOS."""
    names = {("ctypes", "CDLL")}
    for module, attributes in MACOS["LINUX_ONLY"].items():
        names |= {(module.__name__, attribute) for attribute in attributes}
    words = {name for _, name in names} | {*MACOS["LINUX_FOLDERS"]}
    if not any(word in code for word in words):  # most files need not be parsed
        return []
    uses = []
    for node in ast.walk(ast.parse(code)):
        match node:
            case ast.Attribute(ast.Name(module), name) if (module, name) in names:
                uses.append(node)
            case ast.ImportFrom(module, aliases):
                uses += [alias for alias in aliases if (module, alias.name) in names]
            case ast.Call(
                ast.Name("Path" | "open") | ast.Attribute(ast.Name("os" | "shutil")),
                [ast.Constant(path) | ast.JoinedStr([ast.Constant(path), *_]), *_],
            ) if MACOS["is_linux_path"](path):
                uses.append(node)
    return [ast.unparse(node) for node in uses]


@pytest.mark.parametrize(
    "code",
    ["os.eventfd(0)", "from os import pipe2", "Path(f'/proc/{pid}')", "os.statvfs('/dev/shm')"],
)
def test_uses_of_linux_are_recognised(code):
    assert uses_of_linux(code)


@pytest.mark.thorough
def test_the_controller_uses_linux_through_one_module(repository):
    uses = [
        f"{file}: {use}"
        for package in ("harness", "checkers", "nemeses", "workloads", "system_under_test")
        for file in (repository / package).rglob("*.py")
        if not str(file.relative_to(repository)).startswith(MAY_USE_LINUX)
        for use in uses_of_linux(file.read_text())
    ]
    assert uses == [], "move these to harness/util/linux.py"


def macos(folder, *words, program="splitbrain"):
    """Run an installed program as on macOS; return its status and output."""
    done = subprocess.run(
        [Path(sys.executable).with_name(program), *words],
        capture_output=True,
        text=True,
        check=False,
        cwd=folder,
        env={**os.environ, "HOME": str(folder), "PYTHONPATH": str(IMITATION)},
        timeout=300,
    )
    printed = done.stdout + done.stderr
    assert "Traceback" not in printed, printed
    assert "the harness failed" not in printed, printed
    assert "Error in sitecustomize" not in printed, printed
    return done.returncode, printed


def test_the_imitation_covers_child_processes(tmp_path):
    child = "import os, sys; print(sys.platform, os.path.exists('/proc/self'))"
    parent = f"import subprocess, sys; subprocess.run([sys.executable, '-IS', '-c', {child!r}])"
    assert macos(tmp_path, "-c", parent, program="python") == (0, "darwin False\n")


@pytest.mark.thorough
def test_both_entry_points(tmp_path):
    status, printed = macos(tmp_path, "--version")
    assert status == 0, printed
    assert macos(tmp_path, "-m", "splitbrain", "--version", program="python") == (0, printed)


def test_boxes_and_releases_are_fetched_in_the_only_network(tmp_path):
    code = "from splitbrain.cluster.embedded.network_namespace import machine_network\n"
    code += "with machine_network(): print('inside')"
    assert macos(tmp_path, "-c", code, program="python") == (0, "inside\n")


@pytest.mark.thorough
def test_pytest_plug_in(tmp_path):
    (tmp_path / "test_it.py").write_text(
        "def test_it(splitbrain):\n"
        "    assert splitbrain.run(system='raft', nemeses=[], time_limit_s=2).valid\n"
    )
    # These plug-ins import trio, which wants the kqueue of a real macOS.
    without = ("-p", "no:anyio", "-p", "no:hypothesispytest")
    status, printed = macos(tmp_path, *without, "--cluster", "sim", program="pytest")
    assert status == 0, printed
    assert "1 passed" in printed


@pytest.mark.slow("other cases in CI take all its branches")
def test_runs_in_worker_processes(tmp_path):
    how = ("--nemesis", "none", "--test-count", "2", "--workers", "2")
    status, printed = macos(tmp_path, "run", *SIMULATED, *how)
    assert status == 0, printed


@pytest.mark.thorough
@pytest.mark.parametrize("command", ["run", "hunt"])
def test_embedded_hosts_are_refused_with_advice(tmp_path, command):
    status, printed = macos(tmp_path, command, "--cluster", "embedded")
    assert status != 0
    assert "Linux" in printed
    assert "--cluster sim" in printed


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_simulated_run_and_report(tmp_path):
    how = [*SIMULATED, "--nemesis", "none"]
    status, printed = macos(tmp_path, "run", *how, "--store", "store")
    assert status == 0, printed
    (run,) = tmp_path.glob("store/*/*/plan.json")
    for word in ("check", "show"):
        status, printed = macos(tmp_path, word, str(run.parent))
        assert status == 0, printed
        assert "VALID" in printed


@pytest.mark.slow("CI has runs on an inventory, and the module that differs on macOS")
@pytest.mark.embedded
def test_inventory_run(foreign, tmp_path):
    path = foreign.file("from_macos")
    how = ["--nemesis", "partition,kill,pause", "--interval", "2", "--time-limit", "6", "--json"]
    how += ["--client-processes", "2"]
    status, printed = macos(tmp_path, "run", "--cluster", path, *how, "--store", "store")
    assert status == 0, printed
    assert json.loads(printed[printed.index("{") :])["verdict"] == "valid"
    assert foreign.remains() == {}
