"""What a test's folder says comes first, and an accusation must survive the other readings."""

import json
import re
import shlex
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.core.verdict import Status
from splitbrain.formats.checking.check import CheckOptions, check_path


def write(path: Path, *steps: tuple) -> Path:
    """Write operations one after the other: f, argument, completed value, and further fields."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(
        json.dumps({"process": at, "type": kind, "f": f, "value": value, **dict(*more)}) + "\n"
        for at, (f, argument, completed, *more) in enumerate(steps)
        for kind, value in (("invoke", argument), ("ok", completed))
    ))  # fmt: skip
    return path


X, Y = {"table": "x"}, {"table": "y"}
DOUBTFUL = {
    "--initial": [("read", None, 42), ("write", 1, 1), ("read", None, 1)],
    "--missing": [("write", 1, 1), ("delete", None, None), ("read", None, "NotFound")],
    "--written": [("write", 1, 1001), ("read", None, 1001)],
    "--preloaded": [("read", None, 10, {"key": "x"}), ("read", None, 20, {"key": "y"})],
    "--field table=key": [("write", 1, 1, X), ("write", 2, 2, Y), ("read", None, 1, X)],
    "--field done=ok": [("write", 1, 1), ("write", 2, 2, {"done": False}), ("read", None, 1)],
    "--field done=acknowledged": [("write", 1, 1), ("write", 2, 2, {"done": False}),
                                  ("read", None, 1), ("read", None, 2)],
    "--field result=ok": [("write", 7, True), ("write", 8, False), ("read", None, 7)],
    "--field got=value": [("write", 7, 7), ("read", None, None, {"got": 7})],
    "--field by=value": [("increment", None, None, {"by": 5}), ("read", None, 5)],
    "--initial 7": [*[("read", None, 7)] * 2, ("write", 8, 8), ("write", 7, 7)],
    "--initial 0": [("txn", [["r", 1, None], ["w", 1, new], ["w", 2, new - 7]],
                     [["r", 1, old], ["w", 1, new], ["w", 2, new - 7]])
                    for old, new in ((0, 7), (7, 8))],
    "--field value=key": [("acquire", "a", "a"), ("acquire", "b", "b"), ("release", "a", "a"),
                          ("release", "b", "b")],
}  # fmt: skip


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize("option", DOUBTFUL)
def test_the_report_names_the_options_that_decide(option: str, tmp_path: Path) -> None:
    path = write(tmp_path / "h.jsonl", *DOUBTFUL[option])
    (verdict,) = check_path(path, CheckOptions()).verdicts.values()
    assert verdict.status is Status.UNKNOWN
    named = re.search(r"add (.*), otherwise (.*)", verdict.reasons[0])
    assert named[1].startswith(option)
    assert run_command(["check", str(path), *shlex.split(named[1])]) == 0
    assert run_command(["check", str(path), *shlex.split(named[2])]) == 1


def test_an_anomaly_of_every_reading_stays_with_the_level_that_holds(tmp_path: Path) -> None:
    steps = ("write", 1, 1, X), ("write", 2, 2, X), ("write", 3, 3, Y), ("read", None, 1, X)
    result = check_path(write(tmp_path / "h.jsonl", *steps), CheckOptions())
    assert result.status is Status.INVALID
    assert "known to hold: sequential consistency" in result.notes[-1]


LOST_UPDATE = [("txn", [["r", 1, None], ["w", 1, value]], [["r", 1, None], ["w", 1, value]])
               for value in (1, 2)]  # fmt: skip


def test_the_log_names_the_level_and_results_are_only_compared(tmp_path: Path) -> None:
    path = write(tmp_path / "h.jsonl", *LOST_UPDATE)
    (tmp_path / "results.edn").write_text("{:stats {:valid? false}, :valid? false}")
    assert check_path(path, CheckOptions()).status is Status.INVALID
    command = "lein run test -w txn-rw-register --consistency-models read-committed"
    (tmp_path / "jepsen.log").write_text(f"INFO jepsen.core: Command line:\n{command}\n")
    result = check_path(path, CheckOptions())
    assert result.status is Status.VALID
    assert result.notes[1] == "checked for read-committed: jepsen.log names read-committed"
    assert "does not look for" in result.notes[-2]
    assert result.notes[-1].startswith("results.edn differs: it says invalid because of :stats")
    assert check_path(path, CheckOptions(consistency="serializable")).status is Status.INVALID


@pytest.mark.parametrize(("last", "status"), [(3, Status.VALID), (2, Status.INVALID)])
def test_the_folder_names_the_workload(last: int, status: Status, tmp_path: Path) -> None:
    steps = ("add", 1, 1), ("read", None, 0), ("add", 2, 2), ("read", None, last)
    path = write(tmp_path / "g-counter" / "20260101T120000.000Z" / "h.jsonl", *steps)
    result = check_path(path, CheckOptions())
    assert result.status is status
    assert result.notes[0] == "judged by counter: the folder names the workload g-counter"


def test_two_increments_cannot_return_the_same_count(tmp_path: Path) -> None:
    for counts, status in (((1, 2, 2), Status.INVALID), ((1, 1, 1), Status.VALID)):
        steps = [*(("increment", None, count) for count in counts), ("read", None, 3)]
        assert check_path(write(tmp_path / "h.jsonl", *steps), CheckOptions()).status is status
