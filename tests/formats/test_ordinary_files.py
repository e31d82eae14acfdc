"""Fast readers of CSV and of JSON with extra fields give the same history, notes and errors."""

import csv
import io
import json
import random
import subprocess
import sys
from dataclasses import replace

import pytest
from scaling import scaled

from splitbrain.core.errors import UsageError
from splitbrain.formats import lines, read, similar_lines
from splitbrain.formats.read import read_history
from splitbrain.formats.readers import csv_table, extra_fields, json_lines
from splitbrain.formats.recognize import detect_format

TIMES = [
    ("", "{}"),
    ("_ms", "{}"),
    ("_s", "1798222072.{:06}"),
    ("_ms", "1798222072{:03}.0"),
    ("_us", "{},25"),
    ("", "2026-01-31T12:00:00.{:09}Z"),
    ("", "2026-01-31T12:00:00.{:06}-03:30"),
    ("", "2026/01/31 12:00:00.{:03}"),
    ("", "03.01.2026 12:00:00,{:03}"),
]
ODD_CELLS = [
    *("", " ", "007", "0x7", "-0", "+1", " 1", "1.0", "1.5", "1,234", "1.23E+15", "1e300", "inf"),
    *(2**31 - 1, 2**63 - 1, 2**63, -(2**63), "null", "None", "true", "false", "OK", "timeout"),
    *("invoke", "nemesis", ":nemesis", "Total", "é", '"1"', "a\nb", "a\r\nb", "[1, null]", "[01]"),
    *('[[":r", 1]]', '{":to": 1}', "2026-02-30 12:00:00", "2026-01-31", "9999-01-31 12:00:00"),
]
ODD_BYTES = [b"", b'"', b",", b"\n", b"\r", b"\0", b"\xff", b"\\", b"{", b"\xef\xbb\xbf"]
ODD_FIELDS = [
    *('"f":"read"', '"a":1,"a":2', '"a":1,"\\u0061":2', '"a":{"f":1,"f":2}', '"a":1e999'),
    *('"a":"\\ud800"', '"a\\"":1', '"a":1,"a":"\\u0022\\u0022"', '"a":' + "[" * 64 + "]" * 64),
]


def draw_operations(rng):
    """Yield operations with a cell for each column that a table may have."""
    functions = rng.choice([["read", "write"], ["GET", "put", "cas"], ["txn"], ["add", "dequeue"]])
    values = rng.choice([[0, 1, 2], ["a", "b", 3]])
    keys = rng.choice([[0, 1], ["x", "y"]])
    for number in range(rng.randint(1, 8)):
        f = rng.choice(functions)
        value = rng.choice(values)
        value = {"cas": [1, value], "txn": [[":w", 1, value]]}.get(f, value)
        returns = f in ("read", "GET", "dequeue")
        is_fault = number > 0 and rng.random() < 0.1
        yield {
            "process": "nemesis" if is_fault else number % 3,
            "f": "kill" if is_fault else f,
            "key": rng.choice(keys),
            "value": None if returns else value,
            "result": value if returns else None,
            "outcome": rng.choice(["ok", "ok", "ok", "fail", "info"]),
            "start": 10 * number + 1,
            "end": None if rng.random() < 0.15 else 10 * number + rng.choice([5, 17]),
            "node": rng.choice(["n1", "n2", None]),
            "error": rng.choice([None, None, "no, sorry"]),
            "version": rng.choice([None, number]),
            "session": number % 2,
            "applied": rng.random() < 0.9,
            "shard": f"s{rng.random()}",
        }


def draw_events(rng):
    for operation in draw_operations(rng):
        start = operation["start"]
        yield operation | {"type": "invoke", "time": start, "index": start, "result": None}
        kind = rng.choice(["ok", operation["outcome"]])
        yield operation | {"type": kind, "time": start + 1, "index": start + 1}


def draw_table(rng, *, is_odd):
    if rng.random() < 0.6:
        rows = list(draw_operations(rng))
        rng.shuffle(rows)
        names = ["process", "f", "start", "end"]
    else:
        rows = list(draw_events(rng))
        names = ["process", "f", "type", *rng.sample(["time", "index"], rng.randrange(3))]
    if not is_odd or rng.random() < 0.8:
        names.append("value")
    optional = ("key", "result", "outcome", "node", "error", "version", "session", "applied")
    names += [name for name in (*optional, "shard") if rng.random() < 0.5]
    rng.shuffle(names)

    unit, form = rng.choice(TIMES)
    times = {"start", "end", "time"}
    results = rng.choice(["values", "values", "outcomes", "of writes"]) if is_odd else "values"
    for row in rows:
        if row["result"] is not None and ("result" not in names or results != "values"):
            row["value"] = row["result"]
            row["result"] = row["outcome"] if results == "outcomes" else None
        elif results != "values":
            row["result"] = row["outcome"]
        if isinstance(row["value"], list):
            row["value"] = json.dumps(row["value"])
        row |= {name: form.format(row[name]) for name in times if row.get(name)}
    if is_odd and rng.random() < 0.7:
        rng.choice(rows)[rng.choice(names)] = rng.choice(ODD_CELLS)

    text = io.StringIO()
    text.write(rng.choice(["", "\ufeff", "Run of Monday\n\n"]))
    writer = csv.writer(
        text,
        delimiter=rng.choice(",;\t|"),
        lineterminator=rng.choice(["\n", "\r\n"]),
        quoting=rng.choice([csv.QUOTE_MINIMAL, csv.QUOTE_ALL]),
    )
    writer.writerow(name + unit if name in times else name for name in names)
    writer.writerows([row[name] for name in names] for row in rows)
    return text.getvalue()


