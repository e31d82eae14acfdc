"""Keeps faults within `System.tolerates_memory_loss`: how many nodes may lose their memory at once.

A system that recovers its state from its peers never promised to survive the restart of them all.
A node is *away* from the moment at which a fault that ends its processes begins, until the system's
`all_rejoined` has returned True after the healing. Without that method, it is away for the whole
recovery bound.

The limit cannot be applied when faults are drawn: their nodes are chosen only when they are due,
and nobody knows in advance how long a node needs to rejoin. So the scheduler passes each fault to
`admit` once its nodes are chosen. A random fault is *narrowed* to the nodes that fit, or waits if
none does. A fault that the user wrote stays as it is, and gets a warning.

A *rolling* fault restarts its nodes one by one, and waits for `all_rejoined` in between. It counts
as one node, if it begins when all nodes are back and no other fault can keep one from rejoining.
"""

from collections.abc import Callable, Collection, Sequence
from concurrent.futures import Future, wait
from dataclasses import dataclass, field
from typing import Protocol

from msgspec import structs

from splitbrain.core.effects import MILD_EFFECTS, Effect
from splitbrain.core.episode import failover_s
from splitbrain.core.errors import HarnessError, NotInjectedYetError
from splitbrain.core.facets import Testbed
from splitbrain.core.facts import MINORITY
from splitbrain.core.fault import Fault, ResolvedFault
from splitbrain.core.randomness import Keyed
from splitbrain.core.system import recovery_bound_s
from splitbrain.engine.controller.background import in_background

_LOSES_MEMORY = frozenset({Effect.ENDS_PROCESS, Effect.UPGRADES})
_ANY_NODES = (None, "one", "minority", "majority", "all")
"""The targets that do not care which nodes they hit."""
_ANSWER_S = 0.5
"""How long the scheduler waits for `all_rejoined`. A later answer serves the next attempt."""


class _Entry(Protocol):
    """The part of the scheduler's entry for a fault that matters here."""

    nodes: tuple[str, ...]
    ready_s: float | None
    """When it was healed and its daemons were ready; None until then."""
    took_hold_s: float | None


