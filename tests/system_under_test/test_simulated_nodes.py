"""What the simulator makes of a user's own nodes, who may do with their records what they like."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from campaigns import simulate_seeds

from splitbrain.core.errors import UsageError
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.host import Topology
from splitbrain.core.operation import Outcome
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.simulated import (
    Booted,
    ClockReading,
    NodeDied,
    OnlySimulated,
    RequestedBytes,
    Step,
)
from splitbrain.core.verdict import Status
from splitbrain.runs.simulate import simulate
from splitbrain.search.hunt.campaign import ANOTHER_RUN
from splitbrain.system_under_test.reference.node.durable import read_image
from splitbrain.system_under_test.reference.node.effects import (
    Effect,
    Event,
    Persist,
    Reply,
    Requested,
    Send,
)
from splitbrain.system_under_test.reference.raft.system import RaftSystem
from splitbrain.system_under_test.reference.simulated_service import (
    LOG_PATH,
    SimulatedNodes,
)
from splitbrain.system_under_test.reference.store.system import StoreSystem

NOW = ClockReading(1, 1)


class ListNode:
    """Holds a list by key, to which it adds in place; does what else a request asks for."""

    def __init__(self, records: Sequence[Any]) -> None:
        self.lists: dict[str, Any] = dict(map(tuple, records))
        self.core = self

    def start(self) -> list[Effect]:
        return []

    def handle_batch(self, events: Sequence[Event]) -> list[Effect]:
        effects: list[Effect] = []
        for event in events:
            if isinstance(event, Requested):
                wish: Any = event.request
                if isinstance(wish, Mapping):
                    items = self.lists.setdefault(str(wish["key"]), [])
                    items.append(wish["argument"])
                    effects.append(Persist(([wish["key"], items],)))
                else:
                    effects.append(wish)
        return effects

    def encode_message(self, message: Any) -> Any:
        return message

    def decode_message(self, value: Any) -> Any:
        return value

    def decode_request(self, value: Any) -> Any:
        return value if isinstance(value, Mapping) else WISHES[value]

    def admin(self, name: str) -> dict[str, Any]:
        return {"lists": self.lists}


STRANGE = {
    "set": {"n1", "n2"},
    "bytes": b"raw",
    "infinity": math.inf,
    "NaN": math.nan,
}
WISHES: dict[str, Effect] = {}
for name, value in STRANGE.items():
    WISHES |= {
        f"{name} in the log": Persist((value,)),
        f"{name} in a message": Send("n2", value),
        f"{name} in a reply": Reply(1, {"it": value}),
    }


class Lists(OnlySimulated, SimulatedNodes):
    name = "lists"

    def make(self, node: str, topology: Topology, records: Sequence[Any], now_ns: int) -> Any:
        return ListNode(records)


class Cluster:
    def __init__(self) -> None:
        self.system = Lists()
        self.disk = b""
        self.lives = 0

    def boot(self) -> Booted:
        self.lives += 1
        topology = Topology(addresses={"n1": "10.0.0.1"})
        booted = self.system.boot("n1", topology, self.disk, NOW, self.lives)
        self.disk = booted.disk
        return booted

    def ask(self, booted: Booted, request: Any) -> Step:
        return booted.life.handle(NOW, [RequestedBytes(1, self.system.encode_request(request))])


def test_unwritten_changes_are_lost_in_a_crash() -> None:
    cluster = Cluster()
    first = cluster.boot()
    cluster.disk += cluster.ask(first, {"key": "k", "argument": "a"}).writes
    second = cluster.boot()
    cluster.ask(second, {"key": "k", "argument": "b"})  # a crash before these are on the disk
    answer = cluster.boot().life.answer("lists")
    assert answer is not None
    assert answer["lists"] == {"k": ["a"]}


@pytest.mark.parametrize("wish", WISHES)
def test_invalid_json_ends_a_node_as_on_a_host(wish: str) -> None:
    cluster = Cluster()
    booted = cluster.boot()
    with pytest.raises(NodeDied, match=r"not JSON serializable|not JSON compliant"):
        cluster.ask(booted, wish)


@pytest.mark.slow("the systems share the code that keeps records", but=["raft-register"])
@pytest.mark.parametrize(("system", "workload"), [("raft", "register"), ("store", "cart")])
def test_reference_nodes_do_not_modify_their_records(system: str, workload: str) -> None:
    """Their records are kept over crashes as they were read."""
    made: list[Any] = []
    kinds: dict[str, Any] = {"raft": RaftSystem, "store": StoreSystem}
    boot = kinds[system].boot

    def noted(self: Any, *given: Any) -> Booted:
        made.append(self)
        return boot(self, *given)  # type: ignore[no-any-return]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(kinds[system], "boot", noted)
        result = simulate(
            Plan(
                system=system,
                workload=workload,
                nemeses=("kill",),
                cluster="sim",
                seed=5,
                rate_hz=100.0,
                interval_s=3.0,
            )
        )
    assert result.failure is None
    images = made[-1]._images
    assert len(made) > len(images) == 5
    for node, (disk, image) in images.items():
        identity = {"log": f"splitbrain-{made[-1].name}", "version": 1, "node": node}
        assert image == read_image(LOG_PATH, disk, identity)
        assert len(image.records) > 10


BROKEN = """
import random

