"""The figures in explanations are true, and what is not known is not said."""

from dataclasses import replace

import pytest

from splitbrain.checkers.shared.phrases import Phrases, format_duration, listed, shown
from splitbrain.core.operation import Operation, Outcome

SECOND = 10**9
TIMELESS = Operation(
    process=4, session=4, f="write", argument=7, outcome=Outcome.OK, invoke_index=0
)


def during(start_ns, end_ns):
    return replace(TIMELESS, start_ns=start_ns, end_ns=end_ns)


@pytest.mark.parametrize(
    ("length_ns", "text"),
    [
        (999_400, "999 us"),
        (1_000_000, "1.0 ms"),
        (999_900_000, "999.9 ms"),
        (SECOND, "1.00 s"),
        (12_345_000_001, "12.35 s"),
    ],
)
def test_a_duration_has_the_largest_unit_that_it_reaches(length_ns, text):
    assert format_duration(length_ns) == text


def test_times_count_from_the_start_of_the_run():
    phrases, begin_ns, end_ns = Phrases(2 * SECOND), 7_204_000_000, 9_310_000_000
    assert phrases.at(during(begin_ns, None)) == " at 5.204 s"
    assert phrases.describe_period(begin_ns, end_ns) == " from 5.204 s to 7.310 s"
    assert phrases.describe_period(begin_ns, None) == " from 5.204 s to the end"
    assert phrases.at(TIMELESS) == phrases.describe_period(None, None) == ""


def test_a_gap_has_a_length_only_if_the_clocks_show_one():
    first, gap = during(0, 2 * SECOND), Phrases().describe_gap
    assert gap(first, during(7 * SECOND, None)) == "5.00 s before"
    for second in (TIMELESS, during(2 * SECOND, None), during(SECOND, None)):
        assert gap(first, second) == "before"
    assert gap(during(1, None), during(SECOND, None)) == "before"


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"key": 3, "node": "n2"}, "write of 7 to key 3 on n2 succeeded"),
        ({"outcome": Outcome.INFO}, "write of 7 had no certain outcome"),
        ({"f": "read"}, "read returned null"),
        ({"f": "send", "result": 0}, "send of 7 returned 0"),
        ({"f": "cas", "argument": [1, 2]}, "compare-and-set from 1 to 2 succeeded"),
        ({"f": "cas", "applied": False}, "cas was refused"),
        ({"f": "order", "key": "order"}, "order succeeded"),
        ({"f": "leased", "result": []}, "read of the leased items returned []"),
    ],
)
def test_an_operation_is_described_with_its_outcome(fields, text):
    assert Phrases().describe(replace(TIMELESS, **fields)) == f"process 4's {text}"


def test_a_refusal_is_told_from_a_failure():
    describe = Phrases().describe_failure
    assert describe(replace(TIMELESS, applied=False)).endswith("had been refused")
    assert describe(replace(TIMELESS, outcome=Outcome.FAIL)).endswith("had failed for certain")


def test_a_long_value_keeps_both_ends_and_says_its_length():
    digits = "1234567890" * 6
    assert [shown(int(it)) for it in (digits[:59], digits)] == [digits[:59], digits]
    assert shown(int(digits + "5")) == f"{digits[:30]}...{digits[41:]}5 (61 characters)"


def test_the_last_item_of_a_list_follows_a_word():
    assert [listed([*it]) for it in ("", "a", "ab", "abcd")] == [
        "",
        "a",
        "a and b",
        "a, b, c and d",
    ]
