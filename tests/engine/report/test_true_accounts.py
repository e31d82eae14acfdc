"""Test that no sentence of an account, and no order, contradicts what happened in the simulator."""

import re
from collections import deque
from dataclasses import replace
from itertools import count

import numpy as np
import pytest
from simulator_truth import Truth, timed, with_ranges

from splitbrain import catalog
from splitbrain.analysis.error_counts import find_top_error
from splitbrain.analysis.failures import typical_failures
from splitbrain.checkers.every_run.unreached_nodes import warn_of_unreached_nodes
from splitbrain.core.errors import UsageError
from splitbrain.core.fault import Schedule
from splitbrain.core.history import History
from splitbrain.core.observed import REACHED_BY_CLIENTS_FACT
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Anomaly, found_anomalies
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.what_happened import step_lines, what_happened
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.operation_text import counts_text
from splitbrain.engine.report.pictures.choice import picture_of
from splitbrain.engine.report.scene import Scene
from splitbrain.engine.report.terminal.explained_anomaly import ExplainedAnomaly
from splitbrain.engine.report.terminal.screen import Screen
from splitbrain.runs.simulate import simulate

MIXES = (
    ("kill", "partition", "clock"),
    ("power", "pause", "packets"),
    ("disk", "kill", "stop"),
    ("restart", "partition", "reboot"),
    ("clock", "power", "partition"),
)


def plan_of(name, seed, nemeses=()):
    """Return the plan of a planted bug: with its own faults, or briefly with random ones."""
    plan = catalog.plan_of_bug(catalog.bug(name), seed=seed, cluster="sim")
    if not nemeses:
        return plan
    return replace(
        plan, schedule=None, nemeses=nemeses, interval_s=0.7, time_limit_s=2.5, rate_hz=50.0
    )


def simulate_with_truth(plan):
    with pytest.MonkeyPatch.context() as patch:
        truth = Truth(patch)
        result = simulate(plan)
    assert result.failure is None
    return truth, result


def watched(plan):
    """Return the truth about a run, its evidence, and an account for each kind of its anomalies."""
    truth, result = simulate_with_truth(plan)
    account = Account.of(result.evidence)
    anomalies = {item.name: item for _, item in found_anomalies(result.verdicts)[::-1]}
    told = (with_ranges(account, what_happened(account, item)) for item in anomalies.values())
    return truth, result.evidence, [lines for lines in told if lines]


@pytest.fixture(scope="module")
def stale():
    return watched(plan_of("stale-read", 1))


@pytest.mark.thorough
@pytest.mark.parametrize("nemeses", MIXES[1:3])
def test_accounts_under_random_faults_are_true(nemeses):
    truth, evidence, accounts = watched(plan_of("early-acknowledgement", 1, nemeses))
    assert accounts
    assert not any(truth.contradictions(lines, evidence) for lines in accounts)
    altered = [[line.replace("term ", "term 9") for line in lines] for lines in accounts]
    assert any(truth.contradictions(lines, evidence) for lines in altered)


@pytest.mark.thorough
def test_the_account_of_a_stale_read_is_true(stale):
    truth, evidence, (lines, *_) = stale
    assert len([*timed(lines)]) == 4
    assert truth.contradictions(lines, evidence) == []
    assert truth.contradictions(lines[::-1], evidence)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("true", "false"),
    [
        ("n5 became", "n4 became"),
        ("n3 answered", "n2 (leader) answered"),
        ("n3 (leader) was cut off from n1,", "n1 was cut off from n3,"),
        ("became leader", "was killed"),
        ("became leader", "was up again"),
        ("write of ", "write of 9"),
    ],
)
def test_the_oracle_notices_a_false_sentence(stale, true, false):
    truth, evidence, (lines, *_) = stale
    assert truth.contradictions([line.replace(true, false) for line in lines], evidence)


@pytest.fixture(scope="module")
def outage():
    """Return the truth and the account of a run in which two of three nodes are down at once."""
    faults = [
        {"id": node, "kind": "kill", "start": {"at_s": at_s}, "duration_s": 1.5, "target": [node]}
        for node, at_s in (("n2", 0.5), ("n3", 0.8))
    ]
    schedule = Schedule.from_value({"version": 1, "faults": faults})
    plan = Plan(system="raft", workload="register", cluster="sim", node_count=3, seed=1)
    plan = replace(plan, schedule=schedule, time_limit_s=4.0, rate_hz=50.0)
    truth, result = simulate_with_truth(plan)
    return truth, Account.of(result.evidence)


def accuse(operations):
    return Anomaly(name="mine", explanation="", operations=tuple(operations))


def list_failures(account):
    return [operation for operation in account.evidence.history if operation.error]


@pytest.mark.thorough
@pytest.mark.parametrize("most", [4, 5, 10])
def test_a_short_story_names_all_nodes_that_were_down_together(outage, most):
    truth, account = outage
    anomaly = accuse([list_failures(account)[0], account.evidence.history[-1]])
    story = "\n".join(step.text for step in what_happened(account, anomaly, most))
    named = re.findall(r"n\d(?=(?: \(leader\))? was killed| at the same time)", story)
    assert sorted(named) == sorted(truth.list_nodes("killed"))


