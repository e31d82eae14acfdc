"""The explanations of the register checkers say what is true of the operations that they list."""

from dataclasses import replace
from itertools import product
from math import inf
from types import SimpleNamespace

import pytest
from register_histories import begin, end, histories, is_setter, of_key, one_by_one, seen, written
from session_histories import sessions

from splitbrain.checkers.registers import deletions, sequential
from splitbrain.checkers.registers.causal import Causal
from splitbrain.checkers.registers.linearizability import anomaly, blame, shrinking, stream
from splitbrain.checkers.registers.linearizability.encoding import Encoder
from splitbrain.checkers.registers.linearizability.linearization_search import Budget, linearizable
from splitbrain.checkers.registers.linearizability.register_search import Allowance
from splitbrain.checkers.registers.linearizability.searches import search_partition
from splitbrain.checkers.registers.linearizability.version_route import _replay
from splitbrain.checkers.registers.models import CasRegister, KeyedStore, MapEntry
from splitbrain.checkers.registers.porcupine import process
from splitbrain.checkers.registers.regular import Regular
from splitbrain.checkers.registers.session_guarantees import (
    MonotonicReads,
    MonotonicWrites,
    ReadYourWrites,
    WritesFollowReads,
)
from splitbrain.checkers.shared.observations import drop_end_if_unknown
from splitbrain.checkers.shared.phrases import Phrases, listed, shown
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Outcome
from splitbrain.core.verdict import Anomaly

pytestmark = pytest.mark.filterwarnings("error")

MODEL = CasRegister()
PHRASES = Phrases()
CHECKERS = (
    *(Regular(), sequential.Sequential(), Causal(model="ccv"), Causal(model="cm")),
    *(ReadYourWrites(), MonotonicReads(), MonotonicWrites(), WritesFollowReads()),
)


def check(checker, rows):
    return checker.check(from_history(History.of(rows)))


@pytest.mark.thorough
@pytest.mark.parametrize("checker", CHECKERS, ids=repr)
def test_an_anomaly_lists_what_it_names_and_what_shows_that_a_timeout_took_effect(checker):
    for rows in histories(40, 24, keys=2, stale=[0.15, 0.5], wild=[0, 0, 0.1]):
        verdict = check(checker, rows)
        for found in verdict.anomalies:
            proof, text = found.operations, found.explanation
            assert all(it in proof for it in rows if PHRASES.name(it) in text), text
            for it in proof:
                readers = [
                    other
                    for other in of_key(proof, it.key)
                    if other.f != "write" and is_setter(it) and seen(other) == written(it)
                ]
                assert readers or end(it) < inf or found.name == "lost-write", text
                if end(it) < inf:
                    assert f"{PHRASES.name(it)} took effect, since" not in text
                if it.f == "read":
                    assert f"{PHRASES.describe(it)}, and so found" not in text

            source = [
                it
                for it, read in product(proof, repeat=2)
                if is_setter(it) and read.f != "write" and text.startswith(PHRASES.name(read))
                if (it.key, written(it)) == (read.key, seen(read))
            ]
            if found.name.endswith(("-violation", "stale-read", "co-read", "init-read")):
                assert ("the initial value" in text) == (not source), text
            if found.name == "stale-read" and source:
                assert text.endswith(f"{PHRASES.name(*source)} had ended before that began")


@pytest.mark.thorough
def test_a_read_of_deletions_is_refuted_by_the_newest_change_before_it():
    for drawn in histories(150, 20, ("read", "read", "write", "cas"), stale=[0.5], wild=[0, 0.2]):
        deleted = {written(it) for it in drawn if it.f == "cas"}
        rows = [
            replace(it, f="delete", argument=None)
            if it.f == "cas"
            else replace(it, result=None if it.result in deleted else it.result)
            for it in drawn
        ]
        verdict = check(deletions.Deletions(), rows)
        done = [it.f for it in rows if it.took_effect]
        assert (verdict.stats["reads"], verdict.stats["deletes"]) == (
            done.count("read"),
            done.count("delete"),
        )
        for found in verdict.anomalies:
            (read, *others) = sorted(found.operations, key=lambda it: it.f != "read")
            if found.name not in ("stale-read", "resurrected-value"):
                continue
            changes = [it for it in of_key(rows, read.key) if is_setter(it)]
            sources = [it for it in changes if it.argument == read.result and begin(it) < end(read)]
            source = [max(sources, key=end)] if sources else []
            *_, newer = (
                it
                for it in changes
                if end(it) < begin(read) and (found.name == "stale-read" or it.f == "delete")
            )
            assert others == [*source, newer]
            assert all(PHRASES.name(it) in found.explanation for it in found.operations)


