"""Capitals and blanks in the type of an event change nothing."""

import json

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from splitbrain import History, op
from splitbrain.core.errors import MalformedHistoryError
from splitbrain.core.literal_history import literal_history
from splitbrain.formats import known_formats
from splitbrain.formats.event import EventType
from splitbrain.formats.field_names import ReaderState
from splitbrain.formats.read import read_history
from splitbrain.formats.readers.edn import edn_events
from splitbrain.formats.readers.edn_table import edn_table
from splitbrain.formats.readers.jepsen_log import jepsen_log_events
from splitbrain.formats.recognize import detect_format

EVENTS = [
    (0, "invoke", "write", 1),
    (0, "ok", "write", 1),
    (1, "invoke", "write", 2),
    (1, "fail", "write", 2),
    (2, "invoke", "write", 3),
    (2, "info", "write", 3),
    (0, "invoke", "read", None),
    (0, "ok", "read", 1),
]
LINES = {
    "jsonl": '{{"process": {0}, "type": "{1}", "f": "{2}", "value": {json}}}',
    "edn": "{{:process {0}, :type :{word}, :f :{2}, :value {edn}}}",
    "strings.edn": '{{:process {0}, :type "{1}", :f :{2}, :value {edn}}}',
    "log": "INFO  jepsen.util - {0}\t:{1}\t:{2}\t{edn}",
    "bare.log": "INFO  jepsen.util - {0}\t{1}\t{2}\t{edn}",
    "spaces.txt": "{0}   :{word}   :{2}   {edn}",
    "txt": "{0}\t{1}\t{2}\t{edn}",
    "csv": "{0},{1},{2},{json}",
}
SPELLINGS = pytest.mark.parametrize("spell", [str.upper, lambda word: f" {word.title()} "])


def write(path, suffix, spell):
    lines = ["process,type,f,value"] if suffix == "csv" else []
    for process, kind, f, value in EVENTS:
        texts = {"json": json.dumps(value), "edn": value or "nil", "word": spell(kind).strip()}
        lines.append(LINES[suffix].format(process, spell(kind), f, **texts))
    path.write_text("\n".join(lines) + "\n")
    return path


def read(path):
    return list(read_history(path).history)


@pytest.mark.thorough(after=5)
@SPELLINGS
@pytest.mark.parametrize("suffix", LINES)
@pytest.mark.parametrize("is_columnar", [True, False])
def test_a_file_reads_like_a_clean_one(tmp_path, monkeypatch, suffix, spell, is_columnar):
    if not is_columnar:
        monkeypatch.setattr("splitbrain.formats.read._try_fast_reader", lambda *_, **__: None)
    clean = read(write(tmp_path / f"clean.{suffix}", suffix, str))
    assert [it.outcome for it in clean] == ["ok", "fail", "info", "ok"]
    assert read(write(tmp_path / f"other.{suffix}", suffix, spell)) == clean
    assert read(write(tmp_path / "nameless", suffix, spell)) == clean


@SPELLINGS
def test_edn_needs_no_slower_reader(tmp_path, spell):
    path = write(tmp_path / "history.edn", "strings.edn", spell)
    types = [[*EventType].index(event.type) for event in edn_events(path, ReaderState())]
    assert edn_table(path, ReaderState()).pop_all().type.tolist() == types


@SPELLINGS
def test_fields_that_depend_on_the_type_are_read_alike(tmp_path, spell):
    """Those are notes, short reads of transactions, results, and fields like an operation's."""
    events = [
        {"type": "info", "message": "starting"},
        {"process": 0, "type": "invoke", "f": "txn", "value": [["r", "x"]], "start": 1, "end": 2},
        {"process": 0, "type": "ok", "f": "txn", "result": [["r", "x", 1]]},
    ]
    for name, change in (("clean", str), ("other", spell)):
        spelt = [{**event, "type": change(event["type"])} for event in events]
        (tmp_path / f"{name}.json").write_text(json.dumps(spelt))
    assert detect_format(tmp_path / "other.json") is known_formats.JSON
    assert read(tmp_path / "other.json") == read(tmp_path / "clean.json")


def test_info_as_a_type_and_as_a_level_are_told_apart(tmp_path):
    path = tmp_path / "history"
    path.write_text('{:process :nemesis, :type :INFO, :f :start, :value "jepsen"}\n')
    assert detect_format(path) is known_formats.EDN
    path.write_text(
        "17\tINFO\tmain\tStarting\n18\tINFO\tjepsen.core\t5 nodes\n2\tINFO\tread\tnil\n"
    )
    assert [event.process for event in jepsen_log_events(path, ReaderState())] == [2]


def test_an_unknown_type_is_quoted_as_it_is_spelt(tmp_path):
    with pytest.raises(MalformedHistoryError, match=r"unknown event type .*INVOKED"):
        read(write(tmp_path / "history.jsonl", "jsonl", lambda word: f"{word.upper()}D"))


@SPELLINGS
def test_outcomes_of_python_and_parquet_read_alike(tmp_path, spell):
    outcomes = ["ok", "fail", "info"]
    clean = literal_history([op("write", "x", 1, outcome=it) for it in outcomes])
    spelt = literal_history([op("write", "x", 1, outcome=spell(it)) for it in outcomes])
    assert list(spelt) == list(clean)
    frame = clean.frame().assign(outcome=[*map(spell, outcomes)])
    assert list(History.from_frame(frame)) == list(clean)
    pq.write_table(pa.Table.from_pandas(frame), tmp_path / "history.parquet")
    assert read(tmp_path / "history.parquet") == list(clean)
