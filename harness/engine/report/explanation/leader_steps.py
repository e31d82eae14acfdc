"""Ranks the changes of leader around an anomaly, and turns them into steps.

A *step* is an `Event`, one line in the story of an anomaly. It happened between its `earliest_ns`
and `latest_ns`, and is sorted by `time_ns`, which is one of the two. A *term* is a period in which
one node led. It is *untold* if no step shows it.
"""

from collections.abc import Sequence
from dataclasses import replace
from math import inf

from splitbrain.engine.report.explanation.event import Event
from splitbrain.engine.report.explanation.leaders import Term
from splitbrain.engine.report.explanation.operation_words import is_change
from splitbrain.engine.report.explanation.surroundings import Surroundings

MAIN_TERMS = 2
"""How many terms (periods in which one node led) come before faults that are not suspected."""


def rank_terms(around: Surroundings, from_ns: int) -> Sequence[Term]:
    """Return the leaders' terms by importance: the last of the period, then the first.

    Next comes the term in which the period began, unless another step already calls its node
    the leader. The remaining terms of the period come last.
    """
    terms = around.account.terms
    new_terms = _select_untold_terms(around, terms, from_ns, around.proof)

    # The election closest to the anomaly matters most, so move the last one to the front. If
    # the time of the anomaly is unknown, the first election stays in front.
    if new_terms and around.until_ns < inf:
        new_terms.insert(0, new_terms.pop())

    mentioned = _find_mentioned_leaders(around)
    ongoing = [term for term in terms if term.includes(from_ns) and term.node not in mentioned]
    return [*new_terms[:MAIN_TERMS], *ongoing[-1:], *new_terms[MAIN_TERMS:]]


def _find_mentioned_leaders(around: Surroundings) -> set[str]:
    """Return the nodes whose leadership, if they lead, is already shown by another step.

    For example, a fault's step says "n3 (leader) was cut off".
    """
    nodes = {step.node for step in around.proof[:1] if step.operation and step.node}
    nodes |= {step.node for step in around.proof if step.record == "lead" and step.node}
    for fault in around.suspects:
        nodes |= around.account.leaders_at(fault.earliest_ns).intersection(fault.nodes)
    return nodes


def count_untold_leader_changes(around: Surroundings, steps: Sequence[Event]) -> int:
    """Count the changes of leader before the anomaly that no step shows."""
    changes = around.account.terms[1:]  # the first leader replaces nobody
    return len(_select_untold_terms(around, changes, around.account.origin_ns, steps))


def _select_untold_terms(
    around: Surroundings, terms: Sequence[Term], from_ns: int, steps: Sequence[Event]
) -> list[Term]:
    """Return the terms that began between a time and the anomaly, and that no step shows."""
    told = {(step.node, step.time_ns) for step in steps}
    in_period = [term for term in terms if from_ns < term.from_ns <= around.until_ns]
    return [term for term in in_period if (term.node, term.from_ns) not in told]


def build_leader_step(around: Surroundings, term: Term) -> Event:
    """Return the step in which a node became the leader, worded to suit the proof."""
    event = term.beginning
    origin_ns = around.account.origin_ns
    if term.includes(origin_ns):
        text = f"{term.node} was leader when the load began"
        return replace(event, earliest_ns=origin_ns, latest_ns=origin_ns, text=text)
    # `in_detail` also gives the term, the log and the votes. It goes with a proof from traces.
    if term.in_detail and any(step.record for step in around.proof):
        return replace(event, text=term.in_detail)
    if _lacks_write(around, term):
        return replace(event, text=f"{event.text}, with a log that ended before that write")
    return event


def _lacks_write(around: Surroundings, term: Term) -> bool:
    """Return whether a new leader's log ended before the only earlier write of the proof.

    In systems whose traces give `last_index`, a write's version is its index in the log.
    """
    versions = [
        step.operation.version
        for step in around.proof
        if step.operation is not None
        and step.operation.took_effect
        and is_change(step.operation, around.account.meanings)
        and step.latest_ns < term.beginning.earliest_ns
    ]
    if term.last_index is None or len(versions) != 1 or versions[0] is None:
        return False
    return term.last_index < versions[0]
