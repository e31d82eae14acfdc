"""The probes of the kind "files": one records the test, and two take its place on its cluster.

A test's check function belongs to the test's process, so the images go there. A `Screener` keeps
its cluster, and takes one image after the other from a pipe.
"""

import time
import traceback
from contextlib import suppress
from dataclasses import dataclass
from multiprocessing.connection import Client
from pathlib import Path
from typing import Any

import msgspec
from msgspec import structs

from splitbrain.checkers.shared.history_resets import could_not_check
from splitbrain.core.crash_states import (
    IMAGE_FOLDER,
    JudgeRecovery,
    Recover,
    Recovery,
    RestoreImage,
    Trouble,
)
from splitbrain.core.rules import Action, Rule
from splitbrain.core.run import RunResult
from splitbrain.core.script import Script
from splitbrain.core.verdict import Status, found_anomalies
from splitbrain.engine.store.sweep_file import Outcome, Try
from splitbrain.search.sweep.file_points import Lines
from splitbrain.search.sweep.image_plans import STARTS, prepare_script
from splitbrain.search.sweep.job import describe_error
from splitbrain.search.sweep.kind import Probe, Replacement

FAILED_CHECK = "after-crash"
"""The symptom if the test's own function has raised."""
_UNREAD = (
    "the daemons have started, but nothing has read their data, as before reset_history() or "
    "without final reads in the workload; pass after_crash to splitbrain.start()"
)
_WITHDRAWING = {str(rule) for rule in Rule if rule.value.action is Action.WITHDRAW}


@dataclass(frozen=True, slots=True)
class Notes:
    """What only the test's process knows about a recording."""

    lines: Lines
    span_ns: tuple[int, int] | None
    """That of the test's `attempt` block."""
    has_check: bool
    began_ns: int = 0
    """When a probe's `begin` is called."""


def get_calls(cluster: Any) -> Any:  # noqa: ANN401
    """Return the `SweepCalls` of a `LiveCluster`."""
    return cluster._sweep_calls  # noqa: SLF001 - they are hidden from tests


class Recorder(Probe):
    """Has the run record its file operations."""

    _span_ns: tuple[int, int] | None = None

    def prepare(self, script: Script) -> Script:
        return structs.replace(script, records_files=True)

    def begin(self, cluster: Any) -> None:  # noqa: ANN401
        self._began_ns = time.monotonic_ns()
        self._lines = get_calls(cluster).follow_lines()

    def end_attempt(self, cluster: Any) -> None:  # noqa: ANN401
        self._span_ns = (self._began_ns, time.monotonic_ns())

    def end(self, cluster: Any) -> object:  # noqa: ANN401
        self._lines.stop()
        return Notes(
            self._lines.list_lines(),
            self._span_ns,
            get_calls(cluster).check is not None,
            self._began_ns,
        )


def recover(cluster: Any, restore: RestoreImage) -> Recovery:  # noqa: ANN401
    """Start a `LiveCluster` twice on an image, and let the test's function check it each time."""
    steps = get_calls(cluster)
    steps.take(restore)
    for number in range(STARTS):
        recovery = msgspec.convert(steps.take(Recover()), Recovery)
        if recovery.trouble is None and steps.check is not None:
            if (trouble := call_check(cluster, is_later=number > 0)) is not None:
                return structs.replace(recovery, trouble=trouble)
            recovery = msgspec.convert(steps.take(JudgeRecovery()), Recovery)
        if recovery.trouble is not None:
            break
    return recovery


def call_check(cluster: Any, *, is_later: bool = False) -> Trouble | None:  # noqa: ANN401
    """Call the test's function, and return how it has failed."""
    try:
        get_calls(cluster).check(cluster)
    except BaseException as error:  # pytest.fail raises no Exception
        if isinstance(error, KeyboardInterrupt) or not get_calls(cluster).takes_steps:
            raise
        traceback.print_exc()
        when = "after a second restart, " if is_later else ""
        code = getattr(get_calls(cluster).check, "__code__", None)
        frames = traceback.walk_tb(error.__traceback__)
        lines = [at for frame, at in frames if frame.f_code is code]
        place = f" ({Path(code.co_filename).name}:{lines[0]})" if code and lines else ""
        text = f"{when}{describe_error(error)}{place}"
        signature = f"{when}{type(error).__name__}{place}"
        return Trouble(symptom=FAILED_CHECK, text=text, signature=signature)
    return None


