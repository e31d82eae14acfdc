"""Guards: checks that notice a probable mistake in a test, but could also stop a right one.

The problem: such a check must not break a test that works today, and yet a project wants its
mistakes to fail. Users also need to silence one guard in one test.

The method: a guard is a Python warning of the class `GuardWarning`, so pytest's filters apply. The
session adds a filter of its own, behind those that name this class or a message, and before all
others. With strictness its action is "error". Otherwise it keeps a general `-W error` from failing
the test.

A guard that the test's own call notices is raised in that call. One that the run or another thread
notices is *deferred*, until the block is left or else the test's setup, call or teardown ends.

What no right test does is no guard, but a *mistake*, and fails whatever the filters say. One that
cannot be raised where it is made is deferred in the same way.

Like Python's filters, the lists of guards belong to the process, which runs one test at a time.
"""

import re
import warnings
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from splitbrain.core.errors import GuardWarning, UsageError
from splitbrain.pytest_plugin.recording import RECORDING, Recording

if TYPE_CHECKING:
    from splitbrain.core.script import SourceLine

__tracebackhide__ = True

OPTION = "--splitbrain-strict"
_OWN_FILTER = "(?#splitbrain)"
"""A pattern that matches every module, and tells the session's filter from those of users."""
_AT_LINE = re.compile(r"([^\s:]+):(\d+): (.*)", re.DOTALL)

_deferred: list[str] = []
_deferred_mistakes: list[str] = []
_checks: dict[int, Callable[[], str | None]] = {}
_stopped_lines: set[str] = set()
"""Where a guard has raised. What such a line has left undone is no second mistake."""
_for_report: dict[str, None] = {}
"""The guards of the current test that no filter has ignored, in their order."""
_registry: dict[Any, Any] = {}
"""Where `warnings` notes what it has shown, so that a guard in a loop is shown once."""


def raise_guard(text: str, line: SourceLine) -> None:
    """Warn of a probable mistake at a line of the test. Raises: GuardWarning under strictness."""
    try:
        _warn(text, line.file, line.number, shown=f"{line}: {text}")
    except GuardWarning:
        _stopped_lines.add(str(line))
        raise


def defer_guards(texts: Iterable[str]) -> None:
    """Keep guards for `raise_deferred_guards`. Each may begin with its line, as "file:7: "."""
    _deferred.extend(texts)


def defer_mistake(text: str, line: SourceLine) -> None:
    """Keep a certain mistake for `raise_deferred_guards`. It replaces the guards of its line."""
    _deferred_mistakes.append(f"{line}: {text}")
    _stopped_lines.add(str(line))


def drop_deferred_guards() -> None:
    """Forget the deferred guards, which belong to an example that Hypothesis has given up."""
    _deferred.clear()
    _deferred_mistakes.clear()


def defer_check(key: int, check: Callable[[], str | None]) -> None:
    """Ask a function for a mistake when the test ends. It replaces an earlier one with this key."""
    _checks[key] = check


@contextmanager
def _ending_with_checks() -> Iterator[None]:
    try:
        yield
    finally:
        mistakes = dict.fromkeys(text for key in [*_checks] if (text := _checks.pop(key)()))
        _for_report.update(mistakes)  # for the case that the test has an exception of its own
    if mistakes:
        pytest.fail("\n".join(mistakes), pytrace=False)


def raise_deferred_guards() -> None:
    """Warn of each deferred guard.

    Raises: one UsageError for all mistakes, or one GuardWarning for all guards under strictness.
    """
    texts = [_deferred.pop(0) for _ in range(len(_deferred))]
    errors = []
    for text in dict.fromkeys(texts):
        file, number, message = _split(text)
        if f"{file}:{number}" in _stopped_lines:
            continue
        try:
            _warn(message, file, number, shown=text)
        except GuardWarning:
            errors.append(text)

    mistakes = dict.fromkeys(_deferred_mistakes.pop(0) for _ in range(len(_deferred_mistakes)))
    _for_report.update(mistakes)  # for the case that the test has an exception of its own
    if mistakes:
        raise UsageError("\n".join(mistakes))
    if errors:
        raise GuardWarning("\n".join(errors))


def _split(text: str) -> tuple[str, int, str]:
    """Return the file, the number of the line and the message of a guard."""
    found = _AT_LINE.fullmatch(text)
    return (found[1], int(found[2]), found[3]) if found else ("splitbrain", 0, text)


