"""The command `accept`: adds a finding of a hunt to the user's file of accepted findings."""

from __future__ import annotations

from pathlib import Path

import click

from splitbrain.cli.examples import examples
from splitbrain.cli.options import ACCEPTED, ACCEPTED_FILE, STORE
from splitbrain.core.effects import Effect, gravest
from splitbrain.core.errors import UsageError
from splitbrain.core.exit_code import VALID
from splitbrain.core.findings import Trigger
from splitbrain.findings.accepted import AcceptedFinding, add_accepted, as_toml
from splitbrain.findings.mistakes import too_wide
from splitbrain.store.summary_file import HuntedFailure, HuntSummary, read_summary


@click.command(epilog=examples('accept lost-write-power-cut --reason "Known: fsync is off."'))
@click.argument("name")
@click.option(
    "--reason",
    required=True,
    metavar="TEXT",
    help="Why it is accepted, such as a link to its issue.",
)
@ACCEPTED
@STORE
def accept(name: str, reason: str, accepted: Path | None, store: Path) -> int:
    """Accept a finding of a hunt, so that later hunts count it without failing.

    NAME is the finding's name in the report; the latest hunt that has it counts. Keep the file
    under version control.
    """
    if not reason.strip():
        raise UsageError("--reason is empty", advice="say why the finding is accepted")
    system, finding = _latest(store, name)
    entry = AcceptedFinding(
        name=name,
        reason=reason,
        system=Path(system).name,
        anomalies=(str(finding.failure), *finding.also),
        triggers=tuple(finding.triggers),
        signatures=tuple(finding.signatures),
        avoid=_to_avoid(finding),
    )
    file = accepted or ACCEPTED_FILE
    if not add_accepted(file, entry):
        click.echo(f"{file} has {name} already")
        return VALID
    click.echo(f"added to {file}:\n\n{as_toml(entry)}", nl=False)
    if Trigger.ANY in entry.triggers and not entry.signatures:
        click.echo("\nIt needs no fault, so another bug with these anomalies is accepted too.")
    for problem in too_wide(entry):
        click.echo(f"\nwarning: it {problem}")
    return VALID


def _latest(store: Path, name: str) -> tuple[str, HuntedFailure]:
    """Return the latest finding with a name, and its system. Raises: UsageError."""
    names: list[str] = []
    files = store.glob("*-hunt/seeds-*.json")
    for file in sorted(files, key=lambda file: file.stat().st_mtime_ns, reverse=True):
        plan, summary = read_summary(file)
        for finding in summary.failures if isinstance(summary, HuntSummary) else ():
            if finding.name and finding.checker and finding.accepted is None:
                if finding.name == name:
                    return str(plan.get("system")), finding
                names.append(finding.name)
    advice = "hunt first, or name the hunt's directory with --store"
    if names:
        advice = f"the latest are {', '.join([*dict.fromkeys(names)][:10])}"
    raise UsageError(f"no hunt in {store} has a finding {name!r}", advice=advice)


def _to_avoid(finding: HuntedFailure) -> tuple[Effect, ...]:
    """Return the gravest effect that a finding needs. One is enough to keep it from recurring."""
    faults = finding.needs.faults if finding.needs else finding.suspects[:1]
    effect = gravest({fault.effect for fault in faults})
    return () if effect is Effect.UNKNOWN else (effect,)
