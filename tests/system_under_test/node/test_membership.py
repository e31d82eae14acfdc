"""Members without I/O: how they learn of each other, suspect, refute, leave and come back."""

import math
from statistics import NormalDist
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from members import MS, Members

from splitbrain.system_under_test.reference.node.errors import NodeError, RequestError
from splitbrain.system_under_test.reference.node.membership.detector import (
    GREATEST_PHI,
    Detector,
    phi_of,
)
from splitbrain.system_under_test.reference.node.membership.messages import (
    MESSAGES,
    Ack,
    Heartbeat,
    Member,
    Ping,
    Status,
    parse_request,
    replay,
)
from splitbrain.system_under_test.reference.node.wire import WireError

ALL = {f"n{number}": "alive" for number in range(1, 5)}


def together() -> Members:
    members = Members()
    members.run(1000)
    return members


def events(members: Members, node: str, event: str) -> list[Any]:
    return [trace.fields for trace in members.traces[node] if trace.event == event]


# -- the detector


@given(st.floats(0, 5), st.floats(0.01, 1))
def test_phi_follows_from_the_normal_distribution(silence: float, deviation: float) -> None:
    later = 1 - NormalDist(1.0, deviation).cdf(silence)
    if later > 1e-9:  # below that the definition loses its digits
        assert phi_of(silence, 1.0, deviation) == pytest.approx(-math.log10(later), abs=1e-4)
    assert 0 <= phi_of(silence, 1.0, deviation) <= GREATEST_PHI


def test_phi_rises_with_time_and_falls_with_a_heartbeat() -> None:
    detector = Detector(0, expected_ns=100 * MS, window=10, least_deviation_ns=10 * MS)
    levels = [detector.phi(at_ms * MS) for at_ms in range(0, 1000, 100)]
    assert levels == sorted(levels)
    assert levels[0] < 0.01
    assert levels[-1] == GREATEST_PHI
    detector.record_heartbeat(1000 * MS, counts=False)
    assert detector.phi(1000 * MS) < 0.01


def test_old_intervals_are_forgotten_and_outages_never_count() -> None:
    detector = Detector(0, expected_ns=100 * MS, window=3, least_deviation_ns=MS)
    for at_ms in (200, 400, 600, 800):
        detector.record_heartbeat(at_ms * MS, counts=True)
    detector.record_heartbeat(60_000 * MS, counts=False)
    assert detector.estimate_interval() == (200 * MS, MS)


# -- accounts

MEMBERS = st.builds(
    Member,
    st.just("n1"),
    st.integers(1, 3),
    st.sampled_from(list(Status)),
    st.just("null"),
)


@given(st.permutations(list(Status) * 2), st.data())
def test_views_do_not_depend_on_the_order_of_claims(
    statuses: list[Status], data: st.DataObject
) -> None:
    reported = [Member("n1", data.draw(st.integers(1, 3)), status, "null") for status in statuses]

    def responses(accounts: list[Member]) -> Member:
        known = accounts[0]
        for account in accounts:
            known = account if account.outweighs(known) else known
        return known

    assert responses(reported) == responses(reported[::-1])


@pytest.mark.thorough
@given(
    st.one_of(
        st.builds(Heartbeat, st.lists(MEMBERS, min_size=1).map(tuple)),
        st.builds(Ping, st.text(), st.text(), st.integers(0, 1 << 63)),
        st.builds(Ack, st.text(), st.text(), st.integers(0, 1 << 63)),
    )
)
def test_messages_survive_encoding_and_decoding(message: Any) -> None:
    assert MESSAGES.decode(MESSAGES.encode(message)) == message


@pytest.mark.parametrize(
    "strange",
    [
        {},
        {"type": "heartbeat", "members": []},
        {"type": "heartbeat", "members": [["n1", 0, "alive", None]]},
        {"type": "heartbeat", "members": [["n1", 1, "well", None]]},
        {"type": "ping", "origin": "n1", "target": "n2", "number": "3"},
        {"type": "ping", "origin": "n1", "target": "n2", "number": 3, "more": 1},
    ],
)
def test_invalid_messages_are_refused(strange: dict[str, Any]) -> None:
    with pytest.raises(WireError):
        MESSAGES.decode(strange)


def test_invalid_requests_and_logs_are_refused() -> None:
    for request in ({"f": "read"}, {"f": "update", "argument": "x" * 5000}):
        with pytest.raises(RequestError):
            parse_request(request)
    with pytest.raises(NodeError, match="invalid log record"):
        replay([["n1", 1, "well", None]])


# -- members


def test_all_members_discover_each_other() -> None:
    members = together()
    assert [members.view(node) for node in ALL] == [ALL] * 4


def test_a_silent_member_is_suspected_then_dead_and_returns_with_a_greater_incarnation() -> None:
    members = together()
    members.kill("n4")
    seen = []
    for _ in range(30):
        members.run(100)
        seen.append(members.view("n1")["n4"])
    assert list(dict.fromkeys(seen)) == ["alive", "suspected", "dead"]
    members.start("n4")
    members.run(500)
    assert [members.view(node) for node in ALL] == [ALL] * 4
    assert events(members, "n4", "claim")[-1]["incarnation"] == 2


def test_one_bad_link_causes_no_suspicion() -> None:
    members = together()
    members.cut = {("n1", "n4"), ("n4", "n1")}
    members.run(5000)
    assert members.view("n1") == ALL
    assert events(members, "n1", "vouched")


def test_a_partitioned_member_refutes_its_death() -> None:
    members = together()
    members.isolate("n4")
    members.run(3000)
    assert members.view("n1")["n4"] == "dead"
    assert members.view("n4") == {**dict.fromkeys(ALL, "dead"), "n4": "alive"}
    members.cut.clear()
    members.run(1000)
    assert [members.view(node) for node in ALL] == [ALL] * 4


def test_a_member_that_was_paused_suspects_no_others() -> None:
    members = together()
    members.paused = {"n1"}
    members.run(900)  # too short for the others to give it up, long enough for it to miss them
    members.paused.clear()
    members.run(100)
    assert events(members, "n1", "slept")
    assert not events(members, "n1", "doubt")
    assert members.view("n1") == ALL


def test_a_member_that_left_is_not_suspected_until_it_rejoins() -> None:
    members = together()
    members.ask("n4", "leave")
    members.run(500)
    members.kill("n4")
    members.run(3000)
    assert members.view("n1") == {**ALL, "n4": "left"}
    members.start("n4")
    members.run(500)
    assert members.view("n1") == ALL
    before = members.ask("n4", "join")["index"]
    assert members.ask("n4", "join")["index"] == before  # it is there already


def test_metadata_reach_all_members_and_survive_a_crash() -> None:
    members = together()
    members.ask("n4", "update", {"zone": "b"})
    members.kill("n4")
    members.start("n4")
    members.run(500)
    reported = members.ask("n1", "view")["value"]["members"]["n4"]
    assert reported["metadata"] == {"zone": "b"}
    assert reported["incarnation"] == 3
