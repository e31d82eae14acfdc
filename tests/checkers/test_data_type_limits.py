"""The boundaries, proofs and figures of the checkers for streams, locks, leases and watches."""

import json
from dataclasses import replace
from itertools import product
from random import Random

import pytest
from timed_operations import (
    MS,
    OUTCOMES,
    at,
    draw_spans,
    end_of,
    evidence_of,
    list_anomalies,
    name,
    starts,
)

from splitbrain.checkers.data_types import mutex, topic_filters
from splitbrain.checkers.data_types.accounts import Accounts
from splitbrain.checkers.data_types.cart import Cart
from splitbrain.checkers.data_types.counter import Counter
from splitbrain.checkers.data_types.delivery import Delivery
from splitbrain.checkers.data_types.leases import Leases
from splitbrain.checkers.data_types.lock_lease import Lease
from splitbrain.checkers.data_types.log import Log
from splitbrain.checkers.data_types.monotonic import Monotonic
from splitbrain.checkers.data_types.mutex import Mutex
from splitbrain.checkers.data_types.queue import Queue
from splitbrain.checkers.data_types.set import Set
from splitbrain.checkers.data_types.stream import Stream
from splitbrain.checkers.data_types.unique_ids import UniqueIds
from splitbrain.checkers.data_types.watch import Watch
from splitbrain.checkers.shared import findings
from splitbrain.checkers.transactions.comments import Comments
from splitbrain.core.errors import UsageError
from splitbrain.core.operation import Outcome
from splitbrain.core.verdict import Status


@pytest.fixture(autouse=True)
def _show_all_anomalies(monkeypatch):
    monkeypatch.setattr(findings, "SHOWN", 10**6)
    monkeypatch.setattr(findings, "PROOFS_SHOWN", 10**6)


def draw_streams(rng):
    rows = []
    for begin, end in draw_spans(rng, 40):
        key = rng.choice("abc")
        count = sum(it.f == "publish" and it.key == key for it in rows)
        if rng.random() < 0.55:
            rows.append(at(begin, end, "publish", count, key=key, outcome=rng.choice(OUTCOMES)))
        else:
            got = rng.sample(range(count + 1), min(count, rng.randint(0, 2)))
            rows.append(at(begin, end, "fetch", None, got, key=key, session=-rng.randint(1, 3)))
    return rows


def explain_stream(rows, consumers, *, is_settled):
    """Yield the anomalies of one stream. consumers: the fetches of each."""
    published = {it.argument: it for it in rows if it.f == "publish"}
    fetches = sorted((it for it in rows if it.f == "fetch"), key=end_of, reverse=True)
    first = {value: it for it in fetches for value in it.result}
    for value, fetch in first.items():
        text, publish = f"{name(fetch)} returned {value}", published.get(value)
        if publish is None:
            yield "spurious-delivery", starts([fetch]), f"{text}, which was never published"
        elif not publish.may_take_effect:
            text += f", although {name(publish)} had failed for certain"
            yield "failed-write-observed", starts([publish, fetch]), text
        elif end_of(fetch) < publish.invoke_index:
            text += f" and ended before {name(publish)} began"
            yield "spurious-delivery", starts([publish, fetch]), text
    possible = {value: it for value, it in published.items() if it.may_take_effect}
    lost = set()
    for own in filter(None, consumers):
        got = {value for it in own for value in it.result}
        since = min(
            map(end_of, [*own, *map(first.get, got), *map(possible.get, got & {*possible})])
        )
        begun = [possible[it].invoke_index if it in possible else 10**6 for it in got]
        until = max([-1, *begun, *[own[-1].invoke_index] * is_settled])
        for value in possible.keys() - got - lost:
            if since < possible[value].invoke_index and end_of(possible[value]) < until:
                lost.add(value)
                text = (
                    f"{name(possible[value])} succeeded, and process {own[-1].process}, which had "
                )
                text += "consumed before and went on after it, never received it"
                text += ", though others did" * (value in first)
                yield "lost-message", starts([possible[value], own[-1]]), text


