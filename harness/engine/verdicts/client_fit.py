"""Recognizes a run whose client was written for another workload.

Workloads share names of operations: `read` returns a number in one and a map in another. Checkers
would take the answers of such a client for anomalies. A client does not fit if one kind of
operation never worked: it raised an exception in the client, or all its results had the wrong type.
Wrong results among right ones are the system's fault, and stay anomalies.

A `Form` is a type of JSON value, and its `misfits` are the rows whose value has another type.
"""

from collections.abc import Iterator, Mapping, Sequence

from splitbrain.analysis.error_counts import find_top_error
from splitbrain.analysis.recovery.model import select_client_bugs
from splitbrain.checkers.every_run.values import select_corrupt_reads
from splitbrain.checkers.shared.compose import unwrap_limited
from splitbrain.checkers.shared.numbering import select_by_json
from splitbrain.checkers.shared.phrases import shown
from splitbrain.checkers.shared.shapes import COLLECTION, NUMBER, NUMBERS, Form
from splitbrain.core.columns import IntegerColumn, mark_present_rows
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.plugin import unwrapped
from splitbrain.core.rules import Rule
from splitbrain.core.value_sizes.recorded import has_read_any, settings_in
from splitbrain.core.verdict import Checker, Verdict

LEAST_OPERATIONS = Rule.UNFIT_CLIENT["operations"]
"""How many operations must go wrong before the client is blamed. One or two odd answers do not show
what a client always does."""
# `NUMBER` is a single number, whereas `NUMBERS` holds several, such as the balances of a bank.
_READ_RESULTS: Mapping[str, Form] = {
    **dict.fromkeys(("accounts", "counter", "monotonic"), NUMBER),
    **dict.fromkeys(("set", "cart"), COLLECTION),
    "bank": NUMBERS,
}
"""What `read` must return, by checker."""
_REGISTER_CHECKERS = frozenset(
    {"linearizable", "sequential", "regular", "causal", "staleness", "deletions"}
)
_WRITTEN_NUMBER = Form("a number like those written", lambda text: not text.startswith("{"))
"""What a read of a register must return if only numbers were written. Despite its name, this form
rejects only JSON objects. A list may hold concurrent versions of the value, and for a string the
checkers give a hint of their own."""


def discard_anomalies_of_unfit_client(
    verdicts: Mapping[str, Verdict], checkers: Sequence[Checker], evidence: Evidence
) -> Mapping[str, Verdict]:
    """Return a run's verdicts, without the anomalies in its history if the client does not fit."""
    history = evidence.history
    if not history:
        return verdicts
    reason = (
        next(_find_raising_functions(history), None)
        or next(_find_wrong_result_types(history, checkers), None)
        or _find_changed_texts(history, evidence)
    )
    if reason is None:
        return verdicts

    text = f"the client does not fit this workload: {reason}"
    history_checkers = [
        name
        for name, checker in zip(verdicts, checkers, strict=True)
        if {Need.HISTORY, Need.OBSERVATIONS}.intersection(checker.needs)
    ]
    # `discard` replaces a verdict that has anomalies by an unknown one. `apply` adds the reason to
    # a verdict. The first checker always gets it, so that the user sees it even if no checker has
    # found an anomaly.
    changed = dict(verdicts)
    for name in history_checkers:
        if verdicts[name].anomalies:
            changed[name] = Rule.UNFIT_CLIENT.discard(verdicts[name], text)
        elif name == history_checkers[0]:
            changed[name] = Rule.UNFIT_CLIENT.apply(verdicts[name], text)
    return changed


def explain_unfit_client(verdicts: Mapping[str, Verdict]) -> str | None:
    """Return why the client of a run did not fit its workload; None if it did."""
    records = (record for verdict in verdicts.values() for record in verdict.rules)
    return next((record.text for record in records if record.rule == str(Rule.UNFIT_CLIENT)), None)


