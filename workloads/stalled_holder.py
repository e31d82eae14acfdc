"""Stalls the holder of a lock, as a long garbage collection would, until its lease has expired.

The length of the lease is not known, and the ordinary locks of the workload are used too briefly to
outlast one. So there is one extra lock. The worker that acquires it does nothing more, while the
others try to acquire it a few times a second, between their other operations. Once one succeeds,
that worker stalls in turn, and the former holder wakes up and releases a lock that is no longer its
own. If the system does not check the owner, that release frees the new holder's lock. The next
attempt to acquire it then succeeds too early, which reveals the bug.
"""

import msgspec
from msgspec.structs import replace

from splitbrain.core.generator import Context, Event, Generator, Invocation, Pending
from splitbrain.core.operation import Outcome
from splitbrain.generators.base import DONE, Step, Wrapper

ATTEMPT_INTERVAL_NS = 200_000_000
WAKE_INTERVAL_NS = 50_000_000
"""How often a stalled worker looks whether its stall is over."""
_PREFIX = "stalled/"


class Hold(msgspec.Struct, frozen=True):
    """A process that has acquired the extra lock, and when it wakes up to release it."""

    process: int
    key: str
    until_ns: int


class WithStalledHolder(Wrapper, frozen=True):
    """Adds the operations on the extra lock to those of the ordinary locks."""

    longest_ns: int
    """After this time a holder wakes up, even if nobody has taken its lock."""
    number: int = 0
    """The number in the key of the extra lock. It increases when a lock has to be abandoned."""
    next_attempt_ns: int = 0
    holds: tuple[Hold, ...] = ()
    """The current holder of the extra lock, and former holders that have yet to release it."""
    busy: frozenset[int] = frozenset()
    """The workers that hold an ordinary lock. They leave the extra lock alone, so that no client
    stalls with two locks."""

    @property
    def key(self) -> str:
        return f"{_PREFIX}{self.number}"

    def step(self, context: Context) -> Step:
        """Let a holder stall or release. Others try the extra lock if due, or work as usual."""
        now_ns = context.time_ns
        for hold in self.holds:
            if hold.process == context.process:
                if now_ns < hold.until_ns:
                    return Pending(now_ns + WAKE_INTERVAL_NS, is_fixed=True), self
                return Invocation("release", hold.key), self

        if now_ns >= self.next_attempt_ns and context.worker not in self.busy:
            next_state = replace(self, next_attempt_ns=now_ns + ATTEMPT_INTERVAL_NS)
            return Invocation("acquire", self.key), next_state

        step, generator = self.generator.step(context)
        return (None, DONE) if step is None else (step, replace(self, generator=generator))

    def update(self, context: Context, event: Event) -> Generator:
        if str(event.key).startswith(_PREFIX):
            return self._update_extra_lock(context, event)

        holds_ordinary_lock = _is_granted(event) or _is_refused_release(event)
        busy = self.busy | {event.worker} if holds_ordinary_lock else self.busy - {event.worker}
        return replace(self, generator=self.generator.update(context, event), busy=busy)

    def _update_extra_lock(self, context: Context, event: Event) -> Generator:
        """Begin or end a hold. The wrapped generator never sees these events."""
        if _is_granted(event):
            # The lock has a new holder, so the earlier ones wake up and release it.
            woken = [replace(hold, until_ns=0) for hold in self.holds]
            new_hold = Hold(event.process, str(event.key), context.time_ns + self.longest_ns)
            return replace(self, holds=(*woken, new_hold))
        if _is_refused_release(event):
            return self  # the hold stays, so `step` repeats the release

        # The process has released the extra lock or failed to acquire it, or the outcome of its
        # operation is unknown.
        holds = tuple(hold for hold in self.holds if hold.process != event.process)
        if event.outcome is Outcome.INFO and not holds:
            # The lock may now be held forever without anyone knowing, so use a new one.
            return replace(self, holds=holds, number=self.number + 1)
        return replace(self, holds=holds)


def _is_granted(event: Event) -> bool:
    return event.f == "acquire" and event.outcome is Outcome.OK and event.applied


def _is_refused_release(event: Event) -> bool:
    return event.f == "release" and event.outcome is Outcome.FAIL
