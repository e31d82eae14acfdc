"""A node that served must serve again, unless it has a reason not to."""

import itertools
import math
import random

import pytest
from scaling import scaled
from timed_runs import NODES, fault, ns, op, timed_run

from splitbrain.analysis.recovery import probes
from splitbrain.analysis.recovery.chance import Tally, estimate_chance
from splitbrain.analysis.recovery.checklist import Checklist
from splitbrain.analysis.recovery.kinds import PROOF_CHANCE, UNUSUAL_CHANCE
from splitbrain.analysis.recovery.model import Service
from splitbrain.checkers.every_run.outages import judge_checklist_items
from splitbrain.checkers.every_run.recovery import Recovery, _merge_verdicts
from splitbrain.core.evidence import CLIENTS_FACT, RETRIES_FACT, Log
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import valid

BOUND, END = 10, 90
PARTITION = fault("partition", 40, 45)
CORRUPTION = fault("corruption", 40, 45)
KILL_LATER = fault("kill", 70, 71)


def run_of(outcome_at, faults=(PARTITION,), kinds=("write",), error="no leader", **fields):
    """Return a run in which each node gets each kind every second, unless its outcome is None."""
    operations = [
        op(at, outcome, f=f, node=node, error=None if outcome == "ok" else error)
        for at in range(END)
        for node in NODES
        for f in kinds
        if (outcome := outcome_at(node, at, f))
    ]
    return timed_run(operations, faults, **fields)


def checklist_of(evidence):
    return Checklist(Service(evidence.history, evidence, BOUND))


def judged(evidence):
    checklist = checklist_of(evidence)
    items = [item for item in checklist.items if item.outage.node]
    return _merge_verdicts(
        [valid(recovery_s=0.0), *judge_checklist_items(checklist.service, items)]
    )


def node_outages(evidence):
    """Return the outages of one kind at one node that have no excuse."""
    outages = (item.outage for item in checklist_of(evidence).items if not item.is_excused)
    return [outage for outage in outages if outage.node and outage.kind]


def down(begin=40, until=END, node="n1"):
    return lambda asked, at, _: "fail" if asked == node and begin <= at < until else "ok"


def by_definition(outcomes, faulty):
    """Return the status, whether there is a warning, and the series that outlast the bound."""
    all_series, series, pasts, since = [], None, None, None
    for at, outcome in enumerate(outcomes):
        if outcome == "ok":
            pasts = outcomes[: at + 1], [outcomes[t] for t in range(at + 1) if t not in faulty]
            series = since = None
        if at in faulty:
            series, since = None, at + 1
        elif outcome == "fail" and pasts:
            if series is None:
                series = []
                all_series.append((series, at if since is None else since, pasts))
            series.append(at)
    found, statuses, warns = [], set(), False
    for series, since, pasts in all_series:
        outlasts = sum(at >= since + BOUND for at in series) >= 3
        is_last = "ok" not in outcomes[series[-1] :]
        chance = min(
            math.prod(
                (past.count("fail") + 1 + n) / (len(past) + 2 + n) for n in range(len(series))
            )
            for past in pasts
        )
        is_open = is_last and series[-1] > max(faulty)
        if outlasts and chance <= UNUSUAL_CHANCE:
            found.append(series)
            statuses.add("invalid" if is_last and chance <= PROOF_CHANCE else "unknown")
        elif is_open:
            warns = len(series) >= 10 and chance <= PROOF_CHANCE
    status = next((it for it in ("invalid", "unknown") if it in statuses), "valid")
    return status, warns and status != "invalid", found


