"""Where histories come from: compressed files, standard input, the logs of several clients."""

import bz2
import gzip
import io
import json
import lzma
import random
import sys
from itertools import pairwise
from pathlib import Path
from types import SimpleNamespace

import pyarrow as pa
import pytest

from splitbrain.cli.main import run_command
from splitbrain.core.errors import MalformedHistoryError, UsageError
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.formats.read import read_history
from splitbrain.formats.time_order import in_time_order


def event(process: int, kind: str, f: str, value: object, time: int | None = None, **more: object):
    found = {"process": process, "type": kind, "f": f, "value": value, **more}
    return found if time is None else {**found, "time": time}


def write(path: Path, events: list[dict[str, object]]) -> Path:
    path.write_text("".join(json.dumps(item) + "\n" for item in events))
    return path


STALE = [
    event(0, "invoke", "write", 1),
    event(0, "ok", "write", 1),
    event(0, "invoke", "write", 2),
    event(0, "ok", "write", 2),
    event(1, "invoke", "read", None),
    event(1, "ok", "read", 1),
]


def zstd(data: bytes) -> bytes:
    return pa.compress(data, codec="zstd", asbytes=True)


@pytest.mark.parametrize(
    ("suffix", "compress"),
    [(".gz", gzip.compress), (".bz2", bz2.compress), (".xz", lzma.compress), (".zst", zstd)],
)
def test_compressed_files_are_read(tmp_path: Path, suffix: str, compress):
    plain = write(tmp_path / "h.jsonl", STALE)
    packed = tmp_path / f"h.jsonl{suffix}"
    packed.write_bytes(compress(plain.read_bytes()))
    assert list(read_history(packed).history) == list(read_history(plain).history)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
@pytest.mark.parametrize("is_compressed", [False, True])
def test_text_is_read_as_windows_saves_it(tmp_path: Path, encoding: str, is_compressed: bool):
    plain = write(tmp_path / "plain.jsonl", STALE)
    data = plain.read_text().replace("\n", "\r\n").encode(encoding)
    path = tmp_path / "h.jsonl"
    path.write_bytes(gzip.compress(data) if is_compressed else data)
    assert list(read_history(path).history) == list(read_history(plain).history)


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize("indent", [None, 2])
@pytest.mark.parametrize("name", ["h.json", "h.jsonl", "h"])
def test_an_object_may_wrap_the_events(tmp_path: Path, indent: int | None, name: str):
    path = tmp_path / name
    wrapped = {"test": {"nodes": 3}, "nodes": [{"name": "n1"}], "events": STALE}
    path.write_text(json.dumps(wrapped, indent=indent))
    assert len(read_history(path).history) == 3
    path.write_text(json.dumps({"operations": STALE[:2] * 800}, indent=indent))
    assert path.stat().st_size > 64 * 1024
    assert len(read_history(path).history) == 800


def test_a_damaged_file_is_named_as_the_user_named_it(tmp_path: Path):
    whole = gzip.compress(json.dumps(STALE).encode())
    for data in (whole[:-12], gzip.compress(b'{"process": 0}\n'), "[1]".encode("utf-16")[:-1]):
        path = tmp_path / "h.jsonl.gz"
        path.write_bytes(data)
        with pytest.raises(MalformedHistoryError) as caught:
            read_history(path)
        assert str(caught.value).startswith(str(path))


def test_standard_input_is_judged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
):
    data = write(tmp_path / "h", STALE).read_bytes()
    monkeypatch.setattr(sys, "stdin", SimpleNamespace(buffer=io.BytesIO(data)))
    assert run_command(["check", "-"]) == 1
    said = capsys.readouterr().out
    assert "standard input" in said
    assert "stale-read" in said


@pytest.mark.parametrize("separator", ["", "\n", "\n\t"])
def test_json_in_any_layout(tmp_path: Path, separator: str):
    indent = separator.lstrip("\n") or None
    texts = [json.dumps(item, indent=indent) for item in STALE]
    path = tmp_path / "h.json"
    path.write_text(f"[{separator}{f',{separator}'.join(texts)}{separator}]")
    assert len(read_history(path).history) == 3
    path.write_text("\n".join(json.dumps(item, indent=2) for item in STALE))
    assert len(read_history(path).history) == 3
    path.rename(tmp_path / "h.jsonl")
    assert len(read_history(tmp_path / "h.jsonl").history) == 3


def test_a_long_file_of_json_over_several_lines(tmp_path: Path):
    path = tmp_path / "h.json"
    path.write_text("\n".join(json.dumps(item, indent=2) for item in STALE[:2] * 500))
    assert path.stat().st_size > 64 * 1024
    assert len(read_history(path).history) == 500


def test_what_python_prints_is_no_json(tmp_path: Path):
    path = tmp_path / "h.jsonl"
    path.write_text("\n".join(map(str, STALE)))
    with pytest.raises(UsageError, match=r"json\.dumps"):
        read_history(path)


@pytest.mark.parametrize(("value", "code"), [(False, 0), (True, 1)])
def test_what_a_compare_and_set_returned_counts(tmp_path: Path, value: bool, code: int):
    events = [
        event(0, "invoke", "write", 1),
        event(0, "ok", "write", 1),
        event(1, "invoke", "cas", [5, 6]),
        event(1, "ok", "cas", value),
    ]
    assert run_command(["check", str(write(tmp_path / "h.jsonl", events))]) == code


