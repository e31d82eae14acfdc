"""Keys that the final reads cannot read are an anomaly, unless a rule says why not."""

import random
from dataclasses import replace

import pytest
from msgspec import structs
from scaling import scaled
from timed_runs import NODES, fault, op, timed_run

from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.core.evidence import FINAL_READ_NAME_FACT
from splitbrain.core.rules import Rule

HEALED, FINAL, BOUND = 10, 20, 5
WRITTEN = [op(1, f="write", key=key) for key in ("a", "b", "good")]


def judged(operations, faults=("kill",), f="read", unsettled=None, own_read=None, **fields):
    """Judge a run in which every node reads the key "good" after healing, and at the end."""
    good = [
        op(at, f=f, key="good", node=node, result=1) for node in NODES for at in (HEALED + 1, 40)
    ]
    events = [
        fault(kind, HEALED - 2 * n - 1, HEALED - 2 * n) for n, kind in enumerate(faults[::-1])
    ]
    phases, facts = (
        {"main": 0, "final": FINAL},
        {"recovery_bound_s": BOUND, FINAL_READ_NAME_FACT: own_read},
    )
    run = timed_run([*WRITTEN, *good, *operations], events, phases, facts=facts, **fields)
    if unsettled:
        main, (index, final) = run.phases
        final = structs.replace(final, settled=False, reason=unsettled)
        run = replace(run, phases=(main, (index, final)))
    return Recovery().check(run)


def failing(key="a", outcome="fail", error="bad page", until_s=FINAL + BOUND, nodes=NODES, **more):
    return [
        op(at, outcome, key=key, node=node, error=error, **more)
        for at in (FINAL, until_s)
        for node in nodes
    ]


def outcome_of(verdict):
    return verdict.status, *(record.rule for record in verdict.rules)


def test_unreadable_keys_are_reported_with_their_number_and_error():
    verdict = judged([*failing("a"), *failing("b")])
    (anomaly,) = verdict.anomalies
    assert anomaly.explanation == (
        '2 keys ("a", "b") could not be read for 5.0 s without faults, while other keys worked; '
        "the recovery bound is 5 s; 12 ended with: bad page"
    )
    assert verdict.stats["found"] == {"unavailable-key": 2}
    assert tuple(one.node for one in anomaly.operations) == NODES


@pytest.mark.parametrize(
    ("operations", "expected"),
    [
        (failing(outcome="info"), ("invalid",)),
        (failing(error="not found"), ("invalid",)),
        ([op(2, f="delete", key="a"), *failing()], ("valid", "excused-keys")),
        ([op(2, f="delete", key="a"), *failing(outcome="info")], ("invalid",)),
        ([op(2, f="delete", key="a"), *failing(error="not found")], ("valid", "excused-keys")),
        (failing("never written"), ("valid",)),
        ([op(2, f="cas", key="c", applied=False), *failing("c", error="not found")], ("valid",)),
        ([*failing(), op(30, key="a")], ("valid",)),
        (failing(until_s=FINAL + BOUND - 0.1), ("valid", "outage-at-end")),
        (failing(error="timed out"), ("invalid",)),
        (failing(took_s=0.25), ("invalid",)),
        (failing(took_s=0.251), ("unknown", "unproved-outage")),
        (failing(nodes=("n1", "n1", "n2")), ("unknown", "unproved-outage")),
    ],
)
def test_which_failures_count(operations, expected):
    assert outcome_of(judged(operations)) == expected


@pytest.mark.parametrize(
    ("faults", "expected"),
    [
        ((), ("invalid",)),
        (("power",), ("invalid",)),
        (("corruption", "kill"), ("unknown", "unproved-outage")),
        (("wipe",), ("unknown", "unproved-outage")),
        (("kill", "disk"), ("unknown", "unproved-outage")),
        (("disk", "kill"), ("invalid",)),
    ],
)
def test_no_fault_excuses_them_and_some_leave_a_doubt(faults, expected):
    assert outcome_of(judged(failing(), faults)) == expected


@pytest.mark.parametrize(
    ("others", "expected"),
    [([], ("valid", "excused-keys")), ([op(3, key="unwritten")], ("unknown", "unproved-outage"))],
)
def test_a_deleted_key_may_fail_unless_the_client_has_another_way_to_say_so(others, expected):
    assert outcome_of(judged([*others, op(2, f="delete", key="a"), *failing("a")])) == expected


