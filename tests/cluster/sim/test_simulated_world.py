"""The simulator's links, disks, clocks and daemons, and layered faults on them."""

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Any
from unittest.mock import Mock

import pytest

from splitbrain.cluster.sim.disk import SimDisk, SimDisks
from splitbrain.cluster.sim.simulator import Simulator
from splitbrain.cluster.sim.swarm import CALM, draw_swarm
from splitbrain.cluster.sim.virtual_time import VirtualTime
from splitbrain.core.client import Answer, NoReply, Request, Response, Unreachable
from splitbrain.core.errors import HarnessError
from splitbrain.core.facets import HANG_MS, DiskFault, FileCorruption, PacketFault, Skew
from splitbrain.core.randomness import Keyed
from splitbrain.core.simulated import WALL_NS, Booted, ClockReading, Event, RequestedBytes, Step

S = 1_000_000_000


class Relay:
    """Forwards requests to another node, stores what it receives, and replies with that."""

    def __init__(self, disk: bytes) -> None:
        self.received = disk

    def start(self, moment: ClockReading) -> Step:
        return Step()

    def handle(self, moment: ClockReading, events: Sequence[Event]) -> Step:
        step = Step(sends=[], replies=[])
        for event in events:
            if isinstance(event, RequestedBytes):
                to, _, text = event.payload.partition(b" ")
                if text:
                    step.sends = [*step.sends, (to.decode(), text)]
                step.replies = [*step.replies, (event.token, self.received)]
            else:
                self.received += event.payload
                step.writes += event.payload
        return step

    def persisted(self, moment: ClockReading, marks: Sequence[object]) -> Step:
        return Step()

    def stop(self, moment: ClockReading) -> Step:
        return Step()

    def encode_traces(self, moment: ClockReading, traces: Sequence[object]) -> bytes:
        return b""

    def answer(self, question: str) -> Mapping[str, Any] | None:
        return {"received": self.received.decode()}


class Relays:
    name = "relay"

    def __init__(self, *, ordered: bool) -> None:
        self.ordered_links = ordered
        self.ask: Any = None

    def boot(
        self, node: str, topology: Any, disk: bytes, moment: ClockReading, number: int
    ) -> Booted:
        return Booted(life=Relay(disk), disk=disk)

    def client_core(self, vocabulary: Any, topology: Any) -> Any:
        raise NotImplementedError

    def encode_request(self, request: Mapping[str, Any]) -> bytes:
        return str(request["say"]).encode()

    def decode_reply(self, payload: bytes) -> Mapping[str, Any]:
        return {"received": payload.decode()}

    def message_kind(self, payload: bytes) -> str:
        return "word"

    def ask_by(self, ask: Any) -> None:
        self.ask = ask


class SimulatedCluster:
    def __init__(self, *, ordered: bool = True) -> None:
        self.sim = Simulator(node_count=3, swarm=False)
        self.system = Relays(ordered=ordered)
        self.sim.start(self.sim.deploy(self.system, seed=1))

    def wait(self, seconds: float) -> None:
        self.sim.run_until(lambda: False, self.sim.now_ns + int(seconds * S))

    def say(self, node: str, words: str, timeout_s: float = 1.0) -> Response:
        received: list[Response] = []
        deadline_ns = self.sim.now_ns + int(timeout_s * S)
        self.sim.ask("p0", Request(node, {"say": words}), deadline_ns, received.append)
        self.sim.run_until(lambda: bool(received), deadline_ns + S)
        (only,) = received
        return only

    def received(self, node: str) -> str:
        return str(self.system.ask("anything")[node]["received"])


def test_messages_arrive_and_are_stored() -> None:
    world = SimulatedCluster()
    world.say("n1", "n2 a")
    world.wait(0.1)
    assert world.received("n2") == "a"
    world.sim.daemons.kill("k", ["n2"])
    assert isinstance(world.say("n2", "n1 b"), Unreachable)
    world.sim.daemons.heal("k")
    world.wait(1.0)
    assert world.received("n2") == "a"


def test_partitions_are_directed_and_layered() -> None:
    world = SimulatedCluster()
    network = world.sim.network
    assert network is not None
    network.cut("one", {"n2": frozenset({"n1"})})
    network.cut("two", {"n2": frozenset({"n1"})})
    world.say("n1", "n2 a")
    world.say("n2", "n1 b")
    world.wait(0.1)
    assert (world.received("n2"), world.received("n1")) == ("", "b")
    network.heal("one")
    world.say("n1", "n2 c")
    world.wait(0.1)
    assert world.received("n2") == ""
    network.heal("two")
    world.say("n1", "n2 d")
    world.wait(0.1)
    assert world.received("n2") == "d"