def test_alias_of_the_key_field_is_read_and_reported(tmp_path: Path):
    events = [{**item, "register": item["process"], "thread": 4, "shard": 1} for item in STALE]
    found = read_history(write(tmp_path / "h.jsonl", events))
    assert {item.key for item in found.history} == {0, 1}
    assert any("register read as the key" in line for line in found.assumptions)
    assert any("ignored fields: shard" in line for line in found.assumptions)


def logs() -> list[list[dict[str, object]]]:
    """The logs of two clients: the read comes between the writes."""
    writes = [
        event(0, kind, "write", value, time)
        for kind, value, time in [("invoke", 1, 1), ("ok", 1, 2), ("invoke", 2, 9), ("ok", 2, 10)]
    ]
    return [writes, [event(1, "invoke", "read", None, 5), event(1, "ok", "read", 1, 6)]]


def test_logs_in_one_file_are_ordered_by_time(tmp_path: Path):
    first, second = logs()
    path = write(tmp_path / "h.jsonl", [*first, *second])
    assert run_command(["check", str(path)]) == 0
    late = [{**item, "time": item["time"] + 10} for item in second]
    path = write(tmp_path / "late.jsonl", [*late, *first])
    assert run_command(["check", str(path)]) == 1


@pytest.mark.thorough
def test_a_file_each_is_one_history(tmp_path: Path):
    paths = [write(tmp_path / f"client-{i}.jsonl", log) for i, log in enumerate(logs())]
    assert run_command(["check", *map(str, paths)]) == 0
    assert run_command(["check", "--no-merge", *map(str, paths)]) == 1  # who wrote 1?
    alike = [
        write(tmp_path / f"c{i}.jsonl", [{**e, "process": 0} for e in log])
        for i, log in enumerate(logs())
    ]
    assert run_command(["check", *map(str, alike)]) == 1
    assert run_command(["check", "--merge", *map(str, alike)]) == 0
    without = [write(tmp_path / f"d{i}.jsonl", STALE) for i in range(2)]
    assert run_command(["check", "--merge", *map(str, without)]) == 254


def test_json_fields_may_have_other_names(tmp_path: Path):
    path = tmp_path / "h.jsonl"
    path.write_text(
        '{"client": 3, "type": "invoke", "op": "read", "key": "x"}\n'
        '{"client": 3, "type": "ok", "op": "read", "key": "x", "value": null, "result": 7}\n'
        '{"client": 4, "type": "invoke", "op": "txn", "value": [["r", 1, null]]}\n'
    )
    found = read_history(path)
    assert [(o.process, o.f, o.result) for o in found.history] == [(3, "read", 7), (4, "txn", None)]
    assert "client read as process" in found.assumptions


def log_of_client(path: Path, process: int, f: str) -> str:
    """Write the log of a client that records milliseconds and is never idle."""
    events = [
        {**event(process, kind, f, value if f == "write" or kind == "ok" else None), "time": time}
        for value in (1, 2, 3)
        for kind, time in (("invoke", 5 * value), ("ok", 5 * value + 5))
    ]
    write(path, events)
    return str(path)


def test_logs_of_clients_with_coarse_times_are_not_checked_alone(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
):
    logs = [log_of_client(tmp_path / f"c-{i}.jsonl", i, f) for i, f in enumerate(("write", "read"))]
    assert run_command(["check", *logs]) == 254
    assert "too coarse" in capsys.readouterr().err


def test_logs_with_the_same_process_lead_to_the_option_that_merges(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
):
    logs = [log_of_client(tmp_path / f"c-{i}.jsonl", 0, f) for i, f in enumerate(("write", "read"))]
    assert run_command(["check", *logs]) == 1
    assert capsys.readouterr().out.count("add --merge") == 2


def test_lines_that_are_only_written_a_little_late_keep_their_order(tmp_path: Path):
    events = [
        event(0, "invoke", "write", 1, 5),
        event(1, "invoke", "read", None, 4),
        event(0, "ok", "write", 1, 8),
        event(1, "ok", "read", 1, 7),
    ]
    found = read_history(write(tmp_path / "h.jsonl", events))
    assert [item.invoke_index for item in found.history] == [1, 2]
    assert not any("ordered by time" in line for line in found.assumptions)


def test_times_order_what_does_not_overlap_and_nothing_else():
    rng = random.Random(3)
    refused = 0
    for _ in range(300):
        operations = []
        for process in range(rng.randint(1, 4)):
            times = sorted(rng.randint(1, 12) for _ in range(2 * rng.randint(1, 3)))
            for start, end in zip(times[::2], times[1::2], strict=True):
                place = 2 * len(operations) + 1
                operations.append(
                    Operation(
                        process=process,
                        session=process,
                        f="read",
                        outcome=Outcome.OK,
                        invoke_index=place,
                        complete_index=place + 1,
                        start_ns=start,
                        end_ns=end,
                    )
                )
        try:
            found = list(in_time_order(History.of(operations)))
        except MalformedHistoryError:  # the times are too coarse
            refused += 1
            continue
        for one in found:
            for other in found:
                if one.process != other.process:
                    assert (one.complete_index < other.invoke_index) == (
                        one.end_ns < other.start_ns
                    )
        for process in {item.process for item in found}:
            own = [item for item in found if item.process == process]
            assert all(a.complete_index < b.invoke_index for a, b in pairwise(own))
    assert refused < 150
