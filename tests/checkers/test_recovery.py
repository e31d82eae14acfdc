import itertools
from dataclasses import replace

import pytest

from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.core.evidence import Evidence, Trace
from splitbrain.core.history import History
from splitbrain.core.journal import LATE_REPLY, FaultEvent, Note, Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import Status
from splitbrain.user_code.tracebacks import client_error_text

S = 1_000_000_000
HEALED = 20


def op(number, start, end, outcome="fail"):
    return Operation(
        process=number, session=number, f="read", outcome=Outcome(outcome),
        invoke_index=1000 + 2 * number, complete_index=1001 + 2 * number if end else None,
        start_ns=round(start * S), end_ns=round(end * S) if end else None,
    )  # fmt: skip


def tries(*moments, outcome="fail", first=0):
    return [op(first + n, at, at + 0.1, outcome) for n, at in enumerate(moments)]


def fault(state, at, name="p-1"):
    return FaultEvent(fault=name, kind="partition", state=state, time_ns=at * S)


LIFE = (fault("planned", 1), fault("active", 5), fault("healing", 19), fault("healed", HEALED))


def check(operations, events=LIFE, bound=10.0, settled=True, **more):
    phases = (
        (1, Phase(name="main", time_ns=0)),
        (900, Phase(name="final", time_ns=25 * S, settled=settled, reason="nobody leads")),
    )
    evidence = Evidence(
        history=History.of(operations),
        faults=tuple(enumerate(events, 2)),
        phases=phases,
        facts={} if bound is None else {"recovery_bound_s": bound},
    )
    for name, value in more.items():
        object.__setattr__(evidence, name, value)
    return Recovery().check(evidence)


def test_success_within_the_time_limit_is_recovery():
    verdict = check([*tries(21, 22), *tries(23.4, outcome="ok", first=5)])
    assert verdict.status is Status.VALID
    assert verdict.stats["recovery_s"] == 3.5
    assert verdict.stats["bound_s"] == 10.0


def test_success_before_healing_does_not_count():
    verdict = check([*tries(18, outcome="ok"), *tries(31, 32, 33, first=5)])
    assert verdict.status is Status.INVALID


@pytest.mark.parametrize(
    ("at", "outcome", "status"),
    [(26, "ok", "unknown"), (26, "fail", "invalid"), (18, "ok", "invalid"), (35, "ok", "invalid")],
)
def test_a_success_that_came_after_its_timeout_is_no_outage(at, outcome, status):
    late = Note(text=LATE_REPLY, time_ns=at * S, level="warning", data={"outcome": outcome})
    verdict = check(tries(31, 32, 33, outcome="info"), notes=((950, late),))
    assert verdict.status == status
    assert status == "invalid" or "--operation-timeout" in verdict.reasons[0]