@pytest.mark.parametrize("ordered", [True, False])
def test_ordered_links_do_not_reorder_duplicate_or_lose(ordered: bool) -> None:
    world = SimulatedCluster(ordered=ordered)
    network = world.sim.network
    assert network is not None
    trouble = PacketFault(delay_ms=20.0, jitter_ms=10.0, reorder=0.3, duplicate=0.3, loss=0.2)
    network.shape("t", {"n1": {"n2": trouble}})
    words = "abcdefghijklmnopqrstuvwxyz"
    for letter in words:
        world.say("n1", f"n2 {letter}")
    world.wait(30.0)
    received = world.received("n2")
    if ordered:
        assert received == words
    else:
        assert set(received) < set(words)
        assert len(received) > len(set(received))
        assert list(received) != sorted(received)


def test_paused_node_handles_messages_after_resume() -> None:
    world = SimulatedCluster()
    world.sim.daemons.pause("p", ["n2"])
    world.say("n1", "n2 a")
    assert isinstance(world.say("n2", "n1 late", timeout_s=0.2), NoReply)
    assert world.sim.daemons.running("n2") == {"relay": False}
    world.sim.daemons.heal("p")
    world.wait(0.1)
    assert world.received("n2") == "a"
    assert world.received("n1") == "late"


def test_daemon_runs_only_when_no_layer_holds_it() -> None:
    world = SimulatedCluster()
    daemons = world.sim.daemons
    daemons.kill("one", ["n1"])
    daemons.kill("two", ["n1"])
    daemons.heal("one")
    world.wait(1.0)
    assert daemons.running("n1") == {"relay": False}
    daemons.heal("two")
    world.wait(1.0)
    assert daemons.running("n1") == {"relay": True}


def test_starting_daemon_runs_unless_held() -> None:
    world = SimulatedCluster()
    daemons = world.sim.daemons
    for _ in range(2):  # the first start event belongs to the first attempt
        daemons.kill("one", ["n1"])
        assert daemons.running("n1") == {"relay": False}
        daemons.heal("one")
        assert daemons.running("n1") == {"relay": True}
    world.wait(1.0)
    assert daemons.running("n1") == {"relay": True}
    daemons.kill("one", ["n1"])
    daemons.heal("one")
    daemons.pause("two", ["n1"])
    assert daemons.running("n1") == {"relay": False}


def test_request_to_a_crashing_node_has_no_reply() -> None:
    world = SimulatedCluster()
    disks = world.sim.disks
    assert disks is not None
    disks.fail("slow", {"n2": DiskFault(slow_ms=100.0)})
    world.say("n1", "n2 a")
    world.wait(0.01)  # n2 is waiting for its disk now
    received: list[Response] = []
    world.sim.ask("p1", Request("n2", {"say": "n1 b"}), world.sim.now_ns + S, received.append)
    world.wait(0.05)
    world.sim.daemons.kill("k", ["n2"])
    world.wait(0.1)
    assert received == [NoReply("n2: the connection was closed")]


def test_node_waits_for_a_hanging_disk_until_it_is_healed() -> None:
    world = SimulatedCluster()
    disks = world.sim.disks
    assert disks is not None
    disks.fail("hang", {"n2": DiskFault(slow_ms=HANG_MS)})
    world.say("n1", "n2 a")
    world.wait(0.1)
    received: list[Response] = []
    world.sim.ask("p1", Request("n2", {"say": "n1 b"}), world.sim.now_ns + 9 * S, received.append)
    world.wait(5.0)
    assert not received

    disks.heal("hang")
    world.wait(0.5)
    assert isinstance(received[0], Answer)


def test_node_ends_on_disk_errors_and_starts_after_heal() -> None:
    world = SimulatedCluster()
    disks = world.sim.disks
    assert disks is not None
    disks.fail("full", {"n2": DiskFault(full=True)})
    world.say("n1", "n2 a")
    world.wait(0.1)
    assert world.sim.daemons.running("n2") == {"relay": False}
    log = world.sim.host("n2").get("/daemon.log").decode()
    assert "No space left on device" in log
    disks.heal("full")
    world.sim.daemons.kill("again", ["n2"])
    world.sim.daemons.heal("again")
    world.wait(1.0)
    assert isinstance(world.say("n2", "n1 b"), Answer)