@pytest.mark.parametrize("seed", range(20))
def test_each_stream_and_consumer_is_judged_by_its_own_operations(seed):
    rows, is_shared, is_settled = draw_streams(Random(seed)), seed % 4 == 0, seed % 3 == 0
    expected = []
    for key in "abc":
        own = [it for it in rows if it.key == key]
        by_session = [[it for it in own if it.session == session] for session in (-3, -2, -1)]
        consumers = [[it for it in own if it.f == "fetch"]] if is_shared else by_session
        expected += explain_stream(own, consumers, is_settled=is_settled)
    consumers = "shared" if is_shared else "own"
    verdict = Stream(consumers).check(evidence_of(rows, settled=is_settled))
    assert list_anomalies(verdict) == sorted(expected)
    got = [(it.key, value, it.session) for it in rows for value in it.result or ()]
    acknowledged = {
        (it.key, it.argument): it for it in rows if it.f == "publish" and it.took_effect
    }
    figures = [len(acknowledged), len({it[:2] for it in got}), len(got) - len({*got}), consumers]
    assert [verdict.stats[it] for it in ("published", "fetched", "again", "consumers")] == figures
    lost = {start for it in expected if it[0] == "lost-message" for start in it[1]}
    unread = {*starts(map(acknowledged.get, acknowledged.keys() - {it[:2] for it in got}))} - lost
    assert [int(it.split()[0]) for it in verdict.reasons] == [len(unread)] * bool(unread)


@pytest.mark.parametrize(
    ("got", "consumers"),
    [
        ([(1, 0), (1, 0)], "own"),
        ([(1, 0), (2, 1), (2, 1), (1, 2)], "shared"),
        ([(2, 0), (1, 1), (3, 2)], "shared"),
        ([(2, 0), (1, 1), (3, 1)], "own"),
    ],
)
def test_a_stream_looks_shared_if_several_sessions_got_different_messages(got, consumers):
    rows = [
        at(2 * n, 2 * n + 1, "next-message", None, v, session=s) for n, (s, v) in enumerate(got)
    ]
    assert Stream().check(evidence_of(rows)).stats["consumers"] == consumers


@pytest.mark.parametrize(("f", "key"), [*product(["fetch", "publish"], "abc")])
def test_only_a_lost_fetch_of_its_own_stream_excuses_a_shared_message(f, key):
    rows = [at(2 * n, 2 * n + 1, "publish", n, key=it) for n, it in enumerate("abbbc")]
    rows += [
        at(10, 11, "fetch", None, [1, 3], key="b"),
        at(12, 13, f, 9, key=key, outcome=Outcome.INFO),
    ]
    assert bool(Stream("shared").check(evidence_of(rows)).anomalies) != ((f, key) == ("fetch", "b"))


@pytest.mark.parametrize("permits", [1, 2])
@pytest.mark.parametrize("seed", range(8))
def test_an_overlap_is_shown_with_the_latest_holders_and_their_next_releases(
    seed, permits, monkeypatch
):
    monkeypatch.setattr(mutex, "HOLDERS", 3)
    rng, rows, holders, expected = Random(seed), [], {key: {} for key in "abc"}, []
    for n in range(45):
        key, process = rng.choice("abc"), rng.randrange(5)
        f = "release" if holders[key].pop(process, None) else "acquire"
        rows.append(at(2 * n, 2 * n + 1, f, key=key, process=process))
        if f == "acquire":
            others = [*holders[key].values()]
            holders[key][process] = rows[-1]
            if len(others) >= permits:
                expected.append(
                    (len(others) + 1, [*others[-1 if permits == 1 else -3 :], rows[-1]])
                )
    verdict = Mutex(permits).check(evidence_of(rows))
    assert verdict.stats["held"] == sum(it.f == "acquire" for it in rows)
    assert (verdict.stats["shared"], verdict.stats["tokens"]) == (len(expected), 0)
    assert verdict.reasons == (mutex.SEMAPHORE,) * (permits == 1)
    found = {
        it.operations[: len(it.operations) - sum(o.f == "release" for o in it.operations)][
            -1
        ].invoke_index: it
        for it in verdict.anomalies
    }
    assert len(found) == len(expected)
    for total, acquires in expected:
        last, anomaly = acquires[-1], found[acquires[-1].invoke_index]
        later = [it for it in rows if it.key == last.key and it.invoke_index > last.invoke_index]
        releases = [
            it for one in acquires for it in [o for o in later if o.process == one.process][:1]
        ]
        assert starts(anomaly.operations) == starts(acquires + releases)
        until = f"{starts(releases)[0] / 1000:.3f} s" if releases else "the end"
        assert f" from {last.end_ns / 1e9:.3f} s to {until}" in anomaly.explanation
        assert f'{"lock" if permits == 1 else "semaphore"} "{last.key}"' in anomaly.explanation
        assert permits == 1 or f"so that {total} permits" in anomaly.explanation


