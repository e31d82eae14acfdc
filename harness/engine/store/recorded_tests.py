"""What pytest knows about the tests of a run: their outcomes, their failures and their output.

A run ends before its test does, so this is no evidence of the run, and no verdict depends on it.
It is appended to a file in the run's directory, one line for each report of a test.
"""

from contextlib import suppress
from pathlib import Path
from typing import Literal

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.script import SourceLine
from splitbrain.util.masking import mask_struct
from splitbrain.util.untrusted_files import read_regular

TESTS = "tests.jsonl"
LIMIT_BYTES = 256 * 1024 * 1024


class OwnOutput(msgspec.Struct, frozen=True, omit_defaults=True):
    """A line that a test printed, a record that it logged, or the exception of a thread."""

    unix_us: int
    text: str
    level: Literal["", "warning", "error"] = ""
    simulated_us: int | None = None
    """In the simulator, the time since the load began."""


class SourceExcerpt(msgspec.Struct, frozen=True):
    """The source of a function."""

    file: str
    first_number: int
    text: str


class RecordedTest(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One test. Its texts have to be escaped."""

    id: str
    outcome: str
    """pytest's word, such as "passed", "failed" or "xfailed"."""
    line: SourceLine | None = None
    """Where it has raised an exception, if it has."""
    message: str = ""
    notes: tuple[str, ...] = ()
    """The notes of its exception that have one line. Longer ones are in the traceback."""
    traceback: str = ""
    captured: str = ""
    """What pytest has captured of a failed test, which includes the output of its subprocesses."""
    sources: tuple[SourceExcerpt, ...] = ()
    output: tuple[OwnOutput, ...] = ()
    dropped_output: int = 0
    """How many earlier items of output were not kept."""


def append_test(run: Path, test: RecordedTest) -> None:
    """Store a test with its run, in place of an earlier record of that test. Raises: OSError."""
    with (run / TESTS).open("ab") as file:
        file.write(msgspec.json.encode(mask_struct(test)) + b"\n")


def read_tests(run: Path) -> list[RecordedTest]:
    """Return the tests of a run in their order, without those whose records are damaged."""
    try:
        lines = read_regular(run / TESTS, LIMIT_BYTES).splitlines()
    except UsageError:  # no test has made this run, or an older release has
        return []

    tests = {}
    for line in lines:
        with suppress(ValueError, RecursionError):
            test = msgspec.json.decode(line, type=RecordedTest)
            tests[test.id] = test
    return [*tests.values()]
