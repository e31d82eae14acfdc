"""Notifies an actor, the *watcher*, when another actor, the *target*, has stopped.

Here a *life* lasts from an actor's start to its stop; a path can have many lives in turn. The
watcher's node keeps sending a `Look` to the target's node, which answers with a `Seen`. The first
answer fixes which life is watched. An answer that this life no longer runs triggers the notice.

The target's node stores nothing about watches, so its crash cannot lose one. Silence proves
nothing, since the node may only be partitioned. So a notice is sent once and is true, but may be
late. Planted bugs break these rules through `Policy`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from .messages import Look, Name, Seen
from .outbox import ActorOutbox
from .policy import Policy


@dataclass(slots=True)
class _Watch:
    """One watcher's wait for the end of one target. A `Name` is an id that is never reused."""

    name: Name
    """The id of this watch, by which an answer refers to it."""
    watcher: str
    """The path of the watcher. A path is the address of an actor."""
    watcher_life: Name
    target: str
    """The path of the watched actor."""
    target_life: Name | None = None
    """The life of the watched actor; None until it was first seen."""
    unanswered_looks: int = 0


class Watches:
    """The watches of one node's actors.

    outbox: issues ids, sets timers, and writes the trace.
    look: sends a query to the target's node.
    notify: delivers a notice, given the paths of the watcher and the target.
    """

    def __init__(
        self,
        outbox: ActorOutbox,
        policy: Policy,
        look: Callable[[Look], None],
        notify: Callable[[str, str], None],
    ) -> None:
        self._outbox = outbox
        self._policy = policy
        self._look = look
        self._notify_watcher = notify
        self._open: dict[Name, _Watch] = {}

    def add(self, watcher: str, life: Name, target: str) -> None:
        """Start to watch, unless this watcher already does. life: that of the watcher."""
        if any(w.watcher_life == life and w.target == target for w in self._open.values()):
            return
        watch = _Watch(self._outbox.next_name(), watcher, life, target)
        self._open[watch.name] = watch
        self._check(watch)

    def forget(self, life: Name) -> None:
        """Drop the watches of a watcher that has stopped."""
        for watch in [w for w in self._open.values() if w.watcher_life == life]:
            del self._open[watch.name]

    def on_seen(self, seen: Seen) -> None:
        """Handle an answer: notify the watcher if the watched life has ended."""
        watch = self._open.get(seen.watch)
        if watch is None:
            return
        watch.unanswered_looks = 0
        if watch.target_life is None and seen.life is not None:
            watch.target_life = seen.life
            self._trace("watched", watch)
        # `lives` says whether the watched life still runs. It is also false if there was no such
        # actor, in which case `seen.life` is None.
        if not seen.lives:
            self._notify(watch)

    def targets(self) -> Sequence[tuple[str, Name | None]]:
        return [(watch.target, watch.target_life) for watch in self._open.values()]

    def _check(self, watch: _Watch) -> None:
        """Query the target and schedule the next query, for as long as the watch is open."""
        if watch.name not in self._open:
            return
        watch.unanswered_looks += 1
        self._outbox.after(self._outbox.options.watch_ns, lambda: self._check(watch))
        # Only a planted bug takes silence for death.
        if self._policy.presumes_dead(watch.unanswered_looks):
            self._notify(watch)
        else:
            self._look(Look(watch=watch.name, path=watch.target, life=watch.target_life))

    def _notify(self, watch: _Watch) -> None:
        if self._policy.forgets_watch:  # always, unless a bug is planted
            del self._open[watch.name]
        self._trace("notified", watch)
        self._notify_watcher(watch.watcher, watch.target)

    def _trace(self, event: str, watch: _Watch) -> None:
        self._outbox.trace(
            event,
            watch=watch.name,
            path=watch.watcher,
            life=watch.watcher_life,
            target=watch.target,
            target_life=watch.target_life,
        )
