"""`splitbrain list` takes options, parameters and known findings from the code."""

import json
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.cli.main import run_command

OWN = '''
from __future__ import annotations
from dataclasses import dataclass
from splitbrain import System

@dataclass
class Shop(System):
    region: NotImported
    seed: int = 0
    pool: int = 4
    """How many [bold]connections a node keeps."""
'''


def test_options_of_an_own_system(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "shop.py").write_text(OWN)
    assert run_command(["list", "options", "--system", str(tmp_path / "shop.py")]) == 0
    assert " ".join(capsys.readouterr().out.split()) == (
        "options region [required] pool How many [bold]connections a node keeps. [default: 4]"
    )


@pytest.mark.parametrize("system", ["raft", "store", "actors", "maelstrom"])
def test_listed_defaults_are_accepted(system: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command(["list", "options", "--system", system, "--json"]) == 0
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert len(rows) > 5
    catalog.system(system, {row["name"]: json.loads(row["default"]) for row in rows}, seed=0)


def test_parameters_have_their_choices(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command(["list", "parameters", "--workload", "register", "--json"]) == 0
    rows = {row["name"]: row for row in map(json.loads, capsys.readouterr().out.splitlines())}
    assert rows["consistency"]["default"] == '"linearizable"'
    assert "`sequential`" in rows["consistency"]["summary"]


def test_findings_of_one_system(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command(["list", "findings", "--system", "etcd", "--json"]) == 0
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert {row["name"].partition("-")[0] for row in rows} == {"etcd"}
    assert all(row["source"] for row in rows)


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("options", "needs --system NAME"),
        ("parameters --system etcd", "needs --workload NAME"),
        ("runs --workload set", "does not take --workload"),
        ("findings --system ectd", "there is no system 'ectd'"),
    ],
)
def test_wrong_flags(words: str, error: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command(["list", *words.split()]) == 254
    assert error in capsys.readouterr().err
