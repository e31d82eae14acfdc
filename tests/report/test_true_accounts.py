"""Test that no sentence of an account, and no order, contradicts what happened in the simulator."""

from __future__ import annotations

from collections import deque
from dataclasses import replace
from itertools import count

import pytest
from simulator_truth import Truth, timed, with_ranges

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.core.verdict import found_anomalies
from splitbrain.report.explanation.account import Account
from splitbrain.report.explanation.what_happened import what_happened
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


def watched(plan):
    """Return the truth about a run, its evidence, and an account for each kind of its anomalies."""
    with pytest.MonkeyPatch.context() as patch:
        truth, result = Truth(patch), simulate(plan)
    assert result.failure is None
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


@pytest.mark.slow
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