def test_crash_tears_unsynced_writes() -> None:
    lengths = set()
    for seed in range(60):
        disk = SimDisk(rng=Keyed.of(seed), swarm=CALM, data=bytearray(b"safe"))
        disk.begin()
        disk.tear(Step(writes=b"0123456789"))
        assert bytes(disk.data).startswith(b"safe")
        assert b"safe0123456789".startswith(bytes(disk.data))
        lengths.add(len(disk.data) - 4)
    assert {0, 10} < lengths


def test_crash_never_tears_a_rewritten_log() -> None:
    found = set()
    for seed in range(60):
        disk = SimDisk(rng=Keyed.of(seed), swarm=CALM, data=bytearray(b"old"))
        disk.begin()
        disk.tear(Step(writes=b"new log", rewrites=True))
        found.add(bytes(disk.data))
    assert found == {b"old", b"new log"}


def test_skew_affects_only_wall_clocks() -> None:
    world = SimulatedCluster()
    clocks = world.sim.clocks
    assert clocks is not None
    clocks.skew("one", {"n1": Skew(offset_ns=5 * S)})
    clocks.skew("two", {"n1": Skew(offset_ns=-2 * S)})
    assert clocks.sample("n1") == (3 * S, 0)
    assert clocks.sample("n2") == (0, 0)
    clocks.heal("one")
    assert clocks.sample("n1") == (-2 * S, 0)
    clocks.heal("two")
    assert clocks.sample("n1") == (0, 0)


def test_power_cut_hits_all_nodes_at_once() -> None:
    world = SimulatedCluster()
    hosts = world.sim.hosts
    assert hosts is not None
    assert hosts.cannot_cut_power() is None
    hosts.cut_power(["n1", "n2", "n3"])
    assert not world.system.ask("anything")
    world.wait(1.0)
    assert isinstance(world.say("n1", "n2 a"), Answer)


def test_a_power_cut_closes_no_connection() -> None:
    sim = Simulator(node_count=1, swarm=False)
    sim.start(sim.deploy(Relays(ordered=True), seed=1))
    sim.daemons.pause("unanswered", ["n1"])
    received: list[Response] = []
    sim.ask("p0", Request("n1", {"say": "n1"}), sim.now_ns + 2 * S, received.append)
    sim.run_until(lambda: False, sim.now_ns + S)

    assert sim.hosts is not None
    sim.hosts.cut_power(["n1"])
    sim.run_until(lambda: bool(received), sim.now_ns + 2 * S)
    assert "timed out" in str(received)


def test_endless_events_at_one_time_are_an_error() -> None:
    time = VirtualTime()

    def again() -> None:
        time.after(0, again)

    again()
    with pytest.raises(HarnessError, match="does not pass"):
        time.run_until(lambda: False, time.now_ns + S)


def test_swarm_depends_only_on_the_seed() -> None:
    assert draw_swarm(3) == draw_swarm(3)
    worlds = [draw_swarm(seed) for seed in range(40)]
    assert len(set(worlds)) == 40
    for name in ("tail", "loss", "duplication", "rate_ppm"):
        on = sum(bool(getattr(world, name)) for world in worlds)
        assert 5 < on < 35, name


def test_events_for_a_busy_node_are_batched() -> None:
    sizes: list[int] = []

    class Counter(Relay):
        def handle(self, moment: ClockReading, events: Sequence[Event]) -> Step:
            sizes.append(len(events))
            return Step()

    class Counters(Relays):
        def boot(
            self, node: str, topology: Any, disk: bytes, moment: ClockReading, number: int
        ) -> Booted:
            return Booted(life=Counter(disk), disk=disk)

    sim = Simulator(node_count=1, swarm=False)
    sim.start(sim.deploy(Counters(ordered=True), seed=1))
    node = sim._nodes["n1"]
    for number in range(4):
        node.take(
            RequestedBytes(number, b"")
        )  # all at the same time: the first finds the node idle
    sim.run_until(lambda: False, sim.now_ns + CALM.busy_ns)
    assert sizes == [1, 3]
    sim.run_until(lambda: False, sim.now_ns + CALM.busy_ns)
    node.take(RequestedBytes(9, b""))
    assert sizes == [1, 3, 1]


