"""Calls on a Dask cluster, whose scheduler and workers are programs of their own."""

import logging
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from dask_programs import SUPPORT, Programs, dask_programs
from distributed import Client
from distributed.comm import CommClosedError
from executor_functions import die, double, nap, refuse, wait_for, wait_until

from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.parallel.calls import (
    Executor,
    ExecutorLostError,
    Job,
    WorkerDiedError,
    dask_executor,
    dask_scheduler,
    open_executor,
    run_calls,
)

CLIENT = """
import sys
from pathlib import Path
from executor_functions import wait_for
from splitbrain.parallel.calls import open_executor, run_calls

if __name__ == "__main__":
    with open_executor(dask=sys.argv[1]) as workers:
        for _ in run_calls(workers, wait_for, ((Path(sys.argv[2]), number) for number in range(9))):
            pass
"""


@pytest.fixture(scope="module")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Programs]:
    with dask_programs(tmp_path_factory.mktemp("dask")) as found:
        yield found


@pytest.fixture(scope="module")
def cluster(programs: Programs) -> Programs:
    """One worker, and the nanny that replaces it when it dies."""
    programs.begin_worker()
    return programs


def ended(workers: Executor, count: int) -> list[Job[Any]]:
    """Give so many jobs as they end."""
    found: list[Job[Any]] = []
    deadline = time.monotonic() + 60
    while len(found) < count:
        assert time.monotonic() < deadline
        found += workers.done(1.0)
    return found


