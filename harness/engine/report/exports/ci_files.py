"""Files for CI systems: a summary in Markdown, and results in JUnit's format."""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from xml.etree import ElementTree as ET

from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Status
from splitbrain.engine.report.commands import command_line, command_to_repeat
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.what_happened import HEADING, step_lines, what_happened
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.headline import about, names_text, unknown_reasons, verdict_reasons
from splitbrain.engine.report.output import write_text
from splitbrain.engine.report.safe_text import escape_markdown
from splitbrain.engine.report.subject import subject_first
from splitbrain.engine.report.warnings import brief_warnings

SIGNS = {Status.VALID: "✅", Status.UNKNOWN: "⚠️", Status.INVALID: "❌"}
SHOWN = 20
"""How many invalid or unknown runs are shown in full, since GitHub limits a page to a megabyte. It
also limits the warnings of valid runs, and the anomalies of one JUnit test case."""
WIDTH = 100
TEXT_LIMIT = 1000
OPERATIONS_SHOWN = 12


@dataclass(slots=True)
class CiFiles:
    """Collects results, and writes the requested files at the end."""

    summary: Path | None = None
    """Path of a Markdown file."""
    junit: Path | None = None
    """Path of an XML file. None: not requested."""
    command: str = "splitbrain run"
    """The command that, with `--seed`, repeats a run that is not stored."""
    _counts: Counter[Status] = field(default_factory=Counter)
    _sections: list[str] = field(default_factory=list)
    _warnings: list[str] = field(default_factory=list)
    _cases: list[ET.Element] = field(default_factory=list)

    def take(self, result: RunResult, path: Path | None) -> None:
        """Add a result. path: the directory of its stored run, if any."""
        if self.summary is None and self.junit is None:
            return
        self._counts[result.status] += 1
        if result.plan is None:  # a history file was checked, and nothing was run
            command = command_line("check", result.path, *result.check_options)
        elif path is None:
            command = f"{self.command} --seed {result.plan.seed}"
        else:
            command = command_to_repeat(path)
        if result.status is not Status.VALID and len(self._sections) < SHOWN:
            self._sections.append("\n".join(_section(result, command)))
        elif result.status is Status.VALID and len(self._warnings) < SHOWN:
            label = escape_markdown(result.label + _names(result))
            texts = (UNICODE.text(text, TEXT_LIMIT) for text in result.warnings)
            self._warnings += [f"- valid, but: {escape_markdown(text)} ({label})" for text in texts]
        self._cases.append(_case(result, command))

    def write(self) -> None:
        """Write the files. Raises: StoreError when one cannot be written."""
        if self.summary is not None:
            write_text(self.summary, self._markdown())
        if self.junit is not None:
            write_text(self.junit, self._xml())

    def _markdown(self) -> str:
        total = sum(self._counts.values())
        counts = ", ".join(f"{n:,} {word.value}" for word, n in self._counts.items())
        # `Status` is ordered from the best to the worst.
        worst = next((s for s in (*reversed(Status),) if self._counts[s]), Status.UNKNOWN)
        sections = self._sections
        left_out = total - self._counts[Status.VALID] - len(sections)
        more = [f"_and {left_out:,} more that are not valid_"] if left_out else []
        head = f"### {SIGNS[worst]} splitbrain: {counts or 'nothing was run'}"
        warnings = ["\n".join(self._warnings)] if self._warnings else []
        return "\n\n".join([head, *sections, *more, *warnings]) + "\n"

    def _xml(self) -> str:
        suite = ET.Element(
            "testsuite",
            name="splitbrain",
            tests=str(len(self._cases)),
            failures=str(self._counts[Status.INVALID]),
            errors=str(self._counts[Status.UNKNOWN]),
        )
        suite.extend(self._cases)
        ET.indent(suite)
        return ET.tostring(suite, encoding="unicode", xml_declaration=True) + "\n"


def _names(result: RunResult) -> str:
    return "" if result.plan is None else f", {names_text(result.plan, UNICODE)}"


