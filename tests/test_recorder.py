"""What a recorder writes is a history that `splitbrain check` judges as it was."""

import asyncio
import json
import re
import signal
import subprocess
import sys
import threading
from collections import Counter
from pathlib import Path

import pytest

from splitbrain import Recorder, judge
from splitbrain.cli.main import run_command
from splitbrain.core.exit_code import INVALID
from splitbrain.core.history import History
from splitbrain.core.operation import Outcome
from splitbrain.core.verdict import Status
from splitbrain.formats.read import read_history

LISTING = re.compile(r"Put this into `test_cache.py`:\n\n```python\n(.*?)```", re.DOTALL)
OUTPUT = re.compile(r"\$ splitbrain check history.jsonl\n(.*?)\n…\n```", re.DOTALL)


def history_of(path: Path) -> History:
    history = read_history(path).history
    assert isinstance(history, History)
    return history


@pytest.mark.thorough
def test_the_page_shows_what_the_command_says(
    repository: Path,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    page = (repository / "docs/guides/histories.md").read_text()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("COLUMNS", "80")
    ((code,), (shown,)) = LISTING.findall(page), OUTPUT.findall(page)
    Path("test_cache.py").write_text(code)
    subprocess.run([sys.executable, "test_cache.py"], check=True)
    assert run_command(["check", "history.jsonl"]) == INVALID
    said = capsys.readouterr().out
    parts = (re.escape(_without_times(part)) for part in shown.split("…"))
    assert re.search(".*".join(parts), _without_times(said))


def _without_times(text: str) -> str:
    """Give a text with one kind of space and no measured time in it."""
    return re.sub(r"[\d.]+ [mnu]?s\b", "T", " ".join(text.split()))


def test_many_threads_that_share_a_register_are_linearizable(tmp_path: Path) -> None:
    recorder, lock, store = Recorder(tmp_path / "h.jsonl"), threading.Lock(), {"x": None}

    def work(number: int) -> None:
        for turn in range(100):
            with recorder("write", "x", [number, turn]), lock:
                store["x"] = [number, turn]
            with recorder("read", "x") as read, lock:
                read.value = store["x"]

    threads = [threading.Thread(target=work, args=(number,)) for number in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    history = history_of(tmp_path / "h.jsonl")
    assert Counter(item.process for item in history) == dict.fromkeys(range(8), 200)
    assert judge(history, "linearizable").status is Status.VALID


def test_asyncio_tasks_are_processes_of_their_own(tmp_path: Path) -> None:
    recorder = Recorder(tmp_path / "h.jsonl")

    async def work(number: int) -> None:
        for _ in range(3):
            with recorder("write", "x", number):
                await asyncio.sleep(0)

    async def main() -> None:
        await asyncio.gather(*map(work, range(5)))

    asyncio.run(main())
    assert Counter(item.process for item in history_of(tmp_path / "h.jsonl")) == dict.fromkeys(
        range(5), 3
    )


def test_an_exception_leaves_the_outcome_unknown_unless_it_is_certain(tmp_path: Path) -> None:
    recorder = Recorder(tmp_path / "h.jsonl", certain=(LookupError,))
    for error in (KeyError("no"), TimeoutError("late"), KeyError("no")):
        with pytest.raises(type(error)), recorder("write", "x", 1):
            raise error
    with recorder("cas", "x", [1, 2]) as swap:
        swap.applied = False
    items = list(history_of(tmp_path / "h.jsonl"))
    outcomes = [(item.process, item.outcome, item.applied) for item in items]
    assert outcomes == [
        (0, Outcome.FAIL, True),
        (0, Outcome.INFO, True),
        (1, Outcome.FAIL, True),
        (1, Outcome.OK, False),
    ]
    assert items[1].error == "TimeoutError('late')"


def test_a_read_that_does_not_say_what_it_read_is_refused(tmp_path: Path) -> None:
    recorder = Recorder(tmp_path / "h.jsonl")
    with pytest.raises(TypeError, match="say what was read"), recorder("read", "x"):
        pass


def test_a_killed_test_leaves_what_it_did_and_the_file_needs_no_library(
    repository: Path, tmp_path: Path
) -> None:
    copy = tmp_path / "recorder.py"
    copy.write_text((repository / "harness/formats/recorder.py").read_text())
    code = f"""
import os, sys
sys.path.insert(0, {str(tmp_path)!r})
from recorder import Recorder
recorder = Recorder({str(tmp_path / "h.jsonl")!r})
with recorder("write", "x", 1):
    pass
with recorder("write", "x", 2):
    os.kill(os.getpid(), 9)
"""
    done = subprocess.run([sys.executable, "-ISc", code], check=False)
    assert done.returncode == -signal.SIGKILL
    lines = (tmp_path / "h.jsonl").read_text().splitlines()
    assert [json.loads(line)["type"] for line in lines] == ["invoke", "ok", "invoke"]
    outcomes = [item.outcome for item in history_of(tmp_path / "h.jsonl")]
    assert outcomes == [Outcome.OK, Outcome.INFO]