def explain_by_search(rows):
    encoded = Encoder(MODEL).encode(0, History.of(rows), None)
    answer = search_partition(encoded.partition, None, Allowance(until_s=inf, memory_bytes=2**30))
    return answer.answer == "illegal" and anomaly.anomaly(encoded, answer, None, PHRASES)


@pytest.mark.thorough
def test_a_counterexample_without_a_name_says_which_values_were_possible(monkeypatch):
    monkeypatch.setattr(anomaly._Explanation, "_apply_rules", lambda *_, **__: None)
    monkeypatch.setattr(anomaly, "_CHOICES_SHOWN", 2)
    for rows in histories(200, 12, keys=1, is_unique=False, stale=[0.4]):
        if not (found := explain_by_search(rows)):
            continue
        described, _, others = found.explanation.partition(", whatever the order of the other ")
        (last,) = (it for it in found.operations if described.startswith(PHRASES.describe(it)))
        rest = [it for it in found.operations if it != last]
        texts = [PHRASES.describe(drop_end_if_unknown(it)) for it in rest[:2]]
        texts += [f"{len(rest) - 2} more"] * (len(rest) > 2)
        count = "1 operation" if len(rest) == 1 else f"{len(rest)} operations"
        assert others == (f"{count}: {listed(texts)}" if rest else "")
        if not last.applied:
            assert described.endswith(f"although the value can only have been {shown(seen(last))}")
            continue

        prefix = anomaly._truncate([*map(drop_end_if_unknown, rest)], end(last))
        values = dict.fromkeys([None, *(written(it) for it in (*rest, last) if it.f != "read")])
        possible = [
            shown(value)
            for value in values
            if linearizable([*prefix, with_value_seen(last, value)], MODEL, None, Budget(9999))
        ]
        if not 1 <= len(possible) <= 2:
            assert described.endswith("which cannot be")
        elif last.f == "read":
            assert described.endswith(f"but only {' or '.join(possible)} was possible")
        else:
            assert described.endswith(f"but the value can only have been {' or '.join(possible)}")


def with_value_seen(operation, value):
    if operation.f == "read":
        return replace(operation, result=value)
    return replace(operation, argument=[value, written(operation)])


@pytest.mark.parametrize(("limit", "is_shown"), [(2, False), (3, True), (4, True)])
def test_a_large_counterexample_gives_way_to_the_progress_of_the_search(
    monkeypatch, limit, is_shown
):
    monkeypatch.setattr(anomaly._Explanation, "_apply_rules", lambda *_, **__: None)
    monkeypatch.setattr(anomaly, "_MAX_COUNTEREXAMPLE", limit)
    rows = one_by_one(("write", 1), *[("read", 1)] * 14, ("write", 2), ("read", 1), ("read", 1))
    found = explain_by_search(rows)
    assert [*found.operations] == ([rows[0], *rows[15:17]] if is_shown else rows[4:17])
    assert ("16 of them fit into one order" in found.explanation) != is_shown


@pytest.mark.parametrize("size", [1, 12, 13])
def test_a_key_without_an_explanation_shows_its_first_twelve_operations(size):
    rows = one_by_one(*[("read", 1)] * size, key="x")
    found = anomaly._report_unexplained(History.of(rows), "why")
    assert [*found.operations] == rows[:12]
    assert f'the {size} operations of key "x"' in found.explanation


