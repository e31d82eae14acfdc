"""Commands start quickly: they import only what they use."""

import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

import splitbrain
from splitbrain.cli.main import SUMMARIES, commands
from splitbrain.formats import known_formats

HISTORY = """\
{"process": 0, "type": "invoke", "f": "write", "key": "x", "value": 1, "time": 1}
{"process": 0, "type": "ok", "f": "write", "key": "x", "value": 1, "time": 2}
{"process": 0, "type": "invoke", "f": "read", "key": "x", "value": null, "time": 3}
{"process": 0, "type": "ok", "f": "read", "key": "x", "value": 1, "time": 4}
"""
LIBRARIES = {"jinja2", "msgspec", "numpy", "pandas", "paramiko", "pyarrow", "rich", "scipy"}


def imported(*arguments: str, cwd: Path) -> set[str]:
    """Return the modules that a command has imported when it ends."""
    program = (
        "import sys\n"
        "from splitbrain.cli.main import run_command\n"
        f"code = run_command({list(arguments)})\n"
        "print(*sys.modules, file=sys.stderr)\n"
        "sys.exit(code)"
    )
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=cwd, capture_output=True, text=True, check=True
    )
    return set(done.stderr.split())


@pytest.mark.thorough
def test_help_imports_no_command_and_no_large_library(tmp_path: Path) -> None:
    modules = imported("--help", cwd=tmp_path)
    assert modules.isdisjoint(LIBRARIES)
    assert {name for name in modules if name.startswith("splitbrain.cli.")} == {
        "splitbrain.cli.examples",
        "splitbrain.cli.grouped_help",
        "splitbrain.cli.main",
        "splitbrain.cli.output",
        "splitbrain.cli.settings",
    }


@pytest.mark.thorough
def test_check_of_a_small_file_imports_no_runtime_and_no_other_large_library(
    tmp_path: Path,
) -> None:
    (tmp_path / "history.jsonl").write_text(HISTORY)
    modules = imported("check", "history.jsonl", cwd=tmp_path)
    assert modules & LIBRARIES == {"msgspec", "numpy", "rich"}
    assert "numpy.ma" not in modules
    packages = {".".join(name.split(".")[:2]) for name in modules if "." in name}
    assert packages.isdisjoint(
        f"splitbrain.{name}"
        for name in ("coverage", "generators", "nemeses", "controller", "workloads")
    )


@pytest.mark.parametrize("name", SUMMARIES)
def test_the_summary_of_a_command_is_the_first_sentence_of_its_help(name: str) -> None:
    text = commands.commands[name].help
    assert text is not None
    assert " ".join(text.split("\n\n")[0].split()) == SUMMARIES[name]


@pytest.mark.parametrize("name", splitbrain._PUBLIC)
def test_names_that_are_imported_on_first_use_exist(name: str) -> None:
    assert hasattr(splitbrain, name)


@pytest.mark.parametrize(
    "reader", re.findall(r'="(\w+:\w+)"', Path(known_formats.__file__).read_text(encoding="utf-8"))
)
def test_readers_that_are_imported_on_first_use_exist(reader: str) -> None:
    module, function = reader.split(":")
    assert callable(getattr(import_module(f"splitbrain.formats.readers.{module}"), function))
