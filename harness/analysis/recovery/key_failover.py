"""Finds the keys that are not served during an absence, while others are.

An *absence* is a time in which some nodes are away and the rest must serve: see `absences`. The
*kind* of an operation is its name, such as `write`. A key is *answered* for a kind once such an
operation has succeeded on it, or was refused as a healthy system may refuse it. A key is *served*
once anything has succeeded on it. It has then failed over, and later failures may just mean that it
is full, locked or deleted.

The problem: one shard may have no leader although most requests succeed. But a healthy system has
failures too. Followers refuse, transactions conflict, and a load balancer sends some requests to
the node that is away. Also, most loads soon move on to new keys, so each key gets few attempts.

The method: a `Streak` holds the failures on a key that has not been answered yet. It is *suspect*
if it is too unlikely, given how often answered keys fail at the same nodes in the same absence.
Suspect streaks that follow each other closely form a *series*: that is how a dead shard looks to a
load that keeps taking new keys.

For example, say that one write in a hundred fails on the keys that work. Then two failed writes on
the new key 7 are a suspect streak. If the same happens to the keys 12 and 17 right afterwards, the
three streaks are a series.

The pacer, the retries and the checker all use this module, so that a run waits for exactly the
condition that the checker tests later.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from typing import NamedTuple

from splitbrain.analysis.recovery.kinds import UNUSUAL_CHANCE
from splitbrain.core.meanings import Meanings
from splitbrain.core.value import Value, canonical

SAMPLED_KEYS = 24
"""A series ends once more than this many new keys were served without a suspect failure. If one
shard of five were dead, so many keys would hardly ever all miss it."""
LONGEST_GAP = 0.5
"""A series also ends after this share of the recovery bound without a failure."""
LEAST_STREAK = 2
"""The fewest failures that make a streak suspect. The built-in workloads leave a key after two
operations with an unknown outcome, so there may never be more."""
RARE_FAILURES = 0.02
"""If at most this share of the operations on answered keys fails at a node, that node is assumed to
serve every key, rather than only those of some shards."""
MOST_CONFLICTS = 0.7
"""The cap on the estimated failure rate of a key that clients compete for. A higher measured rate
is attributed to a brief stall of the system, not to conflicts."""


class Attempt(NamedTuple):
    """An operation that began and ended during an absence."""

    kind: str
    keys: Sequence[Value]
    node: str | None
    """The node of its client."""
    started_ns: int
    ended_ns: int
    row: int = 0
    """The operation's row in the history, if there is a history yet."""


@dataclass(slots=True, eq=False)
class Streak:
    """The failures on one key before its first answer."""

    key: Value
    served_before_first: int
    """How many keys had been served before its first failure."""
    served_before_last: int = 0
    """How many keys had been served before its latest failure."""
    failures: list[Attempt] = field(default_factory=list)
    counts: Counter[tuple[str, str | None]] = field(default_factory=Counter)
    """The number of failures, by kind and node."""
    served_again_ns: int | None = None
    """When an answer ended the streak; None while it goes on."""

    @property
    def from_ns(self) -> int:
        return self.failures[0].started_ns

    @property
    def until_ns(self) -> int:
        return self.failures[-1].ended_ns

    @property
    def kinds(self) -> set[str]:
        return {kind for kind, _ in self.counts}


@dataclass(slots=True)
class _UsualFailures:
    """How one kind fares at one node, on the keys that have been answered already."""

    attempts: int = 0
    failures: int = 0
    attempts_after_failure: int = 0
    """The attempts on a key whose previous attempt had failed."""
    repeated_failures: int = 0
    """How many of `attempts_after_failure` failed too."""

    def add(self, *, has_failed: bool, follows_failure: bool) -> None:
        self.attempts += 1
        self.failures += has_failed
        if follows_failure:
            self.attempts_after_failure += 1
            self.repeated_failures += has_failed

    @property
    def are_rare(self) -> bool:
        return self.failures <= RARE_FAILURES * self.attempts

    def estimate_failure_rate(self) -> float:
        """Return how likely a failure is on the hottest keys, by Laplace's rule of succession.

        A hot key is one that clients compete for. Its rate is estimated from the attempts that
        follow a failure on the same key.
        """
        on_any_key = (self.failures + 1) / (self.attempts + 2)
        on_hot_key = self.repeated_failures / (self.attempts_after_failure + 1)
        return max(on_any_key, min(on_hot_key, MOST_CONFLICTS))


