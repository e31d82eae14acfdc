from dataclasses import replace

import msgspec
import pytest

from splitbrain.checkers.every_run.faults import Faults, missed_faults
from splitbrain.core.evidence import Evidence, ExpectedEvidence
from splitbrain.core.fault import NO_PROOF
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.journal import FaultEvent, Phase
from splitbrain.core.verdict import Status

S = 1_000_000_000


def life(fault, kind, *states, start=10, resolved=None, error=None):
    return [
        FaultEvent(
            fault=fault, kind=kind, state=state, time_ns=(start + number) * S,
            resolved=resolved if state == "injecting" else None,
            error=error if state in ("missed", "healing") else None,
        )
        for number, state in enumerate(states)
    ]  # fmt: skip


def check(*lives, kinds=(), of_package=()):
    events = [event for item in lives for event in item]
    phases = ((0, Phase(name="main", time_ns=5 * S)),)
    return Faults(kinds, of_package).check(
        Evidence(faults=tuple(enumerate(events, 1)), phases=phases)
    )


FINE = ("planned", "injecting", "active", "healing", "healed")
WHERE = {"nodes": ["n1", "n2"], "detail": {"shape": "halves"}}


def test_healed_faults_only_give_statistics():
    verdict = check(life("p-1", "partition", *FINE, resolved=WHERE), kinds=["partition"])
    assert (verdict.status, verdict.judges, verdict.reasons) == (Status.VALID, False, ())
    assert verdict.stats["kinds"] == {
        "partition": {"planned": 1, "active": 1, "missed": 0, "healed": 1}
    }
    assert verdict.stats["faults"] == [
        {"id": "p-1", "kind": "partition", "nodes": ["n1", "n2"], "shape": "halves",
         "start_s": 7.0, "end_s": 9.0, "missed": None, "unproved": None}
    ]  # fmt: skip


def test_kind_of_fault_that_never_took_effect_makes_the_run_unknown():
    missed = life("k-1", "kill", "planned", "missed", error="nobody leads")
    verdict = check(life("p-1", "partition", *FINE), missed, kinds=["partition", "clock"])
    assert (verdict.status, verdict.judges) == (Status.UNKNOWN, True)
    assert verdict.reasons == (
        "no fault of the kind 'clock' ever took hold",
        "no fault of the kind 'kill' ever took hold",
        "k-1 was missed: nobody leads",
    )


@pytest.mark.parametrize(
    ("at", "status"), [("store.go:9", Status.UNKNOWN), ("*", Status.VALID), (["*"], Status.VALID)]
)
def test_a_missed_place_makes_the_run_unknown_though_another_pause_took_hold(at, status):
    resolved = {**WHERE, "fault": {"params": {"at": at}}}
    gone = life("t-2", "thread-pause", "injecting", "missed", "healed", resolved=resolved)
    assert check(life("t-1", "thread-pause", *FINE), gone).status is status


def test_a_branch_that_was_not_reached_harms_nothing():
    verdict = check(life("rare", "branch", "planned", "missed", error="its condition did not hold"))
    assert verdict.status is Status.VALID
    assert verdict.reasons == ("rare was missed: its condition did not hold",)


def test_one_kind_of_a_package_is_enough():
    missed = life("k-1", "kill", "planned", "missed", error="nobody leads")
    package = ["kill", "partition", "pause"]
    verdict = check(life("p-1", "partition", *FINE), missed, of_package=package)
    assert (verdict.status, verdict.judges) == (Status.VALID, False)
    assert verdict.reasons == ("k-1 was missed: nobody leads",)
    verdict = check(missed, of_package=package)
    assert verdict.status is Status.UNKNOWN
    assert verdict.reasons[0] == "no fault ever took hold of the kinds kill, partition, pause"
    verdict = check(missed, kinds=["kill"], of_package=["partition"])
    assert len(verdict.reasons) == 3


def test_unproved_fault_is_reported_without_changing_the_result():
    events = life("own-1", "own", *FINE)
    events[2] = msgspec.structs.replace(events[2], proof=NO_PROOF)
    verdict = check(events, kinds=["own"])
    assert (verdict.status, verdict.judges) == (Status.VALID, False)
    assert verdict.reasons == ("own-1 took hold, unproved: its inject gave no proof",)
    assert verdict.stats["faults"][0]["unproved"] == "its inject gave no proof"