@pytest.mark.parametrize("seed", range(8))
def test_a_low_token_is_shown_with_the_first_acquire_of_its_lock_that_got_the_greatest(seed):
    rng, rows, expected = Random(seed), [], []
    for n in range(20):
        key, token = rng.choice("abc"), n // 3 - rng.randrange(4)
        earlier = [it for it in rows if it.key == key and it.f == "acquire"]
        greatest = max(earlier, key=lambda it: it.result, default=None)
        own = {"key": key, "process": rng.randrange(2)}
        rows += [
            at(4 * n, 4 * n + 1, "acquire", None, token, **own),
            at(4 * n + 2, 4 * n + 3, "release", **own),
        ]
        if greatest and greatest.result >= token:
            text = (
                f"{name(rows[-2])} got the fencing token {token}, after {name(greatest)} had got "
            )
            expected.append(
                ("nonmonotonic-token", starts([greatest, rows[-2]]), f"{text}{greatest.result}")
            )
    verdict = Mutex().check(evidence_of(rows))
    assert (list_anomalies(verdict), verdict.stats["tokens"]) == (sorted(expected), 20)


@pytest.mark.parametrize(
    ("argument", "count"),
    [(None, 1), ("a", 1), (-2, 1), (2.5, 1), (0, 0), (2.0, 2), (3, 3), (2**70, 4)],
)
def test_an_acquire_takes_its_argument_in_permits_if_that_is_a_count(argument, count):
    for others in range(4):
        rows = [at(0, 1, "acquire", others), at(2, 3, "acquire", argument)]
        assert Mutex(3).check(evidence_of(rows)).valid is (others + count <= 3)


def test_permits_have_limits_and_only_locks_have_leases():
    assert Mutex(2**31 - 1, level="exclusive").permits == 2**31 - 1
    for wrong in (
        {"permits": 2**31},
        {"permits": -1},
        {"permits": 2, "level": "lease"},
        {"reentrant": 1},
    ):
        with pytest.raises(UsageError):
            Mutex(**wrong)


@pytest.mark.parametrize(("lease_s", "certain_ms"), [(None, 475), (2, 1900)])
def test_a_lease_is_certain_for_95_percent_from_the_start_of_its_acquire(lease_s, certain_ms):
    first, checker = at(10, 15, "acquire", key="k"), Mutex(level="lease", lease_s=lease_s)
    releases = [
        at(5000, 5001, "release", key="k", process=20),
        at(5002, 5003, "release", key="k", process=10),
    ]
    late = checker.check(
        evidence_of([first, at(20, 10 + certain_ms, "acquire", key="k"), *releases])
    )
    assert (late.valid, late.stats["expired"]) == (True, 1)
    assert late.reasons == (mutex.UNDECLARED_LEASE,) * (lease_s is None)
    early = checker.check(
        evidence_of([first, at(20, 9 + certain_ms, "acquire", key="k"), *releases])
    )
    ((_, proof, text),) = list_anomalies(early)
    assert (proof, early.stats["expired"]) == ([10, 20, 5000], 0)
    assert text.startswith('process 10 and process 20 both held the lock "k": process 10 had asked')
    assert (
        "only 1.90 s earlier, so its lease of 2 s" if lease_s else "only 474.0 ms earlier."
    ) in text


def test_a_changed_clock_may_end_a_lease_only_between_the_two_acquires():
    first, second = at(10, 11, "acquire"), at(12, 20, "acquire")
    for begun, healed, counts in (
        (0, 9, False),
        (0, 10, True),
        (0, 30, True),
        (20, 30, True),
        (21, 30, False),
    ):
        lease = Lease(needs_tokens=False, declared_s=9, clock_faults=[(begun * MS, healed * MS)])
        assert lease.may_have_expired(first, second) is counts


def test_a_lower_token_is_allowed_if_its_reply_was_delayed_beyond_its_lease():
    lease = Lease(needs_tokens=True, declared_s=1, clock_faults=[])
    for begin, end, token in product((0, 1500, 2001), (2000,), (6, 7, 8)):
        first, second = at(1000, end, "acquire", None, 7), at(begin, 3000, "acquire", None, token)
        assert lease.explains_lower_token(first, second) is (begin == 0 and token != 7)


