"""Follows one run of a test with a probe, and judges how it ends.

The problem: after a test has given up, it must pass again on what the fault has left. But the test
starts and ends its cluster itself, in its function or in any fixture.

The method: the test gets a stand-in for the block of its first cluster. If a second *round* may
follow, leaving the stand-in keeps the cluster. The test then runs again with all its fixtures, and
gets that cluster from `start`. The real block is left at the very end, or as soon as the test asks
for the run's result or for another cluster.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from msgspec import structs

from splitbrain.core.errors import StepError, UsageError, WaitTimeoutError
from splitbrain.core.rules import Action, Rule
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly, Status, found_anomalies
from splitbrain.engine.store.sweep_file import Outcome, Try
from splitbrain.search.sweep.daemon_endings import has_daemon_given_up
from splitbrain.search.sweep.giving_up import is_connection_error, is_connection_error_of_program
from splitbrain.search.sweep.kind import Hit, Judge, Probe, Replacement
from splitbrain.user_code.tracebacks import brief_error_text

__tracebackhide__ = True

UNUSABLE = "unusable"
_LONG_WAIT_S = 5.0


class Replaced(BaseException):
    """Ends a test whose cluster a `Replacement` has used."""


@dataclass(frozen=True, slots=True)
class Job:
    """What one process does with the test."""

    probe: Probe
    patience_s: float
    """The test hangs if it takes no step for this long."""
    has_fault: bool = False
    runs_again: bool = False
    """Whether a second round follows: without a fault always, and else if the test gives up."""
    has_attempt: bool = False
    """Whether the test is known to have an `attempt` block."""


@dataclass(frozen=True, slots=True)
class Testimony:
    """How a job has ended."""

    result: Try
    """Without a fault, the outcome is SURVIVED if the test has passed."""
    recording: object = None
    has_attempt: bool = False
    cluster_count: int = 0
    refusal: str | None = None
    """Why the probe cannot work on this cluster."""


@dataclass(frozen=True, slots=True)
class _Raised:
    error: BaseException
    line: str
    at_ns: int


class Witness:
    """Is told what the test does. `block` is a `Block`, and `cluster` a `LiveCluster`."""

    def __init__(self, job: Job) -> None:
        self.job = job
        self._block: Any = None
        self._cluster: Any = None
        self._cluster_count = 0
        self._is_kept = False
        self._is_calling = False
        self._is_probing = False
        self._has_probed = False
        self._has_attempt = False
        self._is_second_round = False
        self._has_given_up = False
        self._hit: Hit | None = None
        self._refusal: str | None = None
        self._ended_ns = 0
        self._recording: object = None
        self._errors: list[_Raised] = []
        self._left_with: BaseException | None = None

    @property
    def step_count(self) -> int:
        return 0 if self._cluster is None else int(self._block.step_count)

    def provide_block(self, make_own: Callable[[], Any], make_swept: Callable[[], Any]) -> Any:  # noqa: ANN401
        """Return what `start` gives the test: a stand-in for its first cluster."""
        if self._is_kept and self._is_second_round:
            return _StandIn(self)
        self._cluster_count += 1
        if self._block is None:
            self._block = make_swept()
            return _StandIn(self)
        self.release()
        return make_own()

    def enter(self) -> object:
        if self._cluster is None:
            self._cluster = self._block.__enter__()
            self._block.admit(self)
        self._is_kept = False
        self._begin_if_due()
        return self._cluster

    def leave(self, error: BaseException | None) -> bool:
        """Leave the stand-in. Return True to suppress the test's exception."""
        if not isinstance(error, KeyboardInterrupt):
            self.end_probe()
        self._left_with = error
        may_give_up = self._hit is not None and (error is None or self.is_clean(error))
        may_go_on = may_give_up if self.job.has_fault else error is None
        if self.job.runs_again and may_go_on and not self._is_second_round:
            self._is_kept = True
            return False
        return self._leave_block(error)

    def release(self) -> None:
        """Leave the real block, if its cluster was kept. Raises: what the block does."""
        if self._is_kept:
            self._is_kept = False
            self._leave_block(self._left_with)

    def _leave_block(self, error: BaseException | None) -> bool:
        try:
            return bool(self._block.__exit__(None, error, None))
        except AssertionError as verdict:
            checked = self._block.result
            if verdict is not self._block.raised_verdict:
                raise
            # The sweep has placed the fault, so the test cannot be asked to record calls after it.
            if self.job.has_fault and _lacks_only_later_calls(checked.result):
                return False
            if not self._is_excused(checked):
                raise
            # The excused anomalies must not hide that a checker could not decide.
            if error is None and any(
                it.status is Status.UNKNOWN for it in checked.verdicts.values()
            ):
                raise
            return False

    def _is_excused(self, checked: Any) -> bool:  # noqa: ANN401
        return bool(checked.anomalies) and not self._list_anomalies(checked)

    def _list_anomalies(self, checked: Any) -> list[Anomaly]:  # noqa: ANN401
        """Return those of a run, except the crashes with which daemons have given up cleanly."""
        nodes = () if self._hit is None else self._hit.nodes
        return [
            anomaly
            for _, anomaly in found_anomalies(checked.verdicts)
            if not has_daemon_given_up(anomaly, checked.result.evidence, nodes)
        ]

    def stop(self) -> None:
        """End the cluster without judging it, if it is still up."""
        if self._block is not None and self._block.is_open:
            self._block.stop()

    def begin_call(self) -> None:
        self._is_calling = True
        self._begin_if_due()

    def end_call(self) -> None:
        self._is_calling = False
        self.end_probe()

    def begin_attempt(self) -> None:
        if self._has_attempt and not self._is_second_round:
            raise UsageError("a swept test can have only one attempt()", advice="split the test")
        self._has_attempt = True
        if self._is_probing:  # a recording, which could not know of this block
            self.end_probe()
            self._has_probed = False
        self._begin_if_due()

    def end_attempt(self, error: BaseException | None, ignored: tuple[type, ...]) -> bool:
        """Return whether the test may go on after this exception of its `attempt` block."""
        if not (self._is_probing and self._block.takes_steps):
            return False
        self.job.probe.end_attempt(self._cluster)
        if error is None:
            return False
        self._hit = self.job.probe.find_hit(self._cluster)
        gives_up = self._hit is not None and (isinstance(error, ignored) or self.is_clean(error))
        self._has_given_up |= gives_up
        return gives_up

    def _begin_if_due(self) -> None:
        is_replaced = isinstance(self.job.probe, Replacement)
        is_due = self._is_calling and (is_replaced or self._has_attempt or not self.job.has_attempt)
        if is_due and self._cluster is not None and not self._has_probed:
            self._has_probed = self._is_probing = True
            try:
                self.job.probe.begin(self._cluster)
            except (StepError, UsageError) as error:
                self._is_probing = False
                self._refusal = str(error)
                raise
            if is_replaced:
                self._is_probing = False
                try:
                    self._block.__exit__(None, None, None)
                finally:
                    raise Replaced  # the probe judges the run

    def end_probe(self) -> None:
        if self._is_probing:
            self._is_probing = False
            self._ended_ns = time.monotonic_ns()
            if self._block.takes_steps:
                self._recording = self.job.probe.end(self._cluster)
                self._hit = self.job.probe.find_hit(self._cluster)

    def is_clean(self, error: BaseException) -> bool:
        """Return whether an exception is the connection error that the fault has caused."""
        if self._hit is None or self._is_second_round:
            return False
        is_own = self._hit.breaks_test_connection and is_connection_error(error)
        return is_own or is_connection_error_of_program(error)

    def note_error(self, error: BaseException, line: str) -> None:
        """Take note of an exception that has ended the test, a subtest or a fixture."""
        if self._is_probing and self._block.takes_steps:  # a subtest has ended
            self._hit = self.job.probe.find_hit(self._cluster)
        if self.is_clean(error):
            self._has_given_up = True
        elif not (self._has_given_up and self._block.is_complaint_of_too_little(error)):
            is_first_round = self._has_probed and not (self._is_probing or self._is_second_round)
            at_ns = self._ended_ns if is_first_round else time.monotonic_ns()
            self._errors.append(_Raised(error, line, at_ns))

    def begin_second_round(self) -> bool:
        """Return whether the test must now run again."""
        is_wanted = self._has_given_up or not self.job.has_fault
        self._is_second_round = self._is_kept and is_wanted and not self._errors
        return self._is_second_round

    def testify(self) -> Testimony:
        """Judge the job, once the test is over and its cluster released."""
        probe = self.job.probe
        result = self._ask_judge(probe) if isinstance(probe, Judge) else self._judge()
        return Testimony(
            result, self._recording, self._has_attempt, self._cluster_count, self._refusal
        )

    def _ask_judge(self, probe: Judge) -> Try:
        checked = None if self._cluster is None else self._block.result
        error = self._errors[0].error if self._errors else None
        is_cut_short = isinstance(probe, Replacement) and not isinstance(error, Replaced)
        if checked is None or is_cut_short or self._refusal is not None:
            text = "the test has started no cluster" if error is None else describe_error(error)
            return Try(outcome=Outcome.UNKNOWN, text=text)
        run = str(Path(checked.result.path).absolute())
        return structs.replace(probe.judge(checked.result), run=run)

    def _judge(self) -> Try:
        checked = None if self._cluster is None else self._block.result
        run = None if checked is None else str(Path(checked.result.path).absolute())
        verdict = None if self._block is None else self._block.raised_verdict
        first = self._errors[0] if self._errors else None

        # A test that was interrupted within a step could not be asked for its hit.
        has_struck = self._hit or (
            checked is not None and self.job.probe.has_struck(checked.result)
        )
        if self.job.has_fault and not has_struck:
            return _describe_miss(first, is_verdict=bool(first and first.error is verdict), run=run)
        if verdict is not None and checked is not None and self._list_anomalies(checked):
            anomaly = self._list_anomalies(checked)[0]
            text = f"{anomaly.name}: {anomaly.explanation}"
            return Try(
                outcome=Outcome.FAILED, symptom=anomaly.name, text=text, is_certain=True, run=run
            )
        if first is not None:
            # Without a result, the harness has failed. A verdict that is left here is unknown,
            # unless it is the test's own assertion, which the block has taken for one.
            is_verdict = first.error is verdict and verdict is not self._left_with
            if is_verdict or checked is None or checked.result.failure:
                text = describe_error(first.error)
                return Try(outcome=Outcome.UNKNOWN, text=text, line=first.line, run=run)
            return self._describe_failure(first, run)

        if self.job.runs_again and not (self.job.has_fault or self._is_second_round):
            return Try(outcome=Outcome.UNKNOWN, text="the test needs the end of its cluster")
        return Try(outcome=Outcome.GAVE_UP if self._has_given_up else Outcome.SURVIVED, run=run)

    def _describe_failure(self, raised: _Raised, run: str | None) -> Try:
        error = raised.error
        text = describe_error(error)
        is_timeout = any("Timeout" in kind.__name__ for kind in type(error).__mro__)
        is_timeout |= text.startswith("Failed: Timeout")  # that of pytest-timeout
        is_assertion = isinstance(error, AssertionError) or not isinstance(error, Exception)
        symptom = "timeout" if is_timeout else "assertion" if is_assertion else type(error).__name__

        # Late can look like lost, so say how long the system has had. Our own waits do so already.
        waited_s = 0.0 if self._hit is None else (raised.at_ns - self._hit.at_ns) / 1e9
        has_waited = self._hit is not None and (is_timeout or waited_s > _LONG_WAIT_S)
        if has_waited and not isinstance(error, WaitTimeoutError):
            text += f", {waited_s:.1f} s after the fault"
        if self._is_second_round and self.job.has_fault:
            symptom = UNUSABLE
            text = f"the test gave up, and then failed on what was left: {text}"
        return Try(outcome=Outcome.FAILED, symptom=symptom, text=text, line=raised.line, run=run)


