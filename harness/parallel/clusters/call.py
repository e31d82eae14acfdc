"""What the process of a cluster does for one run.

A `Pool` pickles a `Call` and sends it to a worker process, which calls `perform`. `OWN` is the
state of that process (`process.py`). Through `OWN.shared` the run reports its progress, and learns
that it should stop. On another machine the run is stored in a temporary directory, and its files
are sent back with the result.
"""

import gc
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from splitbrain import catalog
from splitbrain.core.errors import HarnessError
from splitbrain.core.evidence import Evidence
from splitbrain.core.run import Plan, Progress, RunResult
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.run_copy import RunCopy, keep_summary
from splitbrain.parallel.clusters.process import LINE_BYTES, OWN
from splitbrain.runs.deadline import (
    cancelling_runs_when,
    interrupting_runs_when,
    stopping_runs_when,
)
from splitbrain.runs.hosts.kept_hosts import KeptHosts
from splitbrain.util.setup_work import SETUP_WORK

_HOSTS = KeptHosts()
"""The hosts that this process keeps from one run to the next, to save setting them up."""


@cache
def _freeze_modules() -> None:
    """Exclude all that exists before the first run from garbage collection, to make that faster."""
    gc.freeze()


class NoHostsError(HarnessError):
    """A run on another machine ended before it had hosts."""


@dataclass(frozen=True, slots=True)
class Call(NullMonitor):
    """A run for a worker, and its monitor there."""

    act: Callable[..., RunResult]
    """Takes the plan, `store` and `monitor`, like `execute`."""
    plan: Plan
    store: Path
    digest: Callable[[RunResult], object] | None = None
    """Returns what the caller needs in place of the evidence; valid runs are then not sent back."""
    keeps_hosts: bool = False
    """Whether `act` also takes `hosts`, the `KeptHosts` of the process, for embedded hosts."""

    def perform(self) -> tuple[Any, RunCopy | None]:
        """Return the result or its digest, and the files if the store is on another machine."""
        if OWN.folder is None:
            return self._reduce_result(self._run(self.store)), None
        with TemporaryDirectory(dir=OWN.folder) as store:
            try:
                result = self._run(Path(store))
            except HarnessError as error:
                raise NoHostsError(str(error)) from error
            # A failure before the installation is blamed on this machine, and not on the plan.
            phases = {phase.name for _, phase in result.evidence.phases or ()}
            if result.failure is not None and "install" not in phases:
                raise NoHostsError(result.failure)
            digest = self._reduce_result(result)
            if not result.path.exists():  # the run has used a store of its own
                return digest, None
            if self.digest is not None and result.valid and not self.plan.records_files:
                keep_summary(result.path)
            return digest, RunCopy.of(result.path)

    def progress(self, moment: Progress) -> None:
        """Publish the run's progress to the parent process."""
        OWN.shared.had_load |= moment.phase == "main"
        OWN.shared.setup_work = SETUP_WORK.current.encode(errors="replace")[:LINE_BYTES]

        state = f"{moment.counts.get('ok', 0):,} ok"
        if moment.waits_for and moment.phase == "up":
            state = moment.waits_for
        elif moment.waits_for:
            state += f"; waiting for {moment.waits_for}"
        parts = (f"{moment.phase} {moment.phase_elapsed_s:.0f} s", state, *moment.active)
        OWN.shared.line = "; ".join(parts).encode(errors="replace")[:LINE_BYTES]

    def _run(self, store: Path) -> RunResult:
        if OWN.obstacle is not None:
            raise HarnessError(OWN.obstacle)
        if self.keeps_hosts:
            _freeze_modules()
        elif not catalog.cluster_kind(self.plan.cluster).has_lasting_hosts:
            # This run brings up new hosts, so remove any that an earlier run has left.
            OWN.kept.close()
        OWN.kept.callback(_HOSTS.close)
        kept = {"hosts": _HOSTS} if self.keeps_hosts else {}
        with (
            stopping_runs_when(lambda: OWN.shared.stops),
            cancelling_runs_when(lambda: OWN.shared.is_cancelled),
            interrupting_runs_when(lambda: OWN.shared.is_interrupted),
            _HOSTS.in_use(),
        ):
            result = self.act(self.plan, store=store, monitor=self, **kept)

        # The parent waits for this flag before it adds clusters, so set it even if the run ended
        # before its load.
        OWN.shared.had_load = True
        return result

    def _reduce_result(self, result: RunResult) -> object:
        """Return what to send back. The evidence is large, and can be read from the store."""
        return self.digest(result) if self.digest else replace(result, evidence=Evidence())
