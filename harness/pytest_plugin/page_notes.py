"""Stores a test's outcome, failure and output with its runs, and adds them to their pages.

Every pytest session on the machine loads this module, so it imports the rest of splitbrain only
once a test has made a run.
"""

import inspect
import linecache
from collections.abc import Generator, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from traceback import walk_tb
from types import CodeType
from typing import TYPE_CHECKING

import pytest

from splitbrain.core.errors import HarnessError
from splitbrain.pytest_plugin.own_output import Line, OutputListener
from splitbrain.pytest_plugin.repeats import SEED_FIXTURE
from splitbrain.user_code.tracebacks import error_text

if TYPE_CHECKING:
    from splitbrain.engine.store.recorded_tests import OwnOutput, RecordedTest, SourceExcerpt

TEXT_LIMIT = 40_000
"""Of a longer traceback or captured output, the end is kept."""
RUNS_WITH_OUTPUT = 5
"""A test may make hundreds of runs. Only the last ones get a copy of its output."""


@dataclass(slots=True)
class _Notes:
    """What is known of a test, until its last report."""

    listener: OutputListener = field(default_factory=OutputListener)
    runs: list[Path] = field(default_factory=list)
    test: RecordedTest | None = None


_NOTES = pytest.StashKey[_Notes]()


class OutputPlugin:
    """The pytest plug-in that listens to the output of the tests that use splitbrain."""

    # The innermost wrapper, so that pytest has begun to capture by then.
    @pytest.hookimpl(wrapper=True, trylast=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None]:
        __tracebackhide__ = True
        if SEED_FIXTURE not in getattr(item, "fixturenames", ()):
            return (yield)
        with item.stash.setdefault(_NOTES, _Notes()).listener.listening():
            return (yield)

    pytest_runtest_setup = pytest_runtest_teardown = pytest_runtest_call


def note_report(
    report: pytest.TestReport,
    item: pytest.Item,
    error: BaseException | None,
    paths: Iterable[str | None],
) -> None:
    """Bring the runs of a test up to date with a report of it.

    paths: those of its runs and hunts since its last report.
    """
    notes = item.stash.setdefault(_NOTES, _Notes())
    new_runs = [Path(path) for path in paths if path and Path(path).is_dir()]
    notes.runs += [run for run in new_runs if run not in notes.runs]
    if report.when == "teardown":
        del item.stash[_NOTES]  # pytest keeps its items until the session ends

    has_failed_before = notes.test is not None and notes.test.outcome == "failed"
    is_news = not has_failed_before and (report.when == "call" or not report.passed)
    if is_news:
        notes.test = _describe_test(report, item, error)
    if notes.test is not None and (is_news or new_runs):
        for run in notes.runs:
            with suppress(OSError, HarnessError):  # a test may delete its runs
                _store(run, notes.test, notes.listener, run in notes.runs[-RUNS_WITH_OUTPUT:])


def _store(run: Path, test: RecordedTest, listener: OutputListener, has_output: bool) -> None:
    from msgspec import structs  # noqa: PLC0415 - keeps pytest quick

    from splitbrain.engine.report.page.tests_header import update_page  # noqa: PLC0415
    from splitbrain.engine.store.recorded_tests import append_test  # noqa: PLC0415

    output = tuple(_date_output([*listener.lines], run)) if has_output else ()
    dropped = max(0, listener.count - len(output))
    append_test(run, structs.replace(test, output=output, dropped_output=dropped))
    update_page(run)


def _date_output(lines: Iterable[Line], run: Path) -> Iterator[OwnOutput]:
    from splitbrain.analysis.log_levels import guess_level  # noqa: PLC0415
    from splitbrain.engine.store.recorded_tests import OwnOutput  # noqa: PLC0415 - keeps pytest quick

    simulated_us = None
    for line in lines:
        if (time_s := line.simulated_times_s.get(str(run))) is not None:
            simulated_us = round(time_s * 1e6)
        level = guess_level(line.text) if line.level is None else line.level
        yield OwnOutput(line.unix_ns // 1000, _repair(line.text), level, simulated_us)


def _describe_test(
    report: pytest.TestReport, item: pytest.Item, error: BaseException | None
) -> RecordedTest:
    from splitbrain.core.script import SourceLine  # noqa: PLC0415 - keeps pytest quick
    from splitbrain.engine.store.recorded_tests import RecordedTest  # noqa: PLC0415

    outcome: str = report.outcome
    if report.skipped and hasattr(report, "wasxfail"):
        outcome = "xfailed"
    elif isinstance(error, KeyboardInterrupt):
        outcome = "interrupted"

    frames = [] if error is None or report.passed else _list_failing_frames(item, error)
    line = None
    if frames:
        code, number = frames[-1]
        text = linecache.getline(code.co_filename, number).strip()
        line = SourceLine(_repair(Path(code.co_filename).name), number, text)

    functions = [getattr(item, "function", None), *(code for code, _ in frames)]
    notes = () if report.passed else map(str, getattr(error, "__notes__", ()))
    sections = report.sections if report.failed else ()
    captured = "\n".join(f"--- {title} ---\n{text}" for title, text in sections)
    return RecordedTest(
        id=_repair(item.nodeid),
        outcome=outcome,
        line=line,
        message="" if report.passed else _repair(_read_message(report, error)[:TEXT_LIMIT]),
        notes=tuple(_repair(note) for note in notes if "\n" not in note),
        traceback=_repair(report.longreprtext[-TEXT_LIMIT:]) if report.failed else "",
        captured=_repair(captured[-TEXT_LIMIT:]),
        sources=tuple(dict.fromkeys(filter(None, map(_read_source, functions)))),
    )


def _list_failing_frames(item: pytest.Item, error: BaseException) -> list[tuple[CodeType, int]]:
    """Return the test's frames at a failure, which is inside a block that an error has left."""
    notes = getattr(error, "__notes__", ())
    if error.__context__ and any(str(note).startswith("the block was left at") for note in notes):
        return list_own_frames(item, error.__context__) or list_own_frames(item, error)
    return list_own_frames(item, error)


def list_own_frames(item: pytest.Item, error: BaseException) -> list[tuple[CodeType, int]]:
    """Return the frames of a traceback that are in the test's project, not in a library."""
    frames = []
    for frame, number in walk_tb(error.__traceback__):
        file = Path(frame.f_code.co_filename)
        module = str(frame.f_globals.get("__name__"))
        is_library = "site-packages" in file.parts or module.startswith("splitbrain.")
        if file == item.path or (file.is_relative_to(item.config.rootpath) and not is_library):
            frames.append((frame.f_code, number))
    return frames


def _read_message(report: pytest.TestReport, error: BaseException | None) -> str:
    if error is None:  # as for a strict xfail that has passed
        return report.longreprtext
    plain = (AssertionError, pytest.fail.Exception, pytest.skip.Exception)
    return error_text(error, shorten=str, plain=plain)


def _read_source(function: object) -> SourceExcerpt | None:
    from splitbrain.engine.store.recorded_tests import SourceExcerpt  # noqa: PLC0415 - keeps pytest quick

    try:
        original = inspect.unwrap(function)  # type: ignore[arg-type]
        lines, first_number = inspect.getsourcelines(original)
        file = Path(inspect.getfile(original)).name
    except OSError, TypeError, ValueError, SyntaxError:
        return None
    return SourceExcerpt(_repair(file), max(1, first_number), "".join(lines)[:TEXT_LIMIT])


def _repair(text: str) -> str:
    """Replace lone surrogates, which JSON cannot hold."""
    return text.encode(errors="replace").decode()