def draw_log(rng, *, is_odd):
    extra_names = ["trace_id", "shard", "thread", "@context", "größe", "lock"]
    if is_odd:
        extra_names += ["result", "op", "time_ms", "account"]
    texts = []
    for event in draw_events(rng):
        fields = {name: event[name] for name in ("process", "type", "f", "key", "time")}
        fields["value"] = event["result"] or event["value"]
        for name in rng.sample(extra_names, rng.randrange(3)):
            fields[name] = rng.choice([event["shard"], 7, 0.5, None, {"f": [1]}, 'at 1:05 "a":\n'])
        if fields["process"] == "nemesis":
            fields["victim"] = "n1"
        if is_odd and rng.random() < 0.1:
            del fields[rng.choice(["process", "key", "time", "value"])]
        text = json.dumps(fields)
        if is_odd and rng.random() < 0.04:
            text = f"{text[:-1]},{rng.choice(ODD_FIELDS)}}}"
        texts.append(text)
    return rng.choice(["\n", "\r\n", "\n\n"]).join(texts)


def describe(path):
    try:
        imported = read_history(path)
    except UsageError as error:
        return str(error)
    history = imported.history
    notes = (imported.assumptions, imported.facts, list(imported.ignored))
    return list(map(repr, history)), history.functions, notes


def describe_exactly(path):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            read, "detect_format", lambda file: replace(detect_format(file), fast_reader="")
        )
        return describe(path)


@pytest.fixture(autouse=True)
def _small_files_count_as_large(monkeypatch):
    """In a large file, lines that all differ are too many kinds: skip the first way of reading."""
    monkeypatch.setattr(csv_table, "_ARROW_FROM_BYTES", 0)
    monkeypatch.setattr(extra_fields, "_PART_BYTES", 200)
    add = similar_lines.SimilarLines.add

    def add_if_rewritten(self, table, block):
        return b'"type": ' not in block and add(self, table, block)

    monkeypatch.setattr(similar_lines.SimilarLines, "add", add_if_rewritten)


FORMS = pytest.mark.parametrize(("name", "draw"), [("h.csv", draw_table), ("h.jsonl", draw_log)])


@pytest.mark.thorough
@FORMS
def test_both_readers_agree_on_any_file(tmp_path, monkeypatch, name, draw):
    path = tmp_path / name
    refusals = []
    for seed in range(scaled(240)):
        rng = random.Random(seed)
        monkeypatch.setattr(lines, "_BLOCK_BYTES", rng.choice([300, 10_000, 10_000]))
        content = draw(rng, is_odd=True).encode()
        if rng.random() < 0.2:
            position = rng.randrange(len(content))
            content = content[:position] + rng.choice(ODD_BYTES) + content[position + 1 :]
        path.write_bytes(content)

        expected = describe_exactly(path)
        assert describe(path) == expected, content
        refusals.append(isinstance(expected, str))
    assert 0.1 < sum(refusals) / len(refusals) < 0.7


@FORMS
def test_ordinary_files_need_no_slow_reader(tmp_path, name, draw):
    path = tmp_path / name
    for seed in range(scaled(60)):
        content = draw(random.Random(seed), is_odd=False).encode()
        path.write_bytes(content)
        expected = describe_exactly(path)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(csv_table, "sheet_table", None)
            patch.setattr(json_lines, "decode_line", None)
            patch.setattr(read, "Pairing", None)
            if name == "h.csv" or b'"txn"' not in content:  # texts in transactions are slow
                assert describe(path) == expected, content


@pytest.mark.thorough
@pytest.mark.parametrize("column", ["process", "value", "start", "end"])
def test_both_readers_agree_on_each_odd_cell(tmp_path, column):
    path = tmp_path / "h.csv"
    for cell in ODD_CELLS:
        row = {"process": 0, "f": "write", "value": 1, "start": 1, "end": 9, column: cell}
        with path.open("w", newline="", encoding="utf-8") as file:
            csv.writer(file).writerows(
                [["process", "f", "value", "start_ns", "end_ns"], row.values()]
            )
        assert describe(path) == describe_exactly(path), cell


def test_a_line_within_quotes_is_no_row(tmp_path, monkeypatch):
    monkeypatch.setattr(lines, "_BLOCK_BYTES", 1)
    path = tmp_path / "h.csv"
    path.write_text('process,type,f,value,note\n0,invoke,write,1,"a\n1,invoke,write,2,b"\n')
    assert len(read_history(path).history) == 1


@pytest.mark.thorough
def test_a_table_and_a_duration_are_read_without_pandas(tmp_path):
    path = tmp_path / "h.csv"
    rows = [f'{number},cas,"[1, 2]",{number}.5,2026-01-31 12:00:00\n' for number in range(6000)]
    path.write_text("process,f,value,start_s,end\n" + "".join(rows))
    program = """if True:
        import pathlib, sys
        from splitbrain.cli.options import seconds_of
        from splitbrain.formats.read import read_history
        read_history(pathlib.Path(sys.argv[1]))
        assert seconds_of("3m") == 180
        assert "pyarrow.csv" in sys.modules and "pandas" not in sys.modules
    """
    subprocess.run([sys.executable, "-c", program, path], check=True)
