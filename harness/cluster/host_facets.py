"""The base class of facets that inject faults through the agent, and the simpler such facets.

Each fault is a layer. The facet remembers what each layer does to each node, so that it can heal
the layer, or apply it again after a reboot. A node answers with a *proof*: the evidence that the
fault took hold. Its answer to healing may say how often the system met the fault; see
`core/reach.py`.

`ask` sends a command to a node's agent. `on_nodes` calls a function for several nodes in parallel,
and returns the results by node.
"""

import contextlib
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import astuple
from typing import Any, ClassVar

from msgspec.structs import asdict

from splitbrain.cluster.agent_client import AgentChannel, AgentHost, ask
from splitbrain.cluster.file_records import NodeRecording
from splitbrain.cluster.layers import Layers
from splitbrain.cluster.parallel import on_nodes
from splitbrain.core.errors import HarnessError, RemoteError
from splitbrain.core.facets import (
    DiskFault,
    DnsFault,
    FailedFileCall,
    FileCorruption,
    FileTrap,
    StressLoad,
)
from splitbrain.core.file_operations import FilePoint, FileRecord
from splitbrain.core.reach import Reach, add_up
from splitbrain.core.value import Value


class HostFacet[T](ABC):
    """One kind of fault on hosts; T is what a layer does to a node."""

    kind: ClassVar[str]
    """The module of `agent/faults` that applies and heals it on the node."""
    counted: ClassVar[str] = ""
    """What that module's `count_met` counts, in the singular; empty if it has no such function."""

    def __init__(self, host: Callable[[str], AgentChannel], addresses: Mapping[str, str]) -> None:
        self._host = host
        self._addresses = addresses
        self._layers: Layers[str, T] = Layers()
        """The active faults. `_layers.on(node)` maps each layer to what it does to that node."""
        self._lock = threading.RLock()
        self._reaches: dict[str, list[Reach]] = {}
        """By layer, the reach on each node that is healed of it."""

    def apply_layer(self, layer: str, by_node: Mapping[str, T]) -> dict[str, Any]:
        """Apply a layer to these nodes; return the proof of each.

        Raises: HarnessError for an unknown node, RemoteError when the fault does not take effect.
        """
        self._require_known(by_node)
        with self._lock:
            self._layers.set(layer, by_node)
            return dict(on_nodes(by_node, lambda node: self._apply(node, layer)))

    def heal(self, layer: str) -> None:
        with self._lock:
            on_nodes(self._layers.targets(layer), lambda node: self._heal(node, layer))

    def apply_again(self, node: str) -> None:
        """Restore the layers of a node that came back from a reboot."""
        with self._lock:
            for layer in self._layers.on(node):
                self.doubt_count(layer)
                self._apply(node, layer)

    def take_reach(self, layer: str) -> Reach | None:
        """Return how far a healed layer reached the system, once; None if nothing was counted."""
        return add_up(self._reaches.pop(layer, ()))

    def doubt_count(self, layer: str) -> None:
        """Note that the system may meet a layer without being counted, so that 0 proves nothing."""
        self._note_reach(layer, {})

    def _note_reach(self, layer: str, answer: Mapping[str, Any]) -> None:
        """Keep the fields "met" and "outside" of a node's answer to healing; both may be absent."""
        if self.counted:
            spared = tuple(map(self._describe_outside, answer.get("outside", ())))
            reach = Reach(met=answer.get("met"), counted=self.counted, spared=spared)
            self._reaches.setdefault(layer, []).append(reach)

    def _describe_outside(self, part: str) -> str:
        """Return a phrase for a part of the system that a node has listed as out of reach."""
        return part

    @abstractmethod
    def _apply(self, node: str, layer: str) -> Value:
        """Apply a layer to a node, and return the proof."""

    def _heal(self, node: str, layer: str) -> None:
        answer = ask(self._host(node), "heal", {"kind": self.kind, "layer": layer})
        self._note_reach(layer, answer)
        self._layers.remove(layer, node)

    def _reason(self, command: str, nodes: Iterable[str] | None = None) -> str | None:
        """Return the first node that does not support the facet, and why; None if all do."""
        asked = self._addresses if nodes is None else nodes
        answers = on_nodes(asked, lambda node: ask(self._host(node), command, {})["reason"])
        return next((f"{node}: {reason}" for node, reason in answers.items() if reason), None)

    def _require_known(self, nodes: Iterable[str]) -> None:
        unknown = sorted(set(nodes) - set(self._addresses))
        if unknown:
            raise HarnessError(
                f"a {self.kind} fault names {unknown[0]!r}, which is not a node of the cluster"
            )


