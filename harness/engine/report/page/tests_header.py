"""The top of a test's page: its name, pytest's outcome, and the failing line with its message.

A run writes its page before pytest knows how the test ends. Drawing the page again would mean
reading the whole run. So this part of it depends only on the records of the tests, stands between
comments that mark it, and is replaced in the finished page.
"""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from splitbrain.analysis.log_levels import guess_level
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.html import asset, html
from splitbrain.engine.report.page import PAGE
from splitbrain.engine.store.recorded_tests import RecordedTest, read_tests
from splitbrain.engine.store.run_directory import RunDirectory

LINE_LIMIT = 1000
MESSAGE_LINES = 12
PROBLEMS_SHOWN = 3

_STYLES = {"passed": "valid", "failed": "invalid"}
_NEEDLESS_LINES = ("", "Use -v to get more diff")
_VERDICT = re.compile(r"(?:assert <Checked )?(?:invalid|unknown): ")
"""Begins a message that repeats the verdict, which the page explains by itself."""
_OBJECT_OF_CALL = re.compile(r" \+ +where (?:\w+ = <.*>\.\w+$|<\w+\.[\w.]+[( ].{100,}> = )")
"""Matches what pytest says about a driver or its method, which is long and in the traceback."""
_CAPTURED_STREAM = re.compile(r"(?ms)^--- Captured std\w+ \w+ ---\n(.*?)(?=^--- Captured |\Z)")
_STACK = (" ", "\t", "Traceback (")
_MARKED = re.compile(rb"<!--(title|tests)-->.*?<!--/\1-->", re.DOTALL)


def update_page(run: Path) -> None:
    """Put the tests of a run on its page, if it has one yet. Raises: OSError, StoreError."""
    if not (run / PAGE).is_file():
        return
    template = asset(__package__, "tests_header.html") + "{{ title(tests) }}{{ header(tests) }}"
    fresh = html(template, style="", tests=describe_tests(read_tests(run))).encode()
    parts = {part[1]: part[0] for part in _MARKED.finditer(fresh)}
    page = _MARKED.sub(lambda part: parts[part[1]], (run / PAGE).read_bytes(), count=len(parts))
    RunDirectory(run).write(PAGE, page)


def describe_tests(tests: Sequence[RecordedTest]) -> list[Mapping[str, object]]:
    """Return the template's values for each test."""
    return [_describe_test(test) for test in tests]


def escape_lines(text: str) -> str:
    """Make a text printable, but keep its line breaks."""
    return "\n".join(UNICODE.text(line.expandtabs(4), LINE_LIMIT) for line in text.splitlines())


def _list_problems(test: RecordedTest) -> list[tuple[str, str]]:
    """Return the level and the text of a test's first errors, and of a failed one's warnings."""
    levels = ("error",) if test.outcome == "passed" else ("error", "warning")
    lines = [(item.level, item.text.partition("\n")[0]) for item in test.output]
    # What subprocesses print is only in the streams that pytest has captured.
    heard = {line.strip() for item in test.output for line in item.text.splitlines()}
    for stream in _CAPTURED_STREAM.findall(test.captured):
        unheard = (line for line in stream.splitlines() if line.strip() not in heard)
        lines += [(guess_level(line), line) for line in unheard if not line.startswith(_STACK)]

    by_form: dict[str, tuple[str, str]] = {}
    for level in levels:
        for line_level, line in lines:
            if line_level == level and len(by_form) < PROBLEMS_SHOWN:
                text = UNICODE.text(line, LINE_LIMIT)
                by_form.setdefault(re.sub(r"\d+", "", text), (level, text))
    return [*by_form.values()]


def _describe_test(test: RecordedTest) -> Mapping[str, object]:
    file, _, name = test.id.partition("::")
    message = [line for line in test.message.splitlines() if line.strip() not in _NEEDLESS_LINES]
    message = [line for line in message if not _OBJECT_OF_CALL.match(line)]
    message = [*message[: 1 if _VERDICT.match(test.message) else MESSAGE_LINES], *test.notes]
    return {
        "name": UNICODE.text(name or file),
        "file": UNICODE.text(file) if name else "",
        "outcome": UNICODE.text(test.outcome),
        "style": _STYLES.get(test.outcome, "unknown"),
        "place": "" if test.line is None else UNICODE.text(str(test.line)),
        "code": "" if test.line is None else UNICODE.text(test.line.code, LINE_LIMIT),
        "message": escape_lines("\n".join(message)),
        "problems": _list_problems(test),
        "traceback": escape_lines(test.traceback),
        "captured": escape_lines(test.captured),
        "data": {
            "id": test.id,
            "place": None if test.line is None else [test.line.file, test.line.number],
            "sources": [[it.file, it.first_number, escape_lines(it.text)] for it in test.sources],
            "output": [
                [item.unix_us, item.simulated_us, escape_lines(item.text), item.level]
                for item in test.output
            ],
            "dropped": test.dropped_output,
        },
    }
