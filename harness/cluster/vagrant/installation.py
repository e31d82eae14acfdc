"""Prepares this machine for virtual machines: `splitbrain doctor --fix --cluster vagrant`."""

from __future__ import annotations

import tempfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from splitbrain.cluster.programs import has_program
from splitbrain.cluster.vagrant.as_root import can_become_root, run_as_root
from splitbrain.cluster.vagrant.box import (
    build_variables,
    built_box,
    cached_box,
    copy_files,
    drop_old_boxes,
)
from splitbrain.cluster.vagrant.libvirt_host import LibvirtHost
from splitbrain.cluster.vagrant.preflight import (
    box_lacks,
    cannot_build,
    software_lacks,
    vagrant_is_unpackaged,
)
from splitbrain.cluster.vagrant.settings import choose, read_settings
from splitbrain.cluster.vagrant.vagrant_command import Vagrant
from splitbrain.core.errors import SetupError

SHARED_BOX = "splitbrain-debian"
"""Not the name that `cluster destroy` removes, with the image on which machines are based."""


def add_box(report: Callable[[str], None]) -> None:
    """Build the box unless it is cached, and add it to the user's Vagrant. Raises: SetupError."""
    settings = replace(read_settings(1), box=None)
    choice = choose(settings)
    missing = box_lacks(settings, choice)
    if missing:
        what, advice = missing[0]
        raise SetupError(f"this needs {what}", advice=advice)
    provider = choice.provider or "libvirt"
    files = copy_files(settings.cache / "vagrant")
    built_box(settings.cache, files, settings.cache / "box.log", report, choice.suite)
    box = cached_box(settings.cache, choice.suite, provider)
    Vagrant(settings.cache, LibvirtHost(), {}, provider, settings.cache / "box.log").add_box(
        SHARED_BOX, str(box)
    )
    report(f'added for {provider}; use it with: config.vm.box = "{SHARED_BOX}"')


def set_up(report: Callable[[str], None]) -> None:
    """Do all that needs root and is not done yet, with one call of sudo. Raises: SetupError."""
    settings = read_settings(1)
    provider = choose(settings).provider or "libvirt"
    choice = choose(replace(settings, provider=provider))
    box = cached_box(settings.cache, choice.suite)
    builds = choice.builds_box and not box.is_file() and not cannot_build()
    steps = []
    if provider == "libvirt" and software_lacks(choice):
        steps.append("install Vagrant, libvirt and QEMU, and let you use libvirt")
    if builds:
        steps.append("build the box with debootstrap")
    if not steps or not has_program("apt-get") or vagrant_is_unpackaged() or not can_become_root():
        return
    variables = build_variables(settings.cache, choice.suite)
    with tempfile.TemporaryDirectory(prefix="splitbrain-setup-") as folder:
        script: tuple[str, ...] = (str(copy_files(Path(folder)) / "setup.sh"), provider)
        script += (str(box),) if builds else ()
        run_as_root(script, variables, purpose=", and to ".join(steps), log=None, report=report)
    drop_old_boxes(settings.cache)
