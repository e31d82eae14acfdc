"""Finds out which Vagrant, libvirt and VirtualBox this machine has.

Vagrant takes seconds to start, so its files are read instead.
"""

import os
import platform
import re
from pathlib import Path

from splitbrain.cluster.agent.paths import read_text
from splitbrain.cluster.programs import has_program, try_tool
from splitbrain.cluster.vagrant.acceleration import qemu_program
from splitbrain.cluster.vagrant.libvirt_host import LibvirtHost
from splitbrain.cluster.vagrant.settings import LIBVIRT_URI, VIRTUALBOX, Choice

APT = "apt-get"
DNF = "dnf"
BREW = "brew"

_ROOT = Path("/")
_HASHICORP_GEMS = ("opt/vagrant/embedded/gems", "opt/vagrant/embedded/gems/*")
_PACKAGED_GEMS = (
    "usr/share/rubygems-integration/*",
    "usr/lib/*/rubygems-integration/*",
    "var/lib/gems/*",
    "usr/share/vagrant/gems",
)
_LIMIT_S = 20.0


def package_manager() -> str | None:
    """Return the program that installs packages here, if it is a known one."""
    if platform.system() == "Darwin":
        return BREW if has_program(BREW) else None
    # Debian can have dnf installed, and Fedora apt-get, so prefer the distribution's own manager.
    managers = (APT, DNF) if (_ROOT / "etc/debian_version").exists() else (DNF, APT)
    return next(filter(has_program, managers), None)


def has_hashicorp_vagrant() -> bool:
    """Return whether Vagrant is HashiCorp's, which loads no plugin of the distribution."""
    return (_ROOT / "opt/vagrant/bin/vagrant").exists()


def has_plugin() -> bool:
    """Return whether Vagrant has the plugin for libvirt."""
    home = Path(os.environ.get("VAGRANT_HOME", Path.home() / ".vagrant.d"))
    is_packaged = bool(_find_in_gems("specifications/vagrant-libvirt-*.gemspec"))
    return is_packaged or "vagrant-libvirt" in read_text(home / "plugins.json")


def libvirt_programs(choice: Choice) -> list[str]:
    """Return the programs that are needed to run virtual machines with libvirt.

    libvirtd is required only if the harness starts libvirt's daemons itself (`choice.private`),
    because the libvirt that Fedora installs runs without it.
    """
    programs = [qemu_program(), "qemu-img", "virsh", "virtlogd", "dnsmasq"]
    if choice.private:
        programs += ["libvirtd", "dbus-daemon", "unshare", "nsenter", "ip"]
    return programs


def libvirt_error() -> str | None:
    """Return why this machine's libvirt does not answer this user; None if it does."""
    command = LibvirtHost().command(("virsh", "--connect", LIBVIRT_URI, "version"))
    completed = try_tool(command, limit_s=_LIMIT_S)
    if completed is None:
        return "no answer"
    return None if completed.returncode == 0 else completed.stderr


def query_virtualbox() -> str | None:
    """Return VirtualBox's version as it prints it, after any warnings; None if it is missing."""
    completed = try_tool((VIRTUALBOX, "--version"), limit_s=_LIMIT_S)
    return None if completed is None else completed.stdout


def virtualbox_version() -> tuple[int, ...]:
    """Return the major, minor and patch version; an empty tuple if VirtualBox is missing."""
    return _parse_version(query_virtualbox() or "")


def vagrant_is_outdated() -> bool:
    """Return whether Vagrant refuses this VirtualBox: it needs a driver for each version."""
    version = virtualbox_version()
    folders = _find_in_gems("gems/vagrant-[0-9]*/plugins/providers/virtualbox/driver")
    if not version or not folders:
        return False
    return not any((path / f"version_{version[0]}_{version[1]}.rb").is_file() for path in folders)


def find_blocking_kvm_module() -> str | None:
    """Return the module of KVM that keeps VirtualBox from starting machines, if any.

    Since Linux 6.12, KVM claims the processor's virtualisation extensions as soon as it is loaded,
    so VirtualBox cannot use them. On Linux 6.16 or later, VirtualBox 7.2.2 or later avoids the
    conflict by requesting them through KVM. The 7.1 series is assumed to do so from 7.1.14 on.
    """
    modules = _ROOT / "sys/module"
    if read_text(modules / "kvm/parameters/enable_virt_at_load").strip() != "Y":
        return None
    version = virtualbox_version()
    asks_kvm = version >= (7, 2, 2) or (7, 1, 14) <= version < (7, 2)
    if asks_kvm and _parse_version(platform.release()) >= (6, 16):
        return None
    return next((name for name in ("kvm_intel", "kvm_amd") if (modules / name).is_dir()), None)


def _find_in_gems(pattern: str) -> list[Path]:
    """Return the paths that match a pattern among the Ruby gems that Vagrant loads."""
    folders = _HASHICORP_GEMS if has_hashicorp_vagrant() else _PACKAGED_GEMS
    return [path for gems in folders for path in _ROOT.glob(f"{gems}/{pattern}")]


def _parse_version(text: str) -> tuple[int, ...]:
    version_match = re.search(r"^(\d+)\.(\d+)\.(\d+)", text, re.MULTILINE)
    return tuple(map(int, version_match.groups())) if version_match else ()
