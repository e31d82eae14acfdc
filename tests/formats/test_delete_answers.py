"""What a delete answers must fit the order of a history file, like any other answer."""

import json
import random
from itertools import permutations
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from splitbrain.formats.checking.check import CheckOptions, check_path


class Row(NamedTuple):
    f: str
    value: Any
    result: Any
    start: int
    end: int


def as_csv(rows: list[Row]) -> str:
    def cell(value: Any) -> str:
        return "" if value is None else json.dumps(value).strip('"')

    lines = [
        f"{at},{row.f},k,{cell(row.value)},{cell(row.result)},{row.start},{row.end}"
        for at, row in enumerate(rows)
    ]
    return "\n".join(["thread,op,key,value,result,start_us,end_us", *lines])


def events(rows: list[Row]) -> list[tuple[int, str, str, Any]]:
    """Return process, type, f and value of each event, in the order of time."""
    timed = []
    for at, row in enumerate(rows):
        timed.append((row.start, (at, "invoke", row.f, row.value)))
        timed.append((row.end, (at, "ok", row.f, row.value if row.f == "write" else row.result)))
    return [event for _, event in sorted(timed, key=lambda item: item[0])]


def as_json_lines(rows: list[Row]) -> str:
    names = ("process", "type", "f", "value")
    records = [{"key": "k", **dict(zip(names, event, strict=True))} for event in events(rows)]
    return "\n".join(map(json.dumps, records))


def as_edn(rows: list[Row]) -> str:
    """Return a history of Jepsen's independent keys, whose values are pairs of key and value."""
    return "\n".join(
        f"{{:process {at}, :type :{kind}, :f :{f}, :value [7 {json.dumps(value)}]}}"
        for at, kind, f, value in events(rows)
    ).replace("null", "nil")


FORMATS = {"csv": as_csv, "jsonl": as_json_lines, "edn": as_edn}
each_format = pytest.mark.parametrize("suffix", FORMATS)


def judged(folder: Path, suffix: str, rows: list[Row], **options: Any) -> tuple[str, str]:
    path = folder / f"history.{suffix}"
    path.write_text(FORMATS[suffix](rows) + "\n")
    result = check_path(path, CheckOptions(**options))
    reasons = (why for verdict in result.verdicts.values() for why in verdict.reasons)
    return result.status.value, " ".join(reasons)


def two_deletes(first: Any, second: Any) -> list[Row]:
    return [
        Row("write", "p", None, 0, 1),
        Row("read", None, "p", 2, 3),
        Row("delete", None, first, 4, 8),
        Row("delete", None, second, 5, 9),
        Row("read", None, None, 10, 11),
    ]


@pytest.mark.thorough(after=1)
@each_format
@pytest.mark.parametrize(
    ("found", "nothing", "meaning"),
    [
        ("p", None, "previous"),
        ("p", "NotFound", "previous"),
        (True, False, "found"),
        (1, 0, "found"),
    ],
)
def test_a_value_is_deleted_once(tmp_path: Path, suffix: str, found, nothing, meaning: str):
    twice = two_deletes(found, found)
    status, reasons = judged(tmp_path, suffix, twice)
    assert status == "unknown"
    assert f"--deleted {meaning}" in reasons
    assert judged(tmp_path, suffix, twice, deleted=meaning)[0] == "invalid"
    assert judged(tmp_path, suffix, twice, deleted="ignored")[0] == "valid"
    assert judged(tmp_path, suffix, two_deletes(nothing, found))[0] == "valid"


@each_format
@pytest.mark.parametrize("answers", [(None, None), ("OK", "OK"), (17, 18)])
def test_answers_that_say_nothing_about_the_key_are_ignored(tmp_path: Path, suffix: str, answers):
    assert judged(tmp_path, suffix, two_deletes(*answers))[0] == "valid"


def test_the_word_with_which_writes_end_too_is_only_an_acknowledgement(tmp_path: Path):
    rows = [Row("write", "p", True, 0, 1), *two_deletes(first=True, second=True)[1:]]
    assert judged(tmp_path, "csv", rows)[0] == "valid"


def fits(order: tuple[Row, ...], meaning: str) -> bool:
    """Return whether a map that performs the operations in this order gives their answers."""
    value = None
    for at, row in enumerate(order):
        if any(later.end < row.start for later in order[at + 1 :]):
            return False
        answer = value is not None if (row.f, meaning) == ("delete", "found") else value
        if row.f != "write" and row.result != answer:
            return False
        value = value if row.f == "read" else row.value
    return True


def random_rows(rng: random.Random, meaning: str) -> list[Row]:
    """Return a write, a read of it, and a few operations with answers that may be wrong."""
    rows, times = two_deletes(None, None)[:2], rng.sample(range(4, 99), 8)
    for at in range(4):
        start, end = sorted(times[2 * at : 2 * at + 2])
        f, value = rng.choice(["write", "read", "delete", "delete"]), rng.choice(["p", "q", None])
        if f == "write":
            rows.append(Row(f, rng.choice("pq"), None, start, end))
        else:
            is_flag = (f, meaning) == ("delete", "found")
            rows.append(Row(f, None, rng.random() < 0.5 if is_flag else value, start, end))
    return rows


@pytest.mark.thorough
@pytest.mark.parametrize("meaning", ["previous", "found"])
def test_verdicts_agree_with_a_search_of_all_orders(tmp_path: Path, meaning: str):
    seen = set()
    for seed in range(60):
        suffix = [*FORMATS][seed % len(FORMATS)]
        rows = random_rows(random.Random(seed), meaning)
        is_right = any(fits((*rows[:2], *order), meaning) for order in permutations(rows[2:]))
        seen.add(is_right)
        decided = {"deleted": meaning, "facts": {"initial": None}}
        status = judged(tmp_path, suffix, rows, **decided)[0]
        assert status == ("valid" if is_right else "invalid"), rows
        written = {row.value for row in rows if row.f == "write"}
        answers = {row.result for row in rows if row.f == "delete"} - {None}
        if is_right or (answers and answers <= {*written, True, False}):
            assert (judged(tmp_path, suffix, rows)[0] == "valid") == is_right, rows
    assert seen == {True, False}


def etcd_transaction(client: int, call: int, operation: dict[str, Any], deleted: int) -> str:
    request = {"Conditions": None, "OperationsOnSuccess": [operation], "OperationsOnFailure": None}
    response = {"Failure": False, "Results": [{"Deleted": deleted}]}
    record = {"ClientId": client, "Call": call, "Return": call + 5}
    return json.dumps(
        {**record, "Input": {"Type": "txn", "Txn": request}, "Output": {"Txn": response}}
    )


@pytest.mark.parametrize(
    ("counts", "status"), [((0, 1), "valid"), ((0, 0), "invalid"), ((1, 1), "unknown")]
)
def test_the_counts_of_etcd_must_fit(tmp_path: Path, counts: tuple[int, int], status: str):
    put = {"Type": "put-operation", "Put": {"Key": "k", "Value": {"Value": "p"}}}
    delete = {"Type": "delete-operation", "Delete": {"Key": "k"}}
    lines = [etcd_transaction(0, 1, put, 0)]
    lines += [etcd_transaction(at, 10 + at, delete, count) for at, count in enumerate(counts)]
    path = tmp_path / "operations.json"
    path.write_text("\n".join(lines) + "\n")
    assert check_path(path, CheckOptions()).status.value == status
