"""The simulator: a cluster in virtual time, for systems whose nodes do no I/O themselves.

Everything runs in one thread, as callbacks of `VirtualTime`, and all randomness follows from the
seed, so a run repeats exactly. `deploy` connects the parts: a `SimNode` with a clock and a disk for
each node, `SimNetwork` between the nodes, and `SimCalls` between clients and nodes. A *world*, or
`Swarm`, is the background behaviour of links, disks and clocks that a seed draws.
"""

import hashlib
from collections.abc import Callable, Mapping, Sequence

from splitbrain.cluster.sim.calls import SimCalls
from splitbrain.cluster.sim.clocks import NodeClock, SimClocks
from splitbrain.cluster.sim.disk import SimDisk, SimDisks
from splitbrain.cluster.sim.hosts import LOG_PATH, SimDaemons, SimHost, SimHosts
from splitbrain.cluster.sim.kind import KIND
from splitbrain.cluster.sim.network import SimNetwork, Take
from splitbrain.cluster.sim.node import SimNode
from splitbrain.cluster.sim.record import Recorder
from splitbrain.cluster.sim.swarm import CALM, draw_swarm
from splitbrain.cluster.sim.virtual_time import VirtualTime
from splitbrain.core.client import Pushed, Request, Response
from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import DaemonStartError, UsageError
from splitbrain.core.evidence import Message
from splitbrain.core.facets import Clocks, Daemons, Disks, Hosts, HostStress, Network
from splitbrain.core.host import Topology
from splitbrain.core.randomness import Keyed
from splitbrain.core.simulated import Booted, ClockReading, Simulated
from splitbrain.core.system import DaemonSpec
from splitbrain.core.value import Value

START_LIMIT_NS = 30_000_000_000
TRACEBACK = "Traceback (most recent call last):"


