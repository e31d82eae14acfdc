"""A run names the known findings that explain its anomalies, and how to avoid them."""

from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.core.evidence import VERSION_FACT, Evidence, Log
from splitbrain.core.journal import FaultEvent, FaultState
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.verdict import Anomaly, Failure, Status, Verdict
from splitbrain.engine.findings.explained import how_to_avoid, match_known_findings
from splitbrain.engine.report.exports.as_json import result_as_json
from splitbrain.engine.report.page.document import page

PLAN = Plan(system="hazelcast", workload="register", node_count=3)
STALE, LOST = Failure("linearizable", "stale-read"), Failure("linearizable", "lost-write")
NODES = ("n1", "n2", "n3", "n4", "n5")


def hit(kind, nodes=NODES, at_ns=10, **more):
    """Return the events of a fault that lasts for 5 ns."""
    common = {"fault": f"{kind}-{at_ns}", "kind": kind, "resolved": {"nodes": [*nodes]}, **more}
    states = ((FaultState.ACTIVE, at_ns), (FaultState.HEALED, at_ns + 5))
    return tuple((ns, FaultEvent(state=state, time_ns=ns, **common)) for state, ns in states)


def logged(text, nodes=("n1",), version=""):
    logs = tuple(Log(node=node, daemon="server", text=text) for node in nodes)
    return Evidence(logs=logs, facts={VERSION_FACT: version})


def finding_of(failure, plan, faults, evidence, /, **proof):
    """faults: events, or a set of kinds that hit all nodes."""
    events = sum(map(hit, faults), ()) if isinstance(faults, set) else faults
    anomaly = Anomaly(name=failure.anomaly, explanation="so", **proof)
    verdicts = {failure.checker: Verdict(status=Status.INVALID, anomalies=(anomaly,))}
    found = match_known_findings(plan, verdicts, replace(evidence, faults=events))
    return found[0].name if found else None


EVIDENCE, FAILOVER = Evidence(faults=hit("partition")), logged("* MASTER MODE enabled")


def verdicts_with(*names):
    anomalies = tuple(Anomaly(name=name, explanation="so") for name in names)
    return {"linearizable": Verdict(status=Status.INVALID, anomalies=anomalies)}


def test_page_and_json_name_the_finding_for_the_anomalies_that_it_explains():
    verdicts = verdicts_with("stale-read", "thin-air-read")
    result = RunResult(
        label="hazelcast register",
        path=Path("run"),
        status=Status.INVALID,
        verdicts=verdicts,
        evidence=EVIDENCE,
        plan=PLAN,
        known_findings=match_known_findings(PLAN, verdicts, EVIDENCE),
    )
    (found,) = result_as_json(result)["known_findings"]
    assert (found["name"], found["avoided"]) == ("hazelcast-lost-writes", "with --option cp=true")
    assert [*found["failures"]] == ["linearizable: stale-read"]
    assert "hazelcast-lost-writes (stale-read), documented behaviour: both" in page(result)
    assert "it does not happen with --option cp=true" in page(result)


def test_nothing_is_known_with_the_setting_or_without_faults():
    verdicts = verdicts_with("stale-read")
    assert not match_known_findings(replace(PLAN, options={"cp": True}), verdicts, EVIDENCE)
    assert not match_known_findings(PLAN, verdicts, Evidence())
    assert not match_known_findings(replace(PLAN, system="raft"), verdicts, EVIDENCE)


@pytest.mark.parametrize(
    ("name", "avoided"),
    [
        ("patroni-lost-writes", "with --option synchronous=true"),
        ("kafka-acks-1", "without --option acks=1"),
        ("kafka-power-cut", "with --option flush_messages=1"),
        ("redis-lost-writes", None),  # its control has no faults
        ("galera-lost-updates", None),  # the control has one node
        ("postgres-serializable", None),  # the control is checked for less
    ],
)
def test_the_setting_is_that_of_a_control_under_the_same_faults(name, avoided):
    (finding,) = (item for item in catalog.findings() if item.name == name)
    assert how_to_avoid(finding) == avoided


