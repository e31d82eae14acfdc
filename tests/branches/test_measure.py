"""The measurement of branches, on a toy module."""

import subprocess
import sys
from pathlib import Path

import pytest

TOY = """
from contextlib import nullcontext
from typing import TYPE_CHECKING
if TYPE_CHECKING:
    import os

def toy(items: list, flag: bool):
    assert items is not None
    try:
        with nullcontext():
            any(item for item in items)
    except KeyError:
        pass
    finally:
        if flag:
            print()
"""


@pytest.fixture
def measure(monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).parent)
    import measure

    return measure


def test_only_written_decisions_count_and_each_once(measure, tmp_path):
    (tmp_path / "toy.py").write_text(TOY)
    log = tmp_path / "log"
    program = measure.write_startup(log, {f"{tmp_path}/": ""})
    program += "import os; os.environ['PYTEST_CURRENT_TEST'] = 'an inner case (call)'\n"
    program += f"sys.path.insert(0, {str(tmp_path)!r}); from toy import toy; toy([], False)"
    environment = {"PYTEST_CURRENT_TEST": "a case (call)"}
    subprocess.run((sys.executable, "-ISc", program), env=environment, check=True)

    places = measure.find_branches(TOY)
    loop, handler, condition = 11, 12, 15
    lines = sorted(span[0] for span, _ in set(places.values()) - {None})
    assert lines == [loop, loop, handler, condition, condition]
    taken = measure.read_logs([log], {"toy.py": places})["a case"]
    assert {(span[0], value) for _, (span, value) in taken} == {(loop, True), (condition, False)}


def test_spare_cases_can_all_go_together(measure):
    taken = {"slow": {1}, "twin": {1}, "alone": {2}}
    seconds = {"idle": 1.0, "twin": 2.0, "slow": 3.0, "alone": 4.0}
    assert measure.find_spare(taken, seconds) == ["slow", "idle"]
