"""Checkers for an imported history are chosen by its operations, and the choice is reported."""

import json
from pathlib import Path

import pytest

from splitbrain.core.value import Value
from splitbrain.core.verdict import Status
from splitbrain.formats.checking.check import CheckOptions, check_path

Step = tuple[str, Value, Value]

CASES: list[tuple[str, list[Step]]] = [
    ("linearizable", [("write", 1, 1), ("read", None, 1)]),
    ("counter", [("increment", None, None), ("read", None, 1)]),
    ("counter", [("add", 2, 2), ("read", None, 2)]),
    ("counter", [("add", 1, 1), ("add", 1, 1)]),
    ("set", [("add", 1, 1), ("read", None, [1])]),
    ("set", [("add", 1, 1), ("add", 2, 2)]),
    ("bank", [("read", None, {"a": 1}), ("read", None, {"a": 1})]),
    ("bank", [("transfer", {"from": "a", "to": "b", "amount": 1}, None), ("read", None, {"a": 1})]),
    ("unique-ids", [("generate", None, 1), ("generate", None, 2)]),
    ("monotonic", [("inc", "a", {"a": 1}), ("read", None, {"a": 1, "b": 0})]),
    ("long-fork", [("write", [["w", 0, 1]], None), ("read", [["r", 0, None]], [["r", 0, 1]])]),
    ("set", [("add", 1, 1), ("remove", 1, 1), ("read", None, [])]),
    ("set", [("broadcast", 1, 1), ("read", None, []), ("read", None, [1])]),
    (
        "log",
        [
            ("txn", [["send", 1, 2]], [["send", 1, [0, 2]]]),
            ("txn", [["poll"]], [["poll", {"1": [[0, 2]]}]]),
        ],
    ),
    ("stream", [("publish", 1, 1), ("fetch", None, [1])]),
    ("stream", [("publish", 1, 1), ("next-message", None, 1)]),
    ("counter", [("add", 0.5, 0.5), ("read", None, 0.5)]),
    ("set", [("add", [["x", 1, 2]], None), ("read", None, [[["x", 1, 2]]])]),
    ("queue", [("enqueue", [["x", 1, 2]], None), ("dequeue", None, [["x", 1, 2]])]),
    ("echo", [("echo", "hi", {"echo": "hi", "type": "echo_ok"})]),
    ("comments", [("write", 1, 1), ("write", 2, 2), ("read", None, [1, 2])]),
    ("linearizable", [("write", [1], [1]), ("read", None, [1])]),
    ("g2", [("insert", [1, [7, None]], None), ("insert", [2, [None, 8]], None)]),
    ("delivery", [("subscribe", None, None), ("publish", 1, None), ("deliver", 1, None)]),
]