@pytest.mark.parametrize("state", ["active", "healed"])
def test_a_fault_that_the_system_got_around_makes_the_run_unknown(state):
    events, proof = life("p-1", "partition", *FINE), {"n1": {"unproved": "why", "bypassed": True}}
    events[FINE.index(state)] = msgspec.structs.replace(events[FINE.index(state)], proof=proof)
    verdict = check(events)
    assert verdict.status == Status.UNKNOWN
    assert verdict.reasons == ("p-1 did not hit the system: n1: why",)
    assert verdict.stats["faults"][0]["unproved"] == "n1: why"


def test_single_missed_fault_is_reported_without_changing_the_result():
    missed = life("k-2", "kill", "planned", "injecting", "healing", "healed", "missed", error="no")
    verdict = check(life("k-1", "kill", *FINE), missed)
    assert (verdict.status, verdict.judges) == (Status.VALID, False)
    assert verdict.reasons == ("k-2 was missed: no",)
    assert verdict.stats["faults"][1]["end_s"] is None


def test_unhealed_fault_makes_the_run_unknown():
    verdict = check(life("k-1", "kill", "planned", "injecting", "active", "healing", error="dead"))
    assert verdict.status is Status.UNKNOWN
    assert verdict.reasons == ("k-1 was not healed: dead",)


@pytest.mark.parametrize(
    "states",
    [("injecting",), ("injecting", "missed"), ("injecting", "active"), (*FINE, "healing")],
)
def test_fault_that_is_starting_or_healing_is_not_healed(states):
    held = life("k-0", "kill", *FINE)
    verdict = check(held, life("k-1", "kill", "planned", *states))
    assert verdict.status is Status.UNKNOWN
    assert any(reason.startswith("k-1 was not healed") for reason in verdict.reasons)


def test_expired_lease_is_named_before_the_faults_that_could_then_not_be_healed():
    unhealed = life("k-1", "kill", "planned", "injecting", "active", "healing", error="dead")
    cause, consequence = check(unhealed, life("lease-n1", "lease", "expired")).reasons
    assert "the lease ran out" in cause
    assert "was not healed" in consequence


def test_expired_lease_makes_the_run_unknown():
    verdict = check(life("k-1", "kill", *FINE), life("lease-n1", "lease", "expired"))
    assert verdict.status is Status.UNKNOWN
    assert "lease-n1: the lease ran out" in verdict.reasons[0]
    assert list(verdict.stats["kinds"]) == ["kill"]


def test_no_faults_at_all():
    assert not check().judges
    assert check(kinds=["kill"]).status is Status.UNKNOWN
    parameters = {
        "kinds": ["kill"],
        "of_package": ["pause", "power"],
        "enough": 3,
        "written": True,
        "steps": ["upgrade-1"],
    }
    assert Faults(**parameters).parameters() == parameters


def planned(number, missed):
    """Return the journal of some faults, the first few of which were missed."""
    steps = []
    for at in range(number):
        states = ["planned", "missed"] if at < missed else ["planned", "active", "healed"]
        steps += [FaultEvent(fault=f"p-{at}", kind="kill", state=s, time_ns=0) for s in states]
    return tuple(enumerate(steps))


@pytest.mark.parametrize(("missed", "status"), [(11, Status.VALID), (12, Status.UNKNOWN)])
def test_missed_faults_do_not_matter_if_enough_took_hold(missed, status):
    evidence = Evidence(faults=planned(14, missed), expected=ExpectedEvidence())
    assert Faults(enough=3).check(evidence).status is status


@pytest.mark.parametrize(
    ("number", "missed", "status"),
    [
        (14, 11, Status.UNKNOWN),
        (200, 101, Status.UNKNOWN),
        (200, 86, Status.VALID),
        (3, 2, Status.VALID),  # which happens on a busy machine
        (12, 1, Status.VALID),
        (5, 3, Status.UNKNOWN),
    ],
)
def test_run_that_missed_most_faults_is_unknown(number, missed, status):
    evidence = Evidence(faults=planned(number, missed), expected=ExpectedEvidence())
    assert Faults().check(replace(evidence, expected=None)).valid  # of an earlier release
    verdict = Faults().check(evidence)
    assert verdict.status is status, verdict.reasons[:2]
    if status is Status.UNKNOWN:
        assert verdict.reasons[0] == f"{missed} of {number} planned faults were missed"
    warned = missed_faults(fault_lives(planned(number, missed)))
    assert (warned is None) is (missed == 1)