class KeyFailover:
    """Follows the keys during one absence. Give it the attempts in the order of their ends.

    An attempt is counted in one of two places. If all its keys were answered before, it shows how
    healthy keys fare, and goes into `_usual_failures`. Otherwise a failure extends the streak of
    each unanswered key in `_open_streaks`, and an answer moves that streak to `_ended_streaks`.
    """

    def __init__(self, meanings: Meanings, rest: Collection[str]) -> None:
        """rest: the nodes that have to serve. Only their clients' failures count."""
        self._meanings = meanings
        self._rest = rest
        self.first_write_ns: int | None = None
        """When the first write succeeded, which shows that some leader exists; None until then."""
        self.last_success_ns = 0
        self._first_success_ns: dict[str, int] = {}
        self._asked_nodes: set[str | None] = set()
        """The nodes of the rest at which an answer or a failure has been counted."""
        self._served_keys: set[str] = set()
        self._answered: set[tuple[str, str]] = set()
        self._failed_last: set[tuple[str, str]] = set()
        """The pairs of kind and key in `_answered` whose latest attempt has failed."""
        self._usual_failures: dict[tuple[str, str | None], _UsualFailures] = defaultdict(
            _UsualFailures
        )
        self._open_streaks: dict[str, Streak] = {}
        self._ended_streaks: list[Streak] = []

    @property
    def served_key_count(self) -> int:
        return len(self._served_keys)

    def was_answered(self, kind: str, key: Value) -> bool:
        return (kind, canonical(key)) in self._answered

    def add_answer(self, attempt: Attempt, *, is_success: bool) -> None:
        """Take note of a success, or of a refusal that a healthy system gives too."""
        if is_success:
            self.last_success_ns = attempt.ended_ns
            self._first_success_ns.setdefault(attempt.kind, attempt.ended_ns)
            if self.first_write_ns is None and not self._meanings[attempt.kind].only_reads:
                self.first_write_ns = attempt.ended_ns

        unanswered_keys = self._count_attempt(attempt, has_failed=False)
        for key in map(canonical, unanswered_keys):
            self._answered.add((attempt.kind, key))
            if is_success:
                self._served_keys.add(key)

            streak = self._open_streaks.get(key)
            if streak is not None and attempt.kind in streak.kinds:
                streak.served_again_ns = attempt.ended_ns
                self._ended_streaks.append(self._open_streaks.pop(key))

    def add_failure(self, attempt: Attempt) -> None:
        """Take note of an operation that was not served."""
        if attempt.node not in self._rest or not self._follows_failover(attempt):
            return

        unanswered_keys = self._count_attempt(attempt, has_failed=True)
        for key in unanswered_keys:
            streak = self._open_streaks.setdefault(
                canonical(key), Streak(key, served_before_first=self.served_key_count)
            )
            streak.failures.append(attempt)
            streak.counts[attempt.kind, attempt.node] += 1
            streak.served_before_last = self.served_key_count

    def _follows_failover(self, attempt: Attempt) -> bool:
        """Return whether a write, and an operation of this kind, had succeeded before an attempt.

        Earlier failures say nothing about their key, because an election stops all keys alike.
        """
        first_success_ns = self._first_success_ns.get(attempt.kind)
        if first_success_ns is None or self.first_write_ns is None:
            return False
        return attempt.started_ns >= max(first_success_ns, self.first_write_ns)

    def _count_attempt(self, attempt: Attempt, *, has_failed: bool) -> Sequence[Value]:
        """Return an attempt's unanswered keys. If it has none, count it as one on healthy keys."""
        if attempt.node in self._rest:
            self._asked_nodes.add(attempt.node)
        if unanswered := [key for key in attempt.keys if not self.was_answered(attempt.kind, key)]:
            return unanswered

        targets = {(attempt.kind, canonical(key)) for key in attempt.keys}
        usual = self._usual_failures[attempt.kind, attempt.node]
        usual.add(has_failed=has_failed, follows_failure=bool(targets & self._failed_last))
        if has_failed:
            self._failed_last |= targets
        else:
            self._failed_last -= targets
        return ()

    def estimate_chance(self, streak: Streak) -> float:
        """Return how likely a streak is on a key that is as healthy as the answered ones."""
        failed_everywhere = self._asked_nodes <= {node for _, node in streak.counts}
        chance = 1.0
        for kind_and_node, count in streak.counts.items():
            usual = self._usual_failures[kind_and_node]
            # A node that refuses some keys may rightly refuse this one every time, as a follower of
            # its shard. So its failures count only if every node has failed on the key.
            if failed_everywhere or usual.are_rare:
                chance *= usual.estimate_failure_rate() ** count
        return chance

    def _is_suspect(self, streak: Streak) -> bool:
        return (
            len(streak.failures) >= LEAST_STREAK and self.estimate_chance(streak) <= UNUSUAL_CHANCE
        )

    def find_open_suspects(self) -> Sequence[Streak]:
        """Return the suspect streaks that no answer has ended, the oldest first."""
        return [streak for streak in self._open_streaks.values() if self._is_suspect(streak)]

    def find_ended_suspects(self) -> Sequence[Streak]:
        """Return the suspect streaks that an answer has ended."""
        return [streak for streak in self._ended_streaks if self._is_suspect(streak)]

    def has_failure_since(self, since_ns: int) -> bool:
        """Return whether any open streak, suspect or not, has a failure at or after this time."""
        return any(streak.until_ns >= since_ns for streak in self._open_streaks.values())

    def find_last_failure_ns(self, bound_ns: int) -> int:
        """Return the end of the series that began right after the first successful write.

        If there is no such series, return the time of that write.
        """
        first_write_ns = self.first_write_ns or 0
        all_series = split_into_series(
            [*self.find_ended_suspects(), *self.find_open_suspects()], bound_ns
        )
        if not all_series:
            return first_write_ns

        series = all_series[0]
        # The first series may have begun too long after that write to be part of the failover.
        gap_ns = series[0].from_ns - first_write_ns
        if _ends_series(gap_ns, series[0].served_before_first, bound_ns):
            return first_write_ns
        return max(streak.until_ns for streak in series)

    def find_current_series(self, now_ns: int, bound_ns: int) -> Sequence[Streak]:
        """Return the failing streaks of the series that still goes on, the oldest first."""
        all_series = split_into_series(self.find_open_suspects(), bound_ns)
        if not all_series:
            return ()

        latest = max(all_series[-1], key=attrgetter("until_ns"))
        served_since = self.served_key_count - latest.served_before_last
        if _ends_series(now_ns - latest.until_ns, served_since, bound_ns):
            return ()
        return all_series[-1]


def split_into_series(streaks: Sequence[Streak], bound_ns: int) -> Sequence[Sequence[Streak]]:
    """Group the streaks that follow each other closely, in the order of time."""
    all_series: list[list[Streak]] = []
    last_failure_ns = 0
    served_before_gap = 0
    for streak in sorted(streaks, key=attrgetter("from_ns")):
        served_in_gap = streak.served_before_first - served_before_gap
        gap_ns = streak.from_ns - last_failure_ns
        if not all_series or _ends_series(gap_ns, served_in_gap, bound_ns):
            all_series.append([])
        all_series[-1].append(streak)
        last_failure_ns = max(last_failure_ns, streak.until_ns)
        served_before_gap = max(served_before_gap, streak.served_before_last)
    return all_series


def _ends_series(gap_ns: int, served_keys: int, bound_ns: int) -> bool:
    """Return whether a gap between failures ends a series, by its length or its served keys."""
    return gap_ns > LONGEST_GAP * bound_ns or served_keys > SAMPLED_KEYS


def find_judged_keys(meanings: Meanings, f: str, key: Value, argument: Value) -> Sequence[Value]:
    """Return the keys that an operation writes, or else those that it reads."""
    return meanings.written_keys(f, key, argument) or meanings.keys(f, key, argument)