@pytest.mark.thorough
def test_a_node_is_allowed_to_start_when_healing_begins_and_not_when_it_is_ready(outage):
    truth, account = outage
    silent = replace(account.evidence, logs=None, traces=None)
    slow = [replace(fault, healed_ns=fault.healed_ns + 10**8) for fault in account.faults]
    account = Account(silent, slow)
    steps = what_happened(account, accuse([silent.history[0], silent.history[-1]]))
    lines = [line for line in step_lines(account, steps) if "allowed to start again" in line]
    assert len(lines) == 2
    assert truth.contradictions(lines, silent) == []


@pytest.mark.thorough
@pytest.mark.parametrize("width", [50, 60, 70, 80])
def test_no_operation_of_a_story_is_cut_before_its_outcome(outage, width):
    _, account = outage
    anomaly = accuse(list_failures(account)[-3:])
    explained = ExplainedAnomaly(anomaly, Scene(account, UNICODE, width), Screen(width, UNICODE))
    stories = [explained.story(rows) for rows in range(4, 20)]
    assert any(stories)
    for lines in filter(None, stories):
        words = " ".join(word for line in lines for word in line.plain.split())
        assert len(re.findall("failed|had an unknown outcome", words)) == 3, words


@pytest.mark.thorough
def test_errors_are_counted_alike_with_and_without_urls(outage):
    _, account = outage
    plain = account.evidence.history
    linked = History.of(
        replace(operation, error=operation.error and f"{operation.error} (http://kv/?id={row})")
        for row, operation in enumerate(plain)
    )
    rows = np.arange(len(plain))
    error, count, _ = find_top_error(plain, rows)
    assert count == sum(operation.error == error for operation in plain) > 1
    assert find_top_error(linked, rows)[:2] == (f"{error} (http://...)", count)
    assert len(typical_failures(linked, rows, account.evidence)) == count

    shares = re.compile(r"mostly|\d+ of them")
    assert shares.findall(counts_text(linked, UNICODE)) == shares.findall(
        counts_text(plain, UNICODE)
    )


@pytest.mark.thorough
def test_nodes_that_answered_through_a_balancer_were_reached(stale):
    truth, evidence, _ = stale
    history = evidence.history
    balancer = history[0].node
    direct = {node: node == balancer for node in truth.list_nodes("reply")}
    evidence = replace(evidence, facts={REACHED_BY_CLIENTS_FACT: direct})
    load = np.ones(len(history), np.bool_)
    assert not list(warn_of_unreached_nodes(history, evidence, load))
    assert list(warn_of_unreached_nodes(history, replace(evidence, knows_servers=False), load))


@pytest.mark.thorough
def test_deliveries_of_one_moment_are_listed_as_they_arrived():
    truth, result = simulate_with_truth(plan_of("newest-first", 1))
    account = Account.of(result.evidence)
    _, anomaly = found_anomalies(result.verdicts)[0]
    ranks = []
    for time, event in picture_of(account, anomaly, UNICODE).rows:
        if received := re.fullmatch(r"received (\d+)", event.text):
            time_ns = account.origin_ns + float(time.text.removesuffix(" s")) * 1e9
            ranks.append(truth.rank_delivery(received[1], time_ns))
    assert len(ranks) == 2
    assert ranks == sorted(ranks)


@pytest.mark.thorough
def test_an_outage_counts_only_the_operations_of_the_time_that_it_names():
    result = simulate(plan_of("votes-never-enough", 1))
    explanation = result.verdicts["recovery"].anomalies[0].explanation
    claim = re.search(r"in (\d+) s after the load began, though (\d+) ", explanation)
    starts_s = (result.evidence.history.start_ns - result.evidence.origin_ns) / 1e9
    assert int(claim[2]) == (starts_s < int(claim[1])).sum() < len(starts_s)


@pytest.mark.slow("CI checks the accounts of fewer runs with the same oracle")
@pytest.mark.timeout(1800)
def test_the_accounts_of_200_failing_runs_are_true():
    """Each planted bug is tried under random faults, and again for as long as these show it."""
    waiting, systems, wrong = deque(bug.name for bug in catalog.bugs()[::-1]), [], []
    for seed in count(1):
        plan = plan_of(name := waiting.popleft(), seed, MIXES[seed % len(MIXES)])
        try:
            truth, evidence, accounts = watched(plan)
        except UsageError:  # it needs real hosts
            continue
        if accounts:
            systems.append(plan.system)
            waiting.append(name)
        for lines in accounts:
            wrong += (found := truth.contradictions(lines, evidence))
            print("#", len(systems), plan.system, name, seed, *plan.nemeses)
            print(*lines, *found, sep="\n", flush=True)
        if len(systems) == 200:
            break
    assert wrong == []
    assert len({*systems}) >= 4
