"""Judges whether anything at all succeeded within the recovery bound after the last healing.

"Nothing succeeded" proves an outage only if enough was tried after healing. That is so if at
least three operations that began after the bound failed, or if operations failed throughout the
bound. Otherwise the rule `UNPROVED_OUTAGE` makes the verdict unknown. A run without faults is
measured from the start of its load.

For example, the last fault is healed at 20 s, and the bound is 10 s:

    what the clients saw                            verdict
    successes from 24 s on                          valid, with a `recovery_s` of 4
    steady failures, then successes from 35 s on    invalid
    no attempts, then successes from 35 s on        unknown: it may have recovered in time
    a success at 24 s, then only failures           unknown here; `outages.py` looks closer
    the run waits for `unsettled` until 35 s,       valid if the system has settled by then, and
    and its first requests succeed                  otherwise unknown

A system that has not settled in the end is also unknown if a node was wiped, however well the other
nodes serve: a copy of the data may be gone for good.

`UNPROVED_OUTAGE.apply(valid(), reason)` returns an unknown verdict. `withdraw` is like `apply`, but
also removes the anomalies. The arrays of `Service` have one element for each row of the history.
"""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from splitbrain.analysis.error_counts import find_top_error
from splitbrain.analysis.recovery.kinds import MIN_ATTEMPTS
from splitbrain.analysis.recovery.model import NEVER, Service, select_client_bugs
from splitbrain.analysis.recovery.node_events import (
    NodeEvents,
    explain_failed_disks,
)
from splitbrain.checkers.every_run.outages import NO_RECOVERY
from splitbrain.checkers.every_run.refusals import count_prompt_refusals
from splitbrain.checkers.every_run.total_loss import find_total_losses
from splitbrain.checkers.shared.findings import PROOFS_SHOWN, final_phase
from splitbrain.checkers.shared.phrases import listed
from splitbrain.core.columns import Integers
from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import nodes_hit
from splitbrain.core.load_meter import NS
from splitbrain.core.rules import Rule
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, OutageScope, Verdict, figures, invalid, valid
from splitbrain.util.plurals import count_text

DEFAULT_NOTE = " (the default: the system has no recovery_bound_s)"


def judge_system(service: Service, *, is_default_bound: bool) -> Verdict:
    """Judge whether anything at all succeeded within the bound.

    is_default_bound: neither the system nor the user has stated a recovery bound.
    """
    if not service.had_faults and service.evidence.phase_start_ns("main") is None:
        return Rule.UNPROVED_OUTAGE.apply(valid(), "the main phase never began")

    attempts = _AttemptsAfterHealing(service)
    stats: dict[str, Value] = {
        "bound_s": service.bound_ns / NS,
        "recovery_s": None if attempts.recovery_s is None else round(attempts.recovery_s, 3),
        "failed_within_bound": len(attempts.early_failures),
        "failed_after_bound": len(attempts.late_failures),
        **({"bound_set_by": "default"} if is_default_bound else {}),
    }

    # If every node says that written data no longer exists, that is worse than any outage.
    caught_up_ns = _find_caught_up_ns(service)
    if losses := [*find_total_losses(service.history, caught_up_ns, service.meanings)]:
        return invalid(losses[:PROOFS_SHOWN], **stats, found={"total-loss": len(losses)})

    is_in_time = attempts.recovery_s is not None and attempts.recovery_s <= service.bound_s
    if attempts.is_down_after_bound or not (is_in_time or _was_late_by_waiting(service)):
        verdict = _judge_failures(service, attempts, is_default_bound=is_default_bound)
        return _apply_excuses(replace(verdict, stats=stats), service)

    # Without faults no recovery was tested, so `figures` returns only the statistics.
    verdict = valid(**stats) if service.had_faults else figures(**stats)
    must_settle = not is_in_time or nodes_hit(service.faults, Effect.LOSES_ALL_DATA)
    reasons = _explain_unsettled(service) if must_settle else ()
    return Rule.UNPROVED_OUTAGE.apply(verdict, *reasons)


