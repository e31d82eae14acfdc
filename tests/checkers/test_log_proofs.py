"""Each anomaly of a log names its values, offsets and operations, whatever other logs there are."""

from collections import Counter
from dataclasses import replace
from random import Random

import pytest
from timed_operations import OUTCOMES, at, draw_spans, evidence_of, list_anomalies, name

from splitbrain.checkers.data_types import log
from splitbrain.checkers.data_types.log import Log, entries
from splitbrain.core.operation import Outcome
from splitbrain.core.verdict import Status


def send(begin, value, offset, key="k", **fields):
    return at(begin, begin + 1, "send", value, offset, key=key, **fields)


def poll(begin, *pairs, since=None, process=1000, key="k", **fields):
    return at(begin, begin + 1, "poll", since, [*pairs], key=key, process=process, **fields)


SENT = [send(20, "a", 5), send(22, "b", 6), send(24, "c", 8)]
A, B, C = [5, "a"], [6, "b"], [8, "c"]
ALL = poll(60, A, B, C, process=1001)
OTHER_LOGS = [
    row
    for key, begin in (("before", 0), ("later", 80))
    for row in (
        send(begin, "c", 4, key),
        send(begin + 2, "a", 7, key),
        poll(begin + 4, [4, "c"], [7, "a"], key=key),
        poll(begin + 6, key=key),
    )
]
PROOFS = [  # the anomaly, the operations after SENT, the proof, and the explanation
    (
        "inconsistent-offsets",
        [send(30, "d", 8), ALL],
        [24, 30],
        'the log "k" had "c" at offset 8 for {0}, and "d" for {1}',
    ),
    (
        "duplicate",
        [poll(30, A, B, C, [9, "b"]), poll(32, [9, "b"], process=1001)],
        [22, 32],
        '"b" was sent to the log "k" once and appears twice: at offset 6 for {0}, and at 9 for {1}',
    ),
    (
        "thin-air-read",
        [poll(30, A, B, C, [9, "z"]), poll(32, [9, "z"], process=1001)],
        [30],
        '{0} returned "z" at offset 9, which was never sent',
    ),
    (
        "failed-write-observed",
        [send(30, "f", None, outcome=Outcome.FAIL), poll(32, A, B, C, [9, "f"])],
        [30, 32],
        '{1} returned "f" at offset 9, although {0} had definitely failed',
    ),
    (
        "future-read",
        [poll(30, A, B, C, [9, "d"]), send(32, "d", 9)],
        [30, 32],
        '{0} returned "d" at offset 9, before {1} began',
    ),
    (
        "nonmonotonic-send",
        [send(30, "d", 7)],
        [24, 30],
        "{0} got the offset 8, although {1}, which began after it had ended, got 7",
    ),
    ("int-nonmonotonic-poll", [poll(30, A, B, C, B)], [30], "{0} returned offset 6 after 8"),
    ("int-nonmonotonic-poll", [poll(30, A, B, C, C)], [30], "{0} returned offset 8 after 8"),
    (
        "nonmonotonic-poll",
        [poll(28, A), poll(30, B, C), poll(32, C)],
        [30, 32],
        "{1} went back: it had to continue at offset 9, and returned 8",
    ),
    (
        "nonmonotonic-poll",
        [poll(30, A), poll(32, B, C, since=8)],
        [32],
        "{0} went back: it had to continue at offset 8, and returned 6",
    ),
    (
        "int-poll-skip",
        [poll(30, A, C), ALL],
        [22, 30],
        '{1} skipped "b" at offset 6, between others that it returned; {0} was acknowledged',
    ),
    (
        "poll-skip",
        [poll(30, C, since=0), ALL],
        [20, 30],
        '{1} did not continue where it had to, and skipped "a" at offset 5; {0} was acknowledged',
    ),
    (
        "unseen",
        [poll(30, A), poll(32), ALL],
        [22, 32],
        '{1} found nothing more in the log "k", although "b" was at offset 6: {0} was acknowledged',
    ),
    (
        "lost-write",
        [poll(30, A), poll(32), poll(34, since=6, process=1001)],
        [22, 32],
        '"b" is missing from the log "k": {0} was acknowledged, and {1} skipped it',
    ),
    (
        "lost-write",
        [send(30, "d", None), poll(32, A, B, C), poll(34), poll(36, since=9, process=1001)],
        [30, 36],
        '"d" is missing from the log "k": {0} was acknowledged, and {1} skipped it',
    ),
    (
        "lost-write",
        [
            send(26, "d", None),
            poll(28, C, [9, "d"]),
            send(30, "e", 10),
            poll(32, [10, "e"], since=9),
        ],
        [28, 32],
        '"d" is missing from the log "k": {0} returned it, and {1} skipped it',
    ),
]