def test_no_success_after_the_time_limit():
    verdict = check(tries(31, 32, 33))
    assert verdict.status is Status.INVALID
    (anomaly,) = verdict.anomalies
    assert anomaly.name == "no-recovery"
    assert "nothing succeeded in 10 s after every fault was healed" in anomaly.explanation
    assert [item.start_ns // S for item in anomaly.operations] == [31, 32, 33]


def test_the_restart_of_a_daemon_that_had_exited_is_part_of_healing():
    operations = [*tries(*range(20, 34)), *tries(35, outcome="ok", first=20)]
    phases = ((1, Phase(name="main", time_ns=0)), (800, Phase(name="settle", time_ns=32 * S)))
    restart = Rule.RESTARTED_DAEMON.record("it was started again", node="n1", daemon="db").to_note(
        31 * S
    )
    assert check(operations, phases=phases).status is Status.INVALID
    verdict = check(operations, phases=phases, notes=((799, restart),))
    assert (verdict.status, verdict.stats["recovery_s"]) == (Status.VALID, 3.1)


def test_a_programming_error_in_the_client_does_not_accuse_the_system():
    try:
        len(None)
    except TypeError as error:
        text = client_error_text(error)
    failed = [replace(one, error=text) for one in tries(31, 32, 33, first=5)]
    verdict = check([*tries(12, outcome="ok"), *failed])
    assert verdict.status is Status.UNKNOWN
    assert "this error in the client ended 3 operations" in verdict.reasons[0]


def test_system_that_never_worked_is_unknown():
    fell = check([*tries(12, outcome="ok"), *tries(31, 32, 33, first=5)])
    never = check([*tries(12), *tries(31, 32, 33, first=5)])
    assert fell.anomalies[0].explanation.endswith("was healed; 3 later operations failed")
    assert never.anomalies[0].explanation.endswith("; nothing had succeeded before that either")


def test_steady_attempts_prove_a_late_recovery():
    steady = [20 + number for number in range(11)]
    verdict = check([*tries(*steady), *tries(33, outcome="ok", first=20)])
    assert verdict.status is Status.INVALID
    assert "the first success came 13.1 s after" in verdict.anomalies[0].explanation


@pytest.mark.parametrize(
    "operations",
    [
        [],
        tries(21, 22, 23, 24),  # given up long before the bound was over
        tries(31, 32),  # too few
        [op(n, 31 + n, None, "info") for n in range(5)],  # still open when the run ended
        [*tries(21, 22), *tries(33, outcome="ok", first=20)],  # no attempts in between
    ],
)
def test_too_few_attempts_are_unknown(operations):
    verdict = check(operations, settled=False)
    assert verdict.status is Status.UNKNOWN
    assert "did-not-settle: nobody leads" in verdict.reasons
    assert "did-not-settle" not in " ".join(check(operations).reasons)


def test_single_success_is_neither_recovery_nor_failure():
    verdict = check([*tries(21, outcome="ok"), *tries(31, 32, 33, first=20)])
    assert verdict.status is Status.UNKNOWN
    assert "none of the 3 operations" in verdict.reasons[0]


@pytest.mark.parametrize(
    ("events", "reason"),
    [
        (LIFE[:3], "p-1 was never healed"),
        ((*LIFE, fault("expired", 21, "lease-n1")), "the lease ran out"),
        ((*LIFE, fault("active", 15, "p-2")), "p-2 was never healed"),
        ((*LIFE, fault("injecting", 15, "p-2")), "p-2 was never healed"),
        ((*LIFE, fault("injecting", 15, "p-2"), fault("missed", 16, "p-2")), "p-2 was never"),
        ((*LIFE, fault("healing", 21)), "p-1 was never healed"),
        ((*LIFE, fault("active", 21)), "p-1 was never healed"),
    ],
)
def test_unproved_healing_is_unknown(events, reason):
    verdict = check(tries(31, 32, 33), events)
    assert verdict.status is Status.UNKNOWN
    assert reason in verdict.reasons[0]


def test_recovery_starts_at_the_last_healing():
    events = (*LIFE, fault("active", 21, "p-2"), fault("healing", 29, "p-2"))
    events += (fault("healed", 30, "p-2"),)
    assert check(tries(31, 32, 33), events).status is Status.UNKNOWN
    assert check(tries(41, 42, 43), events).status is Status.INVALID
    early = check([*tries(25, outcome="ok"), *tries(41, 42, 43, first=5)], events)
    assert early.status is Status.INVALID


FIELDS = {
    "boot": {"term": 0, "last_index": 0},
    "vote": {"term": 1, "for": "n1"},
    "lead": {"term": 1, "last_index": 0},
}


def numbered(node, records):
    return tuple({"node": node, "boot": "a", "seq": n} | record for n, record in enumerate(records))


def trace(node, *events, gaps=()):
    records = numbered(node, [{"event": event} | FIELDS.get(event, {}) for event in events])
    return Trace(node=node, records=records, gaps=gaps)


def test_complete_traces_without_a_leader():
    silent = {"n1": trace("n1", "boot", "vote", "vote"), "n2": trace("n2", "boot")}
    verdict = check(tries(31, 32, 33), traces=silent)
    (anomaly,) = verdict.anomalies
    assert anomaly.name == "no-leader"
    assert anomaly.evidence == (silent["n1"].records[2],)
    gapped = silent | {"n2": trace("n2", "boot", gaps=("a hole",))}
    assert check(tries(31, 32, 33), traces=gapped).anomalies[0].name == "no-recovery"
    empty = silent | {"n2": trace("n2")}
    assert check(tries(31, 32, 33), traces=empty).anomalies[0].name == "no-recovery"
    led = silent | {"n2": trace("n2", "boot", "lead")}
    assert check(tries(31, 32, 33), traces=led).anomalies[0].name == "no-recovery"


def test_without_faults_only_a_dead_system_is_reported():
    works = check(tries(1, 2, outcome="ok"), ())
    assert (works.status, works.judges) == (Status.VALID, False)
    verdict = check(tries(11, 12, 13), ())
    assert verdict.status is Status.UNKNOWN
    assert "the client may be at fault" in verdict.reasons[0]
    verdict = check(tries(11, 12, 13), (), traces=SILENT)
    assert verdict.status is Status.INVALID
    assert "after the load began" in verdict.anomalies[0].explanation


def test_bounds():
    worked = tries(1, outcome="ok", first=9)
    by_default = check([*worked, *tries(51, 52, 53)], bound=None)
    assert by_default.status is Status.INVALID
    assert by_default.stats["bound_s"] == 30.0
    assert "in 30 s (the default: " in by_default.anomalies[0].explanation
    assert check([*worked, *tries(31, 32, 33)], bound=None).status is Status.UNKNOWN
    never = check(tries(51, 52, 53), bound=None)
    assert never.status is Status.UNKNOWN
    assert "nothing ever succeeded" in never.reasons[0]
    slow = check(tries(31, 32, 33), facts={"recovery_bound_s": 10, "pace": 2.0})
    assert slow.status is Status.UNKNOWN
    assert slow.stats["bound_s"] == 20.0
    assert Recovery(3.0).parameters() == {"bound_s": 3.0}


def elections(*terms, node="n1", then=()):
    votes = [{"event": "vote", "term": term, "for": node} for term in terms]
    records = [{"event": "boot", "term": 0, "last_index": 0}, *votes, *then]
    starts = itertools.accumulate(int(record["event"] == "boot") for record in records)
    boots = [f"{node}-{number}" for number in starts]
    written = [
        {"node": node, "boot": boot, "seq": n - boots.index(boot), **record}
        for n, (boot, record) in enumerate(zip(boots, records, strict=True))
    ]
    return Trace(node=node, records=tuple(written), gaps=())


LED = {"event": "lead", "term": 2, "last_index": 0}
GONE = {"event": "step-down", "term": 2}


def votes(*terms):
    return tuple({"event": "vote", "term": term, "for": "n1"} for term in terms)


@pytest.mark.parametrize(
    ("one", "other", "name"),
    [
        (elections(2, then=(LED, GONE, *votes(4))), elections(3, 5, node="n2"), "no-leader"),
        # It led until it crashed, and remembers the term after the restart.
        (elections(2, then=(LED, {"event": "boot", "term": 2, "last_index": 0})),
         elections(3, 4, 5, node="n2"), "no-leader"),
        (elections(2, then=(LED, *votes(6))), elections(3, 4, node="n2"), "no-leader"),
        # A leader that never stepped down may still lead.
        (elections(2, then=(LED,)), elections(3, 4, 5, node="n2"), "no-recovery"),
        # Two failed elections do not prove that none can succeed.
        (elections(2, then=(LED, GONE)), elections(3, 4, node="n2"), "no-recovery"),
        # The others are candidates in older terms than the leader's.
        (elections(9, then=({**LED, "term": 9}, GONE)), elections(3, 4, 5, node="n2"),
         "no-recovery"),
    ],
)  # fmt: skip
def test_elections_without_a_winner_are_reported(one, other, name):
    verdict = check(tries(31, 32, 33), traces={"n1": one, "n2": other})
    (anomaly,) = verdict.anomalies
    assert anomaly.name == name
    if name == "no-leader":
        assert "no node led after term 2" in anomaly.explanation
        assert {record["node"] for record in anomaly.evidence} == {"n1", "n2"}


SILENT = {"n1": trace("n1", "boot", "vote"), "n2": trace("n2", "boot", "vote")}


MEMBERS = SILENT["n2"].records[0] | {"members": ["n1", "n2", "n3"]}
STORE = [{"event": "boot", "bugs": []}, {"event": "order-lead", "term": 1}]


def of(node, records):
    return {node: Trace(node=node, records=tuple(records))}


@pytest.mark.parametrize(
    "traces",
    [
        {"n2": SILENT["n2"]},  # what n1 did is unknown, and n2 voted for it
        SILENT | of("n2", SILENT["n2"].records[1:]),  # how it began is missing
        SILENT | of("n1", numbered("n1", STORE[1:])),  # not Raft: starts of a store have no term
        of("n1", numbered("n1", STORE)) | of("n2", numbered("n2", STORE)),
        SILENT | of("n2", [MEMBERS]),
    ],
)
def test_no_leader_needs_complete_traces_of_all_members(traces):
    assert check(tries(31, 32, 33), traces=SILENT).anomalies[0].name == "no-leader"
    assert check(tries(31, 32, 33), traces=traces).anomalies[0].name == "no-recovery"
