"""Decides whether another run may follow one that used `--attach`.

With `--attach`, runs test a service that its owner has started, and the harness cannot reinstall
it. The service is *unfit* if it does not work at the end of a run, if a fault was not healed, or if
the run itself failed. Further runs would add faults to a broken service, overwrite the evidence on
its machines, and report damage that an earlier run did. So hunts, `shrink` and `--test-count` stop.
A service that recovered late, but serves at the end of its run, is fit.
"""

import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from splitbrain.analysis.recovery.checklist import Checklist
from splitbrain.analysis.recovery.model import Service
from splitbrain.checkers.shared.findings import final_phase
from splitbrain.core.errors import HarnessError
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.operation import Outcome
from splitbrain.core.rules import Rule, recorded_rules
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.verdict import Status


@dataclass(frozen=True, slots=True)
class UnfitService:
    """A service on which no further run may be made."""

    run: Path
    """The last run, whose directory has the logs."""
    reason: str
    """Why the service is unfit, in a few words."""
    state: tuple[str, ...]
    """Lines about the machines and the faults."""

    def lines(self) -> Sequence[str]:
        """Return the state of the machines, and what the user can do."""
        return [*self.state, f"the last run: splitbrain show {shlex.quote(str(self.run))}"]

    def __str__(self) -> str:
        return f"{self.reason}: {'; '.join(self.lines())}"


class UnfitServiceError(HarnessError):
    """Experiments have stopped, since the service is unfit for them."""

    def __init__(self, service: UnfitService) -> None:
        super().__init__(f"stopped: {service}")
        self.service = service


def is_attached(plan: Plan) -> bool:
    """Return whether a plan tests a service that runs before and after it."""
    return bool(plan.cluster_options.get("attach"))


def detect_unfit_service(result: RunResult) -> UnfitService | None:
    """Describe why a run has left its attached service unfit; None if another run may follow."""
    # `refused` means that the run was rejected with a usage error, which is not the service's
    # fault.
    if result.plan is None or not is_attached(result.plan) or result.refused:
        return None

    evidence = result.evidence
    unhealed = [life for life in fault_lives(evidence.faults) if not life.is_healed]
    symptoms = [*_describe_symptoms(result)]
    if not (symptoms or unhealed or result.failure):
        return None
    if symptoms or unhealed:
        reason = "the service did not recover"
    else:
        reason = "a run on the service failed"
        symptoms = [str(result.failure)]

    cleanup = f"splitbrain cleanup --cluster {shlex.quote(result.plan.cluster)}"
    faults = [
        f"the fault {life.id} on {', '.join(life.nodes)} was not healed: try `{cleanup}`"
        for life in unhealed
    ]
    if evidence.phase_start_ns("main") is None:
        details = ["this run has injected no fault"]
    else:
        details = [*_describe_nodes(evidence), *(faults or ["all faults are healed"])]
    details.append("the service and its data stay as they are: fix it before the next run")
    return UnfitService(result.path, reason, (*symptoms, *details))


def _describe_symptoms(result: RunResult) -> Iterator[str]:
    """Yield a line for each sign that the service does not work at the end of a run."""
    evidence = result.evidence
    yield from (record.text for record in recorded_rules(evidence.notes, Rule.DOWN_DAEMON))
    final = final_phase(evidence)
    if final is None:
        return

    _, phase = final
    if phase.settled is False:
        yield f"it has not settled: {phase.reason or 'no reason given'}"
    if not result.interrupted:
        yield from _describe_lasting_outage(result)


def _describe_lasting_outage(result: RunResult) -> Iterator[str]:
    """Yield a line if the service had an outage that did not end before the run did."""
    evidence = result.evidence
    recovery = result.verdicts.get("recovery")
    if recovery is None or not evidence.history:
        return

    service = Service(evidence.history, evidence, recovery_bound_s(evidence.facts))
    if recovery.status is Status.INVALID:
        # The verdict is also invalid after a late recovery, which does not make the service unfit.
        # So look for an outage that never ended, in which case its `served_again_ns` is None.
        outages = (item.outage for item in Checklist(service).items if not item.is_excused)
        if not service.has_served_again or any(
            outage.served_again_ns is None for outage in outages
        ):
            yield recovery.anomalies[0].explanation
        return

    # Even without an invalid verdict, the service is unfit if some operations succeeded, but none
    # that began after the last healing.
    never_recovered = "recovery_s" in recovery.stats and recovery.stats["recovery_s"] is None
    if never_recovered and service.is_ok.any() and not service.has_served_again:
        yield "no operation has succeeded since the faults were healed"


def _describe_nodes(evidence: Evidence) -> Iterator[str]:
    """Yield how each node has answered its last operations."""
    history = evidence.history
    if not history or evidence.expected is None:
        return

    for node in evidence.expected.nodes:
        rows = np.flatnonzero(history.node.mark_text(node))
        if len(rows) == 0:
            continue
        last = history[int(rows[-1])]
        if last.outcome is Outcome.OK:
            yield f"{node}: its last operation succeeded"
        else:
            yield f"{node}: its last operation failed: {last.error or 'no answer'}"
