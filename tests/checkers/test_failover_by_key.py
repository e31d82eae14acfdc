"""Each kind and each key must fail over, and to a node that is not isolated."""

import random
from dataclasses import replace
from itertools import product

import msgspec
import pytest
from timed_runs import NODES, fault, ns, op, timed_run

from splitbrain.analysis.recovery.model import Service
from splitbrain.analysis.recovery.watch import ServiceWatch
from splitbrain.checkers.every_run.failover import judge_failovers
from splitbrain.core.history import History
from splitbrain.core.journal import Complete, Invoke
from splitbrain.core.leader_notes import leader_note
from splitbrain.core.quorum import QUORUM, Quorum, build_failure_limits
from splitbrain.core.verdict import Status

BOUND, BEGIN, END = 4, 3, 15
KINDS = ("read", "write")
KEYS = ("a", "b", "c")
REST = ("n2", "n3")
KILL = fault("kill", BEGIN, END)
GRUDGE = {"n1": [*REST], "n2": ["n1"], "n3": ["n1"]}
ISOLATION = fault("partition", BEGIN, END, resolved={"nodes": ["n1"], "detail": {"grudge": GRUDGE}})
MINORITY = Quorum(build_failure_limits("minority", NODES, {}))


def make_run(fails, *, absence=KILL, more=(), notes=(), result=None):
    """Return a run that asks each node for each kind and key once a second."""
    operations = [*more]
    for second, f, key, node in product(range(END + 2), KINDS, KEYS, NODES):
        is_away = node == "n1" and BEGIN <= second < END
        outcome = "fail" if is_away or fails(second, f, key, node) else "ok"
        operations.append(op(second + 0.5, outcome, f=f, key=key, node=node, result=result))
    facts = {QUORUM: msgspec.to_builtins(MINORITY)}
    return timed_run(operations, [absence], notes=notes, facts=facts)


def judge(evidence):
    """Return the status, the slowest failover, and what the report says."""
    status, stats, texts = Status.VALID, {}, []
    for verdict in judge_failovers(Service(evidence.history, evidence, BOUND)):
        status = verdict.status
        stats |= verdict.stats
        texts += [anomaly.explanation for anomaly in verdict.anomalies]
        texts += [*verdict.reasons, *verdict.warnings]
    return status, stats.get("slowest_failover_s"), " ".join(texts)


def has_dead_key(second, f, key, node):
    return key == "b" and BEGIN <= second < END


def test_the_specimen():
    status, time_s, text = judge(make_run(has_dead_key))
    assert (status, time_s) == ("invalid", None)
    assert text.startswith('no operation succeeded on the key "b" at n2, n3 for 10.0 s while only')


@pytest.mark.parametrize("part", ["read", "b"])
def test_the_time_is_that_of_the_slowest_part(part):
    run = make_run(lambda second, f, key, _: part in (f, key) and BEGIN <= second < BEGIN + 3)
    assert judge(run) == ("valid", 2.501, "")


@pytest.mark.parametrize(("key", "status"), [("b", "unknown"), ("a", "invalid")])
def test_an_interrupted_write_may_hold_a_lock_on_its_key(key, status):
    write = op(BEGIN - 0.1, "info", took_s=1, f="write", key=key)
    assert judge(make_run(has_dead_key, more=[write]))[0] == status


def test_a_key_that_also_fails_after_healing_is_no_matter_of_failover():
    assert judge(make_run(lambda second, f, key, _: key == "b" and second >= BEGIN))[0] == "valid"


def test_a_key_that_failed_before_the_fault_is_no_proof():
    assert judge(make_run(lambda second, f, key, _: key == "b" and second < END))[0] == "unknown"


@pytest.mark.parametrize(("result", "status"), [(7, "valid"), (None, "invalid")])
def test_a_failed_read_may_be_how_the_client_says_that_nothing_is_there(result, status):
    reads = [op(at, "fail", key="new", node=node) for at in range(BEGIN, END) for node in REST]
    assert judge(make_run(lambda *_: False, more=reads, result=result))[0] == status


def judge_refused_reads(*changes):
    """Judge a run whose client may mean "no such key" when it refuses the reads of "x"."""
    reads = [op(at, "fail", key="x", node=node) for at in range(BEGIN, END) for node in REST]
    afterwards = [op(END + 1, f="write", key="x"), op(END + 2, key="x", result=7)]
    return judge(make_run(lambda *_: False, more=[*changes, *reads, *afterwards], result=7))[0]


