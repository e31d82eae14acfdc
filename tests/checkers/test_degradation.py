"""`stats` warns of a service that stays slow, or that one slow node stops, but not of noise."""

import pytest
from timed_runs import NODES, fault, ns, op, promised_wipe, timed_run

from splitbrain import Stats
from splitbrain.analysis.controller_pause import overload_note, pause_note
from splitbrain.core.quorum import QUORUM

CUT = [fault("partition", 2, 3)]
OVERLOAD = [overload_note(ns(2), ns(10))]


def send(from_s, until_s, hz=30, outcome="ok", took_s=0.01, f="write"):
    count = round((until_s - from_s) * hz)
    return [op(from_s + tick / hz, outcome, took_s=took_s, f=f) for tick in range(count)]


def find_warnings(operations, faults, notes=(), tolerates=1):
    facts = {"recovery_bound_s": 4, QUORUM: {"limits": [{"nodes": NODES, "most": tolerates}]}}
    evidence = timed_run([*send(0, 2), *operations], faults, {"main": 0, "heal": 10}, notes, facts)
    records = Stats().check(evidence).rules
    return [
        item.text for item in records if item.rule in ("lasting-degradation", "slow-node-outage")
    ]


def slow_down(*nodes):
    return fault("disk", 2, 9, nodes, effects={"slows-disk": list(nodes)})


def test_a_service_that_stays_slow_is_reported_with_its_figures():
    (text,) = find_warnings(send(3, 10, hz=5, took_s=0.55), CUT)
    assert "4 s after partition-2 was healed" in text
    assert "5.0 operations a second succeeded instead of 30" in text
    assert "median write took 550 ms instead of 10.0" in text


def test_a_service_that_goes_on_refusing_most_requests_is_reported():
    assert find_warnings([*send(3, 10, hz=3), *send(3, 10, hz=27, outcome="fail")], CUT)


def test_new_overload_needs_a_larger_difference():
    assert find_warnings(send(3, 10, took_s=0.06), CUT, [overload_note(0, ns(10))])
    assert find_warnings(send(3, 10, took_s=0.06), CUT)
    assert not find_warnings(send(3, 10, took_s=0.06), CUT, OVERLOAD)
    assert find_warnings(send(3, 10, took_s=0.5), CUT, OVERLOAD)


@pytest.mark.parametrize(
    "operations",
    [
        pytest.param([*send(3, 9, hz=5, took_s=0.55), *send(9, 10)], id="not lasting"),
        pytest.param(send(3, 10, hz=3), id="less load"),
        pytest.param(send(3, 10, took_s=0.03), id="a little slower"),
        pytest.param([*send(0, 2, f="read"), *send(3, 10, took_s=0.08, f="read")], id="more data"),
    ],
)
def test_other_changes_are_no_degradation(operations):
    assert not find_warnings(operations, CUT)


def test_the_recovery_bound_begins_anew_with_each_fault():
    assert not find_warnings(send(3, 10, hz=5, took_s=0.55), [*CUT, fault("kill", 4, 5)])


def test_one_slow_node_that_stops_writes_is_reported_only_if_nothing_else_explains_it():
    stuck = [*send(2, 9, hz=1, outcome="info", took_s=1), *send(2, 10, hz=5, f="read")]
    (text,) = find_warnings(stuck, [slow_down("n1")])
    assert text.endswith("no write succeeded for 7.0 s while disk-2 slowed only n1")

    assert not find_warnings([*stuck, op(5, f="write"), op(7, f="write")], [slow_down("n1")])
    assert not find_warnings(stuck, [slow_down("n1", "n2")])
    assert not find_warnings(stuck, [slow_down("n1")], tolerates=0)
    assert not find_warnings(stuck, [slow_down("n1")], OVERLOAD)
    assert not find_warnings(stuck, [slow_down("n1")], [pause_note(ns(2), ns(9))])
    for other in (fault("kill", 1, 1.5), fault("kill", 3, 9), fault("wipe", 0.1, 0.2)):
        assert not find_warnings(stuck, [slow_down("n1"), other])


@pytest.mark.parametrize(("unsettled", "count"), [(None, 1), ("n2 is behind", 0)])
def test_a_wiped_node_can_stand_in_for_a_slow_one_once_it_has_caught_up(unsettled, count):
    stuck = [*send(2, 9, hz=1, outcome="info", took_s=1), *send(2, 10, hz=5, f="read")]
    faults = [promised_wipe(0.1, 0.2, "n2", unsettled), slow_down("n1")]
    assert len(find_warnings(stuck, faults)) == count


@pytest.mark.thorough
@pytest.mark.parametrize("good_s", [7, 8, 9])
def test_one_good_part_anywhere_in_the_calm_period_shows_that_the_service_can_do_it(good_s):
    def refuse(from_s, until_s):
        return [*send(from_s, until_s, hz=3), *send(from_s, until_s, hz=27, outcome="fail")]

    good = send(good_s, good_s + 1)
    assert not find_warnings([*refuse(3, good_s), *good, *refuse(good_s + 1, 10)], CUT)


def test_a_total_outage_is_left_to_the_checker_of_recovery():
    assert not find_warnings(send(3, 10, outcome="fail"), CUT)


def test_a_drop_is_the_systems_only_if_it_hindered_half_of_the_missing_operations():
    for failed_hz, is_reported in [(12, False), (15, True)]:
        operations = [*send(3, 10, hz=3), *send(3, 10, hz=failed_hz, outcome="fail")]
        assert bool(find_warnings(operations, CUT)) == is_reported


def test_a_slow_node_is_blamed_only_if_clients_kept_trying():
    reads = send(2, 10, hz=5, f="read")
    assert not find_warnings([*reads, op(3, "info", f="write", took_s=1)], [slow_down("n1")])
