"""Members that are removed and added again, through a system that takes its time."""

import threading
from dataclasses import replace

import pytest

from splitbrain.core.errors import (
    HarnessError,
    NotHealedYetError,
    NotInjectedYetError,
    UsageError,
)
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import At, ClusterView, DrawContext, Fault, Injection
from splitbrain.core.randomness import Keyed
from splitbrain.nemeses import member_requests, membership
from splitbrain.nemeses.membership import Membership

NODES = ("n1", "n2", "n3", "n4", "n5")
LIMIT_S = 20.0


class Slow:
    """Takes up one change at a time, and is done with it when it is asked again."""

    def __init__(self, *members):
        self.known = set(members or NODES)
        self.waiting = None
        self.log = []

    def current(self):
        if self.waiting is not None:
            wish, node = self.waiting
            self.waiting = None
            (self.known.add if wish == "add" else self.known.discard)(node)
            return ()
        return tuple(sorted(self.known))

    def change(self, wish, node):
        if self.waiting is not None:
            return "change-in-progress"
        if (node in self.known) == (wish == "add"):
            return None  # there is nothing to do, as Raft answers
        self.waiting = (wish, node)
        self.log.append(f"{wish} {node}")
        return None


def a_testbed(members, later=None):
    return Testbed(nodes=NODES, host=None, daemons=None, members=members, later=later)


def resolved(nemesis, target, **params):
    fault = Fault(id=f"on-{target}", kind="membership", start=At(0), target=target, params=params)
    return nemesis.resolve(fault, ClusterView(nodes=NODES, primaries=("n1",), rng=Keyed.of(1)))


def injected(nemesis, where, fault):
    """Inject as the scheduler does: again while it does not take hold."""
    for _ in range(20):
        try:
            return nemesis.inject(where, fault)
        except NotInjectedYetError:
            continue
    pytest.fail("it never took hold")


@pytest.mark.thorough
def test_nodes_are_removed_one_after_the_other_and_come_back():
    nemesis, members = Membership(), Slow()
    injection = injected(nemesis, a_testbed(members), resolved(nemesis, ["n4", "n5"]))
    assert members.known == {"n1", "n2", "n3"}
    assert injection.proof == {
        "wish": "remove",
        "before": list(NODES),
        "after": ["n1", "n2", "n3"],
    }
    nemesis.heal(a_testbed(members), injection)
    nemesis.heal(a_testbed(members), injection)
    assert members.known == set(NODES)
    assert members.log == ["remove n4", "remove n5", "add n4", "add n5"]


@pytest.mark.thorough
def test_a_majority_of_all_stays_and_overlapping_faults_do_not_undo_each_other():
    nemesis, members = Membership(), Slow()
    first = injected(nemesis, a_testbed(members), resolved(nemesis, ["n4"]))
    second = injected(nemesis, a_testbed(members), resolved(nemesis, ["n5"]))
    with pytest.raises(HarnessError, match="there would be no majority of all"):
        nemesis.inject(a_testbed(members), resolved(nemesis, ["n3"]))
    nemesis.heal(a_testbed(members), first)
    assert members.known == set(NODES) - {"n5"}
    nemesis.heal(a_testbed(members), second)
    assert members.known == set(NODES)


def test_a_removal_without_nodes_is_not_active():
    nemesis, members = Membership(), Slow()
    first = injected(nemesis, a_testbed(members), resolved(nemesis, ["n4"]))
    again = Fault(id="again", kind="membership", start=At(0), target=["n4"])
    again = nemesis.resolve(again, ClusterView(nodes=NODES, primaries=(), rng=Keyed.of(1)))
    with pytest.raises(HarnessError, match="there is nothing to remove: n4 is not a member"):
        nemesis.inject(a_testbed(members), again)
    nemesis.heal(a_testbed(members), first)
    assert members.known == set(NODES)


