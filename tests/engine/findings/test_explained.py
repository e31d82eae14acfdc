"""Each condition for a known finding to explain a failure, with a catalogue of one finding."""

from dataclasses import replace

import pytest
from timed_runs import NODES, fault, op, timed_run

from splitbrain import catalog
from splitbrain.core.bug import Cause, KnownFinding
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Log
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Anomaly, invalid
from splitbrain.engine.findings.explained import how_to_avoid, match_known_findings
from splitbrain.system_under_test.databases.shared.known_finding import known_finding

FINDING = KnownFinding(
    name="known",
    system="raft",
    workload="register",
    summary="",
    source="",
    checker="linearizable",
    anomalies=("stale-read", "lost-write"),
    nemeses=("kill",),
)
CONTROL = replace(FINDING, name="control", checker=None, anomalies=(), options={"safe": True})
PLAN = Plan(system="raft", workload="register", node_count=3)
KILL = fault("kill", 1, 2)


def use_findings(monkeypatch, *findings):
    def select(system):
        return tuple(finding for finding in findings if finding.system == system)

    monkeypatch.setattr(catalog, "findings", select)


@pytest.fixture
def explains(monkeypatch):
    def judge(finding, faults=(KILL,), plan=PLAN, *, others=(), logs=(), read_s=50, **anomaly):
        use_findings(monkeypatch, finding, *others)
        run = timed_run([op(read_s, took_s=1)], faults, logs=logs)
        fields = {"name": "stale-read", "operations": tuple(run.history), **anomaly}
        verdicts = {"linearizable": invalid([Anomaly(explanation="", **fields)])}
        return [one.name for one in match_known_findings(plan, verdicts, run)] == [finding.name]

    return judge


def test_a_fault_must_begin_before_a_read_ends_but_may_lose_a_write_at_any_time(explains):
    assert [explains(FINDING, [fault("kill", at, 60)]) for at in (50, 51, 52)] == [
        True,
        True,
        False,
    ]
    assert explains(FINDING, [fault("kill", 52, 60)], name="lost-write")


def test_its_anomalies_count_in_its_own_workload_and_its_consequences_in_any(explains):
    other = replace(PLAN, workload="set")
    assert not explains(FINDING, plan=other)
    assert not explains(FINDING, name="thin-air-read")
    assert explains(replace(FINDING, consequences=("stale-read",)), plan=other)
    assert not explains(replace(FINDING, consequences=("set: stale-read",)), plan=other)
    assert not explains(replace(FINDING, system="etcd"))


@pytest.mark.parametrize(
    ("target", "finding_nodes", "hit", "expected"),
    [("all", 3, 3, True), ("all", 3, 2, False), ("one", 3, 1, True), ("all", 1, 1, True)],
)
def test_a_finding_whose_fault_hits_a_whole_cluster_needs_that(
    explains, target, finding_nodes, hit, expected
):
    schedule = Schedule((Fault(id="a", kind="kill", start=At(1.0), target=target),))
    finding = replace(FINDING, nemeses=(), schedule=schedule, node_count=finding_nodes)
    assert explains(finding, [fault("kill", 1, 2, NODES[:hit])]) == expected


@pytest.mark.parametrize(
    ("second_s", "expected"), [(12, True), (20, True), (21, False), (1, False)]
)
def test_faults_on_several_nodes_must_be_at_the_same_time(explains, second_s, expected):
    finding = replace(FINDING, caused_by=(Cause((Effect.ENDS_PROCESS,), 2),))
    faults = [fault("kill", 10, 20), fault("kill", second_s, second_s + 1, ["n2"])]
    assert explains(finding, faults) == expected


@pytest.mark.parametrize(
    ("replicas", "hit", "expected"),
    [(1, 1, True), (1, 2, True), (0, 1, False), ("1", 1, False), (3, 2, False), (5, 3, True)],
)
def test_an_option_may_set_how_many_nodes_a_cause_needs(explains, replicas, hit, expected):
    finding = replace(FINDING, caused_by=(Cause((Effect.ENDS_PROCESS,), 2, "replicas"),))
    plan = replace(PLAN, options={"replicas": replicas})
    assert explains(finding, [fault("kill", 1, 2, NODES[:hit])], plan) == expected


