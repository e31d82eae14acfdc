"""Publish and subscribe: some workers publish, others subscribe with all kinds of filters."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.generator import Context, Event, Generator, Invocation, Pending
from splitbrain.core.operation import PUBSUB, Outcome
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.workload import Load
from splitbrain.generators import each_worker, limit, once, repeat, reserve, sequence, until_ok
from splitbrain.generators.base import Numbered, Step
from splitbrain.workloads.final_reads import FINAL_TRIES, final_reads
from splitbrain.workloads.keyed import Count, KeyedWorkload, Positive, at_rate

WORKER_RATE_HZ = 20.0
"""Default messages per second and publisher."""

QUERY_SHARE = 20
"""One in this many operations of a publisher requests the subscribers instead."""

PAUSED = 4
"""Ratio between the length of a subscription and the pause before the next."""

Kind = Literal["exact", "level", "rest", "regex"]
KINDS: tuple[Kind, ...] = ("exact", "level", "rest", "regex")


class Subscriber(msgspec.Struct, frozen=True):
    """One subscription at a time: a quarter of them are permanent, the others temporary."""

    rng: Keyed
    kinds: tuple[Kind, ...]
    topics: int
    lasting_ns: int
    number: int = 0
    process: int = -1
    """The owner of this subscription; a new process has to subscribe again."""
    wanted: str | None = None
    """Its filter; None: no subscription."""
    until_ns: int | None = None
    """When it ends, or the next one starts; None: never, or at once."""

    def step(self, context: Context) -> Step:
        is_early = self.until_ns is None or context.time_ns < self.until_ns
        if self.wanted is None and self.until_ns is not None and is_early:
            return Pending(self.until_ns, is_fixed=True), self
        if self.wanted is None or self.process != context.process:
            number = self.number + 1
            draws = self.rng.child(context.worker, number)
            wanted = _filter(draws, self.kinds[(context.worker + number) % len(self.kinds)], self)
            lasting_ns = int(draws.uniform(0.5, 1.5, 1) * self.lasting_ns)
            stays = not self.lasting_ns or draws.integer(4, 2) == 0
            after = msgspec.structs.replace(
                self,
                number=number,
                process=context.process,
                wanted=wanted,
                until_ns=None if stays else context.time_ns + lasting_ns,
            )
            return Invocation("subscribe", wanted), after
        if is_early:
            return Pending(self.until_ns, is_fixed=True), self
        return Invocation("unsubscribe", self.wanted), self

    def update(self, context: Context, event: Event) -> Generator:
        done = "unsubscribe" if event.outcome is Outcome.OK else "subscribe"
        if event.outcome is Outcome.INFO or event.f != done:
            return self
        pause_ns = self.lasting_ns // PAUSED
        return msgspec.structs.replace(self, wanted=None, until_ns=context.time_ns + pause_ns)


def _filter(draws: Keyed, kind: Kind, subscriber: Subscriber) -> str:
    first, second = (1 + draws.integer(subscriber.topics, draw) for draw in (3, 4))
    if kind == "exact":
        return f"t/{first}/{second}"
    if kind == "level":
        return f"t/+/{second}"
    return f"t/{first}/#" if kind == "rest" else f"regex:t/[{first}-9]/({second}|[13579])"


def publisher(rng: Keyed, topics: int) -> Generator:
    """Return messages with a unique value each, and occasional requests for the subscribers."""

    def operation(number: int) -> Invocation:
        own = rng.child(number)
        topic = f"t/{1 + own.integer(topics, 0)}/{1 + own.integer(topics, 1)}"
        if own.integer(QUERY_SHARE, 2) == 0:
            return Invocation("subscribers", topic)
        return Invocation("publish", topic, number)

    return Numbered(operation)


class TopicParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the topics workload."""

    subscribers: Count = 0
    """Clients that subscribe, while the others publish; 0: half of them."""
    topics: Positive = 3
    """With the value N, the topics are t/1/1 to t/N/N."""
    kinds: tuple[Kind, ...] = KINDS
    """Kinds of filters, used in turn."""
    lasting_ms: Count = 4000
    """Mean length of a temporary subscription; 0: all are permanent."""

    def __post_init__(self) -> None:
        if not self.kinds:
            raise ValueError("kinds must name at least one")
        if self.topics > 99:
            raise ValueError("there are 99 topics a level at most")


class Topics(KeyedWorkload[TopicParameters]):
    """Publishers and subscribers, spread over all nodes."""

    name = "topics"
    vocabulary = PUBSUB
    parameters = TopicParameters
    needs_contention = False  # messages race with subscriptions, whose keys are filters
    checker = "splitbrain.checkers.data_types.delivery:Delivery"
    drawable_parameters = {
        "topics": (1,),
        "kinds": tuple([kind] for kind in KINDS),
        "lasting_ms": (0, 500),
    }
    facts = {}

    def operations(self, load: Load, parameters: TopicParameters, rng: Keyed) -> Generator:
        """Return subscriptions for the first workers and messages for the others.

        Raises: UsageError for too few workers.
        """
        subscribers = parameters.subscribers or load.concurrency // 2
        publishers = load.concurrency - subscribers
        if subscribers < 1 or publishers < 1:
            message = f"{load.concurrency} workers cannot both subscribe and publish: use more"
            raise UsageError(message)
        messages = publisher(rng.child("publisher"), parameters.topics)
        subscriber = Subscriber(
            rng.child("subscriber"),
            parameters.kinds,
            parameters.topics,
            parameters.lasting_ms * 1_000_000,
        )
        return reserve(
            (subscribers, each_worker(subscriber)),
            rest=at_rate(messages, load, rng, WORKER_RATE_HZ * publishers / load.concurrency),
        )

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        """Ask for the subscribers of every topic, and subscribe once more for a moment."""
        topics = [key for key in keys if isinstance(key, str) and _is_topic(key)]
        moment = [
            limit(until_ok(repeat(once(f, "last/#"))), FINAL_TRIES)
            for f in ("subscribe", "unsubscribe")
        ]
        subscribers = final_reads(load, (Invocation("subscribers", key) for key in topics))
        return reserve((1, sequence(*moment)), rest=subscribers)


def _is_topic(key: str) -> bool:
    return not key.startswith("regex:") and not {*key} & {*"+#"}
