"""Watches: each delivers every change of its items from its start on, once and in order.

These are etcd's guarantees: ordered, unique, reliable, atomic, resumable and bookmarkable.
https://etcd.io/docs/v3.5/learning/api_guarantees/#watch-apis

The store has numbered *items*. An `update` changes some of them atomically, and gets the next
*revision* of the store. `compact` discards old revisions. `watch` opens watches on ranges of items,
and `receive` returns their responses. A response has *events* (revision, item, value), or reports
*progress*: the watch has delivered everything up to that revision.

The reply to each update contains its revision, which tells the checker what a watch must deliver.
An update with an unknown outcome has no known revision, so its events may be missing. A watch may
also fall silent, because it lags or was cancelled when its next revision was compacted. Only a
watch that is opened in the final phase, when there are no faults and no compactions, must deliver
something in time.
"""

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from operator import itemgetter
from typing import Any, NamedTuple, cast

import msgspec

from splitbrain.checkers.shared.checker import HistoryChecker, UnsupportedHistoryError
from splitbrain.checkers.shared.findings import AnomalyCollector, final_phase, has_settled
from splitbrain.checkers.shared.phrases import shown
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Verdict
from splitbrain.util.plurals import count_text

Change = tuple[int, int | None]
"""An item and its new value, None for a deletion."""


class Response(msgspec.Struct, frozen=True):
    """What one watch delivered at once."""

    watch: int
    node: str
    items: tuple[int, int]
    """The first watched item, and the one after the last."""
    start: int
    """The first revision that the watch asked for."""
    events: tuple[tuple[int, int, int | None], ...] = ()
    progress: int | None = None


@dataclass(frozen=True)
class Watch(HistoryChecker):
    """Checker for `update`, `compact`, `watch` and `receive`."""

    delivery_s: float = 30
    """Within how many seconds a watch of the final phase must deliver its client's own update."""

    name = "watch"
    functions = frozenset({"update", "compact", "watch", "receive"})
    unchecked = "lost events of updates of unknown outcome, and watches that fall silent"

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        findings = AnomalyCollector()
        by_key = defaultdict[str, list[Operation]](list)
        for operation in history:
            by_key[repr(operation.key)].append(operation)

        events = 0
        for operations in by_key.values():
            store = _Store(operations, findings)
            for receive in operations:
                if receive.f == "receive" and receive.took_effect:
                    for response in _convert(receive.result, list[Response], receive):
                        store.follow(response, receive)
                        events += len(response.events)
        self._check_final_watches(history, evidence, findings)
        return findings.verdict(events, "no watch delivered an event", events=events)

    def _check_final_watches(
        self, history: History, evidence: Evidence, findings: AnomalyCollector
    ) -> None:
        """Report each client whose last watch stayed silent after it changed a watched item."""
        final = final_phase(evidence)
        if final is None:
            return
        final_start_index, _ = final

        # For each process, collect its last `watch` and the operations that follow it.
        since_watch = defaultdict[int, list[Operation]](list)
        for operation in history.take(history.invoke_index > final_start_index):
            if operation.f == "watch":
                since_watch[operation.process].clear()
            since_watch[operation.process].append(operation)

        for operations in filter(_is_silent_watch, since_watch.values()):
            watch, update, *_, receive = operations
            waited_s = (receive.start_ns - (update.end_ns or update.start_ns)) / 1e9
            text = f"a new watch on {watch.node} did not deliver a change within {waited_s:.0f} s"
            if has_settled(evidence) and waited_s >= self.delivery_s:
                findings.add("lost-event", f"{text} without faults", (), (watch, update, receive))
            else:
                findings.reasons.append(f"{text}, and may still do so")


