"""`make compare-verdicts`, in a small repository whose package only has an exit code."""

import os
import subprocess
import sys
from importlib import import_module

import pytest

PYPROJECT = '[tool.setuptools.package-dir]\nsplitbrain = "harness"\n'
MAIN = "from splitbrain import EXIT_CODE\n\ndef entry():\n    return EXIT_CODE\n"
TEST = "import splitbrain\n\ndef test():\n    assert not splitbrain.EXIT_CODE\n"
CHILD = f"{sys.executable} -c 'import splitbrain; exit(splitbrain.EXIT_CODE)'"
ROWS = (
    ("splitbrain", "invalid (lost-write)"),
    ("PYTHONPATH=elsewhere splitbrain", "valid (or unknown)"),
    (CHILD, "valid or invalid"),
    ("PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 pytest -p no:cacheprovider test_it.py", "valid"),
    ("echo >> ../calls", "valid"),
    ("python -c 'import splitbrain; 1 / splitbrain.EXIT_CODE'", "valid"),
)


@pytest.fixture
def load(repository, monkeypatch):
    """Imports a module of the tool."""
    monkeypatch.syspath_prepend(repository / "tools")
    return lambda name: import_module(f"compare_verdicts.{name}")


@pytest.fixture
def project(tmp_path, monkeypatch):
    """The last commit says valid, and the working tree invalid."""
    lines = [f"input\t{command}\t{verdicts}" for command, verdicts in ROWS]
    files = {
        "pyproject.toml": PYPROJECT,
        "harness/__init__.py": "EXIT_CODE = 0\n",
        "harness/__main__.py": MAIN,
        "rows/INDEX.tsv": "\n".join(["file\tcommand\tshould give", *lines]),
        "rows/test_it.py": TEST,
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    author = ("-c", "user.name=Test", "-c", "user.email=test@example.invalid")
    for arguments in (("init",), ("add", "."), (*author, "commit", "-m", "Begin")):
        subprocess.run(["git", *arguments], check=True, capture_output=True)

    (tmp_path / "harness/__init__.py").write_text("from splitbrain.untracked import EXIT_CODE\n")
    (tmp_path / "harness/untracked.py").write_text("EXIT_CODE = 1\n")
    return tmp_path


@pytest.mark.thorough
def test_commands_and_their_children_use_the_sources_of_each_side(load, project, capsys):
    main = load("command").main
    assert main(["rows", "--only", "indexes"]) == 1
    lines = capsys.readouterr().out.splitlines()
    assert [line for line in lines if line.startswith("rows/")] == [
        "rows/2: valid -> invalid, better",
        "rows/3: valid -> invalid, worse",
        "rows/4: valid -> invalid, still right",
        "rows/5: valid -> invalid, worse",
        "rows/7: crashed -> valid, better",
    ]
    assert lines[-1] == "5 of 6 cases differ, 5 of them in their verdict"

    assert main(["rows", "--only", "rows/6"]) == 0
    assert (project / "calls").read_text() == "\n\n"  # one for each side, and then the cache


def test_a_name_without_a_case_is_refused(load, project, capsys):
    assert load("command").main(["rows", "--only", "rows/99"]) == 2
    assert "no case matches rows/99" in capsys.readouterr().err


@pytest.mark.thorough
def test_a_worker_that_dies_is_a_crash_and_is_replaced(load, project):
    side = load("sides").lay_out(project, "HEAD", project / "sides")
    worker = load("worker").Worker(side, load("selection").IMPORT_FOLDERS)
    try:
        assert worker.call(sys.exit).explanation == "the process died"
        assert "TypeError" in worker.call(len).explanation
    finally:
        worker.stop()


@pytest.mark.thorough
@pytest.mark.parametrize(
    "names",
    [
        ["backlogs", "exempt-stores", "logs"],
        pytest.param([], marks=pytest.mark.slow("CI has the same with three of the generators")),
    ],
)
def test_generated_cases_are_the_same_each_time_and_give_verdicts(load, monkeypatch, names):
    # The generators replace this function for their whole process.
    providers = import_module("hypothesis.internal.conjecture.providers")
    monkeypatch.setattr(providers, "is_local_module_file", providers.is_local_module_file)
    selection = load("selection").Selection(
        names=names, runs_per_generator=1, log_count=20, index_folders=[]
    )
    cases = selection.list_cases()
    assert [case.definition for case in cases] == [
        case.definition for case in selection.list_cases()
    ]
    assert {case.judge().verdict for case in cases} - {"unknown"} == {"valid", "invalid"}