def test_an_append_is_removed_with_the_reads_that_have_its_element():
    rows = one_by_one(
        *(("read", []), ("append", 1), ("read", [1]), ("append", 2)),
        *(("read", [1]), ("read", [1, 2]), ("write", [3]), ("read", [3, 2]), ("cas", [[3], [4]])),
    )
    dependencies = shrinking._Dependencies(KeyedStore(), has_appends=True)
    removed = [dependencies.include_dependents(rows, [at]) - {at} for at in range(len(rows))]
    assert {at: it for at, it in enumerate(removed) if it} == {1: {2, 4, 5}, 3: {5}, 6: {7, 8}}


@pytest.mark.parametrize("limit", [3, 4, 5])
def test_only_short_histories_with_appends_are_shrunk(monkeypatch, limit):
    monkeypatch.setattr(shrinking, "_APPENDS_LIMIT", limit)
    for f, model, value in [("append", KeyedStore(), [1]), ("write", MODEL, 1)]:
        rows = one_by_one((f, 1), ("read", value), ("read", value), ("read", None))
        is_shrunk = f == "write" or limit >= len(rows)
        expected = (rows[0], rows[3]) if is_shrunk else None
        assert shrinking.shrink(rows, model, None, Budget(1000)) == expected


@pytest.mark.parametrize("name", ["lost-update", "broken-cas-chain", "future-read"])
@pytest.mark.parametrize(
    ("steps", "new_names"),
    [
        (
            [("write", 1), ("cas", [1, 2]), ("read", 1)],
            {"lost-update": "stale-read", "broken-cas-chain": "stale-read"},
        ),
        ([("write", 1), ("read", 2), ("cas", [1, 2])], {"lost-update": "nonlinearizable"}),
        ([("write", 1), ("cas", [1, 2]), ("read", 2)], {}),
        ([("write", 1), ("cas", [1, 2]), ("read", 1), ("cas", [1, 3])], {}),
        ([("write", 1), ("read", 2), ("read", 2), ("cas", [1, 2])], {}),
        # The proof may leave out the writer of an expected value.
        ([("cas", [7, 1]), ("read", 1)], {}),
    ],
)
def test_a_read_is_blamed_only_if_it_alone_keeps_the_proof_from_an_order(name, steps, new_names):
    rows = one_by_one(*steps)
    given = Anomaly(name=name, explanation="", operations=tuple(rows))
    found = blame.blame_read(given, History.of(rows), MODEL, None, PHRASES)
    assert found.name == new_names.get(name, name)
    assert (found.order is not None) == (found.name == "nonlinearizable")
    others = listed([PHRASES.describe(it) for it in rows if it.f != "read"])
    assert found.explanation.endswith(f"have an order: {others}") == (name in new_names)


def test_a_replay_inserts_each_timeout_once_where_its_value_is_first_needed():
    rows = one_by_one(
        *(("cas", [9, 2]), ("write", 3), ("write", 2), ("read", None)),
        *(("write", 1), ("read", 1), ("read", 2), ("read", 3), ("read", 2)),
    )
    rows = [
        replace(it, outcome=Outcome.INFO) if it.process < 4 else replace(it, version=it.process)
        for it in rows
    ]
    assert _replay(History.of(rows[:-1]), MODEL, None).tolist() == [4, 5, 2, 6, 1, 7]
    assert _replay(History.of(rows), MODEL, None) is None
    for version in (None, 4):
        second = replace(rows[5], f="write", argument=1, version=version)
        assert _replay(History.of([rows[4], second]), MODEL, None) is None


@pytest.mark.thorough
def test_a_stream_keeps_only_the_values_that_a_read_may_still_return():
    for drawn in histories(60, 16, ("read", "write"), keys=1, stale=[0], wild=[0]):
        rows = [it for it in drawn if it.took_effect]
        rows = [it for it in rows if it.result in [None, *(other.argument for other in rows)]]
        events = [(end(it), it) for it in rows]
        events += [
            (begin(it), replace(it, outcome=Outcome.INFO, complete_index=None)) for it in rows
        ]
        followed = stream.RegisterStream()
        assert followed.feed(it for _, it in sorted(events)) is None

        # After two more writes and a read, only the last value is left.
        for it in one_by_one(("write", "a"), ("write", "b"), ("read", "b"), key=0, first=200):
            followed.feed([replace(it, outcome=Outcome.INFO, complete_index=None), it])
        assert [*followed._keys["0"].clusters] == ['"b"']


