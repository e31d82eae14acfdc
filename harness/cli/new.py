"""The command `new`: creates a user-defined plug-in that runs at once.

The files are copies of those in `cli/templates`, with the user's name in place of the words
"example" and "Example". The role is the kind of thing to create, such as "system".
"""

import re
import sys
from collections.abc import Mapping
from importlib import resources
from importlib.metadata import packages_distributions
from pathlib import Path
from typing import Any

import click

from splitbrain.cli import completion
from splitbrain.cli.examples import examples
from splitbrain.cli.options import STORE, TRUST
from splitbrain.cli.settings import OWN_FILE, STRICT, settings_of
from splitbrain.core.errors import UsageError
from splitbrain.core.exit_code import VALID

_NAME = re.compile(r"[A-Za-z][A-Za-z0-9]*([-_][A-Za-z0-9]+)*")
_IN_IDENTIFIER = re.compile(r"(?<=_)example|example(?=_|\.py)")
"""Matches "example" in identifiers and file names, where the name may have no hyphen."""
_EMPTY_DATA_DIRS_LINE = (
    r"DATA_DIRS = ()  # such as \1: faults damage them, and each run empties them"
)
_STRICT_SETTINGS = (
    f"{STRICT} = true  # a probable mistake in a test fails it, and does not only warn\n"
)
_COMPOSE_FILE = "compose.yaml"
_KUBERNETES_TEMPLATE_BY_FILE = {
    "splitbrain-role.yaml": "kubernetes_role.yaml",
    "splitbrain-faults.Dockerfile": "kubernetes.Dockerfile",
}
_COMMANDS_TO_TRY = {
    "kubernetes": """kubectl -n NAMESPACE apply -f splitbrain-role.yaml
  kubectl -n NAMESPACE create rolebinding splitbrain --role splitbrain --user USER
  export SPLITBRAIN_FAULT_IMAGE=REGISTRY/splitbrain-faults:1
  docker build --push -t $SPLITBRAIN_FAULT_IMAGE - < splitbrain-faults.Dockerfile
  splitbrain doctor --cluster kubernetes:NAMESPACE/statefulset/NAME""",
    "compose": f"splitbrain run --cluster {_COMPOSE_FILE} --system {{file}} --nemesis partition",
    "system": """splitbrain run --system {file} --nemesis none
  splitbrain hunt --system {file} --for 3m --fail-fast""",
    "workload": "splitbrain run --workload {file}",
    "nemesis": "splitbrain run --nemesis {file}",
    "checker": "splitbrain run --checker {file}",
}
"""For each role, the commands that are suggested once its files are written."""


@click.command(epilog=examples("new system mydb", "new checker mychecker", "new test store/latest"))
@click.argument("role", type=click.Choice([*_COMMANDS_TO_TRY, "test"]))
@click.argument("name", required=False)
@click.option(
    "--daemon",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    shell_complete=completion.files,
    help="For a system: the program that its nodes run.  [default: a small example server]",
)
@click.option(
    "--anomaly",
    metavar="NAME",
    help="For a test: the anomaly, or part of a crash's message.  [default: the worst]",
)
@click.option(
    "--to",
    type=click.Path(path_type=Path),
    help="For a test: its file or directory.  [default: test_ANOMALY.py]",
)
@click.option(
    "--time-limit",
    type=click.FloatRange(min=1),
    metavar="SECONDS",
    help="For a test: time limit for shrinking.  [default: 120 on real nodes]",
)
@click.option(
    "--workers",
    type=click.IntRange(1, 1024),
    metavar="NUMBER",
    help="For a test: number of clusters for shrinking.  [default: as many as fit]",
)
@STORE
@TRUST
def new(role: str, name: str | None, daemon: Path | None, **for_test: Any) -> int:  # noqa: ANN401
    """Create a working example of a system, workload, nemesis or checker, with a test.

    compose: a Docker Compose file with three containers, and the system NAME.  [default: mydb]

    kubernetes: the Role that runs on pods need, and the Dockerfile of the fault pod.

    test: a pytest case that repeats the run or finding NAME, after shrinking.  [default: latest]

    The files are written to the working directory; existing files are never overwritten.
    """
    if daemon is not None and role != "system":
        raise UsageError(f"--daemon is only for systems: a {role} has no daemon")
    if role == "test":
        from splitbrain.cli.new_pytest_case import new_test  # noqa: PLC0415

        new_test(name, **for_test)
        return VALID
    for option in ("anomaly", "to", "time_limit", "workers"):
        if for_test[option] is not None:
            raise UsageError(f"--{option.replace('_', '-')} is only for `splitbrain new test`")
    is_cluster = role in ("compose", "kubernetes")
    if name is None:
        if not is_cluster:
            raise UsageError(f"the {role} has no name", advice=f"splitbrain new {role} NAME")
        name = "mydb"
    files = _make_files(role, name, daemon)
    settings = {} if is_cluster or _has_project(Path.cwd()) else {OWN_FILE: _STRICT_SETTINGS}
    _write({**files, **settings})
    for file in (*files, *settings):
        click.echo(f"wrote {file}")
    plugin_file = next(iter(files))
    test_file = list(files)[-1]
    if daemon is not None:
        click.echo(
            f"\nAdapt {plugin_file}: PORT, EVERY_NODE_SERVES, the requests, functions and argv."
        )
    click.echo(f"\nTry it:\n  {_COMMANDS_TO_TRY[role].format(file=plugin_file)}")
    if not is_cluster:
        click.echo(f"  pytest {test_file}")
    return VALID