class Simulator(Cluster):
    """A cluster of nodes in virtual time.

    swarm: whether each seed draws a world of its own; otherwise only faults cause problems.
    messages: whether to record every message.
    """

    name = "sim"
    cluster_kind = KIND
    stress: HostStress | None = None

    def __init__(self, *, node_count: int = 5, swarm: bool = True, messages: bool = False) -> None:
        if not isinstance(swarm, bool) or not isinstance(messages, bool):
            raise UsageError("sim: the options 'swarm' and 'messages' are true or false")
        names = [f"n{number}" for number in range(1, node_count + 1)]
        addresses = {name: f"10.0.0.{number}" for number, name in enumerate(names, 1)}
        self.topology = Topology(addresses=addresses)
        self._has_swarm = swarm
        self._keeps_messages = messages
        self._time = VirtualTime()
        self.after = self._time.after
        self.run_until = self._time.run_until

        # These parts need the system or the seed, so `deploy` fills them in.
        self._recorder: Recorder | None = None
        self._nodes: dict[str, SimNode] = {}
        self._calls: SimCalls | None = None

        # The facets, through which nemeses inject faults. `deploy` creates the missing ones.
        self._daemons = SimDaemons(nodes=self._nodes)
        self.network: Network | None = None
        self.daemons: Daemons = self._daemons
        self.clocks: Clocks | None = None
        self.hosts: Hosts | None = None
        self.disks: Disks | None = None

    # -- virtual time and the system

    @property
    def now_ns(self) -> int:
        return self._time.now_ns

    def deploy(self, system: Simulated, seed: int) -> Mapping[str, Sequence[DaemonSpec]]:
        """Deploy a system into the world that this seed draws."""
        swarm = draw_swarm(seed) if self._has_swarm else CALM
        names = self.topology.nodes
        # Creating a node requires the network and its recorder, which in turn need parts of each
        # node: its clock, and its function that receives a message (its taker). So both
        # dictionaries are passed on while they are empty, and filled once the nodes exist.
        clocks: dict[str, NodeClock] = {}
        recorder = Recorder(self._time, system.message_kind, clocks, self._keeps_messages)
        self._recorder = recorder if self._keeps_messages else None
        takers: dict[str, Take] = {}
        network = self.network = SimNetwork(
            time=self._time,
            nodes=names,
            seed=seed,
            swarm=swarm,
            ordered=system.ordered_links,
            takers=takers,
            recorder=recorder,
        )
        self._calls = SimCalls(
            time=self._time,
            nodes=self._nodes,
            system=system,
            seed=seed,
            swarm=swarm,
            recorder=recorder,
            is_silent=network.is_silent,
        )
        for name in names:
            self._nodes[name] = self._create_node(name, system, seed, network, self._calls)
            takers[name] = self._nodes[name].take
            clocks[name] = self._nodes[name].clock

        # Each node has one daemon, which is named after the system.
        daemon = str(getattr(system, "name", "node"))
        self._daemons.daemon = daemon
        self.clocks = SimClocks(clocks)
        self.disks = SimDisks({name: node.disk for name, node in self._nodes.items()}, self._time)
        # `settle` starts, pauses or resumes a node's daemon, as the active faults require.
        self.hosts = SimHosts(self._nodes, self._daemons.settle, network)
        # Send the system's admin requests directly to the simulated nodes, instead of over TCP.
        system.ask_by(self._query_all)
        return {name: [DaemonSpec(name=daemon, argv=("/simulated",))] for name in names}

    def ask(
        self,
        client: str,
        request: Request,
        deadline_ns: int,
        on_response: Callable[[Response], None],
    ) -> None:
        """Send a client's request; `on_response` is called with its outcome."""
        assert self._calls is not None
        self._calls.ask(client, request, deadline_ns, on_response)

    def listen(
        self, client: str, request: Request, on_response: Callable[[Response | Pushed], None]
    ) -> Callable[[], None]:
        """Send a request to which the node may push messages; return a function that ends it."""
        assert self._calls is not None
        return self._calls.listen(client, request, on_response)

    def messages(self) -> tuple[Message, ...] | None:
        """Return the messages of the run; None when they were not recorded."""
        return None if self._recorder is None else self._recorder.all()

    def fingerprint(self, journal: bytes) -> str:
        """Return a hash of a journal and of all that the nodes traced and logged.

        Tracebacks are left out, since they contain addresses, hashes and the depth of the stack.
        """
        digest = hashlib.blake2b(journal, digest_size=16)
        for name, node in self._nodes.items():
            log = "\n".join(text for text in node.log if TRACEBACK not in text.partition("\n")[0])
            for part in (name.encode(), bytes(node.trace), log.encode()):
                digest.update(len(part).to_bytes(8, "big") + part)
        return digest.hexdigest()

    # -- the cluster

    def down(self) -> None:
        self._daemons.ended = True  # from now on, no daemon is started or resumed

    def host(self, node: str) -> SimHost:
        return SimHost(self._nodes[node])

    def start(self, specs: Mapping[str, Sequence[DaemonSpec]]) -> None:
        """Start all daemons, and wait until each runs.

        Raises: SetupError naming the node, with the last line of its log.
        """
        for name in specs:
            self._daemons.start_later(name)
        nodes = self._nodes.values()
        self._time.run_until(
            lambda: all(node.boots > 0 for node in nodes), self._time.now_ns + START_LIMIT_NS
        )
        for name in specs:
            node = self._nodes[name]
            if node.life is None:  # its daemon is not running
                last_line = node.log[-1].splitlines()[-1] if node.log else "its log is empty"
                message = f"{name}: the daemon {self._daemons.daemon} did not start: {last_line}"
                raise DaemonStartError(message)

    def stop(self) -> None:
        self._daemons.ended = True
        for node in self._nodes.values():
            node.stop()

    def log_paths(self, node: str, spec: DaemonSpec) -> Sequence[str]:
        return (LOG_PATH,)

    # -- internals

    def _create_node(
        self, name: str, system: Simulated, seed: int, network: SimNetwork, calls: SimCalls
    ) -> SimNode:
        swarm = network.swarm
        rng = Keyed.of(seed, "sim").child("node", name)
        # Draw how fast the clock drifts, in parts per million, from -rate_ppm to +rate_ppm.
        rate_ppm = rng.integer(2 * swarm.rate_ppm + 1) - swarm.rate_ppm
        clock = NodeClock(time=self._time, rate_ppm=rate_ppm)

        def boot(disk: bytes, moment: ClockReading, number: int) -> Booted:
            return system.boot(name, self.topology, disk, moment, number)

        return SimNode(
            name=name,
            time=self._time,
            clock=clock,
            disk=SimDisk(rng=rng.child("disk"), swarm=swarm, data=bytearray()),
            rng=rng,
            busy_ns=swarm.busy_ns,  # how long the node takes to handle a batch of events
            boot_ns=swarm.boot_ns,
            boot=boot,
            send=network.send,
            push=calls.send_push,
            answer=calls.send_reply,
            # A crashing node may take its next message early, to crash while handling it.
            upcoming=network.take_next,
            on_end=calls.close_connections,
        )

    def _query_all(self, question: str) -> Mapping[str, Mapping[str, Value]]:
        """Put an admin request to every node; return the answers of those that give one."""
        answers = {}
        for name, node in self._nodes.items():
            answer = node.query(question)
            if answer is not None:
                answers[name] = answer
        return answers