from splitbrain.core.simulated import OnlySimulated
from splitbrain.system_under_test.reference.node.effects import Reply, Requested, Send
from splitbrain.system_under_test.reference.node.effects import SetTimer, Trace
from splitbrain.system_under_test.reference.conversation import LeaderClient
from splitbrain.system_under_test.reference.simulated_service import SimulatedNodes

EXOTIC = {
    "timer": SetTimer("soon"),
    "never": SetTimer(float("inf")),
    "receivers": Send(["n2"], {}),
    "token": Reply([1], {}),
    "unasked": Reply(77, {}),
}


class Node:
    def __init__(self, node, flaw):
        self.node, self.flaw, self.values, self.core = node, flaw, {}, self

    def start(self):
        return []

    def handle_batch(self, events):
        effects = []
        for event in events:
            if isinstance(event, Requested):
                request = event.request
                if request["f"] == "write":
                    self.values[request["key"]] = request["argument"]
                value = self.values.get(request["key"])
                effects.append(Reply(event.token, {"ok": True, "value": value}))
                effects += self.blunder(effects[-1])
        return effects

    def blunder(self, reply):
        if self.node == "n2":
            return []
        if self.flaw == "raise":
            raise ValueError("bad batch")
        if self.flaw == "exit":
            raise SystemExit(0)
        if self.flaw == "nobody":
            return [Send("n99", {})]
        if self.flaw == "deep":
            return self.blunder(reply)
        if self.flaw == "random":
            self.reported, reported = True, hasattr(self, "reported")
            return self.nothing if reported else [Trace("odd", {"number": random.random()})]
        if self.flaw == "trace":
            return [Trace("odd", {"members": {1, 2}})]
        if self.flaw == "group":
            raise ExceptionGroup("two at once", [ValueError(object())])
        if self.flaw == "half":
            return [Send("n2", {"type": "\\ud800"})]
        if self.flaw in EXOTIC:
            return [EXOTIC[self.flaw]]
        message = {"none": None, "text": ["hello"], "twice": [reply]}
        return message.get(self.flaw, [])

    def encode_message(self, message):
        return message

    decode_message = encode_message

    def decode_request(self, value):
        return value["nothing"] if self.flaw == "decode" and self.node == "n1" else value

    def admin(self, name):
        return {}


class Blunderers(OnlySimulated, SimulatedNodes):
    name = "blunderers"
    functions = frozenset({"read", "write"})
    checkers = ()
    facts = {"initial": None, "recovery_bound_s": 5.0}

    def __init__(self, *, flaw):
        self.flaw = flaw

    def make(self, node, topology, records, now_ns):
        return Node(node, self.flaw)

    def client_core(self, vocabulary, topology):
        return lambda: LeaderClient(known=topology.addresses)
"""


CLIENTS = """
from splitbrain.core.client import Answer, NoReply, Request
from splitbrain.system_under_test.reference.conversation import reply_of


class Client:
    def __init__(self, flaw):
        self.flaw = flaw

    def open(self, node, session):
        self.node = node

    def exchange(self, f, key, argument):
        return None if self.flaw == "mute" else self.asking(f, key, argument)

    def asking(self, f, key, argument):
        while True:
            responses = yield Request("n1", {"f": f, "key": key, "argument": argument})
            if isinstance(responses, (Answer, NoReply)):
                return reply_of(responses)
            if self.flaw == "exit":
                raise SystemExit(3)


class Clients(Blunderers):
    def client_core(self, vocabulary, topology):
        return lambda: Client(self.flaw)

    def make(self, node, topology, records, now_ns):
        return Node(node, "fine")
"""

SETTLES = """
    def unsettled(self, topology):
        self.asked = getattr(self, "asked", 0) + 1
        return None if self.asked == 1 else 1 // 0
