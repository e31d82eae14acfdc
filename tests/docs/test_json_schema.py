"""The published JSON Schema holds for real output, and names every field of it."""

import contextlib
import io
import json
from dataclasses import replace
from pathlib import Path

import pytest
from jsonschema import Draft202012Validator, ValidationError

from splitbrain.cli.main import run_command
from splitbrain.core.run import MatchedFinding
from splitbrain.engine.report.exports.as_json import result_as_json
from splitbrain.formats.checking.check import show_path

REFERENCE = Path(__file__).parents[2] / "docs" / "reference"
SCHEMA = json.loads((REFERENCE / "json-output.schema.json").read_text())


def closed(schema):
    """Return the schema without room for further fields, so that a new one must be added to it."""
    if not isinstance(schema, dict):
        return schema
    inner = {name: closed(item) for name, item in schema.items()}
    return {"additionalProperties": False, **inner} if "properties" in schema else inner


def validate(value: dict, kind: str = "result") -> None:
    Draft202012Validator({**closed(SCHEMA), "$ref": f"#/$defs/{kind}"}).validate(value)


def output(*words: object, kind: str = "result") -> list[dict]:
    """Return the lines that a command prints, each validated."""
    text = io.StringIO()
    with contextlib.redirect_stdout(text):
        run_command([*map(str, words), "--json"])
    lines = [json.loads(line) for line in text.getvalue().splitlines()]
    assert lines
    for line in lines:
        validate(line, kind)
    return lines


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("store")


@pytest.fixture(scope="module")
def failed(store: Path) -> dict:
    words = ("--cluster", "sim", "--bug", "stale-read", "--seed", 3, "--repetitions", 1)
    return output("run", *words, "--store", store)[0]


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_the_schema_is_one_and_refuses_wrong_output(failed: dict) -> None:
    Draft202012Validator.check_schema(SCHEMA)
    Draft202012Validator(SCHEMA).validate({**failed, "of_a_later_release": 1})
    for wrong in ({"verdict": "fine"}, {"seed": "3"}, {"checkers": {"a": {}}}, {"unlisted": 1}):
        with pytest.raises(ValidationError):
            validate(failed | wrong)


@pytest.mark.thorough
def test_runs_and_histories(failed: dict, tmp_path: Path) -> None:
    assert failed["repetitions"]
    assert output("show", failed["path"])[0]["verdict"] == "invalid"
    assert output("check", failed["path"], "--minimize")[0]["minimal"]
    assert output("check", tmp_path / "missing.edn")[0]["error"]
    txns = [[["r", 1, []], ["append", 2, 1]], [["r", 2, []], ["append", 1, 1]]]
    txns.append([["r", 1, [1]], ["r", 2, [1]]])
    events = [
        {"process": process, "type": kind, "f": "txn", "value": txn}
        for kind in ("invoke", "ok")
        for process, txn in enumerate(txns)
    ]
    history = tmp_path / "skew.jsonl"
    history.write_text("".join(f"{json.dumps(event)}\n" for event in events))
    assert output("check", history)[0]["checkers"]["list-append"]["anomalies"][0]["cycle"]


@pytest.mark.thorough
def test_fields_that_only_real_hosts_and_accidents_give(failed: dict) -> None:
    result = show_path(Path(failed["path"]))
    facts = {**result.evidence.facts, "system_version": "1.0", "ready_s": {"n1": 0.5}}
    finding = MatchedFinding(
        name="a", failures=("b: c",), claim="d", source="e", avoided=None, repaired_in=("2.0",)
    )
    result = replace(
        result,
        evidence=replace(result.evidence, facts=facts),
        known_findings=(finding,),
        failure="the disk is full",
        interrupted=True,
        warnings=("a log is cut",),
        notes=("times are guessed",),
    )
    value = result_as_json(result)
    assert {"version", "ready_s", "known_findings", "failure", "interrupted"} <= set(value)
    validate(json.loads(json.dumps(value)))


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_lists(failed: dict, store: Path) -> None:
    output("list", "runs", "--store", store, kind="listed_run")
    output("list", "workloads", kind="listed_name")
    output("list", "bugs", kind="listed_name")


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_shrinking(failed: dict, store: Path) -> None:
    assert output("shrink", failed["path"], "--time-limit", 1, "--store", store)[0]["shrunk"]


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_a_hunt(store: Path) -> None:
    words = ("--cluster", "sim", "--option", 'bugs=["stale-read"]', "--workers", 1)
    assert output("hunt", *words, "--for", 2, "--fail-fast", "--store", store, kind="hunt")[0][
        "runs"
    ]


@pytest.mark.thorough
def test_the_doctor() -> None:
    output("doctor", kind="doctor")
