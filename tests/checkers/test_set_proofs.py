"""Each anomaly of a set names the element and the operations that its definition selects."""

from collections import Counter
from random import Random

import numpy as np
import pytest
from timed_operations import (
    NEVER,
    OUTCOMES,
    at,
    draw_spans,
    end_of,
    evidence_of,
    list_anomalies,
    name,
    starts,
)

from splitbrain.checkers.data_types.set import Set, contents, presence
from splitbrain.checkers.shared import findings
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.core.operation import Outcome
from splitbrain.core.verdict import Status

gap = Phrases().describe_gap


@pytest.fixture(autouse=True)
def _show_all_anomalies(monkeypatch):
    monkeypatch.setattr(findings, "SHOWN", 10**6)


def draw(rng, changes):
    """Return operations on four sets whose reads have most of what an add has begun to add."""
    rows, scale = [], rng.choice([1, 1, -3, 2**40])
    for begin, end in draw_spans(rng, 50, rng.choice([3, 15])):
        key, f = rng.choice("abcd"), rng.choice(["read", "read", *changes])
        if f == "read":
            added = {it.argument for it in rows if it.key == key and it.f == "add"}
            seen = [it for it in sorted(added) if rng.random() < 0.75]
            rows.append(at(begin, end, f, None, seen, key=key))
        else:
            element = scale * rng.randrange(-1, 3)
            rows.append(at(begin, end, f, element, key=key, outcome=rng.choice(OUTCOMES)))
    return rows


def split_by_element(rows):
    """Yield each element with its adds and removals that may have had an effect, and all reads."""
    for key, element in {(it.key, it.argument) for it in rows if it.f == "add"}:
        own = [it for it in rows if it.key == key and it.may_take_effect]
        adds, removes = (
            [it for it in own if (it.f, it.argument) == (f, element)] for f in ("add", "remove")
        )
        yield element, adds, removes, [it for it in own if it.f == "read"]


def find_earliest(read, rows):
    """Return the read, or else the add that it saw and that began last."""
    adds = [it for it in rows if it.f == "add" and it.key == read.key and it.may_take_effect]
    firsts = {it.argument: it for it in reversed(adds) if it.argument in read.result}
    return max([read, *firsts.values()], key=lambda it: it.invoke_index)


@pytest.mark.parametrize("seed", range(15))
def test_a_missed_element_is_shown_with_its_first_witness_and_the_last_read_without_it(seed):
    rows = draw(Random(seed), ["add"])
    expected, stats, stale_ms = [], Counter(), []
    for element, adds, _, reads in split_by_element(rows):
        readers = [it for it in reads if element in it.result]
        witness = min([*adds, *readers], key=end_of, default=None)
        since = NEVER if witness is None else end_of(witness)
        reads.sort(key=lambda it: find_earliest(it, rows).invoke_index)
        due = [it for it in reads if find_earliest(it, rows).invoke_index > since]
        misses = [it for it in due if it not in readers]
        is_acknowledged = any(it.took_effect for it in adds)
        stats["elements"] += is_acknowledged
        stats["never_read"] += is_acknowledged and not readers and not misses
        stats["recovered"] += bool(adds and readers) and not is_acknowledged
        if misses:
            read, is_lost = misses[-1], misses[-1] is reads[-1]
            text = f"{name(read)} misses {element}, although {name(witness)} had "
            text += "succeeded" if witness.f == "add" else "returned that element"
            later = read if since < read.invoke_index else find_earliest(read, rows)
            if later is read:
                text += f" {gap(witness, read)} it began"
            else:
                text += f" before any add of {later.argument} began, which it contains"
            text += "; no later read contains it" * is_lost
            anomaly = "lost-element" if is_lost else "stale-read"
            expected.append((anomaly, starts([witness, read, later]), text))
            stale_ms += [] if is_lost else [max(0, read.invoke_index - since)]
    verdict = Set().check(evidence_of(rows, settled=True))
    assert [it for it in list_anomalies(verdict) if " misses " in it[2]] == sorted(expected)
    assert {key: verdict.stats[key] for key in stats} == stats
    assert verdict.stats.get("stale", 0) == len(stale_ms)
    assert verdict.stats.get("stale_for_ms") == max(stale_ms, default=None)
    for fork in (it for it in verdict.anomalies if it.name == "long-fork"):
        one, other = (set(it.result) for it in fork.operations if it.f == "read")
        added = {it.argument for it in fork.operations if it.f == "add"}
        assert len(added & one - other) == len(added & other - one) == 1


def find_last_miss(element, reads, since, until):
    within = [it for it in reads if since < it.invoke_index and end_of(it) < until]
    return next((it for it in reversed(within) if element not in it.result), None)