class _AttemptsAfterHealing:
    """What became of the operations after healing."""

    def __init__(self, service: Service) -> None:
        started_ns = service.started_ns
        ended_ns = service.ended_ns
        healed_ns = service.healed_ns

        is_success = service.is_ok & service.has_ended & (ended_ns >= healed_ns)
        first_success_ns = int(ended_ns[is_success].min()) if is_success.any() else None
        self.recovery_s = None if first_success_ns is None else (first_success_ns - healed_ns) / NS
        """How long the first success took; None if there was none."""

        # The retries at the end of a run go only to what is failing, so they are left out.
        is_failure = ~service.is_ok & service.has_ended & (started_ns < service.retry_start_ns)
        is_late = started_ns >= service.deadline_ns
        self.early_failures = np.flatnonzero(is_failure & (started_ns >= healed_ns) & ~is_late)
        """The rows that were invoked within the bound, and did not succeed."""
        self.late_failures = np.flatnonzero(is_failure & is_late)
        """The rows that were invoked after the bound, and did not succeed."""
        self.is_down_after_bound = (
            len(self.late_failures) >= MIN_ATTEMPTS and not (is_late & is_success).any()
        )
        """Whether enough operations were tried after the bound, and none of them succeeded."""

        self.was_tried_throughout_bound = _cover_whole_bound(service, self.early_failures)
        if first_success_ns is not None and service.final_start_ns < service.deadline_ns:
            # Final reads come in rounds, so the system may have recovered in time between two of
            # them. Only a failure between the deadline and the first success rules that out.
            is_between = (ended_ns >= service.deadline_ns) & (ended_ns <= first_success_ns)
            self.was_tried_throughout_bound &= bool((is_failure & is_between).any())


def _cover_whole_bound(service: Service, rows: Integers) -> bool:
    """Return whether the starts of these operations leave no long gap within the bound."""
    if len(rows) < MIN_ATTEMPTS:
        return False
    times_ns = np.concatenate(
        [[service.healed_ns], np.sort(service.started_ns[rows]), [service.deadline_ns]]
    )
    allowed_gap_ns = max(1, int(service.bound_ns * Rule.UNPROVED_OUTAGE["gap_share"]))
    return int(np.diff(times_ns).max()) <= allowed_gap_ns


def _find_caught_up_ns(service: Service) -> int:
    """Return from when on no node may lag: once the bound has passed, or the system has settled."""
    final = final_phase(service.evidence)
    if final is None:
        return service.deadline_ns
    _, phase = final
    return min(service.deadline_ns, phase.time_ns) if phase.settled else service.deadline_ns


def _was_late_by_waiting(service: Service) -> bool:
    """Return whether only the run's wait for `unsettled`, in which it sends nothing, was too long.

    That is so if the first requests after the wait succeed, and do so within the bound if the wait
    is not counted. A request that is repeated at once, as on a broken connection, is among them.
    """
    started_ns = service.started_ns
    first_sent_ns = started_ns[service.is_final].min(initial=NEVER)
    is_first = service.is_final & (started_ns - first_sent_ns <= service.fast_reply_limit_ns)
    served_ns = int(service.ended_ns[is_first & service.is_ok].min(initial=NEVER))

    wait_began_ns = service.evidence.phase_start_ns("settle") or service.final_start_ns
    waited_ns = service.final_start_ns - max(wait_began_ns, service.healed_ns)
    return served_ns < NEVER and served_ns - waited_ns <= service.deadline_ns


def _explain_unsettled(service: Service) -> Sequence[str]:
    """Return the reason that quotes the system's report; none if the system has settled."""
    wiped = nodes_hit(
        (fault for fault in service.faults if not fault.is_refilled), Effect.LOSES_ALL_DATA
    )
    what = f"{listed(sorted(wiped))} did not catch up after the wipe" if wiped else "did-not-settle"
    return [f"{what}: {service.unsettled_reason}"] if service.unsettled_reason else []


def _judge_failures(
    service: Service, attempts: _AttemptsAfterHealing, *, is_default_bound: bool
) -> Verdict:
    """Judge a system that did not serve in time, or that stopped serving again."""
    if attempts.recovery_s is not None and attempts.recovery_s <= service.bound_s:
        reason = (
            f"something succeeded within {service.bound_s:g} s after healing, but none of the "
            f"{len(attempts.late_failures)} operations after that"
        )
        return Rule.UNPROVED_OUTAGE.apply(valid(), reason)

    # If nothing ever succeeded, the client may be at fault. Then the system is accused only if it
    # declares its bound, and either a fault was healed or Raft traces prove that it had no leader.
    can_blame_system = not is_default_bound and (service.had_faults or _prove_no_leader(service))
    never_succeeded = not service.is_ok.any()
    if never_succeeded and not can_blame_system:
        reason = "nothing ever succeeded: the client may be at fault as well as the system"
        return Rule.UNPROVED_OUTAGE.apply(valid(), reason)
    if attempts.was_tried_throughout_bound or attempts.is_down_after_bound:
        return invalid([_build_anomaly(service, attempts, is_default_bound=is_default_bound)])
    return Rule.UNPROVED_OUTAGE.apply(valid(), *_explain_too_few_attempts(service, attempts))


