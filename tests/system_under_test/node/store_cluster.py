"""Many nodes of the store in virtual time; see `virtual_nodes.py`."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from virtual_nodes import MS, SECOND, Call, Network, VirtualNode, VirtualNodes

from splitbrain.system_under_test.reference.node.canonical import Json
from splitbrain.system_under_test.reference.node.effects import (
    Effect,
    Event,
    Persist,
    Persisted,
    Trace,
)
from splitbrain.system_under_test.reference.node.store.config import Options
from splitbrain.system_under_test.reference.node.store.protocol import PROTOCOL

__all__ = ["MS", "SECOND", "Call", "StoreCluster", "VirtualNode"]


class StoreCluster(VirtualNodes):
    """A cluster of store nodes."""

    protocol = PROTOCOL
    epoch_ns = 1_700_000_000 * SECOND

    def __init__(
        self,
        size: int = 5,
        *,
        seed: int = 0,
        delay_ms: tuple[float, float] = (0.2, 2.0),
        drop: float = 0.0,
        double: float = 0.0,
        crash_chance: float = 0.0,
        **options: Any,
    ) -> None:
        super().__init__(seed, Network(delay_ms=delay_ms, drop=drop, double=double), crash_chance)
        self._contexts: dict[tuple[int, str], Any] = {}
        names = tuple(f"n{i + 1}" for i in range(size))
        base = Options(node="n1", members=names, seed=seed, **options)
        self.nodes = {
            name: VirtualNode(options=replace(base, node=name), trace=[]) for name in names
        }
        for name in names:
            self.restart(name)

    # -- clients

    def submit(
        self,
        node: str,
        f: str,
        key: Json = "x",
        argument: Json = None,
        *,
        level: str = "eventual",
        session: int = 0,
        blind: bool = False,
    ) -> Call:
        """Send a request, and go on at once. blind: without the session's context."""
        cell_key = (session, f"{level}/{key}" if level in ("eventual", "strong") else level)
        request: dict[str, Any] = {"f": f, "level": level, "key": key, "argument": argument}
        request["context"] = None if blind else self._contexts.get(cell_key)
        call = Call(node=node, session=session, request=request, begun=next(self._order))
        if not self._request(call, request):
            call.body = {"ok": False, "definite": True, "error": "down"}
            call.ended = next(self._order)
        return call

    def call(self, node: str, f: str, key: Json = "x", argument: Json = None, **more: Any) -> Any:
        """Send a request and wait for the answer."""
        call = self.submit(node, f, key, argument, **more)
        self.run_until(lambda: call.body is not None)
        return call.body

    # -- looking

    def status(self, name: str) -> Mapping[str, Any]:
        service = self.nodes[name].service
        assert service is not None, f"{name} is down"
        return service.admin("status")

    def dump(self, name: str) -> Any:
        service = self.nodes[name].service
        assert service is not None, f"{name} is down"
        return service.admin("dump")

    def cells(self, key: Json, level: str = "eventual") -> dict[str, Any]:
        """Return the cell of a key on each node that has one."""
        found = {}
        for name in self.nodes:
            for cell in self.dump(name)["cells"]:
                if cell["key"] == key and cell["level"] == level:
                    found[name] = cell
        return found

    def traced(self, event: str) -> list[dict[str, Any]]:
        return [
            record
            for node in self.nodes.values()
            for record in node.trace
            if record["event"] == event
        ]

    def settle(self, within: float = 30.0) -> None:
        """End all faults and wait until all replicas agree."""
        self.heal()
        self.network = replace(self.network, drop=0.0)
        self.crash_chance = 0.0
        for name in self.nodes:
            self.resume(name)
            self.restart(name)
        self.run_for(1.0)
        self.run_until(lambda: self._settled(), within)

    def _settled(self) -> bool:
        statuses = {name: self.status(name) for name in self.nodes}
        first = statuses["n1"]
        return all(
            not s["hints"]
            and not s["open"]
            and s["causal"] == first["causal"]
            and s["applied"] == first["applied"]
            and all(root == statuses[peer]["roots"][name] for peer, root in s["roots"].items())
            for name, s in statuses.items()
        )

    # -- the shell of each node

    def on_reply(self, call: Call) -> None:
        if call.body is not None and call.ok:
            level, key = call.request["level"], call.request["key"]
            name = f"{level}/{key}" if level in ("eventual", "strong") else level
            self._contexts[call.session, name] = call.body["context"]

    def _perform(self, node: VirtualNode, effects: list[Effect]) -> list[Event]:
        crashing = self.random.random() < self.crash_chance and node.boots > 0
        stage = self.random.randrange(4) if crashing else None
        if stage == 0:
            self.crash(node.options.node)
            return []
        done: list[Event] = []
        for effect in effects:
            if isinstance(effect, Persist):
                if stage == 3 and self.random.random() < 0.5:
                    break
                if effect.replaces:
                    node.disk.clear()
                node.disk.extend(effect.records)
                if effect.mark is not None:
                    done.append(Persisted(effect.mark))
        if stage == 3:
            self.crash(node.options.node)
            return []
        node.trace += [
            {"event": e.event, "node": node.options.node, **e.fields}
            for e in effects
            if isinstance(e, Trace)
        ]
        for effect in effects:
            if stage == 1 and self.random.random() < 0.3:
                break
            self._let_out(node, effect)
        if stage is not None:
            self.crash(node.options.node)
            return []
        return done