"""


def blundering(flaw: str, folder: Path) -> Plan:
    (folder / "blunder.py").write_text(BROKEN)
    return Plan(
        system=f"{folder}/blunder.py:Blunderers",
        workload="register",
        cluster="sim",
        node_count=2,
        seed=1,
        time_limit_s=3.0,
        rate_hz=20.0,
        options={"flaw": flaw},
    )


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    ("flaw", "reported"),
    [
        ("fine", None),
        ("raise", "ValueError: bad batch"),
        ("exit", None),
        ("trace", "TypeError: Object of type set is not JSON serializable"),
        ("decode", "KeyError: 'nothing'"),
        ("nobody", "a message to 'n99'; there are n1"),
        ("none", "TypeError: 'NoneType' object is not iterable"),
        ("text", "unknown effect 'hello'"),
        ("twice", "a reply to request 1, which is unknown or answered"),
        ("unasked", "a reply to request 77, which is unknown or answered"),
        ("group", "ExceptionGroup: two at once (1 sub-exception)"),
        ("half", "unpaired surrogate"),
        ("timer", "SetTimer(at_ns='soon')"),
        ("never", "SetTimer(at_ns=inf)"),
        ("receivers", "Send(to=['n2']"),
        ("token", "Reply(token=[1]"),
    ],
)
def test_a_node_that_crashes_by_itself_makes_the_run_invalid(
    flaw: str, reported: str | None, tmp_path: Path
) -> None:
    result = simulate(blundering(flaw, tmp_path))
    assert result.failure is None
    anomalies = [*result.verdicts["logs"].anomalies]
    assert len(anomalies) == bool(reported)
    assert not reported or reported in str(anomalies[0].evidence[0]["text"])
    assert result.trace_hash == simulate(blundering(flaw, tmp_path)).trace_hash


@pytest.mark.thorough
def test_results_do_not_depend_on_the_stack_depth(tmp_path: Path) -> None:
    plan = blundering("deep", tmp_path)

    def deeper(depth: int) -> RunResult:
        return deeper(depth - 1) if depth else simulate(plan)

    shallow, deep = simulate(plan), deeper(40)
    assert shallow.verdicts["logs"].status is Status.INVALID
    assert shallow.evidence.logs != deep.evidence.logs
    assert shallow.trace_hash == deep.trace_hash


@pytest.mark.thorough
def test_an_unreproducible_seed_is_reported_and_the_campaign_continues(tmp_path: Path) -> None:
    plan = blundering("random", tmp_path)
    campaign = simulate_seeds(plan, 3, store=tmp_path, workers=1)
    assert (campaign.error, len(campaign.results)) == (None, 3)
    assert sorted(campaign.unknown_reasons[ANOTHER_RUN]) == [1, 2, 3]
    assert len(campaign.paths) == 3


@pytest.mark.slow("other cases in CI take nearly all its branches", but=["exit-SystemExit: 3"])
@pytest.mark.parametrize(
    ("flaw", "reported"),
    [
        ("endless", "kept sending requests after its time limit"),
        ("exit", "SystemExit: 3"),
        ("mute", "TypeError: 'NoneType' object is not iterable"),
    ],
)
def test_an_error_of_a_client_makes_its_operation_unknown(
    flaw: str, reported: str, tmp_path: Path
) -> None:
    plan = replace(
        blundering(flaw, tmp_path),
        system=f"{tmp_path}/blunder.py:Clients",
        schedule=Schedule((Fault(id="kill", kind="kill", start=At(0.5), duration_s=1.5),)),
        nemeses=("kill",),
        operation_timeout_s=0.5,
    )
    (tmp_path / "blunder.py").write_text(BROKEN + CLIENTS)
    result = simulate(plan)
    assert result.failure is None
    errors = [str(one.error) for one in result.evidence.history if one.error]
    assert any(reported in error for error in errors)
    outcomes = {one.outcome for one in result.evidence.history if one.error}
    assert outcomes == {Outcome.INFO}


@pytest.mark.parametrize("missing", ["core", "service"])
def test_an_invalid_node_does_not_start(missing: str, tmp_path: Path) -> None:
    plan = blundering("fine", tmp_path)
    text = (tmp_path / "blunder.py").read_text()
    broken = text.replace("self.core = node, flaw, {}, self", "self.cor = node, flaw, {}, self")
    if missing == "service":
        broken = text.replace("return Node(node, self.flaw)", "Node(node, self.flaw)")
    (tmp_path / "blunder.py").write_text(broken)
    result = simulate(plan)
    assert "did not start: AttributeError: " in str(result.failure)


def test_a_run_ended_by_user_code_is_judged_by_its_journal(tmp_path: Path) -> None:
    plan = blundering("fine", tmp_path)
    text = (tmp_path / "blunder.py").read_text()
    (tmp_path / "blunder.py").write_text(text + SETTLES)
    result = simulate(plan)
    assert "ZeroDivisionError: division by zero (blunder.py, line " in str(result.failure)
    assert len(result.evidence.history) > 20
    assert result.status is result.verdicts["linearizable"].status is Status.INVALID
    assert result.evidence.logs


@pytest.mark.parametrize(
    ("system", "options", "message"),
    [
        ("raft", {"nodes": {"n9": {}}}, "there is no node 'n9'; there are n1, n2, n3"),
        ("raft", {"voters": ["n1", "n9"]}, "there is no node 'n9'; there are n1, n2, n3"),
        ("raft", {"reads": "lease", "nodes": {"n2": {"reads": "index"}}}, "n2 must have that, too"),
        ("pubsub", {"nodes": {"n2": {"membership": True}}}, "must be the same at all nodes"),
        ("store", {"nodes": {"n9": {}}}, "there is no node 'n9'; there are n1, n2, n3"),
    ],
)
def test_options_that_do_not_fit_the_nodes_are_refused_before_any_of_them_starts(
    system: str, options: dict[str, Any], message: str
) -> None:
    workload = "topics" if system == "pubsub" else "register"
    plan = Plan(system=system, workload=workload, node_count=3, time_limit_s=1.0, options=options)
    with pytest.raises(UsageError, match=message):
        simulate(plan)
