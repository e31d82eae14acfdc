"""The commands `doctor` and `cleanup`: what works on this machine, and what runs left behind."""

import contextlib
import json
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from pathlib import Path

import click

from splitbrain import catalog
from splitbrain.checkers.registers.porcupine.helper import ensure_helper, helper_status
from splitbrain.cli import completion
from splitbrain.cli.examples import examples
from splitbrain.cli.options import STORE, Names, cluster_values, yes_option
from splitbrain.cli.output import console, ignoring_closed_pipe
from splitbrain.cluster.embedded import cluster as embedded
from splitbrain.cluster.embedded.network_namespace import leave_program_network
from splitbrain.cluster.embedded.preflight import has_basic_faults, other_users_lack
from splitbrain.cluster.embedded.user_namespace import ensure_root
from splitbrain.cluster.packages import finish_installation, install_here, missing_here, run_script
from splitbrain.core.cluster_kind import ClusterKind
from splitbrain.core.errors import HarnessError, SetupError, UsageError
from splitbrain.core.exit_code import INVALID, VALID
from splitbrain.core.names import listed_names
from splitbrain.core.value import Value
from splitbrain.engine.report.terminal.listing import show_doctor
from splitbrain.runs.hosts.held import end_held_hosts

_NEED_ROOT = ("apt-get ", "RUNLEVEL=1 apt-get ", "modprobe ", "mount ")
"""Advice that begins with one of these commands gets `sudo` for ordinary users."""


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """The result of one check."""

    subject: str
    """A kind of cluster, a helper or a system."""
    status: str
    """OK, DEGRADED or MISSING."""
    missing: Sequence[tuple[str, str]] = ()
    """What is missing, each with a one-line solution."""
    is_cluster: bool = False

    def to_value(self) -> Value:
        rows: list[Value] = [{"what": what, "advice": advice} for what, advice in self.missing]
        return {"name": self.subject, "status": self.status, "missing": rows}


def packages_of(systems: Sequence[str]) -> Mapping[str, Sequence[str]]:
    """Return the Debian packages that systems need, by the system's name.

    Raises: UsageError for an unknown system.
    """
    return {name: catalog.system(name, {}, seed=0).packages for name in systems}


def examine(needed: Mapping[str, Sequence[str]]) -> Sequence[Diagnosis]:
    """Check every kind of cluster, the helpers, and the packages that systems need."""
    diagnoses = [
        *(
            Diagnosis(*line, is_cluster=True)
            for name, kind in _local_cluster_kinds().items()
            for line in kind.examine(name)
        ),
        _examine_porcupine(),
    ]
    for name, packages in needed.items():
        advice = f"splitbrain doctor --fix --system {name}"
        missing = [(f"the package {package}", advice) for package in missing_here(packages)]
        if catalog.system(name, {}, seed=0).refuses_root:
            # Its daemons need a user other than root, which embedded hosts may not have.
            missing += other_users_lack()
        diagnoses.append(_diagnosis(name, missing))
    return [_with_sudo(diagnosis) for diagnosis in diagnoses]


def _examine_porcupine() -> Diagnosis:
    problem = helper_status()
    if problem is None:
        return Diagnosis("porcupine", "OK")
    return Diagnosis("porcupine", "DEGRADED", [("an optional search for hard histories", problem)])


def _local_cluster_kinds() -> Mapping[str, ClusterKind]:
    """Return the kinds of cluster whose hosts are on this machine.

    These are selected by a plain name, such as "embedded". The other kinds have `patterns`, such as
    "*.toml", for the source that describes their hosts.
    """
    return {name: kind for name, kind in catalog.cluster_kinds().items() if not kind.patterns}


def _with_sudo(diagnosis: Diagnosis) -> Diagnosis:
    """Return a diagnosis about this machine with commands that work for this user."""
    if os.geteuid() == 0:
        return diagnosis
    rows = [
        (what, f"sudo {advice}" if advice.startswith(_NEED_ROOT) else advice)
        for what, advice in diagnosis.missing
    ]
    return replace(diagnosis, missing=rows)


def _diagnosis(subject: str, missing: Sequence[tuple[str, str]]) -> Diagnosis:
    return Diagnosis(subject, "MISSING" if missing else "OK", missing)


def _is_enough_for_tutorial(diagnosis: Diagnosis) -> bool:
    """Return whether it is about embedded hosts, and they lack nothing that the tutorial uses."""
    is_embedded = diagnosis.is_cluster and diagnosis.subject == "embedded"
    return is_embedded and has_basic_faults(diagnosis.status, diagnosis.missing)


