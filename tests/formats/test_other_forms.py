"""The forms in which people's own tools write a history give the operations of the usual form."""

import json
import re
import zipfile
from pathlib import Path

import openpyxl
import pytest

from splitbrain import judge
from splitbrain.core.errors import MalformedHistoryError, UsageError
from splitbrain.core.fault import Schedule
from splitbrain.formats.read import read_history, read_logs_of_clients
from splitbrain.formats.readers import workbook


def read(folder: Path, name: str, text: str):
    (folder / name).write_text(text)
    return read_history(folder / name)


def lines(*objects) -> str:
    return "".join(json.dumps(item) + "\n" for item in objects)


def brief(imported):
    return [
        (o.process, o.f, o.key, o.argument, o.result, o.outcome.value) for o in imported.history
    ]


def edn(*events: str) -> str:
    """Give each event as `PROCESS TYPE F VALUE`."""
    return "".join(
        "{{:process {}, :type :{}, :f :{}, :value {}}}\n".format(*event.split(maxsplit=3))
        for event in events
    )


WRITE_AND_READ = [(0, "write", "k", "7", None, "ok"), (1, "read", "k", None, "7", "ok")]
PUT = {"client": 0, "op": "put", "key": "k", "value": "7", "call": 1, "return": 2}
GET = {"client": 1, "op": "get", "key": "k", "value": "7", "call": 3, "return": 4}
NESTED = [
    {"ClientId": 0, "Input": {"Op": "Put", "Key": "k", "Value": "7"}, "Call": 1, "Return": 2},
    {
        "ClientId": 1,
        "Input": {"Op": "Get", "Key": "k", "Value": ""},
        "Output": {"Value": "7"},
        "Call": 3,
        "Return": 4,
    },
]


@pytest.mark.parametrize(
    "text",
    [
        lines(PUT, GET),
        lines(GET, PUT),
        lines(PUT | {"result": "ok"}, GET | {"result": "ok"}),
        lines(PUT | {"result": "OK"}, GET),
        lines(PUT | {"result": "OK"}, GET | {"value": None, "result": "7"}),
        lines(PUT, {"type": "info", "phase": "heal"}, GET).replace('"op"', '"status": "ok", "op"'),
        lines(PUT, GET).replace('"op"', '"type"'),
        lines(PUT, GET).replace('"call"', '"startedAt"').replace('"return"', '"end_ms"'),
        json.dumps([PUT, GET], indent=1),
        json.dumps({"seed": 1, "operations": [PUT, GET]}),
        json.dumps(NESTED),
        lines(*NESTED),
    ],
)
def test_an_object_may_be_a_whole_operation(tmp_path, text):
    assert brief(read(tmp_path, "h.json", text)) == WRITE_AND_READ


@pytest.mark.parametrize(
    "change", [{"return": None}, {"error": "timeout"}, {"result": "timeout"}, {"status": "unknown"}]
)
def test_an_operation_without_an_answer_has_an_unknown_outcome(tmp_path, change):
    later = GET | {"client": 0, "output": "7"} | dict.fromkeys(change.keys() & {"status"}, "ok")
    text = lines(PUT | change, later).replace('"output"', '"result"')
    assert [o.outcome.value for o in read(tmp_path, "h.jsonl", text).history] == ["info", "ok"]


def test_events_whose_values_have_a_start_and_an_end_stay_events(tmp_path):
    event = {"process": 0, "type": "invoke", "f": "scan", "value": {"start": 1, "end": 2}}
    assert read(tmp_path, "h.jsonl", lines(event)).format == "jsonl"


@pytest.mark.parametrize(
    "text",
    [
        'call_ns,return_ns,client_id,op,key,value,output\n1,2,0,PUT,k,"""7""",\n3,4,1,GET,k,,"""7"""',
        (
            'process;f;key;value;start_s;end_s\n0,00E+00;SET;k;"""7""";5,0E-01;1,25E+00\n'
            '1.00;Get;k;"""7""";1.5E+00;1.00E+01'
        ),
    ],
)
def test_tables_with_other_names_and_numbers(tmp_path, text):
    assert brief(read(tmp_path, "h.csv", text)) == WRITE_AND_READ


