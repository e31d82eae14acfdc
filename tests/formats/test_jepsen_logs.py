"""Logs of Jepsen as its versions write them, from 2014 on, and as people copy them."""

import pytest

from splitbrain.core.errors import MalformedHistoryError, UsageError
from splitbrain.core.operation import Outcome
from splitbrain.formats import recognize
from splitbrain.formats.read import read_history

OPERATIONS = (
    "0\t:invoke\t:write\t4",
    "0\t:ok\t:write\t4",
    ":nemesis\t:info\t:start\t#object[some.Thing 0x1f]",
    "3\t:invoke\t:read\tnil",
    "3\t:ok\t:read\t4",
)
HEADS = {
    "2014": "INFO  jepsen.util - ",
    "2016": "2016-01-05 18:11:47 INFO  jepsen.util:126 - ",
    "logback": "18:11:47.123 [jepsen worker 0] INFO  jepsen.util - ",
    "terminal": "INFO [2021-02-23 10:30:56,288] jepsen worker 0 - jepsen.util ",
    "file": "2024-03-01 10:00:01,000{GMT}\tINFO\t[jepsen worker 0] jepsen.util: ",
    "0.3.12": "2026-03-01 10:00:01,000{GMT}\tINFO\t[jepsen worker nemesis] jepsen.print: ",
    "coloured": "\x1b[32mINFO\x1b[0m [2021-02-23 10:30:56,288] jepsen worker 0 - jepsen.util ",
    "history.txt": "",
}
MAP = 'INFO [2021-02-23 10:30:55,100] main - jepsen.core Running test:\n{:name "x",\n :nodes []}\n'
TRACE = "java.net.ConnectException: refused\n\tat a.b.C.d(C.java:7)\n :type :ok,\n"


def read(tmp_path, text, name="jepsen.log"):
    path = tmp_path / name
    path.write_text(text)
    return read_history(path)


def told(imported):
    return [(o.process, o.f, o.outcome.value, o.argument, o.result) for o in imported.history]


@pytest.mark.parametrize("head", HEADS)
@pytest.mark.parametrize("tab", ["\t", "  "])
@pytest.mark.parametrize(("before", "between"), [("", ""), (MAP, TRACE)])
def test_every_version_is_read(tmp_path, head, tab, before, between):
    lines = [HEADS[head] + line.replace("\t", tab) + "\n" for line in OPERATIONS]
    imported = read(tmp_path, before + between.join(lines))
    assert imported.format == "jepsen-log"
    assert told(imported) == [(0, "write", "ok", 4, None), (3, "read", "ok", None, 4)]
    assert "1 event of the nemesis ignored" in imported.assumptions


def test_a_long_setup_and_a_map_of_the_test_may_come_first(tmp_path):
    setup = "Reflection warning, core.clj:7\n" * (recognize._LINES_LOOKED_AT + 5)
    lines = "\n".join(HEADS["file"] + line for line in OPERATIONS)
    assert len(read(tmp_path, setup + '{:name "x"}\n' + lines).history) == 2


def test_lines_of_a_log_in_a_file_named_edn(tmp_path):
    imported = read(tmp_path, "\n".join(OPERATIONS), "history.edn")
    assert (imported.format, len(imported.history)) == ("jepsen-log", 2)


@pytest.mark.parametrize("tab", ["\t", "  "])
def test_an_error_may_hold_tabs_and_go_on_on_other_lines(tmp_path, tab):
    error = "FATAL:\tserver\tclosed\nthe connection [at 12:00\nINFO  jepsen.core - tearing down"
    text = f"0{tab}:invoke{tab}:write{tab}1\n0{tab}:info{tab}:write{tab}1{tab}{error}\n"
    (write,) = read(tmp_path, text).history
    assert (write.outcome, write.argument) == (Outcome.INFO, 1)
    assert write.error == "FATAL:\tserver\tclosed"


def test_values_are_those_of_the_same_history_in_edn(tmp_path):
    rows = [
        ("txn", "[[:append 8 1] [:r 8 nil]]", "[[:append 8 1] [:r 8 [1]]]"),
        ("txn", "[[:w :x 1] [:r :y nil]]", "[[:w :x 1] [:r :y nil]]"),
    ]
    transfers = [("transfer", "{:from 2, :to 0, :amount 5}", "{:from 2, :to 0, :amount 5}")]
    for number, part in enumerate((rows, transfers)):
        log, edn = [], []
        for f, asked, answered in part:
            for kind, value in (("invoke", asked), ("ok", answered)):
                log.append(f"1\t:{kind}\t:{f}\t{value}")
                edn.append(f"{{:process 1, :type :{kind}, :f :{f}, :value {value}}}")
        from_log = read(tmp_path, "\n".join(log), f"{number}.txt")
        from_edn = read(tmp_path, "\n".join(edn), f"{number}.edn")
        assert list(from_log.history) == list(from_edn.history)
        assert (from_log.history[0].argument or [["no"]]) != [[":append", 8, 1], [":r", 8, None]]


def test_many_lines_are_the_same_as_each_alone(tmp_path, monkeypatch):
    rows = []
    for number in range(600):
        asked = f"[[:append {number % 7} {number}] [:r 3 nil]]"
        listed = " ".join(map(str, range(number % 5)))
        rows.append(f"{number % 4}\t:invoke\t:txn\t{asked}")
        answered = asked.replace("nil", f"[{listed}]")
        if number % 50:
            rows.append(f"{number % 4}\t:ok\t:txn\t{answered}")
        else:
            rows.append(f"{number % 4}\t:fail\t:txn\t{asked}\ttook {number} ms\tand a tab")
    text = "\n".join(HEADS["file"] + row for row in rows)
    quick = read(tmp_path, text)
    monkeypatch.setattr("splitbrain.formats.readers.jepsen_log.jepsen_log_table", lambda *_: None)
    assert list(read(tmp_path, text).history) == list(quick.history)


def test_a_torn_operation_is_refused_by_its_line(tmp_path):
    lines = [*OPERATIONS[:2], "some other text", "0\t:invoke\t:read"]
    with pytest.raises(MalformedHistoryError, match=r"jepsen.log:4: an operation has process"):
        read(tmp_path, "\n".join(HEADS["file"] + line for line in lines))


def test_prose_with_a_map_is_no_history(tmp_path):
    with pytest.raises(UsageError, match="has no known history format"):
        read(tmp_path, "Dear reader,\n{:name 1}\n 5 times\n", "letter.txt")
