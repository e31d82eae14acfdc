"""Publish and subscribe: some workers publish, others subscribe with all kinds of filters.

Topics have two levels, as in t/1/2. A filter is an exact topic, a regular expression, or has a
wildcard as in MQTT: + matches one level, and # all the rest.
"""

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
"""One in this many operations of a publisher asks who subscribes to a topic, and publishes
nothing."""

PAUSE_RATIO = 4
"""Ratio between the length of a subscription and the pause before the next."""

Kind = Literal["exact", "level", "rest", "regex"]
"""The kinds of filter: "exact" is like t/1/2, "level" like t/+/2, and "rest" like t/1/#."""
KINDS: tuple[Kind, ...] = ("exact", "level", "rest", "regex")


class Subscriber(msgspec.Struct, frozen=True):
    """A worker that subscribes, waits, unsubscribes, pauses, and begins again.

    A quarter of its subscriptions are permanent, and end only when its process does. While it
    waits, `step` returns `Pending` with the time at which to ask again. `is_fixed` says that no
    event can make its next operation due before that time.
    """

    rng: Keyed
    kinds: tuple[Kind, ...]
    topics: int
    lasting_ns: int
    """The mean length of a temporary subscription. With 0, all are permanent."""
    number: int = 0
    """How many subscriptions this worker has attempted."""
    process: int = -1
    """The owner of this subscription; a new process has to subscribe again."""
    topic_filter: str | None = None
    """The filter of the current subscription, or None between subscriptions."""
    until_ns: int | None = None
    """When the current subscription or pause ends. None for a permanent subscription, and before
    the first one."""

    def step(self, context: Context) -> Step:
        if self.topic_filter is None:
            if self.until_ns is not None and context.time_ns < self.until_ns:
                return Pending(self.until_ns, is_fixed=True), self
            return self._subscribe(context)

        if self.process != context.process:
            return self._subscribe(context)
        if self.until_ns is None or context.time_ns < self.until_ns:
            return Pending(self.until_ns, is_fixed=True), self
        return Invocation("unsubscribe", self.topic_filter), self

    def _subscribe(self, context: Context) -> Step:
        number = self.number + 1
        rng = self.rng.child(context.worker, number)
        kind = self.kinds[(context.worker + number) % len(self.kinds)]
        topic_filter = _draw_filter(rng, kind, self.topics)
        # The last argument of each draw is a label that makes it independent, not a bound.
        lasting_ns = int(rng.uniform(0.5, 1.5, 1) * self.lasting_ns)
        is_permanent = not self.lasting_ns or rng.integer(4, 2) == 0

        next_state = msgspec.structs.replace(
            self,
            number=number,
            process=context.process,
            topic_filter=topic_filter,
            until_ns=None if is_permanent else context.time_ns + lasting_ns,
        )
        return Invocation("subscribe", topic_filter), next_state

    def update(self, context: Context, event: Event) -> Generator:
        """Begin a pause once the worker certainly has no subscription."""
        has_unsubscribed = event.f == "unsubscribe" and event.outcome is Outcome.OK
        was_refused = event.f == "subscribe" and event.outcome is Outcome.FAIL
        if not (has_unsubscribed or was_refused):
            return self

        pause_ns = self.lasting_ns // PAUSE_RATIO
        return msgspec.structs.replace(self, topic_filter=None, until_ns=context.time_ns + pause_ns)


def _draw_filter(rng: Keyed, kind: Kind, topics: int) -> str:
    # 3 and 4 label the draws; they are not bounds.
    first_level = 1 + rng.integer(topics, 3)
    second_level = 1 + rng.integer(topics, 4)
    if kind == "exact":
        return f"t/{first_level}/{second_level}"
    if kind == "level":
        return f"t/+/{second_level}"
    if kind == "rest":
        return f"t/{first_level}/#"
    return f"regex:t/[{first_level}-9]/({second_level}|[13579])"


def make_publisher(rng: Keyed, topics: int) -> Generator:
    """Return messages with a unique value each, and occasional requests for the subscribers."""

    def make_operation(number: int) -> Invocation:
        operation_rng = rng.child(number)
        # The last argument of each draw is a label that makes it independent, not a bound.
        topic = f"t/{1 + operation_rng.integer(topics, 0)}/{1 + operation_rng.integer(topics, 1)}"
        if operation_rng.integer(QUERY_SHARE, 2) == 0:
            return Invocation("subscribers", topic)
        return Invocation("publish", topic, number)

    return Numbered(make_operation)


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
    # Workers need not use the same key at once. The races here are between a message, whose key is
    # a topic, and a subscription, whose key is a filter.
    needs_contention = False
    checker = "splitbrain.checkers.data_types.delivery:Delivery"
    # The values that a hunt may choose for each parameter.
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

        messages = make_publisher(rng.child("publisher"), parameters.topics)
        subscriber = Subscriber(
            rng.child("subscriber"),
            parameters.kinds,
            parameters.topics,
            parameters.lasting_ms * 1_000_000,
        )
        return reserve(
            (subscribers, each_worker(subscriber)),
            # `at_rate` multiplies by the number of all workers, but only the publishers count.
            rest=at_rate(messages, load, rng, WORKER_RATE_HZ * publishers / load.concurrency),
        )

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        """Ask for the subscribers of every topic, and subscribe once more for a moment."""
        topics = [key for key in keys if isinstance(key, str) and _is_topic(key)]
        # Subscribe and then unsubscribe, trying each up to `FINAL_TRIES` times until it succeeds.
        brief_subscription = [
            limit(until_ok(repeat(once(f, "last/#"))), FINAL_TRIES)
            for f in ("subscribe", "unsubscribe")
        ]
        queries = final_reads(load, (Invocation("subscribers", key) for key in topics))
        # One worker shows that subscribing works again, while the others make the queries.
        return reserve((1, sequence(*brief_subscription)), rest=queries)


def _is_topic(key: str) -> bool:
    """Return whether a key is a plain topic, rather than a pattern."""
    return not key.startswith("regex:") and "+" not in key and "#" not in key