def test_each_request_ends_at_its_deadline() -> None:
    world = SimulatedCluster()
    world.sim.daemons.pause("p", ["n2"])
    began_ns = world.sim.now_ns
    ended: dict[int, int] = {}
    for ms in (50, 400, 20, 300, 20):
        world.sim.ask(
            "p0",
            Request("n2", {"say": ""}),
            began_ns + ms * 1_000_000,
            lambda received, ms=ms: ended.setdefault(ms, world.sim.now_ns - began_ns),  # type: ignore[misc]
        )
    world.wait(1.0)
    assert ended == {ms: ms * 1_000_000 for ms in (50, 400, 20, 300)}


class Ticker(Relay):
    """Records when its timer fires, and sets it again, `times` times."""

    pause_ns = S // 10
    times = 1 << 30

    def __init__(self, disk: bytes) -> None:
        super().__init__(disk)
        self.asked_ns: list[int] = []

    def start(self, moment: ClockReading) -> Step:
        return Step(timer_ns=moment.now_ns + self.pause_ns, sets_timer=True)

    def handle(self, moment: ClockReading, events: Sequence[Event]) -> Step:
        self.asked_ns.append(moment.now_ns)
        again = len(self.asked_ns) < self.times
        return Step(timer_ns=moment.now_ns + self.pause_ns if again else None, sets_timer=True)


def inhabited(life: Relay) -> Simulator:
    """Return a simulator of one node with this instance."""

    class Only(Relays):
        def boot(
            self, node: str, topology: Any, disk: bytes, moment: ClockReading, number: int
        ) -> Booted:
            return Booted(life=life, disk=disk)

    sim = Simulator(node_count=1, swarm=False)
    sim.start(sim.deploy(Only(ordered=True), seed=1))
    return sim


def test_timer_that_expired_during_a_pause_fires_after_resume() -> None:
    ticker = Ticker(b"")
    sim = inhabited(ticker)
    sim.run_until(lambda: False, sim.now_ns + S)
    sim.daemons.pause("p", ["n1"])
    before = len(ticker.asked_ns)
    sim.run_until(lambda: False, sim.now_ns + S)
    assert before in (9, 10)
    assert len(ticker.asked_ns) == before
    sim.daemons.heal("p")
    sim.run_until(lambda: False, sim.now_ns + S)
    assert len(ticker.asked_ns) - before in (10, 11)


def test_timer_waits_for_a_busy_node() -> None:
    class Hasty(Ticker):
        pause_ns = 1_000
        times = 5

    hasty = Hasty(b"")
    sim = inhabited(hasty)
    sim.run_until(lambda: False, sim.now_ns + S)
    gaps = [later - sooner for sooner, later in pairwise(hasty.asked_ns)]
    assert gaps == [CALM.busy_ns] * 4


@pytest.mark.thorough
def test_client_that_loops_at_its_deadline_is_an_error() -> None:
    world = SimulatedCluster()
    world.sim.daemons.pause("p", ["n2"])
    deadline_ns = world.sim.now_ns + S // 10
    asked = 0

    def again(received: Response | None = None) -> None:
        nonlocal asked
        asked += 1
        assert asked < 1_000_000
        world.sim.ask("p0", Request("n2", {"say": ""}), deadline_ns, again)

    again()
    with pytest.raises(HarnessError, match="does not pass"):
        world.wait(1.0)


def test_crash_may_interrupt_the_next_step_of_an_idle_node() -> None:
    """A crash may tear a message that is about to arrive; it is not delivered a second time."""
    found = set()
    for seed in range(100):
        world = SimulatedCluster()
        node = world.sim._nodes["n2"]
        node.rng, node.disk.rng = Keyed.of(seed), Keyed.of(seed, "disk")
        node.send("n1", "n2", b"abcdefgh")
        world.sim.daemons.kill("k", ["n2"])
        found.add(bytes(node.disk.data))
        world.sim.daemons.heal("k")
        world.wait(1.0)
        assert world.received("n2") == node.disk.data.decode()
    assert {b"", b"abcdefgh"} <= found
    assert len(found) > 2
    assert all(b"abcdefgh".startswith(data) for data in found)


def test_message_taken_by_a_crash_is_delivered_once() -> None:
    sim = Simulator(node_count=3, swarm=False, messages=True)
    sim.start(sim.deploy(Relays(ordered=True), seed=1))
    node, began_ns = sim._nodes["n2"], sim.now_ns
    node.send("n1", "n2", b"word")
    for seed in range(100):  # until a crash hits the node while it handles the message
        node.rng = Keyed.of(seed)
        node.crash()
        (message,) = sim.messages() or ()
        if message.fate == "delivered":
            break
        node.life = Relay(b"")
    assert message.arrived_ns == began_ns
    assert not [act for _, _, act, _ in sim._time.pending() if act.__name__ == "_arrive"]


