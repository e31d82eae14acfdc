"""Propagation: each element of a set reaches every node, and how long that takes.

The ordinary set checker looks for an element only in the last read, whichever node served it.

This one checks the final read of every node. An element must be in all of them if it was *shown*
before the final phase: its add succeeded, or a read returned it.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import AnomalyCollector, final_phase, unsettled_reason
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.percentiles import compute_percentile
from splitbrain.core.value import Value
from splitbrain.core.verdict import Verdict, unknown
from splitbrain.util.plurals import count_text

_QUANTILES = {"median": 50, "p95": 95, "max": 100}


@dataclass(frozen=True)
class Propagation(HistoryChecker):
    """Checker for one set of numbers, with `add` (or `broadcast`) and `read`."""

    name = "propagation"
    functions = frozenset({"add", "broadcast", "read"})

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        final = final_phase(evidence)
        if (reason := unsettled_reason(evidence)) is not None or final is None:
            return unknown(str(reason))
        if len({str(operation.key) for operation in history}) > 1:
            return unknown("propagation checks one set, and the history has several keys")

        successes = [operation for operation in history if operation.took_effect]
        reads = [operation for operation in successes if operation.f == "read"]
        attempted = set[Value]().union(
            *(_extract_elements(operation) for operation in history if operation.f != "read")
        )

        # Only operations from before the final phase make an element required. An add with an
        # unknown outcome may take effect so late that some final reads return its element and
        # others do not, and that is not a loss.
        final_phase_index, _ = final
        first_shown = _find_first_shown(
            [operation for operation in successes if operation.invoke_index < final_phase_index],
            attempted,
        )
        final_reads = {
            operation.node: operation
            for operation in reads
            if operation.invoke_index > final_phase_index
        }

        findings = AnomalyCollector()
        lost = set[Value]()
        for node in dict.fromkeys(operation.node for operation in history):
            if node not in final_reads:
                findings.reasons.append(f"{node} could not be read at the end")
            elif missing := first_shown.keys() - _extract_elements(final_reads[node]):
                element = next(element for element in first_shown if element in missing)
                shown_by = first_shown[element]
                text = (
                    f"{Phrases().name(final_reads[node])} misses {element} at the end, although "
                    f"{Phrases().name(shown_by)} had "
                    f"{'returned it' if shown_by.f == 'read' else 'succeeded'}; "
                    f"{node} lacks {len(missing):,} of {count_text(len(first_shown), 'element')}"
                )
                findings.add("lost-element", text, operations=(shown_by, final_reads[node]))
                lost |= missing

        survivors = {
            element: operation for element, operation in first_shown.items() if element not in lost
        }
        latencies_ms = _measure_latencies_ms(survivors, reads)
        if latencies_ms:
            for name, percent in _QUANTILES.items():
                latency_ms = compute_percentile(np.array(latencies_ms), percent)
                findings.stats[f"stable_latency_{name}_ms"] = round(latency_ms)
        return findings.verdict(len(first_shown), "no element was added")


def _extract_elements(operation: Operation) -> set[Value]:
    """Return the integers that a read returned, or the one that an add was given."""
    values = operation.result if operation.f == "read" else [operation.argument]
    if not isinstance(values, list):
        return set()
    return {element for element in values if type(element) is int}


def _find_first_shown(
    successes: Sequence[Operation], attempted: set[Value]
) -> dict[Value, Operation]:
    """Return for each element the first operation to end that shows it: its add, or a read.

    attempted: the elements that some client tried to add. All others are ignored.
    """
    first_shown: dict[Value, Operation] = {}
    for success in sorted(successes, key=lambda operation: operation.end_ns or 0):
        new_elements = _extract_elements(success).difference(first_shown) & attempted
        first_shown |= dict.fromkeys(new_elements, success)
    return first_shown


def _measure_latencies_ms(
    first_shown: Mapping[Value, Operation], reads: Sequence[Operation]
) -> list[float]:
    """Return the stable latency of each element, as Jepsen defines it.

    That is the time from when the element was first shown to the start of the last read that misses
    it, or 0 if no later read does. Reads are visited from the latest to the earliest.
    """
    shown_ns = {element: operation.end_ns or 0 for element, operation in first_shown.items()}
    latencies_ms: list[float] = []
    for read in sorted(reads, key=lambda operation: -operation.start_ns):
        missed = shown_ns.keys() - _extract_elements(read)
        for element in missed:
            latencies_ms.append(max(0, read.start_ns - shown_ns[element]) / 1e6)
            del shown_ns[element]  # this was the last read to miss it
    # The elements that remain in `shown_ns` were not missed by any read.
    return latencies_ms + [0.0] * len(shown_ns)
