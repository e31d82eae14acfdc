"""Fields that are not read are named, and their values are there for each row of the history."""

import gzip
import io
import json
from datetime import UTC, datetime
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from splitbrain.engine.verdicts.options import CheckOptions
from splitbrain.formats.checking.meanings import apply_meanings
from splitbrain.formats.read import read_history, read_logs_of_clients

ROWS = [(1, 30, "b"), (0, 10, "a"), (2, 50, None)]
"""Process, start and shard; not in the order of time."""


def events(rows=ROWS):
    for process, start, shard in rows:
        write = {"process": process, "f": "write", "value": 1}
        yield write | {"type": "invoke", "time": start, "shard": shard}
        yield write | {"type": "ok", "time": start + 1}


def json_lines(objects) -> str:
    return "".join(json.dumps(item) + "\n" for item in objects)


def values(imported, name):
    return [imported.ignored[name].value(row) for row in range(len(imported.history))]


def written(path: Path) -> Path:
    columns = ["process", "start", "shard", "end", "f", "value"]
    rows = [dict(zip(columns, [*row, row[1] + 1, "write", 1], strict=True)) for row in ROWS]
    if path.suffix == ".parquet":
        table = pa.Table.from_pylist([row | {"outcome": "ok"} for row in rows])
        names = ["process", "invoke_index", "shard", "complete_index", "f", "argument", "outcome"]
        pq.write_table(table.rename_columns(names), path)
        return path
    maps = ({k: json.dumps(v).replace("null", "nil") for k, v in e.items()} for e in events())
    text = {
        ".jsonl": json_lines(events()),
        ".json": json.dumps(rows),
        ".csv": "\n".join(",".join(map(str, row)) for row in [columns, *map(dict.values, rows)]),
        ".edn": "".join(f"{{{' '.join(f':{k} {v}' for k, v in e.items())}}}\n" for e in maps),
    }[path.suffixes[0]].encode()
    path.write_bytes(gzip.compress(text) if path.suffix == ".gz" else text)
    return path


@pytest.mark.parametrize("name", ["h.jsonl", "h.jsonl.gz", "h.json", "h.csv", "h.edn", "h.parquet"])
def test_values_follow_their_operations(tmp_path, name):
    imported = read_history(written(tmp_path / name))
    assert imported.history.process.tolist() == [0, 1, 2]
    assert list(imported.ignored) == ["shard"]
    assert values(imported, "shard") == ["a", "b", None]
    assert any(line.startswith("ignored fields: shard (") for line in imported.assumptions)


def test_options_withdraw_the_assumptions_of_each_file(tmp_path):
    paths = [tmp_path / "a.jsonl", tmp_path / "b.jsonl"]
    paths[0].write_text(json_lines(events(ROWS[:1])))
    invoked, completed = events(ROWS[1:2])
    paths[1].write_text(json_lines([invoked | {"zone": 1}, completed | {"value": 2}]))
    imported = read_logs_of_clients(paths)

    def withdrawn(**options):
        kept = apply_meanings(imported, CheckOptions(**options)).assumptions
        return [line.split(":")[0] for line in imported.assumptions if line not in kept]

    assert not withdrawn(fields={"shard": "key"})
    assert withdrawn(fields={"shard": "key", "zone": "ignored"}) == ["ignored fields"] * 2
    assert withdrawn(written="completed") == [
        "1 operation completed with another value than invoked with"
    ]
    lines = imported.with_initial_value(1, "").with_initial_value(2, "").assumptions
    assert [line[-1] for line in lines if "every key holds" in line] == ["2"]


def test_values_of_standard_input(monkeypatch):
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(json_lines(events()).encode())))
    assert values(read_history(Path("-")), "shard") == ["a", "b", None]


def test_values_of_several_files(tmp_path):
    for row in ROWS:
        (tmp_path / f"{row[0]}.jsonl").write_text(json_lines(events([row])))
    imported = read_logs_of_clients(sorted(tmp_path.iterdir(), reverse=True))
    assert values(imported, "shard") == ["a", "b", None]


def test_a_column_of_a_type_that_json_lacks(tmp_path):
    path = written(tmp_path / "h.parquet")
    moments = pa.array([datetime(2026, 1, day, tzinfo=UTC) for day in (2, 1, 3)])
    pq.write_table(pq.read_table(path).append_column("at", moments), path)
    assert values(read_history(path), "at")[0].startswith("2026-01-01")


def test_a_number_in_the_name_of_a_field_stays(tmp_path):
    path = tmp_path / "h.jsonl"
    path.write_text(json_lines(e | {f"try {at % 2}": 1} for at, e in enumerate(events())))
    assert list(read_history(path).ignored) == ["shard", "try 0", "try 1"]


def test_marks_of_final_reads_and_completed_values(tmp_path):
    path = tmp_path / "h.edn"
    path.write_text(
        """{:process :nemesis, :type :info, :f :kill, :value nil, :targets :all}
        {:process 0, :type :invoke, :f :write, :value [:k 1]}
        {:process 0, :type :ok, :f :write, :value [:k [7 1]]}
        {:process 0, :type :invoke, :f :read, :value [:k nil], :final? true}
        {:process 0, :type :ok, :f :read, :value [:k 1]}
        {:process 0, :type :invoke, :f :final-read, :value [:k nil]}
        {:process 0, :type :ok, :f :final-read, :value [:k 1]}"""
    )
    imported = read_history(path)
    assert [item.f for item in imported.history] == ["write", "read", "read"]
    assert values(imported, "final?") == [None, True, True]
    assert values(imported, "value") == [[7, 1], None, None]
    assert not any("ignored fields" in line for line in imported.assumptions)
