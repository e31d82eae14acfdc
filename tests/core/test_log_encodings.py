"""Test that a log is read in any encoding, and that no byte of it ends a command."""

import msgspec
import pytest

from splitbrain.analysis.coverage.coverage import RunCoverage
from splitbrain.checkers.every_run.logs import Logs
from splitbrain.core.evidence import Evidence
from splitbrain.core.run import Plan
from splitbrain.engine.store.log_file import log_of, read_log
from splitbrain.engine.store.run_directory import create_run
from splitbrain.util.log_encodings import log_text, without_utf_16

TEXT = "d\u00e9marr\u00e9 sur le port\npanic: cl\u00e9 introuvable\n"
EXIT = "splitbrain: it ended by itself with status 2\n"


@pytest.mark.parametrize("encoding", ["utf-8", "latin-1", "utf-16", "utf-16-le", "utf-16-be"])
def test_the_text_is_the_same_in_every_encoding(encoding):
    data = (TEXT.encode(encoding) + EXIT.encode()) * 2 + TEXT.encode(encoding)
    pieces = data[:-7], data[-7:]
    assert log_text(b"".join(without_utf_16(pieces))) == (TEXT + EXIT) * 2 + TEXT


def test_zeros_that_a_power_cut_left_are_not_utf_16():
    data = b"\0" * 3000 + TEXT.encode()
    assert b"".join(without_utf_16([data])) == data


def test_any_byte_can_be_reported_and_is_stored_as_it_was(tmp_path):
    data = b"caf\xe9 ouvert\npanic: " + bytes(range(128, 256)) + b"\xed\xb3\xbf\n"
    evidence = Evidence(logs=(log_of("n1", "db", data),))
    verdict = Logs().check(evidence)
    assert verdict.anomalies
    encoded = msgspec.json.encode([msgspec.to_builtins(verdict), RunCoverage.of(evidence, ())])
    assert "caf\u00e9 ouvert" in encoded.decode()
    run = create_run(tmp_path, Plan(system="raft", workload="register"))
    run.write_evidence(evidence)
    (file,) = run.path.glob("logs/n1/*")
    assert file.read_bytes() == data
    assert read_log(file, "n1", "db") == evidence.logs[0]
