"""Plans the commands that give this machine Vagrant and a provider, with apt, dnf or Homebrew.

The distribution's Vagrant is preferred, since its plugin for libvirt comes compiled. HashiCorp's is
taken where there is none, as on Ubuntu 24.04, or where VirtualBox is too new for it. Nothing here
changes the machine.

A *provider* is the hypervisor that Vagrant uses: libvirt or VirtualBox. The *box* is the disk image
of the machines, and building it takes further tools.
"""

import os
import platform
import pwd
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from importlib import resources

from splitbrain.cluster.programs import has_program, try_tool
from splitbrain.cluster.vagrant import software
from splitbrain.cluster.vagrant.box import BUILD_PROGRAMS, find_container_engine
from splitbrain.cluster.vagrant.libvirt_host import GROUP, is_in_group, systemd_runs
from splitbrain.cluster.vagrant.settings import VIRTUALBOX, Choice
from splitbrain.cluster.vagrant.software import APT, BREW, DNF
from splitbrain.core.errors import SetupError

_PLUGIN = "vagrant-libvirt"
_PLUGIN_BUILD_TOOLS = "what compiles the plugin"
"""A key of `_PACKAGES`, which stands for a compiler and the headers that the plugin needs."""
_PACKAGES = {
    # Each key is a program or another requirement. Its value is (apt packages, dnf packages).
    "vagrant": ("vagrant", "vagrant"),
    _PLUGIN: (_PLUGIN, _PLUGIN),
    _PLUGIN_BUILD_TOOLS: (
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
# The systemd units that start libvirt, by package manager.
_DAEMONS = {
    APT: "libvirtd",
    DNF: " ".join(
        f"virt{driver}d.socket" for driver in ("qemu", "network", "storage", "interface", "nodedev")
    ),
}
_HASHICORP_SOURCES = {
    APT: "https://apt.releases.hashicorp.com",
    DNF: "https://rpm.releases.hashicorp.com",
}
_KEYRING = "/usr/share/keyrings/hashicorp-archive-keyring.gpg"
_NEWEST_KNOWN_VIRTUALBOX = (7, 0)
"""The newest VirtualBox that a distribution's Vagrant supports. Distributions stay with Vagrant
2.3, the last with a free licence."""
_LIMIT_S = 60.0
"""The timeout for a query to apt or dnf."""


@dataclass(frozen=True, slots=True)
class Step:
    """One line of shell."""

    command: str
    needs_root: bool = True
    source: str | None = None
    """The URL of the package source that the command adds, which needs consent."""


# One unreachable source fails the whole update. If that source matters, installing fails too.
_UPDATE = Step("apt-get -qq update || true")


def steps_before_planning() -> list[Step]:
    """Return a step that fetches apt's package lists, if they are empty and planning needs them.

    `plan_steps` looks up in these lists whether the distribution offers Vagrant.
    """
    needs_apt_lists = software.package_manager() == APT and not has_program("vagrant")
    # Every Debian and Ubuntu has debootstrap. If apt does not know it, its lists are empty.
    return [_UPDATE] if needs_apt_lists and not _list_apt_versions("debootstrap") else []


def plan_steps(choice: Choice, *, with_build_tools: bool) -> list[Step]:
    """Return the steps for all that is missing; none without a known package manager.

    with_build_tools: also install what it takes to build the box. No step builds it.

    Raises: SetupError if no source has a Vagrant for this machine.
    """
    manager = software.package_manager()
    if manager is None:
        return []
    if manager == BREW:
        return [
            Step(line, needs_root=False)
            for line in _plan_homebrew(with_build_tools=with_build_tools)
        ]

    return _plan_linux(manager, choice, with_build_tools=with_build_tools)


def _plan_linux(manager: str, choice: Choice, *, with_build_tools: bool) -> list[Step]:
    """Return the steps for apt or dnf: add a source, install packages, and set libvirt up."""
    is_libvirt = choice.provider == "libvirt"
    needed = _list_missing_programs(choice, with_build_tools=with_build_tools)
    # An installed Vagrant must be replaced if it has no driver for this version of VirtualBox.
    is_outdated = not is_libvirt and software.vagrant_is_outdated()
    if is_outdated:
        needed.append("vagrant")
    from_hashicorp = "vagrant" in needed and _needs_hashicorp_vagrant(manager, choice)

    lacks_plugin = is_libvirt and not software.has_plugin()
    # HashiCorp's Vagrant cannot load the distribution's plugin, so the plugin is compiled for it.
    compiles_plugin = lacks_plugin and (from_hashicorp or software.has_hashicorp_vagrant())
    if lacks_plugin:
        needed.append(_PLUGIN_BUILD_TOOLS if compiles_plugin else _PLUGIN)

    steps = _plan_packages(manager, needed, vagrant_from_hashicorp=from_hashicorp)
    if is_outdated and manager == DNF:  # `dnf install` keeps an older version
        steps.append(Step("dnf upgrade -y vagrant"))
    if is_libvirt and systemd_runs() and software.libvirt_error() is not None:
        steps += _plan_libvirt_access(manager)
    if compiles_plugin:
        steps.append(Step(f"vagrant plugin install {_PLUGIN}", needs_root=False))
    return steps


def _list_missing_programs(choice: Choice, *, with_build_tools: bool) -> list[str]:
    programs = ["vagrant", "ssh"]
    if with_build_tools:
        programs += BUILD_PROGRAMS
    if choice.provider == "libvirt":
        programs += software.libvirt_programs(choice)
    return [name for name in programs if not has_program(name)]


def _plan_packages(
    manager: str, needed: Sequence[str], *, vagrant_from_hashicorp: bool
) -> list[Step]:
    """Return the steps that install what is needed, which is given by keys of `_PACKAGES`."""
    packages = _list_packages(manager, needed)
    if vagrant_from_hashicorp:
        return _plan_hashicorp_source(manager) + _plan_installation(manager, packages)

    if manager == DNF and "vagrant" in needed and _has_hashicorp_source(DNF):
        # dnf would otherwise prefer HashiCorp's Vagrant, because that is newer.
        return _plan_installation(DNF, ["--disablerepo='hashicorp*'", *packages])
    return _plan_installation(manager, packages)


def _list_packages(manager: str, needed: Sequence[str]) -> list[str]:
    """Return the packages of apt or dnf that provide what is needed."""
    packages: list[str] = []
    for name in needed:
        if name in _PACKAGES:
            for_apt, for_dnf = _PACKAGES[name]
            packages += (for_apt if manager == APT else for_dnf).split()
    return packages


def _plan_homebrew(*, with_build_tools: bool) -> list[str]:
    commands = []
    if not has_program(VIRTUALBOX):
        commands.append("brew install --cask virtualbox")
    if not has_program("vagrant") or software.vagrant_is_outdated():
        commands.append("brew install --cask vagrant")

    if with_build_tools and not has_program("docker") and find_container_engine() is None:
        if platform.machine() == "x86_64" and not has_program("podman"):
            # Podman 6 needs an ARM Mac, so an Intel Mac gets Colima and Docker instead.
            return [*commands, "brew install colima docker", "colima start"]
        if not has_program("podman"):
            commands.append("brew install podman")
        commands.append("podman machine inspect >/dev/null 2>&1 || podman machine init")
        commands.append("podman machine start")
    return commands


def _needs_hashicorp_vagrant(manager: str, choice: Choice) -> bool:
    """Return whether Vagrant will come from HashiCorp, rather than from the distribution."""
    if choice.provider != "libvirt" and (
        software.vagrant_is_outdated()
        or software.virtualbox_version()[:2] > _NEWEST_KNOWN_VIRTUALBOX
    ):
        return True
    if manager == DNF:
        # Keep to the distribution: HashiCorp's source for dnf may lack Vagrant, and the plugin may
        # fail to compile for HashiCorp's build.
        return False
    # If apt already has HashiCorp's source, it takes Vagrant from there, because that is newer.
    return _has_hashicorp_source(APT) or not _list_apt_versions("vagrant")


def _has_hashicorp_source(manager: str) -> bool:
    return "hashicorp" in (
        _list_apt_versions("vagrant") if manager == APT else _read_output("dnf", "repolist")
    )


def _plan_hashicorp_source(manager: str) -> list[Step]:
    """Return the steps that add HashiCorp's package source. Raises: SetupError except on x86-64."""
    if _has_hashicorp_source(manager):
        return []
    if platform.machine() != "x86_64":
        message = (
            f"neither this Linux nor HashiCorp has a suitable Vagrant for {platform.machine()}"
        )
        raise SetupError(message, advice="use libvirt on Debian or Fedora, or --cluster embedded")

    url = _HASHICORP_SOURCES[manager]
    if manager == DNF:
        command = f"curl -fsSL -o /etc/yum.repos.d/hashicorp.repo {url}/fedora/hashicorp.repo"
        return [Step(command, source=url)]

    release = platform.freedesktop_os_release()
    suite = release.get("UBUNTU_CODENAME") or release.get("VERSION_CODENAME", "")
    entry = f"deb [arch=$(dpkg --print-architecture) signed-by={_KEYRING}] {url} {suite} main"
    tools = [name for name in ("curl", "gpg") if not has_program(name)]
    return [
        *_plan_installation(APT, [*tools, "ca-certificates"] if tools else []),
        # Check first that HashiCorp has packages for this release of the distribution. If it has
        # none, adding the source would make every later `apt-get update` fail.
        Step(f"curl -fsSL -o /dev/null {url}/dists/{suite}/Release"),
        Step(f"curl -fsSL {url}/gpg | gpg --batch --yes --dearmor -o {_KEYRING}"),
        Step(f'echo "{entry}" | tee /etc/apt/sources.list.d/hashicorp.list', source=url),
    ]


def _plan_installation(manager: str, packages: Sequence[str]) -> list[Step]:
    names = " ".join(dict.fromkeys(packages))
    if not names:
        return []
    if manager == DNF:
        return [Step(f"dnf install -y {names}")]
    if systemd_runs():
        options = "-qq -o DPkg::Lock::Timeout=300 --no-remove --no-install-recommends"
        return [_UPDATE, Step(f"apt-get install -y {options} {names} >/dev/null")]
    # Installing a package may start a service, which could not be stopped without systemd. So use a
    # script that installs packages without starting their services.
    script = shlex.quote(str(resources.files("splitbrain.cluster") / "install_packages.sh"))
    return [_UPDATE, Step(f"sh {script} {names}")]


def _plan_libvirt_access(manager: str) -> list[Step]:
    """Return the steps that start libvirt, and allow this user to use it."""
    steps = [Step(f"systemctl start {_DAEMONS[manager]}")]
    if os.geteuid() != 0 and not is_in_group():
        user = shlex.quote(pwd.getpwuid(os.getuid()).pw_name)
        steps.append(Step(f"usermod -aG {GROUP} {user}"))
    return steps


def _list_apt_versions(package: str) -> str:
    """Return a line for each version of a package that apt can download, with its source."""
    return _read_output("apt-cache", "madison", package)


def _read_output(*argv: str) -> str:
    completed = try_tool(argv, limit_s=_LIMIT_S)
    return "" if completed is None else completed.stdout.strip()