def _section(result: RunResult, command: str) -> Iterator[str]:
    """Yield the section of a run that is not valid: worst anomaly, drawing, reasons, command."""
    from splitbrain.engine.report.pictures.choice import picture_of  # noqa: PLC0415 - valid runs need none
    from splitbrain.engine.report.terminal.picture import picture_lines  # noqa: PLC0415
    from splitbrain.engine.report.terminal.timeline import draw  # noqa: PLC0415

    yield f"#### {SIGNS[result.status]} {escape_markdown(result.label + _names(result))}\n"
    # `subject_first` begins with the report's main anomaly. An unknown run may have none.
    for _, anomaly in subject_first(result)[:1]:
        explanation = UNICODE.text(anomaly.explanation, TEXT_LIMIT)
        yield f"**{escape_markdown(anomaly.name)}**: {escape_markdown(explanation)}"
        account = Account.of(result.evidence)
        operations = anomaly.operations[:OPERATIONS_SHOWN]
        origin_ns = result.evidence.origin_ns
        if picture := picture_of(account, anomaly, UNICODE):
            drawn = picture_lines(picture, UNICODE, WIDTH)
        else:
            drawn = draw(operations, account.faults, WIDTH, origin_ns=origin_ns)
        lines = [line.plain for line in drawn]
        if steps := _what_happened(result):
            lines += ["", *steps] if lines else steps
        if lines:
            yield "\n".join(["", *(f"    {line}".rstrip() for line in lines), ""])
    for line in _why(result):
        yield f"- {escape_markdown(line)}"

    # The first two lines of the description are enough to recognise the run.
    for line in about(result, UNICODE)[:2]:
        yield f"- {escape_markdown(line)}"
    yield f"\n{as_code(command)}"


def _what_happened(result: RunResult) -> list[str]:
    """Return the steps around the worst anomaly below their heading; nothing if there are none."""
    account = Account.of(result.evidence)
    for _, anomaly in subject_first(result)[:1]:
        if lines := step_lines(account, what_happened(account, anomaly)):
            return [f"{HEADING}:", *(f"  {UNICODE.text(line, TEXT_LIMIT)}" for line in lines)]
    return []


def as_code(command: str) -> str:
    """Return a command as inline code of Markdown, whatever it contains."""
    fence = "`" * (max(map(len, re.findall("`+", command)), default=0) + 1)
    return f"{fence}{command}{fence}"


def _why(result: RunResult) -> list[str]:
    """Return the reasons for a verdict, followed by the first warnings."""
    lines = [reason.text for reason in verdict_reasons(result, UNICODE)]
    lines += unknown_reasons(result, UNICODE)[:3] if result.status is Status.UNKNOWN else ()
    return [*lines, *brief_warnings(result, UNICODE)]


def _case(result: RunResult, command: str) -> ET.Element:
    """Return a JUnit test case: an invalid run is a failure, and an unknown one is an error."""
    plan = result.plan
    case = ET.Element(
        "testcase",
        classname=UNICODE.text(result.label, 200),
        name=UNICODE.text(str(result.path)) if plan is None else f"seed {plan.seed}",
        time=f"{0.0 if plan is None else plan.time_limit_s:g}",
    )
    if result.status is Status.VALID:
        if result.warnings:
            ET.SubElement(case, "system-out").text = UNICODE.text("; ".join(result.warnings))
        return case
    reasons = _why(result)
    tag = "failure" if result.status is Status.INVALID else "error"
    problem = ET.SubElement(case, tag, message="; ".join(reasons)[:TEXT_LIMIT])
    details = [
        f"{item.name}: {UNICODE.text(item.explanation, TEXT_LIMIT)}"
        for _, item in subject_first(result)[:SHOWN]
    ]

    # The "what happened" lines are about the first anomaly, so insert them right after it.
    details[1:1] = _what_happened(result)
    problem.text = "\n".join([*(UNICODE.text(line) for line in details or reasons), command])
    return case
