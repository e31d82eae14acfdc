"""What Dask sees of a hunt on real nodes, and what comes back from its workers."""

import pickle
import socket
import time
from contextlib import closing

import dask.config
import pytest
from dask_programs import dask_programs
from distributed import Client

from splitbrain.core.errors import UsageError
from splitbrain.core.run import Plan
from splitbrain.engine.store.run_copy import RunCopy
from splitbrain.parallel.calls.dask_scheduler import Scheduler
from splitbrain.parallel.clusters.dask_machines import DaskMachines
from splitbrain.parallel.clusters.sent_files import archive_of


def wait_for(condition):
    deadline_s = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline_s
        time.sleep(0.1)


@pytest.mark.thorough
def test_a_worker_is_not_idle_while_it_is_in_use(tmp_path):
    files = archive_of([Plan(system="raft", workload="register")], tmp_path)
    with (
        dask_programs(tmp_path) as cluster,
        Client(cluster.address, set_as_default=False) as client,
    ):

        def workers_wanted():
            return client.sync(client.scheduler.adaptive_target)

        machines = DaskMachines(cluster.address, (1, False, files, str(tmp_path)))
        with closing(machines):
            wait_for(lambda: workers_wanted() == 1)
            cluster.begin_worker("--no-nanny")
            ((name, machine),) = machines.joined()
            wait_for(lambda: machine.exchange({}, {}).width)
            wait_for(lambda: "splitbrain" in str(client.processing()[name]))
            assert client.submit(abs, -1).result(60) == 1, "its only thread is free"
            assert (
                client.run_on_scheduler(lambda dask_scheduler: dask_scheduler.workers_to_close())
                == []
            )
            assert workers_wanted() == 1
            machine.close()
            wait_for(lambda: not client.processing()[name])


@pytest.mark.parametrize(
    ("scheme", "settings", "expected_error"),
    [
        ("tls", {}, "needs TLS certificates; set ca-file"),
        ("tls", {"tls.ca-file": "/no/ca", "tls.client.cert": "/no/cert"}, "cannot be used"),
        ("tcp", {"require-encryption": True}, "use a tls:// address"),
    ],
)
def test_wrong_tls_settings_are_a_usage_error(scheme, settings, expected_error):
    settings = {f"distributed.comm.{name}": value for name, value in settings.items()}
    with socket.create_server(("127.0.0.1", 0)) as server, dask.config.set(settings):
        address = f"{scheme}://127.0.0.1:{server.getsockname()[1]}"
        with pytest.raises(UsageError, match=expected_error):
            Scheduler(address)


def test_a_returned_run_stays_private_and_sparse(tmp_path):
    run, megabyte = tmp_path / "worker" / "raft-register" / "20260101", 1 << 20
    (run / "data").mkdir(mode=0o700, parents=True)
    (run / "plan.json").write_text("{}")
    (run / "data" / "empty").touch(mode=0o600)
    with (run / "data" / "log").open("wb") as log:
        log.seek(4 * megabyte - 3)
        log.write(b"between two holes")
        log.truncate(8 * megabyte)
    sent = pickle.dumps(RunCopy.of(run))
    assert len(sent) < megabyte
    data = pickle.loads(sent).write_to(tmp_path / "store") / "data"
    assert (data / "log").read_bytes() == (run / "data" / "log").read_bytes()
    assert (data / "log").stat().st_blocks * 512 < megabyte
    assert [path.stat().st_mode & 0o777 for path in (data, data / "empty")] == [0o700, 0o600]