class AgentAliases(HostFacet[Mapping[str, str]]):
    """The loopback address that a test has for each node; see `agent/faults/aliases.py`."""

    kind = "aliases"

    def add(self, aliases: Mapping[str, str]) -> None:
        self.apply_layer(self.kind, dict.fromkeys(aliases, aliases))

    def _apply(self, node: str, layer: str) -> Value:
        aliases = self._layers.on(node)[layer]
        request: dict[str, Value] = {
            "layer": layer,
            "addresses": {alias: self._addresses[peer] for peer, alias in aliases.items()},
            "subnet": f"{aliases[node].rpartition('.')[0]}.0/24",
            "own": self._addresses[node],
        }
        # The node may be down, or its kernel may lack NAT. Most tests need no alias.
        with contextlib.suppress(RemoteError):
            ask(self._host(node), "aliases", request)
        return None


class AgentStress(HostFacet[StressLoad]):
    """The `stress` facet over SSH: one process for each layer on each node."""

    kind = "stress"
    confined = False
    """Whether a host under stress is limited to one processor, because it shares the machine with
    other hosts."""

    stress = HostFacet.apply_layer

    def _apply(self, node: str, layer: str) -> Value:
        load: dict[str, Value] = asdict(self._layers.on(node)[layer])
        return ask(self._host(node), "stress", {"layer": layer, "confined": self.confined, **load})


_OUTSIDE_LINK = "the link {} leads out of the data directories: add its target to `data_dirs`"
_DISK_MARGIN_S = 30.0
_PROBE_STEPS = 4
"""How many delayed calls to allow for in the test write with which the agent proves a slow disk."""


class AgentDisks(HostFacet[DiskFault]):
    """The `disks` facet over SSH: a FUSE file system over each data folder, once armed."""

    kind = "disk"
    counted = "call of a daemon on its data files"
    _armed = False

    def cannot_fail(self) -> str | None:
        """Return why disk faults are not supported here, or None if they are."""
        return self._reason("disk-reason")

    def arm(self) -> None:
        """Have the faulty file system mounted under daemons that start from now on."""
        with self._lock:
            self._armed = True
            on_nodes(self._addresses, lambda node: ask(self._host(node), "disk-arm", {}))

    fail = HostFacet.apply_layer

    def find_refused_call(self) -> str | None:
        """Describe a daemon's call that the faulty file system does not support, if one is seen."""
        for node in self._addresses if self._armed else ():
            with contextlib.suppress(RemoteError):  # a lost node is reported elsewhere
                if text := ask(self._host(node), "refused-call", {})["text"]:
                    return f"{node}: {text}"
        return None

    def corrupt(self, corruptions: Mapping[str, FileCorruption]) -> Value:
        self._require_known(corruptions)

        def act(node: str) -> Value:
            limit_s = _DISK_MARGIN_S + corruptions[node].wait_s
            return ask(self._host(node), "corrupt", asdict(corruptions[node]), timeout_s=limit_s)

        return dict(on_nodes(corruptions, act))

    def apply_again(self, node: str) -> None:
        """Arm a node that came back, before its daemons start, and restore its disk faults."""
        with self._lock:
            if self._armed:
                ask(self._host(node), "disk-arm", {})
            for layer in self._layers.on(node):
                self.doubt_count(layer)
                self._fail(node, layer, required=False)

    def _describe_outside(self, part: str) -> str:
        return _OUTSIDE_LINK.format(part)

    def _apply(self, node: str, layer: str) -> Value:
        return self._fail(node, layer, required=True)

    def _fail(self, node: str, layer: str, *, required: bool) -> Value:
        """Apply a layer. required: whether it is an error if the node has no data folder yet."""
        fault_by_layer = self._layers.on(node)
        # The agent's test write is slowed by all of the node's faults, so allow for their sum.
        slow_ms = sum(fault.slow_ms for fault in fault_by_layer.values() if not fault.hangs)
        limit_s = _DISK_MARGIN_S + _PROBE_STEPS * slow_ms / 1000
        fault: dict[str, Value] = {
            **asdict(fault_by_layer[layer]),
            "hangs": fault_by_layer[layer].hangs,
        }
        request: dict[str, Value] = {"layer": layer, "fault": fault, "required": required}
        return dict(ask(self._host(node), "disk", request, timeout_s=limit_s)["folders"])


