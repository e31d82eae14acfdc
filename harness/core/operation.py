"""One operation of a history, and the closed set of operations that a workload may use."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum

from splitbrain.core.errors import ContractError
from splitbrain.core.value import Value, same


class Outcome(StrEnum):
    """What is known about an operation's effect.

    OK: it happened. FAIL: it certainly did not and will not. INFO: it may have happened, now or at
    any later time, so it is concurrent with everything after its invocation.
    """

    OK = "ok"
    FAIL = "fail"
    INFO = "info"


@dataclass(frozen=True, slots=True, kw_only=True)
class Operation:
    """An invocation with its completion.

    start_ns, end_ns: the controller's monotonic clock, only for people, durations and plots.
    """

    process: int
    """The single-threaded logical client; never used again after INFO."""
    session: int
    """Keeps its context across processes and nodes."""
    f: str
    """The name of the function."""
    outcome: Outcome
    """What is known about its effect."""
    invoke_index: int
    """Index of the invocation in the journal; these indexes define the order."""
    complete_index: int | None = None
    """Index of the completion in the journal, None while the operation is open."""
    key: Value = None
    """Independent checks are split by it; None if the vocabulary has no keys."""
    argument: Value = None
    """A JSON value."""
    result: Value = None
    """A JSON value, None if nothing was returned."""
    applied: bool = True
    """False if a precondition did not hold, as for a compare-and-set that did not match; the
    operation then only observes."""
    version: int | None = None
    """The operation's position in the system's own order (log index, revision)."""
    node: str | None = None
    """The node that answered, or was asked."""
    start_ns: int = 0
    end_ns: int | None = None
    error: str | None = None
    """Why it failed, or why its outcome is unknown."""

    @property
    def took_effect(self) -> bool:
        """Whether the operation certainly took effect: it succeeded and was applied."""
        return self.outcome is Outcome.OK and self.applied

    @property
    def may_take_effect(self) -> bool:
        """Whether the operation took effect, or may have, or may do so at any later time."""
        return self.outcome is Outcome.INFO or self.took_effect

    def returned(self, value: Value) -> bool:
        """Return whether it may have returned this value; always True if the outcome is unknown."""
        return self.outcome is not Outcome.OK or same(self.result, value)


class Kind(StrEnum):
    """The type of an argument or a result.

    NONE: nothing. INTEGER: an integer. VALUE: any JSON value. PAIR: a list of two values. LIST: a
    list.
    """

    NONE = "none"
    INTEGER = "integer"
    VALUE = "value"
    PAIR = "pair"
    LIST = "list"


@dataclass(frozen=True, slots=True, kw_only=True)
class Function:
    """One function of a vocabulary."""

    name: str
    """The operation's `f`."""
    argument: Kind = Kind.NONE
    result: Kind = Kind.NONE


@dataclass(frozen=True, slots=True, kw_only=True)
class Vocabulary:
    """The functions that a workload may call."""

    functions: Mapping[str, Function] = field(default_factory=dict)
    """By name."""
    keyed: bool = True
    """Whether operations have keys."""
    has_texts: bool = field(default=False, compare=False)
    """Whether the values of this run are texts instead of integers; see `max_value_bytes`."""

    @classmethod
    def of(cls, *functions: Function | str, keyed: bool = True) -> Vocabulary:
        """Build a vocabulary from functions, or their names if any value is allowed.

        Raises: ContractError when two share a name.
        """
        table: dict[str, Function] = {}
        for given in functions:
            function = (
                Function(name=given, argument=Kind.VALUE, result=Kind.VALUE)
                if isinstance(given, str)
                else given
            )
            if function.name in table:
                raise ContractError(f"the vocabulary names {function.name!r} twice")
            table[function.name] = function
        return cls(functions=table, keyed=keyed)

    def without(self, names: Collection[str]) -> Vocabulary:
        """Return a vocabulary without these functions."""
        left = {name: item for name, item in self.functions.items() if name not in names}
        return replace(self, functions=left)

    def with_functions(self, added: Mapping[str, Function]) -> Vocabulary:
        """Return a vocabulary that has these functions too."""
        return replace(self, functions={**self.functions, **added})

    def __contains__(self, f: object) -> bool:
        return f in self.functions

    def __iter__(self) -> Iterator[Function]:
        return iter(self.functions.values())


READ = Function(name="read", result=Kind.VALUE)
WRITE = Function(name="write", argument=Kind.VALUE)
CAS = Function(name="cas", argument=Kind.PAIR)
APPEND = Function(name="append", argument=Kind.VALUE)
DELETE = Function(name="delete")
ADD = Function(name="add", argument=Kind.VALUE)
REMOVE = Function(name="remove", argument=Kind.VALUE)
TXN = Function(name="txn", argument=Kind.LIST, result=Kind.LIST)

INCREMENT = Function(name="increment", argument=Kind.VALUE)
DECREMENT = Function(name="decrement", argument=Kind.VALUE)
TRANSFER = Function(name="transfer", argument=Kind.VALUE, result=Kind.VALUE)
GENERATE = Function(name="generate", result=Kind.VALUE)
ENQUEUE = Function(name="enqueue", argument=Kind.VALUE)
DEQUEUE = Function(name="dequeue", result=Kind.VALUE)
DRAIN = Function(name="drain", result=Kind.LIST)
SEND = Function(name="send", argument=Kind.VALUE, result=Kind.VALUE)
POLL = Function(name="poll", argument=Kind.VALUE, result=Kind.LIST)
ACQUIRE = Function(name="acquire", result=Kind.VALUE)
RELEASE = Function(name="release")

