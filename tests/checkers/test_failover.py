"""The rest must serve while a tolerated number of nodes is away, and only then."""

import random
from collections import Counter
from dataclasses import replace
from itertools import combinations, permutations
from types import SimpleNamespace

import msgspec
import pytest
from timed_runs import NODES, fault, ns, op, promised_wipe, timed_run

from splitbrain.checkers.every_run import failover
from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.core.errors import ContractError
from splitbrain.core.history import History
from splitbrain.core.quorum import QUORUM, Quorum, build_failure_limits
from splitbrain.core.roles import Role
from splitbrain.core.rules import Rule
from splitbrain.engine.verdicts import overload
from splitbrain.engine.verdicts.undecided import undecided_outage
from splitbrain.search.hunt.doubts import has_uncounted_outage
from splitbrain.search.hunt.run_warnings import RunWarnings
from splitbrain.search.hunt.trial import TrialResult

BOUND, BEGIN, END = 5, 20, 29
KILL = fault("kill", BEGIN, END)
KINDS = ("read", "write")


def cut(links, from_s=BEGIN, until_s=END):
    grudge = {node: [b for a, b in links if a == node] for node, _ in links}
    resolved = {"nodes": ["n1"], "detail": {"grudge": grudge}}
    return fault("partition", from_s, until_s, resolved=resolved)


def transfer(from_s, until_s):
    resolved = {"nodes": ["n1"], "detail": {"wish": "transfer"}}
    return fault("membership", from_s, until_s, resolved=resolved)


def around(node):
    return [link for link in permutations(NODES, 2) if node in link]


def stands_still(at, f, node):
    return "fail" if BEGIN <= at < END else "ok"


def run_of(
    faults=(KILL,),
    outcome=stands_still,
    tolerates="minority",
    *,
    partial=False,
    again=True,
    hit_earlier=(),
    **fields,
):
    """Each node is asked for each kind once a second, unless the outcome is None."""
    asked = [(at + 0.5, f, node) for at in range(END + 3) for f in KINDS for node in NODES]
    operations = [op(at, it, f=f, node=n) for at, f, n in asked if (it := outcome(at, f, n))]
    quorum = msgspec.to_builtins(
        Quorum(build_failure_limits(tolerates, NODES, {}), partial, again, hit_earlier)
    )
    return timed_run(
        operations, faults, facts={"recovery_bound_s": BOUND, QUORUM: quorum}, **fields
    )


def judged(*arguments, **named):
    return Recovery().check(run_of(*arguments, **named))


def test_the_specimen():
    (anomaly,) = judged().anomalies
    assert anomaly.name == "no-failover"
    assert anomaly.explanation.startswith(
        "no operation succeeded at n2, n3 for 8.0 s while only n1 was away (kill-20), which the "
        "system declares that it tolerates; 36 were tried; the recovery bound is 5 s"
    )
    assert {it.node for it in anomaly.operations} <= {"n2", "n3"}


def test_a_failover_is_timed_by_its_first_write():
    verdict = judged(outcome=lambda at, f, _: "fail" if f == "write" and 20 < at < 23 else "ok")
    assert (verdict.valid, verdict.warnings) == (True, ())
    assert verdict.stats["failovers_s"] == {"kill-20": 3.501}


@pytest.mark.thorough(after=5)
@pytest.mark.parametrize(
    ("case", "warning"),
    [
        ({"tolerates": None}, "declare `tolerates"),
        ({"tolerates": 0}, None),
        ({"faults": [KILL, fault("packets", 1, END, ["n2"])]}, None),
        ({"faults": [KILL, fault("membership", 1, 2)]}, "the members had been changed"),
        ({"faults": [KILL, fault("membership", 1, END)]}, None),
        ({"faults": [KILL, transfer(17, 19)]}, "still have been recovering"),
        ({"faults": [KILL, fault("wipe", 1, 2, ["n2"])]}, None),
        ({"faults": [KILL, promised_wipe(1, 2, "n2", unsettled="n2 is behind")]}, None),
        ({"faults": [fault("restart", BEGIN, END)]}, None),
        ({"faults": [KILL, cut([("n2", "clients")])]}, None),
        ({"faults": [KILL, fault("kill", 17, 19, ["n2"])]}, "still have been recovering"),
        ({"faults": [fault("kill", BEGIN, 25)]}, "too short"),
        ({"outcome": lambda *it: it[2] != "n3" and stands_still(*it)}, "not every other node"),
        (
            {"notes": [Rule.ENDED_DAEMON.record("gone", node="n2", daemon="db").to_note(ns(30))]},
            "exited",
        ),
    ],
)
def test_what_is_no_accusation(case, warning):
    verdict = judged(**case)
    assert not verdict.anomalies
    own = [text for text in verdict.warnings if " away " in text]
    assert [warning in text for text in own] == ([True] if warning else [])