@pytest.mark.parametrize(
    ("found_as", "nature", "expected"),
    [
        ("set: lost-element", "documented", True),
        ("set: lost-element", "defect", False),
        ("set: stale-read", "documented", False),
    ],
)
def test_a_documented_loss_explains_losses_in_other_workloads(explains, found_as, nature, expected):
    settings = {"system": "raft", "source": "", "nemeses": ("kill",), "nature": nature}
    finding = known_finding("known", "", "set", found_as, **settings)
    assert explains(finding, name="lost-write") == expected
    assert not explains(finding, name="thin-air-read")


def test_a_single_node_has_no_failover_but_has_a_disk(explains):
    single = replace(PLAN, node_count=1)
    assert not explains(FINDING, plan=single)
    assert explains(FINDING, plan=replace(PLAN, node_count=2))
    assert not explains(replace(FINDING, node_count=2), plan=single)
    assert explains(replace(FINDING, node_count=1), plan=single)
    power = replace(FINDING, nemeses=("power",))
    assert explains(power, [fault("power", 1, 2)], single)
    assert not explains(power, [KILL])


@pytest.mark.parametrize(
    ("control", "is_prevented"),
    [
        (CONTROL, True),
        (replace(CONTROL, node_count=5), True),
        (replace(CONTROL, node_count=1), False),
        (replace(CONTROL, workload="set"), False),
        (replace(CONTROL, workload="bank"), False),
        (replace(CONTROL, checker="set"), False),
        (replace(CONTROL, options={}), False),
    ],
)
def test_only_a_control_of_the_same_test_prevents_a_finding(explains, control, is_prevented):
    safe = replace(PLAN, options={"safe": True})
    assert explains(FINDING, plan=safe, others=[control]) != is_prevented


def test_advice_comes_from_a_control_with_the_same_nodes_and_at_least_its_faults(monkeypatch):
    finding = replace(FINDING, options={"acks": 1, "fast": True, "b": 2}, helping_options=("fast",))

    def advice(**changes):
        control = replace(CONTROL, options={"safe": True, "b": 2}, **changes)
        use_findings(monkeypatch, finding, control)
        return how_to_avoid(finding)

    expected = "with --option safe=true and without --option acks=1"
    assert advice() == advice(nemeses=("kill", "pause")) == expected
    for change in ({"node_count": 1}, {"node_count": 5}, {"nemeses": ()}, {"workload": "set"}):
        assert advice(**change) is None


@pytest.mark.parametrize(
    ("line", "expected"), [(100, False), (101, True), (201, True), (301, True), (302, False)]
)
def test_a_crash_must_be_within_a_hundred_lines_of_its_logged_cause(explains, line, expected):
    logs = (Log(node="n1", daemon="db", text="", whole=["a\n" * 150, "a\n" * 50 + "cause\n"]),)
    where = ({"node": "n1", "line": line},)
    assert explains(replace(FINDING, logged="cause"), logs=logs, evidence=where) == expected


@pytest.mark.parametrize(
    ("stops_node", "logging", "of", "expected"),
    [
        (False, 0, 3, False),
        (False, 1, 3, True),
        (False, 2, 3, True),
        (True, 1, 3, False),
        (True, 2, 4, True),
        (True, 2, 5, False),
        (True, 3, 3, True),
    ],
)
def test_nodes_that_do_not_start_explain_an_outage_if_no_majority_is_left(
    explains, stops_node, logging, of, expected
):
    finding = replace(FINDING, logged="cause", stops_node=stops_node)
    logs = tuple(Log(node=node, daemon="db", text="cause") for node in NODES[:logging])
    assert explains(finding, plan=replace(PLAN, node_count=of), logs=logs) == expected
