"""Plans the commands that give this machine Vagrant and a provider, with apt, dnf or Homebrew.

The distribution's Vagrant is preferred, since its plugin for libvirt comes compiled. HashiCorp's is
taken where there is none, as on Ubuntu 24.04, or where VirtualBox is too new for it. Nothing here
changes the machine.
"""

from __future__ import annotations

import os
import platform
import pwd
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from importlib import resources

from splitbrain.cluster.programs import has_program, try_tool
from splitbrain.cluster.vagrant import software
from splitbrain.cluster.vagrant.box import BUILD_PROGRAMS, container_engine
from splitbrain.cluster.vagrant.libvirt_host import GROUP, is_in_group, systemd_runs
from splitbrain.cluster.vagrant.settings import VIRTUALBOX, Choice
from splitbrain.cluster.vagrant.software import APT, BREW, DNF
from splitbrain.core.errors import SetupError

_PLUGIN = "vagrant-libvirt"
_TO_COMPILE = "what compiles the plugin"
_PACKAGES = {
    # What is needed: its packages for apt, and for dnf.
    "vagrant": ("vagrant", "vagrant"),
    _PLUGIN: (_PLUGIN, _PLUGIN),
    _TO_COMPILE: (
        "gcc libc6-dev make pkg-config libvirt-dev libxml2-dev libxslt1-dev zlib1g-dev",
        "gcc make libvirt-devel libxml2-devel",
    ),
    "ssh": ("openssh-client", "openssh-clients"),
    "virsh": ("libvirt-clients", "libvirt-client"),
    "virtlogd": ("libvirt-daemon-system libvirt-daemon-driver-qemu", "libvirt-daemon-kvm"),
    "libvirtd": ("libvirt-daemon-system libvirt-daemon-driver-qemu", "libvirt-daemon"),
    "qemu-system-x86_64": ("qemu-system-x86", "qemu-system-x86"),
    "qemu-system-aarch64": (
        "qemu-system-arm qemu-efi-aarch64 ipxe-qemu",
        "qemu-system-aarch64 edk2-aarch64",
    ),
    "qemu-img": ("qemu-utils", "qemu-img"),
    "dnsmasq": ("dnsmasq-base", "dnsmasq"),
    "dbus-daemon": ("dbus", "dbus-daemon"),
    "unshare": ("util-linux", "util-linux"),
    "nsenter": ("util-linux", "util-linux"),
    "ip": ("iproute2", "iproute"),
    "debootstrap": ("debootstrap debian-archive-keyring", "debootstrap"),
    "mkfs.ext4": ("e2fsprogs", "e2fsprogs"),
}
_DAEMONS = {
    APT: "libvirtd",
    DNF: " ".join(
        f"virt{driver}d.socket" for driver in ("qemu", "network", "storage", "interface", "nodedev")
    ),
}
_SOURCES = {APT: "https://apt.releases.hashicorp.com", DNF: "https://rpm.releases.hashicorp.com"}
_KEYRING = "/usr/share/keyrings/hashicorp-archive-keyring.gpg"
_NEWEST_KNOWN_VIRTUALBOX = (7, 0)
"""Distributions stay with Vagrant 2.3, the last with a free licence."""
_LIMIT_S = 60.0


@dataclass(frozen=True, slots=True)
class Step:
    """One line of shell."""

    command: str
    needs_root: bool = True
    source: str | None = None
    """The source of packages that it adds."""


# One unreachable source makes it fail. If that one matters, installing fails too.
_UPDATE = Step("apt-get -qq update || true")


def steps_before_planning() -> list[Step]:
    """Return what a new machine needs before apt can say whether it has Vagrant."""
    must_ask = software.package_manager() == APT and not has_program("vagrant")
    return [_UPDATE] if must_ask and not _offers("debootstrap") else []


def planned_steps(choice: Choice, *, builds_box: bool) -> list[Step]:
    """Return the steps for all that is missing; none without a known package manager.

    Raises: SetupError if no source has a Vagrant for this machine.
    """
    manager = software.package_manager()
    if manager is None:
        return []
    if manager == BREW:
        return [Step(line, needs_root=False) for line in _with_homebrew(builds_box=builds_box)]
    is_libvirt = choice.provider == "libvirt"
    programs = ["vagrant", "ssh", *(BUILD_PROGRAMS if builds_box else ())]
    if is_libvirt:
        programs += software.libvirt_programs(choice)
    needed = [name for name in programs if not has_program(name)]
    is_outdated = not is_libvirt and software.vagrant_is_outdated()
    if is_outdated:
        needed.append("vagrant")
    from_makers = "vagrant" in needed and _takes_makers_vagrant(manager, choice)
    if is_libvirt and not software.has_plugin():
        needed.append(_TO_COMPILE if from_makers or software.has_makers_vagrant() else _PLUGIN)

    steps = _adding_source(manager) if from_makers else []
    column = (APT, DNF).index(manager)
    known = [_PACKAGES[name][column] for name in needed if name in _PACKAGES]
    packages = " ".join(known).split()
    if manager == DNF and "vagrant" in needed and not from_makers and _has_makers_source(DNF):
        packages.insert(0, "--disablerepo='hashicorp*'")  # its Vagrant would win as the newer
    steps += _installing(manager, packages)
    if is_outdated and manager == DNF:  # its `install` keeps an older version
        steps.append(Step("dnf upgrade -y vagrant"))
    if is_libvirt and systemd_runs() and software.libvirt_error() is not None:
        steps += _opening_libvirt(manager)
    if _TO_COMPILE in needed:
        steps.append(Step(f"vagrant plugin install {_PLUGIN}", needs_root=False))
    return steps


