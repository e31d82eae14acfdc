"""One operation of a history, and the closed set of operations that a workload may use.

An `Operation` is one call that a client made. A `Function` describes all calls of one name, such as
"read", and a `Vocabulary` is the set of functions of a workload. The second half of the module
defines the built-in functions, and a vocabulary for each data type.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Any, Literal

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


def tidy_word(text: str) -> str:
    """Return an outcome, or the type of an event, in lower case and without blanks around it."""
    return text.strip().lower()


@dataclass(frozen=True, slots=True, kw_only=True)
class Operation:
    """An invocation with its completion.

    start_ns, end_ns: the controller's monotonic clock, only for people, durations and plots.
    """

    process: int
    """The single-threaded logical client; never used again after INFO."""
    session: int
    """The client's session, which keeps its context across processes and nodes."""
    f: str
    """The name of the function."""
    outcome: Outcome
    """What is known about its effect."""
    invoke_index: int
    """Index of the invocation in the journal; these indexes define the order."""
    complete_index: int | None = None
    """Index of the completion in the journal, None while the operation is open."""
    key: Any = None
    """The object that it acts on. Keys are checked separately. None if the vocabulary has none."""
    argument: Any = None
    """A JSON value."""
    result: Any = None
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
    """One function of a vocabulary, and what it means: `Function(name="order", writes=True)`.

    One that declares nothing means what the built-in function of its name does, if there is one.
    Raises: ContractError for declarations that do not fit together.
    """

    name: str
    """The operation's `f`."""
    argument: Kind = Kind.NONE
    result: Kind = Kind.NONE
    reads: bool = field(default=False, compare=False)
    """Whether the result shows what is stored."""
    writes: bool = field(default=False, compare=False)
    """Whether the function changes what is stored."""
    takes: bool = field(default=False, compare=False)
    """Whether the function takes something that may not be there, such as a job or a lock, and so
    may wait. This implies `writes` and `may_be_refused`."""
    may_be_refused: bool = field(default=False, compare=False)
    """A healthy system may answer `Fail` or `Ok(applied=False)`, as to a compare-and-set."""
    removes: bool = field(default=False, compare=False)
    """The key may not exist afterwards. This implies `writes`."""
    keys: Literal["key", "steps", "argument"] | tuple[str | int, ...] = field(
        default="key", compare=False
    )
    """The keys that it touches besides the operation's own. "key": no others. "steps": the
    argument is a transaction, a list of [f, key, value]. "argument": it is a list of keys, or a map
    by key. A tuple such as `("from", "to")`: these fields or positions of the argument."""

    def __post_init__(self) -> None:
        if problem := self._find_problem():
            raise ContractError(f"the function {self.name!r} {problem}")
        # Set the implied flags. The dataclass is frozen, so plain assignment would raise.
        if self.takes or self.removes:
            object.__setattr__(self, "writes", True)
        if self.takes:
            object.__setattr__(self, "may_be_refused", True)

    def _find_problem(self) -> str | None:
        """Return what is wrong with the declaration, as the end of a sentence; None if nothing."""
        for flag in ("reads", "writes", "takes", "may_be_refused", "removes"):
            if not isinstance(value := getattr(self, flag), bool):
                return f"has {flag}={value!r}: use True or False"
        if self.keys not in ("key", "steps", "argument") and not _are_fields(self.keys):
            return (
                f'has keys={self.keys!r}: use "key", "steps", "argument", '
                'or a tuple of fields such as ("from", "to")'
            )

        reads_or_writes = self.reads or self.writes or self.takes or self.removes
        if not reads_or_writes and (self.may_be_refused or self.keys != "key"):
            return "neither reads nor writes: add reads=True or writes=True"
        if self.argument is Kind.INTEGER and self.keys not in ("key", "argument"):
            return f"has keys={self.keys!r}, but an integer as its argument: change one of them"
        return None

    @property
    def is_declared(self) -> bool:
        """Whether the function declares that it reads or writes."""
        return self.reads or self.writes

    @property
    def only_reads(self) -> bool:
        """Whether it reads and changes nothing."""
        return self.reads and not self.writes

    @property
    def is_transaction(self) -> bool:
        """Whether its argument is a list of steps."""
        return self.keys == "steps"


def _are_fields(keys: object) -> bool:
    """Return whether `keys` lists field names or positions, such as ("from", "to") or (0, 1)."""
    return isinstance(keys, tuple | list) and all(
        isinstance(name, str) or (type(name) is int and name >= 0) for name in keys
    )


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
        for entry in functions:
            function = (
                Function(name=entry, argument=Kind.VALUE, result=Kind.VALUE)
                if isinstance(entry, str)
                else entry
            )
            if function.name in table:
                raise ContractError(f"the vocabulary names {function.name!r} twice")
            table[function.name] = function
        return cls(functions=table, keyed=keyed)

    def without(self, names: Collection[str]) -> Vocabulary:
        """Return a vocabulary without these functions."""
        remaining = {
            name: function for name, function in self.functions.items() if name not in names
        }
        return replace(self, functions=remaining)

    def with_functions(self, added: Mapping[str, Function]) -> Vocabulary:
        """Return a vocabulary that has these functions too."""
        return replace(self, functions={**self.functions, **added})

    def __contains__(self, f: object) -> bool:
        return f in self.functions

    def __iter__(self) -> Iterator[Function]:
        return iter(self.functions.values())


