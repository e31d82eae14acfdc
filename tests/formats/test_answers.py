"""How operations end: misfit answers are refused, and those of known clients understood."""

import pytest

from splitbrain.core.errors import MalformedHistoryError, UsageError
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.formats.read import read_history


def event(process, kind, f, value):
    return f"{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}\n"


def read(tmp_path, text, name="history.edn"):
    path = tmp_path / name
    path.write_text(text)
    return read_history(path)


def told(imported):
    return [
        (o.process, o.f, o.outcome.value, o.key, o.argument, o.result) for o in imported.history
    ]


MISFITS = [
    ("[[:r 5 nil]]", "[[:append 5 []]]", "does not answer"),
    ("[[:r 5 nil]]", "[[:r 6 []]]", "does not answer"),
    ("[[:r 5 nil]]", "nil", "the result of its reads is missing"),
    ("[[:r 5 nil]]", "[]", "it has 0 micro-operations, and 1 were invoked"),
    ("[[:append 5 1] [:r 5 nil]]", "[[:append 5 1]]", "it has 1 micro-operations, and 2"),
    ("[[:append 5 1] [:r 5 nil]]", "[[:r 5 [1]] [:append 5 1]]", "does not answer"),
    ("[[:append 5 1]]", "[[:append 5 2]]", "does not answer"),
    ('[[:w "x" 1]]', '[[:w "y" 1]]', "does not answer"),
    ("[[:w :x 1]]", "[[:w :x true]]", "does not answer"),
]
FITS = [
    ("[[:append 5 1]]", "[[:append 5 1]]"),
    ("[[:append 5 1]]", "nil"),
    ("[[:w 5 nil]]", "[[:w 5 3]]"),
    ("[[:r 5 nil] [:r :x nil]]", "[[:r :x [2]] [:r 5 []]]"),
]


@pytest.mark.thorough(after=9)
@pytest.mark.parametrize(("asked", "answered", "why"), MISFITS)
@pytest.mark.parametrize("copies", [1, 300])
def test_an_answer_that_does_not_fit_its_transaction_is_refused(
    tmp_path, asked, answered, why, copies
):
    sound = event(0, "invoke", "txn", "[[:r 1 nil]]") + event(0, "ok", "txn", "[[:r 1 [1]]]")
    text = sound * copies + event(1, "invoke", "txn", asked) + event(1, "ok", "txn", answered)
    with pytest.raises(MalformedHistoryError, match=why) as caught:
        read(tmp_path, text)
    assert f"history.edn:{2 * copies + 2}: process 1 ends the txn of line" in str(caught.value)


@pytest.mark.parametrize(("asked", "answered"), FITS)
def test_answers_that_fit(tmp_path, asked, answered):
    text = event(1, "invoke", "txn", asked) + event(1, "ok", "txn", answered)
    assert len(read(tmp_path, text).history) == 1


@pytest.mark.parametrize("last_is_invoked", [True, False])
def test_a_drain_may_be_answered_by_dequeues(tmp_path, last_is_invoked):
    drain = event(0, "invoke", "drain", "nil")
    lines = [
        *(event(0, "invoke", "enqueue", 31), event(0, "ok", "enqueue", 31)),
        *(event(0, "invoke", "enqueue", 32), event(0, "ok", "enqueue", 32)),
        *(drain, event(0, "ok", "dequeue", 31), drain, event(0, "ok", "dequeue", 32)),
        *([drain] if last_is_invoked else []),
        event(0, "ok", "drain", ":exhausted"),
    ]
    imported = read(tmp_path, "".join(lines))
    assert [row[1] for row in told(imported)] == ["enqueue"] * 2 + ["dequeue"] * 2 + ["drain"]
    assert [row[5] for row in told(imported)[2:]] == [31, 32, []]
    lost = read(tmp_path, "".join([*lines[:6], *lines[-1:]]), "lost.edn")
    assert len(lost.history) == 4
    assert check_path(tmp_path / "history.edn", CheckOptions()).status.value == "valid"
    assert check_path(tmp_path / "lost.edn", CheckOptions()).status.value == "invalid"


def test_a_queue_that_was_empty_is_exhausted_at_once(tmp_path):
    text = event(0, "invoke", "drain", "nil") + event(0, "ok", "drain", ":exhausted")
    assert told(read(tmp_path, text)) == [(0, "drain", "ok", None, None, [])]


def test_a_compare_and_set_may_have_both_values_behind_its_key(tmp_path):
    text = (
        *(event(0, "invoke", "read", '["k" nil]'), event(0, "ok", "read", '["k" 1]')),
        *(event(1, "invoke", "cas", '["k" 1 2]'), event(1, "ok", "cas", '["k" 1 2]')),
        *(event(1, "invoke", "cas", '["k" [2 3]]'), event(1, "ok", "cas", '["k" [2 3]]')),
    )
    rows = told(read(tmp_path, "".join(text)))
    assert [row[3:5] for row in rows] == [("k", None), ("k", [1, 2]), ("k", [2, 3])]


ENDS = """[{:process 0, :type :ok, :value [[:append :x 1] [:r :y [1]]]}
 {:process 1, :type :ok, :value [[:append :x 2] [:append :y 1]]}
 {:process 2, :type :fail, :value [[:append :x 9]]}
 {:process 2, :type :ok, :value [[:r :x SEEN]]}]"""


@pytest.mark.parametrize(("seen", "status"), [("[1 2]", "invalid"), ("[2 1]", "valid")])
def test_transactions_without_invocations_are_judged_without_times(tmp_path, seen, status):
    imported = read(tmp_path, ENDS.replace("SEEN", seen))
    assert imported.facts["realtime"] is False
    assert imported.history[0].argument == [["append", ":x", 1], ["r", ":y", None]]
    path = tmp_path / "history.edn"
    result = check_path(path, CheckOptions())
    assert result.status.value == status
    with pytest.raises(UsageError, match="use --consistency strong-session-serializable"):
        check_path(path, CheckOptions(consistency="strict-serializable"))


def test_ends_of_other_operations_need_their_invocations(tmp_path):
    with pytest.raises(MalformedHistoryError, match="it has invoked nothing"):
        read(tmp_path, event(0, "ok", "read", 1))
