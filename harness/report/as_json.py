"""Results as JSON objects, for programs."""

from __future__ import annotations

import msgspec

from splitbrain.core.evidence import READY, VERSION
from splitbrain.core.fault_history import by_beginning, fault_lives
from splitbrain.core.guarantee import CheckedLevel
from splitbrain.core.run import MinimalHistory, RunResult
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Verdict
from splitbrain.report.reason import Reasons


def result_as_json(result: RunResult) -> dict[str, Value]:
    """Return the output of `--json` for one run or one checked history.

    Optional fields: "guarantee" for runs whose workload has a consistency level, "cycle" for
    anomalies with a cycle, "context" with the events around an anomaly if they are known, "seed"
    for runs, "version" if the system reports it, "ready_s" with the seconds that each node took to
    be ready, "trace_hash" if equal seeds give equal runs, "repetitions" with the hashes of repeated
    runs, "minimal" if requested and found, "failure" if the harness itself failed, "interrupted" if
    the run was, "known_findings", "gaps", "warnings" and "notes" if any.
    """
    reasons = Reasons(result.evidence, by_beginning(fault_lives(result.evidence.faults)))
    value: dict[str, Value] = {
        "path": str(result.path),
        "verdict": result.status.value,
        "checkers": {name: _verdict(verdict, reasons) for name, verdict in result.verdicts.items()},
    }
    level = CheckedLevel.of_facts(result.evidence.facts)
    gaps = dict.fromkeys(gap for verdict in result.verdicts.values() for gap in verdict.gaps)
    optional: dict[str, Value] = {
        "seed": None if result.plan is None else result.plan.seed,
        "guarantee": None if level is None else {**level.to_value(), "text": level.text},
        "version": result.evidence.facts.get(VERSION),
        "ready_s": result.evidence.facts.get(READY),
        "trace_hash": result.trace_hash,
        "repetitions": list(result.repetitions) or None,
        "minimal": [_minimal(item) for item in result.minimal] or None,
        "failure": result.failure,
        "interrupted": result.interrupted or None,
        "known_findings": msgspec.to_builtins(result.known_findings) or None,
        "gaps": msgspec.to_builtins([*gaps]) or None,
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


def _verdict(verdict: Verdict, reasons: Reasons) -> Value:
    return {
        "verdict": verdict.status.value,
        "judges": verdict.judges,
        "anomalies": [_anomaly(anomaly, reasons) for anomaly in verdict.anomalies],
        "reasons": list(verdict.reasons),
        "stats": dict(verdict.stats),
    }


def _anomaly(anomaly: Anomaly, reasons: Reasons) -> Value:
    value: dict[str, Value] = {
        "name": anomaly.name,
        "explanation": anomaly.explanation,
        "operations": [msgspec.to_builtins(operation) for operation in anomaly.operations],
        "evidence": list(anomaly.evidence),
    }
    if anomaly.cycle:
        types = [{"type": kind} for kind in anomaly.edges] or [{}] * len(anomaly.cycle)
        value["cycle"] = [
            {"operation": index, "reason": why, **kind}
            for (index, why), kind in zip(anomaly.cycle, types, strict=True)
        ]
    context = reasons.sentence(anomaly)
    if context is not None:
        value["context"] = context
    return value
