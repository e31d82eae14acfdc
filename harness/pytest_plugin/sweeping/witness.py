"""Follows one run of a test with a probe, and notes what `search/sweep/judge.py` needs.

The problem: after a fault, the test may have to pass again on what that has left. But the test
starts and ends its cluster itself, in its function or in any fixture.

The method: the test gets a stand-in for the block of its first cluster. If a second *round* may
follow, leaving the stand-in keeps the cluster. The test then runs again with all its fixtures, and
gets that cluster from `start`. The real block is left at the very end, or as soon as the test asks
for the run's result or for another cluster. In the same way the cluster passes on to the witness of
the next try, if this one is to keep it.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from pathlib import Path
from typing import cast

from msgspec import structs

from splitbrain.core.errors import StepError, UsageError, WaitTimeoutError
from splitbrain.core.run import RunResult
from splitbrain.engine.store.sweep_file import PASSED, Outcome, Try
from splitbrain.pytest_plugin.steps.block import Block
from splitbrain.pytest_plugin.steps.cluster import LiveCluster
from splitbrain.pytest_plugin.sweeping.kept_block import KeptBlock
from splitbrain.search.sweep.giving_up import (
    is_connection_error,
    is_connection_error_of_program,
    is_error_of_killed_command,
)
from splitbrain.search.sweep.job import Job, Testimony, describe_error
from splitbrain.search.sweep.judge import (
    Ending,
    Failure,
    RunVerdict,
    Seen,
    judge_rounds,
    judge_trial,
    wants_second_round,
)
from splitbrain.search.sweep.kind import Hit, Judge, Probe, Replacement

__tracebackhide__ = True

_LONG_WAIT_S = 5.0
_SKIPPED_ASSERTIONS = (
    "the broken connection has skipped the assertions after attempt(): {}; "
    "connect anew after the block"
)
_MISSED_FAULT = "after the sweep's fault, that of the test has missed: {}; sweep it without that"


class Replaced(BaseException):
    """Ends a test whose cluster a `Replacement` has used."""


class _Probing(Enum):
    WAITING = auto()
    ACTIVE = auto()
    ENDED = auto()


@dataclass(slots=True)
class _Round:
    """One run of the test function, with its fixtures."""

    cluster_count: int = 0
    is_calling: bool = False
    was_called: bool = False
    has_left_attempt: bool = False
    is_cut_short: bool = False
    """Whether the run's verdict has ended the test."""
    ending: Ending = Ending.PASSED
    failures: list[Failure] = field(default_factory=list)

    def conclude(self) -> Ending | Failure | None:
        if self.failures:  # in a subtest, the fault's error may precede a wrong value
            return min(self.failures, key=lambda failure: bool(failure.doubt))
        return self.ending if self.was_called and not self.is_cut_short else None


