"""Prepares this machine for virtual machines: `splitbrain doctor --fix --cluster vagrant`."""

from __future__ import annotations

import tempfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from splitbrain.cluster.programs import has_program
from splitbrain.cluster.vagrant.as_root import can_become_root, run_as_root
from splitbrain.cluster.vagrant.box import build_variables, cached_box, copy_files, drop_old_boxes
from splitbrain.cluster.vagrant.preflight import cannot_build, software_lacks, vagrant_is_unpackaged
from splitbrain.cluster.vagrant.settings import choose, read_settings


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
