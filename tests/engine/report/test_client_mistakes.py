"""A mistake in a user's client or checker can be located from the report alone."""

from contextlib import closing
from dataclasses import replace

import msgspec
import pytest

from splitbrain import Checker, ConnectedClient, Evidence, Ok, judge, op
from splitbrain.cli.main import run_command
from splitbrain.core.effects import Effect
from splitbrain.core.history import History
from splitbrain.core.literal_history import literal_history
from splitbrain.core.meanings import FUNCTIONS
from splitbrain.core.rules import Rule
from splitbrain.engine.controller.clients import completion
from splitbrain.engine.controller.clients.interpreter import Interpreter
from splitbrain.engine.report.headline import traceback_notes
from splitbrain.engine.report.next_steps import changes_to_try
from splitbrain.engine.report.terminal.brief import brief_run
from splitbrain.engine.store.journal_file import MemoryJournal
from splitbrain.engine.verdicts.warnings import list_warnings
from splitbrain.generators import once

SHORT = {"cluster": "sim", "nodes": 1, "time_limit": 2, "rate": 20, "seed": 1, "nemesis": "none"}


def report_of(result):
    return " ".join(brief_run(result, 300).split())


@pytest.mark.parametrize(
    ("value", "advice"), [({1}, "sorted(value)"), ([b"1"], "value.decode()"), (1j, "or a dict")]
)
def test_a_reply_that_is_not_json_names_its_method(value, advice, monkeypatch):
    class Client(ConnectedClient):
        def connect(self, timeout_s):
            return object()

        def read(self, connection, key, argument):
            return Ok(value)

    errors, unknown = [], completion.make_unknown_record
    monkeypatch.setattr(
        completion, "make_unknown_record", lambda *it: errors.append(it[1]) or unknown(*it)
    )
    workers = Interpreter(
        journal=MemoryJournal(), nodes=["a"], client_factory=Client, concurrency=1
    )
    with closing(workers):
        workers.run(once("read", 1))
    line = Client.read.__code__.co_firstlineno
    assert errors[0].endswith(f"{advice} (test_client_mistakes.py, line {line})")


@pytest.mark.thorough
def test_an_invalid_reply_is_reported_once(splitbrain, monkeypatch):
    def with_sets(index, reply, now_ns, texts, asked):
        reply = Ok({1}) if asked[0] == "read" else reply
        return completion.encode_completion(index, reply, now_ns, None, asked)

    monkeypatch.setattr(
        "splitbrain.engine.controller.clients.virtual_interpreter.encode_completion", with_sets
    )
    run = splitbrain.run(**SHORT)
    report = report_of(run.result)
    assert "returned an invalid reply" in run.explanation.splitlines()[0]
    assert "read operations returned an invalid reply: the type set is not JSON" in report
    assert report.count("is not JSON") == report.count("help ") == 1
    for misleading in ("--nemesis", "--workload", "ever read", "healing", "final phase"):
        assert misleading not in report


@pytest.mark.thorough
def test_an_exception_is_reported_once(splitbrain, monkeypatch):
    def ask(*_):
        raise KeyError("valeu")

    monkeypatch.setattr("splitbrain.cluster.sim.simulator.Simulator.ask", ask)
    report = report_of(splitbrain.run(**SHORT).result)
    assert report.count("KeyError") == report.count("tracebacks.txt") == 1


@pytest.mark.parametrize(
    ("operations", "warns"),
    [
        ([op("cas", result=True), op("cas", result=False)], True),
        ([op("cas", result=False), op("cas", applied=False)], False),
        ([op(f, result=False) for f in ("transfer", "delete", "remove", "dequeue")], False),
        ([op("cas", argument=[False, True], result=False)], False),
        ([op("acquire", result=False)], True),
        ([op("cas", result=0), op("read", result=False), op("own", result=False)], False),
    ],
)
def test_false_instead_of_a_refusal(operations, warns):
    warnings = list_warnings(Evidence(history=literal_history(operations)))
    assert any("return Ok(applied=False)" in text for text in warnings) == warns


class Crashes(Checker):
    def check(self, evidence):
        return 1 / 0


@pytest.mark.thorough
def test_the_traceback_of_a_checker(splitbrain):
    result = splitbrain.run(**SHORT, checker=Crashes).result
    assert "return 1 / 0" in (result.path / "run.log").read_text()
    assert "run.log has its traceback" in report_of(result)
    for given in (result.path, [op("read")]):
        with pytest.raises(ZeroDivisionError):
            judge(given, Crashes)
    for given in (result.evidence, result.evidence.history):
        assert judge(given, Crashes).status == "unknown"
    (result.path / "run.log").write_text("")
    assert "run.log" not in report_of(result)


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("debug", [True, False])
def test_debugging_expects_no_overlaps(debug, tmp_path, capsys):
    command = "run --cluster sim --nodes 1 --time-limit 1 --rate 30 --nemesis none --seed 1"
    one_client = "--debug" if debug else "--concurrency=1"
    assert run_command([*command.split(), f"--store={tmp_path}", one_client]) == 0
    assert ("overlapped" in capsys.readouterr().out) != debug


@pytest.mark.thorough
def test_advice_and_notes_depend_on_faults(splitbrain):
    result = splitbrain.run(**SHORT | {"nemesis": "kill", "time_limit": 4}).result
    (result.path / "tracebacks.txt").touch()
    rows = [*result.evidence.history]
    hit = next(row for row in rows if row.error and row.invoke_index > result.evidence.faults[0][0])
    kind = {"f": "read", "name": "Lost", "location": None, "is_expected": False}
    for raising, expected in ((hit, "normal during faults"), (rows[0], "read raised Lost")):
        history = History.of([replace(raising, error="Lost: no")])
        evidence = replace(result.evidence, history=history, facts={"client_exceptions": [kind]})
        assert expected in traceback_notes(replace(result, evidence=evidence))[0]

    timeouts = {"client_exceptions": [kind | {"name": "OperationTimeoutError"}]}
    killed = replace(result.evidence, facts=timeouts)
    cancel = {"kind": "cancel", "effects": {Effect.BREAKS_REQUESTS: ("n1",)}}
    cancels = tuple((at, msgspec.structs.replace(it, **cancel)) for at, it in killed.faults)
    assert traceback_notes(replace(result, evidence=killed))
    assert not traceback_notes(replace(result, evidence=replace(killed, faults=cancels)))

    failing = replace(result, rules=(Rule.FAILING_OPERATION.record("no cas ever succeeded"),))
    assert "--nemesis none" in changes_to_try(failing)[0]
    calm = replace(failing, evidence=replace(result.evidence, faults=()))
    assert "--nemesis none" not in changes_to_try(calm)[0]


@pytest.mark.parametrize("may_be_refused", [True, False])
def test_false_from_a_users_operation_warns_if_it_may_be_refused(may_be_refused):
    book = {"name": "book", "writes": True, "may_be_refused": may_be_refused}
    history = literal_history([op("book", result=False)])
    evidence = Evidence(history=history, facts={FUNCTIONS: [book]})
    assert any("Ok(applied=False)" in text for text in list_warnings(evidence)) == may_be_refused
