"""Test the checker for members: an example of each anomaly, and correct runs."""

import re
from pathlib import Path

import pytest
from toy_members import Diary, evidence, fault, phase, view

from splitbrain.checkers.protocols.membership import Membership
from splitbrain.core.verdict import Status

END_MS = 8000
AHEAD_MS = {"n1": 0, "n2": 5_000_000, "n3": 20}
ALIVE = {"n1": ("alive", 1), "n2": ("alive", 1), "n3": ("alive", 1)}


def calm(*, heartbeats=True):
    """Return the traces of three nodes that know each other."""
    diaries = {node: Diary(node, ahead_ms) for node, ahead_ms in AHEAD_MS.items()}
    for diary in diaries.values():
        diary.boot(0)
        diary.claim(0, 1)
        for other in diaries.keys() - {diary.node}:
            diary.learn(10, other, 1)
        if heartbeats:
            diary.write("heartbeat", 100, peer="n2" if diary.node == "n1" else "n1")
    return diaries


def judged(diaries, *stories, settled=True, views=ALIVE, last=None):
    """Check a run in which views were read regularly and at the end."""
    records = [
        view(node, at_ms, views, AHEAD_MS[node])
        for node in AHEAD_MS
        for at_ms in range(200, END_MS, 200)
    ]
    records += [
        view(node, END_MS + 100, (last or {}).get(node, views), AHEAD_MS[node]) for node in AHEAD_MS
    ]
    for diary in diaries.values():
        diary.write("slept", END_MS + 200, slept_ns=0)  # the last message from it
    phases = (
        phase("main", 0),
        phase("final", END_MS, settled, None if settled else "n1 takes n3 for dead"),
        phase("done", END_MS + 300),
    )
    run = evidence(diaries.values(), *records, *stories, *phases, detection_bound_s=3.0, pace=1.0)
    return Membership().check(run)


def foreign_incarnation():
    run = calm()
    run["n1"].learn(500, "n3", 2, "suspected", source="n2")
    return judged(run)


def altered_account():
    run = calm()
    run["n3"].claim(400, 2, metadata="a", reason="update")
    run["n1"].learn(500, "n3", 2, metadata="b")
    return judged(run)


def revived_member():
    run = calm()
    run["n1"].learn(500, "n3", 1, "suspected", source="n2")
    run["n1"].learn(1600, "n3", 1, "dead", source="n2")
    run["n1"].learn(1700, "n3", 1, "alive")
    return judged(run)


def returned_leaver():
    run = calm()
    run["n3"].claim(400, 2, "left", reason="leave")
    run["n1"].learn(500, "n3", 2, "left")
    run["n1"].learn(600, "n3", 1, "alive", source="n2")
    return judged(run)


def view_went_back():
    run = calm()
    run["n3"].claim(400, 2, reason="refute")
    run["n1"].learn(500, "n3", 2)
    run["n1"].learn(600, "n3", 1, source="n2")
    return judged(run)


def reused_incarnation():
    run = calm()
    run["n3"].boot(3000)
    run["n3"].claim(3000, 1)
    return judged(run)


def lost_metadata():
    run = calm()
    run["n3"].claim(400, 2, metadata="a", reason="update")
    run["n3"].boot(3000)
    run["n3"].claim(3000, 3)
    return judged(run)


def hasty_death():
    run = calm()
    run["n1"].doubt(500, "n3", ["n2"])
    run["n1"].learn(700, "n3", 1, "suspected", source="n1")
    run["n1"].learn(1600, "n3", 1, "dead", source="n1")
    return judged(run)


def lone_suspicion():
    run = calm()
    run["n1"].doubt(500, "n3")
    run["n1"].learn(700, "n3", 1, "suspected", source="n1")
    return judged(run)


def wrong_phi():
    run = calm()
    run["n1"].doubt(500, "n3", ["n2"], phi=90.062)
    return judged(run)


def undetected_crash():
    return judged(calm(), fault("kill", ["n3"], 2000, 6000))


def diverged_views():
    last = {"n1": ALIVE | {"n3": ("dead", 1)}}
    return judged(calm(), fault("partition", ["n3"], 1000, 2000), settled=False, last=last)