def examine_hosts(source: str) -> Sequence[Diagnosis]:
    """Check the hosts of an inventory, or what another kind of cluster needs; changes nothing.

    Raises: UsageError for an inventory that cannot be used.
    """
    kind = catalog.cluster_kind(source)
    diagnoses = [Diagnosis(*line) for line in kind.examine(source)]

    # A kind with patterns, such as HOSTS.toml, has its hosts elsewhere, so `sudo` here is no help.
    return diagnoses if kind.patterns else [*map(_with_sudo, diagnoses)]


def install_missing(
    say: Callable[[str], None], needed: Mapping[str, Sequence[str]], cluster: str | None = None
) -> None:
    """Install missing packages and build the Porcupine helper. say: prints a line of progress.

    A package that cannot be installed raises no error, because the checks that follow still show it
    as missing.

    Raises: SetupError if virtual machines cannot be set up, since those checks would not show that
    their build failed.
    """
    if cluster is not None and (fix := catalog.cluster_kind(cluster).fix) is not None:
        fix(say)
    elif embedded.status()[0] != "OK":
        with contextlib.suppress(SetupError):  # `say` has already printed the script's error
            run_script("system_packages.sh", (), say)
    missing = missing_here([package for packages in needed.values() for package in packages])
    if missing:
        with contextlib.suppress(SetupError):
            install_here(missing, say)
    try:
        say(f"porcupine helper: {ensure_helper()}")
    except HarnessError as error:
        say(str(error))


@click.command(
    epilog=examples("doctor", "doctor --fix --system etcd", "doctor --cluster hosts.toml")
)
@click.option(
    "--fix",
    is_flag=True,
    help="Install missing packages, build the Porcupine helper, and for --cluster vagrant the box.",
)
@yes_option("With --fix, do not ask before adding a package repository.")
@click.option(
    "--system",
    "systems",
    cls=Names,
    multiple=True,
    metavar="NAME,NAME",
    shell_complete=completion.names_of("system"),
    help="Also check for the Debian packages that these systems need on this machine.",
)
@click.option(
    "--cluster",
    shell_complete=completion.files,
    help=f"Check only this cluster: {cluster_values()}.",
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per line.")
def doctor(*, fix: bool, systems: tuple[str, ...], cluster: str | None, as_json: bool) -> int:
    """Check which kinds of cluster work on this machine, and say how to fix the others.

    With --cluster, check each host of an inventory, or what another kind of cluster needs.
    """
    needed = packages_of(listed_names(systems, "--system"))
    leave_program_network()  # return from a private network namespace to the machine's network
    if fix:
        install_missing(lambda line: click.echo(line, err=as_json), needed, cluster)
    diagnoses = examine(needed) if cluster is None else examine_hosts(cluster)
    with ignoring_closed_pipe():
        if as_json:
            for diagnosis in diagnoses:
                click.echo(json.dumps(diagnosis.to_value()))
        else:
            rows = [(item.subject, item.status, item.missing) for item in diagnoses]
            show_doctor(console(), rows)
            if any(map(_is_enough_for_tutorial, diagnoses)):
                click.echo("\nThis is enough for the tutorial: splitbrain manual tutorial")
    if cluster is not None:
        return INVALID if any(item.status == "MISSING" for item in diagnoses) else VALID
    # Without --cluster, the command succeeds if at least one kind of cluster works.
    usable = [item for item in diagnoses if item.is_cluster and item.status != "MISSING"]
    return VALID if usable else INVALID


@click.command(epilog=examples("cleanup", "cleanup --cluster hosts.toml"))
@click.option(
    "--cluster",
    shell_complete=completion.files,
    help=f"Clean up this cluster instead: {cluster_values()}.",
)
@click.option(
    "--run",
    metavar="RUN",
    shell_complete=completion.runs,
    help="Only stop the hosts kept for this run.",
)
@STORE
def cleanup(*, cluster: str | None, run: str | None, store: Path) -> int:
    """End held hosts, and remove what killed runs left behind; active runs are not touched."""
    # "Held" hosts are hosts that were kept running after their run ended.
    if run is not None:
        from splitbrain.engine.findings.by_name import resolve_run_argument  # noqa: PLC0415 - slow to import

        if not (ended := [*end_held_hosts(cluster, resolve_run_argument(store, run))]):
            raise UsageError(f"the hosts of {run} are not held")
        click.echo(ended[0])
        return VALID
    if cluster is not None:
        leave_program_network()

        # Print each line at once, so that an error on one host does not hide those of the others.
        for line in chain(end_held_hosts(cluster), catalog.cluster_kind(cluster).cleanup(cluster)):
            click.echo(line)
        return VALID
    removed: list[str] = []
    finish_installation(removed.append)  # first, since sudo does not work in a user namespace
    ensure_root()  # hosts may have left files owned by users of the user namespace
    removed += end_held_hosts(None)
    removed += [
        line for name, kind in _local_cluster_kinds().items() for line in kind.cleanup(name)
    ]
    for line in removed:
        click.echo(line)
    if not removed:
        click.echo("nothing was left behind")
    return VALID
