"""JSON by msgspec on the controller: what nodes make of it by the standard library, and no more."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from splitbrain.system_under_test.reference import quick_json
from splitbrain.system_under_test.reference.node import canonical, trace

scalars = st.none() | st.booleans() | st.integers() | st.text(max_size=5)
values = st.recursive(
    scalars, lambda inner: st.lists(inner) | st.dictionaries(st.text(max_size=5), inner)
)


@pytest.mark.thorough
@given(values)
def test_both_encoders_produce_the_same_text(value: object) -> None:
    text = canonical.compact_text(value).encode()
    assert quick_json.parse(text) == value
    assert quick_json.compact(value) == text


@pytest.mark.parametrize("text", [b"", b"{", b"NaN", b"\xff", b"[" * 100_000, b"{} {}"])
def test_invalid_json_is_refused(text: bytes) -> None:
    with pytest.raises(ValueError, match=r"\w"):
        quick_json.parse(text)


PIECES = (b"{}", b'{"a":1}', b"{} {}", b"1 2", b"{", b"}", b"", b" ", b'{"a":', b"1}", b"[", b"]")


@given(st.lists(st.sampled_from(PIECES)))
@example([b"1", b"", b"2 3"])
@example([b'{"a":', b"1}", b"{} {}"])
@example([b'{"a":{"b":1}', b'{"c":2}}', b"{} {}"])
def test_lines_are_decoded_independently(lines: list[bytes]) -> None:
    assert list(quick_json.parse_lines(lines)) == trace.parse_lines(lines)


@given(st.lists(st.sampled_from([b'{"a":"x"}', b'{"a":"\xff"}', b'{"a":1}'])))
@example([b'{"a":"x"}', b'{"a":"\xff"}'])
def test_an_invalid_line_is_none_and_the_others_are_decoded(lines: list[bytes]) -> None:
    assert list(quick_json.parse_lines(lines)) == trace.parse_lines(lines)
