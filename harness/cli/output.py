"""The output of commands, with handling of closed pipes and streams."""

import json
import os
import sys
import traceback
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

import click

from splitbrain.core.errors import HarnessError
from splitbrain.core.exit_code import choose_exit_code, code_by_policy

if TYPE_CHECKING:
    from rich.console import Console

    from splitbrain.core.run import RunResult


OWN_PROCESS = object()
"""As the `obj` of click's context, it marks a command that has its process to itself."""


class Collected(list["RunResult"]):
    """Receives the results that `--json` would print, for a caller in Python."""

    summary: object = None
    """The summary of a hunt."""
    summary_path: Path | None = None
    """Where the summary of a hunt or of simulated seeds is stored."""

    def __reduce__(self) -> tuple[object, ...]:
        """Pickle only the paths of the runs. Their evidence is large, and is in the store."""
        return _load_results, ([result.path for result in self],), vars(self)


def _load_results(paths: Sequence[Path]) -> Collected:
    from splitbrain.formats.checking.check import show_path  # noqa: PLC0415

    return Collected(map(show_path, paths))


def print_json(result: RunResult, path: Path | None, collected: Collected | None = None) -> None:
    """Print a result as one line of JSON, or else add it to what a caller in Python has collected.

    path: the directory of the stored run, or None if the run was not stored.
    """
    if collected is not None:
        # A series of runs keeps their evidence only in the store, so load the full result from
        # there.
        collected += [result] if path is None or path == result.path else _load_results([path])
        return
    from splitbrain.engine.report.exports.as_json import result_as_json  # noqa: PLC0415

    value = result_as_json(result) | {"path": None if path is None else str(path)}
    print_as_json(value)


def print_as_json(value: object) -> None:
    """Print a value as one line of JSON, with its secrets masked."""
    from splitbrain.util.masking import mask_value  # noqa: PLC0415

    click.echo(json.dumps(mask_value(value)))


def console(*, stderr: bool = False) -> Console:
    """Return a console for standard output or standard error."""
    from rich.console import Console  # noqa: PLC0415

    return Console(stderr=stderr, highlight=False, markup=False, emoji=False)


def say(line: str, code: int) -> int:
    """Print an escaped line on standard error, and return `code`, the caller's exit code."""
    from splitbrain.engine.report.safe_text import safe  # noqa: PLC0415

    with suppress(OSError):  # if standard error is closed there is still the exit code
        click.echo(f"splitbrain: {safe(line)}", err=True)
    return code


def print_line(line: str) -> None:
    """Print a line on standard output, with control characters escaped."""
    from splitbrain.engine.report.safe_text import safe  # noqa: PLC0415

    with ignoring_closed_pipe():
        click.echo(safe(line))


def store_traceback(error: BaseException) -> str:
    """Write the traceback to a file, and return a line that names it."""
    import platformdirs  # noqa: PLC0415

    from splitbrain.util.masking import mask_text  # noqa: PLC0415

    line = f"the harness failed: {type(error).__name__}: {error}".splitlines()[0]
    file = Path(platformdirs.user_state_dir("splitbrain")) / "crash.log"
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(mask_text("".join(traceback.format_exception(error))))
    except OSError as refused:
        return f"{line} (and its traceback cannot be written: {refused.strerror})"
    return f"{line}; the traceback is in {file}"


class Results:
    """Shows the results of a command as they come, and writes the files for CI.

    summary, junit: paths of these files, None if not requested. required: how many results have to
    be valid, see `code_by_policy`. collected: takes the place of standard output for `as_json`.
    """

    def __init__(
        self,
        *,
        as_json: bool,
        summary: Path | None = None,
        junit: Path | None = None,
        required: str = "all",
        verbose: bool = False,
        collected: Collected | None = None,
    ) -> None:
        from splitbrain.engine.report.exports.ci_files import CiFiles  # noqa: PLC0415

        self.as_json = as_json
        self.files = CiFiles(summary, junit)
        self._required = required
        self.verbose = verbose
        self.collected = collected
        self._results: list[RunResult] = []

    def add(self, result: RunResult) -> None:
        with ignoring_closed_pipe():
            if self.as_json:
                print_json(result, result.path, self.collected)
            else:
                from splitbrain.engine.report.terminal.console import show_result  # noqa: PLC0415

                show_result(console(), result, verbose=self.verbose)
        self.add_printed(result)

    def add_printed(self, result: RunResult) -> None:
        """Add a result that was already printed."""
        self.files.take(result, result.path)
        # `bare` drops the evidence and the schedule, to save memory when there are many results.
        self._results.append(result.bare())

    def finish(self) -> int:
        """Write the files, print a summary of several results, and return the exit code."""
        self.files.write()
        if not self.as_json:
            from splitbrain.engine.report.terminal.console import show_summary  # noqa: PLC0415

            with ignoring_closed_pipe():
                show_summary(console(), self._results)
        return self.exit_code(self._results)

    def exit_code(self, results: Sequence[RunResult]) -> int:
        return code_by_policy([choose_exit_code(result) for result in results], self._required)


@contextmanager
def ignoring_closed_pipe() -> Iterator[None]:
    """Ignore closed pipes: the exit code still shows the verdict.

    Raises: HarnessError when the output cannot be written for another reason.
    """
    try:
        yield
        sys.stdout.flush()
    except BrokenPipeError:
        close_output()
    except OSError as error:
        close_output()
        raise HarnessError(f"cannot write the output: {error.strerror}") from error


def fill_closed_streams() -> None:
    """Open /dev/null in place of each standard stream that is closed.

    Otherwise the next file to be opened would get that stream's descriptor, and output meant for
    the stream would end up in the file.
    """
    # `open` returns the lowest free descriptor, so this fills the gaps among 0, 1 and 2.
    while (number := os.open(os.devnull, os.O_RDWR)) <= 2:
        pass
    os.close(number)
    for name in ("stdout", "stderr"):
        if getattr(sys, name) is None:
            setattr(sys, name, open(os.devnull, "w"))  # noqa: PTH123, SIM115 - open until exit


def close_output() -> None:
    """Discard all further output; Python would otherwise report the closed pipe again."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
