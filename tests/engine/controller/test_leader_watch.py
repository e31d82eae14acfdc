"""Test that the journal gets each change of leader, and that asking holds nobody up."""

import threading
from concurrent.futures import wait

from splitbrain.core.leader_notes import read_leader_notes
from splitbrain.engine.controller.evidence.leader_watch import PAUSE_FACTOR, LeaderWatch

S = 1_000_000_000


class System:
    """Answers from a list, with a clock that only the test and its queries move."""

    def __init__(self, *answers: object, takes_ns: int = 0) -> None:
        self.answers, self.takes_ns, self.now_ns, self.notes = [*answers], takes_ns, 0, []
        self.watch = LeaderWatch(self.primaries, self.notes.append, lambda: self.now_ns)

    def primaries(self):
        self.now_ns += self.takes_ns
        if isinstance(answer := self.answers.pop(0), Exception):
            raise answer
        return answer

    def poll_at(self, time_s: float) -> None:
        self.now_ns = round(time_s * S)
        self.watch.poll()
        wait(filter(None, [self.watch._open]), timeout=60)


def test_only_changes_are_recorded_and_an_error_is_no_answer():
    system = System(["n1"], ["n1"], OSError("refused"), [], ["n2", "n1"], ["n2", "n1"])
    for second in range(7):
        system.poll_at(second)
    assert [*read_leader_notes(enumerate(system.notes))] == [
        (0, {"n1"}, None),
        (4 * S, set(), S),
        (5 * S, {"n1", "n2"}, 4 * S),
    ]


def test_a_slow_query_is_made_rarely():
    system = System(["n1"], ["n2"], takes_ns=S)
    for second in (0, 2, PAUSE_FACTOR - 1):
        system.poll_at(second)
    assert system.answers == [["n2"]]
    system.poll_at(PAUSE_FACTOR)
    assert not system.answers


def test_a_query_that_hangs_is_neither_awaited_nor_repeated():
    release, calls, times = threading.Event(), [], iter(range(0, 100 * S, S))
    watch = LeaderWatch(lambda: calls.append(release.wait(60)) or (), print, lambda: next(times))
    watch.poll()
    first = watch._open
    watch.poll()
    assert watch._open is first
    assert not calls
    release.set()
