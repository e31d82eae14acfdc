"""Reproduce the known findings on real databases, and update benchmarks/findings.md.

Exit codes: 0 all as expected, 1 a finding was not reproduced or a control was not valid, 254 wrong
usage, 255 the harness itself failed.
"""

import re
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import groupby
from pathlib import Path

from splitbrain import catalog
from splitbrain.cluster.embedded.user_namespace import ensure_root
from splitbrain.core.bug import KnownFinding
from splitbrain.core.errors import StoreError, UsageError
from splitbrain.core.exit_code import INVALID, VALID
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.gate.arguments import Parser, count, names, run_command
from splitbrain.gate.outcome import Outcome, run_once
from splitbrain.gate.summary import as_markdown
from splitbrain.runs.preparation.local_files import with_fetched_release

PAGE = Path("benchmarks/findings.md")
BEGIN = "<!-- `make findings` writes from here -->"
END = "<!-- to here -->"
NOT_RUN = "not run"
NOT_PACKAGED = "not packaged"
CANNOT_BE_FETCHED = "cannot be fetched"
_NO_RESULT = {NOT_RUN, NOT_PACKAGED, CANNOT_BE_FETCHED}
ATTEMPTS = 3
"""How often a run with an unknown outcome is tried: a busy machine may miss faults."""
_ROW = re.compile(r"^\| `([^`]+)` \|.*\| ([^|]*) \| ([^|]*) \|$", re.MULTILINE)
_HEADINGS = ("finding", "expected", "Debian's release", "current release")

Cells = tuple[str, str]
"""The results on the release that is installed, and on the one that `--release` fetched."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Reproduce all or the given findings, and return the exit code.

    Raises: UsageError for invalid arguments, HarnessError when the page cannot be written.
    """
    parser = Parser(prog="python -m splitbrain.gate.findings", description=__doc__)
    parser.add_argument("--only", metavar="NAME,NAME", type=names, default=[],
                        help="these findings, or all of a system")  # fmt: skip
    parser.add_argument("--release", metavar="VERSION",
                        help="fetch and test this release; default: the installed one")  # fmt: skip
    parser.add_argument("--seeds", type=count, default=3, help="runs for each finding (3)")
    parser.add_argument("--store", type=Path, help="keep the runs here; otherwise they are deleted")
    parser.add_argument("--page", type=Path, default=PAGE, help=f"the page to update ({PAGE})")
    options = parser.parse_args(arguments)
    findings = catalog.findings()
    for name in {*options.only} - {item.system for item in findings}:
        catalog.finding(name)  # raises an error with suggestions
    wanted = {*options.only}
    chosen = [item for item in findings if not wanted or {item.name, item.system} & wanted]
    if options.release is not None and len({item.system for item in chosen}) > 1:
        raise UsageError("--release needs --only with findings of a single database")
    missed = []
    for finding in chosen:
        plan = replace(catalog.plan_of_finding(finding), release=options.release)
        plan = with_fetched_release(plan, catalog.system(plan.system, plan.options, seed=0), _say)
        suffix = "" if options.release is None else f" --release {options.release}"
        _say(f"splitbrain run --finding {finding.name}{suffix}")
        outcomes: list[Outcome] = []
        while len(outcomes) < options.seeds and not any(item.refused for item in outcomes):
            seed = len(outcomes) + 1
            outcomes.append(_run(plan, seed, options.store))
            word = "as expected" if as_expected(finding, outcomes[-1]) else "not as expected"
            _say(f"{finding.name}, seed {seed}: {word}: {described(outcomes[-1])}")
        if (result := result_of(finding, outcomes)) is not None:
            column = 0 if plan.release is None else 1
            update(options.page, findings, {finding.name: result}, column)
        found = all(as_expected(finding, outcome) for outcome in outcomes)
        # A release that is not the default one may lack what the finding needs.
        is_impossible = options.release is not None and outcomes[-1].refused
        if not (found or is_impossible) and (finding.is_certain or finding.checker is None):
            missed.append(finding.name)
    _say(f"not as expected: {', '.join(missed)}" if missed else "all as expected")
    return INVALID if missed else VALID


def _run(plan: Plan, seed: int, store: Path | None) -> Outcome:
    """Execute a plan, and repeat it while its outcome is unknown, up to `ATTEMPTS` times."""
    outcome = run_once(plan, seed, store)
    for _ in range(ATTEMPTS - 1):
        if outcome.status != Status.UNKNOWN or outcome.refused:
            break
        _say(f"repeating seed {seed}: {described(outcome)}")
        outcome = run_once(plan, seed, store)
    return outcome


