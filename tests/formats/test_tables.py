"""Histories in CSV, tab-separated text and Excel workbooks."""

import random
import re
import sys
from pathlib import Path

import openpyxl
import pytest

from splitbrain.core.errors import MalformedHistoryError, UsageError
from splitbrain.formats import cells
from splitbrain.formats.read import read_history

EVENTS = """process,type,f,key,value
0,invoke,write,x,1
0,ok,write,x,1
1,invoke,read,x,
1,ok,read,x,1
2,invoke,cas,x,"[1, 2]"
"""
TOLD = [
    (0, "write", "ok", "x", 1, None),
    (1, "read", "ok", "x", None, 1),
    (2, "cas", "info", "x", [1, 2], None),
]


def told(path: Path):
    return [
        (o.process, o.f, o.outcome.value, o.key, o.argument, o.result)
        for o in read_history(path).history
    ]


@pytest.mark.thorough(after=15)
@pytest.mark.parametrize(
    "text",
    [
        EVENTS,
        EVENTS.replace("[1, 2]", "[1; 2]").replace(",", ";").replace("[1; 2]", "[1, 2]"),
        EVENTS.replace('"[1, 2]"', "[1 2]").replace(",", "\t").replace("[1 2]", "[1, 2]"),
        "Run of Monday\n\n" + EVENTS,
        EVENTS.replace("process,type,f,key,value", "Process, Event type ,Operation,Key,Value"),
        EVENTS.replace("\n", "\r\n"),
        EVENTS.replace("\n", "\r"),
        "\ufeff" + EVENTS,
        EVENTS.replace("\n", "\n,,,,\n"),
        EVENTS.replace("process,type,f,key", "client,type,op,register"),
        EVENTS + "Total,,,,5\n",
    ],
    ids=[
        "commas",
        "semicolons",
        "tabs",
        "title",
        "names",
        "crlf",
        "cr",
        "bom",
        "empty rows",
        "aliases",
        "totals",
    ],
)
@pytest.mark.parametrize("name", ["h.csv", "H.CSV", "h.txt"])
def test_events_in_tables_as_people_save_them(tmp_path: Path, text: str, name: str):
    path = tmp_path / name
    path.write_bytes(text.encode())
    assert told(path) == TOLD


def test_a_row_may_be_a_whole_operation(tmp_path: Path):
    path = tmp_path / "operations.csv"
    path.write_text(
        "process,f,key,argument,result,outcome,start_ms,end_ms\n"
        "1,read,x,,1,ok,20,30\n"
        "0,write,x,1,,ok,1,5\n"
        "0,write,x,2,,timeout,6,\n"
    )
    first, second, third = read_history(path).history
    assert (first.argument, first.start_ns, first.end_ns) == (1, 1_000_000, 5_000_000)
    assert (second.outcome.value, second.complete_index) == ("info", None)
    assert (third.f, third.result) == ("read", 1)
    assert third.invoke_index > first.complete_index


OPERATIONS = """process,f,key,value,result,outcome,start_ms,end_ms
0,write,x,1,,ok,1,5
1,read,x,,1,ok,20,30
1,write,x,2,,timeout,40,50
"""


@pytest.mark.parametrize(
    "text",
    [
        OPERATIONS,
        OPERATIONS.replace("value,result", "value,comment").replace(",,1,ok", ",1,,ok"),
        OPERATIONS.replace("outcome", "type"),
        OPERATIONS.replace("result,outcome", "comment,result").replace(",,1,ok", ",1,,ok"),
        OPERATIONS.replace("x,1", "x,1.0"),
        OPERATIONS.replace("\n0", "\n0.0"),
        OPERATIONS.replace("timeout", ""),
        OPERATIONS.replace("x,,1", "x,None,1"),
        OPERATIONS.replace("start_ms,end_ms", "Start time (ms),endTime [ms]"),
        OPERATIONS.replace(",", ";").replace(";1;5\n", ';1,0;"5,0"\n'),
    ],
    ids=[
        *("result", "one value", "type", "result is outcome", "float value", "float process"),
        *("no outcome", "None", "units", "decimal commas"),
    ],
)
def test_operations_in_tables_as_people_save_them(tmp_path: Path, text: str):
    path = tmp_path / "h.csv"
    path.write_text(text)
    write, read, unknown = read_history(path).history
    assert (write.process, write.argument, write.start_ns, write.end_ns) == (0, 1, 10**6, 5 * 10**6)
    assert (read.f, read.argument, read.result, read.outcome.value) == ("read", None, 1, "ok")
    assert (unknown.argument, unknown.outcome.value) == (2, "info")


def test_an_event_may_have_its_outcome_in_another_column(tmp_path: Path):
    path = tmp_path / "h.csv"
    path.write_text("process,event,f,value,status\n0,call,write,1,\n0,return,write,1,fail\n")
    assert [o.outcome.value for o in read_history(path).history] == ["fail"]


