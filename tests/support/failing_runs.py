"""Builds runs with faults and anomalies at given times, and hunts that have seen them."""

from dataclasses import replace
from pathlib import Path

from splitbrain.cli.main import run_command
from splitbrain.core.evidence import Evidence
from splitbrain.core.journal import FaultEvent, FaultState
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.verdict import Anomaly, Status, invalid
from splitbrain.engine.findings.accepted import read_accepted
from splitbrain.engine.findings.incidents import split_into_incidents
from splitbrain.engine.store.summary_file import SummaryFile
from splitbrain.search.hunt.branches import Branches
from splitbrain.search.hunt.hunt import Hunt
from splitbrain.search.hunt.trial import summarize_trial

PLAN = Plan(system="db/mydb.py", workload="register", node_count=3)
ALL = "n1 n2 n3"
CHECKERS = {"lost-element": "set", "crash-in-log": "logs", "no-recovery": "recovery"}
DELAY = ("packets", ALL, 1, 99)


def operation(node, at, argument=None, outcome=Outcome.OK):
    return Operation(
        process=0,
        session=0,
        f="read" if argument is None else "write",
        argument=argument,
        outcome=outcome,
        node=node,
        invoke_index=at,
        complete_index=at + 1,
        start_ns=at,
        end_ns=at + 1,
    )


def missed(name, written_at, read_at, node="n1", outcome=Outcome.OK):
    """A read on a node misses a write on n2."""
    proof = (operation("n2", written_at, 7, outcome), operation(node, read_at))
    return Anomaly(name=name, explanation=f"a read at {read_at} missed <b>7</b>", operations=proof)


def crash(signature, at):
    where = {"node": "n1", "time_ns": at}
    return Anomaly(
        name="crash-in-log", explanation="a crash", signature=signature, evidence=(where,)
    )


def outage(at):
    proof = (operation("n1", at, outcome=Outcome.FAIL),)
    return Anomaly(name="no-recovery", explanation="nothing works", operations=proof)


def run(faults, *anomalies):
    """Return a run. faults: the kind, nodes, beginning and end of each."""
    events = [
        FaultEvent(
            fault=f"{kind}-{begin}",
            kind=kind,
            state=state,
            time_ns=at,
            resolved={"nodes": nodes.split()},
        )
        for kind, nodes, begin, end in faults
        for state, at in ((FaultState.ACTIVE, begin), (FaultState.HEALED, end))
    ]
    by_checker = {}
    for anomaly in anomalies:
        by_checker.setdefault(CHECKERS.get(anomaly.name, "linearizable"), []).append(anomaly)
    verdicts = {checker: invalid(own) for checker, own in by_checker.items()}
    evidence = Evidence(faults=tuple(enumerate(events)))
    return RunResult(
        label="",
        path=Path(),
        status=Status.INVALID,
        verdicts=verdicts,
        evidence=evidence,
        plan=PLAN,
    )


def hunted(runs, store=Path("store"), accepted=()):
    hunt = Hunt(chooser=Branches(lambda _: PLAN), first_seed=0, store=store)
    known = [finding.as_known_finding() for finding in accepted]
    for seed, result in enumerate(runs):
        trial = summarize_trial(replace(PLAN, seed=seed), result)
        hunt.record_run(
            replace(
                trial, incidents=split_into_incidents(result, known), path=store / f"runs/{seed}"
            )
        )
    return hunt


def accept(runs, folder, reason="issue 7"):
    """Accept the first finding of a hunt with the command, and return what the file then has."""
    hunt, file = hunted(runs, folder), folder / "accepted.toml"
    SummaryFile(folder, hunt.plan_for_summary).write(hunt.summary())
    options = [f"--reason={reason}", f"--store={folder}", f"--accepted={file}"]
    assert run_command(["accept", hunt.failures[0].name, *options]) == 0
    return read_accepted(file)


POWER = [DELAY, ("power", ALL, 12, 20)]
NO_SYNC = [
    run(POWER, missed("lost-write", 10, 22), missed("stale-read", 9, 30), crash("short log", 21)),
    run(POWER, missed("lost-element", 10, 90)),
    run([("power", "n1", 12, 20), ("pause", "n2", 30, 40)], crash("short log", 21), outage(50)),
]
LOCAL_READS = [
    run([DELAY, ("partition", "n1", 10, 30)], missed("stale-read", 15, 20)),
    run([("power", ALL, 2, 5), ("pause", "n1", 10, 30)], missed("stale-read", 15, 20)),
]
BAD_CATCH_UP = run([DELAY, ("kill", "n1", 10, 30)], missed("stale-read", 15, 40))
LOST_IN_FAILOVER = run([("power", ALL, 2, 5), ("kill", "n2", 12, 20)], missed("lost-write", 10, 22))
