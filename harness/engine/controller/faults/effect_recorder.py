"""Records what one fault does: its nemesis gets a testbed whose facets report their calls.

Checkers need to know the *effects* of a fault, such as that it ended a process on n2, even if a
user wrote its nemesis. A nemesis acts through the *facets* of a testbed: its daemons, network,
disks and so on. So each facet is wrapped, and a *hook* derives the effects from the arguments of
each call.

For example, `daemons.kill(layer, ["n2"])` during the injection is recorded as `ENDS_PROCESS` and
`HOLDS_DOWN` on n2. The second means that the daemon stays away until the fault is healed.
"""
# ruff: noqa: ARG001, ARG005 - unused parameters keep their names, for calls by keyword

from collections import UserDict
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from itertools import product
from typing import Any

from splitbrain.core.effects import POWER_CUT, REBOOT, Effect
from splitbrain.core.facets import CLIENTS, DiskFault, FailedFileCall, SignalOutcome, Testbed
from splitbrain.core.journal import FaultState


@dataclass
class _HookedProxy:
    """A proxy for `_inner` that calls a method's hook, if it has one, before the method."""

    _inner: object
    _hooks: Mapping[str, Callable[..., None]]

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401
        attribute = getattr(self._inner, name)
        # An optional method is None on a facet that does not implement it.
        if attribute is None or name not in self._hooks:
            return attribute
        return _add_hook(attribute, self._hooks[name])


def _add_hook(call: Callable[..., Any], hook: Callable[..., None]) -> Callable[..., Any]:
    def call_with_hook(*arguments: object, **named: object) -> object:
        hook(*arguments, **named)  # record first: a call that fails may still have an effect
        return call(*arguments, **named)

    return call_with_hook


