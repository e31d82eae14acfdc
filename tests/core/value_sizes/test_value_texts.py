"""Texts against a reader that has kept all that were written, and the bounds of their sizes."""

import json
import random
import tracemalloc
import zlib
from collections import Counter
from pathlib import Path

import pytest

from splitbrain.core.errors import ContractError
from splitbrain.core.value_sizes.shapes import OF_QUEUES, OF_REGISTERS, OF_SETS, is_declaration
from splitbrain.core.value_sizes.sizes import KIB, MIB, Sizes, ValueSettings
from splitbrain.core.value_sizes.texts import SHORT, damage_of, number_of, text_of
from splitbrain.core.value_sizes.translation import Translation, with_numbers

SPECIMENS = Path(__file__).parents[2] / "testdata" / "texts" / "specimens.txt"


def settings(opaque=OF_REGISTERS, **others):
    usual = {"seed": 1, "max_bytes": 1_000_000, "budget_bytes": 32 * MIB}
    return ValueSettings(opaque=opaque, **usual | others)


def drawn(sizes, count, f="write", per_key=50):
    return [(sizes.of(f, at // per_key, at % per_key) or [0])[0] for at in range(count)]


@pytest.mark.parametrize("line", SPECIMENS.read_text().splitlines(), ids=lambda line: line[:30])
def test_specimen(line):
    case = json.loads(line)
    assert Translation(settings()).result("read", 1, case["read"]) == (
        case["number"],
        case["error"],
    )


@pytest.mark.parametrize("size", [32, 33, 100, 65_536, 2_500_000])
def test_a_text_has_its_size_and_does_not_compress(size):
    for number in (0, -(2**63) + 1):
        text = text_of("1", number, size)
        assert (len(text), text.isascii(), text.isalnum()) == (size, True, True)
        assert number_of("1", text) == number
    assert len(zlib.compress(text[:99_999].encode())) > 0.7 * min(size, 99_999)


def test_damage_agrees_with_a_comparison_of_each_byte():
    rng, kinds = random.Random(1), Counter()
    texts = {(k, n): text_of(k, n, rng.randint(32, 300)) for k in "ab" for n in range(30)}
    own = {text: n for (k, n), text in texts.items() if k == "a"}
    for _ in range(3000):
        text, other = rng.choice([*own]), rng.choice([*texts.values()])
        at = rng.randrange(len(text))
        changed = text[:at] + rng.choice("\0é7xQ\n") + text[at + 1 :]
        read = rng.choice([other, text[:at], text[:at] + other[at:], changed, text + other[:at]])
        assert number_of("a", read) == own.get(read)
        if read in own:
            continue
        damage = damage_of("a", read)
        kinds[damage.kind] += 1
        if read == other:
            assert damage.kind == "foreign"
        elif at > text.index("x") and text.startswith(read):
            assert damage[:2] == ("cut", own[text])
            assert damage.description.endswith(f"after {len(read)}")
        elif at > text.index("x"):
            wrong = [i for i in range(len(read)) if read[i] != text[i : i + 1]]
            assert damage[:2] == ("mixed", own[text])
            assert f"at offset {wrong[0]} " in damage.description
            assert len(read) != len(text) or damage.description.endswith(f"is at {wrong[-1]}")
    assert len(kinds) == 4


@pytest.mark.parametrize("seed", range(3))
def test_a_short_run_has_sizes_of_each_kind(seed):
    sizes = drawn(Sizes(settings(seed=seed)), 2000)
    assert sum(size <= 32 for size in sizes) > 1600
    assert max(sizes) == 1_000_000
    assert {size.bit_length() // 2 for size in sizes} >= {*range(3, 11)}
    assert all(
        sum((size + by).bit_count() == 1 for size in sizes if size > 60) > 5 for by in (-1, 0, 1)
    )


def test_a_seed_keeps_its_sizes():
    """Stored runs do not keep their texts. Other sizes would change their replays."""
    assert sum(drawn(Sizes(settings()), 1000)) == 7_837_385


@pytest.mark.parametrize("fills", [False, True])
def test_the_budget_holds_and_values_keep_their_sizes(fills):
    sizes = Sizes(settings(budget_bytes=2 * MIB, max_bytes=200_000, fills=fills))
    first = drawn(sizes, 10_000)
    assert MIB < sum(size for size in first if size > 32) <= 2 * MIB
    assert fills or max(first[5000:]) > KIB
    assert drawn(sizes, 10_000) == first


def test_a_repeated_value_keeps_its_size_and_is_charged_until_the_run_must_end():
    sizes = Sizes(settings())
    key, number = divmod(drawn(sizes, 2000).index(1_000_000), 50)
    before = sizes.spent_bytes
    for _ in range(100):
        assert sizes.of("cas", key, [number, -1])[0] == 1_000_000
    assert sizes.spent_bytes == before
    for count in range(1, (64 * MIB - before) // 1_000_000):
        f, argument = ("write", number) if count % 2 else ("cas", [None, number])
        assert sizes.of(f, key, argument) == [1_000_000]
        assert sizes.spent_bytes == before + count * 1_000_000
    with pytest.raises(ContractError, match="repeating a number whose text has 1,000,000 bytes"):
        sizes.of("write", key, [number, number])


@pytest.mark.parametrize(
    ("opaque", "f", "room"), [(OF_SETS, "add", 2000), (OF_QUEUES, "enqueue", 16_000)]
)
def test_a_collection_stays_within_its_room(opaque, f, room):
    assert room / 2 < sum(drawn(Sizes(settings(opaque, max_bytes=8000)), 2000, f, 2000)) <= room


def test_memory_does_not_grow_with_the_bytes():
    texts = Translation(settings(OF_SETS))
    text_of("1", 1, 99)
    tracemalloc.start()
    try:
        for n in range(300):
            assert texts.result("read", n, [texts.argument("add", n, n, [100_000])]) == ([n], None)
        assert tracemalloc.get_traced_memory()[1] < 2 * MIB
    finally:
        tracemalloc.stop()


def test_a_remembered_element_is_foreign_in_another_set_each_time():
    texts, read = Translation(settings(OF_SETS)), [text_of("1", 5, 40), "n6x"]
    for _ in range(2):
        assert texts.result("read", 1, read) == ([5, 6], None)
        assert "foreign" in texts.result("read", 2, read)[1]


def test_a_result_with_two_corrupt_values_reports_the_first():
    cut, foreign = text_of("1", 5, 40)[:-1], text_of("2", 6, 40)
    texts = Translation(settings(OF_SETS))
    assert texts.result("read", 1, [cut, foreign])[1].startswith("corrupt value: cut")
    assert texts.result("read", 1, [foreign, cut])[1].startswith("corrupt value: foreign")


def test_only_declared_parts_change():
    shape = {"rows": [["key", None, "value"]]}
    texts = Translation(settings({"put": {"argument": shape, "result": shape}}, initial=0))
    given = {"ttl": 3, "rows": [["a", 1, 2], ["b", 3, None], ["c", 4, 0], ["d", 5, 6]]}
    sent = texts.argument("put", None, given, [40, 50, SHORT])
    assert [row[2] for row in sent["rows"]] == [text_of('"a"', 2, 40), None, 0, "n6x"]
    assert texts.result("put", None, sent) == texts.result("other", None, sent) == (given, None)
    others = {"n1x": ["n1", 'a "n1x', "v1"]}
    assert with_numbers(others) == others


def test_rows_are_translated_as_each_would_be_alone():
    shape = [None, "key", "element"]
    texts = Translation(settings({"one": {"result": shape}, "all": {"result": [shape]}}))
    text = text_of("1", 0, 40)
    rows = [("r", 1, [text, ["n2x"]]), ["r", 2, text], ("r", 1, None), ["r", text], "abc", None]
    found, error = texts.result("all", None, rows)
    assert found == [texts.result("one", None, row)[0] for row in rows]
    assert found[0] == ["r", 1, [0, [2]]]
    assert "foreign: key 2" in error


def test_mistakes_of_a_workload_are_refused():
    for wrong in (["write"], {"write": "value"}, {"w": {"argument": "key"}}, {"w": {"in": None}}):
        assert not is_declaration(wrong)
    with pytest.raises(ContractError, match="must be 64-bit integers, not 'a'"):
        Sizes(settings()).of("write", 1, "a")


def test_a_value_that_was_just_written_is_still_verified():
    texts = Translation(settings(OF_REGISTERS))
    written = texts.argument("write", 1, 5, [40])
    assert texts.result("read", 1, written) == (5, None)
    assert "foreign" in texts.result("read", 2, written)[1]
    assert "cut off" in texts.result("read", 1, written[:-1])[1]
