"""Finds the test files that are most likely to notice a change of a file, without running any.

Recorded coverage cannot do that alone: a fresh clone has none, and it misses subprocesses,
constants and files other than Python. So this follows names in the text instead. A file uses
another if it imports it, or has its name in a string, as the catalogue and `python -m` do.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import zip_longest
from pathlib import Path

DOTTED_NAME = re.compile(r"\b[\w-]+(?:\.\w+)+")
IMPORT = re.compile(r"^ *(?:from (\S+) )?import (\([^)]*|.*)", re.MULTILINE)
LAST_WORD_OF_STRING = re.compile(r'["/]([\w-]+)"')
UNRELATED = 6
"""The distance of a test that only has a similar path, and the greatest that is followed."""


def is_test(path: Path) -> bool:
    return path.parts[0] == "tests" and path.match("test_*.py") and "testdata" not in path.parts


def nearest_tests(changed: Iterable[Path], python_files: Iterable[Path]) -> list[Path]:
    """Return the related test files, the nearest first. The changed files take turns."""
    users, tests = defaultdict(set), []
    for file in python_files:
        for name in _names_in(file.read_text(errors="replace")):
            users[name].add(file)
        if is_test(file):
            tests.append(file)
    rankings = [_ranked(path, tests, _distances(path, users)) for path in changed]
    return list(dict.fromkeys(test for turn in zip_longest(*rankings) for test in turn if test))


def _ranked(changed: Path, tests: list[Path], distances: dict[Path, int]) -> list[Path]:
    """Order tests by their distance. Shared folders and words in their names bring them closer."""
    scores = {}
    for test in tests:
        folders = set(test.parent.parts[1:]) & set(changed.parent.parts)
        words = _words(test.stem) & _words(f"{changed.parent.name}_{changed.stem}")
        is_namesake = test.stem == f"test_{changed.stem}"
        if test in distances or folders or is_namesake:
            similarity = len(folders) + len(words) + 2 * is_namesake
            scores[test] = distances.get(test, UNRELATED) - similarity
    return sorted(scores, key=lambda test: (test != changed, scores[test], test))


def _distances(changed: Path, users: dict[str, set[Path]]) -> dict[Path, int]:
    """Return the files that use a file, each with the number of steps in between."""
    distances, reached = {}, {changed}
    for distance in range(UNRELATED):
        distances |= dict.fromkeys(reached, distance)
        names = {name for file in reached for name in _names_of(file)}
        reached = {user for name in names for user in users.get(name, ())} - distances.keys()
    return distances


def _names_in(text: str) -> Iterator[str]:
    yield from DOTTED_NAME.findall(text)
    yield from LAST_WORD_OF_STRING.findall(text)
    for package, names in IMPORT.findall(text):
        yield package
        for name in re.findall(r"\w+", names):
            yield f"{package}.{name}" if package else name


def _names_of(path: Path) -> list[str]:
    if path.suffix != ".py":
        return [path.name]
    top, *rest = (path.parent if path.stem == "__init__" else path.with_suffix("")).parts
    if top in ("tests", "docs", "benchmarks", "examples"):
        return [path.name, path.stem, ".".join(rest)]
    return [".".join(["splitbrain", *(rest if top in ("harness", "tools") else [top, *rest])])]


def _words(name: str) -> set[str]:
    return {word.removesuffix("s") for word in re.findall(r"[a-z]{3,}", name.lower())} - {"test"}
