"""Lines that are read as columns say what the exact reader says of each, or are not taken."""

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.core.columns import TransactionColumn, iterate
from splitbrain.core.errors import UsageError
from splitbrain.formats import similar_lines
from splitbrain.formats.edn_value import read_edn
from splitbrain.formats.event_table import EVENT_TYPE_CODES, EventTable
from splitbrain.formats.field_names import ReaderState
from splitbrain.formats.readers import edn, json_lines
from splitbrain.formats.readers.edn import edn_events
from splitbrain.formats.readers.edn_table import edn_table
from splitbrain.formats.readers.json_lines import json_events, json_table

FIELDS = (
    "process",
    "f",
    "value",
    "has_value",
    "key",
    "time_ns",
    "index",
    "node",
    "error",
    "version",
)
LARGE = st.sampled_from([10**17, 10**18 + 7, 2**63 - 1, 2**63, -(2**63), 2**64 + 1])
NUMBERS = st.one_of(*[st.integers(0, 40), st.integers(-(2**40), 2**40)] * 4, LARGE)
TEXTS = st.sampled_from(["n1", "a, 5", "[3", '":4', "12", "é7", "x"])
LISTS = st.lists(NUMBERS, max_size=4)
MICRO = st.one_of(
    st.tuples(st.sampled_from(["append", "w"]), NUMBERS, NUMBERS),
    st.tuples(st.just("r"), NUMBERS, st.one_of(st.none(), NUMBERS, LISTS)),
).map(list)
ODD = st.recursive(
    st.one_of(NUMBERS, st.none(), TEXTS, st.sampled_from(["r", "append", 1.5, 1e30, True])),
    lambda inner: st.lists(inner, max_size=4),
    max_leaves=8,
)
TRANSACTIONS = st.lists(st.one_of(MICRO, MICRO, MICRO, ODD), min_size=1, max_size=4)


@st.composite
def events(draw):
    event = {"process": draw(NUMBERS), "type": draw(st.sampled_from([*EVENT_TYPE_CODES]))}
    event["f"] = draw(st.sampled_from(["txn", "txn", "read", "cas", "w2"]))
    event["value"] = draw(TRANSACTIONS if event["f"] == "txn" else st.one_of(NUMBERS, LISTS, ODD))
    for name, values in (("key", st.one_of(NUMBERS, TEXTS)), ("time", NUMBERS), ("node", TEXTS)):
        if draw(st.booleans()):
            event[name] = draw(values)
    return event


def as_edn(value):
    if isinstance(value, list):
        return "[" + " ".join(map(as_edn, value)) + "]"
    return "nil" if value is None else json.dumps(value, ensure_ascii=False)


def edn_line(event):
    told = {name: as_edn(value) for name, value in event.items()}
    told |= {name: f":{event[name]}" for name in ("type", "f")}
    return "{" + ", ".join(f":{name} {text}" for name, text in told.items()) + "}"


def rows(table: EventTable):
    """Give what the events of a table say, so that 1, 1.0 and True differ."""
    if not len(table):
        return []
    found = table.pop_all()
    columns = {name: getattr(found, name) for name in FIELDS}
    listed = [c.tolist() if hasattr(c, "tolist") else list(iterate(c)) for c in columns.values()]
    return [repr(row) for row in zip(found.type.tolist(), *listed, strict=True)]


def exact_rows(read, path):
    found = [event for event in read(path, ReaderState()) if event is not None]
    return [repr((EVENT_TYPE_CODES[e.type], *(getattr(e, name) for name in FIELDS))) for e in found]


@pytest.fixture(autouse=True)
def _lines_may_all_be_odd(monkeypatch):
    monkeypatch.setattr(similar_lines, "_ODD_SHARE", 1)