@pytest.mark.parametrize("name", ["h.jsonl", "h.edn", "h.txt", "h.csv"])
def test_processes_with_names_get_unused_numbers(tmp_path, name):
    line = {
        "h.jsonl": '{{"process": {}, "type": "{}", "f": "write", "value": {}}}\n',
        "h.edn": "{{:process {}, :type :{}, :f :write, :value {}}}\n",
        "h.txt": "{}\t:{}\t:write\t{}\n",
        "h.csv": "{},{},write,{}\n",
    }[name]
    names = [":a", "0", ":b"] if name in ("h.edn", "h.txt") else ['"a"', "0", '"b"']
    text = "process,type,f,value\n" if name == "h.csv" else ""
    text += "".join(
        line.format(process, kind, value)
        for value in range(50)
        for kind in ("invoke", "ok")
        for process in names
    )
    imported = read(tmp_path, name, text)
    assert [(o.process, o.session) for o in imported.history] == [(1, 1), (0, 0), (2, 2)] * 50
    assert any(re.search('a" is 1, ":?b" is 2', line) for line in imported.assumptions)


def test_named_processes_of_several_files_are_different(tmp_path):
    for name, operation in (("writer", PUT), ("reader", GET)):
        (tmp_path / name).write_text(lines(operation | {"client": name}))
    imported = read_logs_of_clients([tmp_path / "writer", tmp_path / "reader"], is_certain=False)
    assert brief(imported) == WRITE_AND_READ


@pytest.mark.parametrize(
    "note",
    [
        {"phase": "heal"},
        {"f": "heal", "process": None},
        {"f": "partition", "process": "chaos"},
        {"f": "checkpoint", "process": 0},
    ],
)
def test_info_that_is_part_of_no_operation_is_a_note(tmp_path, note):
    write = {"process": 0, "f": "write", "value": 1}
    events = write | {"type": "invoke"}, note | {"type": "info"}, write | {"type": "ok"}
    imported = read(tmp_path, "h.jsonl", lines(*events))
    assert brief(imported) == [(0, "write", None, 1, None, "ok")]
    assert any(line.startswith("1 event ignored") for line in imported.assumptions)


@pytest.mark.parametrize("f", ["write", "push"])
def test_an_unknown_outcome_without_its_invocation_is_no_note(tmp_path, f):
    with pytest.raises(MalformedHistoryError, match=f"h.edn:2: process 1 completes {f}"):
        read(tmp_path, "h.edn", edn("0 invoke push 1", f"1 info {f} 2"))


@pytest.mark.parametrize("is_generated", [False, True])
def test_json_of_dbcop(tmp_path, is_generated):
    def transaction(f, version, committed=True):
        return {"events": [{f: {"variable": 4, "version": version}}], "committed": committed}

    sessions = [[], [transaction("Write", 1), transaction("Write", 2, False)]]
    sessions.append([transaction("Read", None)])
    whole = {"params": {"id": 0}, "start": "", "end": "", "data": sessions}
    imported = read(tmp_path, "h.json", json.dumps(whole if is_generated else sessions, indent=1))
    assert brief(imported) == [
        (1, "txn", None, [["w", 4, 1]], [["w", 4, 1]], "ok"),
        (1, "txn", None, [["w", 4, 2]], None, "fail"),
        (2, "txn", None, [["r", 4, None]], [["r", 4, None]], "ok"),
    ]
    assert imported.facts["realtime"] is False
    with pytest.raises(MalformedHistoryError, match="invalid history of DBCop"):
        read(tmp_path, "h.json", json.dumps(sessions).replace("Read", "Scan"))