@pytest.mark.parametrize(("begin", "is_explained"), [(1999, True), (2001, False)])
def test_a_changed_clock_explains_a_lower_token_only_of_a_concurrent_acquire(begin, is_explained):
    lease = Lease(needs_tokens=True, declared_s=1, clock_faults=[(0, 4000 * MS)])
    first, second = at(1000, 2000, "acquire", None, 7), at(begin, 3000, "acquire", None, 6)
    assert lease.explains_lower_token(first, second) is is_explained


@pytest.mark.parametrize(("end", "is_early"), [(1809, True), (1810, False)])
def test_an_item_must_last_for_nine_tenths_of_its_lease(end, is_early):
    rows = [at(10, 11, "lease", [7, False], 2), at(1000, end, "leased", None, [])]
    verdict = Leases().check(evidence_of(rows))
    assert [it[:2] for it in list_anomalies(verdict)] == [("early-expiry", [10, 1000])] * is_early
    assert verdict.stats["leases"] == 1


@pytest.mark.parametrize(
    ("waited_ms", "status"), [(29_999, Status.UNKNOWN), (30_000, Status.INVALID)]
)
def test_leases_and_final_watches_get_thirty_seconds(waited_ms, status):
    last = 1000 + waited_ms
    rows = [at(0, 1, "lease", [7, False], 0), at(2, 3, "leased", None, [7], node="n2")]
    rows += [at(it, it + 1, "leased", None, [7], node="n1") for it in (1000, 2000, last)]
    verdict = Leases().check(evidence_of(rows, final=10))
    assert verdict.status is status
    assert "n1 still has the items [7] after 30 s" in str(verdict)
    for item in range(1, 5):
        rows = [
            at(20, 21, "watch", {"items": [2, 4], "start": 1}, process=0, node="n1"),
            at(500, 1000, "update", [[item, 1]], [[item, 1]], process=0, version=2),
            *(at(it, it + 1, "receive", None, [], process=0) for it in (2000, last)),
        ]
        verdict = Watch().check(evidence_of(rows, final=10))
        assert ("did not deliver a change within 30 s" in str(verdict)) is (item in (2, 3))
        proofs = [[20, 500, last]] * (status is Status.INVALID and item in (2, 3))
        assert [it[1] for it in list_anomalies(verdict)] == proofs


THE_REST = "and delivered the rest of that update"
UPDATES = {
    2: [[3, 10], [1, 10]],
    3: [[4, None]],
    4: [[5, 11], [2, 11]],
    5: [[3, 12], [4, None], [5, 1]],
}


@pytest.mark.parametrize(
    ("start", "response", "revision", "text"),
    [
        (
            2,
            [[5, 3, 12], [5, 4, None]],
            2,
            "skipped 2 changes from revision 2 on, and delivered revision 5",
        ),
        (
            5,
            [[5, 4, None]],
            5,
            f"skipped 1 change from revision 5 on, {THE_REST}",
        ),
        (
            5,
            [[5, 3, 12]],
            5,
            f"skipped a deletion at revision 5, that of a compaction, {THE_REST}",
        ),
        (
            2,
            [[2, 3, 10], [3, 4, None], [2, 3, 10]],
            2,
            "went back: it delivered revision 2 after 3",
        ),
        (4, [[2, 3, 10]], 2, "delivered revision 2"),
        (
            3,
            [[3, 3, 7]],
            3,
            "delivered [[3,7]] at revision 3, which another update was answered with",
        ),
        (6, [[6, 3, 7]], None, "delivered [[3,7]] at revision 6, as no update did"),
        (2, 9, 2, "reported progress up to 9 before it delivered revision 2"),
        (5, 3, None, "reported progress up to 3: resuming there delivers older events"),
    ],
)
def test_a_wrong_response_of_a_watch_is_shown_with_the_update_that_it_contradicts(
    start, response, revision, text
):
    rows = [at(2 * n, 2 * n + 1, "update", it, it, version=n) for n, it in UPDATES.items()]
    is_progress = isinstance(response, int)
    about = {"watch": 1, "node": "n1", "items": [3, 5], "start": start}
    about["progress" if is_progress else "events"] = response
    rows += [at(20, 21, "compact", 0, 5), at(30, 31, "receive", None, [about])]
    verdict = Watch().check(evidence_of(rows))
    ((_, proof, found),) = list_anomalies(verdict)
    assert found == f"a watch of items 3 to 4 on n1 from revision {start} {text}"
    assert proof == ([2 * revision, 30] if revision else [30])
    assert verdict.stats["events"] == (0 if is_progress else len(response))