@pytest.mark.parametrize(
    "earlier",
    [fault("kill", 1, 2, ["n2"]), fault("wipe", 17, 19), promised_wipe(1, 2, "n2"), transfer(1, 2)],
)
def test_faults_long_ago_or_of_the_same_node_are_no_excuse(earlier):
    assert judged([earlier, KILL]).anomalies


def test_the_time_in_which_a_fault_is_being_healed_does_not_count():
    active, healed = KILL
    healing = msgspec.structs.replace(healed, state="healing", time_ns=ns(BEGIN + 1))
    assert not judged([[active, healing, healed]]).anomalies


@pytest.mark.parametrize("again", [True, False])
def test_a_node_that_returns_as_the_leader_fails_must_help_after_two_bounds(again):
    faults = [fault("pause", 5, 15, ["n2"]), fault("kill", 14, END)]
    verdict = judged(faults, lambda at, *_: "fail" if 14 <= at < END else "ok", again=again)
    assert [it.name for it in verdict.anomalies] == ["no-failover"] * again


def test_the_time_before_clients_ask_is_no_outage_but_counts_towards_the_bound():
    def outcome(at, f, node):
        return None if BEGIN <= at < END - 2 else stands_still(at, f, node)

    (anomaly,) = judged(outcome=outcome).anomalies
    assert " for 1.0 s " in anomaly.explanation


@pytest.fixture
def reworded(monkeypatch):
    monkeypatch.setattr(failover, "_write_headline", lambda *_: "it stood still")
    monkeypatch.setattr(failover, "_DECLARE_TOLERATES", "say what it survives")


@pytest.mark.parametrize(
    ("case", "name"),
    [
        ({"tolerates": None}, "undeclared-tolerates"),
        ({"faults": [fault("kill", BEGIN, 25)]}, "unproved-failover"),
    ],
)
def test_a_hunt_shows_and_counts_an_outage_that_is_no_accusation(reworded, case, name):
    verdict, warnings = judged(**case), RunWarnings()
    run = SimpleNamespace(warning_names={}, verdicts={"recovery": verdict})
    assert has_uncounted_outage(TrialResult(plan=None, status=verdict.status, run=run))

    warnings.record_run(run, 1, None)
    (group,) = warnings.groups()
    assert (group.rule, (group.text,)) == (name, verdict.warnings)


def test_a_hunt_repeats_an_unproved_failover_however_it_is_worded(reworded):
    evidence = run_of([cut(around("n1"))], lambda at, f, node: None if node == "n1" else "ok")
    # The clients of n2 and n3 stay with n1 while it is cut off.
    served_by_n1 = History.of(replace(operation, node="n1") for operation in evidence.history)
    verdict, warnings = Recovery().check(replace(evidence, history=served_by_n1)), RunWarnings()
    run = SimpleNamespace(warning_names={}, verdicts={"recovery": verdict})
    assert undecided_outage(run).reason.startswith("it stood still; their clients still wrote")

    warnings.record_run(run, 1, None)
    assert not warnings.groups()


@pytest.mark.parametrize(("node", "is_judged"), [("n1", True), ("n2", False)])
def test_a_system_may_not_count_on_a_node_that_had_a_fault(node, is_judged):
    assert bool(judged([fault("kill", 1, 2, [node]), KILL], again=False).anomalies) == is_judged


def after_rejoin(events):
    return [msgspec.structs.replace(event, follows_rejoin=True) for event in events]


def test_a_node_counts_from_its_rejoin_until_its_next_fault():
    first = fault("kill", 1, 2, ["n2"])
    assert judged([first, after_rejoin(KILL)], again=False, hit_earlier=("n3",)).anomalies

    for node, is_judged in [("n1", True), ("n2", False)]:
        second = after_rejoin(fault("pause", 5, 6, [node]))
        assert bool(judged([first, second, KILL], again=False).anomalies) == is_judged


@pytest.mark.parametrize("again", [True, False])
def test_faults_of_earlier_runs_on_the_same_daemons_count_too(again):
    assert judged(again=again, hit_earlier=("n1",)).anomalies
    assert not judged(again=again, hit_earlier=("n2",)).anomalies

    long_after = judged([fault("kill", 1, 2), KILL], again=again, hit_earlier=("n2",))
    assert bool(long_after.anomalies) == again