def with_redis_ids(row):
    def convert(offset):
        return None if offset is None else f"{offset // 2}-{10 + offset % 2}"

    if row.f == "send":
        return replace(row, result=convert(row.result))
    pairs = [[convert(offset), value] for offset, value in row.result]
    return replace(row, argument=convert(row.argument), result=pairs)


@pytest.mark.parametrize(("anomaly", "rows", "proof", "text"), PROOFS)
def test_an_anomaly_has_its_shortest_proof_and_names_values_and_offsets(anomaly, rows, proof, text):
    rows = [*SENT, *rows]
    text = text.format(*(name(it) for it in rows if it.invoke_index in proof))
    for others in ([], OTHER_LOGS):
        verdict = Log().check(evidence_of([*rows, *others], settled=True))
        assert list_anomalies(verdict) == [(anomaly, proof, text)]
        assert verdict.stats[anomaly] == 1
    verdict = Log().check(evidence_of(map(with_redis_ids, rows), settled=True))
    ((_, redis_proof, redis_text),) = list_anomalies(verdict)
    assert redis_proof == proof
    assert [it in redis_text for it in ('"z"', '"f"', "null")] == [
        it in text for it in ('"z"', '"f"', "null")
    ]


def test_offsets_that_are_no_integers_are_shown_as_they_were_given():
    rows = map(with_redis_ids, [*SENT, poll(30, A, B, C), poll(32, B, C)])
    (back,) = Log().check(evidence_of(rows)).anomalies
    assert back.explanation.endswith('continue at offset after "4-10", and returned "3-10"')


def draw(rng):
    """Return sends and polls of three logs that have the same values, and often go wrong."""
    rows, logs = [], {key: [] for key in (None, "a", "b")}
    for begin, end in draw_spans(rng, 36):
        key = rng.choice([*logs])
        own = logs[key]
        if rng.random() < 0.5:
            own.append([len(own) + rng.choice([0, 0, 0, 0, -2]), len(own)])
            offset = own[-1][0] if rng.random() < 0.8 else None
            rows.append(at(begin, end, "send", own[-1][1], offset, key=key))
            outcome = rng.choice(OUTCOMES)
            rows[-1] = replace(rows[-1], outcome=outcome)
        else:
            since = rng.randint(0, len(own))
            pairs = [it for it in own[since:] if rng.random() < 0.7]
            pairs += [[len(own), rng.randrange(8)]] * (rng.random() < 0.1)
            since = rng.choice([since, None])
            rows.append(at(begin, end, "poll", since, pairs, key=key, session=-1 - begin % 2))
    return rows


@pytest.mark.parametrize("seed", range(20))
def test_each_log_is_judged_as_if_it_were_alone(seed, monkeypatch):
    monkeypatch.setattr(log, "SHOWN", 1000)
    rows, checker = draw(Random(seed)), Log("earliest" if seed % 2 else "latest")
    alone = [
        checker.check(evidence_of([it for it in rows if it.key == key], settled=True))
        for key in (None, "a", "b")
    ]
    monkeypatch.setattr(entries, "_AT_ONCE", 3)
    together = checker.check(evidence_of(rows, settled=True))

    def summarize(*verdicts):
        found = [it for verdict in verdicts for it in list_anomalies(verdict)]
        # Which of three values at one offset are shown depends on their numbers.
        return sorted(it for it in found if it[0] != "inconsistent-offsets")

    assert summarize(together) == summarize(*alone)
    assert Counter(together.stats) == sum((Counter(it.stats) for it in alone), Counter())


