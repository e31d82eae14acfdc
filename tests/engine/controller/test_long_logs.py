"""Logs that are too long for memory are stored and searched as a whole."""

import pickle
import random
from dataclasses import replace

import pytest
from scaling import scaled

from splitbrain.analysis.coverage.goals import Goal, reached
from splitbrain.checkers.every_run import log_search
from splitbrain.checkers.every_run.logs import Logs
from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.store import log_file
from splitbrain.engine.store.run_directory import create_run

LINES = (
    *["all is well", "caf\u00e9 \udcff\r", ""] * 5,
    "panic: boom",
    "Traceback (most recent call last):",
    '  File "a.py", line 1',
    "BrokenPipeError: gone",
    "Exception occurred during processing of request from a client",
    "but it is harmless",
)


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.setattr(log_file, "TEXT_LIMIT_BYTES", 200)
    monkeypatch.setattr(log_file, "PIECE_BYTES", 50)
    return create_run(tmp_path, Plan(system="raft", workload="register"))


@pytest.mark.thorough
def test_pieces_give_the_verdict_of_the_whole_text(run, monkeypatch):
    monkeypatch.setattr(log_search, "TRACEBACK_LINES", 6)
    checker = Logs(ordinary=[r"boom\n(.*\n)*but it is harmless"])
    for seed in range(scaled(200)):
        text = "\n".join(random.Random(seed).choices(LINES, k=100))
        stored = run.keep_log("n1", "db", [text.encode(errors="surrogateescape")])
        text = text.replace("\udcff", "\xff")  # a byte that is not UTF-8 counts as Latin-1
        assert "".join(stored.pieces()) == text
        assert text.endswith(stored.text)
        assert stored.truncated
        assert not stored.is_cut
        plain = Log(node="n1", daemon="db", text=text)
        by_letter = replace(plain, whole=tuple(text))
        expected = checker.check(Evidence(logs=(plain,)))
        assert checker.check(Evidence(logs=(stored,))) == expected
        assert checker.check(Evidence(logs=(by_letter,))) == expected


def test_the_middle_of_a_long_log_is_kept_wherever_it_goes(run, tmp_path):
    quiet = b"all is well\n" * 100
    stored = run.keep_log("n1", "db", [quiet, b"panic: boom\n", quiet])
    evidence = pickle.loads(pickle.dumps(Evidence(logs=(stored,))))
    other = create_run(tmp_path, Plan(system="raft", workload="register"))
    other.write_evidence(evidence)
    assert (other.path / "logs/n1/db.log").read_bytes() == quiet + b"panic: boom\n" + quiet
    assert reached([Goal.read("boom")], evidence) == ("boom",)
    verdict = Logs().check(evidence)
    assert verdict.status is Status.INVALID
    assert "in line 101 " in verdict.anomalies[0].explanation