@pytest.mark.parametrize(
    ("number", "missed", "status", "rules"),
    [
        (3, 0, Status.VALID, []),
        (2, 1, Status.VALID, ["partial-schedule"]),
        (3, 2, Status.UNKNOWN, ["missed-schedule"]),
        (5, 3, Status.UNKNOWN, ["missed-schedule"]),
    ],
)
def test_no_missed_fault_of_a_written_schedule_goes_unnoticed(number, missed, status, rules):
    evidence = Evidence(faults=planned(number, missed), expected=ExpectedEvidence())
    verdict = Faults(written=True).check(evidence)
    assert verdict.status is status
    assert [record.rule for record in verdict.rules] == rules


@pytest.mark.parametrize(
    "reason", ["the run ended before it was due", "nobody leads, and the run ended meanwhile"]
)
def test_a_written_schedule_must_not_outlast_the_load(reason):
    events = [*life("up", "stop", *FINE), *life("back", "stop", "planned", "missed", error=reason)]
    evidence = Evidence(faults=tuple(enumerate(events)))
    assert Faults().check(evidence).valid

    verdict = Faults(written=True).check(evidence)
    assert verdict.status is Status.UNKNOWN
    assert verdict.reasons[0] == "the load ended before the schedule did: back never took hold"


@pytest.mark.parametrize(
    ("duration_s", "warnings"), [(None, ()), (2, ()), (3, ("a was healed after 1.0 s of its 3 s",))]
)
def test_a_written_fault_that_was_healed_early_gets_a_warning(duration_s, warnings):
    events = life("a", "stop", *FINE, resolved={"fault": {"duration_s": duration_s}})
    verdict = Faults(written=True).check(Evidence(faults=tuple(enumerate(events))))
    assert verdict.valid
    assert verdict.warnings == warnings


def counted(fault, kind, met, *, spared=(), effects=None):
    """Return the events of a fault whose healing has this count."""
    *events, healed = life(fault, kind, *FINE, resolved=WHERE)
    reach = {"met": met, "counted": "packet", "spared": [*spared]}
    return [*events, msgspec.structs.replace(healed, proof={"reach": reach}, effects=effects)]


def judge_reach(*lives, facts=(), **parameters):
    events = [event for item in lives for event in item]
    verdict = Faults(**parameters).check(
        Evidence(faults=tuple(enumerate(events, 1)), facts=dict(facts))
    )
    return verdict.status, [applied.rule for applied in verdict.rules]


UNMET = counted("p-1", "partition", 0)
KILL = life("k-1", "kill", *FINE, resolved=WHERE)
SILENT = (Status.VALID, [])
WARNED = (Status.VALID, ["partial-schedule"])
UNTESTED = (Status.UNKNOWN, ["unmet-faults"])


@pytest.mark.parametrize(
    ("lives", "parameters", "expected"),
    [
        ([UNMET], {"kinds": ["partition"]}, UNTESTED),
        ([UNMET, KILL], {"kinds": ["partition", "kill"]}, WARNED),
        ([UNMET], {"written": True}, UNTESTED),
        ([UNMET, KILL], {"written": True}, WARNED),
        ([UNMET], {"kinds": ["partition"], "facts": {"may_avoid_faults": True}}, WARNED),
        ([UNMET], {"kinds": ["partition"], "facts": {"transcript": {}}}, UNTESTED),
        ([UNMET], {"of_package": ["partition", "kill"]}, UNTESTED),
        ([counted("c-1", "clock", 0)], {"kinds": ["clock"]}, UNTESTED),
        ([counted("p-1", "partition", 3, spared=["multicast"])], {}, WARNED),
        ([UNMET, KILL], {"of_package": ["partition", "kill"]}, SILENT),
        ([UNMET, counted("p-2", "partition", 1)], {"kinds": ["partition"]}, SILENT),
        ([counted("p-1", "partition", None)], {"kinds": ["partition"]}, SILENT),
        ([counted("p-1", "partition", "none")], {"kinds": ["partition"]}, SILENT),
        (
            [counted("m-1", "mine", 0, effects={"cuts-messages": ["n1"], "ends-process": ["n1"]})],
            {"kinds": ["mine"]},
            SILENT,
        ),
    ],
)
def test_faults_that_the_system_never_met_are_not_silently_valid(lives, parameters, expected):
    assert judge_reach(*lives, **parameters) == expected
