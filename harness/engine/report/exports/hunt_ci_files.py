"""Writes the result of a hunt for CI systems, as Markdown and as JUnit XML.

Both files list findings instead of runs, since hundreds of runs would bury the few findings.
`entry_of` supplies the text about a finding: a title, lines that describe it, titled sections of
evidence, and the command that repeats it.
"""

from collections.abc import Iterator, Sequence
from pathlib import Path
from xml.etree import ElementTree as ET

from splitbrain.core.exit_code import INVALID, VALID
from splitbrain.core.verdict import Status
from splitbrain.engine.report.applied_rules import summary_rule_lines
from splitbrain.engine.report.durations import clock_text
from splitbrain.engine.report.exports.ci_files import SIGNS, TEXT_LIMIT, as_code
from splitbrain.engine.report.findings import (
    coverage_lines,
    design_lines,
    entry_of,
    findings_text,
    recheck_lines,
)
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.output import write_text
from splitbrain.engine.report.safe_text import escape_markdown
from splitbrain.engine.report.summary_text import warning_lines
from splitbrain.engine.store.summary_file import HuntSummary
from splitbrain.util.plurals import count_text


def write_ci_files(
    summary: HuntSummary, system: str, *, markdown: Path | None, junit: Path | None
) -> None:
    """Write the files that are not None. Raises: StoreError when one cannot be written."""
    if markdown is not None:
        write_text(markdown, "\n\n".join(_format_paragraphs(summary, system)) + "\n")
    if junit is not None:
        write_text(junit, _format_junit(summary, system))


def _get_status(summary: HuntSummary) -> Status:
    if summary.exit_code == VALID:
        return Status.VALID
    return Status.INVALID if summary.exit_code == INVALID else Status.UNKNOWN


def _describe_hunt(summary: HuntSummary) -> Sequence[str]:
    """Return the lines about the hunt as a whole."""
    runs = f"{count_text(summary.runs, 'run')} in {clock_text(summary.elapsed_s)}"
    lines = [f"unknown: {doubt}" for doubt in summary.doubts]
    lines += warning_lines(summary)
    faults = count_text(sum(summary.faults.values()), "fault")
    lines += [f"{runs}, with {faults}; {summary.ended_text}"]
    lines += [line for _, line in recheck_lines(summary)]
    lines += [
        f"unknown in {len(group.seeds):,}: {group.reason}" for group in summary.unknown_reasons[:3]
    ]
    lines += summary_rule_lines(summary.rules, summary.hunt_rules)
    # The design is what the hunt assumed about the system, such as that it elects a leader.
    return [*lines, *design_lines(summary), *coverage_lines(summary)]


def _format_paragraphs(summary: HuntSummary, system: str) -> Iterator[str]:
    """Yield the Markdown: a heading, a section for each finding, and one on what was tested."""
    heading = f"splitbrain hunt of {summary.system or system}: {findings_text(summary)}"
    yield f"### {SIGNS[_get_status(summary)]} {_to_markdown(heading)}"
    for finding in summary.failures:
        entry = entry_of(finding, summary.runs)
        sign = f"{SIGNS[Status.INVALID]} " if finding.accepted is None else ""
        yield f"#### {sign}{_to_markdown(entry.title)}"
        yield "\n".join(f"- {_to_markdown(line)}" for line in entry.lines)
        for title, lines in entry.sections:
            yield f"{title.capitalize()}:"
            yield "\n".join(f"    {_to_safe_text(line)}" for line in lines)
        if entry.command:
            yield as_code(entry.command)
    yield "#### Tested"
    yield "\n".join(f"- {_to_markdown(line)}" for line in _describe_hunt(summary))


def _to_markdown(text: str) -> str:
    return escape_markdown(_to_safe_text(text))


def _to_safe_text(text: str) -> str:
    """Escape and shorten a text, which may come from the user's system."""
    return UNICODE.text(text, TEXT_LIMIT)


def _format_junit(summary: HuntSummary, system: str) -> str:
    """Return a JUnit suite with one case for the hunt itself, and one for each finding.

    A checker's finding is a failure, and an accepted one is skipped. A finding without a checker
    means that the harness itself failed, and is an error.
    """
    suite = ET.Element("testsuite", name="splitbrain", time=f"{summary.elapsed_s:.1f}")

    def add_case(name: str, tag: str, lines: Sequence[str]) -> None:
        """Add a case whose outcome is `tag`. With "system-out" it passes, and only has output."""
        case = ET.SubElement(
            suite, "testcase", classname=_to_safe_text(system), name=_to_safe_text(name)
        )
        message = {} if tag == "system-out" else {"message": _to_safe_text(lines[0])}
        ET.SubElement(case, tag, message).text = "\n".join(map(_to_safe_text, lines))

    add_case(
        "hunt",
        "error" if _get_status(summary) is Status.UNKNOWN else "system-out",
        _describe_hunt(summary),
    )
    for finding in summary.failures:
        entry = entry_of(finding, summary.runs)
        tag = "failure" if finding.checker else "error"
        evidence = (line for title, lines in entry.sections for line in (f"{title}:", *lines))
        lines = [*entry.lines, *evidence, entry.title, entry.command or ""]
        add_case(finding.name, tag if finding.accepted is None else "skipped", lines)

    suite.set("tests", str(len(suite)))
    for attribute, tag in (("failures", "failure"), ("errors", "error"), ("skipped", "skipped")):
        suite.set(attribute, str(len(suite.findall(f"testcase/{tag}"))))
    ET.indent(suite)
    return ET.tostring(suite, encoding="unicode", xml_declaration=True) + "\n"
