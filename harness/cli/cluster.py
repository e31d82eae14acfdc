"""The commands that manage virtual machines: `splitbrain cluster up`, `status`, `ssh`, ...

The fleet is the set of machines that splitbrain creates for `--cluster vagrant`. Its roster records
the machines that exist, with an entrance for each: the address, port and host key for SSH. A
project is the user's own Vagrantfile. Commands that create no machines call `_fleet(1)`, where the
number is only a placeholder.
"""

import json
import os
from typing import TYPE_CHECKING

import click

from splitbrain.cli.examples import examples
from splitbrain.cluster.embedded.network_namespace import leave_program_network
from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.exit_code import VALID

if TYPE_CHECKING:
    from splitbrain.cluster.vagrant.fleet import Fleet
    from splitbrain.cluster.vagrant.project import Project

_NODES = click.option(
    "--nodes", type=click.IntRange(1, 9), default=3, show_default=True, help="Number of machines."
)


@click.group(epilog=examples("cluster up --nodes 3", "cluster destroy"))
def cluster() -> None:
    """Manage the virtual machines of --cluster vagrant.

    Environment variables configure them: SPLITBRAIN_BOX, SPLITBRAIN_MEMORY_MB,
    SPLITBRAIN_PROVIDER (libvirt, virtualbox), SPLITBRAIN_DRIVER (kvm, qemu), SPLITBRAIN_SUBNET
    and SPLITBRAIN_VAGRANT_STATE.
    """
    # If splitbrain is in a network namespace of its own, return to the machine's network.
    leave_program_network()


@cluster.command(epilog=examples("cluster up --nodes 5"))
@_NODES
def up(nodes: int) -> int:
    """Create and start the machines."""
    fleet = _fleet(nodes)
    with fleet.held():
        roster = fleet.up()
    for node, address in roster.peers.items():
        click.echo(f"{node}  {address}")
    click.echo("up; enter one with: splitbrain cluster ssh n1")
    return VALID


@cluster.command(epilog=examples("cluster status"))
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per line.")
def status(*, as_json: bool) -> int:
    """List the machines and their state, also those of the Vagrantfile in this folder."""
    from splitbrain.cluster.vagrant.project import project_here  # noqa: PLC0415 - slow to import

    project = project_here()
    if project is not None:
        _show_project(project, as_json=as_json)
    fleet = _fleet(1)
    machines = fleet.states()
    roster = fleet.roster()
    if as_json:
        for machine in machines:
            line = {"node": machine.node, "state": machine.state, "address": machine.address}
            click.echo(json.dumps(line))
        return VALID
    if roster is None or not machines:
        if project is None:
            click.echo("there are no machines; start them: splitbrain cluster up")
        return VALID
    box = f"{roster.provider}, box {roster.box}, {roster.memory_mb} MB each"
    click.echo(f"{box}, {roster.why} (pace {roster.pace:g})")
    for machine in machines:
        click.echo(f"{machine.node}  {machine.address}  {machine.state}")
    return VALID


def _show_project(project: Project, *, as_json: bool) -> None:
    machines = project.status()
    if not as_json:
        click.echo(f"the Vagrantfile in {project.folder}, for --cluster vagrant:.")  # "." is a path
    for name, machine in machines.items():
        state = machine.state.replace("_", " ")
        if as_json:
            line = {"node": name, "state": state, "address": None, "project": str(project.folder)}
            click.echo(json.dumps(line))
        else:
            text = f"{name}  {machine.provider}  {state}"
            if machine.is_spare:
                text += "  (autostart: false, so a node only if it is named)"
            click.echo(text)
    if not as_json and project.has_machines():
        click.echo("remove them: splitbrain cluster vagrant destroy")


def _say_outcome(line: str, *, vagrant_command: str) -> None:
    """Print what a command did, and that it did not touch the machines of a local Vagrantfile."""
    from splitbrain.cluster.vagrant.project import project_here  # noqa: PLC0415 - slow to import

    project = project_here()
    if project is None or not project.has_machines():
        click.echo(line)
        return
    click.echo(f"--cluster vagrant: {line}")
    command = f"splitbrain cluster vagrant {vagrant_command}"
    click.echo(f"the machines of the Vagrantfile in this folder stay as they are; use: {command}")


