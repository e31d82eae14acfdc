"""The step `CheckService`: waits in the middle of the load until every node serves.

The problem: if one fault leaves a node stuck, a later fault that restarts the node usually cures
it, and the final phase sees nothing wrong. So service must also be checked between faults. But some
nodes are right to refuse requests, such as a former primary, and waiting the whole recovery bound
for those would use up a hunt's time.

The method: usually each node answers each kind of operation within a moment, which is cheap to see.
If one keeps failing, the checklist of the final phase says whether that is excused. If it is not,
and the bound passes, the run gets no more faults. The final phase then finds the outage as it is,
and the checker `recovery` judges it. This step itself reports no anomaly.

A *suspect* is a kind of operation at a node that hangs or keeps failing, such as ("write", "n2").
The wait for it ends in one of four ways, of which only the last is an outage:

- A write at n2 is answered, or only a few have failed and the load sends no more.
- The checklist excuses the failures, for example because another node has taken over.
- A daemon stays down, which is judged separately.
- `pacer.outage_proof_s` passes: the recovery bound, plus the time for a last attempt to fail.

Methods that return `Waiting` yield whenever they have to wait, so that the scheduler can go on.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

from splitbrain.analysis.recovery.watch import NodeAnswers
from splitbrain.core.evidence import from_journal
from splitbrain.core.journal import JournalSource
from splitbrain.core.value import Value
from splitbrain.engine.controller.faults.pacer import Pacer, Waiting

FIRST_WAIT_S = 0.4
"""A kind of operation that the load does not send to a node in this time is not waited for."""
RETRY_S = 1.0
"""A kind that has failed once or twice is waited for only if it is sent again in this time."""


@dataclass(frozen=True)
class ServiceCheck:
    """Checks the service of all nodes, whenever a scenario asks for it."""

    pacer: Pacer
    journal: JournalSource
    facts: Callable[[], Mapping[str, Value]]

    def perform(self, healing: Waiting[bool]) -> Waiting[None]:
        """Heal, and wait for service. healing: returns whether no fault is left."""
        pacer = self.pacer
        are_all_healed = yield from healing
        if not are_all_healed:
            # The remaining fault may keep some nodes from serving. So wait only until each kind of
            # operation works at any node, and give up if a daemon is down.
            yield from pacer.await_recovery(pacer.has_down_daemon)
        elif (yield from self._watch_for_outage()):
            pacer.has_outage = True

    def _watch_for_outage(self) -> Waiting[bool]:
        """Wait until all nodes serve; return whether an unexcused outage outlasts the bound."""
        pacer = self.pacer
        # `answers.missing` has the pairs of a kind and a node that have worked earlier in the run,
        # and have not been answered since this moment. It shrinks while we wait.
        answers = self.pacer.service.begin_tracking_answers()
        deadline_s = pacer.now_s() + pacer.outage_proof_s
        wait_s = FIRST_WAIT_S
        yield from pacer.wait_until(lambda: not answers.missing, wait_s)

        while (suspects := self._find_suspects(answers)) and not pacer.has_down_daemon():
            # Divide by the pace, because `pacer.wait_until` multiplies its time limit by it.
            left_s = (deadline_s - pacer.now_s()) / pacer.pace
            if left_s < 0.001:
                return self._has_open_outage()
            # A request that only hangs is not on the checklist yet. But if every suspect has failed
            # and the checklist still has no complaint, there is nothing to wait for.
            have_failed = all(answers.failures[suspect] for suspect in suspects)
            if have_failed and not self._has_open_outage():
                return False
            yield from pacer.wait_until(
                lambda: not self._find_suspects(answers), min(wait_s, left_s)
            )
            wait_s *= 2
        return False

    def _find_suspects(self, answers: NodeAnswers) -> set[tuple[str, str | None]]:
        """Return kind and node of the operations that hang or keep failing."""
        pacer = self.pacer
        recent_ns = pacer.scheduler.now_ns() - round(RETRY_S * pacer.pace * 1e9)
        failing = answers.find_failing(recent_ns)
        hanging = answers.missing & pacer.service.open_requests()
        return failing | hanging

    def _has_open_outage(self) -> bool:
        """Return whether the checklist has an outage that still goes on and is not excused.

        This reads the whole journal, which is why the caller doubles its pause after each call.
        """
        from splitbrain.analysis.recovery.checklist import Checklist  # noqa: PLC0415 - slow
        from splitbrain.analysis.recovery.model import Service  # noqa: PLC0415

        records, _ = self.journal(0)
        evidence = replace(from_journal(records), facts=self.facts())
        checklist = Checklist(Service(evidence.history, evidence, self.pacer.recovery_bound_s))
        return checklist.has_open_outage
