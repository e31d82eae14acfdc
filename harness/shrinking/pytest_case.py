"""Writes a shrunk run as a pytest case that needs no store.

The test contains the plan as Python source, and passes it to the fixture's `recheck`. Since the
file is meant to be committed, paths in the plan become relative to it (`_Paths`), and passwords are
read from the environment (`_Passwords`).
"""

import os
import re
import textwrap
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from msgspec import structs

from splitbrain import catalog
from splitbrain.cluster.vagrant.kind import PREFIX as VAGRANT
from splitbrain.core.findings import Needs, Symptom
from splitbrain.core.run import DRAWINGS, Plan
from splitbrain.core.value import Value
from splitbrain.shrinking.python_source import INDENT, WIDTH, Expression, SourceWriter, literal
from splitbrain.shrinking.recheck import required_runs
from splitbrain.util.masking import find_spellings
from splitbrain.util.passwords import find_secrets_in_items, find_secrets_in_value, join_spans
from splitbrain.util.plurals import count_text


def function_name(symptom: Symptom) -> str:
    """Return the name of the test of a finding, such as test_lost_write."""
    return "_".join(["test", *(re.findall("[a-z0-9]+", symptom.anomaly.lower()) or ["finding"])])


def regression_test(plan: Plan, symptom: Symptom, needs: Needs, folder: Path) -> str:
    """Return the source of a test. folder: where it will be; its paths are relative to that."""
    paths = _Paths(folder.resolve())
    passwords = _Passwords()
    writer = SourceWriter(passwords.hidden)
    assignment = writer.lines("PLAN = ", paths.relative(_simplify_plan(plan)))
    function = [
        f"def {function_name(symptom)}(splitbrain: Runner) -> None:",
        *(
            f'{INDENT}assert {name}, "set the environment variable TEST_{name}"'
            for name in passwords.names.values()
        ),
        writer.lines("symptom = ", symptom, INDENT),
        writer.lines("measured = ", needs.with_faults, INDENT),
        f"{INDENT}result = splitbrain.recheck(PLAN, symptom, measured)",
        f"{INDENT}assert result.passed, result.explanation",
    ]

    # The header is generated last, since writing the rest has shown which names it must provide.
    header = _write_header(writer, paths, passwords)
    blocks = [_docstring(plan, symptom, needs), *header, f"{assignment}\n", "\n".join(function)]
    return "\n\n".join(blocks) + "\n"


def _write_header(writer: SourceWriter, paths: _Paths, passwords: _Passwords) -> list[str]:
    """Return the blocks of imports and constants that the test needs."""
    standard_imports = []
    constants = []
    if passwords.names:
        standard_imports.append("import os")
    if paths.is_used:
        standard_imports.append("from pathlib import Path")
        constants.append("HERE = Path(__file__).resolve().parent")
    constants += [
        f'{name} = os.environ.get("TEST_{name}", "")' for name in passwords.names.values()
    ]
    project_imports = [*writer.imports(), "from splitbrain.pytest_plugin import Runner"]
    return ["\n".join(lines) for lines in (standard_imports, project_imports, constants) if lines]


def _docstring(plan: Plan, symptom: Symptom, needs: Needs) -> str:
    runs = count_text(required_runs(plan, needs.with_faults), "run")
    paragraphs = (
        f"Regression test for {symptom.anomaly}, found by the checker {symptom.checker}.",
        (
            f"The failure {needs}. The test fails as soon as a run shows it, and passes after "
            f"{runs} without it. A run counts if it has a verdict and its faults took hold."
        ),
    )

    # The text comes from a run. Quotes or backslashes in it must not end the docstring.
    plain = [re.sub(r"[^\w .,:;()/-]", "?", paragraph) for paragraph in paragraphs]
    return '"""' + "\n\n".join(textwrap.fill(text, WIDTH - 3) for text in plain) + '\n"""'


def _simplify_plan(plan: Plan) -> Plan:
    """Return the plan without the settings that only served to choose faults or to report on them.

    For example, `drawing`, the strategy for choosing a schedule, is reset to its default.
    """
    # A "last" scenario waits for the time limit of the load. The fixture plays all scenarios, so it
    # becomes an ordinary one, which is played in turn.
    scenarios = [
        structs.replace(scenario, when="in-turn") if scenario.when == "last" else scenario
        for scenario in plan.scenarios
    ]
    return replace(
        plan,
        scenarios=tuple(scenarios),
        drawing=DRAWINGS[0],
        interval_s=None,
        bug=None,
        test="",
        home=None if plan.release else plan.home,
        cluster_options={k: v for k, v in plan.cluster_options.items() if k != "messages"},
    )


