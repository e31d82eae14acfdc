"""An objective is met exactly up to its limit, and a miss says how sure its measurement is."""

import pytest
from timed_runs import fault, ns, op, timed_run

from splitbrain.checkers.every_run.objectives import check_objectives, count_needed_samples
from splitbrain.checkers.shared.findings import AnomalyCollector
from splitbrain.core.objectives import OBJECTIVES, REQUESTED, SMALL_SAMPLES_WARN


def send(from_s, until_s, hz, *outcome, **fields):
    return [op(from_s + n / hz, *outcome, **fields) for n in range(round((until_s - from_s) * hz))]


class Checked:
    """One limit on a load from second 1 to 9, whose fault begins at 4."""

    def __init__(self, operations, limit, **facts):
        facts |= {OBJECTIVES: [limit], REQUESTED: [limit], SMALL_SAMPLES_WARN: True}
        run = timed_run(operations, [fault("kill", 4, 6)], {"main": 1, "heal": 9}, facts=facts)
        findings = AnomalyCollector()
        (self.result,), self.guards = check_objectives(run, findings)
        self.status = self.result.status
        self.anomaly = next(iter(findings.anomalies), None)


@pytest.mark.parametrize(("share", "needed"), [(0.5, 20), (1 - 0.99, 300), (0.07, 43)])
def test_three_requests_must_be_allowed_beyond_a_limit(share, needed):
    assert count_needed_samples(share) == needed


@pytest.mark.parametrize(
    ("failed", "sent", "status"),
    [(3, 4, "met"), (4, 9, "missed"), (0, 3, "unknown"), (0, 2, "unknown")],
)
def test_a_count_of_failures_is_tested_only_by_more_requests_than_it_allows(failed, sent, status):
    operations = [op(2 + n / 10, "fail" if n < failed else "ok") for n in range(sent)]
    checked = Checked(operations, {"max_failed": 3})
    assert (checked.status, checked.result.measured) == (status, failed)


@pytest.mark.parametrize(
    ("failed", "sent", "status", "is_guarded"),
    [
        (3, 30, "met", False),
        (4, 30, "missed", False),
        (2, 29, "met", True),
        (3, 29, "missed", False),
    ],
)
def test_a_share_of_successes_may_be_met_exactly(failed, sent, status, is_guarded):
    operations = [op(2 + n / 10, "fail" if n < failed else "ok") for n in range(sent)]
    checked = Checked(operations, {"min_success_share": 0.9})
    assert (checked.status, bool(checked.guards)) == (status, is_guarded)
    assert checked.result.measured == pytest.approx(1 - failed / sent)
    assert status == "met" or "but 90 % must succeed" in checked.anomaly.explanation


@pytest.mark.parametrize("pace", [1, 3])
@pytest.mark.parametrize(("took_s", "is_prompt"), [(0.049, True), (0.051, False), (None, False)])
def test_a_failure_is_prompt_if_it_came_within_half_the_timeout(pace, took_s, is_prompt):
    failed = op(3, "info", took_s=took_s and pace * took_s)
    checked = Checked(
        [op(2), failed, op(8)], {"max_failed": 0}, retries={"timeout_s": 0.1}, pace=pace
    )
    assert (checked.anomaly.timing is None) == is_prompt


@pytest.mark.parametrize(("slow", "min_samples"), [(2, 300), (3, 20), (4, 20)])
def test_one_or_two_slow_requests_may_be_outliers(slow, min_samples):
    late = [op(6 + n / 10, took_s=0.2 + n / 10) for n in range(slow)]
    checked = Checked([*send(1, 6, 10, took_s=0.05), *late], {"p99_ms": 50})
    timing = checked.anomaly.timing
    assert (timing.samples, timing.min_samples) == (50 + slow, min_samples)
    assert (timing.start_ns, timing.end_ns) == (ns(6), late[-1]["end_ns"])
    assert checked.status == ("unknown" if slow < 3 else "missed")
    assert f"{slow} of {50 + slow} requests took longer" in checked.anomaly.explanation


def test_a_latency_may_equal_its_limit():
    steady = send(1, 9, 10, took_s=0.05)
    assert [Checked(steady, {"p50_ms": it}).status for it in (50, 49.9)] == ["met", "missed"]


@pytest.mark.parametrize(
    ("later_hz", "status", "min_samples"),
    [
        (21, "met", None),
        (20, "met", None),
        (15, "unknown", 288),
        (10, "missed", 72),
        (1, "missed", 20),
    ],
)
def test_a_smaller_shortfall_of_throughput_needs_more_samples(later_hz, status, min_samples):
    checked = Checked([*send(1, 4, 40), *send(4, 9, later_hz)], {"min_throughput_share": 0.5})
    assert checked.status == status
    assert checked.result.measured == pytest.approx(later_hz / 40)
    if min_samples:
        timing = checked.anomaly.timing
        assert (timing.samples, timing.min_samples) == (100, min_samples)
        assert checked.anomaly.explanation.endswith("but 50 % of the earlier 40.0 must")


@pytest.mark.parametrize(("earlier", "status"), [(19, "unknown"), (20, "met")])
def test_throughput_needs_twenty_earlier_successes(earlier, status):
    operations = [*send(1, 4, earlier / 3), *send(4, 9, 10)]
    assert Checked(operations, {"min_throughput_share": 0.9}).status == status


@pytest.mark.parametrize(("failed_hz", "status"), [(10, "missed"), (1 / 3, "unknown")])
def test_a_silence_between_two_failures_proves_no_outage(failed_hz, status):
    operations = [*send(1, 4, 10), *send(4, 7, failed_hz, "fail"), op(7, "fail"), *send(7.1, 9, 10)]
    assert Checked(operations, {"max_outage_s": 2}).status == status


@pytest.mark.parametrize(("limit_s", "status"), [(7.9, "met"), (8, "unknown"), (9, "unknown")])
def test_a_limit_on_outages_must_be_shorter_than_the_load(limit_s, status):
    assert Checked(send(1, 9, 10), {"max_outage_s": limit_s}).status == status
