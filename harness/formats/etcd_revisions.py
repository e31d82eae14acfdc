"""Compares the revisions in etcd's answers, which a history of single keys does not keep.

etcd has one counter for the whole store, the revision. Each change raises it, and each answer
reports it. A range is etcd's read. A key may be attached to a lease, and is deleted when that lease
is revoked.
"""

from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import pairwise

from splitbrain.core.value import quoted_value


@dataclass(slots=True, kw_only=True)
class Answer:
    """What the answer to a range, a transaction or a revocation says about revisions."""

    place: str
    """The file and the line."""
    call: int
    end: int
    """`call` and `end` are the times of the request and of its answer."""
    revision: int
    changed: set[str] = field(default_factory=set)
    """The keys that it certainly changed."""
    unchanged: list[tuple[str, int, int]] = field(default_factory=list)
    """Claims (key, since, until): at revision `until`, the key's last change was at `since`."""
    leases: dict[str, int] = field(default_factory=dict)
    """The keys that it put with a lease."""
    revoked: int | None = None
    """The lease that it revoked."""


def find_revision_contradictions(answers: list[Answer]) -> Iterator[str]:
    """Yield revisions that fall, and changes that a read or a condition missed."""
    yield from _outlived_leases(answers)
    yield from _find_falling_revisions(answers)
    writes = sorted((answer for answer in answers if answer.changed), key=_revision)
    yield from _find_shared_revisions(writes)
    yield from _find_missed_changes(answers, writes)


def _find_falling_revisions(answers: list[Answer]) -> Iterator[str]:
    """Check that revisions never fall in real-time order, and that each change raises them."""
    # An event is (time, is_end, answer). At equal times, calls come before ends.
    events = [(answer.call, False, answer) for answer in answers]
    events += [(answer.end, True, answer) for answer in answers]
    latest: Answer | None = None
    for _, is_end, answer in sorted(events, key=lambda event: event[:2]):
        least_increase = 1 if answer.changed else 0
        if is_end:
            if latest is None or answer.revision > latest.revision:
                latest = answer
        elif latest is not None and answer.revision < latest.revision + least_increase:
            yield (
                f"{answer.place} got revision {answer.revision}, although {latest.place} had got "
                f"{latest.revision} before it began"
            )


def _find_shared_revisions(writes: list[Answer]) -> Iterator[str]:
    """Check that no two writes, which are sorted by revision, have the same one."""
    for earlier, later in pairwise(writes):
        if earlier.revision == later.revision:
            yield f"{earlier.place} and {later.place} both made revision {later.revision}"


def _find_missed_changes(answers: list[Answer], writes: list[Answer]) -> Iterator[str]:
    """Check that a key that was reported as unchanged between two revisions has no write there."""
    changes: dict[str, list[Answer]] = {}
    for write in writes:
        for key in write.changed:
            changes.setdefault(key, []).append(write)

    for answer in answers:
        for key, since, until in answer.unchanged:
            key_changes = changes.get(key, [])
            at = bisect_right(key_changes, since, key=_revision)
            if at < len(key_changes) and key_changes[at].revision <= until:
                yield (
                    f"{answer.place} found key {quoted_value(key)} unchanged from revision {since} "
                    f"to {until}, although {key_changes[at].place} "
                    f"changed it at {key_changes[at].revision}"
                )


def _outlived_leases(answers: list[Answer]) -> Iterator[str]:
    """Yield the keys that were seen unchanged after their lease had been revoked."""
    puts = {(key, put.revision): put for put in answers for key in put.leases}
    revocations: dict[int, list[Answer]] = {}
    for answer in answers:
        if answer.revoked is not None:
            revocations.setdefault(answer.revoked, []).append(answer)
    for answer in answers:
        for key, since, until in answer.unchanged:
            put = puts.get((key, since))
            if put is None:
                continue
            for revocation in revocations.get(put.leases[key], ()):
                # The key must be gone if it was put before the revocation, and read after it.
                was_attached = put.end < revocation.call or put.revision < revocation.revision
                if was_attached and revocation.end < answer.call and revocation.revision <= until:
                    yield (
                        f"{answer.place} found key {quoted_value(key)}, although "
                        f"{revocation.place} had revoked its lease"
                    )


def _revision(answer: Answer) -> int:
    return answer.revision
