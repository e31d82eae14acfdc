"""Values that differ in EDN differ in a history, and each is written as what it was."""

import json
from pathlib import Path

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from splitbrain.core.errors import MalformedHistoryError
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Status
from splitbrain.formats import edn_value as reader
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.formats.edn_value import read_edn, write_edn
from splitbrain.formats.read import read_history
from splitbrain.formats.readers.edn import edn_value

odd_texts = st.sampled_from(
    [
        *("", "a", ":a", "~:a", "~~:a", "~a", "::", ":", ":a b", ":a/b", ":nil", "nil", "true"),
        *("\\a", "\\", "\\newline", "\\\n", "\\ab", "'a", "'", "'1", "'nil", "':a", "~'a", "'a b"),
        *("1", "~1", "-1", "1.0", "1.5M", "1.50M", "~1.5M", "1/2", "2/4", "1/0", "1N", "007"),
        *('#inst "2020"', '#uuid "a"', '#inst ":a"', "#set", "~#set", "#{1}", "[1]", "[]", "{}"),
        *(
            '"a"',
            '{"#set":[1]}',
            ":splitbrain/null",
            "null",
            "~null",
            "\x00",
            "\u2028",
            "é",
            "[" * 99,
        ),
    ]
)
texts = odd_texts | st.text(st.characters(exclude_categories=["Cs"]), max_size=4)
scalars = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(-(2**70), 2**70),
    st.floats(allow_nan=False, allow_infinity=False),
    texts,
)
values = st.recursive(
    scalars,
    lambda inner: (
        st.lists(inner, max_size=3)
        | st.dictionaries(texts, inner, max_size=3)
        | st.builds(lambda name, items: {name: items}, texts, st.lists(inner, max_size=3))
    ),
    max_leaves=6,
)


@given(values)
@example({"#set": [1, 2]})
@example({"#set": [2, 1]})
@example({"~#set": [1]})
@example({"#set": []})
@example({"null": None, "~null": 1})
def test_every_value_of_a_history_has_its_edn(value):
    assert canonical(read_edn(write_edn(value))) == canonical(value)


leaves = st.one_of(
    st.sampled_from(["nil", "true", "false", "1", "2", "1.0", "1.5M", "1/2"]),
    st.sampled_from([":a", ":b", ":a/b", "\\a", "\\b", "\\newline", "a", "b", "nill"]),
    texts.map(lambda text: json.dumps(text, ensure_ascii=False)),
)


def collections(inner):
    """Vectors, sets and maps, whose members stand in one order."""
    some = st.lists(inner, max_size=3, unique=True).map(sorted)
    return st.one_of(
        st.lists(inner, max_size=3).map(lambda items: f"[{' '.join(items)}]"),
        some.map(lambda items: f"#{{{' '.join(items)}}}"),
        some.flatmap(
            lambda keys: st.lists(inner, min_size=len(keys), max_size=len(keys)).map(
                lambda items: (
                    "{" + ", ".join(f"{k} {v}" for k, v in zip(keys, items, strict=True)) + "}"
                )
            )
        ),
    )


forms = st.recursive(leaves, collections, max_leaves=4)


@given(forms, forms)
@example(":a", '":a"')
@example("\\a", '"a"')
@example("a", '"a"')
@example("#{1 2}", "[1 2]")
@example("#{1 true}", "#{1}")
@example("{1 nil}", '{"1" nil}')
@example("{:a nil}", '{":a" nil}')
@example("#{1}", '{"#set" [1]}')
@example('{"~#set" [1]}', '{"#set" [1]}')
@example("1.5M", '"1.5M"')
def test_different_forms_are_different_values(left, right):
    one, other = (
        canonical(edn_value(form, Path("h.edn"), 1)) for form in (left, right)
    )  # by the quick way where there is one
    assert (one == other) is (left == right)
    assert one == canonical(read_edn(left))


@pytest.mark.parametrize(
    ("left", "right"),
    [
        ("(1 2)", "[1 2]"),
        ("#{1 2}", "#{2 1}"),
        ("1", "1N"),
        ("1.5M", "1.50M"),
        ("100M", "1E+2M"),
        ("2/4", "1/2"),
        ("4/2", "2"),
        ("\\a", "\\u0061"),
        ('"\\u00e9"', '"é"'),
        ('"\\ud83d\\ude00"', '"😀"'),
        ("[1 #_2 #_[3 4] 5]", "[1, 5] ; five"),
        (
            "1.00000000000000000000000000000000000000001M",
            "1.000000000000000000000000000000000000000010M",
        ),
    ],
)
def test_equal_values_that_look_different_are_equal(left, right):
    assert canonical(read_edn(left)) == canonical(read_edn(right))


@pytest.mark.parametrize(
    "form",
    [
        *("#{1 1}", "{:a 1 :a 2}", "{:a}", "[1", "1]", "[1)", "1 2", "", ":", "1x", "1/0", "##NaN"),
        *(
            "#my/tag 1",
            "#inst 5",
            '"\\ud800"',
            "\\ud800",
            "#_",
            "'a",
            "@a",
            "1e999",
            "9" * 4301,
            '[\\"' + "[" * 9999,
        ),
    ],
)
def test_what_is_no_value_is_refused_with_its_line(form, tmp_path):
    path = tmp_path / "h.edn"
    path.write_text(f"\n{{:process 0, :type :invoke, :f :write, :value {form}}}\n")
    with pytest.raises(MalformedHistoryError, match=r"h\.edn:2: "):
        read_history(path)


@pytest.mark.parametrize(
    ("written", "read"),
    [(":a", '":a"'), ("\\a", '"a"'), ("#{1 2}", "[1 2]"), ("a", '"a"'), ("{1 2}", '{"1" 2}')],
)
def test_a_read_of_another_value_is_no_read_of_what_was_written(written, read, tmp_path):
    event = "{{:process 0 :type :{} :f :{} :value {}}}\n"
    for answer, status in ((written, Status.VALID), (read, Status.INVALID)):
        path = tmp_path / "h.edn"
        path.write_text(
            event.format("invoke", "write", written)
            + event.format("ok", "write", written)
            + event.format("invoke", "read", "nil")
            + event.format("ok", "read", answer)
        )
        assert check_path(path, CheckOptions()).status is status


def test_names_are_the_same_as_keywords_and_as_strings(tmp_path):
    path = tmp_path / "h.edn"
    path.write_text(
        '{:process 0, :type "invoke", :f "read", :value nil, :node :n1}\n'
        '{:process 0, :type :ok, :f :read, :value 1, :node "n1", :error ":odd"}\n'
    )
    (read,) = read_history(path).history
    assert (read.f, read.node, read.error) == ("read", "n1", ":odd")


tokens = st.sampled_from(
    [
        *("[", "]", "[", "]", "(", ")", "{", "}", "#{", "#", "#_", "#inst", '"', '"a b"', '"]"'),
        *('"\\n"', "\\a", ";", "\n", " ", " ", ",", ":a", ":b/c", "a", "a#", "'", "-", "/", "nil"),
        *("true", "0", "7", "007", "-1", "1N", "1.5", "2/4", "1.50M", "1e999", "٣", "²", "^", ":"),
    ]
)


@given(st.lists(tokens, max_size=12).map("".join) | values.map(write_edn))
@example("a#{1}")
@example("[1 #{2 1} {:a ٣}]")
def test_regular_edn_is_read_as_any_other(text):
    quick = reader._parse_regular(text)
    try:
        exact = reader._parse_until(reader._TOKEN.finditer(text), None)
    except ValueError:
        exact = None
    assert quick is None or repr(quick) == repr(exact)