def _has_project(folder: Path) -> bool:
    """Return whether a folder has settings or tests already, which strictness might stop."""
    _, settings = settings_of("run", folder)
    patterns = (OWN_FILE, "test_*.py", "*_test.py", "test", "tests")
    return bool(settings) or any(any(folder.glob(pattern)) for pattern in patterns)


def _make_files(role: str, name: str, daemon: Path | None) -> Mapping[str, str]:
    """Return the contents of the new files by name: first the plug-in, last its test if any."""
    if role == "kubernetes":
        return {
            file: _fill_template(template, "mydb")
            for file, template in _KUBERNETES_TEMPLATE_BY_FILE.items()
        }
    if not _NAME.fullmatch(name):
        message = f"{name!r} is not a valid name: use letters, digits, - and _, as in my-{role}"
        raise UsageError(message)
    module = _module(name)
    if module in sys.stdlib_module_names or module in packages_distributions():
        message = f"a file {module}.py would hide the Python module of that name"
        raise UsageError(message, advice=f"choose another, such as my-{name}")
    if role == "compose":
        return {
            f"{module}.py": _fill_template("compose_system.py", name),
            _COMPOSE_FILE: _fill_template(_COMPOSE_FILE, name),
        }
    files = {f"{module}.py": _fill_template(f"{role}.py", name)}
    if role == "system":
        server_file = f"{module}_server.py"
        if daemon is None:
            files[server_file] = _fill_template("system_server.py", name)
        else:
            files[f"{module}.py"] = _use_own_daemon(files[f"{module}.py"], server_file, daemon)
    return files | {f"test_{module}.py": _fill_template(f"{role}_test.py", name)}


def _use_own_daemon(source: str, server_file: str, daemon: Path) -> str:
    """Return the source of the example system with the user's program in place of its server."""
    # Declare only the operations "read" and "write", since the user's program may lack others.
    source = source.replace(
        ', "cas", "delete"})  # each is a method of the client',
        '})  # add "cas" and "delete" if the client has them',
    )

    # We do not know where the program keeps its data, so leave DATA_DIRS empty. Until the user
    # fills it in, each run finds the data by watching which files the program writes.
    source = re.sub(r"DATA_DIRS = (\S+)  #.*", _EMPTY_DATA_DIRS_LINE, source)
    return source.replace(f'Path(__file__).with_name("{server_file}")', _path_expression(daemon))


def _fill_template(template: str, name: str) -> str:
    """Return a template with the example's name replaced.

    Raises: UsageError if the name already has another meaning in the file.
    """
    text = (
        resources.files("splitbrain.cli.templates").joinpath(template).read_text(encoding="utf-8")
    )
    class_name = "".join(word[:1].upper() + word[1:] for word in re.split("[-_]", name))
    if re.search(rf"\b{class_name}\b", text):
        message = f"{class_name} is already used in the template"
        raise UsageError(message, advice=f"choose a different name, such as my-{name}")
    text = _IN_IDENTIFIER.sub(_module(name), text)
    return text.replace("Example", class_name).replace("example", name)


def _module(name: str) -> str:
    return name.lower().replace("-", "_")


def _path_expression(daemon: Path) -> str:
    """Return the expression for a program's path, relative to the system's file if possible."""
    with daemon.open("rb") as file:
        start = file.read(4)
    if not start.startswith((b"#!", b"\x7fELF")):
        message = f"{daemon} is neither a program nor a script that names its interpreter"
        raise UsageError(message, advice="add a first line such as #!/usr/bin/python3")
    # If the program is a symbolic link, do not resolve it: some programs behave differently
    # depending on the name under which they are called.
    absolute = daemon.parent.resolve() / daemon.name
    if absolute.parent == Path.cwd():
        return f'Path(__file__).with_name("{absolute.name}")'
    return f'Path("{absolute}")'


def _write(files: Mapping[str, str]) -> None:
    """Write all files, or none if one of them exists."""
    existing = [file for file in files if Path(file).exists()]
    if existing:
        verb = "exists, and is" if len(existing) == 1 else "exist, and are"
        message = f"{' and '.join(existing)} already {verb} never overwritten"
        raise UsageError(message, advice="choose a different name or directory")
    for file, text in files.items():
        with Path(file).open("x", encoding="utf-8") as stream:
            stream.write(text)