@dataclass
class _Paths:
    """Replaces the paths in a plan with expressions that begin at the folder of the test."""

    folder: Path
    is_used: bool = False
    """Whether any expression refers to `HERE`, which the test must then define."""

    def relative(self, plan: Plan) -> Plan:
        parameters = self._values(plan.parameters)
        if plan.workload == "commands":
            parameters["directory"] = self._path(str(plan.parameters["directory"]))
        build = plan.upgrade_to
        if build is not None and build.home is not None:
            build = structs.replace(build, home=self._path(build.home))
        return replace(
            plan,
            upgrade_to=build,
            system=self._plugin(plan.system),
            workload=self._plugin(plan.workload),
            nemeses=tuple(map(self._plugin, plan.nemeses)),
            checkers=tuple(map(self._plugin, plan.checkers)),
            cluster=self._cluster(plan.cluster),
            home=plan.home and self._path(plan.home),
            mounts=tuple(map(self._path, plan.mounts)),
            options=self._values(plan.options),
            parameters=parameters,
        )

    def _plugin(self, name: str) -> str:
        """Make the path in a name such as "db.py:MyDb" relative; leave other names unchanged."""
        match = re.fullmatch(r"(.+\.py)(:\w+)?", name)
        return name if match is None else self._path(match[1], match[2] or "")

    def _values(self, values: Mapping[str, Value]) -> dict[str, Value]:
        """Return options or parameters in which the paths of the project's files are relative.

        Paths outside the working directory stay as they are: they may be meant for the nodes.
        """
        replaced = dict(values)
        for name, value in values.items():
            is_path = isinstance(value, str) and "/" in value and os.path.exists(value)  # noqa: PTH110 - any text
            if is_path and Path(str(value)).resolve().is_relative_to(Path.cwd()):
                replaced[name] = self._path(str(value))
        return replaced

    def _cluster(self, name: str) -> str:
        if name.startswith(VAGRANT):
            folder, machines = _split_vagrant_name(name.removeprefix(VAGRANT))
            folder = os.path.expanduser(folder)  # noqa: PTH111
            return self._path(folder, prefix=VAGRANT, suffix=machines)
        is_file = not catalog.is_builtin("cluster", name) and Path(name).is_file()
        return self._path(name) if is_file else self._plugin(name)

    def _path(self, path: str, suffix: str = "", prefix: str = "") -> str:
        """Return an expression for a path, such as `str(HERE.parent / "bin")`.

        It uses `.parent` instead of "..". Hosts see the file under the same path but lack the
        test's folder, so they could not resolve a path that leads through it.
        """
        absolute = Path(os.path.abspath(path))  # noqa: PTH100 - must not resolve symlinks
        # A path in another top-level directory, such as /opt, is not in the repository.
        if absolute.parts[:2] != self.folder.parts[:2]:
            return f"{prefix}{absolute}{suffix}"
        self.is_used = True
        parts = Path(os.path.relpath(absolute, self.folder)).parts
        levels_up = parts.count("..")
        base = "HERE" + ".parent" * levels_up
        below = "/".join(parts[levels_up:])
        source = f"str({base} / {literal(below)})" if below else f"str({base})"
        if prefix:
            source = f"{literal(prefix)} + {source}"
        if suffix:
            source = f"{source} + {literal(suffix)}"
        return Expression(source)


def _split_vagrant_name(name: str) -> tuple[str, str]:
    """Split DIR:MACHINES into DIR and ":MACHINES", which may be empty. DIR may contain a colon."""
    folder, colon, machines = name.rpartition(":")
    if not colon or Path(name).is_dir():
        return name, ""
    return folder, colon + machines


@dataclass
class _Passwords:
    """Replaces passwords with constants, which the test reads from the environment."""

    names: dict[str, str] = field(default_factory=dict)
    """The constant of each password."""

    def hidden(self, value: Any, name: str = "") -> object:  # noqa: ANN401 - any JSON
        """Return a value in which each text with a password is an expression that rebuilds it.

        name: the key under which the value is stored, which may mark it as a password.
        """
        if isinstance(value, Mapping):
            return {key: self.hidden(item, key) for key, item in value.items()}
        if isinstance(value, (list, tuple)):
            pairs = zip(value, find_secrets_in_items(value), strict=True)
            return type(value)(
                self._hide(item, spans) if spans else self.hidden(item) for item, spans in pairs
            )
        return self._hide(value, find_secrets_in_value(value, name))

    def _hide(self, value: object, found: Iterable[tuple[int, int]]) -> object:
        spans = join_spans([*found, *(find_spellings(value) if type(value) is str else ())])
        if not spans:
            return value
        source = " + ".join(self._split_at_passwords(str(value), spans))
        return Expression(source if isinstance(value, str) else f"int({source} or 0)")

    def _split_at_passwords(self, text: str, spans: Iterable[tuple[int, int]]) -> Iterator[str]:
        """Yield the source of each piece of a text, such as `"user:"`, `PASSWORD`, `"@host"`."""
        position = 0
        for begin, end in spans:
            if before := text[position:begin]:
                yield literal(before)
            yield self._name_constant(text[begin:end])
            position = end
        if rest := text[position:]:
            yield literal(rest)

    def _name_constant(self, password: str) -> str:
        number = len(self.names) + 1
        return self.names.setdefault(password, f"PASSWORD_{number}" if self.names else "PASSWORD")
