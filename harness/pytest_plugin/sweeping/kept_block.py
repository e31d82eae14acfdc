"""Keeps the cluster of a swept test beyond its `with` block, and reads the verdict of its run."""

from splitbrain.core.rules import Action, Rule
from splitbrain.core.run import RunResult
from splitbrain.core.script import STEP_LIMIT
from splitbrain.core.verdict import Anomaly, Status, found_anomalies
from splitbrain.pytest_plugin.steps.attempt import Follower
from splitbrain.pytest_plugin.steps.block import Block
from splitbrain.pytest_plugin.steps.cluster import LiveCluster
from splitbrain.search.sweep.daemon_endings import has_daemon_given_up
from splitbrain.search.sweep.job import describe_error
from splitbrain.search.sweep.judge import Failure, RunVerdict
from splitbrain.search.sweep.kind import Hit

__tracebackhide__ = True


class KeptBlock:
    """The real block, which may serve several tries."""

    def __init__(self, block: Block) -> None:
        self.block = block
        self.cluster: LiveCluster | None = None
        self.is_kept = False
        """Whether the test has left the block, and the cluster is still up."""
        self.has_doubts = False
        """Whether the last try would be unknown, if the earlier ones were not in its run."""
        self._has_fault = False
        self._hit_nodes: set[str] = set()
        self._has_given_up = False
        self._left_with: BaseException | None = None
        self._is_forgiven = False

    @property
    def step_count(self) -> int:
        return 0 if self.cluster is None else self.block.step_count

    @property
    def run(self) -> RunResult | None:
        """None until the run has ended, and if the harness has failed."""
        checked = None if self.cluster is None else self.block.result
        return None if checked is None else checked.result

    def enter(self, witness: Follower) -> LiveCluster:
        if self.cluster is None:
            self.cluster = self.block.__enter__()
        self.block.admit(witness)
        self.is_kept = False
        return self.cluster

    def begin_try(self) -> None:
        """Begin another part of the run, after `end_try`."""
        self.block.begin_test("another try", self.block.line, is_used=True)

    def end_try(self) -> str | None:
        """Heal, and judge the try's part of the run. Return why no other try may follow, if so."""
        if not self.is_kept:
            return "the test needs the end of its cluster"
        if self.block.has_stopped_nodes:
            return "the test begins with stopped nodes"
        if self.step_count > STEP_LIMIT / 2:
            return "the test takes too many steps"
        result = self.block.check_test(self.block.line, allows_stopped=False)
        self.has_doubts = bool(result.doubts)
        own_fault = "the test leaves a fault active" if result.healed else None
        return result.suspicion or next(iter(result.doubts.values()), own_fault)

    def note_fault(self, hit: Hit | None, *, has_fault: bool, has_given_up: bool) -> None:
        """Learn what the sweep's fault has done, which the run's verdict must allow for."""
        self._has_given_up = has_given_up
        self._has_fault |= has_fault
        if hit is not None:
            self._hit_nodes.update(hit.nodes)

    def leave(self, error: BaseException | None, *, keeps: bool) -> bool:
        """Return True to suppress the test's exception. Raises: the verdict of the run."""
        self._left_with, self.is_kept = error, keeps
        if keeps:
            return False
        try:
            return self.block.__exit__(None, error, None)
        except AssertionError as verdict:
            self._is_forgiven = verdict is self.block.raised_verdict and self._may_forgive(verdict)
            if not self._is_forgiven:
                raise
            return False

    def release(self) -> None:
        """Leave the block, if it was kept. Raises: as `leave`."""
        if self.is_kept:
            self.leave(self._left_with, keeps=False)

    def stop(self) -> None:
        """End the cluster without judging it, if it is still up."""
        if self.block.is_open:
            self.block.stop()

    def is_verdict(self, error: BaseException) -> bool:
        """Return whether an exception is the block's, and not one that the test has raised."""
        return error is self.block.raised_verdict and error is not self._left_with

    def conclude(self, run: RunResult) -> RunVerdict:
        """Return what speaks against its `run`."""
        verdict = self.block.raised_verdict
        if verdict is None or self._is_forgiven:
            return RunVerdict(doubt=run.failure)
        for anomaly in self._list_anomalies(run):
            text = f"{anomaly.name}: {anomaly.explanation}"
            return RunVerdict(anomaly=Failure(symptom=anomaly.name, text=text))
        return RunVerdict(doubt=describe_error(verdict))

    def _may_forgive(self, verdict: AssertionError) -> bool:
        """Return whether a run is not valid only because of what the sweep's fault may do."""
        if (run := self.run) is None or self._list_anomalies(run):
            return False
        if found_anomalies(run.verdicts):
            # The excused anomalies must not hide that a checker could not decide.
            is_undecided = any(it.status is Status.UNKNOWN for it in run.verdicts.values())
            return self._left_with is not None or not is_undecided
        if self._has_given_up and self.block.is_complaint_of_too_little(verdict):
            return True
        # The sweep has placed the fault, so the test cannot be asked to record calls after it.
        rules = {Rule.named(record.rule) for record in run.rules}
        doubts = {rule for rule in rules if rule.value.action in (Action.DOUBT, Action.WITHDRAW)}
        return self._has_fault and doubts == {Rule.UNTESTED_RECOVERY}

    def _list_anomalies(self, run: RunResult) -> list[Anomaly]:
        """Return those of the run, except the crashes with which daemons have given up cleanly."""
        nodes = [*self._hit_nodes]
        return [
            anomaly
            for _, anomaly in found_anomalies(run.verdicts)
            if not has_daemon_given_up(anomaly, run.evidence, nodes)
        ]