@pytest.mark.thorough
def test_outages_of_a_node_equal_those_of_the_definition():
    seen = set()
    for seed in range(scaled(600)):
        rng = random.Random(seed)
        outcomes = ["ok"] * rng.choice([1, 3, 30, 70])
        while len(outcomes) < END:
            outcomes += [rng.choice(["ok", "fail", "fail"])] * rng.randint(1, 16)
        spans = [(at, at + rng.randint(1, 6)) for at in rng.sample(range(5, 80), rng.randint(1, 2))]
        evidence = run_of(
            lambda node, at, _, outcomes=outcomes: outcomes[at] if node == "n2" else "ok",
            [fault("partition", *span, nodes=["n2"]) for span in spans],
        )
        faulty = {at for span in spans for at in range(*span)}
        status, warns, series = by_definition(outcomes[:END], faulty)
        verdict = judged(evidence)
        assert (verdict.status, bool(verdict.warnings)) == (status, warns), seed
        outages = [
            it for it in node_outages(evidence) if it.outlasts_bound and it.chance <= UNUSUAL_CHANCE
        ]
        found = [(it.node, [*evidence.history.start_ns[it.rows] // ns(1)]) for it in outages]
        assert found == [("n2", one) for one in series], seed
        seen.add(status)
    assert seen == {"valid", "unknown", "invalid"}


def status_after_retries(load, retries):
    """Judge a node by the times of its failures since the healing, and by its retries."""
    if "ok" in retries.values():
        return "valid"
    since = 45 if load else min(retries)
    return "invalid" if sum(at >= since + BOUND for at in retries) >= 3 else "unknown"


@pytest.mark.thorough
def test_retries_at_a_node_are_judged_as_by_the_definition():
    seen = set()
    for seed in range(scaled(200)):
        rng = random.Random(seed)
        load = dict.fromkeys(rng.sample(range(45, 50), rng.randint(0, 2)), "fail")
        times = sorted(rng.sample(range(51, 70), rng.randint(1, 9)))
        retries = {at: rng.choice(["fail", "info"]) for at in times}
        retries[times[-1]] = rng.choice(["ok", "fail", "info"])
        evidence = run_of(
            lambda node, at, _, own=load | retries: (
                own.get(at) if node == "n2" and at >= 40 else "ok"
            ),
            phases={"main": 0, "final": 50, "retry": 51},
            facts={RETRIES_FACT: {"timeout_s": 1.0}},
        )
        status = status_after_retries(load, retries)
        assert Recovery(BOUND).check(evidence).status == status, (load, retries)
        seen.add(status)
    assert seen == {"valid", "unknown", "invalid"}


def test_an_outage_is_reported_with_its_length_its_error_and_operations_from_all_of_it():
    verdict = judged(run_of(down()))
    (anomaly,) = verdict.anomalies
    for part in ("at n1 for 44.0 s", "partition-40", "45 were tried", "45 ended with: no leader"):
        assert part in anomaly.explanation
    assert [one.start_ns for one in anomaly.operations] == [ns(45), ns(67), ns(89)]
    assert verdict.stats["recovery_s"] is None


@pytest.mark.parametrize(
    ("failures", "status", "warnings"), [(9, "valid", 0), (10, "valid", 1), (13, "invalid", 0)]
)
def test_a_node_that_fails_until_the_end_is_named_and_after_the_bound_accused(
    failures, status, warnings
):
    verdict = judged(run_of(down(END - failures)))
    assert (verdict.status, len(verdict.warnings)) == (status, warnings)


def test_a_node_that_came_back_by_itself_says_when():
    verdict = judged(run_of(down(until=70)))
    assert (verdict.status, verdict.stats["recovery_s"]) == ("unknown", 0.0)
    assert "served again after 25.0 s" in verdict.reasons[0]


@pytest.mark.parametrize(
    ("later", "status"),
    [
        (KILL_LATER, "invalid"),
        (fault("kill", 70, 71, ["n2"]), "unknown"),
        (fault("pause", 70, 71), "unknown"),
        (fault("kill", 80, 81), "unknown"),  # it had come back before
    ],
)
def test_only_a_restart_of_the_node_itself_counts_as_its_cure(later, status):
    assert judged(run_of(down(until=71), (PARTITION, later))).status == status


def test_a_daemon_that_exited_casts_doubt_only_on_an_outage_before_the_last_fault():
    logs = (Log(node="n1", daemon="db", text="splitbrain: it ended by itself with status 1"),)
    assert judged(run_of(down(until=71), (PARTITION, KILL_LATER), logs=logs)).status == "unknown"
    assert judged(run_of(down(), logs=logs)).status == "invalid"


@pytest.mark.parametrize(("served", "status"), [(0, "invalid"), (6, "invalid"), (10, "valid")])
def test_a_node_may_refuse_once_another_has_taken_over_all_of_its_work(served, status):
    def outcome_at(node, at, f):
        if node == "n2":
            return "ok" if at >= 45 and (at - 45) % 10 < served else "fail"
        return down()(node, at, f)

    assert Recovery(BOUND).check(run_of(outcome_at)).status == status


@pytest.mark.parametrize(("asked", "status"), [(("n3",), "unknown"), (("n2", "n3"), "invalid")])
def test_a_node_that_nobody_asks_may_have_taken_over(asked, status):
    def outcome_at(node, at, f):
        if node != "n1" and at >= 40 and node not in asked:
            return None
        return "fail" if node == "n2" else down()(node, at, f)

    assert judged(run_of(outcome_at)).status == status


def test_no_node_is_singled_out_if_the_others_do_not_serve_either():
    assert judged(run_of(lambda _node, at, _f: "ok" if at < 40 else "fail")).valid


@pytest.mark.parametrize("error", ["not the leader", "read-only replica", "MOVED 1 n2"])
def test_what_a_node_says_does_not_excuse_it(error):
    assert judged(run_of(down(), error=error)).status == "invalid"


@pytest.mark.parametrize(
    ("failing", "blamed"), [({"write"}, "write"), ({"read", "write"}, "operation")]
)
def test_one_kind_is_blamed_only_if_the_node_serves_others(failing, blamed):
    def outcome_at(node, at, f):
        return down()(node, at, f) if f in failing else "ok"

    (anomaly,) = judged(run_of(outcome_at, kinds=("read", "write"))).anomalies
    assert anomaly.explanation.startswith(f"no {blamed} succeeded at n1")


@pytest.mark.parametrize("kind", [Rule.ENDED_DAEMON, Rule.DOWN_DAEMON])
@pytest.mark.parametrize(("node", "status"), [("n1", "unknown"), ("n2", "invalid")])
def test_a_node_whose_daemon_is_down_is_neither_accused_twice_nor_excused(kind, node, status):
    note = kind.record("it is down", node=node, daemon="db").to_note(0)
    assert judged(run_of(down(), notes=[note])).status == status


@pytest.mark.parametrize(("settle_s", "status"), [(77, "invalid"), (78, "valid")])
def test_the_bound_begins_anew_when_a_daemon_was_started_again(settle_s, status):
    note = Rule.RESTARTED_DAEMON.record("it was started again", node="n1", daemon="db").to_note(0)
    faults = (fault("pause", 20, 21), PARTITION)
    evidence = run_of(down(), faults, phases={"main": 0, "settle": settle_s}, notes=[note])
    assert judged(evidence).status == status


def test_nodes_that_got_no_operation_since_the_last_healing_are_retried():
    last_asked = {"n1": 44, "n2": 45, "n3": END}
    faults = (fault("pause", 20, 21), PARTITION)
    evidence = run_of(lambda node, at, _: "ok" if at <= last_asked[node] else None, faults)
    assert [probe.node for probe in probes.plan_node_probes(checklist_of(evidence))] == ["n1"]


@pytest.mark.parametrize("clients", [None, {"concurrency": 0, "nodes": [*NODES]}])
def test_a_run_that_did_not_record_its_clients_accuses_no_node(clients):
    assert judged(run_of(down(), facts={CLIENTS_FACT: clients})).valid


def test_the_chance_of_an_outage_is_judged_by_the_earlier_operations_of_its_own_node():
    def outcome_at(node, at, f):
        if node == "n1" and at < 40:
            return "ok" if at % 4 == 3 else "fail"
        return down()(node, at, f)

    evidence = run_of(outcome_at)
    (outage,) = node_outages(evidence)
    assert outage.chance == pytest.approx(estimate_chance(Tally(45, 45), Tally(30, 40)))


def test_a_node_may_refuse_exactly_if_as_many_nodes_serve_as_before():
    seen = set()
    for before, after in itertools.product(
        ({"n1"}, {"n1", "n2"}, {*NODES}), ({"n3"}, {"n2", "n3"})
    ):

        def outcome_at(node, at, f, before=before, after=after):
            # Another kind, which is served alike everywhere, does not count.
            return "ok" if f == "read" or node in (before if at < 40 else after) else "fail"

        evidence = run_of(outcome_at, kinds=("read", "write"))
        is_valid = Recovery(BOUND).check(evidence).valid
        assert is_valid == (len(after) >= len(before)), (before, after)
        seen.add(is_valid)
    assert seen == {True, False}


@pytest.mark.parametrize(
    ("n2_serves", "status"),
    [
        (range(END), "invalid"),
        (range(40, END), "valid"),
        (range(8, END), "unknown"),  # a peer that started slowly, and has served beside n1 since
        (range(8), "invalid"),
    ],
)
def test_who_served_at_first_is_judged_by_the_time_before_any_fault(n2_serves, status):
    def outcome_at(node, at, f):
        if node == "n2":
            return "ok" if at in n2_serves else "fail"
        return down()(node, at, f)

    assert judged(run_of(outcome_at, (fault("kill", 6, 8), PARTITION))).status == status


def test_the_time_before_the_first_election_does_not_lower_the_shares():
    def outcome_at(node, at, f):
        return "fail" if at < 25 or 40 <= at < 50 else down()(node, at, f)

    assert "at n1" in judged(run_of(outcome_at)).reasons[0]


@pytest.mark.parametrize(("n2_at_first", "status"), [("ok", "invalid"), ("fail", "valid")])
def test_a_kind_that_began_after_the_first_fault_is_compared_with_other_kinds(n2_at_first, status):
    def outcome_at(node, at, f):
        if f == "write":
            is_follower = node == "n2" and n2_at_first == "fail" and at < 40
            return None if at < 8 else "fail" if is_follower else down()(node, at, f)
        return "ok" if node != "n2" or at >= 8 else n2_at_first

    faults = (fault("kill", 6, 8), PARTITION)
    assert judged(run_of(outcome_at, faults, kinds=("read", "write"))).status == status


@pytest.mark.parametrize(
    ("changes", "rule"),
    [
        ({"faults": [CORRUPTION], "facts": {"stops_on_corruption": False}}, "unproved-outage"),
        ({"faults": [CORRUPTION]}, "explained-outage"),
        ({"faults": [fault("disk", 40, 45)]}, "unproved-outage"),
    ],
)
def test_the_rule_that_excuses_a_node_is_recorded(changes, rule):
    verdict = judged(run_of(down(), **changes))
    (record,) = verdict.rules
    assert (record.rule, record.excused) == (rule, None if verdict.valid else "no-recovery")
    assert "at n1" in record.text
