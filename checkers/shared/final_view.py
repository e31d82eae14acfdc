"""The part of a run's evidence that a checker gets.

After the final reads, a run may write again to prove that the system serves. These operations, from
the phase "retry" on, are the *retries*. Many checkers assume that the final reads show the final
state, and would report the later writes as lost. So their history ends before the retries.

A run may also repeat the final reads in several *rounds*, while nodes catch up. For a checker that
a user wrote, reads of the earlier rounds are left out too, since they may be out of date. If it
may be judging every read, only those are left out whose answer was given again.
"""

from dataclasses import replace

import numpy as np

from splitbrain.analysis.recovery.record import FinalRecord
from splitbrain.checkers.shared.findings import final_phase
from splitbrain.core.columns import Booleans
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.meanings import Meanings
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Checker
from splitbrain.user_code.calls import is_users

_NODE_EVIDENCE = frozenset({Need.DUMPS, Need.TRACES, Need.LOGS})
"""Evidence that is collected from the nodes after the retries, and so includes their effects."""


def select_evidence(checker: Checker, evidence: Evidence) -> Evidence:
    """Return what a checker is to judge."""
    if not evidence.history or sees_retries(checker):
        return evidence
    evidence = _drop_retries(evidence)
    # `relies_on_final_reads` has three values. With False, all rounds are kept. With True, every
    # repeated read is dropped. With None (not declared), repeated reads are dropped only if their
    # kind of operation occurs nowhere but in the final phase.
    if is_users(checker) and checker.relies_on_final_reads is not False:
        relies = bool(checker.relies_on_final_reads)
        return _drop_unchanged_reads(drop_earlier_rounds(evidence, relies_on_final_reads=relies))
    return evidence


def sees_retries(checker: Checker) -> bool:
    """Return whether a checker gets the whole history."""
    return checker.judges_retries or not _NODE_EVIDENCE.isdisjoint(checker.needs)


def _drop_retries(evidence: Evidence) -> Evidence:
    """Return the evidence without the operations and observations from the retries on.

    Later phases stay, except those that say whether the system had settled.
    """
    phases = evidence.phases or ()
    history = evidence.history
    observations = evidence.observations
    retry_index = next((index for index, phase in phases if phase.name == "retry"), None)
    if retry_index is None:
        return evidence

    if observations:
        observations = tuple(
            (index, observation) for index, observation in observations if index < retry_index
        )
    return replace(
        evidence,
        history=history.take(history.invoke_index < retry_index),
        observations=observations,
        phases=tuple(
            (index, phase)
            for index, phase in phases
            if index < retry_index or phase.settled is None
        ),
    )


def drop_earlier_rounds(evidence: Evidence, *, relies_on_final_reads: bool) -> Evidence:
    """Leave out the final reads that the last round has repeated with success."""
    history = evidence.history
    final = final_phase(evidence)
    last_round_ns = FinalRecord.from_facts(evidence.facts).last_reads_ns
    if final is None or last_round_ns is None:
        return evidence
    final_index, _ = final
    is_droppable = _mark_droppable_reads(
        evidence, final_index, relies_on_final_reads=relies_on_final_reads
    )

    # Go backwards, so that the last round is known before the reads that it repeats.
    is_kept = np.ones(len(history), np.bool_)
    answered_in_last_round = set()
    for row in np.flatnonzero(is_droppable)[::-1].tolist():
        read = history[row]
        request = canonical([read.f, read.key, read.argument])
        if read.start_ns < last_round_ns:
            is_kept[row] = request not in answered_in_last_round
        elif read.took_effect:
            answered_in_last_round.add(request)
    return evidence.with_history(history.take(is_kept))


def _drop_unchanged_reads(evidence: Evidence) -> Evidence:
    """Leave out the final reads of earlier rounds to which the next answer of their node is equal.

    A checker that judges every read would otherwise report one wrong answer once for each round.
    """
    history = evidence.history
    final = final_phase(evidence)
    last_round_ns = FinalRecord.from_facts(evidence.facts).last_reads_ns
    if final is None or last_round_ns is None:
        return evidence
    final_index, _ = final
    is_final_read = _mark_droppable_reads(evidence, final_index, relies_on_final_reads=True)

    is_kept = np.ones(len(history), np.bool_)
    next_answers: dict[str, str] = {}
    for row in np.flatnonzero(is_final_read & history.took_effect)[::-1].tolist():
        read = history[row]
        request = canonical([read.f, read.key, read.argument, read.node])
        answer = canonical(read.result)
        is_kept[row] = read.start_ns >= last_round_ns or next_answers.get(request) != answer
        next_answers[request] = answer
    return evidence.with_history(history.take(is_kept))


def _mark_droppable_reads(
    evidence: Evidence, final_index: int, *, relies_on_final_reads: bool
) -> Booleans:
    """Return a mask of the final reads whose only purpose is to show the final state.

    If a kind of read also occurs during the load, the checker may be judging every such read, and
    dropping a stale one would hide an anomaly. Reads of such a kind are therefore marked only if
    the checker declares `relies_on_final_reads`.
    """
    history = evidence.history
    meanings = Meanings.of(evidence.facts)
    is_final = history.invoke_index > final_index
    is_droppable = np.zeros(len(history), np.bool_)
    for kind, is_kind in meanings.kinds(history).items():
        occurs_only_at_end = is_final[is_kind].all()
        if meanings[kind].only_reads and (relies_on_final_reads or occurs_only_at_end):
            is_droppable |= is_kind & is_final
    return is_droppable
