"""Simulated hosts: control of one, and what happens when it restarts or loses its power.

A fault's layer *holds* a daemon down or paused. Faults may overlap, so healing one does not simply
start the daemon: `SimDaemons.settle` brings it into the state that the remaining layers require. A
node's `life` is its running instance, and None while it is down.

`SimNode.crash` ends a daemon at once, like SIGKILL. `SimNode.stop` ends it gracefully, like
SIGTERM. Methods that inject a fault return its *proof*: a JSON value that shows the effect.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from splitbrain.cluster.layers import DaemonLayers, Hold
from splitbrain.cluster.sim.node import SimNode
from splitbrain.core.errors import HarnessError, RemoteError
from splitbrain.core.facets import KEPT_DOWN, Daemons, Network
from splitbrain.core.host import Completed
from splitbrain.core.value import Value

LOG_PATH = "/daemon.log"
_WITHOUT_POWER = "without power"
"""The layer that keeps nodes from closing their connections when they lose power."""


@dataclass(slots=True)
class SimHost:
    """Control of one node: it runs only its daemon, and has two readable files."""

    target: SimNode

    @property
    def node(self) -> str:
        return self.target.name

    def run(self, argv: Sequence[str], **_options: object) -> Completed:
        raise RemoteError(self.node, tuple(argv), reason="a simulated host runs no commands")

    def put(self, data: bytes, path: str, *, mode: int = 0o644) -> None:
        raise RemoteError(self.node, ("put", path), reason="a simulated host keeps no files")

    def get(self, path: str, *, limit_bytes: int = 64 * 1024 * 1024, offset: int = 0) -> bytes:
        """Read the daemon's log; any other path is the trace, whose path each system chooses."""
        if path == LOG_PATH:
            text = "".join(f"{line}\n" for line in self.target.log)
            return text.encode(errors="surrogateescape")[offset : offset + limit_bytes]
        return bytes(self.target.trace[offset : offset + limit_bytes])


@dataclass(slots=True)
class SimHosts:
    """Restarts hosts."""

    nodes: Mapping[str, SimNode]
    settle: Callable[[str], None]
    """Restarts a node's daemon unless a layer holds it."""
    network: Network

    def reboot(self, node: str) -> Value:
        target = self.nodes[node]
        target.stop()
        return self._begin(target)

    def cannot_cut_power(self) -> str | None:
        """Return why power cuts are impossible: always None, as the simulator supports them."""
        return None

    def cut_power(self, nodes: Sequence[str]) -> Value:
        self.network.silence(_WITHOUT_POWER, nodes)
        for node in nodes:
            self.nodes[node].crash()
        self.network.heal(_WITHOUT_POWER)
        return {node: self._begin(self.nodes[node]) for node in nodes}

    def _begin(self, target: SimNode) -> Value:
        """Boot a stopped host: reset its monotonic clock, start its daemon, return the proof."""
        target.clock.began_ns = target.clock.time.now_ns
        self.settle(target.name)
        return {"booted_ns": target.clock.began_ns, "life": target.boots}


