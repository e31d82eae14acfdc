"""The sentence with which a report says what went wrong.

A checker's explanation is a whole proof, which for losses and stale reads takes many lines. These
get a short sentence, since the report also lists and draws the events. For example:

    n2 returned 88 for key 3, 18 ms after n1 had acknowledged writing 89

Other anomalies keep their explanation.

If the evidence `knows_servers`, clients have reported which node answered. Otherwise an operation
has only the node assigned to the client, so sentences must not claim that this node answered.
"""

import re

from splitbrain.core.operation import Operation
from splitbrain.core.value_sizes.result_text import result_text
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.durations import duration_text
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.causal_chain import LENGTH_LIMIT, CausalChain
from splitbrain.engine.report.explanation.operation_words import (
    VALUE_LIMIT,
    operation_name,
    value_text,
)
from splitbrain.engine.report.explanation.refused_write import find_refused_write
from splitbrain.engine.report.explanation.told_operations import flipping_reads, missed_change
from splitbrain.engine.report.glyphs import UNICODE


def sentence(account: Account, anomaly: Anomaly) -> str:
    """Return what went wrong, without a full stop. It quotes the system, and needs escaping."""
    # A value that nobody seems to have written may come from a write that the system refused.
    if refused := find_refused_write(account.evidence.history, anomaly):
        clue = f"{operation_name(refused)} had that value, but was reported as not applied"
        return f"{anomaly.explanation}; {clue}"

    short = (
        _describe_flip(anomaly)
        or _describe_missed_write(account, anomaly)
        or _describe_lost_element(account, anomaly)
        or _describe_causal_violation(account, anomaly)
    )
    if short is None:
        return anomaly.explanation

    # Split the explanation at semicolons outside quoted strings. The short sentence replaces the
    # proof: the first clause, and those that continue it with "and". The others are hints, such as
    # that only one connection saw the anomaly, and are kept.
    clauses = re.findall(r'(?:"(?:\\.|[^"\\])*"|[^;])+', anomaly.explanation)
    hints = [clause for clause in clauses[1:] if not clause.startswith(" and ")]
    return ";".join([short, *hints])


def _describe_flip(anomaly: Anomaly) -> str | None:
    """Describe reads that returned A, then B, then A again; None for other anomalies."""
    if not (reads := flipping_reads(anomaly)):
        return None
    first, second = (result_text(read, value_text(read.result)) for read in reads[:2])
    if first == second:  # the two values look the same once they are shortened for display
        return None
    key = "" if reads[0].key is None else f" of key {UNICODE.key(reads[0].key, VALUE_LIMIT)}"
    results = f"{first}, then {second}, then {first} again"
    return f"reads{key} returned {results}, which no order of the writes explains"


def _find_decisive_operations(account: Account, anomaly: Anomaly) -> list[Operation]:
    """Return the proof's last acknowledged change that a read misses, and the first such read.

    If these two alone prove nothing, a read that did see the change comes between them. The list is
    empty if no read is shown to miss a change.
    """
    return [step.operation for step in missed_change(anomaly.operations, account.meanings)]


def _describe_missed_write(account: Account, anomaly: Anomaly) -> str | None:
    """Describe a stale read or lost write; None unless one write and one read show it."""
    # `anomaly.evidence` is proof other than operations, such as the replicas' dumps. A loss with
    # such proof keeps its explanation, and so does any anomaly with very many operations.
    is_lost = anomaly.name == "lost-write" and not anomaly.evidence
    if not (is_lost or anomaly.name == "stale-read") or len(anomaly.operations) > LENGTH_LIMIT:
        return None
    decisive = _find_decisive_operations(account, anomaly)
    if [operation.f for operation in decisive] != ["write", "read"]:
        return None
    write, read = decisive
    changes = (other for other in anomaly.operations if other.f != "read" and other.took_effect)
    if is_lost and any(other.invoke_index > write.invoke_index for other in changes):
        return None  # that later change, rather than `write`, may be the one that was lost
    value = value_text(write.argument)
    if value == value_text(read.result):  # they look the same once shortened for display
        return None
    text = f"{_describe_answer(account, read)}, {_describe_gap(account, write, read)}"
    return f"{text}; {value} never came back" if is_lost else text


def _describe_lost_element(account: Account, anomaly: Anomaly) -> str | None:
    """Describe an added element that a later read lacks; None for other anomalies."""
    if anomaly.name != "lost-element" or len(anomaly.operations) != 2:
        return None
    decisive = _find_decisive_operations(account, anomaly)
    if not decisive or decisive[0].f not in ("add", "broadcast"):
        return None
    add = decisive[0]
    read = decisive[-1]
    what = "the set" if read.key is None else f"key {UNICODE.key(read.key, VALUE_LIMIT)}"
    missing = f"{what} without {value_text(add.argument)}"
    return f"{_name_reader(account, read)} returned {missing}, {_describe_gap(account, add, read)}"


def _describe_gap(account: Account, change: Operation, read: Operation) -> str:
    """Return a text such as "18 ms after n1 had acknowledged writing 89"."""
    value = value_text(change.argument)
    gap_ns = read.start_ns - (change.end_ns or read.start_ns)
    after = f"{duration_text(gap_ns)} after" if gap_ns > 0 else "after"
    if account.evidence.knows_servers and change.node:
        doing = f"{change.f.removesuffix('e')}ing"  # such as "writing" or "adding"
        return f"{after} {account.label(change.node)} had acknowledged {doing} {value}"
    return f"{after} the {change.f} of {value} had been acknowledged"


def _describe_causal_violation(account: Account, anomaly: Anomaly) -> str | None:
    """Describe a read that missed a write on which it depends; None for other anomalies."""
    # The chain has the reads and writes of a causal anomaly, in the order of their invocation.
    chain = CausalChain.of(anomaly)
    if chain is None or chain.missed is None:
        return None
    write = chain.operations[chain.missed]
    read = chain.operations[-1]
    # `chain.missed` and the items of `in_session` are positions in `chain.operations`.
    # `chain.source` maps the position of a read to that of the write whose value it returned.
    in_session = [
        at for at, operation in enumerate(chain.operations) if operation.session == read.session
    ]
    if chain.missed in in_session:
        knowledge = "itself written"
    elif chain.missed in map(chain.source, in_session):
        knowledge = "already read"
    else:
        knowledge = "already seen a write that depends on"
    newer = f"the newer value {value_text(write.argument)}"
    return f"{_describe_answer(account, read)}, although the client had {knowledge} {newer}"


def _name_reader(account: Account, read: Operation) -> str:
    if not read.node:
        return "a read"
    node = account.label(read.node)
    return node if account.evidence.knows_servers else f"a read by a client of {node}"


def _describe_answer(account: Account, read: Operation) -> str:
    key = "" if read.key is None else f" for key {UNICODE.key(read.key, VALUE_LIMIT)}"
    return (
        f"{_name_reader(account, read)} returned {result_text(read, value_text(read.result))}{key}"
    )
