"""Lets `pytest --cluster` mean `--splitbrain-cluster`, unless the project has such an option.

pytest refuses to start if two plug-ins define one option, and a project's conftest.py is loaded
after this plug-in. So `--cluster` is defined last, and only if it was given and nobody else knows
it. Until then pytest takes its value for the path of a test, which has to be put right.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

OPTION = "--splitbrain-cluster"
SHORT = "--cluster"
_DEST = "splitbrain_cluster"
_DEFINITION = re.compile(rb"""addoption\([^)]*?["']--cluster["']""")


def cluster_before_conftests(
    config: pytest.Config, parser: pytest.Parser, args: Sequence[str]
) -> str | None:
    """Return the cluster that the command line names, before any conftest.py is imported."""
    known = config.known_args_namespace
    short = _value_of_short(args) if _is_undefined(parser, args) else None
    if short is not None and short in known.file_or_dir and _is_built_in(short):
        known.file_or_dir.remove(short)  # or pytest would look for conftest.py beside it
    if short is not None and any(map(_defines_short, _first_conftests(config))):
        short = None
    named: str | None = getattr(known, _DEST)
    return named or short


def define_short(config: pytest.Config, parser: pytest.Parser, args: Sequence[str]) -> None:
    """Define `--cluster` if it is needed. Call it once the first conftest.py files are loaded."""
    if _is_undefined(parser, args):
        parser.getgroup("splitbrain").addoption(SHORT, dest=_DEST, help=f"the same as {OPTION}")
    else:  # for `config.getoption("--cluster")`, which looks here only if nobody defines it
        setattr(config.option, SHORT, getattr(config.known_args_namespace, _DEST))


def _is_undefined(parser: pytest.Parser, args: Sequence[str]) -> bool:
    """Return whether `--cluster` is given, and no plug-in has defined it so far."""
    if not any(map(_is_short, args)):
        return False
    _, unknown = parser.parse_known_and_unknown_args(args)
    return any(map(_is_short, unknown))


def _is_short(word: str) -> bool:
    return word.partition("=")[0] == SHORT


def _value_of_short(args: Sequence[str]) -> str | None:
    """Return the value of the last `--cluster`: the command line comes after `addopts`."""
    value = None
    for word, following in zip(args, (*args[1:], None), strict=True):
        if _is_short(word):
            value = word.partition("=")[2] or following
    return value


def _is_built_in(cluster: str) -> bool:
    from splitbrain import catalog  # noqa: PLC0415 - keeps pytest quick

    kinds = map(catalog.cluster_kind, catalog.CLUSTERS)
    return cluster in catalog.CLUSTERS or any(kind.matches(cluster) for kind in kinds)


def _first_conftests(config: pytest.Config) -> Iterator[Path]:
    """Yield the files that pytest may load before it reads the whole command line."""
    here = config.invocation_params.dir
    paths = [here / word.partition("::")[0] for word in config.known_args_namespace.file_or_dir]
    for path in paths or [here, *(config.rootpath / name for name in config.getini("testpaths"))]:
        yield from path.glob("test*/conftest.py")
        for folder in (path, *path.parents):
            if folder.is_relative_to(config.rootpath):
                yield folder / "conftest.py"


def _defines_short(conftest: Path) -> bool:
    with contextlib.suppress(OSError):
        return _DEFINITION.search(conftest.read_bytes()) is not None
    return False