@pytest.mark.parametrize(
    ("workload", "failure", "options", "faults", "name"),
    [
        ("set", Failure("set", "lost-element"), {}, {"partition"}, "redis-lost-writes"),
        ("set", Failure("set", "lost-element"), {}, set(), None),
        ("register", LOST, {}, {"partition"}, "redis-stale-reads"),
        ("queue", Failure("queue", "lost-message"), {}, {"pause"}, "redis-lost-writes"),
        ("queue", Failure("queue", "reordered-delivery"), {}, {"kill"}, "redis-lost-writes"),
        ("set", Failure("logs", "crash-in-log"), {}, {"partition"}, None),
    ],
)
def test_findings_explain_failures_with_their_faults(workload, failure, options, faults, name):
    plan = Plan(system="redis", workload=workload, options=options)
    assert finding_of(failure, plan, faults, FAILOVER) == name


@pytest.mark.parametrize(
    ("version", "name"),
    [
        ("etcd 3.4.23", "etcd-pauses"),
        ("", "etcd-pauses"),
        ("etcd 3.4.42", None),
        ("etcd 3.5.0", "etcd-pauses"),
        ("etcd 3.5.28", None),
        ("etcd 3.6.8", "etcd-pauses"),
        ("etcd 3.6.10", None),
        ("etcd 3.4.19", None),
        ("etcd 3.10.0", None),
    ],
)
def test_findings_do_not_explain_failures_of_repaired_releases(version, name):
    plan = Plan(system="etcd", workload="register")
    assert finding_of(STALE, plan, {"pause"}, Evidence(facts={VERSION_FACT: version})) == name


@pytest.mark.parametrize(
    ("system", "version", "is_known"),
    [
        ("postgres", "PostgreSQL 18.3", False),
        ("postgres", "PostgreSQL 18.4", True),
        ("postgres", "PostgreSQL 18.10", True),
        ("patroni", "Patroni 4.1.5, PostgreSQL 15.18", False),
        ("patroni", "Patroni 4.1.5, PostgreSQL 18.6", True),
    ],
)
def test_findings_do_not_explain_failures_of_releases_before_the_defect(system, version, is_known):
    text = "PANIC:  could not write file\nPostgreSQL is still starting up"
    logs = (Log(node="n1", daemon=system, text=text),)
    evidence = Evidence(facts={VERSION_FACT: version}, logs=logs)
    plan = Plan(system=system, workload="set")
    name = finding_of(Failure("recovery", "no-recovery"), plan, {"disk"}, evidence)
    assert name == (f"{system}-stuck-in-recovery" if is_known else None)


def test_findings_explain_only_failures_whose_cause_was_logged():
    plan = Plan(system="redis", workload="set")
    assert finding_of(Failure("set", "lost-element"), plan, {"partition"}, Evidence()) is None


@pytest.mark.parametrize(
    ("system", "option", "fault"),
    [("patroni", "synchronous", "partition"), ("nats", "sync_always", "power")],
)
def test_findings_do_not_explain_failures_with_the_options_of_their_control(system, option, fault):
    plan, lost = Plan(system=system, workload="set"), Failure("set", "lost-element")
    assert finding_of(lost, plan, {fault}, Evidence()) is not None
    assert finding_of(lost, replace(plan, options={option: True}), {fault}, Evidence()) is None


def test_duplicate_ids_of_patroni_are_known_unless_they_were_stored():
    plan = Plan(system="patroni", workload="unique-ids", options={"synchronous": True})
    stored = replace(plan, options={**plan.options, "stored_ids": True})
    twice = Failure("unique-ids", "duplicate-id")
    assert finding_of(twice, plan, {"stop"}, Evidence()) == "patroni-duplicate-ids"
    assert finding_of(twice, stored, {"stop"}, Evidence()) is None