class EffectRecorder:
    """The effects of one fault. Any thread of its nemesis may use `testbed`.

    A nemesis also declares its effects. These are recorded for its targets when the real effects
    cannot be derived: if it runs commands on the hosts, or uses no facet at all.
    """

    def __init__(
        self, testbed: Testbed, declared: Collection[Effect], targets: Collection[str]
    ) -> None:
        self._declared = declared
        self._targets = frozenset(targets or testbed.nodes)
        self._seen: set[tuple[Effect, str]] = set()
        self._state = FaultState.INJECTING
        self.client_links: frozenset[str] = frozenset()
        """The nodes whose links to the clients the fault has hit."""
        self.testbed = self._wrap_testbed(testbed)

    def enter_state(self, state: FaultState) -> dict[str, list[str]]:
        """Note the fault's new state, and return the affected nodes by effect.

        Before the injection nothing has been seen yet, so the declared effects are returned.
        """
        self._state = state
        expected = {*product(self._declared, self._targets)}
        # If no hook has recorded anything during the injection, trust the declaration.
        if state == FaultState.ACTIVE and not self._seen:
            self._seen |= expected

        nodes_by_effect: dict[str, list[str]] = {}
        for effect, node in sorted(expected if state == FaultState.INJECTING else self._seen):
            nodes_by_effect.setdefault(effect.value, []).append(node)
        return nodes_by_effect

    def effects(self) -> frozenset[Effect]:
        return frozenset(effect for effect, _ in self._seen.copy())

    def list_nodes(self, effect: Effect) -> list[str]:
        """Return the nodes on which the fault has had an effect."""
        return sorted(node for seen, node in self._seen.copy() if seen is effect)

    def _add(self, nodes: Iterable[str], *effects: Effect) -> None:
        self._seen |= {*product(effects, nodes)}

    def _add_stop(self, nodes: Iterable[str], effect: Effect) -> None:
        """Record a kill or pause. If it is part of the injection, also record `HOLDS_DOWN`.

        A kill during healing is not recorded, since it only serves to restart the daemon.
        """
        if self._state == FaultState.INJECTING:
            self._add(nodes, effect, Effect.HOLDS_DOWN)
        elif self._state == FaultState.ACTIVE:
            self._add(nodes, effect)

    def _note_release(self, layer: str) -> None:
        """Record that the nemesis has let its daemons run again before the fault is healed."""
        if self._state in (FaultState.INJECTING, FaultState.ACTIVE):
            self._seen -= {*product([Effect.HOLDS_DOWN], self.testbed.nodes)}

    def _add_links(self, peers: Mapping[str, Iterable[str]], effect: Effect) -> None:
        """Record an effect on the link from each node to each of its peers.

        The effect is attributed to those ends of a link that are targets of the fault, or to both
        if neither is. So isolating n1 affects only n1, although all nodes lose a link.
        """
        for node, node_peers in peers.items():
            for peer in node_peers:
                link = {node, peer} - {CLIENTS}
                if CLIENTS in (node, peer):
                    self.client_links |= link
                targeted = link & self._targets
                self._add(targeted or link, effect)

    def _note_silence(self, layer: str, nodes: Iterable[str], **_: object) -> None:
        self.client_links |= frozenset(nodes)

    def _note_disk_faults(self, layer: str, faults: Mapping[str, DiskFault]) -> None:
        for node, fault in faults.items():
            denies = fault.full or fault.read_only or fault.error
            self._add([node], Effect.DENIES_WRITES if denies else Effect.SLOWS_DISK)

    def _note_trap(self, layer: str, nodes: Iterable[str], trap: object, seed: int) -> None:
        if isinstance(trap, FailedFileCall):
            self._add(nodes, Effect.DENIES_WRITES)

    def _note_command(self, *_: object, **__: object) -> None:
        """Record the declared effects, since those of a command cannot be derived."""
        if self._state in (FaultState.INJECTING, FaultState.ACTIVE):
            self._add(self._targets, *self._declared)

    def _wrap_testbed(self, testbed: Testbed) -> Testbed:
        """Return a copy of the testbed in which each call that affects a node is recorded."""
        add = self._add
        wrappers: dict[str, Any] = {}
        for name, hooks in self._make_facet_hooks().items():
            if (facet := getattr(testbed, name)) is not None:
                wrappers[name] = _HookedProxy(facet, hooks)

        host_hooks = {"run": self._note_command, "put": self._note_command}
        wrappers["host"] = lambda node: _HookedProxy(testbed.host(node), host_hooks)

        class Failpoints(UserDict[str, tuple[str, int]]):
            """The addresses of the failpoints. To look one up counts as using it on that node."""

            def __getitem__(self, node: str) -> tuple[str, int]:
                add([node], Effect.SLOWS_PROCESS)
                return self.data[node]

        if testbed.failpoints:
            wrappers["failpoints"] = Failpoints(testbed.failpoints)
        if testbed.upgrade is not None:
            wrappers["upgrade"] = _add_hook(
                testbed.upgrade, lambda layer, node, *_, **__: add([node], Effect.UPGRADES)
            )
        if testbed.admin:
            wrappers["admin"] = {
                name: _add_hook(command, lambda node: add([node], Effect.ADMINISTERS))
                for name, command in testbed.admin.items()
            }
        return replace(testbed, **wrappers)

    def _make_facet_hooks(self) -> Mapping[str, Mapping[str, Callable[..., None]]]:
        """Return the hooks by facet and by method. Each has the parameters of its method.

        Where a hook passes a mapping such as `skews` to `add`, its keys are the affected nodes.
        """
        add = self._add
        add_stop = self._add_stop
        add_links = self._add_links

        def note_kill(
            layer: str, nodes: Iterable[str], daemon: str | None = None, **_: object
        ) -> None:
            add_stop(nodes, Effect.ENDS_PROCESS)

        def note_signalled_part(layer: str, node: str, daemon: str, outcome: SignalOutcome) -> None:
            is_stopped = outcome is SignalOutcome.STOPPED
            add([node], Effect.PAUSES_PROCESS if is_stopped else Effect.ENDS_PROCESS)

        def note_broken_requests(
            layer: str, nodes: Iterable[str], *_: object, **__: object
        ) -> None:
            add(nodes, Effect.BREAKS_REQUESTS)

        return {
            "daemons": {
                "kill": note_kill,
                "terminate": note_kill,
                "pause": lambda layer, nodes, daemon=None: add_stop(nodes, Effect.PAUSES_PROCESS),
                "hold_part": note_signalled_part,
                "heal": self._note_release,
            },
            "network": {
                "cut": lambda layer, grudge: add_links(grudge, Effect.CUTS_MESSAGES),
                "reject": lambda layer, grudge: add_links(grudge, Effect.CUTS_MESSAGES),
                "shape": lambda layer, faults: add_links(faults, Effect.DELAYS_MESSAGES),
                # Held messages do not arrive until the fault is healed, so this counts as a cut.
                "hold": lambda layer, ways: add_links(ways, Effect.CUTS_MESSAGES),
                "silence": self._note_silence,
            },
            "hosts": {
                "reboot": lambda node: add([node], *REBOOT),
                "cut_power": lambda nodes: add(nodes, *POWER_CUT),
            },
            "disks": {
                "fail": self._note_disk_faults,
                "corrupt": lambda corruptions: add(corruptions, Effect.DAMAGES_FILES),
            },
            "data_files": {
                "wipe": lambda node, kept: add([node], Effect.LOSES_ALL_DATA),
                "trap": self._note_trap,
            },
            "clocks": {"skew": lambda layer, skews: add(skews, Effect.CHANGES_CLOCKS)},
            "stress": {"stress": lambda layer, loads: add(loads, Effect.SLOWS_PROCESS)},
            "threads": {"pause": lambda layer, nodes, *_, **__: add(nodes, Effect.PAUSES_THREADS)},
            "dns": {"fail": lambda layer, faults: add(faults, Effect.BREAKS_DNS)},
            "resets": {"reset": note_broken_requests},
            "taps": {"strike": lambda layer, node: add([node], Effect.BREAKS_REQUESTS)},
            "cancels": {"cancel": note_broken_requests},
            "pods": {"remove": lambda node, **_: add([node], Effect.ENDS_PROCESS)},
            "members": {"change": lambda wish, node: add([node], Effect.CHANGES_MEMBERS)},
        }
