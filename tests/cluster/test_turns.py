"""Which places get pauses, in a program that is imitated in virtual time."""

import math
import random
from collections import Counter
from itertools import pairwise

import pytest

from splitbrain.cluster.agent.ptrace.turns import OneTurn, Turns

FREQUENT = [f"request {line}" for line in range(100)]
RARE = [f"flush {line}" for line in range(40)]
NEVER = ["error"]
STEP_S, FLUSH_EVERY_S, SHARE = 0.002, 2.0, 0.12


def imitate(turns, seconds, progress=0.0):
    """Yield time, place and length of each pause. Requests never stop, and flushes recur."""
    armed, ends, flushing, flusher_s = {*FREQUENT, *RARE, *NEVER}, [], [], 0.0
    for step in range(round(seconds / STEP_S)):
        now_s = step * STEP_S
        for end_s, place, length_s in [end for end in ends if end[0] <= now_s]:
            ends.remove((end_s, place, length_s))
            turns.settle_pause(place, length_s, progress)
        armed.update(turns.due(now_s)[0])
        if step % round(FLUSH_EVERY_S / STEP_S) == 500:
            flushing = [*RARE]
        reached = [place for place in FREQUENT if place in armed]
        while reached or (flushing and now_s >= flusher_s):
            place = reached.pop() if reached else flushing.pop(0)
            if place in armed:
                armed.remove(place)
                if length_s := turns.choose_pause(place, now_s):
                    ends.append((now_s + length_s, place, length_s))
                    flusher_s = now_s + length_s if place in RARE else flusher_s
                    yield now_s, place, length_s


def repeated(counts=(), seed=1):
    places = [*FREQUENT, *RARE, *NEVER]
    rng = random.Random(seed)
    return Turns(places, dict(counts), rng, 0.0, lengths_s=(0.001, 0.03), share=SHARE)


@pytest.mark.thorough
def test_every_place_that_runs_gets_its_turn_within_the_share_of_time():
    pauses = [*imitate(repeated(), 60)]
    counts = Counter(place for _, place, _ in pauses)
    assert counts.keys() == {*FREQUENT, *RARE}
    assert max(counts[it] for it in FREQUENT) - min(counts[it] for it in FREQUENT) <= 2
    assert 0.8 * SHARE < sum(length_s for _, _, length_s in pauses) / 60 < 1.1 * SHARE
    assert all(0.001 <= length_s <= 0.03 for _, _, length_s in pauses)


@pytest.mark.thorough
def test_the_end_of_rare_code_is_paused_about_as_often_as_its_beginning():
    counts = Counter(place for _, place, _ in imitate(repeated(), 60))
    first, last = (sum(counts[place] for place in half) for half in (RARE[:20], RARE[20:]))
    assert last > first / 2


def test_places_that_only_waited_for_the_first_stops_at_others_are_not_rare():
    """Rare places are all armed again soon, and would hold a large program up once more."""
    places = [f"request {line}" for line in range(5000)]
    turns = Turns([*places, "flush"], {}, random.Random(1), 0.0, lengths_s=(0.1, 0.1), share=SHARE)
    now_s = 0.0
    for place in places:
        now_s += 0.0002 + turns.choose_pause(place, now_s)  # the paused thread has a lock
    assert len(turns.due(now_s + 1)[0]) == 1
    turns.choose_pause("flush", now_s + 2)
    assert "flush" in turns.due(now_s + 3)[0]


def test_many_rare_places_share_a_bounded_number_of_stops():
    """Timers of a large program run thousands of lines each second, and each stop costs time."""
    places = [f"timer {line}" for line in range(3000)]
    turns = Turns(places, {}, random.Random(1), 0.0, lengths_s=(0.001, 0.03), share=SHARE)
    armed, stops = {*places}, Counter()
    for step in range(1, 6001):
        armed.update(turns.due(step / 100)[0])
        if step % 100 == 0:
            for place in sorted(armed):
                turns.choose_pause(place, step / 100)
            stops.update(armed)
            armed.clear()
    assert stops.total() < 60 * len(places) / 5
    assert min(stops[place] for place in places) >= 2


def test_frequent_places_pause_one_thread_at_a_time():
    pauses = [
        (at_s, length_s) for at_s, place, length_s in imitate(repeated(), 5) if place in FREQUENT
    ]
    assert all(at_s + length_s <= later[0] for (at_s, length_s), later in pairwise(pauses))


def test_pauses_that_hold_nobody_up_come_more_often():
    blocking, free = (len([*imitate(repeated(), 10, progress)]) for progress in (0.0, 1.0))
    assert 2 * blocking < free < 8 * blocking


def test_places_that_earlier_hunts_have_not_paused_go_first():
    new = FREQUENT[40:45]
    turns = repeated(dict.fromkeys({*FREQUENT} - {*new}, 50))
    later = [place for at_s, place, _ in imitate(turns, 3) if at_s > 0 and place in FREQUENT]
    assert {*later} == {*new}


@pytest.mark.parametrize(("rare_s", "among"), [(0.0, FREQUENT), (5.0, RARE)])
def test_a_single_pause_takes_a_rare_place_if_it_may_wait_for_one(rare_s, among):
    chosen = set()
    for seed in range(8):
        turn = OneTurn([*FREQUENT, *RARE], {}, random.Random(seed), 0.0, rare_s=rare_s)
        ((_, place, length_s),) = imitate(turn, 1.2)
        assert length_s == math.inf
        chosen.add(place)
    assert chosen <= {*among}
    assert len(chosen) > 3