def test_in_virtual_time_the_rest_follows_later():
    members, due = Slow(), []
    virtual = a_testbed(members, later=lambda s, act: due.append(act))
    nemesis = Membership()
    injection = nemesis.inject(virtual, resolved(nemesis, ["n4", "n5"]))
    while due:
        due.pop(0)()
    assert members.known == {"n1", "n2", "n3"}
    nemesis.heal(virtual, injection)
    while due:
        due.pop(0)()
    assert members.known == set(NODES)


def test_in_virtual_time_a_change_that_is_not_through_ends_with_its_fault():
    members, due = Slow(), []
    virtual = a_testbed(members, later=lambda s, act: due.append(act))
    nemesis = Membership()
    first = nemesis.inject(virtual, resolved(nemesis, ["n4", "n5"]))
    for _ in range(2):
        due.pop(0)()
    nemesis.heal(virtual, first)
    for _ in range(3):
        due.pop(0)()
    nemesis.inject(virtual, resolved(nemesis, ["n3"]))  # while the others are still added again
    while due:
        due.pop(0)()
    assert members.known == set(NODES) - {"n3"}
    assert members.log == ["remove n4", "remove n5", "add n4", "add n5", "remove n3"]


def test_a_system_that_does_not_answer_holds_up_no_other_fault(monkeypatch):
    """It may be waiting for a paused node, which the same thread has to resume."""
    monkeypatch.setattr(membership, "ANSWER_S", 0.01)
    monkeypatch.setattr(membership, "TURN_S", 0.01)
    nemesis, members = Membership(), Slow()
    asked, resumed, change = threading.Event(), threading.Event(), members.change

    def change_when_resumed(wish, node):
        asked.set()
        assert resumed.wait(LIMIT_S)
        return change(wish, node)

    members.change = change_when_resumed
    where, fault = a_testbed(members), resolved(nemesis, ["n5"])
    with pytest.raises(NotInjectedYetError, match="has not answered"):
        nemesis.inject(where, fault)
    assert asked.wait(LIMIT_S)
    with pytest.raises(NotHealedYetError, match="has not answered"):
        nemesis.heal(where, Injection(resolved=fault))
    resumed.set()
    monkeypatch.setattr(membership, "TURN_S", LIMIT_S)
    nemesis.heal(where, Injection(resolved=fault))
    assert members.log == ["remove n5", "add n5"]
    assert members.known == set(NODES)


def test_healing_says_why_the_system_refuses(monkeypatch):
    nemesis, members = Membership(), Slow()
    injection = injected(nemesis, a_testbed(members), resolved(nemesis, ["n5"]))
    members.change = lambda wish, node: "not-leader"
    monkeypatch.setattr(member_requests, "ATTEMPT_S", 0.0)
    with pytest.raises(NotHealedYetError, match="the members are not all back: not-leader"):
        nemesis.heal(a_testbed(members), injection)


@pytest.mark.parametrize("is_virtual", [False, True])
def test_without_a_leader_the_change_is_retried_and_other_faults_continue(is_virtual):
    nemesis, members, due = Membership(), Slow(), []
    where = a_testbed(members, later=(lambda s, act: due.append(act)) if is_virtual else None)
    requests, lead = members.change, {"n1": False}
    members.change = lambda wish, node: requests(wish, node) if lead["n1"] else "not-leader"
    current = members.current
    members.current = lambda: current() if lead["n1"] else ()
    fault = resolved(nemesis, ["n5"])
    for _ in range(3):
        with pytest.raises(NotInjectedYetError, match="did not take it up: not-leader"):
            nemesis.inject(where, fault)
    assert not due
    lead["n1"] = True
    proof = injected(nemesis, where, fault).proof
    assert proof["before"] == list(NODES)
    assert members.log == ["remove n5"]


def test_a_transfer_needs_no_healing_even_if_the_system_refuses_everything():
    nemesis, members = Membership(), Slow("n1", "n2")
    members.change = lambda wish, node: members.log.append(wish) or "not-leader"
    transfer = resolved(nemesis, ["n2"], wish="transfer")
    nemesis.heal(a_testbed(members), Injection(resolved=transfer))
    assert members.log == []