def _warn(message: str, file: str, number: int, *, shown: str) -> None:
    module = Path(file).stem
    if _find_action(message, module, number) != "ignore":
        _for_report[shown] = None
    warnings.warn_explicit(message, GuardWarning, file, number, module, _registry)


def _find_action(message: str, module: str, number: int) -> str:
    """Return what Python's filters will do with a guard, which `warnings` does not tell."""
    for action, of_message, category, of_module, of_number in warnings.filters:
        matches_place = _matches(of_module, module) and of_number in (0, number)
        if issubclass(GuardWarning, category) and _matches(of_message, message) and matches_place:
            return action
    return "default"


def _matches(pattern: re.Pattern[str] | str | None, text: str) -> bool:
    if isinstance(pattern, re.Pattern):
        return pattern.match(text) is not None
    return pattern in (None, text)


def _names_message(pattern: re.Pattern[str] | str | None) -> bool:
    return isinstance(pattern, re.Pattern) and pattern.pattern != ""


def _add_own_filter(*, is_strict: bool) -> None:
    """Put the session's filter behind the user's filters for guards, and before all others."""
    filters = [it for it in warnings.filters if getattr(it[3], "pattern", None) != _OWN_FILTER]
    specific = [it for it in filters if it[2] is GuardWarning or _names_message(it[1])]
    general = [it for it in filters if it not in specific]
    warnings.filters = general
    is_ignored = _find_action("", "", 0) == "ignore"

    action = "error" if is_strict else "ignore" if is_ignored else "default"
    own = (action, None, GuardWarning, re.compile(_OWN_FILTER), 0)
    # Only copies for guards move to the front, so that other warnings meet the same order.
    for_guards = [
        (its_action, message, GuardWarning, module, number)
        for its_action, message, category, module, number in specific
        if issubclass(GuardWarning, category)
    ]
    warnings.filters = [*dict.fromkeys([*for_guards, own, *filters])]


class GuardHooks:
    """The pytest plug-in that applies strictness to each test, and gives it its guards."""

    def __init__(self) -> None:
        self._item: pytest.Item | None = None
        self._is_enabled = False
        self._read_strictness = cache(_read_strictness)  # parsing takes longer than many a test

    def enable(self) -> None:
        """Apply strictness to this test and all later ones. Other sessions read no settings."""
        if not self._is_enabled and self._item is not None:
            _add_own_filter(is_strict=self.is_strict(self._item))
            self._is_enabled = True

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> Generator[None]:
        """Set the filter, which pytest removes after each test."""
        self._item = item
        with self.ending_with_guards(item):
            if self._is_enabled:
                _add_own_filter(is_strict=self.is_strict(item))
            yield

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None]:
        """Raise the guards that the test, or in the teardown its fixtures, have deferred."""
        with self.ending_with_guards(item), _ending_with_checks():
            yield

    pytest_runtest_teardown = pytest_runtest_call

    @contextmanager
    def ending_with_guards(self, item: pytest.Item) -> Iterator[None]:
        """Raise the deferred guards afterwards. Those that do not fail the test go into its row."""
        failure = ""
        try:
            yield
            raise_deferred_guards()
        except (UsageError, pytest.fail.Exception) as error:
            failure = str(error)
            raise
        finally:
            with suppress(UsageError):  # the test's own exception says more
                raise_deferred_guards()
            untold = [text for text in _for_report if _split(text)[2] not in failure]
            if untold and self._is_enabled:
                item.stash.setdefault(RECORDING, Recording()).warnings.extend(untold)
            _for_report.clear()
            _registry.clear()
            _stopped_lines.clear()

    def is_strict(self, item: pytest.Item) -> bool:
        """Return the option, or else the setting that is nearest to the test."""
        if item.config.getoption(OPTION):
            return True
        folders = [it for it in item.path.parents if it.is_relative_to(item.config.rootpath)]
        for folder in (*(folders or [item.path.parent]), item.config.invocation_params.dir):
            try:
                if (is_strict := self._read_strictness(folder)) is not None:
                    return is_strict
            except UsageError as error:
                where = f"in {folder}, which was searched for the setting `strict`"
                defer_guards([f"{error} ({where})"])
        return False


HOOKS = pytest.StashKey[GuardHooks]()


def _read_strictness(folder: Path) -> bool | None:
    from splitbrain.cli.settings import read_strictness  # noqa: PLC0415 - keeps pytest quick

    return read_strictness(folder)
