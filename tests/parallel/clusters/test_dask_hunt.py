"""A hunt of a user's system on Dask workers that cannot see its folder."""

import json
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import psutil
import pytest
from dask_programs import dask_programs

from splitbrain.cluster.embedded.state import parent
from splitbrain.core.verdict import Status
from splitbrain.engine.verdicts.options import CheckOptions
from splitbrain.formats.checking.check import check_path

pytestmark = [pytest.mark.embedded, pytest.mark.thorough]

SPLITBRAIN = Path(sys.executable).with_name("splitbrain")
HUNT = (
    "hunt --system kv.py:Kv --workload register --nemesis kill --nodes 1 --rate 50 --time-limit 5 "
    "--workers 1 --for 5m --fail-fast --no-shrink --json"
)


def wait_for(condition):
    deadline_s = time.monotonic() + 180
    while not (found := condition()):
        assert time.monotonic() < deadline_s
        time.sleep(0.2)
    return found


def with_server(worker):
    """Return whether the system's server runs below a worker."""
    with suppress(psutil.Error):
        below = psutil.Process(worker.pid).children(recursive=True)
        return any("/opt/kv/server" in one.cmdline() for one in below)


def is_alive(process):
    with suppress(psutil.NoSuchProcess):
        return process.is_running() and process.status() != psutil.STATUS_ZOMBIE


@pytest.mark.slow("CI loses Dask's workers in simulated hunts")
def test_a_bug_is_found_while_a_worker_is_killed(tmp_path):
    project = tmp_path / "user" / "project"
    project.mkdir(parents=True)
    subprocess.run([SPLITBRAIN, "new", "system", "kv"], cwd=project, check=True)
    hiding = ("unshare", "-m", "sh", "-c", 'mount -t tmpfs none "$0" && exec "$@"', project.parent)
    with dask_programs(tmp_path) as cluster:
        workers = [cluster.begin_worker(prefix=hiding) for _ in range(2)]
        cluster.begin_worker(prefix=("setpriv", "--bounding-set=-sys_admin"))
        command = [SPLITBRAIN, *HUNT.split(), "--dask", cluster.address]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        with subprocess.Popen(command, cwd=project, text=True, **pipes) as hunt:
            try:
                killed = wait_for(lambda: next(filter(with_server, workers), None))
                processes = psutil.Process(killed.pid).children(recursive=True)
                (other,) = {*workers} - {killed}
                assert not Path(f"/proc/{other.pid}/root{project}").exists()
                cluster.end(killed, signal.SIGKILL)
                output, errors = hunt.communicate(timeout=400)
            finally:
                hunt.kill()
        assert hunt.returncode == 1, (output, errors, cluster.output())
        assert "is left out" in errors
        assert "cannot make hosts: it needs root" in errors
        wait_for(lambda: not with_server(other))
    wait_for(lambda: not any(map(is_alive, processes)))
    wait_for(lambda: not any(any(parent().glob(f"{one.pid}-*")) for one in processes))
    failure = json.loads(output)["failures"][0]
    assert failure["checker"] == "linearizable"
    (stored,) = failure["stored"].values()
    assert check_path(project / stored, CheckOptions()).status is Status.INVALID
    assert (project / stored / "logs").is_dir()