@pytest.mark.parametrize("day", ["31.01.2026", "2026-01-31", "2026/01/31"])
def test_a_date_may_begin_with_the_day(tmp_path: Path, day: str):
    path = tmp_path / "h.csv"
    path.write_text(f"process,f,value,start,end\n0,write,1,{day} 12:00:00,{day} 12:00:01.5\n")
    (write,) = read_history(path).history
    assert (write.start_ns, write.end_ns) == (1769860800 * 10**9, 1769860801_500_000_000)


def test_a_row_that_was_cut_is_no_total(tmp_path: Path):
    path = tmp_path / "h.csv"
    path.write_text(EVENTS + "3\n")
    with pytest.raises(MalformedHistoryError, match=r"h\.csv:7: the event has no f"):
        read_history(path)


def test_times_keep_their_nanoseconds(tmp_path: Path):
    path = tmp_path / "h.csv"
    start, end = "2026-01-31T12:00:00.000000100Z", "2026-01-31T13:00:00.000000203+01:00"
    path.write_text(f"process,f,value,start,end\n0,write,1,{start},{end}\n")
    (write,) = read_history(path).history
    assert write.end_ns is not None
    assert write.end_ns - write.start_ns == 103


def test_text_in_a_workbook_is_read_like_text_in_csv(tmp_path: Path):
    book = openpyxl.Workbook()
    for row in (
        ("process", "f", "key", "value", "result", "start_ms", "end_ms"),
        ("0", "cas", "x", "[1, 2]", None, "10", 20),
        (1, "read", "x", None, "2", 30, 40),
    ):
        book.active.append(row)
    book.save(tmp_path / "h.xlsx")
    assert told(tmp_path / "h.xlsx") == [
        (0, "cas", "ok", "x", [1, 2], None),
        (1, "read", "ok", "x", None, 2),
    ]


def test_an_exported_frame_is_read_by_its_indexes(tmp_path: Path):
    source = tmp_path / "h.csv"
    source.write_text(EVENTS)
    history = read_history(source).history
    path = tmp_path / "frame.csv"
    history.frame().to_csv(path, index=False)
    again = read_history(path).history
    assert [(o.process, o.f, o.invoke_index) for o in again] == [
        (0, "write", 1),
        (1, "read", 3),
        (2, "cas", 5),
    ]


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("a,b\n1,2\n", "process, type, f and value"),
        (EVENTS.replace("0,ok", "0,done"), "unknown event type 'done'"),
        (EVENTS.replace("x,1\n", "x,1.23E+15\n", 1), "spreadsheet rounded"),
        (OPERATIONS.replace("_ms", "").replace(",1,5", ",0.1,0.5"), "call the column start_s"),
        (OPERATIONS.replace(",1,5", ",5,1"), "h.csv:2: the operation ends before it starts"),
        (OPERATIONS.replace(",1,5", ",2026-01-31,"), "a date with a time"),
        (OPERATIONS.replace(",1,5", ",01/02/2026 12:00:00,"), "a date with a time"),
        (OPERATIONS.replace(",1,5", ",2026-01-31 12:00,"), "a date with a time"),
        (OPERATIONS.replace("x,1,", "x,1e300,"), "spreadsheet rounded"),
        ("", "the file is empty"),
    ],
)
def test_what_no_table_says_is_refused_by_its_line(tmp_path: Path, text: str, why: str):
    path = tmp_path / "h.csv"
    path.write_text(text)
    with pytest.raises(MalformedHistoryError, match=why):
        read_history(path)


def test_a_column_that_is_not_read_is_named(tmp_path: Path):
    path = tmp_path / "h.csv"
    path.write_text("process,type,f,value,shard\n0,invoke,write,1,7\n0,ok,write,1,7\n")
    assert any("ignored fields: shard" in line for line in read_history(path).assumptions)


def test_a_workbook_without_openpyxl_says_what_to_do(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    path = tmp_path / "h.xlsx"
    path.write_bytes(b"PK\x03\x04")
    monkeypatch.setitem(sys.modules, "openpyxl", None)
    with pytest.raises(UsageError, match=r"save it as CSV, or install 'splitbrain\[excel\]'"):
        read_history(path)


def test_only_texts_that_are_no_json_skip_the_parser(monkeypatch):
    rng = random.Random(1)
    pieces = [*'-+.eE019"[]{}:, \nT', "NaN", "Infinity", "true", '"a"', "\u0663"]
    texts = ["".join(rng.choices(pieces, k=rng.randint(1, 4))) for _ in range(20_000)]
    quick = cells.parse_column(texts)
    monkeypatch.setattr(cells, "_MAY_BE_JSON", re.compile(""))
    assert repr(quick) == repr(cells.parse_column(texts))
