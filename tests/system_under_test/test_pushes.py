"""Pushes to clients that also listen: simulated, and over TCP."""

import json
import queue
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from splitbrain.cluster.sim.simulator import Simulator
from splitbrain.core.client import (
    Answer,
    NoReply,
    Observation,
    Ok,
    Request,
    Response,
    Unreachable,
)
from splitbrain.core.simulated import OnlySimulated
from splitbrain.engine.controller.clients.virtual_listener import VirtualListener
from splitbrain.system_under_test.reference.connection import Connection
from splitbrain.system_under_test.reference.node import bundle
from splitbrain.system_under_test.reference.node.effects import (
    Gone,
    Push,
    Reply,
    Requested,
    SetTimer,
    Tick,
)
from splitbrain.system_under_test.reference.node_client import NodeClient
from splitbrain.system_under_test.reference.pubsub.client import PubSubClient
from splitbrain.system_under_test.reference.simulated_service import SimulatedNodes

MS = 1_000_000
SECOND = 1000 * MS


class Counting:
    """A node that counts aloud to whoever listens, every 10 ms, up to what he asked for."""

    def __init__(self) -> None:
        self.core = self
        self.listeners: dict[int, list[int]] = {}
        self.gone: list[int] = []
        self.now_ns = 0

    def start(self) -> list[Any]:
        return []

    def handle_batch(self, events: Sequence[Any]) -> list[Any]:
        effects: list[Any] = []
        for event in events:
            if isinstance(event, Tick):
                self.now_ns = event.now_ns
            elif isinstance(event, Gone):
                self.listeners.pop(event.token, None)
                self.gone.append(event.token)
            elif isinstance(event, Requested) and event.request["f"] == "count":
                self.listeners[event.token] = [0, event.request["to"]]
            elif isinstance(event, Requested):
                effects.append(Reply(event.token, {"ok": True, "gone": self.gone}))
        for token, state in list(self.listeners.items()):
            state[0] += 1
            effects.append(Push(token, {"count": state[0]}))
            if state[0] == state[1]:
                del self.listeners[token]
                effects.append(Reply(token, {"ok": True}))
        return [*effects, SetTimer(self.now_ns + 10 * MS)]

    def decode_request(self, value: Any) -> Any:
        return value

    def admin(self, name: str) -> Mapping[str, Any]:
        return {name: None}


class Counters(OnlySimulated, SimulatedNodes):
    """Nodes that count."""

    name = "counters"

    def make(self, node: str, topology: Any, records: Any, now_ns: int) -> Any:
        return Counting()

    def client_core(self, vocabulary: Any, topology: Any) -> Any:
        raise NotImplementedError


@pytest.fixture
def world() -> Simulator:
    made = Simulator(node_count=2, swarm=False)
    made.start(made.deploy(Counters(), 1))
    return made


def count(to: int, node: str = "n1", after_s: float = 0.0) -> Request:
    return Request(node, {"f": "count", "to": to}, after_s)


def until(world: Simulator, holds: Any) -> None:
    assert world.run_until(holds, world.now_ns + 10 * SECOND)


def gone(world: Simulator) -> Any:
    """Ask the node who has gone."""
    responses: list[Response] = []
    world.ask("p9", Request("n1", {"f": "gone"}), world.now_ns + SECOND, responses.append)
    until(world, lambda: responses)
    assert isinstance(responses[0], Answer)
    return responses[0].body["gone"]


def test_pushes_arrive_in_order_before_the_answer(world: Simulator) -> None:
    responses: list[Any] = []
    world.listen("p0", count(20), responses.append)
    until(world, lambda: len(responses) == 21)
    assert [item.body["count"] for item in responses[:20]] == list(range(1, 21))
    assert isinstance(responses[20], Answer)
    assert gone(world) == []


def test_a_node_is_notified_when_its_client_disconnects(world: Simulator) -> None:
    responses: list[Any] = []
    hang_up = world.listen("p0", count(1000), responses.append)
    until(world, lambda: len(responses) == 3)
    hang_up()
    until(world, lambda: gone(world) != [])
    assert len(responses) == 3
    hang_up()
    assert len(gone(world)) == 1


def test_a_node_is_notified_of_a_client_that_left_before_the_first_push(world: Simulator) -> None:
    world.daemons.pause("layer", ["n1"])
    hang_up = world.listen("p0", count(1000), lambda _: None)
    world.run_until(lambda: False, world.now_ns + 50 * MS)
    hang_up()
    world.run_until(lambda: False, world.now_ns + 50 * MS)
    world.daemons.heal("layer")
    until(world, lambda: gone(world) != [])


def test_a_crash_of_the_node_ends_it(world: Simulator) -> None:
    responses: list[Any] = []
    world.listen("p0", count(1000), responses.append)
    until(world, lambda: len(responses) == 3)
    world.daemons.kill("layer", ["n1"])
    until(world, lambda: isinstance(responses[-1], NoReply))
    world.listen("p0", count(5), responses.append)
    until(world, lambda: isinstance(responses[-1], Unreachable))