def explain_reads_of_absent(element, adds, removes, reads):
    """Yield the reads that return an element although it was removed, or missed, since its add."""
    readers = [it for it in reads if element in it.result]
    last_reader_by_add, was_removed = {}, False
    for read in readers:
        ends = [end_of(it) for it in adds if it.invoke_index < end_of(read)]
        if not ends:
            continue
        added = min(*ends, *map(end_of, readers)) if len(adds) == 1 else max(ends)
        last_reader_by_add[added] = read
        over = [it for it in removes if added < it.invoke_index and end_of(it) < read.invoke_index]
        if over and not was_removed:
            was_removed = True
            text = f"{name(over[-1])} had succeeded {gap(over[-1], read)}, and it was not added"
            yield (
                [adds[0], over[-1], read],
                f"{name(read)} contains {element}, although {text} again",
            )
    for added, read in last_reader_by_add.items():
        if miss := find_last_miss(element, reads, added, read.invoke_index):
            text = f"{name(read)} contains {element}, although {name(miss)} had ended without it "
            text += f"{gap(miss, read)}, and it cannot have been added after that"
            yield [adds[0], miss, read], text


def explain_misses(element, adds, removes, reads):
    """Yield the reads that miss an element before the next removal, and whether that lasts."""
    witness_by_removal = {}
    for shown in sorted([*adds, *(it for it in reads if element in it.result)], key=end_of):
        possible = [it.invoke_index for it in removes if end_of(it) > shown.invoke_index]
        witness_by_removal.setdefault(min(possible, default=NEVER), shown)
    for until, witness in witness_by_removal.items():
        if miss := find_last_miss(element, reads, end_of(witness), until):
            text = f"{name(miss)} misses {element}, although {name(witness)} had "
            text += "succeeded" if witness.f == "add" else "returned that element"
            text += f" {gap(witness, miss)}, and it cannot have been removed in between"
            yield [witness, miss], text, until == NEVER and element not in reads[-1].result


@pytest.mark.parametrize("seed", range(30))
def test_with_removals_each_element_is_judged_by_its_own_operations(seed, monkeypatch):
    monkeypatch.setattr(presence, "_PAIRS_AT_ONCE", 1 + seed % 5)
    rows = draw(Random(seed), ["add", "add", "remove"])
    expected, never_removed = [], []
    for own in split_by_element(rows):
        expected += [("stale-read", starts(a), b) for a, b in explain_reads_of_absent(*own)]
        for proof, text, is_lost in explain_misses(*own):
            expected.append(("lost-element" if is_lost else "stale-read", starts(proof), text))
            never_removed += expected[-1:] * (is_lost and not own[2])

    def find(checker, *, settled):
        verdict = checker.check(evidence_of(rows, settled=settled))
        found = [it for it in list_anomalies(verdict) if it[0] in ("stale-read", "lost-element")]
        return found, verdict.reasons[0]

    assert find(Set(), settled=True)[0] == sorted(expected)
    assert find(Set("eventual"), settled=True)[0] == sorted(never_removed)
    found, reason = find(Set("eventual"), settled=False)
    assert not found
    assert reason.startswith(f"{len(never_removed)} element" if never_removed else "elements of")


@pytest.mark.parametrize("scale", [1, 2**40])
def test_impossible_elements_are_named_with_their_add_and_the_first_read_to_end(scale):
    one, two, three, four = (scale * n for n in (1, 2, 3, 4))
    rows = [
        at(0, 1, "add", four, key="a"),
        at(2, 3, "read", None, [four], key="a"),
        added := at(4, 5, "add", one, key="b"),
        failed := at(6, 7, "add", two, key="b", outcome=Outcome.FAIL),
        slow := at(8, 13, "read", None, [two, three, one, four], key="b"),
        read := at(9, 10, "read", None, [three, two, one, one], key="b"),
        late := at(11, 12, "add", three, key="b"),
    ]
    assert list_anomalies(Set().check(evidence_of(rows))) == [
        ("duplicate-elements", starts([added, read]), f"{name(read)} contains {one} twice"),
        (
            "failed-write-observed",
            [6, 9],
            f"{name(read)} contains {two}, although {name(failed)} had failed for certain",
        ),
        (
            "future-read",
            [9, 11],
            f"{name(read)} returned {three} and ended before {name(late)} began",
        ),
        ("phantom-element", [8], f"{name(slow)} contains {four}, which was never added"),
    ]


@pytest.mark.parametrize("seed", range(20))
def test_only_equal_elements_of_one_set_share_a_member(seed):
    rng = Random(seed)
    pool = rng.choice([range(-3, 4), [-(2**63), -1, 0, 5, 2**63 - 1], range(0, 7000, 1000)])
    changed, read = ([(rng.randrange(4), rng.choice(pool)) for _ in range(n)] for n in (8, 25))
    (key, element), (read_key, item) = np.array(changed).T, np.array(read).T
    members = contents._number_members(key, element.copy(), read_key, np.ones(25, int), item)
    numbers = dict(zip(changed, members.by_change.tolist(), strict=True))
    assert sorted(numbers.values()) == [*range(members.total)]
    assert members.by_item.tolist() == [numbers.get(pair, -1) for pair in read]


@pytest.mark.parametrize(
    ("key", "begin", "status"),
    [("b", 10, Status.INVALID), ("b", 2, Status.UNKNOWN), ("a", 10, Status.UNKNOWN)],
)
def test_a_marked_read_proves_a_loss_only_in_its_own_set_and_after_the_add(key, begin, status):
    rows = [at(4, 5, "add", 1, key="b"), at(6, 7, "read", None, [], key="b")]
    rows.append(at(begin, begin + 1, "final-read", None, [], key=key))
    assert Set("eventual").check(evidence_of(rows, settled=True)).status is status
