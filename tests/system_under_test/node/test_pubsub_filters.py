"""Filters: by hand, against Python's own expressions, and against a plain definition."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from splitbrain.checkers.data_types import topic_filters as definition
from splitbrain.system_under_test.reference.node.pubsub.filters import filter_of, require_topic
from splitbrain.system_under_test.reference.node.pubsub.regex import Pattern

LEVELS = st.sampled_from(["a", "b", "ab", ""])
TOPICS = st.lists(LEVELS, min_size=1, max_size=4).map("/".join).filter(bool)


@pytest.mark.parametrize(
    ("text", "matched", "others"),
    [
        ("a/b", ["a/b"], ["a", "a/b/c", "a/bc", "xa/b"]),
        ("a/+/c", ["a/b/c", "a//c"], ["a/c", "a/b/b/c", "a/b/c/d"]),
        ("+", ["a"], ["a/b", "/a"]),
        ("a/#", ["a", "a/b", "a/b/c"], ["ab", "b/a"]),
        ("#", ["a", "a/b", "/"], []),
        ("+/b/#", ["a/b", "a/b/c"], ["b", "a/a/b"]),
        ("regex:a/[0-9]+", ["a/1", "a/42"], ["a/", "a/x", "b/a/1", "a/1/2"]),
        ("regex:(a|b)?/[^/]*", ["/x", "a/x", "b/"], ["ab/x", "a/x/y"]),
        (r"regex:a\.b.", ["a.bc"], ["axbc", "a.b"]),
    ],
)
def test_a_filter_matches_these_topics(text: str, matched: list[str], others: list[str]) -> None:
    wanted = filter_of(text)
    assert [topic for topic in matched + others if wanted.matches(topic)] == matched
    assert [topic for topic in matched + others if definition.matches(text, topic)] == matched


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "1 to 256 characters"),
        ("a/#/b", "whole levels"),
        ("a+/b", "whole levels"),
        ("a/b#", "whole levels"),
        ("regex:(a", "missing ')'"),
        ("regex:a)", "unexpected"),
        ("regex:*a", "nothing to repeat before"),
        ("regex:[a", "unexpected end"),
        ("regex:" + 200 * "a", "at most 128 characters"),
    ],
)
def test_invalid_filters_are_refused(text: str, message: str) -> None:
    with pytest.raises(ValueError, match=re.escape(message)):
        filter_of(text)


@pytest.mark.parametrize("text", ["", "a/+", "#", "regex:a", 300 * "a"])
def test_a_topic_is_no_filter(text: str) -> None:
    with pytest.raises(ValueError, match="a topic has"):
        require_topic(text)


@given(
    st.lists(st.sampled_from(["a", "b", "ab", "", "+"]), min_size=1, max_size=4),
    st.booleans(),
    TOPICS,
)
def test_levels_match_as_defined(levels: list[str], rest: bool, topic: str) -> None:
    text = "/".join([*levels, *(["#"] if rest else [])])
    if text:
        assert filter_of(text).matches(topic) is definition.matches(text, topic)


def _patterns() -> st.SearchStrategy[str]:
    """Patterns that our notation and Python's share."""
    one = st.sampled_from(["a", "b", "/", ".", "[ab]", "[^a]", "[a-b/]", r"\."])

    def larger(inner: st.SearchStrategy[str]) -> st.SearchStrategy[str]:
        group = inner.map(lambda text: f"({text})")
        return st.one_of(
            st.tuples(inner, inner).map("".join),
            st.tuples(group, st.sampled_from("*+?")).map("".join),
            st.tuples(inner, inner).map(lambda two: f"({two[0]}|{two[1]})"),
        )

    return st.recursive(one, larger, max_leaves=6).filter(lambda text: len(text) <= 128)


@given(_patterns(), st.text("ab/.", max_size=6))
def test_patterns_match_as_pythons_do(pattern: str, text: str) -> None:
    expected = re.fullmatch(pattern, text) is not None
    assert Pattern(pattern).matches(text) is expected
    assert definition.matches(f"regex:{pattern}", text) is expected


def test_no_pattern_takes_exponential_time() -> None:
    """Each of these takes a machine that tries one way after another longer than the sun lasts."""
    for pattern in ("(a*)*b", "(a|a)*b", "(a?)*(a?)*(a?)*b", 30 * "a?" + 30 * "a", 60 * "a*" + "b"):
        text = (30 if "b" not in pattern else 250) * "a"
        assert Pattern(pattern).matches(text) is ("b" not in pattern)
        assert definition.matches(f"regex:{pattern}", text) is ("b" not in pattern)