class AgentDataFiles(HostFacet[Mapping[str, Value]]):
    """The `data_files` facet, whose traps stop a daemon at a system call on a data file."""

    kind = "file_trap"
    counted = "call of a daemon on its data files"

    def __init__(self, host: Callable[[str], AgentHost], addresses: Mapping[str, str]) -> None:
        super().__init__(host, addresses)
        self._whole_host = host
        self._recordings: dict[str, NodeRecording] = {}

    def begin_recording(
        self, nodes: Sequence[str], places: Mapping[str, Sequence[str]] | None = None
    ) -> None:
        self._require_known(nodes)
        self._recordings |= on_nodes(
            nodes, lambda node: NodeRecording(self._whole_host(node), places or {})
        )

    def end_recording(self) -> Mapping[str, FileRecord]:
        recordings = self._recordings
        self._recordings = {}
        return on_nodes(recordings, lambda node: recordings[node].end())

    def cannot_trap(self) -> str | None:
        return self._reason("file-trap-reason")

    def cannot_fail_calls(self) -> str | None:
        return self._reason("file-error-reason")

    def trap(
        self, layer: str, nodes: Sequence[str], trap: FileTrap | FailedFileCall, seed: int
    ) -> Value:
        wanted = {**asdict(FileTrap()), "error": None, **asdict(trap), "seed": seed}
        if trap.point is not None:
            wanted["point"] = [*astuple(FilePoint.parse(trap.point))]
        return self.apply_layer(layer, dict.fromkeys(nodes, wanted))

    def write_back(self, node: str, seed: int) -> Value:
        """Write random pages of a node's unsynced data to its disk."""
        return ask(self._host(node), "write-back", {"seed": f"{seed} {node}"})

    def wipe(self, node: str, kept: Sequence[str]) -> Value:
        """Delete a node's data files, except those that match a pattern in `kept`."""
        return ask(self._host(node), "wipe", {"kept": [*kept]})

    def _describe_outside(self, part: str) -> str:
        return _OUTSIDE_LINK.format(part)

    def _apply(self, node: str, layer: str) -> Value:
        return ask(self._host(node), "file-trap", {"layer": layer, **self._layers.on(node)[layer]})


class AgentResets(HostFacet[Mapping[str, Value]]):
    """The `resets` facet: firewall rules that turn a daemon's replies into TCP resets."""

    kind = "reset"

    def cannot_reset(self) -> str | None:
        return self._reason("reset-reason")

    def reset(self, layer: str, nodes: Sequence[str], every: int, *, spares_nodes: bool) -> Value:
        """Reset one in `every` replies. With `spares_nodes`, only replies to clients are hit."""
        spared: Value = [*self._addresses.values()] if spares_nodes else []
        wanted: dict[str, Value] = {"every": every, "spared": spared}
        return self.apply_layer(layer, dict.fromkeys(nodes, wanted))

    def _apply(self, node: str, layer: str) -> Value:
        return ask(self._host(node), "reset", {"layer": layer, **self._layers.on(node)[layer]})


_DNS_MARGIN_S = 60.0


class AgentDns(HostFacet[DnsFault]):
    """The `dns` facet over SSH: a name server of the harness on each node's loopback address."""

    kind = "dns"
    counted = "name lookup"

    def cannot_fail(self) -> str | None:
        """Return why DNS faults are not supported here, or None if they are."""
        return self._reason("dns-reason")

    fail = HostFacet.apply_layer

    def _apply(self, node: str, layer: str) -> Value:
        fault = self._layers.on(node)[layer]
        others = {name: address for name, address in self._addresses.items() if name != node}
        request: dict[str, Value] = {"layer": layer, "fault": asdict(fault), "names": {**others}}
        limit_s = (
            _DNS_MARGIN_S + sum(item.delay_ms for item in self._layers.on(node).values()) / 1000
        )
        return ask(self._host(node), "dns", request, timeout_s=limit_s)
