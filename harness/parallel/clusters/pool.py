"""Gives runs to the machines that have room, and to others if a machine is lost.

A submitted run waits in a queue. Each `poll` hands waiting runs to the members of the pool, which
are this machine or the Dask workers, and collects outcomes. A member's width is the number of runs
that it can perform at once. A member that disconnects or cannot create hosts is removed, and its
runs return to the queue.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from splitbrain import catalog
from splitbrain.core.errors import HarnessError, InterruptedRunError
from splitbrain.core.run import Monitor, Plan, RunResult
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.run_directory import load_run
from splitbrain.parallel.calls.executor import needing_dask
from splitbrain.parallel.calls.job import ExecutorLostError, Job, WorkerDiedError, pack_call
from splitbrain.parallel.calls.local_executor import TRIES
from splitbrain.parallel.clusters.call import Call, NoHostsError
from splitbrain.parallel.clusters.machine import Machine, Report
from splitbrain.parallel.clusters.process import StopRequest
from splitbrain.parallel.clusters.sent_files import archive_of
from splitbrain.runs.deadline import is_cancelled, is_interrupted, time_is_up
from splitbrain.runs.hosts.kept_hosts import release_hosts
from splitbrain.util.setup_work import SETUP_WORK
from splitbrain.util.signals import collected_interrupts

if TYPE_CHECKING:
    from splitbrain.parallel.clusters.dask_machines import RemoteMachine

_THIS_MACHINE = ""
"""The name of the local member. Dask workers are named by their addresses."""
POLL_S = 0.15
ALONE_S = 60.0
"""How long a pool that has no machine waits for one to join."""

PendingRun = Callable[[], RunResult]
"""Returns the result of a run when it has ended, or raises what it raised."""


@dataclass(slots=True, eq=False)
class Run:
    """A submitted call. outcome: what it returned or raised; None until it ends."""

    call: Call
    outcome: Any = None
    is_alone: bool = False
    """Whether it gets a machine to itself."""
    is_stopped: bool = False
    """Set it to end the run early, or to keep it from starting."""
    losses: int = 0
    """How often a machine was lost while it performed this run."""


@dataclass(slots=True)
class _Member:
    """A machine of the pool, with its current runs by number and its latest report."""

    machine: Machine | RemoteMachine
    runs: dict[int, Run] = field(default_factory=dict)
    report: Report = field(default_factory=Report)
    had_hosts: bool = False
    """Whether it has returned a result, which proves that it can create hosts."""

    def has_room_for(self, run: Run) -> bool:
        if len(self.runs) >= self.report.width:
            return False
        if run.is_alone:
            return not self.runs
        return not any(other.is_alone for other in self.runs.values())

    def finish_run(self, number: int, packed_outcome: bytes | None) -> None:
        """Set the outcome of a run that has ended, and store its files if it ran elsewhere.

        Raises: NoHostsError if the run could not create its hosts, and this machine has never
        returned a result. The machine is then the likely cause, so the run stays in `runs`, from
        where the pool queues it again for another machine.
        """
        run = self.runs[number]
        try:
            # This `Job` only unpacks the outcome: it returns the result, or raises the error.
            result, run_files = Job[Any](given=(), call=b"", outcome=packed_outcome).result()
        except HarnessError as error:
            if isinstance(error, NoHostsError) and not self.had_hosts:
                raise
            run.outcome = error
        else:
            self.had_hosts = True
            if run_files:
                result = replace(result, path=run_files.write_to(run.call.store))
            run.outcome = result
        del self.runs[number]


class Pool:
    """Performs the runs of one command on several clusters at once.

    Callers use `submit` and `poll`, or else `run_batch`, which waits for whole results.

    plans: they name the cluster and all files that runs need.
    workers: the number of clusters on each machine; None measures how many fit.
    dask: the address of a scheduler, whose workers are used in place of this machine.
    """

    def __init__(
        self, plans: Sequence[Plan], store: Path, workers: int | None, dask: str | None = None
    ) -> None:
        self.say: Callable[[str], object] = lambda _: None
        self.on_progress: Callable[[], None] = lambda: None
        self._plans = plans
        self._store = store
        self._workers = workers
        self._dask = dask
        self._members: dict[str, _Member] = {}
        self._list_new_workers: Callable[[], Iterable[tuple[str, RemoteMachine]]] = tuple
        """Returns the Dask workers that have joined since its last call; none without Dask."""
        self._waiting: list[Run] = []
        self._numbers = count()
        self._why_no_machine = f"start one: dask worker {dask}"
        self._has_lost_machine = False
        self._stack = ExitStack()

    def __enter__(self) -> Self:
        release_hosts()  # the workers are other processes, which reserve the hosts themselves
        is_private = catalog.cluster_kind(self._plans[0].cluster).network == "private"
        if self._dask is None:
            self._members[_THIS_MACHINE] = _Member(Machine(self._workers, is_private))
        else:
            with needing_dask():
                from splitbrain.parallel.clusters.dask_machines import DaskMachines  # noqa: PLC0415
            archive = archive_of(self._plans, self._store)
            machines = DaskMachines(
                self._dask, (self._workers, is_private, archive, str(Path.cwd()))
            )
            self._stack.callback(machines.close)
            self._list_new_workers = machines.joined
        self._gives_up_s = time.monotonic() + ALONE_S
        self._stack.callback(self.dismiss)
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    @property
    def width(self) -> int:
        return sum(member.report.width for member in self._members.values())

    @property
    def lost_workers(self) -> str | None:
        """A message for the user if the pool has lost all its machines; otherwise None."""
        return self._no_worker() if self._has_lost_machine and not self._members else None

    def _no_worker(self) -> str:
        return f"{self._dask} has no usable worker: {self._why_no_machine}"

    def lines(self) -> list[str]:
        """Return a line for each cluster that performs a run."""
        return [
            f"{name} seed {run.call.plan.seed}, {run.call.plan.workload}: {line}".lstrip()
            for name, member in self._members.items()
            for number, run in member.runs.items()
            if (line := member.report.lines.get(number))
        ]

    def submit(self, call: Call, *, is_alone: bool = False) -> Run:
        self._waiting.append(Run(call, is_alone=is_alone))
        return self._waiting[-1]

    def poll(self) -> None:
        """Start and stop runs, set the outcomes of those that ended, and sleep for `POLL_S`.

        Raises: ExecutorLostError if no machine is left.
        """
        self._members |= {name: _Member(machine) for name, machine in self._list_new_workers()}
        self._drop_stopped_from_queue()
        for name, member in list(self._members.items()):
            # In case this member is the last one to be removed, note how long to wait for another.
            # A killed worker may be restarted, but one that cannot create hosts will not improve.
            wait_s = ALONE_S if member.had_hosts else 0.0
            self._gives_up_s = time.monotonic() + wait_s
            try:
                self._exchange(member)
            except (ExecutorLostError, NoHostsError) as error:
                self._remove_member(name, error)
        self._track_setup_work()
        if not self._members and time.monotonic() >= self._gives_up_s:
            raise ExecutorLostError(self._no_worker())
        self.on_progress()
        time.sleep(POLL_S)

    def dismiss(self) -> None:
        """End all runs and machines at once."""
        SETUP_WORK.end(self)
        while self._members:
            _, member = self._members.popitem()
            member.machine.close()

    def _drop_stopped_from_queue(self) -> None:
        for run in self._waiting:
            if run.is_stopped:
                run.outcome = InterruptedRunError("stopped before it began")
        self._waiting = [run for run in self._waiting if run.outcome is None]

    def _track_setup_work(self) -> None:
        """Count a member's slow preparation, such as installing packages, as this process's own."""
        for member in self._members.values():
            if member.report.setup_work:
                SETUP_WORK.begin(self, member.report.setup_work)
                return
        SETUP_WORK.end(self)

    def _exchange(self, member: _Member) -> None:
        """Send a member the runs that it has room for, and record the outcomes that it reports."""
        calls = {}
        while self._waiting and member.has_room_for(self._waiting[0]):
            number = next(self._numbers)
            run = self._waiting.pop(0)
            member.runs[number] = run
            calls[number] = pack_call(run.call.perform, ())

        request = StopRequest(is_cancelled=is_cancelled(), is_interrupted=is_interrupted())
        stopped = {number: request for number, run in member.runs.items() if run.is_stopped}
        member.report = member.machine.exchange(calls, stopped)
        for number, packed_outcome in member.report.ended.items():
            member.finish_run(number, packed_outcome)

    def _remove_member(self, name: str, error: HarnessError) -> None:
        """Remove a member, and queue its runs again.

        A run that has lost its machine `TRIES` times gets an error as its outcome instead.
        """
        member = self._members.pop(name)
        is_lost = isinstance(error, ExecutorLostError)
        member.machine.close()
        self._has_lost_machine |= member.had_hosts or is_lost
        what = "is left out" if is_lost else "cannot make hosts"
        self._why_no_machine = f"the worker {name} {what}: {error}"
        self.say(self._why_no_machine)
        for run in member.runs.values():
            if is_lost:
                run.losses += 1
            if run.losses < TRIES:
                self._waiting.insert(0, run)
            else:
                run.outcome = WorkerDiedError("its worker was lost, twice")

    @contextmanager
    def run_batch(
        self, act: Callable[..., RunResult], plans: Sequence[Plan], store: Path
    ) -> Iterator[Sequence[PendingRun]]:
        """Submit a batch of plans, and yield for each a function that waits for its result.

        act: picklable, and called like `execute`.
        On exit, unfinished runs are stopped and waited for. Ctrl-C during that wait kills them.
        """
        runs = [self.submit(Call(act, plan, store)) for plan in plans]
        try:
            yield [partial(self._await_result, run, runs) for run in runs]
        finally:
            for run in runs:
                run.is_stopped = True
            with collected_interrupts() as ctrl_c_presses:
                while (
                    self._members
                    and not ctrl_c_presses
                    and any(run.outcome is None for run in runs)
                ):
                    self.poll()
            if ctrl_c_presses:
                self.dismiss()
                raise KeyboardInterrupt

    def _await_result(self, run: Run, batch: Sequence[Run]) -> RunResult:
        """Wait for a run. The first Ctrl-C stops its whole batch, the second ends all at once."""
        with collected_interrupts() as ctrl_c_presses:
            while run.outcome is None and len(ctrl_c_presses) <= 1:
                self.poll()
                if ctrl_c_presses or time_is_up():
                    for other in batch:
                        other.is_stopped = True

        if run.outcome is None:  # a second Ctrl-C has ended the wait
            self.dismiss()
        if not isinstance(run.outcome, RunResult):
            if ctrl_c_presses:
                raise KeyboardInterrupt
            raise run.outcome

        # Workers do not send the evidence, which is large, so read it from the store.
        result = replace(run.outcome, evidence=load_run(run.outcome.path).evidence)
        return replace(result, interrupted=True) if ctrl_c_presses else result


def perform_run(
    act: Callable[..., RunResult],
    plan: Plan,
    store: Path,
    pool: Pool | None,
    monitor: Monitor | None = None,
) -> RunResult:
    """Perform one run on a pool, or else in this process. monitor: for a run in this process."""
    if pool is None:
        return act(plan, store=store, monitor=monitor or NullMonitor())
    with pool.run_batch(act, [plan], store) as (await_result,):
        return await_result()
