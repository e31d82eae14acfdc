"""Runs a test again with a real fault at one file operation.

Images are a model, and always crash all nodes. A rerun confirms a finding, fails one call, or
crashes one node among live peers. It may end the test in any way, so the test's own errors say
nothing. The run's checkers decide, after the nodes have been killed and started once more.
"""

import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from msgspec import convert, structs

from splitbrain.core.crash_states import Recover, Recovery, RestoreImage, Trouble
from splitbrain.core.errors import StepError
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.journal import Invoke
from splitbrain.core.operation import WRITE
from splitbrain.core.run import RunResult
from splitbrain.core.script import Script
from splitbrain.engine.controller.script.recovery_check import NO_RECOVERY
from splitbrain.engine.store.sweep_file import Outcome, Try
from splitbrain.search.sweep.crash_images import Crash
from splitbrain.search.sweep.crash_moments import Moment
from splitbrain.search.sweep.file_points import DECLARE, POWER_CUTS, CrashAtPoint, FileSurvey
from splitbrain.search.sweep.image_plans import STARTS
from splitbrain.search.sweep.image_probes import call_check, get_calls, judge_recovery
from splitbrain.search.sweep.job import describe_error
from splitbrain.search.sweep.kind import Judge

NODE_CRASH = "node-crash"
ERRORS = {"io-error": "EIO", "disk-full": "ENOSPC"}
_DOWN_S = 0.3
_HOLD_MS = 10
"""Replies that do not wait for the call get out meanwhile, as they do in the recording."""
_GRACE_S = 0.3
"""How long a rerun waits after the test for a call in the background."""
_OUTAGE_S = 10.0
"""How long a rerun watches an outage that it only has to confirm."""
_NEW_VALUE = 20_000_001


@dataclass(kw_only=True)
class Rerun(Judge):
    """Arms a fault when the test begins. Without a point, it strikes when the test has ended."""

    kind: str
    nodes: Sequence[str]
    params: Mapping[str, object]
    is_in_first_start: bool
    write: Invoke | None
    arguments: Mapping[str, object] = field(default_factory=dict)
    outage_check: RestoreImage | None = None
    """To confirm an outage: a step without files, whose screening takes the final phase's place."""
    _fault: Any = None
    _trouble: Trouble | None = None
    _outage: str | None = None
    """Why the daemons have not come back."""

    def prepare(self, script: Script) -> Script:
        self._stopped = script.stopped
        return structs.replace(script, stopped=("all",)) if self.is_in_first_start else script

    def begin(self, cluster: Any) -> None:  # noqa: ANN401
        if "point" not in self.params:
            return
        # The first start after the kill must be that of the check, since it may mend the files.
        is_checked_kill = self.kind == "file-crash" and self.outage_check is not None
        down_s = None if self.kind == "file-error" or is_checked_kill else _DOWN_S
        self._fault = get_calls(cluster).arm(self.kind, self.nodes, self.params, down_s)
        if self.is_in_first_start:
            with suppress(StepError):  # a daemon may exit over the error
                cluster.start(*cluster.others(*(set(self._stopped) & set(cluster.nodes))))

    def end(self, cluster: Any) -> object:  # noqa: ANN401
        if "point" not in self.params:
            self._fault = cluster.inject("kill" if self.kind == "file-crash" else "power", "all")
        time.sleep(_GRACE_S * cluster.pace)
        if self.outage_check is not None:
            self._look_for_outage(get_calls(cluster), self.outage_check)
            return None
        try:
            if self.kind == "file-error":
                self._write(cluster)  # a daemon may go on after an error, and lose what follows
            _heal(self._fault)
            if self.is_in_first_start and self.kind == "file-error":
                cluster.start("all")
            self._check(cluster, is_later=False)
            if self._trouble is None:
                self._write(cluster)
                _heal(cluster.kill(*self.nodes))
                self._check(cluster, is_later=True)
        except StepError as error:
            self._outage = describe_error(error)
        return None

    def _look_for_outage(self, steps: Any, check: RestoreImage) -> None:  # noqa: ANN401
        if self.kind == "file-power":  # the hosts must be back
            with suppress(StepError):
                self._fault.heal()
        steps.take(check)
        if self.kind == "file-crash":
            self._fault.heal()  # the check holds the daemons down now
        for _ in range(STARTS):
            trouble = convert(steps.take(Recover()), Recovery).trouble
            if trouble is not None and trouble.symptom == NO_RECOVERY:
                self._outage = trouble.text

    def _write(self, cluster: Any) -> None:  # noqa: ANN401
        """Write a new register, since an old one may be about to show a loss."""
        if self.write is not None and self.write.f == WRITE.name:
            number = _NEW_VALUE + get_calls(cluster).step_count
            if isinstance(key := self.write.key, int | str):
                cluster.client().write(number if isinstance(key, int) else f"{key}{number}", number)

    def _check(self, cluster: Any, *, is_later: bool) -> None:  # noqa: ANN401
        if get_calls(cluster).check is not None:
            self._trouble = call_check(cluster, is_later=is_later)

    def judge(self, run: RunResult) -> Try:
        lives = fault_lives(run.evidence.faults)
        fault_id = None if self._fault is None else self._fault.id
        if run.failure is None and not any(it.id == fault_id and it.took_hold for it in lives):
            return Try(outcome=Outcome.NOT_REACHED)
        result = judge_recovery(run, self._trouble)
        # The checkers blame no system that has never served, but this one has in the recording.
        is_decided = self.outage_check is None and result.outcome is not Outcome.SURVIVED
        if self._outage is not None and not is_decided:
            return Try(outcome=Outcome.FAILED, symptom=NO_RECOVERY, text=self._outage)
        return result