def _is_silent_watch(operations: Sequence[Operation]) -> bool:
    """Return whether these are a watch, an update that it must deliver, and empty receives."""
    if not all(operation.took_effect for operation in operations):
        return False

    # The argument "start" is relative: 1 is the revision after the present one.
    match operations:
        case [
            Operation(f="watch", argument={"items": [int(first), int(end)], "start": 1}),
            Operation(f="update", result=[[int(item), _]]),
            *receives,
        ] if receives and first <= item < end:
            return all(map(_is_empty_receive, receives))
    return False


def _is_empty_receive(operation: Operation) -> bool:
    if operation.f != "receive":
        return False
    responses = _convert(operation.result, list[Response], operation)
    return not any(response.events for response in responses)


class _Problem(NamedTuple):
    """Something that a watch did wrong."""

    anomaly: str
    text: str
    """What it did, as the rest of a sentence about the watch."""
    revision: int | None = None
    """The revision whose update belongs to the proof, if any."""


class _Store:
    """The revisions that updates were answered with, and how far each watch has come in them."""

    def __init__(self, operations: Iterable[Operation], findings: AnomalyCollector) -> None:
        self._findings = findings
        self._updates: dict[int, Operation] = {}
        """By revision, the update that got it. `_changes` has what that update changed."""
        self._changes: dict[int, Sequence[Change]] = {}
        self._possible_changes: set[Change] = set()
        """The changes of updates with an unknown outcome, whose revisions are not known."""
        self._by_range: dict[tuple[int, int], list[int]] = {}
        """By range of items, the sorted revisions that changed it. This is a cache."""
        self._by_item = defaultdict[int, list[int]](list)
        """By item, the revisions that changed it."""
        self._next_revision: dict[tuple[int, int], int] = {}
        """By process and watch, the revision after the last one that was delivered."""
        self._compacted: set[int] = set()
        """The revisions that `compact` operations returned."""
        for operation in operations:
            if operation.f == "compact" and isinstance(operation.result, int):
                self._compacted.add(operation.result)
            elif operation.f == "update" and operation.outcome is Outcome.INFO:
                self._possible_changes.update(_convert(operation.argument, list[Change], operation))
            elif operation.f == "update" and operation.took_effect and operation.result:
                self._add(_convert(operation.version, int, operation), operation)

    def _add(self, revision: int, update: Operation) -> None:
        if (other := self._updates.setdefault(revision, update)) is not update:
            text = f"updates on {other.node} and {update.node} both got revision {revision}"
            self._findings.add("inconsistent-revisions", text, (), (other, update))
            return
        self._changes[revision] = _convert(update.result, list[Change], update)
        for item, _ in self._changes[revision]:
            self._by_item[item].append(revision)

    def follow(self, response: Response, receive: Operation) -> None:
        """Judge the next response of a watch."""
        watch = (receive.process, response.watch)
        next_revision = self._next_revision.get(watch, response.start)

        # Revisions must increase, skip no change of a watched item, and match their updates.
        problems: list[_Problem] = []
        for revision, events in groupby(response.events, itemgetter(0)):
            if revision < response.start:
                text = f"delivered revision {revision}"
                problems.append(_Problem("event-before-start", text, revision))
            elif revision < next_revision:
                text = f"went back: it delivered revision {revision} after {next_revision - 1}"
                problems.append(_Problem("nonmonotonic-watch", text, revision))
            else:
                if skipped := self._find_watched_revisions(response, next_revision, revision):
                    problems.append(self._describe_gap(response, skipped, revision))
                delivered = [(item, value) for _, item, value in events]
                if mismatch := self._find_mismatch(response, revision, delivered):
                    name, text = mismatch
                    problems.append(_Problem(name, text, revision))
                next_revision = revision + 1
        self._next_revision[watch] = next_revision

        if response.progress is not None:
            problems += self._check_progress(response, response.progress, next_revision)
        for problem in problems:
            self._report(problem, response, receive)

    def _describe_gap(
        self, response: Response, skipped: Sequence[int], later_revision: int
    ) -> _Problem:
        """Describe that a watch skipped some revisions and delivered a later one."""
        lost: list[Change] = []
        for revision in skipped:
            lost += self._get_watched_changes(response, revision)
        name, text = self._describe_loss(lost, skipped)
        return _Problem(name, f"{text}, and delivered revision {later_revision}", skipped[0])

    def _check_progress(
        self, response: Response, progress: int, next_revision: int
    ) -> Iterator[_Problem]:
        """Yield a problem if progress lies before the start, or beyond an undelivered change."""
        if progress < response.start - 1:
            text = f"reported progress up to {progress}: resuming there delivers older events"
            yield _Problem("progress-before-start", text)
        elif missed := self._find_watched_revisions(response, next_revision, progress + 1):
            text = f"reported progress up to {progress} before it delivered revision {missed[0]}"
            yield _Problem("early-progress", text, missed[0])

    def _report(self, problem: _Problem, response: Response, receive: Operation) -> None:
        low, high = response.items
        text = (
            f"a watch of items {low} to {high - 1} on {response.node} from revision "
            f"{response.start} {problem.text}"
        )
        update = None if problem.revision is None else self._updates.get(problem.revision)
        self._findings.add(problem.anomaly, text, operations=(update, receive))

    def _find_watched_revisions(self, response: Response, first: int, end: int) -> Sequence[int]:
        """Return the revisions from `first` until before `end` that changed watched items."""
        if response.items not in self._by_range:
            low, high = response.items
            lists = (
                item_revisions
                for item, item_revisions in self._by_item.items()
                if low <= item < high
            )
            self._by_range[response.items] = sorted(set[int]().union(*lists))
        revisions = self._by_range[response.items]
        return revisions[bisect_left(revisions, first) : bisect_left(revisions, end)]

    def _get_watched_changes(self, response: Response, revision: int) -> list[Change]:
        low, high = response.items
        return [change for change in self._changes[revision] if low <= change[0] < high]

    def _describe_loss(self, lost: Sequence[Change], revisions: Sequence[int]) -> tuple[str, str]:
        """Return the anomaly's name and a description for changes that a watch has skipped.

        The name is `lost-deletion` if the watch skipped only deletions, at exactly the revision of
        a compaction. Otherwise it is `lost-event`.
        """
        first = revisions[0]
        is_deletion = len(revisions) == 1 and all(value is None for _, value in lost)
        if is_deletion and first in self._compacted:
            return "lost-deletion", f"skipped a deletion at revision {first}, that of a compaction"
        return "lost-event", f"skipped {count_text(len(lost), 'change')} from revision {first} on"

    def _find_mismatch(
        self, response: Response, revision: int, delivered: Sequence[Change]
    ) -> tuple[str, str] | None:
        """Return the name and the description of what is wrong with the events of a revision."""
        what = f"delivered {shown([[*change] for change in delivered])} at revision {revision}"
        if revision not in self._changes:
            is_possible = self._possible_changes.issuperset(delivered)
            return None if is_possible else ("inconsistent-revisions", f"{what}, as no update did")
        expected = self._get_watched_changes(response, revision)
        if Counter(delivered) == Counter(expected):
            return None
        # For counters, `<` tests for a proper subset: only a part of the update was delivered.
        if Counter(delivered) < Counter(expected):
            name, lost = self._describe_loss([*{*expected} - {*delivered}], [revision])
            return name, f"{lost}, and delivered the rest of that update"
        if {*delivered} == {*expected}:
            return "nonmonotonic-watch", f"went back: it {what}, a change more than once"
        return "inconsistent-revisions", f"{what}, which another update was answered with"


def _convert(value: object, kind: Any, operation: Operation) -> Any:  # noqa: ANN401 - of that kind
    """Convert a part of an operation to a type. Raises: UnsupportedHistoryError."""
    try:
        return msgspec.convert(value, cast("type", kind))
    except msgspec.ValidationError as error:
        text = f"watch cannot read process {operation.process}'s {operation.f}: {error}"
        raise UnsupportedHistoryError(text) from error