EXAMPLES = {
    made.__name__.replace("_", "-"): made
    for made in (
        *(foreign_incarnation, altered_account, revived_member, returned_leaver, view_went_back),
        *(reused_incarnation, lost_metadata, hasty_death, lone_suspicion, wrong_phi),
        *(undetected_crash, diverged_views),
    )
}


@pytest.mark.parametrize("name", EXAMPLES)
def test_example_has_its_anomaly(name):
    verdict = EXAMPLES[name]()
    assert {anomaly.name for anomaly in verdict.anomalies} == {name}
    assert verdict.stats["found"].keys() == {name}
    for anomaly in verdict.anomalies:
        assert 20 < len(anomaly.explanation) < 300
        assert anomaly.evidence


def test_every_anomaly_is_documented_and_has_an_example():
    folder = Path(__file__).parents[2]
    protocols = folder / "checkers" / "protocols"
    parts = [protocols / "membership.py", *(protocols / "members").glob("*.py")]
    sources = "".join(path.read_text() for path in parts)
    assert set(re.findall(r'"([a-z]+(?:-[a-z]+)+)"', sources)) == EXAMPLES.keys()
    explained = (folder / "system_under_test/reference/membership/README.md").read_text()
    assert [name for name in EXAMPLES if f"`{name}`" not in explained] == []


def test_correct_members_are_valid_under_faults():
    run = calm()
    run["n1"].doubt(2400, "n3", ["n2"])
    run["n1"].learn(2600, "n3", 1, "suspected", source="n1")
    run["n2"].learn(2650, "n3", 1, "suspected", source="n1")
    run["n1"].learn(3600, "n3", 1, "dead", source="n1")
    run["n2"].learn(3650, "n3", 1, "dead", source="n1")
    run["n3"].boot(6000)
    run["n3"].claim(6000, 2)
    for node in ("n1", "n2"):
        run[node].learn(6100, "n3", 2)
    verdict = judged(run, fault("kill", ["n3"], 2000, 6000))
    assert verdict.status is Status.VALID, verdict
    assert verdict.stats["detections"] == 2
    assert verdict.stats["detection_ms"] == pytest.approx(625, abs=5)  # 600 at n1, 650 at n2
    assert verdict.stats["mistakes"] == 0


def test_false_suspicion_is_counted_but_valid():
    run = calm()
    run["n1"].doubt(2400, "n3", ["n2"])
    run["n1"].learn(2600, "n3", 1, "suspected", source="n1")
    run["n3"].claim(2700, 2, reason="refute")
    run["n1"].learn(2800, "n3", 2)
    run["n2"].learn(2800, "n3", 2)
    verdict = judged(run)
    assert verdict.status is Status.VALID, verdict
    assert verdict.stats["mistakes"] == 1
    assert verdict.stats["mistake_ms"] == 200.0
    watched_ms = 1000 * verdict.stats["watched_s"]
    assert verdict.stats["query_accuracy"] == pytest.approx(1 - 200 / watched_ms, abs=1e-4)


@pytest.mark.parametrize(
    "excuse",
    [
        fault("restart", ["n3"], 2000, 6000),  # it sends a message in between
        fault("kill", ["n3"], 2000, 4990),  # shorter than the bound, by the clocks' uncertainty
        fault("partition", ["n3"], 2000, 6000, {"n2": ["n3"]}),
    ],
)
def test_member_that_may_have_sent_need_not_be_suspected(excuse):
    assert judged(calm(), excuse).status is Status.VALID


def test_late_messages_and_pauses_are_not_silence():
    run = calm()
    run["n1"].write("heartbeat", 3500, peer="n3")
    run["n2"].write("slept", 7000, slept_ns=4_000_000_000)  # longer than n3 was away
    assert judged(run, fault("kill", ["n3"], 2000, 6000)).status is Status.VALID


def test_missing_evidence_creates_no_anomalies():
    run = calm()
    run["n1"].learn(500, "n3", 2)
    del run["n3"].records[1:]  # this includes its own claims
    run["n3"].records[0]["helpers"] = "three"
    verdict = judged(run)
    assert verdict.status is Status.UNKNOWN
    assert any("n3" in reason and "helpers" in reason for reason in verdict.reasons)


def test_unsettled_members_with_equal_views_are_unknown():
    verdict = judged(calm(), settled=False)
    assert verdict.status is Status.UNKNOWN
    assert verdict.reasons == ("did-not-settle: n1 takes n3 for dead",)
