"""Files that were cut, or are far too long or deep, end in a verdict or in one line."""

import json
import shutil
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.engine.store.trace_file import read_trace, write_trace

STORED = Path(__file__).parents[1] / "releases" / "7b69181" / "runs" / "valid"
DEEP = "[" * 5000 + "]" * 5000


@pytest.mark.thorough
def test_a_trace_cut_anywhere_keeps_its_whole_records(tmp_path, monkeypatch):
    monkeypatch.setattr("splitbrain.engine.store.trace_file.BLOCK_BYTES", 40)
    path, records = tmp_path / "n1.jsonl", [{"event": "é", "n": {"a": n}} for n in range(5)]
    with path.open("wb") as file:
        write_trace(file, "n1", records)
    whole = path.read_bytes()
    for size in range(len(whole)):
        path.write_bytes(whole[:size])
        trace = read_trace(path)
        lines = whole[: size + 1].count(b"\n")
        assert (trace.node, [*trace.records]) == ("n1", records[: max(0, lines - 1)])
        assert bool(trace.gaps) == (b"\n" not in whole[max(0, size - 1) : size + 1])


@pytest.mark.thorough
def test_a_run_with_a_cut_trace_is_unknown_and_its_history_is_judged(tmp_path, capsys):
    run = Path(shutil.copytree(STORED, tmp_path / "run"))
    trace = run / "traces" / "n1.jsonl"
    trace.write_bytes(trace.read_bytes()[:-10])
    assert run_command(["check", str(run), "--json"]) == 2
    assert json.loads(capsys.readouterr().out)["checkers"]["linearizable"]["verdict"] == "valid"
    assert run_command(["show", str(run)]) == 0
    assert run_command(["export", str(run), "--to", str(tmp_path / "history.jsonl")]) == 0


TOO_DEEP = "--option: a value is nested deeper than 64"
"""The message where Python can parse the value, as 3.13 does."""


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("--cluster deep.toml", "deep.toml is not TOML"),
        ("--cluster long.toml", "long.toml cannot be read: it has more than 4 MB"),
        ("--cluster long.yaml", "long.yaml: it has more than 4 MB"),
        (f"--cluster sim --option x={DEEP}", ("--option: it is nested too deep", TOO_DEEP)),
        ("--cluster sim --schedule many.json", "at most 10,000 faults, not 10,001"),
    ],
    ids=lambda text: str(text)[:24],
)
def test_oversized_input_is_refused_in_one_line(tmp_path, monkeypatch, capsys, words, said):
    monkeypatch.chdir(tmp_path)
    Path("deep.toml").write_text(f"x = {DEEP}")
    Path("many.json").write_text(json.dumps({"version": 1, "faults": [{}] * 10_001}))
    for name in ("long.toml", "long.yaml"):
        with Path(name).open("wb") as file:
            file.truncate(5 * 2**30)
    assert run_command(["run", *words.split()]) == 254
    error = capsys.readouterr().err
    assert any(text in error for text in ((said,) if isinstance(said, str) else said))
    assert len(error) < 200
