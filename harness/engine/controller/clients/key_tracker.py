"""Remembers the keys of a run's operations, so that the final phase knows what to read.

It also notices when a key is *lost*: a write to it has succeeded, and yet every node that has
clients answers that the key does not exist. The final phase then cuts its round of reads short.

Keys are JSON values, which may be lists. Their *canonical form* is their JSON text. Their *hashable
form* serves the same purpose, but is quicker to make for numbers and strings.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from splitbrain.core.generator import Invocation
from splitbrain.core.meanings import Meanings
from splitbrain.core.value import Value, canonical

_SCALARS: Final = (type(None), bool, int, str)


class KeyTracker:
    """The keys of one run. The interpreter fills `used`, and clears `absent_at` for each phase."""

    def __init__(self) -> None:
        self.used: dict[object, Value] = {}
        """The key of each operation, by its hashable form."""
        self.in_arguments: dict[object, Value] = {}
        """The same for the keys that operations have in their arguments, and may have written."""
        self.noted_writes: list[Value] | None = None
        """While a caller has set this to a list, the keys of each write are appended to it."""
        self.must_exist: set[str] = set()
        """The keys that were certainly written, in canonical form."""
        self.absent_at: dict[str, set[str]] = {}
        """For each of those, the nodes that have said in this phase that it does not exist."""

    def note_write(self, write: Invocation, meanings: Meanings, *, is_certain: bool) -> None:
        """Remember the keys of a write. is_certain: its outcome was ok, and not unknown."""
        function = meanings[write.f]
        keys: Sequence[Value] = (write.key,)
        # `function.keys` says where an operation has its keys. "key" means only in its field `key`;
        # operations such as transactions have keys in their argument.
        if function.keys != "key":
            keys = meanings.written_keys(write.f, write.key, write.argument)
            for key in keys:
                self.in_arguments.setdefault(make_hashable(key), key)
        if self.noted_writes is not None:
            self.noted_writes += keys

        if not is_certain or canonical(write.key) in self.must_exist:
            return
        # A write that only takes data out, such as `drain`, does not show that its key exists. This
        # is known only for functions that declare whether they read or write.
        only_removes = function.is_declared and not meanings.stores_data(write.f, write.argument)
        if not only_removes:
            self.must_exist.add(canonical(write.key))

    def note_absent(self, key: str, node: str) -> None:
        """Remember a node's answer that a key, given in canonical form, does not exist."""
        if key in self.must_exist:
            self.absent_at.setdefault(key, set()).add(node)

    def is_lost(self, key: str, nodes: Iterable[str]) -> bool:
        """Return whether a key was certainly written, and is absent at all of these nodes."""
        return key in self.absent_at and self.absent_at[key].issuperset(nodes)


def make_hashable(key: Value) -> object:
    """Return a dictionary key for a value, in which 1 and True differ."""
    return (type(key), key) if type(key) in _SCALARS else canonical(key)
