"""Prepares this machine for virtual machines: `splitbrain doctor --fix --cluster vagrant`.

`setup_steps` plans the shell commands. This module shows them to the user, asks for consent to any
new package source, and runs them. The commands for root share one script, so that sudo asks for a
password only once.

The *box* is the disk image of the machines. It is built either with debootstrap, which needs root,
or in a container. It is made for a *provider*, which is libvirt or VirtualBox, from a *suite*,
which is a release of Debian. `Settings` has what the user has set in environment variables, and a
`Choice` has the provider and the box after defaults were filled in.
"""

import os
import platform
import shlex
import sys
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

import click

from splitbrain.cluster.programs import has_program, run_program
from splitbrain.cluster.vagrant.as_root import can_become_root, run_as_root
from splitbrain.cluster.vagrant.box import (
    build_variables,
    cached_box,
    check_build_tools,
    copy_files,
    drop_old_boxes,
    ensure_box,
    find_container_engine,
)
from splitbrain.cluster.vagrant.libvirt_host import LibvirtHost
from splitbrain.cluster.vagrant.preflight import FIX, check_box, must_build
from splitbrain.cluster.vagrant.settings import Choice, Settings, choose, read_settings
from splitbrain.cluster.vagrant.setup_steps import Step, plan_steps, steps_before_planning
from splitbrain.cluster.vagrant.vagrant_command import Vagrant
from splitbrain.core.errors import SetupError, UsageError

_LIMIT_S = 3600.0

SHARED_BOX = "splitbrain-debian"
"""The name of our box for users' own Vagrantfiles. It differs from the name that our cluster uses,
since `cluster destroy` removes that box along with the image on which machines are based."""


def add_box(report: Callable[[str], None]) -> None:
    """Build the box unless it is cached, and add it to the user's Vagrant. Raises: SetupError."""
    settings = replace(read_settings(node_count=1), box=None)
    choice = choose(settings)
    missing = check_box(settings, choice)
    if missing:
        what, advice = missing[0]
        raise SetupError(f"this needs {what}", advice=advice)

    provider = choice.provider or "libvirt"
    _build_box(settings, choice, report)
    box = cached_box(settings.cache, choice.suite, provider)
    Vagrant(settings.cache, LibvirtHost(), {}, provider, settings.cache / "box.log").add_box(
        SHARED_BOX, str(box)
    )
    report(f'added for {provider}; use it with: config.vm.box = "{SHARED_BOX}"')


def set_up(report: Callable[[str], None], *, with_box: bool = True) -> None:
    """Install what is missing, and build the box.

    with_box: if false, the box is not built, but the tools for building it later are installed.

    Raises: SetupError when a step fails, UsageError without consent to a new source of packages.
    """
    settings = read_settings(node_count=1)
    choice = _choose_with_provider(settings)
    lacks_box = must_build(settings, choice)
    # On a new machine, apt must fetch its package lists before the other steps can be planned.
    _run_steps(steps_before_planning(), report)

    if not with_box:
        _run_steps(plan_steps(choice, with_build_tools=not _must_build_in_container()), report)
    elif lacks_box:
        _install_and_build(settings, choice, report)
    else:
        _run_steps(plan_steps(choice, with_build_tools=False), report)


def _install_and_build(settings: Settings, choice: Choice, report: Callable[[str], None]) -> None:
    """Install what is missing, and then build the box if that has become possible."""
    needs_build_tools = not _must_build_in_container()
    steps = plan_steps(choice, with_build_tools=needs_build_tools)
    if needs_build_tools and any(step.needs_root for step in steps):
        # Build within the same call of sudo, or it might ask for the password again.
        _run_steps([*steps, _make_build_step(settings, choice)], report)
        drop_old_boxes(settings.cache)
        return

    _run_steps(steps, report)
    # Programs may still be missing, as on a machine without a known package manager. That is no
    # error here: the checks in `preflight.py` report them, in `doctor` and before each run.
    if has_program("vagrant"):
        missing_tools = check_build_tools()  # either debootstrap or a container engine will do
        if not missing_tools:
            _build_box(settings, choice, report)


def _choose_with_provider(settings: Settings) -> Choice:
    """Fill in the defaults. If no hypervisor is installed yet, choose one for this platform."""
    default_provider = "virtualbox" if platform.system() == "Darwin" else "libvirt"
    provider = choose(settings).provider or default_provider
    return choose(replace(settings, provider=provider))


def _must_build_in_container() -> bool:
    """Return whether this user cannot install debootstrap, but has a container engine instead."""
    return not can_become_root() and find_container_engine() is not None


def _build_box(settings: Settings, choice: Choice, report: Callable[[str], None]) -> None:
    """Unless the box is cached, build it and drop the boxes of other versions."""
    files = copy_files(settings.cache / "vagrant")
    ensure_box(settings.cache, files, settings.cache / "box.log", report, choice.suite)


def _make_build_step(settings: Settings, choice: Choice) -> Step:
    variables = map("=".join, build_variables(settings.cache, choice.suite).items())
    script = copy_files(settings.cache / "vagrant") / "box" / "build.sh"
    box = cached_box(settings.cache, choice.suite)
    return Step(shlex.join(("env", *variables, "sh", str(script), str(box))))


def _run_steps(steps: Sequence[Step], report: Callable[[str], None]) -> None:
    """Show all steps. Then run root's steps with one call of sudo, and finally the user's."""
    root_commands = [step.command for step in steps if step.needs_root]
    user_commands = [step.command for step in steps if not step.needs_root]
    for title, commands in (("as root", root_commands), ("as you", user_commands)):
        if commands:
            report("\n  ".join((f"these commands will run {title}:", *commands)))

    if root_commands and not can_become_root():
        advice = "run this in a terminal as a user who may use sudo, or have root run them"
        raise SetupError("the commands above need root", advice=advice)
    for step in steps:
        if step.source is not None:
            _ask_to_add(step.source)

    if root_commands:
        with tempfile.TemporaryDirectory(prefix="splitbrain-setup-") as folder:
            script = Path(folder, "setup")
            preamble = ("set -e", "umask 022", "PATH=$PATH:/usr/sbin:/sbin")
            script.write_text("\n".join((*preamble, *root_commands, "")), encoding="utf-8")
            variables = {"DEBIAN_FRONTEND": "noninteractive"}
            purpose = "set up virtual machines"
            run_as_root((str(script),), variables, purpose=purpose, log=None, report=report)

    for command in user_commands:
        # Homebrew asks for a password itself. With `own_group=False` it stays in our process group,
        # and so can read from the terminal.
        argv = ("sh", "-c", command)
        run_program(argv, limit_s=_LIMIT_S, on_line=report, what=command, own_group=False)


def _ask_to_add(source: str) -> None:
    """Ask for consent to add a package source. Raises: UsageError if it is not given."""
    if os.environ.get("SPLITBRAIN_YES") == "1":
        return
    question = f"Add {source} to this machine's sources of packages?"
    if not (sys.stdin.isatty() and click.confirm(question, err=True)):
        message = f"Vagrant would come from {source}, and a new source needs your consent"
        raise UsageError(message, advice=f"install Vagrant yourself, or run: {FIX} --yes")