def stored(f, key="x", at_s=1.0, then="ok"):
    """Return a change, and a read right after it."""
    return op(at_s, f=f, key=key), op(at_s + 0.1, then, key=key, result=7)


@pytest.mark.parametrize(
    "changes",
    [
        stored("order"),
        (*stored("order"), op(BEGIN + 1, "info", f="order", key="x")),
        (*stored("write"), op(2, f="greet", key="door")),
        (*stored("write"), op(2, f="delete", key="other")),
        (*stored("write"), op(2, "fail", f="delete", key="x")),
        (*stored("write"), op(END + 0.1, f="delete", key="x")),
        (op(0.7, f="delete", key="x"), *stored("write")),
    ],
)
def test_refused_reads_of_a_key_that_nothing_has_removed_leave_the_failover_unproved(changes):
    assert judge_refused_reads(*changes) == "unknown"


@pytest.mark.parametrize(
    "changes",
    [
        (op(1, f="delete", key="other"), op(2, "info", f="write", key="x")),
        (*stored("write"), op(2, f="delete", key="x")),
        (*stored("write"), *stored("delete", "other"), op(2, f="delete", key="x")),
        (op(0.7, "info", f="delete", key="x"), *stored("write")),
        (op(0.7, f="delete", key="x", took_s=1), *stored("write")),
        (*stored("write"), op(2, f="cancel", key="x")),
        (*stored("write"), op(2, f="clear")),
        (*stored("order"), *stored("order", at_s=2.0, then="fail")),
    ],
)
def test_reads_of_a_key_that_may_be_missing_may_be_refused_throughout_a_fault(changes):
    assert judge_refused_reads(*changes) == "valid"


@pytest.mark.thorough
def test_the_verdict_is_that_of_looking_at_every_kind_and_key():
    statuses = []
    for seed in range(60):
        rng = random.Random(seed)
        served_from = {
            (f, key): BEGIN if key == "a" else rng.choice((BEGIN, BEGIN, BEGIN + 2, END - 1, END))
            for f, key in product(KINDS, KEYS)
        }
        follower = rng.choice((None, *REST))

        def fails(second, f, key, node, served_from=served_from, follower=follower):
            return node == follower or BEGIN <= second < served_from[f, key]

        expected = "invalid" if max(served_from.values()) > BEGIN + BOUND else "valid"
        assert judge(make_run(fails))[0] == expected, seed
        statuses.append(expected)
    assert min(map(statuses.count, ("valid", "invalid"))) >= 3


def make_isolated_run(until_s, *, then_fails=False, notes=()):
    """Return a run in which the isolated n1 answers all clients until a time."""
    run = make_run(
        lambda second, *_: then_fails and until_s <= second < END, absence=ISOLATION, notes=notes
    )
    operations = [
        replace(operation, node="n1") if operation.start_ns < ns(until_s) else operation
        for operation in run.history
    ]
    return replace(run, history=History.of(operations))


def test_answers_of_an_isolated_primary_are_no_failover():
    assert judge(make_isolated_run(BEGIN + 2)) == ("valid", 2.501, "")
    assert judge(make_isolated_run(BEGIN + 2, then_fails=True))[:2] == ("invalid", None)
    assert judge(make_isolated_run(END))[:2] == ("unknown", None)


@pytest.mark.parametrize(("after_s", "status"), [(2, "valid"), (BOUND + 2, "unknown")])
def test_a_new_primary_counts_while_clients_stay_with_the_old_one(after_s, status):
    notes = [leader_note({"n1"}, ns(1), None), leader_note({"n1", "n2"}, ns(BEGIN + after_s), None)]
    assert judge(make_isolated_run(END, notes=notes))[:2] == (status, after_s)


@pytest.mark.parametrize(
    ("served_by", "leader", "serves"), [("n1", "n1", False), ("n1", "n3", True), ("n3", "n1", True)]
)
def test_a_run_waits_for_the_same(served_by, leader, serves):
    records = [
        ISOLATION[0],
        Invoke(process=1, session=1, f="write", time_ns=ns(4), node="n2"),
        Complete(invoke=1, outcome="ok", time_ns=ns(5), served_by=served_by),
        leader_note({leader}, ns(5), None),
    ]
    watch = ServiceWatch(lambda offset: (records[offset:], len(records)), quorum=MINORITY)
    watch.read_new_records()
    assert watch.does_rest_serve(watch.current_absence()) == serves