@cluster.command(
    context_settings={"ignore_unknown_options": True},
    epilog=examples("cluster ssh n1", "cluster ssh n1 uptime"),
)
@click.argument("node")
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
def ssh(node: str, command: tuple[str, ...]) -> int:
    """Open a root shell on a machine, or run a command on it."""
    fleet = _fleet(1)
    roster = fleet.roster()
    if roster is None or not fleet.libvirt_host.running():
        raise SetupError("no machine is running", advice="start them: splitbrain cluster up")
    if node not in roster.entrances:
        raise UsageError(f"there is no node {node!r}; there are {', '.join(roster.entrances)}")
    entrance = roster.entrances[node]

    # Give ssh the recorded host keys. Its format names the port only if that is not 22.
    known_hosts = fleet.settings.folder / "known_hosts"
    lines = [
        f"[{item.address}]:{item.port} {item.host_key}"
        if item.port != 22
        else f"{item.address} {item.host_key}"
        for item in roster.entrances.values()
    ]
    known_hosts.write_text("\n".join(lines) + "\n", encoding="utf-8")
    options = (
        *("-i", str(fleet.key_file), "-p", str(entrance.port), "-o", "IdentitiesOnly=yes"),
        *("-o", f"UserKnownHostsFile={known_hosts}", "-o", "StrictHostKeyChecking=yes"),
        *("-o", "LogLevel=ERROR"),
    )
    argv = fleet.libvirt_host.command(("ssh", *options, f"root@{entrance.address}", *command))
    os.execvp(argv[0], list(argv))


@cluster.command(epilog=examples("cluster halt"))
def halt() -> int:
    """Shut the machines down; `up` starts them again with their data."""
    fleet = _fleet(1)
    if fleet.roster() is None:
        _say_outcome("there are no machines to halt", vagrant_command="halt")
        return VALID
    with fleet.held():
        fleet.halt()
    _say_outcome("halted; their disks are kept", vagrant_command="halt")
    return VALID


@cluster.command(epilog=examples("cluster destroy --box"))
@click.option("--box", is_flag=True, help="Also delete the box that was built.")
def destroy(*, box: bool) -> int:
    """Delete the machines, their disks and their network."""
    fleet = _fleet(1)
    existed = False
    if fleet.settings.folder.exists():
        with fleet.held():
            existed = fleet.destroy()
    if box:
        fleet.remove_built_box()
    line = "removed; nothing is left" if existed else "there was nothing to remove"
    _say_outcome(line, vagrant_command="destroy")
    return VALID


@cluster.command("add-box", epilog=examples("cluster add-box"))
def add_box() -> int:
    """Add the built box to Vagrant as splitbrain-debian, for your own Vagrantfile."""
    from splitbrain.cluster.vagrant import installation  # noqa: PLC0415 - slow to import

    installation.add_box(click.echo)
    return VALID


@cluster.command(
    context_settings={"allow_interspersed_args": False}, epilog=examples("cluster vagrant up")
)
@click.argument("arguments", nargs=-1, required=True, type=click.UNPROCESSED)
def vagrant(arguments: tuple[str, ...]) -> int:
    """Run Vagrant for the Vagrantfile in this folder, also where libvirt is a private one."""
    from splitbrain.cluster.vagrant.project import open_project  # noqa: PLC0415 - slow to import

    project = open_project(".")
    code = project.vagrant().interact(arguments)
    project.end_idle_libvirt()
    return code


def _fleet(nodes: int) -> Fleet:
    """Return the fleet. Its `held()` locks the machines against use by other processes."""
    from splitbrain.cluster.vagrant.fleet import Fleet  # noqa: PLC0415 - paramiko is slow to load
    from splitbrain.cluster.vagrant.settings import read_settings  # noqa: PLC0415

    return Fleet(read_settings(nodes), click.echo)
