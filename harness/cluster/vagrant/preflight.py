"""Checks what this machine lacks for Vagrant, with a fix for each item; changes nothing.

Each check returns a list of what is missing, which is empty if all is well. A provider is the
hypervisor that Vagrant uses: libvirt or VirtualBox.

A *box* is the disk image of the machines. `choice.private` means that the harness starts a libvirt
of its own, in separate namespaces. The *roster* is the file that records our existing machines.
"""

import os
from pathlib import Path

from splitbrain.cluster.programs import has_program, try_tool
from splitbrain.cluster.vagrant import software, subnets
from splitbrain.cluster.vagrant.acceleration import KVM
from splitbrain.cluster.vagrant.access import ROSTER, read_roster
from splitbrain.cluster.vagrant.box import cached_box, check_build_tools
from splitbrain.cluster.vagrant.libvirt_host import GROUP, LibvirtHost, is_in_group
from splitbrain.cluster.vagrant.machines import PREFIX
from splitbrain.cluster.vagrant.settings import LIBVIRT_URI, VIRTUALBOX, Choice, Settings

Missing = tuple[str, str]
"""What is missing, and the command that fixes it."""

_LIMIT_S = 20.0
ROOM_MB = 1024
"""The free disk space that the machines need, in addition to the amount for each node."""
ROOM_FOR_A_NODE_MB = 512
ROOM_FOR_THE_BOX_MB = 2048

FIX = "splitbrain doctor --fix --cluster vagrant"
_POOL = Path("/var/lib/libvirt/images")
"""Where the system's libvirt stores the disks of its machines."""


def find_missing(settings: Settings, choice: Choice) -> list[Missing]:
    """Return everything without which no machine starts, in the order in which to fix it."""
    if choice.provider is None:
        what = "a provider of machines: there is neither libvirt (virsh) nor VirtualBox"
        return [(what, _advise_fix_or("install Vagrant, and libvirt or VirtualBox")), *_check_wsl()]

    missing = [*check_software(choice), *check_box(settings, choice)]
    if choice.provider == "libvirt" and settings.driver == "kvm" and not KVM.exists():
        missing.append((f"{KVM}, since SPLITBRAIN_DRIVER is kvm", "unset SPLITBRAIN_DRIVER"))
    missing += _check_disk_space(settings, choice)
    # Addresses and names cannot clash inside a private libvirt.
    if not choice.private:
        missing += _check_subnet(settings, choice.provider) or _check_machine_names(
            settings, choice
        )
    return missing


def check_software(choice: Choice) -> list[Missing]:
    """Return what Vagrant and the provider lack to work together."""
    is_libvirt = choice.provider == "libvirt"
    missing = _check_libvirt(choice) if is_libvirt else _check_virtualbox()
    if has_program("vagrant"):
        return missing
    return [("the program vagrant", _advise_fix_or("install Vagrant")), *missing]


def _advise_fix_or(by_hand: str) -> str:
    """Advise `doctor --fix` if it knows the package manager here, and otherwise `by_hand`."""
    return FIX if software.package_manager() else by_hand


def _check_wsl() -> list[Missing]:
    """Report a VirtualBox that is installed on the Windows side of WSL."""
    what = f"a provider inside WSL: splitbrain cannot use the {VIRTUALBOX}.exe of Windows"
    advice = "use libvirt, or --cluster embedded"
    return [(what, advice)] if has_program(f"{VIRTUALBOX}.exe") else []


def _check_libvirt(choice: Choice) -> list[Missing]:
    missing: list[Missing] = []
    if has_program("vagrant") and not software.has_plugin():
        advice = _advise_fix_or("vagrant plugin install vagrant-libvirt")
        missing.append(("Vagrant's plugin vagrant-libvirt", advice))
    absent = [name for name in software.libvirt_programs(choice) if not has_program(name)]
    if absent:
        missing.append(
            (f"for libvirt: {', '.join(absent)}", _advise_fix_or("install their packages"))
        )
    elif choice.private and os.geteuid() != 0:
        what = "root: without systemd, splitbrain starts a private libvirt"
        missing.append((what, "sudo $(command -v splitbrain) cluster up   # and runs likewise"))
    elif not choice.private:
        missing += _check_libvirt_answers()
    return missing


def _check_libvirt_answers() -> list[Missing]:
    error = software.libvirt_error()
    if error is None:
        return []
    # This matches "Permission" and "Authentication", with or without the capital letter.
    is_denied = "ermission" in error or "uthentication" in error
    if is_denied:
        advice = "log in again" if is_in_group() else f"sudo usermod -aG {GROUP} $USER"
        return [("the right to use libvirt", advice)]
    return [
        ("libvirt's daemon: it does not answer", _advise_fix_or("sudo systemctl start libvirtd"))
    ]


