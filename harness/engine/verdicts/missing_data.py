"""Tells a run, while its nodes are still up, which keys its checkers would call lost.

A node that has just restarted may not show all its data yet, and a job may still be queued, so the
run reads these keys again. This check must be quick, since it also happens in valid runs. So it
does not run the built-in checkers that search for an order of the operations, such as
`linearizable`.
"""

from collections.abc import Sequence
from dataclasses import replace

from splitbrain.analysis.recovery import legacy
from splitbrain.checkers.shared.adapter import adapt_checker
from splitbrain.checkers.shared.compose import run_checker, unwrap_limited
from splitbrain.checkers.shared.final_view import sees_retries
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.meanings import Meanings
from splitbrain.core.plugin import implemented
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Checker, Severity, Verdict, severity_of
from splitbrain.engine.controller.experiment import MissingData
from splitbrain.engine.verdicts.client_fit import is_builtin_with_default_model
from splitbrain.engine.verdicts.unmendable import ignores_final_reads
from splitbrain.user_code.calls import is_users, supervised, supervision

_LOST_WRITE_CHECKERS = ("linearizable", "regular")
"""The checkers that report lost writes for plain registers."""


def missing_data(checkers: Sequence[Checker], evidence: Evidence) -> MissingData | None:
    """Return what is to be read again; None if no checker misses anything.

    The first checker that misses something decides.
    """
    # The retry phase follows the final reads, and tests that operations work again. Once it has
    # begun, further reads cannot help a checker that is not shown that phase.
    is_retrying = evidence.phase_start_ns("retry") is not None
    for checker in map(_normalize_checker, checkers):
        if is_retrying and not sees_retries(checker):
            continue
        missing = _ask_checker(checker, evidence)
        if missing is not None:
            return missing
    return None


def _normalize_checker(checker: Checker) -> Checker:
    """Return a checker without its resource limits, and with defaults for its optional members."""
    return adapt_checker(unwrap_limited(checker))


def _ask_checker(checker: Checker, evidence: Evidence) -> MissingData | None:
    """Return what one checker misses, in the cheapest of three ways that it allows.

    `needs_bound` in the result means that the data may take the whole recovery bound to appear.
    """
    # 1. For ordinary registers, a quick search for lost writes stands in for the checker.
    if is_builtin_with_default_model(checker) and (keys := _find_lost_registers(checker, evidence)):
        return MissingData(keys)

    # 2. The checker may have a method that names the keys.
    if implemented(checker.keys_to_read_again):
        keys = checker.keys_to_read_again(evidence)
        return MissingData(keys, needs_bound=True) if keys else None

    # 3. Run the checker. If a user's checker fails, that is reported once, when it judges the run.
    if not _may_rely_on_final_reads(checker, evidence):
        return None
    with supervised(replace(supervision(), report=lambda _: None)):
        verdict = run_checker(checker, evidence)
        anomalies = verdict.anomalies
        if not is_users(checker):
            anomalies = tuple(find_curable_anomalies(checker, verdict, evidence))
        elif anomalies and checker.relies_on_final_reads is None:
            anomalies = () if ignores_final_reads(checker, evidence) else anomalies
    # Its anomalies may name only a few of the keys. A result without keys has all read again.
    if anomalies:
        return MissingData(anomalies=len(anomalies), needs_bound=is_users(checker))
    return None


def find_curable_anomalies(
    checker: Checker, verdict: Verdict, evidence: Evidence
) -> Sequence[Anomaly]:
    """Return the anomalies that prove nothing if the final reads have ended too early.

    For a built-in checker these are the losses. For a user's checker that declares
    `relies_on_final_reads` they are all anomalies. If it leaves that as None, an anomaly is left
    out if its operations include a read, and all began before the final phase. But not if one of
    them is also cited together with a final read: then both may be about the same missing data.
    """
    checker = _normalize_checker(checker)
    if not _may_rely_on_final_reads(checker, evidence):
        return ()
    if not is_users(checker):
        return [
            anomaly
            for anomaly in verdict.anomalies
            if severity_of(anomaly.name)[0] is Severity.LOST
        ]

    meanings = Meanings.of(evidence.facts)
    final_ns = evidence.phase_start_ns("final") or 0

    cited_with_final_read = {
        operation.invoke_index
        for anomaly in verdict.anomalies
        if any(operation.start_ns >= final_ns for operation in anomaly.operations)
        for operation in anomaly.operations
    }

    def is_proved_by_load(anomaly: Anomaly) -> bool:
        operations = anomaly.operations
        has_read = any(meanings[operation.f].reads for operation in operations)
        return has_read and cited_with_final_read.isdisjoint(it.invoke_index for it in operations)

    declares_reliance = checker.relies_on_final_reads
    return [
        anomaly
        for anomaly in verdict.anomalies
        if declares_reliance or not is_proved_by_load(anomaly)
    ]


def _may_rely_on_final_reads(checker: Checker, evidence: Evidence) -> bool:
    """Return whether repeating the final reads might change a checker's verdict.

    A built-in checker must declare that. For a user's checker it is assumed unless denied, except
    in runs without retries, which ignored such checkers in deciding to repeat the final reads.
    """
    if is_users(checker):
        may_rely = checker.relies_on_final_reads is not False
        return may_rely and not legacy.lacks_retries(evidence)
    return bool(checker.relies_on_final_reads)


def _find_lost_registers(checker: Checker, evidence: Evidence) -> Sequence[Value]:
    if checker.name not in _LOST_WRITE_CHECKERS:
        return ()
    from splitbrain.checkers.registers.linearizability.lost_writes import (  # noqa: PLC0415 - a plug-in
        find_lost_write_rows,
    )

    rows = find_lost_write_rows(evidence.history, Facts(evidence.facts).initial, checker.name)
    return [evidence.history.key.value(row) for row in rows.tolist()]
