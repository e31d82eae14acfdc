"""Writes the folder about a failure that the maintainers of a database can read and repeat."""

from __future__ import annotations

import json
import platform
import shutil
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import msgspec

from splitbrain import catalog
from splitbrain.checking.check import show_path
from splitbrain.claims.claim import Claim, examine
from splitbrain.claims.passwords import mask_passwords
from splitbrain.core.evidence import MACHINE, VERSION, Evidence
from splitbrain.core.fault_history import by_beginning, fault_lives
from splitbrain.core.findings import Needs
from splitbrain.core.guarantee import CheckedLevel, level_name
from splitbrain.core.node_time import NodeTime, dated_lines
from splitbrain.core.operation import Operation
from splitbrain.core.verdict import Failure
from splitbrain.report.page import PAGE
from splitbrain.report.safe_text import escape_markdown, safe
from splitbrain.store.run_directory import RunDirectory
from splitbrain.version import __version__

BEFORE_NS, AFTER_NS = 2 * 10**9, 10**9
"""How much of the logs belongs to the moment of a failure."""
LINES_LIMIT = 200
_MODELS = "https://jepsen.io/consistency/models"
_LINKS: Mapping[str, str] = {
    **{
        name: f"{_MODELS}/{name}"
        for name in (
            *("linearizable", "sequential", "causal", "read-your-writes", "monotonic-reads"),
            *("monotonic-writes", "writes-follow-reads", "serializable", "snapshot-isolation"),
            *("repeatable-read", "read-committed", "read-uncommitted"),
        )
    },
    "strong": f"{_MODELS}/linearizable",
    "strict-serializable": f"{_MODELS}/strong-serializable",
}
"""Definitions of guarantees, by the names of levels and checkers."""
_PLAIN: Mapping[str, str] = {
    "logs": "The database does not crash.",
    "recovery": "The database serves requests again once all faults are healed.",
    "mutex": "A lock has one holder at a time.",
    "unique-ids": "No identifier is given out twice.",
}
"""What checkers without levels check."""
_EXACT = (
    "The run took place in an emulated machine, in which it repeats exactly. Whoever found it",
    "writes both to one file, which needs only splitbrain and the same QEMU on another computer:",
    "",
    "```",
    "splitbrain export ./run --with-machine --to failure.tar",
    "splitbrain run --replay failure.tar --trust",
    "```",
    "",
)
_MASKED = (
    b"- Passwords are overwritten with x, or 9 in numbers, and the nodes' data is left out. To"
    b" repeat the run, write yours into `run/plan.json`.\n"
)
_OF_EVERY_RUN = ("logs", "recovery")
"""Checkers whose guarantee is the same for every workload."""


def document(
    failure: Failure, runs: Sequence[Path], folder: Path, limit_s: float, needs: Needs | None = None
) -> Path | None:
    """Examine a failure, and write the folder about it; None if no run has it; see `examine`.

    Raises: HarnessError when the folder cannot be written.
    """
    claim = examine(failure, runs, limit_s, needs)
    if claim is None:
        return None
    write_claim(claim, folder)
    return folder


def write_claim(claim: Claim, folder: Path) -> None:
    """Write the folder, replacing an earlier one about the same failure."""
    shutil.rmtree(folder, ignore_errors=True)
    directory = RunDirectory(folder)
    shutil.copytree(claim.run.path, folder / "run")
    evidence, operations = claim.run.evidence, claim.anomaly.operations
    begin_ns = evidence.origin_ns or 0
    directory.write("transcript.txt", _transcript(evidence, operations, begin_ns).encode())
    for name, text in _logs(evidence, operations, begin_ns):
        directory.write(f"logs/{name}", text.encode(errors="surrogateescape"))
    directory.write("README.md", _readme(claim).encode())
    if mask_passwords(folder, run := folder / "run"):
        from splitbrain.report.page.document import write_page  # noqa: PLC0415 - slow to import

        write_page(show_path(run), run / PAGE)  # its data are compressed
        directory.write("README.md", (folder / "README.md").read_bytes() + _MASKED)


def _transcript(evidence: Evidence, operations: Sequence[Operation], begin_ns: int) -> str:
    """Return requests, answers and faults in the order of their times, one a line."""

    def at(time_ns: int) -> str:
        return f"{(time_ns - begin_ns) / 1e9:9.3f} s"

    lines: list[tuple[int, str]] = []
    for one in operations:
        who = f"client {one.process} -> {one.node}"
        asked = {"key": one.key, "argument": one.argument}
        asked = {name: value for name, value in asked.items() if value is not None}
        lines.append((one.start_ns, f"{who}: {one.f} {json.dumps(asked)}"))
        if one.end_ns is None:
            continue
        answer = json.dumps(one.result) if one.error is None else one.error
        applied = "" if one.applied else ", not applied"
        text = f"{who}: {one.f} {json.dumps(asked)}: {one.outcome.value}{applied}, {safe(answer)}"
        lines.append((one.end_ns, text))
    for life in by_beginning(fault_lives(evidence.faults)):
        nodes = ", ".join(life.nodes)
        if life.active_ns is not None:
            lines.append((life.active_ns, f"FAULT {life.kind} on {nodes} begins"))
        if life.healed_ns is not None:
            lines.append((life.healed_ns, f"FAULT {life.kind} on {nodes} is healed"))
    return "".join(f"{at(time_ns)}  {text}\n" for time_ns, text in sorted(lines))