def _heal(fault: Any) -> None:  # noqa: ANN401
    """Heal a fault, and give a daemon that exits a second start. Raises: StepError."""
    try:
        fault.heal()
    except StepError as error:
        if not error.has_daemon_exited:
            raise
        fault.heal()


def make_rerun(survey: FileSurvey, began_ns: int, moment: Moment, fault: str) -> Rerun:
    """Return the probe for a fault on one node. began_ns: when the recorded test has begun."""
    params: dict[str, object] = {"hold_ms": _HOLD_MS}
    if fault in ERRORS:
        # Without a promise, the data that a failed sync drops may have been acknowledged.
        params = {"error": ERRORS[fault], "drops_data": survey.recording.survives_power_cut}
    is_in_first_start = moment.at_ns < began_ns
    if point := survey.name_point(moment, 0 if is_in_first_start else began_ns):
        params["point"] = point
    return Rerun(
        kind="file-error" if fault in ERRORS else "file-crash",
        nodes=[moment.node],
        params=params,
        is_in_first_start=is_in_first_start,
        write=survey.recording.write,
    )


def make_confirmation(
    survey: FileSurvey, began_ns: int, crash: CrashAtPoint, trouble: Trouble
) -> Rerun | None:
    """Return the probe for the real fault that an image stands for; None if there is none."""
    if crash.crash is Crash.TORN_WRITE:
        return None
    rerun = make_rerun(survey, began_ns, crash.last_moment, NODE_CRASH)
    rerun.nodes = [record.node for record in survey.recording.records]
    if trouble.symptom == NO_RECOVERY:
        rerun.outage_check = RestoreImage(
            crash="the real fault",
            is_power_cut=False,
            images={},
            layout=crash.layout,
            write=survey.recording.write,
            checks_data=not survey.recording.has_setup,
            patience_s=_OUTAGE_S,
        )
    if crash.crash in POWER_CUTS:
        rerun.kind = "file-power"
        if survey.plan.cluster == "embedded":
            rerun.arguments = {"disk": "ext4"}
    return rerun


def weigh_finding(finding: Try, crash: CrashAtPoint, reruns: Sequence[Try]) -> Try:
    """Return a finding on an image with what real faults say about it, which may make it unknown.

    A real power cut may keep more than an image, so it refutes nothing.
    """
    fault = "power cut" if crash.crash in POWER_CUTS else "kill"
    if failure := next((it for it in reruns if it.outcome is Outcome.FAILED), None):
        proof = f"confirmed: a real {fault} there ends with {failure.symptom}"
        return structs.replace(finding, confirmation=proof)

    is_refuted = any(it.outcome is Outcome.SURVIVED for it in reruns)
    if is_refuted:
        proof = f"a real {fault} there did not repeat it"
    elif not reruns:
        proof = "no real fault tears a write on demand"
    elif reruns[-1].outcome is Outcome.UNKNOWN:
        proof = f"a real {fault} could not be judged: {reruns[-1].text}"
    else:
        proof = f"a real {fault} missed the point"
    if crash.lacks is not None:
        doubt = f"the image lacks {crash.lacks}, and {proof}; {DECLARE}"
    elif is_refuted and crash.crash is Crash.KILL:
        doubt = f"{proof}; look for a rare race, or for state outside of `data_dirs`"
    else:
        return structs.replace(finding, confirmation=f"only modelled: {proof}")
    text = f"an image ends with {finding.text}, but {doubt}"
    return structs.replace(finding, outcome=Outcome.UNKNOWN, symptom="", text=text)