def is_alive(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


@pytest.mark.thorough
def test_a_scheduler_without_workers_is_reported(
    programs: Programs, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dask_executor, "WORKERS_S", 0.1)
    with pytest.raises(UsageError, match="has no workers; start one: dask worker tcp://"):
        open_executor(dask=programs.address).__enter__()


@pytest.mark.slow("other cases in CI take all its branches")
def test_results_and_errors_come_back(cluster: Programs) -> None:
    with open_executor(dask=cluster.address) as workers:
        assert workers.width == 1
        found = {
            job.given: job.result()
            for jobs in run_calls(workers, double, ((number,) for number in range(20)))
            for job in jobs
        }
        assert found == {(number,): 2 * number for number in range(20)}
        workers.submit(refuse, 7)
        with pytest.raises(LookupError, match="7"):
            ended(workers, 1)[0].result()
        workers.submit(die, signal.SIGKILL)
        with pytest.raises(WorkerDiedError, match="is there enough memory"):
            ended(workers, 1)[0].result()
        assert workers.under_way == 0


@pytest.mark.thorough
def test_the_call_of_a_dead_worker_is_retried(cluster: Programs, tmp_path: Path) -> None:
    began = tmp_path / "began-1"
    with open_executor(dask=cluster.address) as workers, Client(cluster.address) as client:
        (worker,) = client.run(os.getpid).values()
        workers.submit(wait_for, tmp_path, 1)
        wait_until(began.exists)
        first = int(began.read_text())
        os.kill(worker, signal.SIGKILL)
        wait_until(lambda: not is_alive(first))
        (tmp_path / "go").touch()
        assert ended(workers, 1)[0].result() == 1
        assert int(began.read_text()) != first


@pytest.mark.slow("other cases in CI take all its branches")
def test_calls_of_a_dead_client_are_cancelled(cluster: Programs, tmp_path: Path) -> None:
    (tmp_path / "client.py").write_text(CLIENT)
    began = tmp_path / "began-0"
    with subprocess.Popen(
        [sys.executable, tmp_path / "client.py", cluster.address, tmp_path],
        env={**os.environ, "PYTHONPATH": str(SUPPORT)},
    ) as client:
        try:
            wait_until(began.exists)
        finally:
            client.kill()
    wait_until(lambda: not is_alive(int(began.read_text())))
    with open_executor(dask=cluster.address) as workers:
        workers.submit(double, 4)
        assert ended(workers, 1)[0].result() == 8


def has_folders_of_calls(cluster: Programs) -> bool:
    """Unlike `rglob`, `os.walk` passes over a directory that is deleted meanwhile."""
    names = (name for _, folders, files in os.walk(cluster.folder) for name in (*folders, *files))
    return any(name.startswith("splitbrain-") for name in names)


@pytest.mark.thorough
def test_the_second_press_ends_what_is_under_way(cluster: Programs, tmp_path: Path) -> None:
    pressed: list[int] = []
    began = tmp_path / "began-0"
    with open_executor(dask=cluster.address) as workers:
        inputs = ((tmp_path, number) for number in range(9))
        for jobs in run_calls(workers, wait_for, inputs, pressed=pressed):
            assert not jobs
            if began.exists():
                pressed += [signal.SIGINT, signal.SIGINT]
        assert workers.under_way == 0
        wait_until(lambda: not is_alive(int(began.read_text())))
        wait_until(lambda: not has_folders_of_calls(cluster))


@pytest.mark.thorough
def test_a_scheduler_that_is_lost_while_workers_are_counted_is_reported(
    cluster: Programs, monkeypatch: pytest.MonkeyPatch
) -> None:
    def unanswered() -> None:
        raise CommClosedError("TimeoutError: [Errno 110] Connection timed out")

    with open_executor(dask=cluster.address) as workers:
        monkeypatch.setattr(workers._client, "nthreads", unanswered)
        with pytest.raises(ExecutorLostError, match=r"was lost: .*Connection timed out"):
            next(run_calls(workers, double, [(1,)]))


@pytest.mark.thorough
def test_a_worker_with_another_version_is_named(cluster: Programs, tmp_path: Path) -> None:
    old = tmp_path / "sitecustomize.py"  # which every Python program imports when it begins
    old.write_text("import splitbrain.version\nsplitbrain.version.__version__ = '0.0.7'\n")
    with open_executor(dask=cluster.address) as workers:
        worker = cluster.begin_worker("--no-nanny", modules=tmp_path)
        try:
            with pytest.raises(UsageError, match=r"has splitbrain 0\.0\.7 with Python .* here is"):
                open_executor(dask=cluster.address).__enter__()
            for _ in range(2):  # one of them goes to the worker that came later
                workers.submit(nap, 1.0)
            results = ended(workers, 2)
            with pytest.raises(HarnessError, match=r"refuses: the sender has splitbrain"):
                [job.result() for job in results]
        finally:
            cluster.end(worker)


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_lost_scheduler_is_reported_for_each_call(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dask_scheduler, "CONNECT_S", 5.0)  # so long Dask tries to find it again
    logged: list[logging.LogRecord] = []
    listener = logging.Handler()
    monkeypatch.setattr(listener, "emit", logged.append)
    monkeypatch.setattr(logging.getLogger("distributed.client"), "handlers", [listener])
    with dask_programs(tmp_path) as programs:
        programs.begin_worker()
        with open_executor(dask=programs.address) as workers:
            workers.submit(wait_for, tmp_path, 0)
            wait_until((tmp_path / "began-0").exists)
            programs.end(programs.programs[0], signal.SIGKILL)
            workers.submit(double, 1)
            for job in ended(workers, 2):
                with pytest.raises(
                    ExecutorLostError, match=r"the Dask cluster at tcp://.* was lost"
                ):
                    job.result()
    assert not logged  # Dask's tracebacks say the same in forty lines


@pytest.mark.thorough
def test_calls_do_not_wait_for_ever_once_the_last_worker_is_gone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with dask_programs(tmp_path) as programs:
        worker = programs.begin_worker("--no-nanny")
        with open_executor(dask=programs.address) as workers:
            assert workers.lost_workers is None
            monkeypatch.setattr(dask_executor, "WORKERS_S", 0.0)
            programs.end(worker, signal.SIGKILL)
            with pytest.raises(ExecutorLostError, match="all workers are gone; start one"):
                list(run_calls(workers, double, [(1,)]))


@pytest.mark.thorough
def test_an_address_without_a_scheduler_is_reported_in_one_line(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(dask_scheduler, "CONNECT_S", 0.2)
    with pytest.raises(UsageError, match=r"there is no Dask scheduler at tcp://127\.0\.0\.1:9"):
        open_executor(dask="tcp://127.0.0.1:9").__enter__()


@pytest.mark.thorough
def test_a_missing_dask_package_is_reported_with_what_to_install(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delitem(sys.modules, "splitbrain.parallel.calls.dask_executor")
    monkeypatch.setitem(sys.modules, "distributed", None)
    with pytest.raises(UsageError, match=r"install splitbrain\[dask\]"):
        open_executor(dask="tcp://127.0.0.1:9").__enter__()
