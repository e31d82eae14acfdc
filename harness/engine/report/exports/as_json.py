"""Results as JSON objects, for programs."""

import msgspec

from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.guarantee import CheckedLevel
from splitbrain.core.run import MinimalHistory, RunResult
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Status, Verdict
from splitbrain.engine.report.builds import BuildChange, list_build_changes
from splitbrain.engine.report.durations import NS_PER_S
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.event import Event, EventKind
from splitbrain.engine.report.explanation.leaders import Term
from splitbrain.engine.report.explanation.what_happened import what_happened


def result_as_json(result: RunResult) -> dict[str, Value]:
    """Return the output of `--json` for one run or one checked history.

    These fields of the result are optional:
    - "seed": for runs.
    - "guarantee": if the workload has a consistency level.
    - "version": if the system reports it.
    - "ready_s": the seconds that each node took to be ready.
    - "faults": those that took hold.
    - "builds": each change of a node's build, and what the node showed of it.
    - "leaders": which node led when, for an invalid run.
    - "trace_hash": if equal seeds give equal runs.
    - "repetitions": the hashes of repeated runs.
    - "minimal": the minimal histories, if they were requested and found.
    - "failure": if the harness itself failed.
    - "interrupted": if the run was interrupted.
    - "known_findings", "impact", "rules", "warnings" and "notes": if there are any.

    These fields of an anomaly are optional:
    - "cycle": if it has a cycle.
    - "order": if it has a longest legal order.
    - "what_happened": the events around it, if they are known.
    - "context": the same events in one line.
    """
    account = Account.of(result.evidence)
    value: dict[str, Value] = {
        "path": str(result.path),
        "verdict": result.status.value,
        "checkers": {name: _verdict(verdict, account) for name, verdict in result.verdicts.items()},
    }
    level = CheckedLevel.from_facts(result.evidence.facts)
    # A term is a period in which one node led. Finding them is slow, so only invalid runs do it.
    terms = account.terms if result.status is Status.INVALID else ()
    optional: dict[str, Value] = {
        "seed": None if result.plan is None else result.plan.seed,
        "guarantee": None if level is None else {**level.to_value(), "text": level.text},
        "version": Facts(result.evidence.facts).system_version,
        "ready_s": Facts(result.evidence.facts).ready_s,
        "faults": [_fault(fault, account) for fault in account.held] or None,
        "builds": [_build(change, account) for change in list_build_changes(account)] or None,
        "impact": _list_impact(account) or None,
        "leaders": [_term(term, account) for term in terms] or None,
        "trace_hash": result.trace_hash,
        "repetitions": list(result.repetitions) or None,
        "minimal": [_minimal(item) for item in result.minimal] or None,
        "failure": result.failure,
        "interrupted": result.interrupted or None,
        "known_findings": msgspec.to_builtins(result.known_findings) or None,
        "rules": msgspec.to_builtins(result.rules) or None,
        "warnings": list(result.warnings) or None,
        "notes": list(result.notes) or None,
    }
    return value | {name: item for name, item in optional.items() if item is not None}


def _minimal(minimal: MinimalHistory) -> Value:
    return {
        "checker": minimal.checker,
        "anomaly": minimal.anomaly,
        "path": str(minimal.path),
        "operations": [msgspec.to_builtins(operation) for operation in minimal.operations],
        "of": minimal.total,
        "is_minimal": minimal.is_minimal,
    }


def _seconds(time_ns: int | None, account: Account) -> float | None:
    """Return a time as reports count it, from the beginning of the load."""
    return None if time_ns is None else round((time_ns - account.origin_ns) / NS_PER_S, 6)


def _fault(fault: FaultLife, account: Account) -> Value:
    return {
        "id": fault.id,
        "kind": fault.kind,
        "nodes": list(fault.nodes),
        "begun_s": _seconds(fault.injected_ns, account),
        "at_s": _seconds(fault.at_ns, account),
        "healed_s": _seconds(fault.healed_ns, account),
        **({} if fault.met is None else {"met": fault.met}),
    }


def _build(change: BuildChange, account: Account) -> Value:
    return {
        "node": change.node,
        "fault": change.fault,
        "from": change.old,
        "to": change.new,
        "begun_s": _seconds(change.begun_ns, account),
        "ready_s": _seconds(change.ready_ns, account),
        "outcome": change.outcome,
        "seen": change.seen,
    }


def _list_impact(account: Account) -> list[Value]:
    return [
        {"fault": impact.fault.id, "period": period, **msgspec.to_builtins(figures)}
        for impact in account.impacts
        for period, figures in impact.periods.items()
    ]


def _event(event: Event, account: Account) -> Value:
    return {
        "at_s": _seconds(event.time_ns, account),
        "earliest_s": _seconds(event.earliest_ns, account),
        "latest_s": _seconds(event.latest_ns, account),
        "source": event.source.value,
        "kind": event.kind.value,
        "text": event.text,
    }


def _term(term: Term, account: Account) -> Value:
    from_s = _seconds(term.from_ns, account)
    until_s = _seconds(term.until_ns, account)
    return {"node": term.node, "from_s": from_s, "until_s": until_s}


def _verdict(verdict: Verdict, account: Account) -> Value:
    return {
        "verdict": verdict.status.value,
        "judges": verdict.judges,
        "anomalies": [_anomaly(anomaly, account) for anomaly in verdict.anomalies],
        "reasons": list(verdict.reasons),
        "stats": dict(verdict.stats),
    }


def _anomaly(anomaly: Anomaly, account: Account) -> Value:
    value: dict[str, Value] = {
        "name": anomaly.name,
        "explanation": anomaly.explanation,
        "operations": [msgspec.to_builtins(operation) for operation in anomaly.operations],
        "evidence": list(anomaly.evidence),
    }
    if anomaly.cycle:
        # Each step of the cycle gets a "type" only if the checker has named the types of its edges.
        types = [{"type": kind} for kind in anomaly.edges] or [{}] * len(anomaly.cycle)
        value["cycle"] = [
            {"operation": index, "reason": why, **kind}
            for (index, why), kind in zip(anomaly.cycle, types, strict=True)
        ]
    if anomaly.order:
        value["order"] = msgspec.to_builtins(anomaly.order)
    story = what_happened(account, anomaly)
    if steps := [step for step in story if step.kind is not EventKind.REMARK]:
        value["what_happened"] = [_event(step, account) for step in steps]
        value["context"] = "; ".join(f"at {account.when(step)} {step.text}" for step in steps)

    # Remarks always follow the steps.
    if remarks := story[len(steps) :]:
        value["remarks"] = [remark.text for remark in remarks]
    return value