def _check_virtualbox() -> list[Missing]:
    version_output = software.query_virtualbox()
    if version_output is None:
        has_homebrew = software.package_manager() == software.BREW
        advice = FIX if has_homebrew else "install VirtualBox from its makers"
        return _check_wsl() or [(f"the program {VIRTUALBOX}", advice)]
    missing: list[Missing] = []
    if "WARNING" in version_output:
        # The warning means that the kernel module is not loaded. vboxconfig sets it up, but only
        # Oracle's packages of VirtualBox include that program.
        advice = "sudo /sbin/vboxconfig" if has_program("vboxconfig") else "sudo modprobe vboxdrv"
        missing.append(("VirtualBox's kernel module", advice))
    if software.vagrant_is_outdated():
        major, minor, _ = software.virtualbox_version()
        advice = _advise_fix_or("install the current Vagrant from its makers")
        missing.append((f"a Vagrant that knows VirtualBox {major}.{minor}", advice))
    if module := software.find_blocking_kvm_module():
        what = "the processor's virtualisation, which KVM keeps from VirtualBox"
        missing.append((what, f"sudo modprobe -r {module}   # until the next boot"))
    return missing


def must_build(settings: Settings, choice: Choice) -> bool:
    """Return whether the machines need a box that is not built yet."""
    return choice.builds_box and not cached_box(settings.cache, choice.suite).is_file()


def check_box(settings: Settings, choice: Choice) -> list[Missing]:
    """Return what is missing to read or to build the box."""
    is_path = choice.box.startswith("/")
    if is_path and not (os.access(choice.box, os.R_OK) and Path(choice.box).is_file()):
        advice = "set SPLITBRAIN_BOX to a box, or unset it and run: splitbrain cluster destroy"
        return [(f"the box {choice.box!r}, which is no readable file", advice)]
    return check_build_tools() if must_build(settings, choice) else []


def _check_disk_space(settings: Settings, choice: Choice) -> list[Missing]:
    """Check the free space for the machines' disks, and for building the box."""
    uses_pool = choice.provider == "libvirt" and not choice.private
    disk_folder = _POOL if uses_pool else settings.folder
    needed_mb_by_folder = {disk_folder: ROOM_MB + ROOM_FOR_A_NODE_MB * settings.node_count}
    if must_build(settings, choice):
        needed_mb_by_folder[Path("/var/tmp")] = ROOM_FOR_THE_BOX_MB

    missing: list[Missing] = []
    for target, needed_mb in needed_mb_by_folder.items():
        # The folder may not exist yet, so measure its nearest ancestor that does.
        folder = next(path for path in (target, *target.parents) if os.access(path, os.F_OK))
        file_system = os.statvfs(folder)
        free_mb = file_system.f_bavail * file_system.f_frsize // 2**20
        if free_mb < needed_mb:
            what = f"disk space: {free_mb} MB are free at {folder}, and {needed_mb} MB are needed"
            advice = "make room"
            if target == settings.folder:
                advice += ", or name another folder: SPLITBRAIN_VAGRANT_STATE=/a/folder"
            missing.append((what, advice))
    return missing


def _check_machine_names(settings: Settings, choice: Choice) -> list[Missing]:
    """Report libvirt machines that already have the names that ours would get.

    If our state folder has no roster, we have created no machines. Any with our prefix then belong
    to another user or another state folder.
    """
    if choice.provider != "libvirt" or (settings.folder / ROSTER).exists():
        return []

    command = LibvirtHost().command(("virsh", "--connect", LIBVIRT_URI, "list", "--all", "--name"))
    listing = try_tool(command, limit_s=_LIMIT_S)
    names = listing.stdout.split() if listing else []
    taken = [name for name in names if name.startswith(PREFIX)]
    what = f"the names {', '.join(taken)}, which machines of another user or state folder have"
    return [(what, "run there: splitbrain cluster destroy")] if taken else []


def _check_subnet(settings: Settings, provider: str) -> list[Missing]:
    """Check that no other network of this machine overlaps the nodes' subnet."""
    our_providers = {provider}
    roster = read_roster(settings.folder / ROSTER)
    if roster is not None and roster.provider == "libvirt":
        # Our existing libvirt network is no conflict even if the provider changes, because it is
        # removed when its machines are replaced.
        our_providers.add("libvirt")

    uses = subnets.list_uses_by_others(our_providers)
    use = subnets.find_overlap(settings.subnet, uses)
    if use is None:
        return []

    what = f"addresses: {settings.subnet}.0/24 is taken, since {use.interface} has {use.address}"
    free = subnets.find_free_subnet(uses) or "A.B.C"
    return [(what, f"choose others: export SPLITBRAIN_SUBNET={free}")]