PUBLISH = Function(name="publish", argument=Kind.VALUE)
SUBSCRIBE = Function(name="subscribe")
UNSUBSCRIBE = Function(name="unsubscribe")
SUBSCRIBERS = Function(name="subscribers", result=Kind.LIST)

REGISTER = Vocabulary.of(READ, WRITE, CAS)
"""Registers, one per key: read, write, and compare-and-set with the argument [old, new]."""

KEYED_STORE = Vocabulary.of(READ, WRITE, CAS, APPEND)
"""A key-value store: registers with `append`, which extends the value."""

STORE = Vocabulary.of(READ, WRITE, DELETE, ADD, REMOVE)
"""A replicated store: values that are read, written and deleted, and carts of items.

A read returns the value, or the list of all concurrent siblings, depending on what the store
guarantees for the key; `add` and `remove` change one item of a cart, which holds a list.
"""

TRANSACTIONS = Vocabulary.of(TXN, keyed=False)
"""Transactions: lists of micro-operations [f, key, value], executed atomically.

`append` adds an element to a list, `w` writes a register, `r` reads either: its value is null in
the argument and the value read in the result.
"""

SET = Vocabulary.of(ADD, READ)
"""Sets, one per key: `add` adds an element, `read` returns the list of all."""

COUNTER = Vocabulary.of(READ, INCREMENT, DECREMENT)
"""Counters, one per key, starting at 0; they change by the argument, or by 1 if it is null."""

BANK = Vocabulary.of(READ, TRANSFER, keyed=False)
"""A bank: a read returns the balances of all accounts at one moment, as a map.

A transfer has the argument {"from", "to", "amount"}, and is not applied if it would overdraw.
"""

OPENING_BALANCES: Mapping[str, int] = {str(number): 10 for number in range(8)}
"""The accounts of every bank with their initial balances; workloads and systems rely on them."""

IDS = Vocabulary.of(GENERATE, keyed=False)
"""Identifiers: each `generate` returns a unique one."""

QUEUE = Vocabulary.of(ENQUEUE, DEQUEUE, DRAIN)
"""Queues, one per key: each enqueued element is dequeued exactly once.

A dequeue from an empty queue is not applied: it only observes, and its result is null. `drain`
dequeues until the queue is empty, and returns the list.
"""

LOG = Vocabulary.of(SEND, POLL)
"""Logs, one per key, as in Kafka, NATS JetStream or Redis streams.

`send` appends a value and returns its offset, null if the system does not report it; offsets grow,
and may have gaps. `poll` returns the next [offset, value] pairs of a session, which continue after
the last ones, or start at the offset given as argument.
"""

WATCHES = Vocabulary.of(
    Function(name="update", argument=Kind.LIST, result=Kind.LIST),
    Function(name="compact", argument=Kind.INTEGER, result=Kind.INTEGER),
    Function(name="watch", argument=Kind.VALUE, result=Kind.VALUE),
    Function(name="receive", argument=Kind.VALUE, result=Kind.LIST),
)
"""Numbered items in a store with revisions, one collection per key, as in etcd.

`update` makes the changes [item, value] atomically, where null deletes. It returns those that had
an effect, and their revision as its version. `compact` discards all but so many revisions, and
returns the oldest that is left. `watch` replaces a "stream" by one with a watch for every "width"
of the "items" [first, end], from the revision that is "start" after the present one; if that is
null, from the oldest that this client's last `compact` left. `receive` returns the responses that
have arrived on a "stream": each has the number of its "watch", its "node", "items" and "start", and
"events" [revision, item, value] or the revision of its "progress". Both ask for "progress" if that
is true.
"""

LEASES = Vocabulary.of(
    Function(name="lease", argument=Kind.PAIR, result=Kind.VALUE),
    Function(name="leased", result=Kind.LIST),
)
"""Items that end with their lease or session, one collection per key.

`lease` creates the item of [item, revoke] with a new lease, which it revokes or lets expire. It
returns for how many seconds from its invocation the item lasts at least, or null if it is certainly
gone. `leased` returns the items that exist, and is linearizable.
"""

LOCKS = Vocabulary.of(ACQUIRE, RELEASE)
"""Locks, one per key: `acquire` returns an increasing fencing token, or null if there is none.

An acquire of a lock that is held, and a release of a lock that the session does not hold, are
not applied. A session that ends without a release may leave the lock held forever.
"""

PUBSUB = Vocabulary.of(PUBLISH, SUBSCRIBE, UNSUBSCRIBE, SUBSCRIBERS)
"""Publish and subscribe: the key is the topic, or for subscriptions the filter.

What subscribers receive is recorded as observations named `deliver`, with the topic as key, and the
value. `subscribers` returns the subscribers of a topic.
"""

MEMBERSHIP = Vocabulary.of(
    Function(name="view", result=Kind.VALUE),
    Function(name="update", argument=Kind.VALUE),
    Function(name="leave"),
    Function(name="join"),
)
"""Operations on a member of a cluster; the key names the member.

`view` returns the members that it knows and their states, `update` changes its metadata, and after
`leave` it is no member until it is asked to `join` again.
"""