class _StandIn:
    """The context manager that the test takes for the block of `start`."""

    def __init__(self, witness: Witness) -> None:
        self._witness = witness

    def __enter__(self) -> object:
        return self._witness.enter()

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> bool:
        return self._witness.leave(error)


def _lacks_only_later_calls(run: RunResult) -> bool:
    """Return whether a run would be valid if a recorded call had followed its last fault."""
    rules = {Rule.named(record.rule) for record in run.rules}
    doubts = {rule for rule in rules if rule.value.action in (Action.DOUBT, Action.WITHDRAW)}
    return run.status is Status.UNKNOWN and doubts == {Rule.UNTESTED_RECOVERY}


def _describe_miss(raised: _Raised | None, *, is_verdict: bool, run: str | None) -> Try:
    """Describe a try whose fault has not struck. That alone makes its run unknown."""
    if raised is None or is_verdict:
        return Try(outcome=Outcome.NOT_REACHED)
    text = f"it has failed before its fault: {describe_error(raised.error)}"
    return Try(outcome=Outcome.UNKNOWN, text=text, line=raised.line, run=run)


def describe_error(error: BaseException) -> str:
    """Return the first line of an exception, with its class unless that says nothing."""
    return brief_error_text(error, plain=(AssertionError, WaitTimeoutError))