def test_findings_explain_runs_without_the_options_that_only_make_them_likely():
    plan = Plan(system="postgres", workload="unique-ids")
    stored = replace(plan, options={"stored_ids": True})
    log = Log(node="n1", daemon="postgres", text="LOG:  automatic recovery in progress")
    twice, crashed = Failure("unique-ids", "duplicate-id"), Evidence(logs=(log,))
    assert finding_of(twice, plan, {"disk"}, crashed) == "postgres-duplicate-ids"
    assert finding_of(twice, plan, {"disk"}, Evidence()) is None
    assert finding_of(twice, stored, {"disk"}, crashed) is None


@pytest.mark.parametrize(
    ("system", "name"), [("kafka", "kafka-power-cut"), ("nats", "nats-lost-messages")]
)
def test_a_documented_loss_is_known_in_any_workload_but_only_after_a_power_cut(system, name):
    plan, lost = Plan(system=system, workload="log", node_count=1), Failure("log", "poll-skip")
    assert finding_of(lost, plan, {"file-power"}, Evidence()) == name
    assert finding_of(lost, plan, {"file-crash", "partition"}, Evidence()) is None


def test_findings_on_clusters_do_not_explain_failures_of_a_single_node():
    plan = Plan(system="redis", workload="set", node_count=1)
    assert finding_of(Failure("set", "lost-element"), plan, {"kill"}, FAILOVER) is None


def test_findings_explain_only_failures_with_their_options():
    plan = Plan(system="etcd", workload="register")
    assert finding_of(STALE, plan, {"partition"}, Evidence()) is None
    weak = replace(plan, options={"serializable": True})
    assert finding_of(STALE, weak, {"partition"}, Evidence()) == "etcd-serializable-reads"


ONE, THREE = hit("power", ["n1"]), hit("power", NODES[:3])
IN_TURN = (*ONE, *hit("power", ["n2"], 20), *hit("power", ["n3"], 30))
OWN = hit("blackout", effects={"loses-unsynced": [*NODES]})
SKIPPED = "these partitions are likely deleted already and hence can be skipped"
NO_SNAPSHOT = "No snapshot found, but there are log entries"


@pytest.mark.parametrize(
    ("system", "failure", "faults", "name"),
    [
        ("kafka", "log: lost-write", ONE, None),
        ("kafka", "log: lost-write", IN_TURN, None),
        ("kafka", "log: lost-write", THREE, "kafka-power-cut"),
        ("kafka", "log: lost-write", OWN, "kafka-power-cut"),
        ("kafka", "log: duplicate", THREE, None),
        ("kafka", "log: failed-write-observed", THREE, None),
        ("nats", "linearizable: stale-read", ONE, None),
        ("nats", "set: lost-element", ONE, None),
        ("nats", "set: lost-element", ONE + hit("pause", ["n2"]), "nats-one-outage"),
        ("nats", "set: lost-element", {"corruption"}, "nats-corruption"),
        ("nats", "linearizable: stale-read", {"corruption"}, None),
        ("nats", "queue: spurious-delivery", {"corruption"}, None),
        ("redis", "list-append: internal", {"partition"}, None),
        ("redis", "list-append: G-single-item-realtime", {"partition"}, "redis-lost-writes"),
        ("rabbitmq", "recovery: unavailable-key", {"clock"}, None),
        ("rabbitmq", "recovery: unavailable-key", {"restart"}, "rabbitmq-interrupted-declaration"),
        ("etcd", "mutex: mutual-exclusion-violation", {"clock"}, None),
    ],
)
def test_a_finding_explains_only_what_its_cause_can_do(system, failure, faults, name):
    plan = Plan(system=system, workload="log", node_count=5)
    evidence = replace(FAILOVER, facts={VERSION_FACT: "99.0.0"})
    assert finding_of(Failure(*failure.split(": ")), plan, faults, evidence) == name


def test_one_power_cut_is_enough_for_one_replica():
    plan = Plan(system="kafka", workload="log", options={"replicas": 1})
    assert finding_of(Failure("log", "lost-write"), plan, ONE, Evidence()) == "kafka-power-cut"