class Witness:
    """Is told what the test does in one try. used: the cluster of the try before, if it is up."""

    def __init__(self, job: Job, used: KeptBlock | None = None) -> None:
        self.job = job
        self.kept = used
        self._is_on_used_cluster = used is not None
        self._rounds = [_Round()]
        self._probing = _Probing.WAITING
        self._probe_ended_ns = 0
        self._has_attempt = False
        self._hit: Hit | None = None
        self._refusal: str | None = None
        self._recording: object = None
        self._why_not_kept: str | None = None
        self._first_error: BaseException | None = None

    @property
    def step_count(self) -> int:
        return 0 if self.kept is None else self.kept.step_count

    @property
    def _is_second_round(self) -> bool:
        return len(self._rounds) > 1

    # The test's cluster.

    def provide_block(
        self, make_own: Callable[[], Block], make_swept: Callable[[Probe], Block]
    ) -> Block:
        """Return what `start` gives the test: a stand-in for its first cluster."""
        self._rounds[-1].cluster_count += 1
        if self.kept is None:
            self.kept = KeptBlock(make_swept(self.job.probe))
        elif self._rounds[-1].cluster_count > 1:
            self.release()
            return make_own()
        return cast("Block", _StandIn(self, self.kept))

    def enter(self, kept: KeptBlock) -> LiveCluster:
        cluster = kept.enter(self)
        self._begin_if_due()
        return cluster

    def leave(self, kept: KeptBlock, error: BaseException | None) -> bool:
        """Leave the stand-in. Return True to suppress the test's exception."""
        if not isinstance(error, KeyboardInterrupt):
            self.end_probe()
        has_passed = error is None or self._is_from_fault(error)
        may_go_on = has_passed and (self._hit is not None or not self.job.has_fault)
        has_given_up = self._rounds[0].ending is not Ending.PASSED
        kept.note_fault(self._hit, has_fault=self.job.has_fault, has_given_up=has_given_up)
        is_wanted = self.job.keeps or (self.job.runs_again and not self._is_second_round)
        return kept.leave(error, keeps=may_go_on and is_wanted)

    def release(self) -> None:
        """Leave the real block, if its cluster was kept. Raises: what the block does."""
        if self.kept is not None:
            self.kept.release()

    # The probe.

    def begin_call(self) -> None:
        self._rounds[-1].is_calling = self._rounds[-1].was_called = True
        self._begin_if_due()

    def end_call(self) -> None:
        self._rounds[-1].is_calling = False
        self.end_probe()

    def begin_attempt(self) -> None:
        if self._has_attempt and not self._is_second_round:
            raise UsageError("a swept test can have only one attempt()", advice="split the test")
        self._has_attempt = True
        if self._probing is _Probing.ACTIVE:  # a recording, which could not know of this block
            self.end_probe()
            self._probing = _Probing.WAITING
        self._begin_if_due()

    def end_attempt(self, error: BaseException | None, ignored: tuple[type, ...]) -> bool:
        """Return whether the test may go on after this exception of its `attempt` block."""
        if (cluster := self._get_probed_cluster()) is None:
            return False
        self.job.probe.end_attempt(cluster)
        self._hit = self.job.probe.find_hit(cluster)
        is_ignored = self._hit is not None and isinstance(error, ignored)
        if error is not None and not (is_ignored or self._is_from_fault(error)):
            return False
        self._rounds[-1].has_left_attempt = True
        if error is not None:
            self._rounds[-1].ending = Ending.RECOVERED
        return error is not None

    def _begin_if_due(self) -> None:
        probe, kept = self.job.probe, self.kept
        is_replaced = isinstance(probe, Replacement)
        is_due = is_replaced or self._has_attempt or not self.job.has_attempt
        is_waiting = self._probing is _Probing.WAITING and self._rounds[-1].is_calling
        if not (is_due and is_waiting) or kept is None or kept.cluster is None:
            return
        self._probing = _Probing.ENDED if is_replaced else _Probing.ACTIVE
        try:
            probe.begin(kept.cluster)
        except (StepError, UsageError) as error:
            self._probing, self._refusal = _Probing.ENDED, str(error)
            raise
        if is_replaced:
            try:
                kept.block.__exit__(None, None, None)
            finally:
                raise Replaced  # the probe judges the run

    def end_probe(self) -> None:
        cluster = self._get_probed_cluster()
        if self._probing is _Probing.ACTIVE:
            self._probing, self._probe_ended_ns = _Probing.ENDED, time.monotonic_ns()
        if cluster is not None:
            self._recording = self.job.probe.end(cluster)
            self._hit = self.job.probe.find_hit(cluster)

    def _get_probed_cluster(self) -> LiveCluster | None:
        """Return the cluster if the probe is active, and can still ask it."""
        if self._probing is _Probing.ACTIVE and self.kept and self.kept.block.takes_steps:
            return self.kept.cluster
        return None

    # How the test ends.

    def _is_from_fault(self, error: BaseException) -> bool:
        """Return whether an exception is the connection error that the fault has caused."""
        hit = self._hit
        if hit is None or self._is_second_round:
            return False
        is_own = is_connection_error(error, has_reply_since=hit.has_reply_since)
        is_own |= hit.is_at_node and is_error_of_killed_command(error)
        return (is_own and hit.breaks_test_connection) or is_connection_error_of_program(error)

    def note_error(
        self, error: BaseException, line: str = "", statement: str = "", *, is_late: bool = False
    ) -> None:
        """Take note of an exception that has ended the test, a subtest or a fixture.

        is_late: whether it comes from a teardown, and so has skipped no assertion.
        """
        current = self._rounds[-1]
        self._first_error = self._first_error or error
        if (cluster := self._get_probed_cluster()) is not None:  # a subtest has ended
            self._hit = self.job.probe.find_hit(cluster)

        is_from_fault = self._is_from_fault(error)
        if self.kept is not None and self.kept.is_verdict(error):
            current.is_cut_short = True
        elif is_from_fault and is_late:
            current.ending = Ending.RECOVERED if current.ending is Ending.PASSED else current.ending
        elif is_from_fault and not current.has_left_attempt:
            current.ending = Ending.GAVE_UP
        else:
            symptom, text = self._describe_error(error)
            failure = Failure(symptom=symptom, text=text, line=line, statement=statement)
            if is_from_fault:
                failure = replace(failure, doubt=_SKIPPED_ASSERTIONS.format(text))
            elif isinstance(error, StepError) and error.is_missed_fault and self._hit is not None:
                failure = replace(failure, doubt=_MISSED_FAULT.format(text))
            current.failures.append(failure)

    def _describe_error(self, error: BaseException) -> tuple[str, str]:
        """Return the symptom and the text."""
        text = describe_error(error)
        is_timeout = any("Timeout" in kind.__name__ for kind in type(error).__mro__)
        is_timeout |= text.startswith("Failed: Timeout")  # that of pytest-timeout
        is_assertion = isinstance(error, AssertionError) or not isinstance(error, Exception)
        symptom = "timeout" if is_timeout else "assertion" if is_assertion else type(error).__name__

        # Late can look like lost, so say how long the system has had. Our own waits do so already.
        if self._hit is not None and not isinstance(error, WaitTimeoutError):
            has_ended = self._probing is _Probing.ENDED and not self._is_second_round
            at_ns = self._probe_ended_ns if has_ended else time.monotonic_ns()
            waited_s = (at_ns - self._hit.at_ns) / 1e9
            if is_timeout or waited_s > _LONG_WAIT_S:
                text += f", {waited_s:.1f} s after the fault"
        return symptom, text

    def begin_second_round(self) -> bool:
        """Return whether the test must now run again."""
        seen = Seen(hit=self._hit, first=self._rounds[0].conclude())
        is_kept = self.kept is not None and self.kept.is_kept
        if is_kept and self.job.runs_again and wants_second_round(seen):
            self._rounds.append(_Round())
        return self._is_second_round

    def keep(self) -> Testimony | None:
        """Judge a try that has passed by a checkpoint. Return None if its cluster must end."""
        if not self.job.keeps or self.kept is None or self._refusal is not None:
            return None
        result = self._judge_rounds(self._hit, RunVerdict())
        if result.outcome not in PASSED:
            return None
        self._why_not_kept = self.kept.end_try()
        return None if self._why_not_kept else replace(self._add_notes(result), is_kept=True)

    def testify(self) -> Testimony:
        """Judge the job, once the test is over and its cluster released."""
        probe, kept, error = self.job.probe, self.kept, self._first_error
        run = None if kept is None else kept.run
        is_cut_short = isinstance(probe, Replacement) and not isinstance(error, Replaced)
        if kept is None or run is None or is_cut_short or self._refusal is not None:
            text = "the test has started no cluster" if error is None else describe_error(error)
            result = Try(outcome=Outcome.UNKNOWN, text=text)
        else:
            result = probe.judge(run) if isinstance(probe, Judge) else self._judge(kept, run)
        if run is not None:
            result = structs.replace(result, run=str(Path(run.path).absolute()))
        return self._add_notes(result)

    def _add_notes(self, result: Try) -> Testimony:
        return Testimony(
            result,
            self._recording,
            self._has_attempt,
            self._rounds[0].cluster_count,
            self._refusal,
            why_not_kept=self._why_not_kept or "",
        )

    def _judge(self, kept: KeptBlock, run: RunResult) -> Try:
        hit = self._hit
        # A test that was interrupted within a step could not be asked for its hit.
        if hit is None and self.job.probe.has_struck(run):
            hit = Hit(breaks_test_connection=False, at_ns=0, is_at_node=True)
        verdict = kept.conclude(run)
        if run.failure is not None and verdict.anomaly is None:  # it may cause the test's errors
            return Try(outcome=Outcome.UNKNOWN, text=run.failure)
        if self._is_on_used_cluster and kept.has_doubts:
            verdict = replace(verdict, doubt=verdict.doubt or self._why_not_kept)
        return self._judge_rounds(hit, verdict)

    def _judge_rounds(self, hit: Hit | None, verdict: RunVerdict) -> Try:
        first, second, *_ = (*(it.conclude() for it in self._rounds), None)
        seen = Seen(hit=hit, first=first, second=second, run=verdict)
        if self.job.has_fault:
            return judge_trial(
                seen,
                can_pass_twice=self.job.runs_again,
                is_on_used_cluster=self._is_on_used_cluster,
            )
        return judge_rounds(seen, has_two=self.job.runs_again)


@dataclass(frozen=True, slots=True)
class _StandIn:
    """The context manager that a swept test gets from `start`."""

    _witness: Witness
    _kept: KeptBlock

    def __enter__(self) -> LiveCluster:
        return self._witness.enter(self._kept)

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> bool:
        return self._witness.leave(self._kept, error)
