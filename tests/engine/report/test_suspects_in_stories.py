"""Stories show the suspected faults, and the table of an outage covers all of it."""

import pytest
from failing_runs import hunted, missed, run
from timed_runs import fault, ns, op, timed_run

from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.core.roles import ROLES
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.what_happened import what_happened
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.pictures.choice import picture_of
from splitbrain.engine.report.terminal.short_summary import Example, show_short_summary

EXIT = {"node": "n1", "daemon": "db", "time_ns": ns(300)}
CRASH = Anomaly(name="crash-in-log", explanation="", evidence=(EXIT,), signature="gave up")


def build_account(outcome):
    faults = [fault("pause", 5, 20, ["n3"]), fault("kill", 8, 12, ["n1", "n2"])]
    faults.append(fault("pause", 250, 250.5))
    operations = [op(1), *(op(at_s, outcome) for at_s in range(9, 300, 10))]
    return Account.of(timed_run(operations, faults))


@pytest.mark.parametrize(("outcome", "likeliest"), [("fail", "kill-8"), ("ok", "pause-250")])
def test_a_crash_in_a_standstill_is_blamed_on_the_faults_at_its_beginning(outcome, likeliest):
    suspects = [suspect.id for suspect in build_account(outcome).suspects(CRASH)]
    assert suspects[0] == likeliest
    assert ("pause-5" in suspects) == (outcome == "fail")


def test_a_loss_is_blamed_on_the_store_behind_the_nodes_that_clients_ask():
    roles = {"store": {"nodes": ["n1"]}, "api": {"count": 2, "nodes": ["n2", "n3"]}}
    faults = [fault("kill", at_s, at_s + 0.5, ["n2"]) for at_s in (2, 3, 4, 5)]
    operations = [op(1, f="write", node="n2", key=1, argument=7), op(9, node="n2", key=1)]
    evidence = timed_run(operations, [*faults, fault("kill", 6, 7)], facts={ROLES: roles})
    loss = Anomaly(name="lost-write", explanation="", operations=tuple(evidence.history))
    steps = what_happened(Account.of(evidence), loss, most=4)
    assert {step.fault.id for step in steps if step.fault} == {"kill-6"}


def test_a_short_story_names_the_suspects_that_it_has_no_room_for():
    steps = what_happened(build_account("fail"), CRASH, most=3)
    assert steps[0].fault.id == "kill-8"
    assert steps[-1].text == (
        "also suspected: a pause of n3 at the same time, a pause of n1 at 250.000 s"
    )


def test_no_lesser_fault_takes_the_place_of_the_likeliest():
    faults = [fault("kill", 8, 12), fault("pause", 250, 400)]
    account = Account.of(timed_run([op(1)], faults), suspect_ids=["kill-8", "pause-250"])
    steps = what_happened(account, CRASH, most=2)
    assert not any(step.fault for step in steps)
    assert steps[-1].text.startswith("suspected: a crash of n1 at 8.000 s")


def test_a_hunt_tells_the_fault_of_the_anomaly_from_which_its_worst_one_followed(samples):
    faults = [("kill", "n3", 12, 20), ("clock", "n1", 40, 45), ("clock", "n1", 50, 60)]
    lost = missed("lost-write", 52, 55)
    result = run(faults, missed("stale-read", 10, 22), lost)

    console = samples.plain_console(100)
    show_short_summary(console, hunted([result]).summary(), None, Example(result, lost))
    assert "suspected, not tested: a crash of one node" in samples.written(console)
    assert "n3 was killed" in samples.written(console)


@pytest.mark.parametrize("later", [[], [op(40), op(41, "fail")]])
def test_the_table_of_a_total_outage_lasts_from_the_healing_to_the_next_success(later):
    failures = [op(second + 0.5, "fail") for second in range(5, 30)]
    evidence = timed_run([op(1), *failures, *later], [fault("kill", 5, 10)])
    [anomaly] = Recovery(bound_s=10.0).check(evidence).anomalies

    picture = picture_of(Account.of(evidence), anomaly, UNICODE)
    assert [cell.text for cell in picture.rows[0][:3]] == ["n1", "0", "20"]
    assert picture.caption == "operations begun from 10.5 s to 29.5 s"
