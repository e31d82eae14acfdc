"""Traces on disk: read a part at a time, with the same records as if they were in memory."""

import pickle
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from splitbrain.core.errors import UsageError
from splitbrain.core.value import Value
from splitbrain.engine.store import trace_file
from splitbrain.engine.store.trace_file import read_trace, write_trace
from splitbrain.system_under_test.reference.node.trace import read_pieces
from splitbrain.system_under_test.reference.node.trace import read_trace as read_at_once

COUNT = 10_000


def records(count: int) -> Iterator[Mapping[str, Value]]:
    return ({"seq": number, "event": "commit", "text": "x" * 50} for number in range(count))


def written(path: Path, *parts: Mapping[str, Value] | str) -> Path:
    with path.open("wb") as file:
        write_trace(file, "n1", parts)
    return path


def test_a_long_trace_is_decoded_a_part_at_a_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    trace = read_trace(written(tmp_path / "n1.jsonl", "a gap", *records(COUNT), "another"))
    assert trace.gaps == ("a gap", "another")
    expected = tuple(records(COUNT))
    decoded: list[int] = []
    original = trace_file._decode_lines

    def decode(data: bytes) -> list[Mapping[str, Value]]:
        found: list[Mapping[str, Value]] = original(data)
        decoded.append(len(found))
        return found

    monkeypatch.setattr(trace_file, "_decode_lines", decode)
    assert tuple(trace.records) == expected
    assert max(decoded) < COUNT / 2
    assert len(trace.records) == sum(decoded) == COUNT
    for at in (0, 1, 2500, COUNT - 1, -1, -COUNT):
        assert trace.records[at] == expected[at]
    assert trace.records[10:4000:900] == expected[10:4000:900]
    with pytest.raises(IndexError):
        trace.records[COUNT]
    assert trace.records == expected
    assert expected == trace.records
    assert trace.records != expected[1:]
    assert pickle.loads(pickle.dumps(trace.records)) == expected


def test_an_empty_trace_has_no_records(tmp_path: Path) -> None:
    trace = read_trace(written(tmp_path / "n1.jsonl"))
    assert not trace.records
    assert list(trace.records) == []
    assert trace.records == ()


@pytest.mark.parametrize(
    "line", [b"[1]", b'{"a":', b"{} {}", b"", b'{"a":' + b"[" * 200 + b"]" * 200 + b"}", b"\xff"]
)
def test_the_malformed_line_is_named(tmp_path: Path, line: bytes) -> None:
    file = written(tmp_path / "n1.jsonl", *records(COUNT))
    lines = file.read_bytes().split(b"\n")
    lines[4000] = line
    file.write_bytes(b"\n".join(lines))
    with pytest.raises(UsageError, match=r"n1\.jsonl:4001: this is not a trace"):
        read_trace(file)


@pytest.mark.parametrize("size", [1, 7, 100, 10_000])
def test_a_trace_in_pieces_has_the_same_records_and_gaps(size: int) -> None:
    def line(boot: str, seq: int) -> bytes:
        fields = f'"boot":"{boot}","seq":{seq},"boot_ns":1,"wall_ns":1,"event":"x"'
        return f'{{"node":"n1",{fields}}}\n'.encode()

    data = b"".join(
        [
            line("a", 0),
            line("a", 1),
            b'{"torn',
            b"\n",
            line("b", 0),
            b"bad\n",
            line("b", 3),
            b'{"to',
        ]
    )
    found = list(read_pieces(data[at : at + size] for at in range(0, len(data), size)))
    expected, gaps = read_at_once(data)
    assert [part for part in found if isinstance(part, dict)] == expected
    assert [part for part in found if isinstance(part, str)] == gaps
    assert (len(expected), len(gaps)) == (4, 2)
