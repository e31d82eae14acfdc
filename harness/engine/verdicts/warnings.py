"""Warnings about a run: reasons why it may have tested less than its verdict suggests."""

from collections.abc import Iterable, Iterator

from splitbrain.analysis.controller_pause import paused_load_s, was_in_debugger
from splitbrain.analysis.error_counts import ERROR_SHOWN, find_top_error
from splitbrain.analysis.recovery.model import select_client_bugs
from splitbrain.analysis.recovery.raising_clients import find_mostly_raising
from splitbrain.checkers.every_run.faults import missed_faults
from splitbrain.checkers.shared.findings import final_phase
from splitbrain.core.columns import Booleans, CodedColumn
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.fault import NO_PROOF
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.history import INFO_CODE, OK_CODE, OPEN, History
from splitbrain.core.meanings import Meanings
from splitbrain.core.moves import read_doubts
from splitbrain.core.operation import ACQUIRE, BUILT_IN, CAS, DECREMENT, RELEASE
from splitbrain.core.script import read_transcript
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Verdict

RAISING_CLIENT = "raising-client"
UNPROVED_NEMESIS = "unproved-nemesis"
FALSE_FOR_REFUSAL = "false-for-refusal"
"""The names of the warnings about the user's code, by which hunts recognise them."""
MANY_UNKNOWN = 10
UNKNOWN_SHARE = 0.05
"""Unknown outcomes before the first fault get a warning if they reach this count and this share."""
_FALSE_SUGGESTS_REFUSAL = (CAS, ACQUIRE, RELEASE, DECREMENT)
"""The built-in operations for which the result false is probably a wrongly reported refusal. Others
may rightly return false, such as a dequeue of that element, or a delete of a missing key."""


def list_warnings(evidence: Evidence, verdicts: Iterable[Verdict] = ()) -> tuple[str, ...]:
    """Return one line for each warning; those that the user can fix come first."""
    return (
        *_list_run_warnings(evidence),
        *(line for verdict in verdicts for line in verdict.warnings),
    )


def name_warnings(evidence: Evidence) -> dict[str, str]:
    """Return the name of each warning about the user's code, by its line in `list_warnings`."""
    names = dict.fromkeys(_warn_of_unproved_nemeses(evidence), UNPROVED_NEMESIS)
    history = evidence.history
    if history is not None:
        names |= dict.fromkeys(_warn_of_false_results(history, evidence), FALSE_FOR_REFUSAL)
        names |= {text: RAISING_CLIENT for text, _ in find_mostly_raising(history, evidence)}
    return names


def settling_warning(evidence: Evidence) -> str | None:
    """Return why the system settled late or not at all after healing, or None."""
    final = final_phase(evidence)
    if final is None:
        return None
    _, phase = final
    reason = phase.reason
    if phase.settled is False:
        return f"the system did not settle after healing: {reason or 'no reason given'}"
    # If the system did settle, the phase has a reason only if it settled late.
    return reason and f"the system settled only after its recovery bound: {reason}"


def _list_run_warnings(evidence: Evidence) -> Iterator[str]:
    lives = fault_lives(evidence.faults)
    yield from dict.fromkeys(doubt for life in lives for doubt in read_doubts(life))
    yield from Facts(evidence.facts).plan_warnings
    if (transcript := read_transcript(evidence.facts)) is not None:
        yield from transcript.warnings
    history = evidence.history
    if history is not None:
        yield from _warn_of_false_results(history, evidence)
        yield from _warn_of_errors(history, evidence)

    yield from _warn_of_unproved_nemeses(evidence)
    if was_in_debugger(evidence):
        yield "the run waited for a debugger while the nodes went on: leases may have expired"
    paused_s, load_s = paused_load_s(evidence)
    if paused_s > 0:
        yield f"the controller was paused for {paused_s:.1f} s of the load of {load_s:.1f} s"

    missed = missed_faults(lives)
    if missed is not None:
        yield missed
    unsettled = settling_warning(evidence)
    if unsettled is not None:
        yield unsettled