@pytest.mark.parametrize(("checker", "steps"), CASES)
def test_the_operations_choose_the_checker(checker: str, steps: list[Step], tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"
    events = []
    for f, argument, result in steps:
        events.append({"process": 0, "type": "invoke", "f": f, "value": argument})
        events.append({"process": 0, "type": "ok", "f": f, "value": result})
    path.write_text("".join(f"{json.dumps(event)}\n" for event in events))
    result = check_path(path, CheckOptions())
    assert list(result.verdicts) == [checker]
    is_observed = {f for f, _, _ in steps} != {"add"}
    assert result.status is (Status.VALID if is_observed else Status.UNKNOWN)
    assert result.notes[0].startswith(f"judged by {checker}: these are ")


ODD: list[tuple[str, str, list[Step]]] = [
    ("g2", "G2", [("insert", 5, None)]
        + [("insert", [1, ids], None) for ids in ([7, None], [None, 8])]),
    ("counter", "out-of-bounds", [("read", None, "?"), ("add", 2, 2), ("read", None, 1)]),
    ("set", "stale-read", [("read", None, 7), ("add", 2, 2), ("read", None, []),
        ("read", None, [2])]),
    ("bank", "wrong-total", [("read", None, "?"), ("read", None, {"a": 1}),
        ("read", None, {"a": 1}), ("read", None, {"a": 2})]),
    ("comments", "causal-reverse", [("read", None, "?"), ("write", 1, 1), ("write", 2, 2),
        ("read", None, [1, 2]), ("read", None, [2])]),
]  # fmt: skip
"""Histories that begin with an odd value, and the anomaly that another key has."""


@pytest.mark.parametrize(("checker", "anomaly", "steps"), ODD)
def test_an_odd_value_does_not_choose_another_checker(
    checker: str, anomaly: str, steps: list[Step], tmp_path: Path
) -> None:
    path = tmp_path / "history.jsonl"
    path.write_text("".join(
        json.dumps({"process": 0, "type": kind, "f": f, "key": min(at, 1), "value": value}) + "\n"
        for at, (f, argument, result) in enumerate(steps)
        for kind, value in (("invoke", argument), ("ok", result))
    ))  # fmt: skip
    ((name, verdict),) = check_path(path, CheckOptions()).verdicts.items()
    assert name == checker
    assert verdict.status is Status.UNKNOWN
    assert "(event 1)" in verdict.reasons[0]
    assert f"--checker {checker}" in verdict.reasons[1]
    verdict = check_path(path, CheckOptions(checkers=(checker,))).verdicts[checker]
    assert all(item.operations[0].invoke_index > 1 for item in verdict.anomalies)
    assert anomaly in {item.name for item in verdict.anomalies}


def test_a_long_fork_shows_whatever_keys_held_at_first(tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"
    steps: list[Step] = [("write", [["w", key, 1]], None) for key in (0, 1)]
    for seen in ([1, 0], [0, 1]):
        result: Value = [["r", key, value] for key, value in enumerate(seen)]
        steps.append(("read", [["r", 0, None], ["r", 1, None]], result))
    path.write_text("".join(
        json.dumps({"process": 0, "type": kind, "f": f, "value": value}) + "\n"
        for f, argument, result in steps
        for kind, value in (("invoke", argument), ("ok", result))
    ))  # fmt: skip
    (found,) = check_path(path, CheckOptions(facts={"initial": 0})).verdicts.values()
    assert [anomaly.name for anomaly in found.anomalies] == ["long-fork"]
    (found,) = check_path(path, CheckOptions()).verdicts.values()
    assert found.status is Status.UNKNOWN
    assert "no successful write" in found.reasons[0]


def test_a_header_says_only_what_there_is_to_say(tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"
    events = [
        {"process": process, "type": kind, "f": f, "key": "a", "value": value}
        for process, f, value in ((0, "subscribe", None), (1, "publish", 1))
        for kind in ("invoke", "ok")
    ]
    lines = [json.dumps(event) for event in events]
    path.write_text("\n".join(lines))
    assert check_path(path, CheckOptions()).status is Status.UNKNOWN
    path.write_text("\n".join(['{"splitbrain":1,"facts":{"settled":true}}', *lines]))
    found = check_path(path, CheckOptions()).verdicts["delivery"]
    assert [anomaly.name for anomaly in found.anomalies] == ["lost-message"]


def test_reads_that_are_marked_as_final_are_those_that_count(tmp_path: Path) -> None:
    steps = [("add", 1, ""), ("add", 1, ""), ("read", 1, ""), ("read", 2, " :final? true,")]
    lines = [
        f"{{:process 0, :type :{kind}, :f :{f},{mark} :value {value}}}"
        for f, value, mark in steps
        for kind in ("invoke", "ok")
    ]
    path = tmp_path / "history.edn"
    path.write_text("\n".join(lines))
    result = check_path(path, CheckOptions())
    assert result.status is Status.VALID
    assert result.notes[0] == "judged by counter: these are counts"
    assert result.notes[-1].startswith("reads are marked as final")
    path.write_text("\n".join(lines).replace(":value 2", ":value 1"))
    assert check_path(path, CheckOptions()).status is Status.INVALID
    path.write_text("\n".join(lines).replace(":final? true,", ""))
    assert check_path(path, CheckOptions()).status is Status.INVALID


def test_operations_that_no_checker_knows_are_named(tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"
    for known, unknown in (("add", "flush"), ("enqueue", "purge"), ("acquire", "steal")):
        events = [
            {"process": 0, "type": kind, "f": f, "value": 1}
            for f in (known, unknown)
            for kind in ("invoke", "ok")
        ]
        path.write_text("\n".join(map(json.dumps, events)))
        (verdict,) = check_path(path, CheckOptions()).verdicts.values()
        assert verdict.status is Status.UNKNOWN
        assert verdict.reasons[0].endswith(f"not {unknown}")
