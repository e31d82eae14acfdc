"""Test `splitbrain new`."""

import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.cli.settings import read_strictness, settings_of
from splitbrain.core.exit_code import BAD_USAGE, VALID
from splitbrain.formats.checking.check import show_path

SERVICE = "#!/usr/bin/python3\n"


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return tmp_path


def pass_with(*options: str) -> None:
    """See the tests that were written pass without a warning, in a session of its own."""
    options += ("--splitbrain-store", "store")
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", *options],
        capture_output=True,
        text=True,
        check=False,
        timeout=300,
    )
    assert done.returncode == 0, done.stdout
    assert_no_warnings()


def assert_no_warnings() -> None:
    runs = {file.parent.resolve() for file in Path("store").rglob("result.json")}
    assert runs
    assert [warning for run in runs for warning in show_path(run).warnings] == []


@pytest.mark.thorough
def test_new_plugins_run_and_their_tests_pass(folder: Path) -> None:
    for role in ("workload", "nemesis", "checker"):
        assert run_command(["new", role, f"my-{role}"]) == VALID
        assert (folder / f"my_{role}.py").exists()
        assert (folder / f"test_my_{role}.py").exists()
    assert "xample" not in "".join(path.read_text() for path in folder.iterdir())
    pass_with("--cluster", "sim")


@pytest.mark.thorough
def test_only_a_new_project_is_made_strict(folder: Path) -> None:
    assert run_command(["new", "checker", "first"]) == VALID
    (folder / "pyproject.toml").write_text("[tool.splitbrain]\nnodes = 7\n")
    assert settings_of("run", folder)[1] == {"strict": True, "nodes": 7}

    (folder / "pyproject.toml").unlink()
    (folder / "splitbrain.toml").unlink()
    assert run_command(["new", "checker", "second"]) == VALID
    assert read_strictness(folder) is None


@pytest.mark.slow("CI runs a new system, and the tests of other new plug-ins")
@pytest.mark.embedded
def test_the_test_of_a_new_system_passes() -> None:
    assert run_command(["new", "system", "kv"]) == VALID
    pass_with()


@pytest.mark.embedded
def test_a_new_system_has_no_warning_on_several_nodes() -> None:
    assert run_command(["new", "system", "kv"]) == VALID
    options = ["--nodes", "2", "--nemesis", "none", "--time-limit", "2"]
    assert run_command(["run", "--system", "kv.py", *options]) == VALID
    assert_no_warnings()


@pytest.mark.thorough
def test_new_system_uses_the_given_daemon(folder: Path) -> None:
    (folder / "server.py").write_text(SERVICE)
    (folder / "bin").mkdir()
    (folder / "bin" / "server").write_text(SERVICE)
    assert run_command(["new", "system", "near", "--daemon", "server.py"]) == VALID
    assert run_command(["new", "system", "far", "--daemon", "bin/server"]) == VALID
    (folder / "bin" / "link").symlink_to("server")
    assert run_command(["new", "system", "linked", "--daemon", "bin/link"]) == VALID
    assert 'PROGRAM = Path(__file__).with_name("server.py")\n' in Path("near.py").read_text()
    assert f'PROGRAM = Path("{folder}/bin/server")\n' in Path("far.py").read_text()
    assert f'PROGRAM = Path("{folder}/bin/link")\n' in Path("linked.py").read_text()
    assert 'frozenset({"read", "write"})  # add "cas"' in Path("near.py").read_text()
    assert not list(folder.glob("*_server.py"))


@pytest.mark.thorough
def test_a_new_compose_file_names_its_system(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_command(["new", "compose"]) == VALID
    assert "--cluster compose.yaml --system mydb.py" in capsys.readouterr().out
    assert {path.name for path in folder.iterdir()} == {"compose.yaml", "mydb.py"}
    assert "--system mydb.py" in (folder / "compose.yaml").read_text()
    assert run_command(["new", "compose", "other"]) == BAD_USAGE
    assert "compose.yaml already exists" in capsys.readouterr().err


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("arguments", "printed"),
    [
        (["system", "kv"], "kv.py already exists, and is never overwritten"),
        (["checker", "kv"], "kv.py already exists"),
        (["checker"], "the checker has no name; splitbrain new checker NAME"),
        (["system", "json"], "json.py would hide the Python module of that name; choose another"),
        (["system", "client"], "Client is already used in the template"),
        (["system", "../kv"], "'../kv' is not a valid name"),
        (["checker", "mine", "--daemon", "kv.py"], "--daemon is only for systems"),
        (["system", "mine", "--daemon", "kv.py"], "add a first line such as #!/usr/bin/python3"),
        (["system", "mine", "--daemon", "gone"], "'gone' does not exist"),
    ],
)
def test_invalid_names_and_existing_files_are_refused(
    arguments: list[str], printed: str, folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (folder / "kv.py").write_text("mine\n")
    assert run_command(["new", *arguments]) == BAD_USAGE
    (line,) = capsys.readouterr().err.splitlines()
    assert printed in line
    assert [path.name for path in folder.iterdir()] == ["kv.py"]
    assert (folder / "kv.py").read_text() == "mine\n"