def test_deliveries_are_counted_timed_and_shown_with_their_latest_subscription():
    filters = [
        at(2 * n, 2 * n + 1, "subscribe", key=it, process=1000)
        for n, it in enumerate(["#", "+", "a"])
    ]
    rows = [*filters, at(10, 11, "publish", 7, key="a"), at(12, 13, "publish", 8, key="a")]
    rows += [at(it, it + 1, "deliver", 7, key="a", process=1000) for it in (24, 26, 28, 30)]
    verdict = Delivery().check(evidence_of(rows))
    text = "session 1000 received 7 of 'a' 4 times, by 3 subscriptions"
    assert list_anomalies(verdict) == [("duplicate-delivery", [4, 10], text)]
    figures = {
        "published": 2,
        "subscriptions": 3,
        "delivered": 1,
        "again": 3,
        "missing": 3,
        "found": 1,
    }
    assert {key: verdict.stats[key] for key in figures} == figures
    assert verdict.stats["latency_ms"]["deliver"]["max"] == 15
    rows = [
        *filters,
        *(
            at(20 + it.invoke_index, 21 + it.invoke_index, "unsubscribe", key=it.key, process=1000)
            for it in filters
        ),
    ]
    for begin in (24.5, 30):
        late = [
            at(int(2 * begin), 70, "publish", 7, key="a"),
            at(80, 81, "deliver", 7, key="a", process=1000),
        ]
        doubled = [
            replace(it, invoke_index=2 * it.invoke_index, complete_index=2 * it.complete_index)
            for it in rows
        ]
        found = list_anomalies(Delivery().check(evidence_of([*doubled, *late])))
        assert [it[:2] for it in found] == [("delivery-after-unsubscribe", [48, 60])] * (
            begin == 30
        )
        assert all("the unsubscribe from 'a'" in it[2] for it in found)


@pytest.mark.parametrize("seed", range(6))
def test_a_decrease_is_shown_with_the_greatest_number_that_had_been_seen(seed):
    rng = Random(seed)
    values = rng.sample(range(-15, 15), 30)
    rows = [
        at(*span, "read", None, values.pop(), key=rng.choice("abc"))
        for span in draw_spans(rng, 30, 8)
    ]
    expected = []
    for row in rows:
        earlier = [it for it in rows if it.key == row.key and end_of(it) < row.invoke_index]
        if (most := max([row, *earlier], key=lambda it: it.result)) is not row:
            text = f'{name(row)} returned {row.result} of "{row.key}", although {name(most)} had '
            expected.append(
                (
                    "nonmonotonic-value",
                    starts([most, row]),
                    f"{text}returned {most.result} before it began",
                )
            )
    verdict = Monotonic().check(evidence_of(rows))
    assert (list_anomalies(verdict), verdict.stats["seen"]) == (sorted(expected), 30)


@pytest.mark.parametrize("seed", range(8))
def test_reversed_comments_are_the_first_that_is_missing_and_the_last_that_was_seen(seed):
    rng, rows, expected = Random(seed), [], []
    for begin, end in draw_spans(rng, 40, 6):
        key = rng.choice("abc")
        writes = [it for it in rows if it.key == key and it.f == "write"]
        if rng.random() < 0.6:
            rows.append(at(begin, end, "write", len(writes), key=key, outcome=rng.choice(OUTCOMES)))
            continue
        seen = [it for it in writes if rng.random() < 0.7]
        rows.append(at(begin, end, "read", None, [it.argument for it in seen], key=key))
        missing = min((it for it in writes if it not in seen), key=end_of, default=None)
        last = next((it for it in reversed(seen) if it.may_take_effect), None)
        if missing and last and end_of(missing) < last.invoke_index:
            expected.append(starts([missing, last, rows[-1]]))
    found = list_anomalies(Comments().check(evidence_of(rows)))
    assert [it[1] for it in found if it[0] == "causal-reverse"] == sorted(expected)


def test_repeated_identifiers_are_shown_in_pairs_and_nulls_are_counted():
    rows = [
        at(2 * n, 2 * n + 1, "generate", None, it)
        for n, it in enumerate([5, None, 3, 5, 3, None, 5, 9])
    ]
    verdict = UniqueIds().check(evidence_of(rows))
    assert [(it[1], it[2][-1]) for it in list_anomalies(verdict)] == [
        ([0, 6], "5"),
        ([4, 8], "3"),
        ([6, 12], "5"),
    ]
    assert verdict.stats["generated"] == 6
    assert verdict.reasons == ("2 operations returned null instead of an id",)