READ = Function(name="read", result=Kind.VALUE, reads=True)
WRITE = Function(name="write", argument=Kind.VALUE, writes=True)
CAS = Function(name="cas", argument=Kind.PAIR, reads=True, writes=True, may_be_refused=True)
APPEND = Function(name="append", argument=Kind.VALUE, writes=True)
DELETE = Function(name="delete", removes=True, may_be_refused=True)
ADD = Function(name="add", argument=Kind.VALUE, writes=True)
REMOVE = Function(name="remove", argument=Kind.VALUE, writes=True, may_be_refused=True)
TXN = Function(
    name="txn", argument=Kind.LIST, result=Kind.LIST, reads=True, writes=True, keys="steps"
)

INCREMENT = Function(name="increment", argument=Kind.VALUE, writes=True)
DECREMENT = Function(name="decrement", argument=Kind.VALUE, writes=True, may_be_refused=True)
TRANSFER = Function(
    name="transfer", argument=Kind.VALUE, result=Kind.VALUE, writes=True, may_be_refused=True
)
GENERATE = Function(name="generate", result=Kind.VALUE, writes=True)
ENQUEUE = Function(name="enqueue", argument=Kind.VALUE, writes=True)
DEQUEUE = Function(name="dequeue", result=Kind.VALUE, reads=True, takes=True)
DRAIN = Function(name="drain", result=Kind.LIST, reads=True, writes=True)
SEND = Function(name="send", argument=Kind.VALUE, result=Kind.VALUE, writes=True)
POLL = Function(name="poll", argument=Kind.VALUE, result=Kind.LIST, reads=True)
ACQUIRE = Function(name="acquire", result=Kind.VALUE, takes=True)
RELEASE = Function(name="release", writes=True, may_be_refused=True)

PUBLISH = Function(name="publish", argument=Kind.VALUE, writes=True)
BROADCAST = Function(name="broadcast", argument=Kind.VALUE, writes=True)
SUBSCRIBE = Function(name="subscribe", writes=True, may_be_refused=True)
UNSUBSCRIBE = Function(name="unsubscribe", writes=True, may_be_refused=True)
SUBSCRIBERS = Function(name="subscribers", result=Kind.LIST, reads=True)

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
    Function(name="update", argument=Kind.LIST, result=Kind.LIST, writes=True),
    Function(
        name="compact", argument=Kind.INTEGER, result=Kind.INTEGER, writes=True, may_be_refused=True
    ),
    Function(name="watch", argument=Kind.VALUE, result=Kind.VALUE, reads=True, may_be_refused=True),
    Function(name="receive", argument=Kind.VALUE, result=Kind.LIST, reads=True),
)
"""Numbered items in a store with revisions, one collection per key, as in etcd.

- `update` applies a list of changes [item, value] atomically; a null value deletes the item. It
  returns the changes that had an effect, and their revision is the operation's version.
- `compact` keeps only the given number of revisions, and returns the oldest that is left.
- `watch` opens the named "stream" anew. It divides the range "items", [first, end], into parts of
  "width" items, and watches each part. The watches begin at the current revision plus "start". If
  "start" is null, they begin at the oldest revision that this client's last `compact` left.
- `receive` returns the responses that have arrived on a "stream". Each response has the number of
  its "watch", its "node", "items" and "start". It also has either "events", each of which is
  [revision, item, value], or the revision that the watch has reached as "progress".

`watch` and `receive` also request a progress notification if their field "progress" is true.
"""

LEASES = Vocabulary.of(
    Function(name="lease", argument=Kind.PAIR, result=Kind.VALUE, writes=True),
    Function(name="leased", result=Kind.LIST, reads=True),
)
"""Items that end with their lease or session, one collection per key.

`lease` has the argument [item, revoke]. It creates the item with a new lease, and then revokes the
lease if `revoke` is true, or else lets it expire. It returns the minimum lifetime of the item in
seconds from the invocation, or null if the item is certainly gone. `leased` returns the items that
exist, and is linearizable.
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
    Function(name="view", result=Kind.VALUE, reads=True),
    Function(name="update", argument=Kind.VALUE, writes=True),
    Function(name="leave", writes=True, may_be_refused=True),
    Function(name="join", writes=True, may_be_refused=True),
)
"""Operations on a member of a cluster; the key names the member.

`view` returns the members that it knows and their states, `update` changes its metadata, and after
`leave` it is no member until it is asked to `join` again.
"""

_BUILT_IN_VOCABULARIES = (
    KEYED_STORE,
    STORE,
    TRANSACTIONS,
    COUNTER,
    BANK,
    IDS,
    QUEUE,
    LOG,
    MEMBERSHIP,
    WATCHES,
    LEASES,
    LOCKS,
    PUBSUB,
    Vocabulary.of(BROADCAST),
)
BUILT_IN: Mapping[str, Function] = {
    function.name: function for vocabulary in _BUILT_IN_VOCABULARIES for function in vocabulary
}
"""The built-in functions by name. They give an operation its meaning if no workload declares one,
as in history files and older runs."""