def _prove_no_leader(service: Service) -> Anomaly | None:
    """Return the proof that there was no leader, if the nodes have Raft traces that show it."""
    evidence = service.evidence
    if not evidence.traces:
        return None
    from splitbrain.checkers.protocols.raft_traces import leaderless  # noqa: PLC0415 - a plug-in

    text = leaderless.leaderless(evidence)
    if not text:
        return None
    return Anomaly(name="no-leader", explanation=text, evidence=leaderless.last_votes(evidence))


def _apply_excuses(verdict: Verdict, service: Service) -> Verdict:
    """Apply the rules under which the failures after healing are not the system's."""
    if verdict.anomalies and (too_many_stopped := NodeEvents(service).explain_too_many_stopped()):
        return Rule.UNPROVED_OUTAGE.withdraw(verdict, too_many_stopped)

    healed_ns = service.healed_ns
    successes_after_timeout = sum(
        healed_ns <= at_ns <= service.deadline_ns for at_ns, _ in service.late_successes
    )
    if successes_after_timeout and verdict.anomalies:
        reason = (
            f"{successes_after_timeout} operations succeeded after healing, but only after their "
            "timeout: the system or this machine is slow; raise --operation-timeout, or lower the "
            "load"
        )
        return Rule.UNPROVED_OUTAGE.withdraw(verdict, reason)

    client_bugs = select_client_bugs(service.history) & (service.started_ns >= healed_ns)
    error = find_top_error(service.history, client_bugs)
    # Traces that prove that there was no leader do not depend on clients.
    if error is None or any(anomaly.name == "no-leader" for anomaly in verdict.anomalies):
        return verdict

    count = int(client_bugs.sum())
    reason = f"{error.text}: this error in the client ended {count} operations after healing"
    rule = Rule.UNPROVED_OUTAGE
    return rule.withdraw(verdict, reason) if verdict.anomalies else rule.apply(verdict, reason)


def _build_anomaly(
    service: Service, attempts: _AttemptsAfterHealing, *, is_default_bound: bool
) -> Anomaly:
    failed = np.concatenate([attempts.early_failures, attempts.late_failures])
    since = "every fault was healed" if service.had_faults else "the load began"
    text = (
        f"nothing succeeded in {service.bound_s:g} s{DEFAULT_NOTE if is_default_bound else ''} "
        f"after {since}"
    )
    if len(attempts.early_failures):
        subject = "operation was" if len(attempts.early_failures) == 1 else "operations were"
        text += f", though {len(attempts.early_failures)} {subject} tried"
    if len(attempts.late_failures):
        text += f"; {count_text(len(attempts.late_failures), 'later operation')} failed"
    if no_leader := _prove_no_leader(service):
        text = f"{no_leader.explanation}, and {text}"
    elif attempts.recovery_s is not None:
        text += f"; the first success came {attempts.recovery_s:.1f} s after it"
    elif not service.is_ok.any():
        text += "; nothing had succeeded before that either"
    elif hint := explain_failed_disks(service):
        text += f"; {hint}"

    stays_down = attempts.recovery_s is None
    example_rows = (
        attempts.late_failures if attempts.is_down_after_bound else attempts.early_failures
    )
    return Anomaly(
        name=no_leader.name if no_leader else NO_RECOVERY,
        explanation=text,
        operations=tuple(service.history[int(row)] for row in example_rows[:PROOFS_SHOWN]),
        scope=OutageScope(is_since_healing=True),
        evidence=no_leader.evidence if no_leader else (),
        prompt_refusals=count_prompt_refusals(service, failed) if stays_down else 0,
    )


def _explain_too_few_attempts(service: Service, attempts: _AttemptsAfterHealing) -> Sequence[str]:
    """Return why too little was tried to judge recovery."""
    if attempts.recovery_s is not None:
        why = (
            f"the first success came {attempts.recovery_s:.1f} s after healing, and the bound is "
            f"{service.bound_s:g} s, but too few operations were tried before that"
        )
    else:
        failure_count = len(attempts.early_failures) + len(attempts.late_failures)
        why = (
            f"nothing succeeded after healing, but {failure_count} "
            f"operations within and after the bound of {service.bound_s:g} s are too few to judge"
        )
    return [*_explain_unsettled(service), why]