def _logs(
    evidence: Evidence, operations: Sequence[Operation], begin_ns: int
) -> Iterator[tuple[str, str]]:
    """Yield the lines around the operations from each log, with the times of the transcript."""
    times = [one.start_ns for one in operations] + [one.end_ns or 0 for one in operations]
    first_ns = min(times, default=0) - BEFORE_NS
    last_ns = max(times, default=1 << 62) + AFTER_NS
    node_time = NodeTime(evidence)
    for log in evidence.logs or ():
        lines = [
            f"{(time_ns - begin_ns) / 1e9:9.3f} s  {line}\n"
            for time_ns, line in dated_lines(log, node_time)
            if time_ns is not None and first_ns <= time_ns <= last_ns
        ]
        yield f"{log.node}-{log.daemon}.log", "".join(lines[-LINES_LIMIT:])


def _promise(claim: Claim) -> str:
    """Return the guarantee that is broken, and where it is documented."""
    plan, failure = claim.plan, claim.failure
    if failure.checker in _OF_EVERY_RUN:
        return _PLAIN[failure.checker]
    for finding in catalog.findings():
        is_control = finding.checker is None
        same = (finding.system, finding.workload) == (plan.system, plan.workload)
        if is_control and same and {**finding.options} == {**plan.options}:
            return (
                f"{finding.summary[0].upper()}{finding.summary[1:]} ([source]({finding.source}))."
            )
    if failure.checker in _PLAIN:
        return _PLAIN[failure.checker]
    level = CheckedLevel.of_facts(claim.run.evidence.facts)
    name = failure.checker if level is None or failure.checker in _LINKS else level.level
    link = f" ({_LINKS[name]})" if name in _LINKS else ""
    if level is None or name != level.level:
        return f"The checker `{failure.checker}` checks for {level_name(name)}{link}."
    return f"The run was {level.text}{link}."


def _text(text: str) -> str:
    """Return text from the database or the user as Markdown shows it unchanged."""
    return escape_markdown(safe(text))


def _readme(claim: Claim) -> str:
    plan, facts = claim.plan, claim.run.evidence.facts
    version = facts.get(VERSION) or f"{plan.system}, version unknown"
    rows = [
        ("database", str(version)),
        ("options", json.dumps({**plan.options}) if plan.options else "defaults"),
        ("nodes", str(plan.node_count)),
        ("splitbrain", __version__),
        ("machine", f"{platform.system()} {platform.release()}, {platform.machine()}"),
    ]
    results = [("first", claim.seed, str(claim.failure))]
    results += [("again", one.seed, one.result) for one in claim.again]
    if claim.control is not None:
        results.append((f"control: {claim.difference}", claim.control.seed, claim.control.result))
    if claim.needs is not None:
        results.append(("experiments", claim.seed, str(claim.needs)))
    missing = [f"- {_text(text)}" for text in claim.missing]
    faults = [f"- `{json.dumps(msgspec.to_builtins(fault))}`" for fault in plan.schedule or ()]
    return "\n".join(
        [
            f"# {_text(str(version))}: {_text(claim.failure.anomaly)}",
            "",
            _text(claim.anomaly.explanation),
            "",
            "## What is promised",
            "",
            _promise(claim),
            *([f"Its documentation: <{claim.documentation}>"] if claim.documentation else []),
            "",
            "## Versions",
            "",
            "| | |",
            "|---|---|",
            *(f"| {name} | {_text(value)} |" for name, value in rows),
            "",
            "## How to repeat it",
            "",
            "In this directory, as root on Linux, with splitbrain installed:",
            "",
            "```",
            "splitbrain run --replay ./run",
            "```",
            "",
            *(_EXACT if MACHINE in facts else ()),
            f"It runs the workload `{plan.workload}` with "
            + ("these faults:" if faults else "no faults."),
            "",
            *faults,
            *[""] * bool(faults),
            "| run | seed | result |",
            "|---|---|---|",
            *(f"| {_text(what)} | {seed} | {_text(result)} |" for what, seed, result in results),
            "",
            "## Evidence",
            "",
            "- [`transcript.txt`](transcript.txt): the requests and answers that show the failure,",
            "  and the faults, without any interpretation. Times count from the start of the load.",
            "- `logs`: what the database logged from 2 s before until 1 s after, with these times.",
            "- `run`: everything that was recorded; `run/report.html` shows it.",
            "",
            "## What is missing",
            "",
            *missing,
            "",
        ]
    )