@dataclass(slots=True, kw_only=True)
class MemoryLimit:
    """Follows the faults of one run. Times are seconds since the start of the schedule."""

    most: int | str
    """A number of nodes, or "minority", which applies to each role."""
    testbed: Testbed
    is_enforced: bool
    """False if the user wrote the faults."""
    seed: int
    _losses: list[_Entry] = field(default_factory=list)
    """The faults whose nodes are away."""
    _query: Future[bool] | None = None

    def admit(
        self,
        entry: _Entry,
        resolved: ResolvedFault,
        *,
        effects: Collection[Effect],
        active_effects: Collection[Effect],
        now_s: float,
        resolve: Callable[[Fault], ResolvedFault] | None,
    ) -> tuple[ResolvedFault, str | None]:
        """Return the fault as it may be injected now, and a warning if it exceeds the limit.

        effects: those that its nemesis declares. active_effects: those of all unhealed faults.
        resolve: chooses nodes for a changed fault. None if they must stay, as in a replay.

        Raises: NotInjectedYetError if it has to wait, HarnessError if it can never be injected.
        """
        if _LOSES_MEMORY.isdisjoint(effects):
            return resolved, None
        self._forget_rejoined(now_s)
        away = {node for loss in self._losses for node in loss.nodes}

        is_rolling = _is_rolling(resolved)
        groups = [[node] for node in resolved.nodes] if is_rolling else [list(resolved.nodes)]
        can_fit = all(self._allows(group) for group in groups)
        if self.is_enforced and (can_fit or resolve is not None):
            if is_rolling:
                self._require_calm(away, active_effects, can_fit=can_fit)
            elif not self._allows({*away, *resolved.nodes}):
                resolved = self._narrow(resolved, away, resolve)
                groups = [list(resolved.nodes)]

        self._losses.append(entry)
        self._query = None  # its answer would be from before this fault
        excess = next((nodes for group in groups if not self._allows(nodes := {*away, *group})), ())
        if not excess:
            return resolved, None
        return resolved, (
            f"with {resolved.fault.id}, {', '.join(sorted(excess))} may lack their memory at once, "
            f"but the system declares `tolerates_memory_loss = {self.most!r}`"
        )

    def _allows(self, nodes: Collection[str]) -> bool:
        if self.most != MINORITY:
            return len(nodes) <= int(self.most)
        roles = [role.nodes for role in self.testbed.roles.values()] or [self.testbed.nodes]
        return all(2 * len({*nodes} & {*role}) < len(role) for role in roles if role)

    def _forget_rejoined(self, now_s: float) -> None:
        """Drop the faults whose nodes have their state again."""
        facts = self.testbed.facts
        pace = self.testbed.pace
        if self.testbed.all_rejoined is None:
            # A warning needs more than a guess, so there a node is back once it is ready.
            needed_s = recovery_bound_s(facts) * pace if self.is_enforced else 0.0
            self._losses = [
                loss
                for loss in self._losses
                if loss.ready_s is None or now_s < loss.ready_s + needed_s
            ]
            return

        # Peers that have not yet noticed a short fault may claim that nobody is missing.
        notice_s = failover_s(facts, recovery_bound_s(facts)) * pace if self.is_enforced else 0.0
        may_be_back = all(
            loss.ready_s is not None and now_s >= (loss.took_hold_s or 0.0) + notice_s
            for loss in self._losses
        )
        if self._losses and may_be_back and self._ask_all_rejoined():
            self._losses = []

    def _ask_all_rejoined(self) -> bool:
        """Return whether the system says in time that all nodes are back. An error means no."""
        assert self.testbed.all_rejoined is not None
        query = self._query or in_background(self.testbed.all_rejoined, "rejoin query")
        is_answered = bool(wait([query], _ANSWER_S).done)
        self._query = None if is_answered else query
        return is_answered and query.exception() is None and query.result() is True

    def _require_calm(
        self, away: Collection[str], active_effects: Collection[Effect], *, can_fit: bool
    ) -> None:
        """Check that a rolling fault would find each node back before it stops the next."""
        if not can_fit:
            raise HarnessError("`tolerates_memory_loss` does not allow restarting its nodes")
        if self.testbed.all_rejoined is None:
            raise HarnessError("with `tolerates_memory_loss`, it needs the method `all_rejoined`")
        if away or not MILD_EFFECTS.issuperset(active_effects) or not self._ask_all_rejoined():
            raise NotInjectedYetError("it waits until all nodes have rejoined")

    def _narrow(
        self,
        resolved: ResolvedFault,
        away: Collection[str],
        resolve: Callable[[Fault], ResolvedFault] | None,
    ) -> ResolvedFault:
        """Return the fault for those of its nodes that fit. Raises: as `admit`."""
        fault = resolved.fault
        if not any(self._allows([node]) for node in resolved.nodes):
            raise HarnessError("`tolerates_memory_loss` does not allow restarting its nodes")
        if resolve is not None and (nodes := self._choose_nodes(resolved, away)):
            narrowed = resolve(structs.replace(fault, target=[*nodes]))
            if self._allows({*away, *narrowed.nodes}):  # a user's nemesis may ignore the target
                return narrowed
        advice = "" if self.testbed.all_rejoined else ", since the system has no `all_rejoined`"
        names = ", ".join(sorted(away))
        why = f"{names} may not have rejoined{advice}" if away else "it hits too many nodes"
        raise NotInjectedYetError(f"`tolerates_memory_loss` forbids it: {why}")

    def _choose_nodes(self, resolved: ResolvedFault, away: Collection[str]) -> Sequence[str]:
        """Return as many of a fault's nodes as fit, without those that another fault still has."""
        busy = {node for loss in self._losses if loss.ready_s is None for node in loss.nodes}
        candidates = Keyed.of(self.seed, "narrow", resolved.fault.id).shuffled([*resolved.nodes])
        # Rather than wait for a whole recovery bound, hit a node again that is away in any case.
        may_hit_others = self.testbed.all_rejoined is None and resolved.fault.target in _ANY_NODES
        if may_hit_others:
            candidates = [*candidates, *sorted({*away} - {*candidates})]

        chosen: list[str] = []
        for node in candidates:
            if node not in busy and self._allows({*away, *chosen, node}):
                chosen.append(node)
        return sorted(chosen[: len(resolved.nodes)])


def _is_rolling(resolved: ResolvedFault) -> bool:
    detail = resolved.detail if isinstance(resolved.detail, dict) else {}
    return detail.get("rolling") is True and len(resolved.nodes) > 1