def recorded(*, ordered: bool = True) -> Simulator:
    sim = Simulator(node_count=3, swarm=False, messages=True)
    sim.start(sim.deploy(Relays(ordered=ordered), seed=1))
    return sim


def test_duplicated_message_is_recorded_twice() -> None:
    sim = recorded(ordered=False)
    assert sim.network is not None
    sim.network.shape("t", {"n1": {"n2": PacketFault(duplicate=1.0)}})
    sim._nodes["n1"].send("n1", "n2", b"word")
    first, second = sim.messages() or ()
    assert (first.fate, second.fate) == ("under way", "under way a second time")
    sim.run_until(lambda: False, sim.now_ns + S)
    first, second = sim.messages() or ()
    assert (first.number, second.number) == (0, 1)
    assert (first.fate, second.fate) == ("delivered", "delivered a second time")
    assert first.sent_ns == second.sent_ns
    assert first.arrived_ns is not None
    assert second.arrived_ns is not None
    assert first.arrived_ns < second.arrived_ns
    assert sim._nodes["n2"].life.received == b"wordword"  # type: ignore[union-attr]


def test_only_the_duplicate_may_be_cut() -> None:
    sim = recorded(ordered=False)
    assert sim.network is not None
    sim.network.shape("t", {"n1": {"n2": PacketFault(duplicate=1.0)}})
    sim._nodes["n1"].send("n1", "n2", b"word")
    sim.run_until(lambda: (sim.messages() or ())[0].fate == "delivered", sim.now_ns + S)
    sim.network.cut("c", {"n2": frozenset({"n1"})})
    sim.run_until(lambda: False, sim.now_ns + S)
    assert [item.fate for item in sim.messages() or ()] == ["delivered", "cut"]


def test_messages_to_dead_and_paused_nodes() -> None:
    sim = recorded()
    sim.daemons.kill("k", ["n2"])
    sim.daemons.pause("p", ["n3"])
    for receiver in ("n2", "n3"):
        sim._nodes["n1"].send("n1", receiver, b"word")
    sim.run_until(lambda: False, sim.now_ns + S)
    dead, paused = sim.messages() or ()
    assert (dead.fate, dead.arrived_ns) == ("nobody there", None)
    assert (paused.fate, paused.arrived_ns is None) == ("delivered", False)


def test_message_records_the_clocks_of_its_sender() -> None:
    """Traces have only the node's clocks, so messages record them as well."""
    sim = recorded()
    assert sim.clocks is not None
    node = sim._nodes["n1"]
    node.clock.rate_ppm = 20_000
    sim.clocks.skew("s", {"n1": Skew(offset_ns=5 * S)})
    node.send("n1", "n2", b"word")
    sim.ask("p0", Request("n1", {"say": ""}), sim.now_ns + S, lambda received: None)
    sim.run_until(lambda: False, sim.now_ns + S)
    sent, request, reply = sim.messages() or ()
    assert sent.boot_ns == sent.sent_ns * 102 // 100
    assert sent.wall_ns == WALL_NS + sent.sent_ns + 5 * S
    assert (request.boot_ns, request.wall_ns) == (None, None)
    assert reply.boot_ns == reply.sent_ns * 102 // 100


@pytest.mark.parametrize("what", ["bitflip", "truncate", "copy", "rollback"])
def test_corruption_begins_where_its_proof_says(what: str) -> None:
    before, time = bytes(range(1, 201)), Mock()
    disk = SimDisk(rng=Keyed.of(1), swarm=CALM, data=bytearray(before))
    proof = SimDisks({"n1": disk}, time).corrupt({"n1": FileCorruption(what=what, chunk_bytes=10)})
    if what == "rollback":
        disk.data[:] = before = bytes(200)
        _, roll_back, *arguments = time.after.call_args.args
        roll_back(*arguments)
    changed = [at for at in range(200) if disk.data[at : at + 1] != before[at : at + 1]]
    assert changed[0] == proof["n1"]["at"][0]
    assert len(changed) == {"bitflip": 1, "truncate": 16}.get(what, 10 * len(proof["n1"]["at"]))