@pytest.mark.parametrize(("at_s", "status"), [(BEGIN + 2, "unknown"), (END + 1, "invalid")])
def test_only_overload_during_the_outage_withdraws_it(monkeypatch, at_s, status):
    def starved_s(evidence, from_ns, until_ns=float("inf")):
        return 2.0 * (from_ns <= ns(at_s) <= until_ns)

    monkeypatch.setattr(overload, "starved_s", starved_s)
    assert overload.withdraw_overload_anomalies(judged(), run_of()).status == status


@pytest.mark.parametrize(("refuses_until", "status"), [(END, "invalid"), (END - 2, "unknown")])
def test_overload_excuses_prompt_refusals_only_if_they_end(monkeypatch, refuses_until, status):
    def outcome(at, f, node):
        return "fail" if 10 <= at < refuses_until else "ok"

    run = run_of([fault("kill", 10, END)], outcome)
    monkeypatch.setattr(overload, "starved_s", lambda *_: float(BOUND))
    assert overload.withdraw_overload_anomalies(Recovery().check(run), run).status == status


def test_the_limits_of_roles():
    roles = {
        "own": Role(nodes=("a", "b", "c")),
        "pair": Role(nodes=("d", "e")),
        "sole": Role(nodes=("f",)),
        "database": Role(nodes=("g", "h", "i"), system="etcd"),
        "gateway": Role(nodes=("j", "k", "l"), tolerates=2),
    }
    quorum = Quorum(build_failure_limits(1, "abcdefghijkl", roles))
    cases = ("a", "ab", "d", "ad", "f", "g", "ajk", "jkl")
    assert [away for away in cases if quorum.promises(away)] == ["a", "d", "ajk"]


@pytest.mark.parametrize("tolerates", ["majority", -1, True, 0.5])
def test_a_wrong_declaration_is_refused(tolerates):
    with pytest.raises(ContractError, match="`tolerates` cannot be"):
        build_failure_limits(tolerates, NODES, {})


def by_brute_force(down, links, partial, serves_from):
    """Return for each pair of nodes that had to serve whether it did not."""
    found = set()
    for rest in combinations(NODES, 2):
        (away,) = {*NODES} - {*rest}
        is_isolated = away not in down and {*around(away)} <= {*links}
        is_away = away in down or is_isolated or (partial and links)
        if is_away and not {*rest} & {*down} and not {*permutations(rest)} & {*links}:
            heard = rest if is_isolated else NODES
            firsts = [min(serves_from[f, node] for node in heard) for f in KINDS]
            found.add(max(firsts) > BEGIN + BOUND)
    return found


@pytest.mark.thorough
def test_the_verdict_is_that_of_trying_every_majority():
    counts = Counter()
    for seed in range(200):
        rng = random.Random(seed)
        down, partial = rng.sample(NODES, rng.choice((0, 0, 1, 2))), rng.random() < 0.5
        some = rng.sample([*permutations(NODES, 2)], rng.randint(1, 3))
        links = rng.choice([some, around(rng.choice(NODES)), [] if down else some])
        serves_from = {(f, n): rng.choice((20, 24, 27, END, END)) for f in KINDS for n in NODES}
        faults = [fault("pause", BEGIN, END, down)] * bool(down) + [cut(links)] * bool(links)

        def outcome(at, f, node, serves_from=serves_from):
            return "info" if BEGIN <= at < serves_from[f, node] else "ok"

        expected = by_brute_force(down, links, partial, serves_from) == {True}
        names = [it.name for it in judged(faults, outcome, partial=partial).anomalies]
        assert names == ["no-failover"] * expected, seed
        counts[expected] += 1
    assert min(counts[True], counts[False]) > 30


def test_a_proved_outage_is_reported_before_a_longer_one_that_has_an_excuse():
    def outcome(at, f, node):
        if 1 <= at < 13:  # n3 is not asked, so this is no proof
            return None if node == "n3" else "fail"
        return stands_still(at, f, node)

    faults = [fault("kill", 1, 13), KILL]
    assert "kill-20" in judged(faults, outcome).anomalies[0].explanation


@pytest.mark.parametrize(("served_until_s", "is_accused"), [(BEGIN + BOUND, True), (END, False)])
def test_an_isolated_node_ends_an_outage_only_if_clients_stay_with_it(served_until_s, is_accused):
    def outcome(at, f, node):
        is_served_by_n1 = node == "n2" and at < served_until_s
        return None if node == "n1" else "ok" if is_served_by_n1 else stands_still(at, f, node)

    evidence = run_of([cut(around("n1"))], outcome)
    history = History.of(
        replace(one, node="n1") if one.took_effect and one.start_ns < ns(END) else one
        for one in evidence.history
    )
    verdict = Recovery().check(replace(evidence, history=history))
    assert [anomaly.name for anomaly in verdict.anomalies] == ["no-failover"] * is_accused
    assert not verdict.valid