class Screener(Replacement):
    """Answers each `RestoreImage` on a connection with a `Recovery`, until it gets no more."""

    def __init__(self, address: str) -> None:
        self._address = address

    def prepare(self, script: Script) -> Script:
        return prepare_script(script)

    def begin(self, cluster: Any) -> None:  # noqa: ANN401
        with Client(self._address) as sweep, suppress(EOFError):
            while True:
                restore = msgspec.msgpack.decode(sweep.recv_bytes(), type=RestoreImage)
                sweep.send_bytes(msgspec.msgpack.encode(recover(cluster, restore)))

    def judge(self, run: RunResult) -> Try:
        return Try(outcome=Outcome.UNKNOWN, text=run.failure or "the screening has ended")


class ImageTrial(Replacement):
    """Performs the ordinary run of one image."""

    _recovery: Recovery

    def __init__(self, restore: RestoreImage, *, needs_reads: bool) -> None:
        self._restore = restore
        self._needs_reads = needs_reads

    def prepare(self, script: Script) -> Script:
        return prepare_script(script)

    def begin(self, cluster: Any) -> None:  # noqa: ANN401
        self._recovery = recover(cluster, self._restore)

    def judge(self, run: RunResult) -> Try:
        result = judge_recovery(run, self._recovery.trouble)
        if result.outcome is Outcome.FAILED:
            files = str(run.path.absolute() / IMAGE_FOLDER)
            return structs.replace(result, files=files, is_final=True)
        if result.outcome is Outcome.UNKNOWN:
            return structs.replace(result, is_final=run.failure is None)
        return judge_start(self._recovery, needs_reads=self._needs_reads)


def judge_start(recovery: Recovery, *, needs_reads: bool) -> Try:
    """Return the result of an image without trouble. needs_reads: only they can judge its data."""
    if needs_reads and not recovery.has_read:
        return Try(outcome=Outcome.UNKNOWN, text=_UNREAD, is_final=True)
    outcome = Outcome.SURVIVED if recovery.first_exit is None else Outcome.SECOND_ATTEMPT
    return Try(outcome=outcome, text=recovery.first_exit or "")


def judge_recovery(run: RunResult, trouble: Trouble | None) -> Try:
    """Return the result of a run with a crash. trouble: what its steps have met."""
    anomalies = [anomaly for _, anomaly in found_anomalies(run.verdicts)]
    is_own = trouble is not None and trouble.symptom == FAILED_CHECK
    if trouble is not None and (is_own or (trouble.is_outage and anomalies)):
        symptom, text = trouble.symptom, trouble.text
    elif anomalies:
        symptom, text = anomalies[0].name, anomalies[0].explanation
    elif doubt := _find_doubt(run, trouble):
        return Try(outcome=Outcome.UNKNOWN, text=doubt)
    else:
        return Try(outcome=Outcome.SURVIVED)
    return Try(outcome=Outcome.FAILED, symptom=symptom, text=f"{symptom}: {text}", is_certain=True)


def _find_doubt(run: RunResult, trouble: Trouble | None) -> str | None:
    """Return why a run without anomalies is no pass. That it has few operations is no reason."""
    if run.failure is not None:
        return run.failure
    doubts = [it.text for it in run.rules if it.rule in _WITHDRAWING]
    doubts += [it.reasons[0] for it in run.verdicts.values() if could_not_check(it) and it.reasons]
    if trouble is not None and run.status is not Status.VALID:
        return "; ".join([*doubts[:1], trouble.text])
    return next(iter(doubts), None)
