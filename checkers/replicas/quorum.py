"""Quorum: a write is sent to all N replicas, and acknowledged when W have made it durable.

DeCandia et al., "Dynamo", SOSP 2007, section 4.5; Gifford 1979. The proof is causal: the reply
names the replicas that acknowledged, each of them did so after writing its own record, and the
coordinator's own record precedes the acknowledgement in the same trace. Clocks of different nodes
are never compared.

Whether reads are regular, as R+W>N guarantees, is checked by `regular`, and whether they are atomic
by `linearizable`: a regular read may return either the old or the new value while a write is in
progress. Atomic reads also never go back from the new value to the old one, which requires that
reads write their result back to the replicas.

In a sloppy quorum (the fact `sloppy`), another node may store a write for an unreachable replica.
Such a *stand-in* counts towards W only if the quorum is sloppy, and at most one counts for each
replica.

The *coordinator* is the node that receives a client's write. Its trace record, `Acked`, has the
write's identifier (`dot`), the number of acknowledgements that it required (`needed`), the replicas
that acknowledged (`acks`), and each stand-in with the replica that it replaced (`hints`).
"""

from collections.abc import Mapping

from splitbrain.checkers.replicas.dump import format_dot
from splitbrain.checkers.replicas.replica_evidence import KeyEvidence, ReplicaEvidence, join_nodes
from splitbrain.checkers.replicas.trace import Acked
from splitbrain.checkers.shared.checker import DataclassChecker
from splitbrain.checkers.shared.findings import AnomalyCollector
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facts import Facts
from splitbrain.core.value import Value
from splitbrain.core.verdict import Verdict


class Quorum(DataclassChecker):
    """Checker that enough replicas had made each write durable when it was acknowledged."""

    name = "quorum"
    needs = frozenset({Need.TRACES, Need.DUMPS})

    def check(self, evidence: Evidence) -> Verdict:
        replica_evidence = ReplicaEvidence.read(evidence)
        findings = AnomalyCollector(reasons=[*replica_evidence.missing])
        for bucket in replica_evidence.split_by_bucket():
            for write in bucket.writes.acked:
                _check_replicas(write, bucket, evidence.facts, findings)
                _check_durable(write, bucket, evidence.facts, findings)
        return findings.verdict(
            replica_evidence.traces.acked_count,
            "no write was acknowledged: there was no quorum to check",
            acknowledged=replica_evidence.traces.acked_count,
            promise=_describe_promise(evidence.facts),
        )


def _describe(write: Acked) -> str:
    return f"{write.node} acknowledged the write {format_dot(write.dot)} to key {write.key_text}"


def _check_replicas(
    write: Acked, evidence: KeyEvidence, facts: Mapping[str, Value], findings: AnomalyCollector
) -> None:
    """Check the size of a write's quorum, and which nodes took part in it.

    The coordinator must require at least W acknowledgements, send the write to all replicas of its
    key, and list only replicas in `acks`. W does not apply at the level "causal".
    """
    # This is empty if no dump holds the key. Its replicas are then unknown, and are not checked.
    replicas = evidence.dumps.find_replicas(write.name)
    promised = _compute_write_quorum(facts, len(evidence.nodes))
    if write.level != "causal" and promised is not None and write.needed < promised:
        findings.add(
            "quorum-too-small",
            f"{_describe(write)} by {write.needed}, although W is {promised}",
            (evidence.traces.read_record(write),),
        )

    left_out = sorted(set(replicas) - set(write.sent_to))
    if left_out:
        findings.add(
            "replicas-left-out",
            f"{_describe(write)} but never sent it to {join_nodes(left_out)}: a write goes to all "
            f"of {join_nodes(replicas)}, so that any W of them may answer and N hold it in the end",
            (evidence.traces.read_record(write),),
        )

    strangers = sorted(set(write.acks) - set(replicas)) if replicas else []
    if strangers:
        findings.add(
            "acknowledged-by-strangers",
            f"{_describe(write)} by {join_nodes(strangers)}, which are not replicas of the key: "
            f"its replicas are {join_nodes(replicas)}",
            (evidence.traces.read_record(write),),
        )


def _check_durable(
    write: Acked, evidence: KeyEvidence, facts: Mapping[str, Value], findings: AnomalyCollector
) -> None:
    """Check that W distinct replicas acknowledged a write, after they had made it durable."""
    is_sloppy = Facts(facts).is_sloppy and write.level == "eventual"
    members = _find_quorum_members(
        write, evidence.dumps.find_replicas(write.name), is_sloppy=is_sloppy
    )
    if len(members) < write.needed:
        findings.add(
            "too-few-acknowledgements",
            f"{_describe(write)} by {join_nodes(sorted(members))}: {write.needed} distinct "
            "replicas are needed",
            (evidence.traces.read_record(write),),
        )
        return

    # An acknowledgement is *unproved* if the node's trace does not show the write as durable. It is
    # *refuted* only if that trace is also complete. If the key keeps only its newest version, it is
    # enough that a version which supersedes the write was durable.
    keeps_one_version = evidence.dumps.keeps_one_version(write.name)
    unproved = [
        node
        for node, replaced_replica in members.items()
        if not evidence.writes.is_durable(
            node, write, keeps_one_version=keeps_one_version, hint_for=replaced_replica
        )
    ]
    refuted = [node for node in unproved if node in evidence.fully_traced_nodes]
    if len(members) - len(refuted) < write.needed:
        findings.add(
            "acknowledged-before-durable",
            f"{_describe(write)} by {join_nodes(sorted(members))}, and the trace of "
            f"{join_nodes(refuted)} does not show that it was durable there by then: "
            f"{write.needed} are needed",
            (evidence.traces.read_record(write),),
        )
    elif len(members) - len(unproved) < write.needed:
        doubtful = [node for node in unproved if node not in refuted]
        findings.reasons.append(
            f"whether the traces of {join_nodes(doubtful)} would show acknowledged writes is "
            "unknown: they are missing or have gaps"
        )


def _compute_write_quorum(facts: Mapping[str, Value], node_count: int) -> int | None:
    """Return W, limited by the number of nodes; None if none was promised."""
    settings = Facts(facts)
    n = settings.replica_count
    w = settings.write_quorum
    if w is None:
        return None
    replicas = node_count if n is None else min(n, node_count)
    if settings.write_availability == "majority":
        return replicas // 2 + 1
    return min(w, replicas)


def _find_quorum_members(
    write: Acked, replicas: tuple[str, ...], *, is_sloppy: bool
) -> dict[str, str | None]:
    """Return the nodes that count towards a quorum, each with the node that it stands in for.

    A replica stands in for nobody, and maps to None. If `replicas` is empty because they are
    unknown, every node that acknowledged counts.
    """
    members: dict[str, str | None] = {
        node: None for node in write.acks if not replicas or node in replicas
    }
    if is_sloppy:
        counted_replicas = set(members)
        for node, replaced_replica in sorted(write.hints.items()):
            if node not in members and replaced_replica not in counted_replicas:
                members[node] = replaced_replica
                counted_replicas.add(replaced_replica)
    return members


def _describe_promise(facts: Mapping[str, Value]) -> str:
    settings = Facts(facts)
    n = settings.replica_count
    r = settings.read_quorum
    w = settings.write_quorum
    if n is None or r is None or w is None:
        return "not declared"
    if settings.is_sloppy:
        return "sloppy: quorums need not meet, and reads may be stale"
    if r + w <= n:
        return f"R+W={r + w} and N={n}: quorums need not meet, and reads may be stale"
    return f"R+W={r + w} and N={n}: quorums meet, and reads are regular"
