"""Logs with offsets: entries keep their offset, and every consumer sees all of them in order.

Kafka, NATS JetStream and Redis streams offer such logs. Anomalies are named as in Jepsen's kafka
workload.

A poll may lag behind the sends. So a poll that finds nothing more proves that a log ends there only
if the system had settled. A run records that in its final phase. A history file has no phases, but
may come with the fact `settled`, which means that each consumer polled until nothing more came.
Then only a consumer's last poll proves the end, and only if it began after the last send. After an
operation of unknown outcome a session counts as a new consumer, which may begin anywhere.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain, repeat
from typing import ClassVar

import numpy as np

from splitbrain.checkers.data_types.log.committed import QUERY_COMMITTED, find_impossible_commits
from splitbrain.checkers.data_types.log.record import Record
from splitbrain.checkers.data_types.log.rules import Rules
from splitbrain.checkers.data_types.log.transactions import CYCLE_NAMES, Transactions
from splitbrain.checkers.data_types.log.violation import Violation
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import (
    anomaly,
    decide_status,
    final_phase,
    has_settled,
    limit_per_name,
)
from splitbrain.checkers.shared.phrases import Phrases, shown
from splitbrain.core.columns import Integers
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.history import OPEN, History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Verdict
from splitbrain.util.plurals import count_text

SHOWN = 3
"""Limit on the anomalies of each name that are shown. All are counted."""

EARLIEST = "earliest"
LATEST = "latest"
READ_COMMITTED = "read_committed"
READ_UNCOMMITTED = "read_uncommitted"


@dataclass(frozen=True)
class Log(HistoryChecker):
    """Checker for `send` and `poll`, with one log per key."""

    offset_reset: str | None = None
    """Where new consumers begin, as in Kafka. With "earliest", an acknowledged entry is lost if it
    was never polled but a later one was. With "latest", consumers may begin anywhere. None takes
    the fact `offset_reset`, or else "latest"."""
    isolation_level: str = READ_COMMITTED
    """The consumers' level, as in Kafka. With "read_uncommitted" they may poll the sends of open
    and of aborted transactions."""

    name = "log"
    relies_on_final_reads = True
    functions = frozenset({"send", "poll", QUERY_COMMITTED})
    choices: ClassVar = {
        "offset_reset": (None, EARLIEST, LATEST),
        "isolation_level": (READ_COMMITTED, READ_UNCOMMITTED),
    }
    unchecked = "interleaved or partly polled transactions (G0, G1b), which Kafka allows"

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        # Successful queries of committed offsets are checked below. Unsuccessful ones stay in the
        # record, because after any operation of unknown outcome a session counts as a new consumer.
        is_ok_query = history.is_f(QUERY_COMMITTED) & history.took_effect
        record = Record.of(history.take(~is_ok_query) if is_ok_query.any() else history)
        offset_reset = self.offset_reset or Facts(evidence.facts).offset_reset
        consumers_begin_at_start = offset_reset == EARLIEST
        has_final_phase = final_phase(evidence) is not None
        rules = Rules(
            record, _settled_from(evidence, record), only_last_poll_proves_end=not has_final_phase
        )

        # `unpolled_count` counts the values that no poll returned, but that are not proved lost.
        lost, unpolled_count = rules.find_never_polled()
        rule_violations = [*rules.find_violations(), *lost]
        if consumers_begin_at_start:
            rule_violations += _find_further_losses(rules, rule_violations)

        # This fact says that operations with the same `version` form one transaction.
        has_transactions = Facts(evidence.facts).transactions_by_version

        def find_forbidden(level: str) -> list[Violation]:
            return _apply_isolation_level(
                rule_violations, record, level, has_transactions=has_transactions
            )

        violations = find_forbidden(self.isolation_level)
        phrases = Phrases(evidence.origin_ns or 0)
        counts = Counter(item.name for item in violations)
        anomalies = tuple(
            _build_anomaly(item, record, phrases) for item in limit_per_name(violations, SHOWN)
        )
        wrong_commits = [*find_impossible_commits(history.take(is_ok_query), record)]
        anomalies += tuple(wrong_commits[:SHOWN])
        counts.update(item.name for item in wrong_commits)

        # A reason makes a verdict without anomalies unknown; a note only informs.
        reasons = _explain_unusable_polls(record)
        notes = list[str]()
        if violations and has_transactions and not find_forbidden(READ_UNCOMMITTED):
            option = f"--parameter isolation_level='\"{READ_UNCOMMITTED}\"'"
            notes.append(f"{READ_UNCOMMITTED} holds: if consumers used that, add {option}")
        if unpolled_count and not anomalies:
            what = f"{unpolled_count} acknowledged values were never polled"
            if consumers_begin_at_start:
                notes.append(f"{what}: no consumer had read that far")
            else:
                reasons.append(f"{what}, and no consumer is known to have read to the end by then")

        stats: dict[str, Value] = {
            "sent": len(record.sent.row),
            "polled": len(record.polled.row),
            "polls": len(record.poll_rows),
            **counts,
        }
        status = decide_status(anomalies, is_in_doubt=bool(reasons))
        return Verdict(status=status, anomalies=anomalies, reasons=(*reasons, *notes), stats=stats)


def _find_further_losses(rules: Rules, violations: Sequence[Violation]) -> list[Violation]:
    """Return the entries that all consumers skipped, unless a violation names them already.

    They are lost only if consumers begin at the start of the log. An entry is identified by its
    offset and by the first row of its violation, the operation that showed it.
    """
    reported = {(violation.rows[0], violation.offsets) for violation in violations}
    return [
        loss for loss in rules.find_skipped_by_all() if (loss.rows[0], loss.offsets) not in reported
    ]


def _apply_isolation_level(
    violations: Sequence[Violation], record: Record, level: str, *, has_transactions: bool
) -> list[Violation]:
    """Return those violations that an isolation level forbids, and add those of transactions."""
    is_read_committed = level == READ_COMMITTED
    kept = [
        item for item in violations if is_read_committed or not _is_of_aborted_send(item, record)
    ]
    if has_transactions:
        kept += Transactions.of(record, is_read_committed=is_read_committed).find_violations(SHOWN)
    return kept


def _is_of_aborted_send(violation: Violation, record: Record) -> bool:
    """Return whether a poll saw a failed send that had begun, which read_uncommitted allows."""
    send = violation.rows[0]
    poll = violation.rows[-1]
    return violation.name == "failed-write-observed" and bool(record.begin[send] < record.end[poll])


def _settled_from(evidence: Evidence, record: Record) -> Integers:
    """Return, for each log, the time after which a poll that finds the end has seen everything.

    It is `OPEN`, later than all operations, if the system is not known to have settled. In a run,
    it is the moment before the first operation of the final phase. In a history file with the fact
    `settled`, it is the end of the log's last successful send.
    """
    final = final_phase(evidence)
    if final:
        final_index, phase = final
        first_final_row = int(np.searchsorted(record.history.invoke_index, final_index))
        if phase.settled is False or first_final_row == len(record.begin):
            return np.full(record.key_limit, OPEN)
        return np.full(record.key_limit, int(record.begin[first_final_row]) - 1)

    if not has_settled(evidence):
        return np.full(record.key_limit, OPEN)
    sent = np.flatnonzero(record.history.is_f("send") & record.history.took_effect)
    last_send_end = np.zeros(record.key_limit, np.int64)
    np.maximum.at(last_send_end, record.key[sent], record.end[sent])
    return last_send_end


def _explain_unusable_polls(record: Record) -> list[str]:
    if len(record.malformed_polls):
        first = record.history[int(record.malformed_polls[0])]
        many = count_text(len(record.malformed_polls), "poll")
        return [f"{many} returned {shown(first.result)} instead of a list of [offset, value]"]
    return [] if len(record.polled.row) else ["nothing was polled"]


_EXPLANATIONS = {
    "inconsistent-offsets": "{log} had {value} at offset {at} for {first}, and {other} for {last}",
    "duplicate": "{value} was sent to {log} once and appears twice: at offset {at} for {first}, "
    "and at {then} for {last}",
    "thin-air-read": "{first} returned {value} at offset {at}, which was never sent",
    "failed-write-observed": "{last} returned {other} at offset {at}, although {first} had "
    "definitely failed",
    "future-read": "{first} returned {value} at offset {at}, before {last} began",
    "nonmonotonic-send": "{first} got the offset {at}, although {last}, which began after it had "
    "ended, got {then}",
    "int-nonmonotonic-send": "{first} got the offset {at}, and {last}, which followed it in the "
    "same operation, got {then}",
    "precommitted-read": "{last} returned {value} before it was committed: {first} is part of the "
    "same transaction",
    "int-nonmonotonic-poll": "{first} returned offset {then} after {at}",
    "nonmonotonic-poll": "{last} went back: it had to continue at offset {at}, and returned {then}",
    "int-poll-skip": "{last} skipped {value} at offset {at}, between others that it returned; "
    "{first} {how}",
    "poll-skip": "{last} did not continue where it had to, and skipped {value} at offset {at}; "
    "{first} {how}",
    "unseen": "{last} found nothing more in {log}, although {value} was at offset {at}: "
    "{first} {how}",
    "lost-write": "{value} is missing from {log}: {first} {how}, and {last} skipped it",
}
"""Templates by anomaly. {first} and {last} are the first and the last operation of a violation,
{value} and {other} their values, and {at} and {then} its first two offsets."""
_SKIPS = ("lost-write", "poll-skip", "int-poll-skip")
_SENT_BEHIND_POLL = (
    "{value} was put behind a consumer of {log}: {first} got the offset {at}, although {last} had "
    "read past that offset before the send began"
)


def _choose_template(violation: Violation, record: Record) -> str:
    """Return the template of a violation. A poll cannot have skipped what was not yet sent."""
    first_row = violation.rows[0]
    last_row = violation.rows[-1]
    is_skipped_send = violation.name in _SKIPS and record.history[first_row].f == "send"
    if is_skipped_send and record.end[last_row] < record.begin[first_row]:
        return _SENT_BEHIND_POLL
    return _EXPLANATIONS[violation.name]


def _build_anomaly(violation: Violation, record: Record, phrases: Phrases) -> Anomaly:
    proof = [record.history[row] for row in violation.rows]
    if violation.name in CYCLE_NAMES:
        return anomaly(violation.name, _explain_cycle(proof, phrases), proof)

    values = _format_values(violation, record)
    offsets = [*map(record.scale.format_offset, violation.offsets)]
    explanation = _choose_template(violation, record).format(
        first=phrases.name(proof[0]),
        last=phrases.name(proof[-1]),
        log=_name_log(proof[0]),
        at=offsets[0] if offsets else "",
        then=offsets[1] if len(offsets) > 1 else "",
        value=values[0] or shown(proof[0].argument),
        other=values[-1],
        how="was acknowledged" if proof[0].f == "send" else "returned it",
    )
    return anomaly(violation.name, explanation, proof)


def _format_values(violation: Violation, record: Record) -> list[str]:
    """Return the value that each operation showed at its offset, or "" if there are no offsets."""
    if not violation.offsets:
        return [""] * len(violation.rows)

    # If there are fewer offsets than operations, the last one applies to the rest.
    offsets = chain(violation.offsets, repeat(violation.offsets[-1]))
    return [shown(record.value_at(row, next(offsets))) for row in violation.rows]


def _explain_cycle(proof: Sequence[Operation], phrases: Phrases) -> str:
    """Explain a cycle of transactions.

    `proof` alternates between a send and a poll that returned its value. Each poll either ended
    before the next send, or is in one transaction with it. The last poll leads to the first send.
    """
    sends = proof[::2]
    steps = []
    for send, poll, next_send in zip(sends, proof[1::2], [*sends[1:], sends[0]], strict=True):
        link = (
            "is in one transaction with"
            if poll.version == next_send.version
            else "had ended before"
        )
        steps.append(
            f"{phrases.name(poll)} returned {shown(send.argument)}, and {link} "
            f"{phrases.name(next_send)}"
        )
    return f"each of these transactions must have come first: {'; '.join(steps)}"


def _name_log(operation: Operation) -> str:
    return "the log" if operation.key is None else f"the log {shown(operation.key)}"
