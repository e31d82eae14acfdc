"""When a later anomaly of a run begins another incident: one test for each rule of the module."""

from dataclasses import replace

from failing_runs import ALL, POWER, crash, missed, outage, run
from msgspec import structs

from splitbrain.core.findings import Trigger
from splitbrain.core.journal import FaultState
from splitbrain.core.run import MatchedFinding
from splitbrain.engine.findings.accepted import AcceptedFinding
from splitbrain.engine.findings.incidents import split_into_incidents

FAILOVER = ("kill", "n2", 12, 20)
LOST = missed("lost-write", 10, 22)
WRONG_CLOCK = ("clock", "n1", 50, 60)


def divided(faults, *anomalies):
    """Return the signatures or names in each incident of a run."""
    return names(split_into_incidents(run(faults, *anomalies)))


def names(incidents):
    return [[item.signature or item.anomaly for item in one.symptoms] for one in incidents]


def test_without_evidence_all_follows_from_the_first_anomaly():
    result = run([FAILOVER, WRONG_CLOCK], missed("stale-read", 52, 55), outage(58), LOST)
    [incident] = split_into_incidents(result)
    assert names([incident]) == [["lost-write", "stale-read", "no-recovery"]]
    assert (incident.triggers, incident.explanation) == ((Trigger.OUTAGE,), LOST.explanation)


def test_an_incident_quotes_its_worst_anomaly_and_has_the_triggers_of_its_first():
    later = missed("lost-write", 52, 55)
    [incident] = split_into_incidents(
        run([FAILOVER, WRONG_CLOCK], missed("stale-read", 10, 22), later)
    )
    assert (incident.triggers, incident.explanation) == ((Trigger.OUTAGE,), later.explanation)


def test_a_crash_with_another_signature_begins_an_incident():
    assert divided(POWER, crash("a", 21), crash("b", 22)) == [["a"], ["b"]]
    down = replace(outage(22), signature="a")
    assert divided([*POWER, WRONG_CLOCK], crash("a", 55), down) == [["a", "a"]]


def test_a_crash_with_another_trigger_begins_an_incident():
    assert divided([FAILOVER, WRONG_CLOCK], LOST, crash("a", 21)) == [["lost-write", "a"]]
    assert divided([FAILOVER, WRONG_CLOCK], LOST, crash("a", 55)) == [["lost-write"], ["a"]]


def test_a_stale_read_does_not_explain_a_crash_but_wrong_state_does():
    assert divided(POWER, missed("stale-read", 10, 22), crash("a", 21)) == [["stale-read"], ["a"]]
    assert len(divided(POWER, missed("future-read", 10, 22), crash("a", 21))) == 1


def test_an_outage_belongs_to_a_crash_whatever_their_triggers():
    faults = [FAILOVER, WRONG_CLOCK]
    assert divided(faults, LOST, crash("a", 55), outage(21)) == [
        ["lost-write"],
        ["a", "no-recovery"],
    ]


def test_damage_after_an_anomaly_begins_an_incident():
    cut = ("power", ALL, 52, 60)
    assert divided([FAILOVER, cut], LOST, missed("lost-element", 50, 70)) == [
        ["lost-write"],
        ["lost-element"],
    ]
    assert len(divided([*POWER, cut], LOST, missed("lost-element", 50, 70))) == 1


def test_a_delay_throughout_does_not_make_a_crash_follow_from_a_loss():
    faults = [POWER[0], FAILOVER, WRONG_CLOCK]
    assert divided(faults, LOST, crash("a", 55)) == [["lost-write"], ["a"]]


def test_a_read_on_an_isolated_node_is_an_incident_of_its_own():
    cut_off, isolated = ("partition", "n1", 40, 60), missed("stale-read", 45, 50)
    assert divided([FAILOVER, cut_off], LOST, isolated) == [["lost-write"], ["stale-read"]]
    assert divided([cut_off], isolated, outage(55)) == [["stale-read"], ["no-recovery"]]
    assert len(divided([cut_off], isolated, missed("nonlinearizable", 45, 52))) == 1


def test_what_went_wrong_inside_the_nodes_may_have_led_to_an_isolated_read():
    inside = replace(missed("two-leaders", 0, 0), operations=())
    assert len(divided([("partition", "n1", 40, 60)], missed("stale-read", 45, 50), inside)) == 1


def test_an_accepted_finding_that_explains_one_of_two_anomalies_divides_them():
    accepted = AcceptedFinding(
        name="it",
        reason="issue 7",
        system="mydb.py",
        anomalies=("linearizable: thin-air-read",),
        triggers=(Trigger.POWER_CUT,),
    )
    result = run(POWER, LOST, missed("thin-air-read", 10, 30))
    assert len(split_into_incidents(result)) == 1
    incidents = split_into_incidents(result, [accepted.as_known_finding()])
    assert [(one.known_as, one.accepted) for one in incidents] == [(None, None), ("it", "issue 7")]


def test_a_known_finding_that_explains_one_of_two_anomalies_divides_them():
    known = MatchedFinding(
        name="it",
        failures=("linearizable: lost-write",),
        claim="",
        source="",
        avoided=None,
        repaired_in=(),
    )
    result = replace(run(POWER, LOST, missed("stale-read", 10, 30)), known_findings=(known,))
    assert [(one.known_as, one.accepted) for one in split_into_incidents(result)] == [
        ("it", None),
        (None, None),
    ]


def test_a_crash_does_not_explain_wrong_answers_with_another_trigger():
    later = missed("lost-write", 52, 55)
    own = replace(missed("thin-air-read", 10, 22), signature="a")
    assert divided([FAILOVER, WRONG_CLOCK], own, later) == [["a"], ["lost-write"]]


def test_a_node_is_not_away_while_its_trap_only_waits():
    second = 10**9
    stale = missed("stale-read", 3 * second, 12 * second)
    crashed = run([("file-crash", "n1", 9 * second, 10 * second)], stale)
    active, healed = (event for _, event in crashed.evidence.faults)
    was_set = structs.replace(active, state=FaultState.INJECTING, time_ns=second)
    fired = structs.replace(active, proof={"held": {"n1": {"call": "write", "file": "wal"}}})
    evidence = replace(crashed.evidence, faults=tuple(enumerate((was_set, fired, healed))))
    [incident] = split_into_incidents(replace(crashed, evidence=evidence))
    assert incident.triggers == split_into_incidents(crashed)[0].triggers
    assert Trigger.LAGGING_NODE not in incident.triggers


def test_a_finding_that_was_accepted_when_all_transactions_were_writes_still_matches():
    stale = missed("stale-read", 45, 50)
    write, read = stale.operations
    stale = replace(stale, operations=(write, replace(read, f="txn", argument=[["r", 1, None]])))
    accepted = AcceptedFinding(
        name="it",
        reason="issue 7",
        system="mydb.py",
        anomalies=("linearizable: stale-read",),
        triggers=(Trigger.OUTAGE,),
    )

    result = run([("partition", "n1", 40, 60)], stale)
    [incident] = split_into_incidents(result, [accepted.as_known_finding()])
    assert (incident.triggers, incident.accepted) == ((Trigger.ISOLATED_READ,), "issue 7")