def test_a_node_that_the_system_began_without_is_added():
    nemesis, members = Membership(), Slow("n1", "n2", "n3", "n4")
    injected(nemesis, a_testbed(members), resolved(nemesis, ["n5"], wish="add"))
    assert members.known == set(NODES)


def test_adding_a_member_that_is_there_proves_nothing():
    nemesis = Membership()
    added = injected(nemesis, a_testbed(Slow()), resolved(nemesis, ["n5"], wish="add"))
    assert "nothing was requested" in added.proof["unproved"]


def test_what_cannot_be_is_refused():
    nemesis = Membership()
    assert nemesis.unavailable(a_testbed(None)) == "this system cannot change its members"
    with pytest.raises(UsageError, match="wish must be one of add, remove, transfer"):
        resolved(nemesis, ["n5"], wish="marry")
    with pytest.raises(HarnessError, match="cannot change its members"):
        nemesis.inject(a_testbed(None), resolved(nemesis, ["n5"]))


def test_drawn_faults_leave_a_majority():
    shape = DrawContext(nodes=NODES, time_limit_s=120.0, powers=frozenset({"primaries"}))
    drawn = Membership().draw(Keyed.of(3), shape)
    assert {fault.target for fault in drawn} == {"one", "minority", "leader"}
    assert not Membership().draw(Keyed.of(3), DrawContext(nodes=("n1", "n2"), time_limit_s=60.0))


@pytest.mark.parametrize("can_transfer", [True, False])
def test_transfers_are_drawn_only_for_systems_that_have_them(can_transfer):
    context = DrawContext(nodes=NODES, time_limit_s=60.0, can_transfer_leadership=can_transfer)
    nemesis, rngs = Membership(), [Keyed.of(seed) for seed in range(40)]
    fault = resolved(nemesis, "one").fault
    varied = {nemesis.varied(fault, rng, context).params["wish"] for rng in rngs}
    aimed = {nemesis.aimed("one-follower", rng, context)["wish"] for rng in rngs}
    assert ("transfer" in varied, "transfer" in aimed) == (can_transfer, can_transfer)


def test_a_system_without_transfers_is_not_asked_for_one():
    nemesis, members = Membership(), Slow()
    where = replace(a_testbed(members), can_transfer_leadership=False)
    with pytest.raises(HarnessError, match="cannot transfer leadership"):
        nemesis.inject(where, resolved(nemesis, ["n2"], wish="transfer"))
    assert not members.log


class Refusing(Slow):
    """Never hands over, as if the wanted leader were down."""

    def change(self, wish, node):
        self.log.append(f"{wish} {node}")
        return "timed out"


def test_a_transfer_that_cannot_finish_is_active_and_repeated_until_it_is_healed():
    nemesis, members, due = Membership(), Refusing(), []
    where = a_testbed(members, later=lambda _, act: due.append(act))
    injection = nemesis.inject(where, resolved(nemesis, ["n2"], wish="transfer", wait=False))
    due.pop()()
    nemesis.heal(where, injection)
    due.pop()()
    assert (members.log, due) == (["transfer n2"] * 2, [])


def test_a_transfer_is_not_healed_while_its_request_is_open():
    nemesis, members, answer = Membership(), Slow(), threading.Event()
    members.change = lambda *_: answer.wait(LIMIT_S) and "timed out"
    where = a_testbed(members)
    injection = nemesis.inject(where, resolved(nemesis, ["n2"], wish="transfer", wait=False))
    [asking] = [thread for thread in threading.enumerate() if thread.name == "transfer"]
    with pytest.raises(NotHealedYetError):
        nemesis.heal(where, injection)
    answer.set()
    asking.join(LIMIT_S)
    nemesis.heal(where, injection)


def test_only_a_transfer_may_be_left_unfinished():
    with pytest.raises(UsageError, match="transfer"):
        resolved(Membership(), ["n2"], wish="remove", wait=False)