class Listens:
    """A client core that listens at n1, and then at n2."""

    def __init__(self) -> None:
        self.request: Request | None = count(3)
        self.ends: list[Response] = []
        self.flaw = False

    def standing(self) -> Request | None:
        return self.request

    def pushed(self, body: Mapping[str, Any]) -> Sequence[Observation | Request]:
        if self.flaw:
            raise LookupError("lost")
        reported = Request("n1", {"f": "responses"})
        return [Observation("count", None, body["count"]), reported]

    def ended(self, responses: Response) -> Sequence[Observation]:
        self.ends.append(responses)
        self.request = count(2, "n2", after_s=1.0) if len(self.ends) == 1 else None
        return [Observation("end", None, len(self.ends))]


def test_a_core_decides_where_to_listen_and_when(world: Simulator) -> None:
    core, seen = Listens(), []
    listener = VirtualListener(
        core,
        world,
        sender="p0",
        record=lambda found: seen.append((world.now_ns, found.value)),
        limit_ns=SECOND,
    )
    listener.refresh_request()
    until(world, lambda: len(core.ends) == 2)
    assert [value for _, value in seen] == [1, 2, 3, 1, 1, 2, 2]
    assert seen[4][0] - seen[3][0] >= SECOND
    core.flaw, core.request = True, count(5)
    listener.refresh_request()
    until(world, lambda: listener.failure is not None)
    assert isinstance(listener.failure, LookupError)


# Over TCP.


class Brokers:
    """Two brokers, each a process of the built program, on loopback addresses of their own."""

    def __init__(self, folder: Path) -> None:
        self.addresses = {"n1": "127.0.0.1", "n2": "127.0.0.2"}
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = int(free.getsockname()[1])
        self.folder = folder
        self.program = folder / bundle.NAME
        self.program.write_bytes(bundle.build())
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        for name in self.addresses:
            self.start(name)

    def start(self, name: str) -> None:
        config = {
            "node": name,
            "peers": {peer: [address, self.port] for peer, address in self.addresses.items()},
            "data": str(self.folder / name),
            "trace": str(self.folder / f"{name}.jsonl"),
        }
        path = self.folder / f"{name}.json"
        path.write_text(json.dumps(config))
        process = subprocess.Popen(
            [sys.executable, "-I", str(self.program), "pubsub", "--config", str(path)],
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        )
        self.processes[name] = process
        assert process.stdout is not None
        assert process.stdout.readline() == b"ready\n"

    def kill(self, name: str) -> None:
        process = self.processes.pop(name)
        process.send_signal(signal.SIGKILL)
        process.communicate()

    def client(self, node: str, session: int) -> NodeClient:
        core = PubSubClient(nodes=list(self.addresses))
        made = NodeClient(core=core, addresses=self.addresses, port=self.port)
        made.open(node, session)
        return made

    def status(self, name: str) -> Mapping[str, Any]:
        deadline_s = time.monotonic() + 30
        connection = Connection.to(self.addresses[name], self.port, deadline_s)
        try:
            return connection.ask({"admin": "status"}, deadline_s)
        finally:
            connection.close()


@pytest.fixture
def brokers(tmp_path: Path) -> Iterator[Brokers]:
    made = Brokers(tmp_path)
    yield made
    for name in list(made.processes):
        made.kill(name)


@pytest.mark.linux
@pytest.mark.thorough
def test_a_subscriber_moves_when_its_broker_dies(brokers: Brokers) -> None:
    seen: queue.Queue[tuple[str, Any, Any]] = queue.Queue()
    subscriber, publisher = brokers.client("n1", 0), brokers.client("n2", 1)
    states: queue.Queue[str] = queue.Queue()

    def sink(f: str, key: Any, value: Any) -> None:
        seen.put((f, key, value)) if f == "deliver" else states.put(f)

    subscriber.listen(sink)
    assert isinstance(subscriber.invoke("subscribe", "t/#", None, 30.0), Ok)

    def publish(client: NodeClient, value: int) -> None:
        assert isinstance(client.invoke("publish", "t/1", value, 30.0), Ok)
        assert seen.get(timeout=30.0) == ("deliver", "t/1", value)

    publish(publisher, 1)
    brokers.kill("n1")
    publish(publisher, 2)
    assert [states.get(timeout=30.0) for _ in range(3)] == ["listening", "away", "listening"]
    brokers.start("n1")
    again = brokers.client("n1", 2)
    publish(again, 3)
    assert brokers.status("n2")["away"] == {}
    subscriber.close()
    deadline_s = time.monotonic() + 30
    while not brokers.status("n2")["away"]:  # the broker hears that he is gone
        assert time.monotonic() < deadline_s
    assert seen.empty()
    publisher.close()
    again.close()