def as_expected(finding: KnownFinding, outcome: Outcome) -> bool:
    """Return whether a run reproduced the finding, or a control was valid."""
    if finding.checker is None:
        return outcome.is_valid
    return outcome.has(finding.checker, finding.anomalies)


def described(outcome: Outcome) -> str:
    """Return an outcome as in the page: the anomalies by checker, or why it is unknown."""
    found = [
        f"{checker}: {', '.join(name for _, name in anomalies)}"
        for checker, anomalies in groupby(outcome.anomalies, lambda anomaly: anomaly[0])
    ]
    return "; ".join([outcome.status, *(found or outcome.reasons)])


def result_of(finding: KnownFinding, outcomes: Sequence[Outcome]) -> str | None:
    """Return a result for the page, with the version; None if every outcome is unknown.

    Unknown outcomes say nothing about the database, and are left out. If the release lacks what the
    finding needs, the result is the reason.
    """
    if outcomes[-1].refused:
        reason, _, _advice = outcomes[-1].reasons[0].partition("; ")
        return _cell(f"not applicable: {reason}")
    known = [outcome for outcome in outcomes if outcome.status != Status.UNKNOWN]
    if not known:
        return None
    versions = " / ".join(dict.fromkeys(item.version or "unknown version" for item in known))
    number = sum(as_expected(finding, outcome) for outcome in known)
    different = " / ".join(dict.fromkeys(map(described, known)))
    found = f": {different}" if number < len(known) else ""
    return _cell(f"{versions}, {number} of {len(known)}{found}")


def update(
    path: Path, findings: Sequence[KnownFinding], measured: Mapping[str, str], column: int
) -> None:
    """Write results into a column of `Cells`; everything else that was measured is kept.

    Raises: StoreError if the page cannot be read or written, or lacks the markers.
    """
    try:
        text = path.read_text(encoding="utf-8")
        before, _, rest = text.partition(BEGIN)
        inside, end, after = rest.partition(END)
        if not end:
            raise StoreError(f"{path} has no lines {BEGIN} and {END}")
        known = {name: [installed, fetched] for name, installed, fetched in _ROW.findall(inside)}
        for finding in findings:
            cells = known.setdefault(finding.name, [NOT_RUN, NOT_RUN])
            missing = _not_run(finding)
            for number, cell in enumerate(cells):
                if cell in _NO_RESULT:
                    cells[number] = missing[number]
            if finding.name in measured:
                cells[column] = measured[finding.name]
        tables = _tables(findings, known)
        path.write_text(f"{before}{BEGIN}\n\n{tables}\n{END}{after}", encoding="utf-8")
    except OSError as error:
        raise StoreError(f"cannot write {path}: {error.strerror}") from error


def _not_run(finding: KnownFinding) -> Cells:
    """Return the cells of a finding without results: whether there are such releases at all."""
    system = catalog.system(finding.system, finding.options, seed=0)
    return (
        NOT_PACKAGED if system.default_release else NOT_RUN,
        NOT_RUN if system.releases is not None else CANNOT_BE_FETCHED,
    )


def _tables(findings: Iterable[KnownFinding], known: Mapping[str, Sequence[str]]) -> str:
    lines = []
    for system, group in groupby(findings, lambda finding: finding.system):
        heading = f"### [{system}](../docs/databases/{system}.md#known-findings)"
        rows = [
            (f"`{finding.name}`", _expected(finding), *known[finding.name])
            for finding in group
            if not _NO_RESULT.issuperset(known[finding.name])
        ]
        lines += [heading, "", as_markdown(_HEADINGS, rows), ""]
    return "\n".join(lines)


def _expected(finding: KnownFinding) -> str:
    if finding.checker is None:
        return "valid"
    found = f"{finding.checker}: {' or '.join(finding.anomalies)}"
    return found if finding.is_certain else f"perhaps {found}"


def _cell(text: str) -> str:
    return " ".join(text.replace("|", "/").split())


def _say(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def entry(arguments: Sequence[str] | None = None) -> int:
    """Run the command, and return its exit code."""
    return run_command("findings", main, arguments)


if __name__ == "__main__":
    ensure_root()  # without root the program restarts in a user namespace
    sys.exit(entry())