@pytest.mark.parametrize(
    ("final", "names"),
    [
        (failing(), ["unavailable-key"]),
        (failing(None), ["unavailable-key"]),
        (failing(took_s=1), []),
        (failing(until_s=FINAL + 1), []),
        (failing(f="drain"), []),  # it never worked, so the client may be at fault
    ],
)
def test_every_final_read_fails_after_the_system_had_recovered(final, names):
    load = [op(HEALED + 1, key=final[0]["key"], node=node) for node in NODES]

    faults, phases = [fault("kill", 9, HEALED)], {"main": 0, "final": FINAL}
    writes = [op(40, f="write", key="other", node=node) for node in NODES]
    verdict = Recovery(BOUND).check(timed_run([*load, *final, *writes], faults, phases))
    assert [anomaly.name for anomaly in verdict.anomalies] == names

    # If nothing else succeeds either, a quota may have run out.
    verdict = Recovery(BOUND).check(timed_run([*load, *final], faults, phases))
    assert verdict.status.value == "unknown"


def test_the_keys_of_a_daemon_that_is_down_are_not_reported_as_well():
    note = Rule.DOWN_DAEMON.record("it is down", node="n1", daemon="db").to_note(0)
    outcome = outcome_of(judged(failing(), notes=[note]))
    assert outcome == ("unknown", "down-daemon", "unproved-outage")


@pytest.mark.parametrize(
    ("outcome", "others", "expected"),
    [
        ("info", [], ("invalid",)),
        ("fail", [], ("unknown", "unproved-outage")),
        ("fail", [op(2, f="take", key="b", applied=False)], ("invalid",)),
        ("fail", [op(41, "fail", f="take", key="good")], ("unknown", "unproved-outage")),
    ],
)
def test_a_users_own_operation_may_fail_as_an_answer(outcome, others, expected):
    verdict = judged([*others, *failing(outcome=outcome, f="take")], f="take")
    assert outcome_of(verdict) == expected


def test_the_operation_that_a_workload_names_as_its_final_read_must_succeed():
    assert outcome_of(judged(failing(f="audit"), f="audit", own_read="audit")) == ("invalid",)


def test_a_dequeue_may_fail_at_an_empty_queue():
    assert outcome_of(judged(failing(f="dequeue"), f="dequeue")) == ("valid",)


def test_a_transaction_stands_for_the_keys_that_it_reads():
    good = [op(FINAL, f="txn", argument=[["r", 1, None]], node=node) for node in NODES]
    bad = failing(None, f="txn", argument=[["r", 2, None], ["r", 3, None]])
    assert judged([*good, *bad]).anomalies[0].explanation.startswith("2 keys (2, 3) could not")


def test_a_system_that_reports_a_problem_has_had_its_time_before_the_final_reads():
    (anomaly,) = judged(failing("new", until_s=FINAL), unsettled="nobody leads").anomalies
    assert anomaly.explanation.endswith("; the system reports: nobody leads")


TOOK_S = {"": 0.001, "gone": 0.001, "timed out": 0.5}


def is_unavailable(key, rows, unsettled):
    own = sorted(row[1:] for row in rows if row[0] == key and row[1] >= FINAL)
    if not own or any(error == "" for _, _, error in own):
        return False
    is_named = f'"{key}"' in (unsettled or "")
    refused = [(at, node) for at, node, error in own if error == "gone" or is_named]
    late_s = (HEALED if unsettled else own[0][0]) + BOUND
    return sum(at >= late_s for at, _ in refused) >= 3 and {n for _, n in refused} == {*NODES}


@pytest.mark.thorough
def test_unavailable_keys_agree_with_their_definition():
    rng, seen = random.Random(1), set()
    choices = "ab", (15, 20, 21, 25, 26, 30), NODES, ["", *["timed out"] * 4, *["gone"] * 15]
    for _ in range(scaled(300)):
        rows = [tuple(map(rng.choice, choices)) for _ in range(rng.randrange(25))]
        unsettled = rng.choice((None, None, "n1 lags", 'the queue "a" has no leader'))
        operations = [
            op(at, "fail" if error else "ok", key=key, node=node, took_s=TOOK_S[error])
            for key, at, node, error in rows
        ]
        expected = {key for key in "ab" if is_unavailable(key, rows, unsettled)}
        anomalies = judged(operations, unsettled=unsettled).anomalies
        shown = {one.operations[0].key for one in anomalies if one.name == "unavailable-key"}
        assert bool(shown) == bool(expected), rows
        assert shown <= expected, rows
        seen.add(bool(expected))
    assert seen == {True, False}
