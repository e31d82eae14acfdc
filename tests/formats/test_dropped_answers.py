"""A file is not valid because parts of it were dropped, nor invalid for a mark of no answer."""

import random
from itertools import combinations, permutations

import pytest

from splitbrain.core.errors import MalformedHistoryError
from splitbrain.formats.checking.check import CheckOptions, check_path


@pytest.fixture
def check(tmp_path):
    def check(text, **options):
        path = tmp_path / ("history.edn" if text.startswith("{") else "history.csv")
        path.write_text(text)
        result = check_path(path, CheckOptions(**options))
        check.reasons = " ".join(why for v in result.verdicts.values() for why in v.reasons)
        return result.status.value

    return check


def op(f, value="nil", result=None, *, end="ok", error="nil", process=0):
    return (
        f"{{:process {process}, :type :invoke, :f :{f}, :value {value}}}\n"
        f"{{:process {process}, :type :{end}, :f :{f}, :value {result or value}, :error {error}}}\n"
    )


def table(*rows):
    return "\n".join(["process,f,value,result,start_us,end_us", *rows])


@pytest.mark.parametrize(
    ("change", "read"),
    [
        (("write", 5), op("read")),
        (("add", 5), op("read", result="#{}")),
        (("add", 5), op("read", result="0")),
        (("txn", "[[:append 1 5]]"), op("txn", "[[:r 1 nil]]")),
    ],
    ids=["register", "set", "counter", "transactions"],
)
def test_a_history_whose_changes_all_failed_is_unknown(check, change, read):
    assert check(op(*change, end="fail", error=":denied") + read) == "unknown"
    assert "every change failed" in check.reasons
    assert "denied" in check.reasons
    check(op(*change, end="info") + read)
    assert "every change failed" not in check.reasons


def test_a_failed_write_that_was_read_is_still_invalid(check):
    assert check(op("read") + op("write", 5, end="fail") + op("read", result=5)) == "invalid"


WRITTEN = op("write", 5) + op("read", result=5)


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    ("failed", "error"),
    [
        (("read",), '[20 "gone"]'),
        (("read",), "{:code 20}"),
        (("read",), ":not-found"),
        (("cas", "[1 2]"), '[:key-does-not-exist "?"]'),
        (("cas", "[5 6]"), '[22 "had 4"]'),
    ],
)
def test_an_error_may_contradict_a_write(check, failed, error):
    answer = op(*failed, end="fail", error=error)
    assert check(WRITTEN + answer) == "unknown"
    assert "--errors observed" in check.reasons
    assert check(WRITTEN + answer, errors="observed") == "invalid"
    assert check(WRITTEN + answer, errors="dropped") == "valid"
    assert check(answer + WRITTEN) == "valid"


@pytest.mark.parametrize("error", ['"leader not found"', '"20 retries"', '[11 "busy"]'])
def test_other_errors_say_nothing(check, error):
    assert check(WRITTEN + op("read", end="fail", error=error)) == "valid"


def test_a_put_may_return_the_value_that_it_replaced(check):
    text = table("0,put,a,,1,5", "1,put,b,a,2,6", "2,get,,a,7,8")
    assert check(text) == "unknown"
    assert "--written swapped" in check.reasons
    assert check(text, written="swapped") == "invalid"
    assert check(text, written="invoked") == "valid"
    assert check(text.replace("get,,a", "get,,b")) == "valid"
    assert check(text.replace("b,a", "b,17")) == "valid"  # a revision


@pytest.mark.thorough
def test_swaps_agree_with_a_search_of_all_orders(check):
    def is_legal(order):
        previous = ["", *(value for value, *_ in order[:-1])]
        in_time = all(first[2] < second[3] for first, second in combinations(order, 2))
        return in_time and previous == [answer for _, answer, *_ in order]

    rng, verdicts = random.Random(1), set()
    for _ in range(40):
        times = iter(rng.sample(range(1, 50), 6))
        swaps = [
            (value, rng.choice(answers), *sorted([next(times), next(times)]))
            for value, answers in (("a", [""]), ("b", "ac"), ("c", ["", "a", "b"]))
        ]
        text = table(*("{0},put,{0},{1},{2},{3}".format(*swap) for swap in swaps))
        expected = "valid" if any(map(is_legal, permutations(swaps))) else "invalid"
        assert check(text, written="swapped", facts={"initial": None}) == expected, text
        verdicts.add(expected)
    assert verdicts == {"valid", "invalid"}


@pytest.mark.parametrize("end", [2**63 - 1, 2**64 - 1, 2**53 - 1, "9.22337E+18", "inf", 99])
def test_a_read_that_never_ended_saw_nothing(check, end):
    text = table("0,put,a,,1,2", f"1,get,,,3,{end}", "2,get,,a,5,6")
    assert check(text) == ("invalid" if end == 99 else "valid")


@pytest.mark.parametrize("start", ["", "NaN"])
def test_an_operation_without_a_start_is_refused(check, start):
    with pytest.raises(MalformedHistoryError, match=":3: the operation has no start"):
        check(table("0,put,a,,1,2", f"1,get,,,{start},4"))


def test_only_an_acquire_with_a_token_holds_the_lock(check):
    declined = op("acquire", result=4) + op("acquire", process=1) + op("release")
    assert check(declined) == "valid"
    assert check(declined, fields={"result": "ignored"}) == "invalid"
    assert check(declined + op("release", process=1)) == "invalid"


def test_lock_and_unlock_are_operations_on_locks(check):
    assert check(op("lock") + op("unlock") + op("lock", process=1)) == "valid"
    assert check(op("lock") + op("lock", process=1) + op("unlock")) == "invalid"
