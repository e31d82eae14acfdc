"""Slow, literal definitions of the rules for actors."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

Record = Mapping[str, Any]
Trace = Sequence[Record]


def of(trace: Trace, event: str, **fields: Any) -> list[int]:
    """Return the indexes of the records that match."""
    return [
        index
        for index, record in enumerate(trace)
        if record["event"] == event and all(record.get(k) == v for k, v in fields.items())
    ]


def pairs(trace: Trace, one: str, other: str) -> Iterator[tuple[int, int]]:
    """Return the indexes of all pairs of matching records, in order."""
    return ((i, j) for j in of(trace, other) for i in of(trace, one) if i < j)


def between(trace: Trace, i: int, j: int, event: str, **fields: Any) -> bool:
    return any(i < index < j for index in of(trace, event, **fields))


def handled_twice(trace: Trace, senders: Mapping[Any, str]) -> bool:
    """Return whether an actor began to handle some message twice."""
    return any(trace[i]["id"] == trace[j]["id"] for i, j in pairs(trace, "begin", "begin"))


def reordered(trace: Trace, senders: Mapping[Any, str]) -> bool:
    """Return whether two messages between the same two actors were handled out of order."""
    begins = of(trace, "begin")

    def channel(index: int) -> tuple[Any, ...]:
        record = trace[index]
        return (record["life"], senders.get(tuple(record["id"]), ""), record["id"][:2])

    return any(
        channel(i)[1] and channel(i) == channel(j) and trace[i]["id"] > trace[j]["id"]
        for i, j in pairs(trace, "begin", "begin")
        if not any(i < k < j and channel(k)[:2] == channel(i)[:2] for k in begins)
    )


def overlapping(trace: Trace, senders: Mapping[Any, str]) -> bool:
    """Return whether an actor began a message before it had finished another one."""
    return any(
        trace[i]["life"] == trace[j]["life"]
        and not between(trace, i, j, "end", id=trace[i]["id"], life=trace[i]["life"])
        for i, j in pairs(trace, "begin", "begin")
    )


def after_stop(trace: Trace, senders: Mapping[Any, str]) -> bool:
    """Return whether an actor began a message after it was stopped."""
    return any(trace[i]["life"] == trace[j]["life"] for i, j in pairs(trace, "stopped", "begin"))


def two_of_a_name(trace: Trace, senders: Mapping[Any, str]) -> bool:
    """Return whether an actor was started while another one with its path was alive."""
    return any(
        trace[i]["path"] == trace[j]["path"]
        and not between(trace, i, j, "stopped", life=trace[i]["life"])
        and not between(trace, i, j, "started", path=trace[i]["path"])
        and not between(trace, i, j, "boot")
        for i, j in pairs(trace, "started", "started")
    )


def parent_first(trace: Trace, senders: Mapping[Any, str]) -> bool:
    """Return whether an actor was stopped before one of its children."""
    return any(
        trace[i]["path"].startswith(trace[j]["path"] + "/")
        and not between(trace, i, j, "stopped", life=trace[i]["life"])
        and not between(trace, i, j, "started", path=trace[i]["path"])
        and not between(trace, i, j, "boot")
        for i, j in pairs(trace, "started", "stopped")
    )


def answered_twice(trace: Trace, senders: Mapping[Any, str]) -> bool:
    """Return whether an ask ended that was not pending."""
    return any(
        not any(
            i < j
            and not between(trace, i, j, "resolved", ask=trace[j]["ask"])
            and not between(trace, i, j, "boot")
            for i in of(trace, "asked", ask=trace[j]["ask"])
        )
        for j in of(trace, "resolved")
    )


def overflow(trace: Trace, senders: Mapping[Any, str]) -> bool:
    """Return whether more messages waited for an actor than its mailbox holds."""

    def waiting(life: Any, until: int) -> set[Any]:
        return {
            tuple(trace[i]["id"])
            for i in of(trace, "delivered", life=life, own=False)
            if i <= until and not between(trace, i, until, "begin", id=trace[i]["id"], life=life)
        }

    return any(
        len(waiting(trace[j]["life"], j)) > trace[0]["mailbox"]
        for j in of(trace, "delivered", own=False)
    )


DEFINITIONS: Mapping[str, Callable[[Trace, Mapping[Any, str]], bool]] = {
    "handled-twice": handled_twice,
    "reordered": reordered,
    "overlapping-handling": overlapping,
    "handled-after-stop": after_stop,
    "two-under-one-name": two_of_a_name,
    "parent-stopped-first": parent_first,
    "answered-twice": answered_twice,
    "mailbox-overflow": overflow,
}