def _warn_of_errors(history: History, evidence: Evidence) -> Iterator[str]:
    """Yield warnings about bugs in the client, other exceptions, and other unknown outcomes."""
    is_client_bug = select_client_bugs(history)
    error = find_top_error(history, is_client_bug)
    if error is not None:
        count = f"{int(is_client_bug.sum()):,} of {len(history):,} operations"
        yield f"{error.text}: this error in the client ended {count}"

    explained = is_client_bug
    for warning, raising in find_mostly_raising(history, evidence):
        explained = explained | raising
        yield warning
    yield from _warn_of_unknown_outcomes(evidence, explained=explained)


def _false_suggests_refusal(f: str, meanings: Meanings) -> bool:
    """Return whether the result false of the operation `f` probably means "not applied"."""
    function = meanings[f]
    is_declared_by_user = f not in BUILT_IN and function.is_declared
    return (is_declared_by_user and function.may_be_refused) or function in _FALSE_SUGGESTS_REFUSAL


def _warn_of_false_results(history: History, evidence: Evidence) -> Iterator[str]:
    """Yield a warning for each operation that seems to report its refusals as `Ok(False)`."""
    results = history.result
    if not isinstance(results, CodedColumn) or "false" not in results.dictionary:
        return

    is_false = results.items == results.dictionary.index("false")
    meanings = Meanings.of(evidence.facts)
    for f in sorted(history.functions):
        ok = history.is_f(f) & (history.outcome == OK_CODE)
        # A client that has ever returned `Ok(applied=False)` knows how to report a refusal.
        reports_refusals = not history.applied[ok].all()
        if reports_refusals or not _false_suggests_refusal(f, meanings):
            continue

        # False may be data if the argument has it too, as in a compare-and-set of booleans.
        returned_false = history.take(ok & is_false)
        if any("false" not in canonical(operation.argument) for operation in returned_false):
            yield (
                f"the client's {f} returned Ok(False), which counts as applied and can cause "
                "false anomalies: if the system refused it, return Ok(applied=False)"
            )


def _warn_of_unproved_nemeses(evidence: Evidence) -> Iterator[str]:
    """Yield a warning for each nemesis whose `inject` never returned a proof of its effect."""
    injected = [life for life in fault_lives(evidence.faults) if life.took_hold]
    proving = {life.kind for life in injected if life.proof != NO_PROOF}
    for kind in sorted({life.kind for life in injected} - proving):
        yield (
            f"the nemesis {kind!r} proved none of its faults, so they may have had no effect: "
            "let `inject` check the effect and return what it saw"
        )


def _warn_of_unknown_outcomes(evidence: Evidence, *, explained: Booleans) -> Iterator[str]:
    """Yield a warning if many outcomes are unknown before the first fault of a run.

    explained: the operations that another warning is about. They are not counted again.
    """
    history = evidence.history
    if not history or evidence.phase_start_ns("main") is None:
        return

    fault_starts = [life.begun_index for life in fault_lives(evidence.faults) if life.begun_index]
    before_faults = history.complete_index < min(fault_starts, default=OPEN)
    is_unexplained = before_faults & (history.outcome == INFO_CODE) & ~explained
    count = int(is_unexplained.sum())
    total = int(before_faults.sum())
    if count >= max(MANY_UNKNOWN, UNKNOWN_SHARE * total):
        error = find_top_error(history, is_unexplained)
        detail = ""
        if error is not None:
            detail = f", {error.operation_count:,} of them with {error.text[:ERROR_SHOWN]!r}"
        when = "before the first fault" if fault_starts else "without any fault"
        yield (
            f"{count:,} of {total:,} outcomes are unknown {when}{detail}: such operations hide "
            "anomalies; lower --rate, raise --operation-timeout, or let the client report refusals"
        )
