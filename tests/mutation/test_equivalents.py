"""The list of equivalent mutants names each by what stays the same when other lines change."""

from importlib import import_module
from pathlib import Path
from types import ModuleType

import pytest

SOURCE = "def first(a):\n    return a > 0\n\ndef second(a):\n    return a > 0\n"


@pytest.fixture
def equivalents(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.syspath_prepend(Path(__file__).parent)
    return import_module("equivalents")


def test_each_listed_mutant_has_a_reason_and_fits_one_line(equivalents, repository: Path) -> None:
    listed = equivalents.read_equivalents()
    assert [it for it, reason in listed.items() if not reason] == []
    assert [it for it in listed if it.count_places(repository) != 1] == []


def test_a_change_keeps_its_name_when_lines_move_but_not_in_another_function(
    equivalents, tmp_path: Path
) -> None:
    path = tmp_path / "code.py"

    def name_change(source: str, line: int) -> object:
        path.write_text(source)
        lines = source.splitlines()
        lines[line - 1] = lines[line - 1].replace(">", "!=")
        return equivalents.Change.between(path, line, "\n".join(lines))

    assert name_change(SOURCE, 2) == (str(path), "first", "return a > 0", "return a != 0")
    assert name_change(f"import os\n{SOURCE}", 3) == name_change(SOURCE, 2)
    assert name_change(SOURCE, 5) != name_change(SOURCE, 2)
