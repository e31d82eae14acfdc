"""The names that files give to the operations that checkers know."""

from collections.abc import Mapping

FINAL_READ_FIELD = "final?"
"""The field with which Jepsen and Maelstrom mark a read after the system has settled."""

COMPLETED_VALUE_FIELD = "value"
"""Among ignored fields, the value with which a write completed."""

ALIASES_FOR_USER_CODE = {"get": "read", "put": "write", "compare-and-set": "cas"}
"""The only names that are replaced for a user's own model or checker, which may expect `SET`."""

RESULT_ONLY_OPERATIONS = (
    "read",
    "dequeue",
    "drain",
    "generate",
    "poll",
    "fetch",
    "next-message",
    "deliver",
)
"""Operations whose only value is their result."""

_OTHER_WORDS = ALIASES_FOR_USER_CODE | {"set": "write", "del": "delete"}
_OTHER_WORDS |= {"final-read": "read", "final_read": "read"}
_OTHER_WORDS |= dict.fromkeys(("lock", "trylock", "tryLock", "try-lock", "try_lock"), "acquire")
_OTHER_WORDS |= {"unlock": "release"}
_USUAL = (
    *("read", "write", "cas", "append", "delete", "add", "remove", "increment", "decrement"),
    *("enqueue", "dequeue", "drain", "acquire", "release", "send", "poll", "transfer", "generate"),
    *("inc", "incr", "dec", "decr", "txn", "broadcast", "publish", "insert", "fetch", "deliver"),
)

ALIASES: Mapping[str, str] = {
    **_OTHER_WORDS,
    **{
        spelled: usual
        for name, usual in {**{name: name for name in _USUAL}, **_OTHER_WORDS}.items()
        for spelled in (name.upper(), name.title())
    },
}
"""The usual name of an operation, by its others. Unknown names stay, for a user's own model."""

FINAL_READS = frozenset(name for name in ALIASES if name.lower().startswith("final"))

KNOWN_OPERATIONS = frozenset({*_USUAL, *ALIASES}) - {"fetch", "deliver", "set", "lock", "unlock"}
"""An event with such a name is never taken for a note."""
