"""Fixtures that use splitbrain as its users do: from a wheel, in a project outside the checkout.

    @pytest.mark.wheel
    def test_it(example):
        project = example("NAME")  # a copy of examples/NAME
        done = project.run("splitbrain", "run", "--time-limit", "5")
        assert (project.folder / "store").is_dir(), done.stdout

The wheel is built once in a session. Its dependencies are those of the tests' environment, so
nothing is downloaded. A test that is marked `vagrant` needs no mark `wheel`.
`plain_project` has only what `pip install "splitbrain[pytest]"` gives to a new user without Go.
"""

import os
import shutil
import subprocess
import sys
import sysconfig
import venv
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement

REPOSITORY = Path(__file__).parents[2]
_SOURCES = ("harness", "checkers", "nemeses", "system_under_test", "tools", "workloads", "vagrant")
_FOLDERS = (*_SOURCES, "docs", "benchmarks", "decisions", "examples")
_FILES = ("pyproject.toml", "README.md", "CHANGELOG.md", "CONTRIBUTING.md", "LICENSE")
# What trying an example inside the checkout leaves there.
_LEFTOVERS = ("__pycache__", "store", "build", "*.egg-info", ".vagrant", ".venv", "venv")


@dataclass(frozen=True)
class Project:
    """A user's folder, and a virtual environment with the wheel in it."""

    folder: Path
    environment: Path
    shell: Mapping[str, str] = field(default_factory=lambda: os.environ)
    """The variables before the environment is activated."""

    @property
    def variables(self) -> dict[str, str]:
        """The variables of a shell that has activated the environment."""
        variables = {name: value for name, value in self.shell.items() if name != "PYTHONPATH"}
        variables["PATH"] = f"{self.environment / 'bin'}{os.pathsep}{self.shell['PATH']}"
        variables["VIRTUAL_ENV"] = str(self.environment)
        return variables

    def run(
        self, *command: str | Path, status: int | None = 0, **variables: str
    ) -> subprocess.CompletedProcess[str]:
        """Run a command in the folder, and assert its exit status unless that is None."""
        done = subprocess.run(
            command,
            cwd=self.folder,
            env=self.variables | variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        if status is not None and done.returncode != status:
            pytest.fail(f"{command} ended with {done.returncode}:\n{done.stdout}{done.stderr}")
        return done


@pytest.fixture(scope="session")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The wheel, built from a copy of the sources that has no files of earlier builds."""
    source, output = tmp_path_factory.mktemp("source"), tmp_path_factory.mktemp("dist")
    for name in _FOLDERS:
        shutil.copytree(
            REPOSITORY / name, source / name, ignore=shutil.ignore_patterns("__pycache__")
        )
    for name in _FILES:
        shutil.copy(REPOSITORY / name, source)
    build = [sys.executable, "-m", "build", "--wheel", "--no-isolation"]
    subprocess.run([*build, "--outdir", output, source], check=True)
    (built,) = output.glob("*.whl")
    return built


@pytest.fixture(scope="session")
def wheel_environment(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A virtual environment with the wheel. Tests share it, since each new one compiles it anew."""
    environment = tmp_path_factory.mktemp("environment")
    venv.create(environment, symlinks=True)
    python = environment / "bin" / "python"
    install = [sys.executable, "-m", "uv", "pip", "install", "--quiet", "--offline", "--no-cache"]
    subprocess.run([*install, "--no-deps", "--python", python, wheel], check=True)
    for name in ("pip", "pytest"):
        script = environment / "bin" / name
        script.write_text(f'#!/bin/sh\nexec "{python}" -P -m {name} "$@"\n')
        script.chmod(0o755)
    return environment


@pytest.fixture
def wheel_project(
    wheel_environment: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Project]:
    """An empty project. What a test installs into its environment is removed afterwards."""
    (packages,) = wheel_environment.glob("lib/python*/site-packages")
    folders = (packages, wheel_environment / "bin")
    before = {path for folder in folders for path in folder.iterdir()}
    # Python reads no .pth files in a folder that is added this way, so the checkout stays unseen.
    (packages / "dependencies.pth").write_text(f"{sysconfig.get_path('purelib')}\n")
    yield Project(tmp_path_factory.mktemp("project"), wheel_environment)
    removed = tmp_path_factory.mktemp("installed")
    for path in {path for folder in folders for path in folder.iterdir()} - before:
        path.rename(removed / f"{path.parent.name}-{path.name}")


@pytest.fixture
def plain_project(wheel_project: Project, tmp_path_factory: pytest.TempPathFactory) -> Project:
    """An empty project with no extra but pytest, no Go, and an empty cache."""
    (packages,) = wheel_project.environment.glob("lib/python*/site-packages")
    (packages / "dependencies.pth").unlink()
    (installed,) = metadata.distributions(path=[str(packages)])
    _link_requirements(installed, {"pytest"}, packages)
    folders = [Path(one) for one in os.get_exec_path() if Path(one) != Path(sys.executable).parent]
    path = os.pathsep.join(str(_without_go(folder, tmp_path_factory)) for folder in folders)
    shell = {name: value for name, value in os.environ.items() if name != "SPLITBRAIN_PORCUPINE"}
    shell |= {"PATH": path, "XDG_CACHE_HOME": str(tmp_path_factory.mktemp("cache"))}
    return Project(wheel_project.folder, wheel_project.environment, shell)


def _without_go(folder: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a folder with the same programs, except for Go."""
    if not shutil.which("go", path=folder):
        return folder
    others = tmp_path_factory.mktemp("programs")
    for program in folder.iterdir():
        if program.name != "go":
            _link(program, others)
    return others


def _link_requirements(of: metadata.Distribution, extras: set[str], packages: Path) -> None:
    """Link all that a distribution requires from the tests' environment into a folder."""
    for requirement in map(Requirement, of.requires or ()):
        marker = requirement.marker
        if marker is None or any(marker.evaluate({"extra": extra}) for extra in ("", *extras)):
            required = metadata.distribution(requirement.name)
            for name in {file.parts[0] for file in required.files} - {"..", "__pycache__"}:
                _link(Path(required.locate_file(name)), packages)
            _link_requirements(required, requirement.extras, packages)


def _link(target: Path, folder: Path) -> None:
    if not os.path.lexists(folder / target.name):
        (folder / target.name).symlink_to(target)


@pytest.fixture
def example(wheel_project: Project) -> Callable[[str], Project]:
    """A function that copies a folder of examples/ into the project."""

    def copy(name: str) -> Project:
        shutil.copytree(
            REPOSITORY / "examples" / name,
            wheel_project.folder,
            ignore=shutil.ignore_patterns(*_LEFTOVERS),
            dirs_exist_ok=True,
        )
        return wheel_project

    return copy