def is_builtin_with_default_model(checker: Checker) -> bool:
    """Return whether a checker is built in, and uses its default model of the data.

    Only then does its name tell what the operations mean and what they must return.
    """
    # Look through the wrappers that limit and adapt a checker, to find its real class.
    if not type(unwrapped(unwrap_limited(checker))).__module__.startswith("splitbrain.checkers."):
        return False
    return checker.name != "linearizable" or checker.parameters()["model"] is None


def _find_raising_functions(history: History) -> Iterator[str]:
    """Yield a reason for each function that never succeeded, and often raised in the client."""
    # Unpacking or converting an argument of another form raises ValueError.
    is_value_error = select_by_json(history.error, lambda text: text.startswith('"ValueError'))
    raised = select_client_bugs(history) | is_value_error
    if not raised.any():
        return

    for f in sorted(history.functions):
        rows = history.is_f(f)
        error = find_top_error(history, rows & raised)
        has_worked = (rows & (history.outcome == OK_CODE)).any()
        if error is not None and not has_worked and (rows & raised).sum() >= LEAST_OPERATIONS:
            yield f"no {f} succeeded, and {error.operation_count:,} ended with {error.text}"


def _find_wrong_result_types(history: History, checkers: Sequence[Checker]) -> Iterator[str]:
    """Yield a reason if no result of a function has the type that the checkers expect."""
    names = [checker.name for checker in checkers if is_builtin_with_default_model(checker)]
    if "echo" in names:
        yield from _check_ping_results(history)
    for form in _list_read_forms(history, names):
        yield from _check_read_results(history, form)


def _list_read_forms(history: History, checker_names: Sequence[str]) -> list[Form]:
    """Return the types that these checkers expect of the results of reads."""
    forms = [_READ_RESULTS[name] for name in checker_names if name in _READ_RESULTS]
    checks_registers = not _REGISTER_CHECKERS.isdisjoint(checker_names)
    are_all_results_numbers = isinstance(history.result, IntegerColumn)
    if checks_registers and not are_all_results_numbers and _writes_numbers(history):
        forms.append(_WRITTEN_NUMBER)
    return forms


def _check_ping_results(history: History) -> Iterator[str]:
    """Yield a reason if all pings sent numbers, and none returned one."""
    pings = history.is_f("ping") & history.took_effect
    is_number = mark_present_rows(history.result) & ~NUMBER.misfits(history.result)
    sent_numbers = not (pings & NUMBER.misfits(history.argument)).any()
    if sent_numbers and pings.sum() >= LEAST_OPERATIONS and not (pings & is_number).any():
        example = shown(history.result.value(int(pings.argmax())))
        yield f"ping must return its argument, and returned values such as {example}"


def _check_read_results(history: History, form: Form) -> Iterator[str]:
    """Yield a reason if several reads returned another type than this one, and none returned it."""
    reads = history.is_f("read") & history.took_effect
    is_wrong = reads & form.misfits(history.result)
    is_right = reads & ~is_wrong & mark_present_rows(history.result)
    if is_wrong.sum() >= LEAST_OPERATIONS and not is_right.any():
        example = shown(history.result.value(int(is_wrong.argmax())))
        yield f"read must return {form.name}, and returned values such as {example}"


def _find_changed_texts(history: History, evidence: Evidence) -> str | None:
    """Return a reason if no written string was ever read back, as when a client adds quotes.

    This concerns only runs with `max_value_bytes`, which write strings instead of numbers.
    """
    rows = select_corrupt_reads(history, "unrecognized")
    settings = settings_in(evidence.facts)
    if rows.sum() < LEAST_OPERATIONS or settings is None or has_read_any(settings, history):
        return None
    example = str(history[int(rows.argmax())].error).partition("no value: ")[2]
    return f"with `max_value_bytes` it must return strings unchanged, but all were like {example}"


def _writes_numbers(history: History) -> bool:
    writes = history.is_f("write")
    return bool(writes.any()) and not (writes & NUMBER.misfits(history.argument)).any()