def test_pasted_transactions_are_ordered_by_their_index(tmp_path):
    text = "".join(
        f"{{:type :ok, :f :txn, :value [[:append 1 {index}]], :process 0, :index {index}}}\n"
        for index in (60, 56)
    )
    assert [o.argument[0][2] for o in read(tmp_path, "h.edn", text).history] == [56, 60]


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (["0 invoke dequeue nil"], ["0 invoke dequeue nil"]),
        ([], ["0 invoke drain nil"]),
        ([], []),
    ],
)
def test_dequeues_within_an_open_drain(tmp_path, first, second):
    events = ["0 invoke drain nil", *first, "0 ok dequeue 1", *second, "0 ok dequeue 2"]
    events += ["1 invoke enqueue 3", "1 ok enqueue 3", "0 ok drain :exhausted"]
    history = read(tmp_path, "h.edn", edn(*events)).history
    # The queue may have been empty before 3 was enqueued.
    assert [(o.f, o.result) for o in history] == [
        ("dequeue", 1),
        ("dequeue", 2),
        ("drain", []),
        ("enqueue", None),
    ]


def book(folder: Path, *sheets: list[list[object]]) -> Path:
    made = openpyxl.Workbook()
    made.active.append(["a cover"])
    for rows in sheets:
        sheet = made.create_sheet()
        for row in rows:
            sheet.append(row)
    made.save(folder / "h.xlsx")
    return folder / "h.xlsx"


def rewritten(path: Path, old: bytes, new: bytes) -> Path:
    with zipfile.ZipFile(path) as packed:
        parts = {name: packed.read(name) for name in packed.namelist()}
    assert old in parts["xl/worksheets/sheet2.xml"]
    with zipfile.ZipFile(path, "w") as packed:
        for name, content in parts.items():
            packed.writestr(name, content.replace(old, new))
    return path


TABLE = [["process", "f", "value", "start", "end"], [7, "write", 7, 1, 2]]


def test_the_first_sheet_with_a_history_is_read(tmp_path):
    imported = read_history(rewritten(book(tmp_path, TABLE, TABLE), b">7<", b">7.0<"))
    assert repr(brief(imported)) == repr([(7, "write", None, 7, None, "ok")])
    assert 'only the sheet "Sheet1" is read, not "Sheet2"' in imported.assumptions


@pytest.mark.parametrize(("old", "new"), [(b">7<", b">seven<"), (b"</sheetData>", b"")])
def test_a_damaged_sheet_is_refused(tmp_path, old, new):
    with pytest.raises(MalformedHistoryError, match=r"h\.xlsx: the Excel workbook cannot be read"):
        read_history(rewritten(book(tmp_path, TABLE), old, new))


def test_a_workbook_is_refused_by_its_unpacked_size(tmp_path, monkeypatch):
    monkeypatch.setattr(workbook, "UNPACKED_LIMIT_BYTES", 1000)
    with pytest.raises(MalformedHistoryError, match="bytes when unpacked, over the limit of 1000"):
        read_history(book(tmp_path, TABLE))


@pytest.mark.parametrize("names", [('"0"', '"1"'), ("0", "1"), (":a", ":b"), ('"~1"', '"true"')])
@pytest.mark.parametrize(("after", "status"), [((3, 7), "valid"), ((5, 5), "invalid")])
def test_keys_of_balances_name_the_accounts_of_transfers(tmp_path, names, after, status):
    one, other = names
    transfer = f"transfer {{:from {one}, :to {other}, :amount 2}}"
    (tmp_path / "h.edn").write_text(
        edn(
            *("0 invoke read nil", f"0 ok read {{{one} 5, {other} 5}}"),
            *(f"0 invoke {transfer}", f"0 ok {transfer}"),
            *("0 invoke read nil", f"0 ok read {{{one} {after[0]}, {other} {after[1]}}}"),
        )
    )
    verdict = judge(read_history(tmp_path / "h.edn").history, "bank")
    assert (verdict.status.value, verdict.reasons) == (status, ())


def test_numbers_of_a_schedule_may_be_texts():
    def schedule(number):
        fault = {"id": "1", "kind": "kill", "start": {"at_s": number(1.5)}, "duration_s": number(2)}
        return Schedule.from_value({"version": number(1), "faults": [fault]})

    assert schedule(str) == schedule(lambda number: number)
    with pytest.raises(UsageError, match="at_s must be"):
        schedule(lambda number: str(number).replace("1.5", "-1.5"))