@dataclass(slots=True, kw_only=True)
class SimDaemons(Daemons):
    """Kills, pauses and starts daemons."""

    nodes: Mapping[str, SimNode]
    daemon: str = "node"
    """The name of the one daemon of each node."""
    ended: bool = False
    """Set by the simulator when the run is over, after which no daemon is started or resumed."""
    _start_times_ns: list[int] = field(default_factory=list)
    """The times for which starts were scheduled."""
    _layers: DaemonLayers = field(default_factory=DaemonLayers)

    def kill(self, layer: str, nodes: Sequence[str], daemon: str | None = None) -> Value:
        return self._hold(layer, nodes, daemon, Hold.DOWN, SimNode.crash)

    def terminate(
        self,
        layer: str,
        nodes: Sequence[str],
        daemon: str | None = None,
        *,
        grace_s: float | None = None,
    ) -> Value:
        del grace_s  # a simulated stop takes no time
        return self._hold(layer, nodes, daemon, Hold.DOWN, SimNode.stop)

    def pause(self, layer: str, nodes: Sequence[str], daemon: str | None = None) -> Value:
        return self._hold(layer, nodes, daemon, Hold.PAUSED, SimNode.pause)

    def heal(self, layer: str) -> None:
        for node, _ in sorted(self._layers.remove_all(layer)):
            self.settle(node)

    def last_start_ns(self) -> int | None:
        return max(self._start_times_ns, default=None)

    def running(self, node: str) -> Mapping[str, bool]:
        """Return whether a node's daemon runs, keyed by the daemon's name.

        A daemon whose start is scheduled counts as running, unless a layer holds it down or paused.
        """
        target = self.nodes[node]
        is_about_to_start = target.starting > 0 and self._layers.held((node, self.daemon)) is None
        return {self.daemon: target.runs or is_about_to_start}

    def why_not_started(self, node: str) -> str | None:
        is_held = self._layers.held((node, self.daemon)) is not None
        if is_held or self.running(node)[self.daemon]:
            return None
        last_line = "".join(f": {line}" for line in list(self.nodes[node].log)[-1:])
        return f"{node}: the daemon {self.daemon} ended before it was ready{last_line}"

    def list_start_exits(self, node: str) -> Sequence[str]:
        return [] if self.why_not_started(node) is None else [self.daemon]

    def retry_start(self, node: str) -> None:
        if self.why_not_started(node) is not None:
            self.settle(node)

    def list_down(self, node: str) -> list[str]:
        """Return the node's daemon if it is held down or has exited, but not if it is paused."""
        hold = self._layers.held((node, self.daemon))
        is_down = hold is Hold.DOWN or not (hold or self.running(node)[self.daemon])
        return [self.daemon] if is_down else []

    def start_held(self, nodes: Sequence[str]) -> Mapping[str, str]:
        """Start the daemons that `KEPT_DOWN` holds, whatever other layers hold them."""
        for target in self._layers.targets(KEPT_DOWN):
            if target[0] in nodes:
                for layer in self._layers.on(target):
                    self._layers.remove(layer, target)
                self.settle(target[0])
        return {}

    def is_launching(self, nodes: Collection[str]) -> bool:
        return any(self.nodes[node].starting > 0 for node in nodes if node in self.nodes)

    def settle(self, node: str) -> None:
        """Start, pause or resume a node's daemon as the layers require, unless it is held down."""
        held = self._layers.held((node, self.daemon))
        if self.ended or held is Hold.DOWN:
            return
        target = self.nodes[node]
        if target.life is None:
            self.start_later(node)
        elif held is Hold.PAUSED:
            target.pause()
        else:
            target.resume()

    def start_later(self, node: str) -> None:
        """Schedule the start of a node's daemon, after a random boot time."""
        target = self.nodes[node]
        low, high = target.boot_ns
        delay_ns = low + target.rng.child("boot", target.boots).integer(high - low)
        target.starting += 1  # while a start is pending, the daemon is not reported as dead
        self._start_times_ns.append(target.time.now_ns + delay_ns)
        target.time.after(delay_ns, self._start, target, target.boots)

    def _start(self, target: SimNode, boots_when_scheduled: int) -> None:
        """Start a daemon, unless it has been started or is held down since this was scheduled."""
        target.starting -= 1
        held = self._layers.held((target.name, self.daemon))
        if target.boots == boots_when_scheduled and not self.ended and held is not Hold.DOWN:
            target.start()
            if held is Hold.PAUSED:
                target.pause()

    def _hold(
        self,
        layer: str,
        nodes: Sequence[str],
        daemon: str | None,
        hold: Hold,
        act: Callable[[SimNode], None],
    ) -> Value:
        """Record that a layer holds daemons, and apply `act` to their nodes.

        The returned proof has the boot number of each daemon that was hit, or None if it was down.
        """
        if daemon not in (None, self.daemon):
            raise HarnessError(f"{nodes[0]} has no daemon {daemon!r}; it has {self.daemon}")
        self._layers.add(layer, hold, [(node, self.daemon) for node in nodes])
        proof: dict[str, Value] = {}
        for node in nodes:
            target = self.nodes[node]
            proof[node] = {self.daemon: None if target.life is None else target.boots}
            act(target)
        return proof
