"""Jepsen's histories of data types get the verdicts that are known of them, by the file alone."""

from pathlib import Path

import pytest
from public_histories import DATA, MISSING

from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import from_history
from splitbrain.core.verdict import Status
from splitbrain.formats.checking.check import CheckOptions, check_path, judge
from splitbrain.formats.export import write_history
from splitbrain.formats.read import read_history

KNOWN = {
    "bank.edn": ("bank", []),
    "bank-negative-balances.json": ("bank", ["overdrawn", "out-of-bounds"]),
    "set.edn": ("set", []),
    "counter.edn": ("counter", []),
    "long-fork.edn": ("long-fork", ["long-fork"]),
}

needs_data = pytest.mark.skipif(not (DATA / "jepsen").is_dir(), reason=MISSING)


@pytest.mark.thorough
@needs_data
@pytest.mark.parametrize("name", KNOWN)
def test_the_verdict_is_the_known_one(name: str, tmp_path: Path) -> None:
    checker, anomalies = KNOWN[name]
    result = check_path(DATA / "jepsen" / name, CheckOptions())
    assert f"judged by {checker}" in result.notes[0]
    found = result.verdicts[checker].anomalies
    assert [*dict.fromkeys(anomaly.name for anomaly in found)] == anomalies
    without_anomalies = Status.UNKNOWN if name == "counter.edn" else Status.VALID  # it has no read
    assert result.status is (Status.INVALID if anomalies else without_anomalies)
    for suffix in ("edn", "jsonl", "parquet"):
        imported = read_history(DATA / "jepsen" / name)
        path = tmp_path / f"again.{suffix}"
        write_history(imported.history, path, imported.facts)
        again = read_history(path).history
        assert [*map(str, again)] == [*map(str, imported.history)]
        verdict = judge(from_history(again), checker)
        assert verdict.status is result.status


HISTORY = """[{"type":"invoke","f":"read","process":0,"value":null},
 {"type":"ok","f":"read","process":0,"value":{"a":1,"b":2}},
 {"type":"invoke","f":"transfer","process":0,
  "value":{"from":"a","to":"b","amount":3}},
 {"type":"ok","f":"transfer","process":0},
 {"type":"invoke","f":"read","process":0}, {"type":"ok","f":"read","process":0,
 "value":{"a":-2,"b":5}}]"""


def test_parameters_of_the_checker_are_asked_for_by_name(tmp_path: Path) -> None:
    path = tmp_path / "history.json"
    path.write_text(HISTORY)
    assert check_path(path, CheckOptions()).status is Status.INVALID
    owing = CheckOptions(parameters={"negative_balances": True})
    assert check_path(path, owing).status is Status.VALID
    with pytest.raises(UsageError, match="did you mean negative_balances"):
        check_path(path, CheckOptions(parameters={"negative_balance": True}))


def test_a_malformed_array_is_refused_with_its_line(tmp_path: Path) -> None:
    path = tmp_path / "history.json"
    path.write_text(HISTORY.replace('"type":"ok","f":"transfer"', '"type":"yes","f":"transfer"'))
    with pytest.raises(UsageError, match=r":5: unknown event type"):
        check_path(path, CheckOptions())
    path.write_text(HISTORY[:-1])
    with pytest.raises(UsageError, match="invalid JSON array"):
        check_path(path, CheckOptions())


def test_jepsen_finds_values_where_it_looks_for_them(tmp_path: Path) -> None:
    """Its checkers of sets and queues take elements from the ends of operations."""
    path, again = tmp_path / "history.jsonl", tmp_path / "history.edn"
    events = [
        '{"process":0,"type":"invoke","f":"add","value":7}\n{"process":0,"type":"ok","f":"add"}\n',
        '{"process":0,"type":"invoke","f":"transfer","value":{"from":"a","to":"b","amount":1}}\n',
        '{"process":0,"type":"ok","f":"transfer"}\n',
    ]
    path.write_text("".join(events))
    write_history(read_history(path).history, again, {})
    lines = again.read_text().splitlines()
    assert ":type :ok, :f :add, :value 7" in lines[1]
    assert ':value {:from "a", :to "b", :amount 1}' in lines[2]