@pytest.mark.parametrize(
    ("version", "name"), [("4.4.0", "skipped-markers"), ("3.8.0", "power-cut")]
)
def test_a_cause_that_is_logged_comes_first(version, name):
    plan = Plan(system="kafka", workload="log", options={"transactions": True})
    evidence = logged(SKIPPED, version=version)
    assert finding_of(Failure("log", "lost-write"), plan, THREE, evidence) == f"kafka-{name}"


def test_a_fault_explains_nothing_that_came_before_it():
    read = Operation(
        process=0,
        session=0,
        f="read",
        outcome=Outcome.OK,
        invoke_index=0,
        complete_index=1,
        start_ns=40,
        end_ns=50,
    )
    assert finding_of(STALE, PLAN, hit("partition"), Evidence(), operations=(read,))
    assert not finding_of(STALE, PLAN, hit("partition", at_ns=60), Evidence(), operations=(read,))


def test_a_node_that_does_not_start_explains_only_its_own_failure():
    plan, one = Plan(system="zookeeper", workload="set", node_count=5), logged(NO_SNAPSHOT)
    down, crash = Failure("recovery", "no-recovery"), Failure("logs", "crash-in-log")
    assert not finding_of(down, plan, THREE, one)
    assert finding_of(down, plan, THREE, logged(NO_SNAPSHOT, NODES[:3]))
    gone = Failure("recovery", "daemon-down")
    assert finding_of(gone, plan, THREE, one, evidence=({"node": "n1"},))
    assert not finding_of(gone, plan, THREE, one, evidence=({"node": "n2"},))
    assert finding_of(crash, plan, THREE, one, evidence=({"node": "n1", "line": 3},))
    assert not finding_of(crash, plan, THREE, one, evidence=({"node": "n2", "line": 3},))
    assert not finding_of(crash, plan, THREE, one, evidence=({"node": "n1", "line": 900},))


@pytest.mark.parametrize(
    ("options", "version", "name"),
    [
        ({}, "10.11.19", "mariadb-repeatable-read"),
        ({"snapshot_isolation": True}, "10.11.19", None),
        ({}, "11.8.3", None),
    ],
)
def test_lost_updates_of_mariadb_are_new_under_snapshot_isolation(options, version, name):
    plan = Plan(system="galera", workload="list-append", options=options, node_count=1)
    lost = Failure("list-append", "lost-update")
    assert finding_of(lost, plan, (), logged("", version=version)) == name


@pytest.mark.parametrize(
    ("version", "is_known"),
    [("Valkey 9.1.0", True), ("Redis 7.4.1", True), ("Redis 7.2.0", False), ("Redis 8.6.0", False)],
)
def test_an_early_waitaof_is_known_in_the_releases_that_have_it(version, is_known):
    plan = Plan(system="redis", workload="set", options={"waitaof": True}, node_count=1)
    assert bool(finding_of(LOST, plan, ONE, logged("", version=version))) == is_known


@pytest.mark.thorough(after=33)
@pytest.mark.parametrize(
    "finding", [one for one in catalog.findings() if one.checker], ids=lambda one: one.name
)
def test_the_run_of_each_finding_is_explained(finding):
    plan = Plan(
        system=finding.system,
        workload=finding.workload,
        options=finding.options,
        node_count=finding.node_count,
    )
    kinds = {*finding.nemeses, *(finding.schedule.kinds if finding.schedule else ())}
    failure = Failure(finding.checker, finding.anomalies[0])
    assert finding_of(failure, plan, kinds, logged(finding.logged or "", NODES))


@pytest.mark.parametrize("checker", ["linearizable", "linearizable-writes"])
def test_two_winning_compare_and_sets_of_nats_are_known_at_its_default_level_too(checker):
    failure, plan = Failure(checker, "lost-update"), replace(PLAN, system="nats")
    old, repaired = (logged("", version=it) for it in ("NATS 2.9.10", "NATS 2.9.25"))
    assert finding_of(failure, plan, set(), old) == "nats-compare-and-set"
    assert finding_of(failure, plan, set(), repaired) is None
