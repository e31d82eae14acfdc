"""Lets `pytest --cluster` mean `--splitbrain-cluster`, unless the project has such an option.

pytest refuses to start if two plug-ins define one option, and a project's conftest.py is loaded
after this plug-in. So `--cluster`, the *short option*, is defined last, and only if it was given
and no other plug-in has defined it. Until then pytest mistakes its value for the path of a test.

The cluster must be known before any conftest.py is imported, because that is when pytest's process
enters the cluster's network. At that point, a project's own `--cluster` can only be found by
searching the text of its conftest.py files.
"""

import contextlib
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

OPTION = "--splitbrain-cluster"
SHORT_OPTION = "--cluster"
_DEST = "splitbrain_cluster"
_DEFINITION = re.compile(rb"""addoption\([^)]*?["']--cluster["']""")


def find_cluster_before_conftests(
    config: pytest.Config, parser: pytest.Parser, args: Sequence[str]
) -> str | None:
    """Return the cluster that the command line names, before any conftest.py is imported."""
    long_value: str | None = getattr(config.known_args_namespace, _DEST)
    if not _is_given_but_undefined(parser, args):
        return long_value or None

    short_value = _read_short_value(args)
    if short_value is not None:
        _remove_from_test_paths(config, short_value)
        is_option_of_project = any(map(_defines_short_option, _list_initial_conftests(config)))
        if is_option_of_project:
            short_value = None
    return long_value or short_value


def _remove_from_test_paths(config: pytest.Config, cluster: str) -> None:
    """Correct pytest, which reads "sim" in `--cluster sim` as a path if the option is undefined."""
    test_paths = config.known_args_namespace.file_or_dir
    if cluster in test_paths and _is_built_in(cluster):
        test_paths.remove(cluster)


def define_short_option(config: pytest.Config, parser: pytest.Parser, args: Sequence[str]) -> None:
    """Define `--cluster` if it is needed. Call it once the first conftest.py files are loaded."""
    if _is_given_but_undefined(parser, args):
        parser.getgroup("splitbrain").addoption(
            SHORT_OPTION, dest=_DEST, help=f"the same as {OPTION}"
        )
    else:
        # Keep `config.getoption("--cluster")` working. If nobody has defined that option, pytest
        # looks for an attribute of this very name.
        setattr(config.option, SHORT_OPTION, getattr(config.known_args_namespace, _DEST))


def _is_given_but_undefined(parser: pytest.Parser, args: Sequence[str]) -> bool:
    """Return whether `--cluster` is given, and no plug-in has defined it so far."""
    if not any(map(_is_short_option, args)):
        return False
    _, unknown = parser.parse_known_and_unknown_args(args)
    return any(map(_is_short_option, unknown))


def _is_short_option(word: str) -> bool:
    return word.partition("=")[0] == SHORT_OPTION


def _read_short_value(args: Sequence[str]) -> str | None:
    """Return the value of the last `--cluster`.

    pytest puts the configured `addopts` first in `args`, so the command line overrides them.
    """
    value = None
    for word, following in zip(args, (*args[1:], None), strict=True):
        if _is_short_option(word):
            value = word.partition("=")[2] or following
    return value


def _is_built_in(cluster: str) -> bool:
    """Return whether a value of `--cluster` names one of splitbrain's kinds of cluster."""
    from splitbrain import catalog  # noqa: PLC0415 - keeps pytest quick

    kinds = map(catalog.cluster_kind, catalog.CLUSTERS)
    return cluster in catalog.CLUSTERS or any(kind.matches(cluster) for kind in kinds)


def _list_initial_conftests(config: pytest.Config) -> Iterator[Path]:
    """Yield the files that pytest may load before it reads the whole command line."""
    directory = config.invocation_params.dir
    paths = [
        directory / word.partition("::")[0] for word in config.known_args_namespace.file_or_dir
    ]
    if not paths:
        paths = [directory, *(config.rootpath / name for name in config.getini("testpaths"))]

    for path in paths:
        yield from path.glob("test*/conftest.py")
        for folder in (path, *path.parents):
            if folder.is_relative_to(config.rootpath):
                yield folder / "conftest.py"


def _defines_short_option(conftest: Path) -> bool:
    with contextlib.suppress(OSError):
        return _DEFINITION.search(conftest.read_bytes()) is not None
    return False
