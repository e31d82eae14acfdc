"""Many Raft nodes in virtual time; see `virtual_nodes.py`."""

import contextlib
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, cast

from virtual_nodes import MS, SECOND, Call, Network, VirtualNode, VirtualNodes

from splitbrain.system_under_test.reference.node.canonical import Json
from splitbrain.system_under_test.reference.node.effects import (
    Effect,
    Event,
    Persist,
    Persisted,
    Trace,
)
from splitbrain.system_under_test.reference.node.errors import RequestError
from splitbrain.system_under_test.reference.node.raft.config import Options
from splitbrain.system_under_test.reference.node.raft.core import RaftCore
from splitbrain.system_under_test.reference.node.raft.log import Entry
from splitbrain.system_under_test.reference.node.raft.membership import Kind
from splitbrain.system_under_test.reference.node.raft.protocol import PROTOCOL
from splitbrain.system_under_test.reference.node.raft.state import Role
from splitbrain.system_under_test.reference.node.trace import TraceEncoder, read_trace

__all__ = ["MS", "SECOND", "Call", "Network", "VirtualCluster", "VirtualNode"]

SMOOTH = Network()
ROUGH = Network(delay_ms=(0.2, 60.0), drop=0.05, double=0.05)


class VirtualCluster(VirtualNodes):
    """A cluster of Raft nodes."""

    protocol = PROTOCOL

    def __init__(
        self,
        size: int = 3,
        *,
        seed: int = 0,
        network: Network = SMOOTH,
        per_node: Mapping[str, Mapping[str, Any]] | None = None,
        crash_chance: float = 0.0,
        drift: float = 0.0,
        start: bool = True,
        **options: Any,
    ) -> None:
        """Start nodes. options: of all nodes; per_node: of some.

        crash_chance: how likely a step of a node is cut short by a crash. drift: by which part
        nodes' clocks run fast or slow.
        """
        super().__init__(seed, network, crash_chance)
        self._encoders: dict[str, TraceEncoder] = {}
        self.written: dict[int, set[Entry]] = {}
        names = tuple(f"n{i + 1}" for i in range(size))
        timeouts = {"election_ns": (300_000_000, 600_000_000)}
        base = Options(node="n1", members=names, seed=seed, **timeouts | options)
        self.nodes = {
            name: VirtualNode(
                trace=b"",
                options=replace(base, node=name, **(per_node or {}).get(name, {})),
                rate=1 + drift * self.random.uniform(-1, 1),
            )
            for name in names
        }
        if start:
            for name in names:
                self.restart(name)

    # -- clients

    def submit(
        self,
        node: str,
        f: str,
        key: Json = "x",
        argument: Json = None,
        session: tuple[int, int] | None = None,
    ) -> Call:
        """Send a request, and go on at once. session: its name and the number of the command."""
        fields: dict[str, Json] = {"f": f, "key": key, "argument": argument}
        if session is not None:
            fields |= {"session": session[0], "sequence": session[1]}
        call = Call(node=node, request=fields, begun=next(self._order), session=session)
        self._request(call, fields)
        return call

    def call(self, node: str, f: str, key: Json = "x", argument: Json = None) -> Mapping[str, Any]:
        """Send a request and wait for the answer."""
        call = self.submit(node, f, key, argument)
        self.run_until(lambda: call.body is not None)
        assert call.body is not None
        return call.body

    def wish(self, kind: str, member: str) -> bool:
        """Ask every node to change the members or who leads; tell whether a leader took it up."""
        taken = False
        for name in list(self.leaders()):
            with contextlib.suppress(RequestError):
                self.core(name).request_change(Kind(kind), member)
                taken = True
        return taken

    # -- looking

    def core(self, name: str) -> RaftCore:
        """Return the core of a node that runs."""
        service = self.nodes[name].service
        assert service is not None, f"{name} is down"
        return cast("RaftCore", service.core)

    def leaders(self) -> list[str]:
        """Return the nodes that believe to lead, the latest term first."""
        cores = {name: self.core(name) for name, node in self.nodes.items() if node.service}
        running = [(core.term, name) for name, core in cores.items() if core.role is Role.LEADER]
        return [name for _, name in sorted(running, reverse=True)]

    def elect(self, within: float = 10.0) -> str:
        """Wait until a leader has committed in its term, and return its name."""

        def settled() -> bool:
            names = self.leaders()
            if not names:
                return False
            core = self.core(names[0])
            return core.commit > 0 and core.log.term_at(core.commit) == core.term

        self.run_until(settled, within)
        return self.leaders()[0]

    def traces(self) -> dict[str, list[dict[str, Any]]]:
        """Return the records of each node; fails when a trace has gaps."""
        found: dict[str, list[dict[str, Any]]] = {}
        for name, node in self.nodes.items():
            records, gaps = read_trace(node.trace)
            assert not gaps, gaps
            found[name] = records
        return found

    # -- the shell of each node

    def on_restart(self, node: VirtualNode) -> None:
        name = node.options.node
        self._encoders[name] = TraceEncoder(
            name, f"{name}-{node.boots}", lambda: (self.now_ns, self.now_ns)
        )
        if not node.trace.endswith(b"\n") and node.trace:
            node.trace += b"\n"

    def _drain_delay(self) -> int:
        return self.random.choice((0, 0, MS // 2))

    def _perform(self, node: VirtualNode, effects: list[Effect]) -> list[Event]:
        """Perform effects as the shell does: the disk, then the trace, then what leaves."""
        fate = self.random.random()
        crashing = fate < self.crash_chance and len(effects) > 1
        stage = self.random.randrange(4) if crashing else None
        if stage == 0:
            self.crash(node.options.node)
            return []
        done: list[Event] = []
        for effect in effects:
            if isinstance(effect, Persist):
                self._note_written(effect.records)
                if effect.replaces:
                    node.disk.clear()
                node.disk.extend(effect.records)
                if effect.mark is not None:
                    done.append(Persisted(effect.mark))
        traced = self._encoders[node.options.node].encode(
            [item for item in effects if isinstance(item, Trace)]
        )
        if stage == 1:
            traced = traced[: self.random.randrange(len(traced) + 1)]
        node.trace += traced
        if stage == 1:
            self.crash(node.options.node)
            return []
        for effect in effects:
            if stage == 2 and self.random.random() < 0.3:
                break
            self._let_out(node, effect)
        if stage is not None:
            self.crash(node.options.node)
            return []
        return done

    def _note_written(self, records: Iterable[Json]) -> None:
        for record in records:
            match record:
                case ["append", int(first), list(items)]:
                    for index, item in enumerate(items, first):
                        assert isinstance(item, list)
                        self.written.setdefault(index, set()).add(Entry(*item))