@pytest.mark.parametrize(
    ("final", "settled", "found"),
    [(31, True, ["lost-write"]), (29, None, ["lost-write"]), (31, False, []), (35, True, [])],
)
def test_in_a_run_only_polls_of_a_settled_final_phase_prove_the_end(final, settled, found):
    rows = [*SENT, poll(26, A, B), poll(32), poll(36, A, since=0)]
    verdict = Log().check(evidence_of(rows, final=final, settled=settled))
    assert [it.name for it in verdict.anomalies] == found
    assert found or verdict.reasons[0].startswith("1 acknowledged values were never polled")


@pytest.mark.parametrize(
    ("final", "found"), [(27, "int-poll-skip"), (33, "lost-write"), (39, "int-poll-skip")]
)
def test_an_entry_has_vanished_if_it_was_polled_only_before_settling_and_skipped_after(
    final, found
):
    rows = [*SENT, poll(30, A, B, C), poll(34, A, C, since=0), poll(40, since=9)]
    assert [it.name for it in Log().check(evidence_of(rows, final=final)).anomalies] == [found]


def test_from_the_earliest_offset_each_skipped_entry_is_lost_once():
    rows = [*OTHER_LOGS, *SENT, send(26, "d", 9), send(28, "e", 10), poll(30, B, [9, "d"])]
    verdict = Log("earliest").check(evidence_of(rows))
    assert [it[:2] for it in list_anomalies(verdict)] == [
        ("lost-write", [20, 30]),
        ("lost-write", [24, 30]),
    ]
    malformed = replace(poll(32, process=1001), result=7)
    verdict = Log("earliest").check(evidence_of([*rows, malformed]))
    assert [it.name for it in verdict.anomalies] == ["int-poll-skip"]


def test_three_anomalies_of_a_name_are_shown_and_all_are_counted():
    verdict = Log().check(evidence_of([poll(0, *([n, n] for n in range(5)))]))
    assert (len(verdict.anomalies), verdict.stats["thin-air-read"]) == (3, 5)


def test_the_offset_with_the_shortest_proof_comes_first():
    sizes = {0: (1, 5), 10: (3, 4), 20: (2, 2), 30: (4, 1)}
    rows = [
        poll(
            2 * first + 2 * n,
            *([first + it, f"{first} {it or -n}"] for it in range(size)),
            since=first,
        )
        for first, pair in sizes.items()
        for n, size in enumerate(pair)
    ]
    found = Log().check(evidence_of(rows)).anomalies
    shown = [it.operations[0].argument for it in found if it.name == "inconsistent-offsets"]
    assert shown == [20, 30, 0]


@pytest.mark.parametrize("size", [2, 3, 4])
def test_a_cycle_of_transactions_shows_each_send_with_the_poll_of_its_value(size):
    rows, steps = [], []
    for n in range(size):
        before = (n - 1) % size
        own = {"version": n, "session": n}
        rows.append(at(2 * n, 50 + 2 * n, "poll", None, [[0, before]], key=before, **own))
        rows.append(at(2 * n + 1, 51 + 2 * n, "send", n, 0, key=n, **own))
        steps.append(
            f"{name(rows[-2])} returned {before}, and is in one transaction with {name(rows[-1])}"
        )
    verdict = Log().check(evidence_of(rows, transactions_by_version=True))
    (cycle,) = verdict.anomalies
    assert (cycle.name, cycle.operations) == ("G1c", tuple(rows))
    assert cycle.explanation.endswith("come first: " + "; ".join(steps))
    assert Log().check(evidence_of(rows)).status is Status.VALID


@pytest.mark.parametrize("sends", [1, 2, 3])
@pytest.mark.parametrize("copies", [1, 2, 3])
def test_a_value_is_duplicated_only_if_it_appears_more_often_than_it_was_sent(sends, copies):
    rows = [send(2 * n, "a", None, outcome=Outcome.INFO) for n in range(sends)]
    rows += [
        send(10, "a", None, outcome=Outcome.FAIL),
        poll(12, *([n, "a"] for n in range(copies))),
    ]
    found = Log().check(evidence_of(rows)).anomalies
    assert [it.name for it in found] == ["duplicate"] * (copies > sends)
