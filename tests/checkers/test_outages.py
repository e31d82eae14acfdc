"""Test that each kind of operation must work again, and that correct systems are not accused."""

import math
import random
from dataclasses import replace

import pytest
from scaling import scaled

from splitbrain.analysis.controller_pause import overload_note
from splitbrain.analysis.recovery.kinds import PROOF_CHANCE
from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.history import History
from splitbrain.core.journal import LATE_REPLY, FaultEvent, Note, Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status
from splitbrain.engine.verdicts.overload import withdraw_overload_anomalies

TICK = 100_000_000
TICKS, BOUND = 200, 30
TWO_FAULTS = ((40, 50), (120, 130))


def run_of(outcome_at, f="write", faults=((40, 50),), argument=None, reader=("read", None)):
    """Return a run with a good read in each tick, and an `f` unless its outcome is None."""
    operations = []
    for tick in range(TICKS):
        for name, given, outcome in ((*reader, "ok"), (f, argument, outcome_at(tick))):
            if outcome is not None:
                index = 2 * len(operations)
                operation = Operation(
                    process=index, session=index, f=name, argument=given, node=f"n{tick % 2}",
                    outcome=Outcome("ok" if outcome == "refused" else outcome),
                    applied=outcome != "refused", invoke_index=index, complete_index=index + 1,
                    start_ns=tick * TICK, end_ns=tick * TICK + 1,
                )  # fmt: skip
                operations.append(operation)
    events = [
        FaultEvent(fault=f"disk-{number}", kind="disk", state=state, time_ns=tick * TICK)
        for number, span in enumerate(faults)
        for state, tick in zip(("active", "healed"), span, strict=True)
    ]
    return Evidence(
        history=History.of(operations),
        faults=tuple(enumerate(events)),
        phases=((0, Phase(name="main", time_ns=0)),),
        facts={"recovery_bound_s": BOUND / 10},
    )


def breaking(after, before=("ok",), until=TICKS):
    return lambda tick: after if 40 <= tick < until else before[tick % len(before)]


@pytest.mark.parametrize(
    ("f", "before", "after", "status"),
    [
        ("write", ("ok",), "fail", "invalid"),
        ("write", ("ok",), "info", "invalid"),
        ("write", ("ok",), None, "valid"),  # not tried again
        ("write", ("fail",), "fail", "valid"),  # never worked: the checker `stats` says that
        ("write", ("ok", *["fail"] * 19), "fail", "valid"),  # it seldom succeeds anyway
        ("cas", ("ok",), "refused", "valid"),
        ("cas", ("ok",), "fail", "valid"),  # this client may report a mismatch so
        ("cas", ("ok",), "info", "invalid"),
        ("cas", ("ok", "refused"), "fail", "invalid"),
        ("dequeue", ("ok",), "fail", "valid"),  # empty
        ("dequeue", ("ok",), "info", "valid"),  # empty, and blocking
        ("dequeue", ("ok", "refused"), "info", "invalid"),
        ("acquire", ("ok", "refused"), "info", "valid"),  # its holder has died
        ("book-seat", ("ok",), "fail", "valid"),  # sold out
    ],
)
def test_which_failures_are_an_outage(f, before, after, status):
    assert Recovery().check(run_of(breaking(after, before), f)).status == status


@pytest.mark.parametrize("facts", [{}, {"sure_retries": ["write"]}])
def test_a_rare_operation_proves_nothing_without_retries(facts):
    run = run_of(lambda t: "ok" if t < 40 else None if t % 25 else "fail")
    verdict = Recovery().check(replace(run, facts={**run.facts, **facts}))
    assert verdict.status is Status.UNKNOWN
    assert "raise --rate" in verdict.reasons[0]


def test_a_kind_that_was_not_tried_at_every_node_is_unknown():
    evidence = run_of(lambda t: "ok" if t < 40 else None if t > 49 and t % 2 else "fail")
    assert Recovery().check(evidence).status is Status.UNKNOWN


def test_transactions_that_only_read_do_not_show_that_writes_work():
    reader = ("txn", [["r", 1, None]])
    evidence = run_of(breaking("fail"), "txn", argument=[["append", 1, 1]], reader=reader)
    assert Recovery().check(evidence).anomalies[0].explanation.startswith("no writing txn")


def test_an_outage_that_a_later_fault_cured():
    (anomaly,) = Recovery().check(run_of(breaking("fail", until=130), faults=TWO_FAULTS)).anomalies
    assert anomaly.explanation == (
        "no write succeeded for 6.9 s after disk-0 was healed, though no fault was active and 70 "
        "were tried; the recovery bound is 3 s; 68 other operations succeeded meanwhile; it worked "
        "again only after a later fault"
    )


def test_what_excuses_an_outage():
    evidence = run_of(breaking("info", until=130), faults=TWO_FAULTS)
    log = Log(node="n1", daemon="db", text="splitbrain: it ended by itself with status 1")
    assert Recovery().check(replace(evidence, logs=(log,))).status is Status.UNKNOWN
    late_replies = tuple(
        (0, Note(text=LATE_REPLY, time_ns=0, data={"invoke": item.invoke_index, "outcome": "ok"}))
        for item in evidence.history
    )
    assert Recovery().check(replace(evidence, notes=late_replies)).valid
    overloaded = replace(evidence, notes=((0, overload_note(50 * TICK, 80 * TICK)),))
    assert (
        withdraw_overload_anomalies(Recovery().check(overloaded), overloaded).status
        is Status.INVALID
    )
    timeouts = (
        replace(it, error=None if it.outcome == "ok" else "timed out") for it in evidence.history
    )
    overloaded = replace(overloaded, history=History.of(timeouts))
    assert (
        withdraw_overload_anomalies(Recovery().check(overloaded), overloaded).status
        is Status.UNKNOWN
    )


def has_outage(outcomes, faults) -> bool:
    """Follow the definition, tick by tick."""
    faulty = {tick for span in faults for tick in range(*span)}
    series, since, pasts = [], None, [[]]
    for tick, outcome in enumerate(outcomes):
        if outcome == "ok":
            series, since = [], None
            pasts = outcomes[: tick + 1], [outcomes[t] for t in range(tick + 1) if t not in faulty]
        if tick in faulty:
            series, since = [], tick + 1
        elif outcome == "fail" and tick > min(faulty):
            since = tick if since is None else since
            series.append(tick)
            is_long = sum(at >= since + BOUND for at in series) >= 3
            if is_long and any(chance(len(series), past) <= PROOF_CHANCE for past in pasts):
                return True
    return False


def chance(length, past) -> float:
    failures = past.count("fail")
    return math.prod((failures + 1 + n) / (len(past) + 2 + n) for n in range(length))


def test_outages_equal_those_of_the_definition():
    seen = set()
    for seed in range(scaled(200)):
        rng, outcomes = random.Random(seed), []
        while len(outcomes) < TICKS:
            outcomes += [rng.choice(["ok", "fail"])] * rng.randint(1, 45)
        faults = [(at, at + rng.randint(1, 30)) for at in rng.sample(range(160), rng.randint(1, 3))]
        # Mere refusals would be blamed only if they began with a fault.
        errors = [outcome.replace("fail", "info") for outcome in outcomes]
        verdict = Recovery().check(run_of(errors.__getitem__, faults=faults))
        assert bool(verdict.anomalies) == has_outage(outcomes[:TICKS], faults), seed
        seen.add(bool(verdict.anomalies))
    assert seen == {True, False}