def _with_homebrew(*, builds_box: bool) -> list[str]:
    lines = []
    if not has_program(VIRTUALBOX):
        lines.append("brew install --cask virtualbox")
    if not has_program("vagrant") or software.vagrant_is_outdated():
        lines.append("brew install --cask vagrant")
    if builds_box and not has_program("docker") and container_engine() is None:
        if platform.machine() == "x86_64" and not has_program("podman"):
            return [*lines, "brew install colima docker", "colima start"]  # Podman 6 needs ARM
        if not has_program("podman"):
            lines.append("brew install podman")
        lines.append("podman machine inspect >/dev/null 2>&1 || podman machine init")
        lines.append("podman machine start")
    return lines


def _takes_makers_vagrant(manager: str, choice: Choice) -> bool:
    if choice.provider != "libvirt" and (
        software.vagrant_is_outdated()
        or software.virtualbox_version()[:2] > _NEWEST_KNOWN_VIRTUALBOX
    ):
        return True
    if manager == DNF:  # HashiCorp's source may lack Vagrant, and the plugin may not compile for it
        return False
    # Where both have one, HashiCorp's wins as the newer.
    return _has_makers_source(APT) or not _offers("vagrant")


def _has_makers_source(manager: str) -> bool:
    return "hashicorp" in (_offers("vagrant") if manager == APT else _output("dnf", "repolist"))


def _adding_source(manager: str) -> list[Step]:
    if _has_makers_source(manager):
        return []
    if platform.machine() != "x86_64":
        message = (
            f"neither this Linux nor HashiCorp has a suitable Vagrant for {platform.machine()}"
        )
        raise SetupError(message, advice="use libvirt on Debian or Fedora, or --cluster embedded")
    url = _SOURCES[manager]
    if manager == DNF:
        command = f"curl -fsSL -o /etc/yum.repos.d/hashicorp.repo {url}/fedora/hashicorp.repo"
        return [Step(command, source=url)]
    release = platform.freedesktop_os_release()
    suite = release.get("UBUNTU_CODENAME") or release.get("VERSION_CODENAME", "")
    entry = f"deb [arch=$(dpkg --print-architecture) signed-by={_KEYRING}] {url} {suite} main"
    tools = [name for name in ("curl", "gpg") if not has_program(name)]
    return [
        *_installing(APT, [*tools, "ca-certificates"] if tools else []),
        # A source without this release would make every later `apt-get update` fail.
        Step(f"curl -fsSL -o /dev/null {url}/dists/{suite}/Release"),
        Step(f"curl -fsSL {url}/gpg | gpg --batch --yes --dearmor -o {_KEYRING}"),
        Step(f'echo "{entry}" | tee /etc/apt/sources.list.d/hashicorp.list', source=url),
    ]


def _installing(manager: str, packages: Sequence[str]) -> list[Step]:
    names = " ".join(dict.fromkeys(packages))
    if not names:
        return []
    if manager == DNF:
        return [Step(f"dnf install -y {names}")]
    if systemd_runs():
        options = "-qq -o DPkg::Lock::Timeout=300 --no-remove --no-install-recommends"
        return [_UPDATE, Step(f"apt-get install -y {options} {names} >/dev/null")]
    # Nothing could stop the services that packages start, and this script lets them start none.
    script = shlex.quote(str(resources.files("splitbrain.cluster") / "install_packages.sh"))
    return [_UPDATE, Step(f"sh {script} {names}")]


def _opening_libvirt(manager: str) -> list[Step]:
    steps = [Step(f"systemctl start {_DAEMONS[manager]}")]
    if os.geteuid() != 0 and not is_in_group():
        user = shlex.quote(pwd.getpwuid(os.getuid()).pw_name)
        steps.append(Step(f"usermod -aG {GROUP} {user}"))
    return steps


def _offers(package: str) -> str:
    """Return a line for each version of a package that apt can download, with its source."""
    return _output("apt-cache", "madison", package)


def _output(*argv: str) -> str:
    done = try_tool(argv, limit_s=_LIMIT_S)
    return "" if done is None else done.stdout.strip()
