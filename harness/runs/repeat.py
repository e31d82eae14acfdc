"""Repeats a failing run, to prove that its plan reproduces it exactly.

Runs are compared by their trace hash, a fingerprint of what happened. Only runs in the simulator or
in an emulated machine have one.
"""

import tempfile
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

from splitbrain.core.errors import HarnessError
from splitbrain.core.facts import Facts
from splitbrain.core.run import Monitor, Plan, RunResult
from splitbrain.core.verdict import Status
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.runs.execute import execute, store_result
from splitbrain.runs.preparation.prepare import prepare

REPETITIONS = 2
"""How often an invalid run in an emulated machine is repeated if nothing else is requested."""


def repeat_if_invalid(
    result: RunResult,
    count: int | None,
    monitor: Monitor,
    repeat: Callable[[Path], RunResult] | None = None,
) -> tuple[RunResult, bool]:
    """Repeat an invalid run, and store the trace hashes of the repetitions with its result.

    count: the number of repetitions. None means `REPETITIONS` in an emulated machine, and else 0.
    repeat: performs one repetition in the given temporary store; by default the plan is executed.

    Return the updated result, and whether Ctrl-C ended the repetitions. The hashes collected before
    Ctrl-C are still stored.
    """
    if count is None:
        count = REPETITIONS if Facts(result.evidence.facts).is_emulated else 0

    plan = result.plan
    ended_early = result.interrupted or result.failure is not None
    if plan is None or count == 0 or ended_early or result.status is not Status.INVALID:
        return result, False
    if result.trace_hash is None:
        note = f"not repeated: runs on the cluster {plan.cluster!r} are never exactly equal"
        return replace(result, notes=(*result.notes, note)), False

    repeat = repeat or partial(_execute_without_checkers, plan)
    hashes: list[str] = []
    is_interrupted = False
    failure = None
    with tempfile.TemporaryDirectory(prefix="splitbrain-repeat-") as folder:
        while len(hashes) < count and not is_interrupted and failure is None:
            monitor.message(f"repeating the run, {len(hashes) + 1} of {count}; Ctrl-C skips this")
            try:
                repetition = repeat(Path(folder))
            except KeyboardInterrupt:
                is_interrupted = True
            except HarnessError as error:
                failure = str(error)
            else:
                is_interrupted = repetition.interrupted
                failure = repetition.failure
                if not (is_interrupted or failure):
                    hashes.append(repetition.trace_hash or "none")

    if failure is not None:
        result = replace(result, notes=(*result.notes, f"a repetition failed: {failure}"))
    result = replace(result, repetitions=tuple(hashes))
    return store_result(RunDirectory(result.path), result), is_interrupted


def _execute_without_checkers(plan: Plan, store: Path) -> RunResult:
    prepared = replace(prepare(plan), checkers=(), recipes=())
    return execute(plan, store=store, monitor=NullMonitor(), prepared=prepared)
