"""The command `accept`: adds a finding of a hunt or sweep to the file of accepted findings."""

from pathlib import Path

import click

from splitbrain.cli.examples import examples
from splitbrain.cli.options import ACCEPTED, ACCEPTED_FILE, STORE
from splitbrain.core.effects import Effect, find_gravest_effect
from splitbrain.core.errors import UsageError
from splitbrain.core.exit_code import VALID
from splitbrain.core.findings import Trigger
from splitbrain.engine.findings.accepted import (
    SWEEP_CHECKER,
    AcceptedFinding,
    add_accepted,
    as_toml,
)
from splitbrain.engine.findings.by_name import findings_named, format_latest_finding_names
from splitbrain.engine.findings.mistakes import describe_vague_signatures
from splitbrain.engine.store.summary_file import HuntedFailure
from splitbrain.engine.store.sweep_file import list_sweeps


@click.command(epilog=examples('accept lost-write --reason "Known: fsync is off."'))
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
    """Accept a finding of a hunt or sweep, so that later ones count it without failing.

    NAME is the finding's name in the report; the latest hunt that has it counts. Keep the file
    under version control.
    """
    if not reason.strip():
        raise UsageError("--reason is empty", advice="say why the finding is accepted")
    if (of_sweep := _find_in_sweeps(store, name, reason)) is not None:
        _add(accepted or ACCEPTED_FILE, of_sweep)
        return VALID
    system, finding = _find_latest(store, name)
    # One entry for all variants would accept the anomalies of each with the triggers of the others.
    for variant in finding.variants or [finding]:
        entry = AcceptedFinding(
            name=name,
            reason=reason,
            system=Path(system).name,
            anomalies=(str(variant.failure), *variant.also),
            triggers=tuple(variant.triggers),
            signatures=tuple(variant.signatures),
            avoid=_choose_effect_to_avoid(variant),
        )
        _add(accepted or ACCEPTED_FILE, entry)
    return VALID


def _add(file: Path, entry: AcceptedFinding) -> None:
    if not add_accepted(file, entry):
        click.echo(f"{file} has {entry.name} already")
        return
    click.echo(f"added to {file}:\n\n{as_toml(entry)}", nl=False)
    if Trigger.ANY in entry.triggers and not entry.signatures:
        click.echo("\nIt needs no fault, so another bug with these anomalies is accepted too.")
    for problem in describe_vague_signatures(entry):
        click.echo(f"\nwarning: it {problem}")


def _find_in_sweeps(store: Path, name: str, reason: str) -> AcceptedFinding | None:
    """Return the entry for the latest finding or omission of a sweep that has this name."""
    for sweep in list_sweeps(store):
        found = {it.name: (it.symptom, it.subjects, "") for it in sweep.omissions}
        for it in sweep.findings:
            found[it.name] = it.failure.symptom, it.trials, it.failure.statement
        if name in found:
            symptom, trials, statement = found[name]
            return AcceptedFinding(
                name=name,
                reason=reason,
                system=sweep.test,
                anomalies=(f"{SWEEP_CHECKER}: {symptom}",),
                triggers=(Trigger.INTERRUPTED_REQUEST,),
                signatures=tuple(trials),
                statement=statement,
            )
    return None


def _find_latest(store: Path, name: str) -> tuple[str, HuntedFailure]:
    """Return the latest finding with a name, and its system. Raises: UsageError."""
    for stored in findings_named(store, name):
        if stored.finding.checker and stored.finding.accepted is None:
            return stored.system, stored.finding
    advice = "hunt first, or name the hunt's directory with --store"
    if names := format_latest_finding_names(store):
        advice = f"the latest are {names}"
    raise UsageError(f"no hunt in {store} has a finding {name!r}", advice=advice)


def _choose_effect_to_avoid(finding: HuntedFailure) -> tuple[Effect, ...]:
    """Return the gravest effect that a finding needs. One is enough to keep it from recurring."""
    faults = finding.needs.faults if finding.needs else finding.suspects[:1]
    effect = find_gravest_effect({fault.effect for fault in faults})
    return () if effect is Effect.UNKNOWN else (effect,)