@pytest.mark.parametrize(
    ("steps", "problem"),
    [
        ([("write", 1), ("cas", [1, 1]), ("cas", [1, 1]), ("cas", [1, 2])], None),
        ([("write", 1), ("cas", [1, 1]), ("read", 2)], "was never written"),
        ([("cas", [1, 2])], "was never written"),
        ([("write", 1), ("write", 1), ("read", 2)], None),
    ],
)
def test_a_stream_follows_compare_and_sets_until_a_value_repeats(steps, problem):
    followed = stream.RegisterStream()
    for it in one_by_one(*steps):
        followed.feed([replace(it, outcome=Outcome.INFO, complete_index=None), it])
    assert problem in followed.violation.explanation if problem else followed.violation is None


def test_a_delete_may_say_whether_the_key_existed():
    (delete,) = one_by_one(("delete", None))
    outcomes = (Outcome.OK, Outcome.INFO)
    for state, result, outcome in product(("1", "null", "{}"), (None, True, False, 1), outcomes):
        is_wrong = outcome is Outcome.OK and result is (state == "null")
        operation = replace(delete, result=result, outcome=outcome)
        assert MapEntry().step(state, operation) == (None if is_wrong else "null")
        assert MapEntry().step(state, replace(operation, applied=False)) == state


@pytest.mark.parametrize(
    ("is_text", "result", "argument", "may_contain"),
    [
        *((True, result, "b", "b" in result) for result in ("", "a", "abc")),
        *((False, result, 2, 2 in result) for result in ([], [1], [1, 2], [2, 1])),
        (False, None, 2, False),
        (False, 7, 2, True),
        (True, 7, "b", True),
    ],
)
def test_only_a_result_of_the_right_type_rules_out_an_append(
    is_text, result, argument, may_contain
):
    assert KeyedStore(text=is_text).may_contain(result, argument) is may_contain


@pytest.mark.parametrize(("limit", "size"), [(7, 8), (8, 4), (9, 4)])
def test_a_missing_sequential_order_is_shrunk_unless_it_is_too_long(monkeypatch, limit, size):
    monkeypatch.setattr(sequential, "_REDUCTION_LIMIT", limit)
    monkeypatch.setattr(sequential, "_OPERATIONS_SHOWN", 5)
    find_refutation = sequential.find_refutation

    def list_everything(past, budget):
        return None if find_refutation(past, budget) is None else [*range(len(past.accesses))]

    monkeypatch.setattr(sequential, "find_refutation", list_everything)
    history = sessions("w x 1, r y - \n w y 2, r x - \n w z 3, c z 3 4, r z 4, r x 1")
    (found,) = check(sequential.Sequential(), history).anomalies
    assert f"these {size} operations" in found.explanation
    assert len(found.operations) == min(size, 5) == found.explanation.count("process")


def test_the_helper_gets_its_time_limit_and_ten_seconds_of_grace(monkeypatch):
    asked = SimpleNamespace()

    def run(_program, _request, timeout_s):
        asked.timeout_s = timeout_s
        return [b'{"partition": 1, "answer": "ok"}', b"?"], ""

    monkeypatch.setattr(process, "ensure_helper", lambda: None)
    monkeypatch.setattr(process, "_run", run)
    partitions = [process.Partition(initial=0)] * 2
    request = process.Request(time_limit_ms=2500, memory_limit_bytes=1, partitions=partitions)
    answers = process.ask_porcupine(request)
    assert (asked.timeout_s, answers.seconds) == (12.5, 0)
    assert [(it.answer, it.reason, it.checked, it.culprit) for it in answers.partitions] == [
        ("unknown", "the Porcupine helper wrote an invalid line", 0, -1),
        ("ok", "", 0, -1),
    ]
