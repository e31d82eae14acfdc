"""Causal consistency: a session that sees an effect also sees its causes.

Three models, each checked by the bad patterns that characterise it for unique values (Bouajjani,
Enea, Guerraoui and Hamza, "On verifying causal consistency", POPL 2017): causal consistency (CC),
causal convergence (CCv), in which all sessions agree on one order of conflicting writes, and causal
memory (CM), in which each session keeps to one such order of its own.

The *past* of an operation is all that may have caused it: the earlier operations of its session,
the write that it read, and their pasts in turn. CC forbids an operation to be in its own past, and
a read to return a value that a write in its past had replaced.
"""

from dataclasses import dataclass
from typing import ClassVar

from splitbrain.checkers.registers.causal_order.bad_patterns import (
    check_causal_memory,
    check_causal_order,
    find_conflicting_orders,
)
from splitbrain.checkers.registers.causal_order.causal_past import Past
from splitbrain.checkers.registers.models import CAUSAL_MODELS
from splitbrain.checkers.registers.real_time import estimate_write_order, measure_spans
from splitbrain.checkers.registers.register_checker import RegisterChecker, RegisterHistory
from splitbrain.checkers.registers.sequential import fits_write_order
from splitbrain.checkers.shared.findings import AnomalyCollector


@dataclass(frozen=True)
class Causal(RegisterChecker):
    """Checker for causal consistency of registers."""

    model: str = "ccv"
    """cc for plain causal consistency; ccv if replicas also converge; cm for causal memory."""

    name = "causal"
    choices: ClassVar = {"model": CAUSAL_MODELS}

    def _judge(self, case: RegisterHistory, findings: AnomalyCollector) -> None:
        findings.stats["model"] = self.model
        past = Past(case.accesses)
        missed = check_causal_order(case, past, findings)
        if missed is None:
            return  # CC is violated, and `findings` has the anomalies

        # `missed` pairs each read with writes of its key that are in its past, and concurrent with
        # the write that it returned. The read shows that these came first. CCv demands that such
        # orders agree among all sessions, and CM within each session.
        if self.model == "ccv":
            findings.extend(find_conflicting_orders(case, past, missed))
        elif self.model == "cm":
            # Vector clocks are expensive with many sessions. Sequential consistency implies causal
            # memory, and is often quicker to confirm.
            are_clocks_expensive = past.program.has_many_chains
            if are_clocks_expensive and _is_sequential(past):
                return
            findings.extend([*check_causal_memory(case, past, missed)])


def _is_sequential(past: Past) -> bool:
    """Return whether the order of real time explains all sessions, which needs no clocks."""
    return fits_write_order(past, estimate_write_order(measure_spans(past.accesses)))
