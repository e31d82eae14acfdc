"""Calls on this machine's cores: who dies is replaced, and nobody is waited for in vain."""

import multiprocessing
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from executor_functions import (
    die,
    die_once,
    double,
    nap,
    pid,
    refuse,
    refuse_in_two_words,
    wait_for,
)

from splitbrain.core.errors import HarnessError
from splitbrain.parallel.calls import (
    Executor,
    Job,
    WorkerDiedError,
    local_executor,
    open_executor,
    run_calls,
)


def ended(workers: Executor, count: int) -> list[Job[Any]]:
    """Give so many jobs as they end."""
    found: list[Job[Any]] = []
    deadline = time.monotonic() + 60
    while len(found) < count:
        assert time.monotonic() < deadline
        found += workers.done(1.0)
    return found


@pytest.mark.thorough
def test_each_result_comes_with_what_was_given() -> None:
    with open_executor(workers=2) as workers:
        found = {
            job.given: job.result()
            for jobs in run_calls(workers, double, ((number,) for number in range(20)))
            for job in jobs
        }
    assert found == {(number,): 2 * number for number in range(20)}
    assert multiprocessing.active_children() == []


def test_the_exception_of_a_call_is_raised_by_its_result() -> None:
    with open_executor(workers=1) as workers:
        workers.submit(refuse, 7)
        workers.submit(refuse_in_two_words)
        workers.submit(double, 4)
        refused, strange, fine = ended(workers, 3)
    with pytest.raises(LookupError, match="7") as caught:
        refused.result()
    assert "in refuse" in caught.value.__notes__[0]
    with pytest.raises(HarnessError, match="TwoWordsError: not today"):
        strange.result()
    assert fine.result() == 8


@pytest.mark.thorough
def test_a_call_whose_program_dies_is_tried_once_more(tmp_path: Path) -> None:
    with open_executor(workers=1) as workers:
        workers.submit(pid)
        (first,) = ended(workers, 1)
        workers.submit(die_once, tmp_path / "mark")
        workers.submit(double, 1)
        again, after = ended(workers, 2)
    assert again.result() != first.result()
    assert after.result() == 2


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("number", "why"), [(signal.SIGKILL, "is there enough memory"), (signal.SIGSEGV, "SIGSEGV")]
)
def test_one_that_kills_every_program_fails_alone(number: signal.Signals, why: str) -> None:
    with open_executor(workers=1) as workers:
        workers.submit(die, number)
        workers.submit(double, 3)
        killer, other = ended(workers, 2)
        with pytest.raises(WorkerDiedError, match=why):
            killer.result()
        assert other.result() == 6


@pytest.mark.thorough
def test_others_take_over_with_fresh_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(local_executor, "CALLS_PER_WORKER", 3)
    with open_executor(workers=1) as workers:
        for number in range(7):
            workers.submit(pid, number)
        programs = [job.result() for job in ended(workers, 7)]
    assert [programs.count(program) for program in dict.fromkeys(programs)] == [3, 3, 1]


@pytest.mark.thorough
def test_no_call_waits_for_a_long_one(tmp_path: Path) -> None:
    with open_executor(workers=2) as workers:
        workers.submit(wait_for, tmp_path, 0)
        for number in range(6):
            workers.submit(double, number)
        assert sorted(job.result() for job in ended(workers, 6)) == [0, 2, 4, 6, 8, 10]
        (tmp_path / "go").touch()
        assert ended(workers, 1)[0].result() == 0


@pytest.mark.thorough
def test_even_the_first_process_ignores_ctrl_c(tmp_path: Path) -> None:
    """In a fresh program: what multiprocessing begins once is there already in this one."""
    script = tmp_path / "first.py"
    script.write_text(
        "from executor_functions import blocks_sigint\n"
        "from splitbrain.parallel.calls import open_executor\n\n"
        "if __name__ == '__main__':\n"
        "    with open_executor(workers=1) as workers:\n"
        "        job = workers.submit(blocks_sigint)\n"
        "        workers.done(60.0)\n"
        "        print(job.result())\n"
    )
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[2] / "support")}
    done = subprocess.run(
        [sys.executable, script], env=environment, capture_output=True, text=True, timeout=100
    )
    assert (done.stdout, done.stderr) == ("True\n", "")


@pytest.mark.thorough
def test_the_first_press_lets_what_is_under_way_end(tmp_path: Path) -> None:
    pressed: list[int] = []
    messages: list[str] = []
    numbers = iter(range(100))
    found = []
    with open_executor(workers=1) as workers:
        inputs = ((tmp_path, number) for number in numbers)
        for jobs in run_calls(workers, wait_for, inputs, pressed=pressed, say=messages.append):
            found += [job.result() for job in jobs]
            if (tmp_path / "began-0").exists() and not pressed:
                pressed.append(signal.SIGINT)
            if messages:
                (tmp_path / "go").touch()
    assert found == [0, 1]
    assert next(numbers) == 2
    assert len(messages) == 1


@pytest.mark.thorough
def test_the_second_press_ends_it_at_once() -> None:
    pressed: list[int] = []
    with open_executor(workers=2) as workers:
        for jobs in run_calls(workers, nap, ((3600.0,) for _ in range(9)), pressed=pressed):
            assert not jobs
            pressed.append(signal.SIGINT)
        assert workers.under_way == 0
    assert multiprocessing.active_children() == []


@pytest.mark.thorough
def test_no_process_survives_a_block_that_is_left_early() -> None:
    def leave() -> Iterator[None]:
        with open_executor(workers=2) as workers:
            workers.submit(nap, 3600.0)
            workers.submit(nap, 3600.0)
            yield

    for _ in leave():
        assert len(multiprocessing.active_children()) == 2
    assert multiprocessing.active_children() == []
