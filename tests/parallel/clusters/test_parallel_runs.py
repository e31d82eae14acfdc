"""Several clusters on this machine, and files of another one."""

import io
import json
import os
import signal
import subprocess
import sys
import tarfile
import time
from pathlib import Path

import pytest

from splitbrain.core.run import Plan
from splitbrain.parallel.clusters.received_files import receive
from splitbrain.parallel.clusters.sent_files import archive_of

SMALL = "--cluster embedded --workload register --nodes 1 --rate 20 --nemesis none --json"
SHOW = """
import os, pathlib, sys
from splitbrain.parallel.clusters.received_files import show_files
show_files(pathlib.Path(sys.argv[1]))
os.execvp("cat", ["cat", *sys.argv[2:]])
"""


@pytest.mark.embedded
@pytest.mark.thorough
@pytest.mark.parametrize(
    "command",
    [
        "hunt",
        pytest.param(
            "run --test-count 5",
            marks=pytest.mark.slow("CI interrupts a hunt with the same workers"),
        ),
    ],
)
def test_ctrl_c_ends_all_clusters_and_reports(tmp_path, command):
    words = f"-m splitbrain {command} {SMALL} --workers 2 --time-limit 1000".split()
    with subprocess.Popen(
        [sys.executable, *words], cwd=tmp_path, stdout=subprocess.PIPE, start_new_session=True
    ) as running:
        try:
            deadline_s = time.monotonic() + 180
            while len([*tmp_path.glob("store/*/*/journal")]) < 2:
                assert time.monotonic() < deadline_s
                time.sleep(0.1)
            os.killpg(running.pid, signal.SIGINT)
            output, _ = running.communicate(timeout=180)
        finally:
            running.kill()
    assert running.returncode == 2
    assert sum(json.loads(line).get("runs", 1) for line in output.splitlines()) == 2
    assert len([*tmp_path.glob("store/*/*/result.json")]) == 2


def test_a_plugins_folder_and_mounts_are_sent_without_hidden_files_and_the_store(
    tmp_path, monkeypatch
):
    sent = {"own/check.py", "own/bin/server", "data/a"}
    for name in (*sent, "own/.env", "own/store/a", "own/env/pyvenv.cfg", "other/a"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    monkeypatch.chdir(tmp_path / "own")
    plan = Plan(system="raft", workload="set", checkers=("check.py",), mounts=(f"{tmp_path}/data",))
    with tarfile.open(fileobj=io.BytesIO(archive_of([plan], Path("store")))) as tar:
        assert {os.path.relpath(f"/{one.name}", tmp_path) for one in tar if one.isfile()} == sent


@pytest.mark.embedded
def test_received_files_have_their_paths_and_change_nothing(tmp_path):
    for name in ("sent", "old", "kept"):
        (tmp_path / name).write_text(f"{name} ")
    paths = ["/of-the-user/a", "/usr/local/of-the-user", f"{tmp_path}/old"]
    with tarfile.open(fileobj=(packed := io.BytesIO()), mode="w") as tar:
        for path in paths:
            tar.add(tmp_path / "sent", path)
    receive(packed.getvalue(), "/of-the-user", tmp_path / "worker")
    command = [sys.executable, "-c", SHOW, tmp_path / "worker", *paths, "a", tmp_path / "kept"]
    assert subprocess.check_output(command) == b"sent sent sent sent kept "
    assert not any(map(os.path.exists, paths[:2]))
    assert (tmp_path / "old").read_text() == "old "