def test_banks_that_were_read_only_in_part_or_too_early_are_counted():
    reads = [("0.0", 20), ("0.1", 22), ("1.0", 24), ("1.1", 2), ("2.0", 26), ("3.0", 4), ("4.0", 6)]
    rows = [at(begin, begin + 1, "read", None, 0, key=f"account/{key}") for key, begin in reads]
    verdict = Accounts(2).check(evidence_of(rows, final=10, opening_balance=0))
    assert verdict.reasons == ("4 banks were not read completely",)
    assert verdict.stats == {"banks": 5, "added_up": 1}


@pytest.mark.parametrize(("added", "read", "phantom"), [([1], [[1], []], "[]"), (1, [[1, 2]], "2")])
def test_of_two_equally_wrong_readings_of_a_cart_that_with_more_added_items_counts(
    added, read, phantom
):
    rows = [at(0, 1, "add", added, outcome=Outcome.INFO), at(20, 21, "read", None, read)]
    (found,) = Cart().check(evidence_of(rows, final=10)).anomalies
    assert found.explanation.endswith(f"contains {phantom}, which was never added")


def test_an_invalid_pattern_is_quoted_for_twenty_characters_from_its_mistake():
    with pytest.raises(ValueError, match=r"invalid at '\[a{19}'$"):
        topic_filters.matches("regex:abc[" + "a" * 30, "")


def in_turn(*rows):
    return [at(2 * n, 2 * n + 1, *row[:3], **dict(row[3:])) for n, row in enumerate(rows)]


FORKED = [at(n, 20 + n, "add", n) for n in (0, 1)] + [
    at(2 + n, 9 + n, "read", None, [n]) for n in (0, 1)
]
FORKED += [at(30, 31, "read", None, []), at(32, 33, "read", None, [0, 1])]
DELIVERED = in_turn(
    ("subscribe", None, None, ("key", "#"), ("session", -1)),
    *(("publish", n, None, ("key", key), ("process", 99)) for n, key in enumerate("abbb")),
    *(("deliver", n, None, ("key", "abb"[n]), ("session", -1)) for n in (2, 1, 0, 0)),
)
SENT = in_turn(
    ("send", 0, 0, ("outcome", Outcome.FAIL)),
    ("send", 1, 1),
    ("send", 2, 2),
    ("poll", None, [[2, 2], [3, 0]]),
)


@pytest.mark.parametrize(
    ("checker", "parameter", "rows"),
    [
        (Set, "consistency", FORKED),
        (Set, "consistency", [*FORKED, at(40, 41, "remove", 0)]),
        (
            Counter,
            "consistency",
            in_turn(("add", 1, 1), ("add", 1, 2), ("add", 1, 2), ("read", None, 0)),
        ),
        (Monotonic, "order", in_turn(("read", None, 2), ("read", None, 1))),
        (Delivery, "promise", DELIVERED),
        (Delivery, "order", DELIVERED),
        (Log, "offset_reset", SENT),
        (Log, "isolation_level", SENT),
        (Mutex, "level", [at(0, 1, "acquire"), at(900, 901, "acquire")]),
        (Queue, "model", in_turn(("enqueue", 1), ("enqueue", 1), ("dequeue", None, 1))),
        (Stream, "consumers", in_turn(("publish", 1), ("fetch", None, [1]))),
    ],
)
def test_a_parameter_that_was_read_from_json_means_the_same(checker, parameter, rows):
    evidence = evidence_of(rows, settled=True)
    choices = checker.choices[parameter]
    verdicts = [checker(**{parameter: it}).check(evidence) for it in choices]
    assert [
        checker(**{parameter: it}).check(evidence) for it in json.loads(json.dumps(choices))
    ] == verdicts
    assert len({*map(str, verdicts)}) == len({*choices} - {None})


def test_a_release_by_a_client_without_the_lock_does_not_make_it_a_holder():
    rows = [
        at(10, 15, "acquire", key="k"),
        at(20, 21, "release", key="k", applied=False),
        at(3000, 3001, "acquire", key="k"),
        at(5000, 5001, "release", key="k", process=3000),
        at(5002, 5003, "release", key="k", process=10),
    ]
    verdict = Mutex(level="lease", lease_s=2).check(evidence_of(rows))
    assert (verdict.valid, verdict.stats["expired"]) == (True, 1)