@pytest.mark.thorough
@pytest.mark.parametrize("suffix", ["jsonl", "edn"])
@given(st.lists(events(), min_size=1, max_size=6), st.booleans(), st.data())
@settings(max_examples=scaled(200), deadline=None)
def test_lines_are_read_as_one_by_one(tmp_path_factory, suffix, told, spaced, data):
    """Of half the texts a byte is another, or is not there."""
    separators = (", ", ": ") if spaced else (",", ":")
    write = edn_line if suffix == "edn" else lambda e: json.dumps(e, separators=separators)
    text = "".join(f"{write(event)}\n" for event in told).encode()
    if data.draw(st.booleans()):
        at = data.draw(st.integers(0, len(text) - 1))
        other = data.draw(st.sampled_from([b"", b"0", b"7", b",", b" ", b"[", b"]", b'"', b"\xff"]))
        text = text[:at] + other + text[at + 1 :]
    path = tmp_path_factory.getbasetemp() / f"alike.{suffix}"
    path.write_bytes(text)
    exact, quick = (edn_events, edn_table) if suffix == "edn" else (json_events, json_table)
    try:
        table = quick(path, ReaderState())
    except UsageError:
        return
    if table is not None:
        assert rows(table) == exact_rows(exact, path)


def test_times_since_1970_are_read_as_columns(tmp_path, monkeypatch):
    """In nanoseconds they have 19 digits."""
    monkeypatch.setattr(json_lines, "_add_ordinary", None)
    path = tmp_path / "h.jsonl"
    path.write_text('{"process":0,"type":"invoke","f":"read","time":1798222072000000123}\n')
    assert rows(json_table(path, ReaderState())) == exact_rows(json_events, path)


def test_no_object_is_made_of_transactions(tmp_path):
    lines = [
        '{"process":0,"type":"invoke","f":"txn","value":[["r",1,null],["append",2,3]]}',
        '{"process":0,"type":"ok","f":"txn","value":[["r",1,[5,6,7]],["append",2,3]],"time":9}',
        '{"process":1,"type":"ok","f":"txn","value":[["r",1,[]],["append",2,-3]],"node":"n1"}',
        '{"process":0,"type":"info","f":"txn","value":null,"error":"after 5 s"}',
    ]
    path = tmp_path / "h.jsonl"
    path.write_text("\n".join(lines))
    assert isinstance(json_table(path, ReaderState()).pop_all().value, TransactionColumn)
    assert rows(json_table(path, ReaderState())) == exact_rows(json_events, path)


OPERATION = (
    "{{:type :{type}, :f :txn, :value [[:append {i} {i}] [:r 3 [1 2 {i}]]], :time {i}{more}}}"
)
NEMESIS = '{{:type :info, :f :kill, :value {{"n1" #{{:a "n{i}"}}}}, :time {i}, :process :nemesis}}'
EXCEPTION = ':exception {{:via [{{:type a.B, :at [a.B c "B.java" {i}]}}], :cause "pid {i}"}}'


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("line", "ends"),
    [
        (OPERATION, ("", "")),
        ("#jepsen.history.Op" + OPERATION, ("", "")),
        (OPERATION, ("[", "]")),
        (OPERATION, ("(", ")")),
        (OPERATION.replace("1 2 {i}", "1, 2, {i}"), ("", "")),
        (OPERATION + "\r", ("", "")),
    ],
)
def test_what_jepsen_writes_is_not_read_map_by_map(tmp_path, monkeypatch, line, ends):
    """One in ten fails in a way of its own, and one in fifty is of the nemesis."""
    monkeypatch.setattr(similar_lines, "_ODD_SHARE", 3)
    read_alone = []
    monkeypatch.setattr(edn, "read_edn", lambda text: read_alone.append(text) or read_edn(text))
    lines = []
    for i in range(1000, 2000):
        done = "fail" if i % 10 == 0 else "ok"
        more = f', :process {i % 7}, :index {i}, :node "n{i % 5}"'
        if done == "fail":
            more += f", :error [:aborted {i}], " + EXCEPTION.format(i=i)
        lines.append(line.format(type="invoke", i=i, more=more))
        lines.append(line.format(type=done, i=i, more=more))
        if i % 50 == 0:
            lines.append(NEMESIS.format(i=i))
    path = tmp_path / "h.edn"
    path.write_text(ends[0] + "\n".join(lines) + ends[1])
    table = edn_table(path, ReaderState())
    assert len(read_alone) < len(lines) / 4
    assert (len(table), table.nemesis_event_count) == (2000, 20)
    assert rows(table) == exact_rows(edn_events, path)
