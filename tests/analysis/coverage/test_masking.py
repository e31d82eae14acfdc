"""Lines that differ in numbers, times, addresses and ids alone have one name."""

import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from splitbrain.analysis.coverage.behaviour import NAME_LIMIT, masked

WORDS = st.text(st.characters(exclude_categories=["Nd", "Nl", "No", "Cs"]), max_size=20)
NUMBERS = st.integers() | st.floats(allow_nan=False, allow_infinity=False)


@given(st.lists(st.tuples(WORDS, NUMBERS, NUMBERS), min_size=1, max_size=5))
def test_numbers_never_matter(pieces):
    one = " ".join(f"{words} {number}" for words, number, _ in pieces)
    other = " ".join(f"{words} {number}" for words, _, number in pieces)
    assert masked(one) == masked(other)


@given(st.lists(st.sampled_from(["log", "cannot", "sync", "the", "quorum"]), min_size=1))
def test_words_do_matter(words):
    line = " ".join(words)
    assert masked(line) == line[:NAME_LIMIT]


@pytest.mark.parametrize(
    ("line", "name"),
    [
        ("I | rafthttp: peer 8e9e05c52164694d became active", "I | rafthttp: peer # became active"),
        ("dial tcp 10.77.0.12:2380: connection refused", "dial tcp #: connection refused"),
        ("apply took 152.3ms, over 100ms", "apply took #, over #"),
        ("voters=(1 2 3)", "voters=(#)"),
        ("voters=()", "voters=()"),
        ("97:M 19 Dec 2026 21:35:43.123 * Ready", "#:M # * Ready"),
        ("Sat May  2 10:11:12 2026 started", "# started"),
        ("(c3f6ffe0-bbd5, 'tcp://10.0.0.1:4567') joined", "(#, 'tcp://#') joined"),
        ("run id deadbeefdeadbeef", "run id #"),
        ('{"ts":"2026-12-19T21:35:43Z","msg":"lost"}', '{"ts":"#","msg":"lost"}'),
    ],
)
def test_what_varies_is_masked(line, name):
    assert masked(line) == name


@pytest.mark.parametrize("piece", ["a", "-", "1", "a1 ", "- ", "1-", "Dec "])
def test_long_lines_take_no_longer_than_others(piece):
    began_s = time.process_time()
    assert len(masked(piece * 1_000_000)) <= NAME_LIMIT
    assert time.process_time() - began_s < 5
