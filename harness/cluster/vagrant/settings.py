"""Settings of a Vagrant cluster, and what is chosen where the user has set nothing.

`read_settings` parses the environment variables into `Settings`. `choose` then looks at what is
installed, and fills the gaps to make a `Choice`. A box is Vagrant's disk image, and a provider its
hypervisor. The roster is our record of the machines that already exist.
"""

import ipaddress
import os
import platform
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import platformdirs

from splitbrain.cluster.programs import has_program, try_tool
from splitbrain.cluster.vagrant.access import ROSTER, Roster, read_roster
from splitbrain.cluster.vagrant.kind import NODE_LIMIT
from splitbrain.cluster.vagrant.libvirt_host import (
    LibvirtHost,
    PrivateLibvirt,
    systemd_runs,
)
from splitbrain.core.errors import UsageError
from splitbrain.releases.architecture import architecture

LIBVIRT_URI = "qemu:///system"
VIRTUALBOX = "VBoxManage"
OWN_BOXES = "splitbrain/"
"""The prefix of the boxes that the harness builds itself, such as "splitbrain/bookworm"."""
GIVEN_BOX = "splitbrain-given"
"""Vagrant's name for the box from a file or a URL."""
SUITES = ("bookworm", "trixie")
"""The code names of the releases of Debian from which the default box is chosen."""
PROVIDERS = ("libvirt", "virtualbox")
DRIVERS = ("kvm", "qemu")

_MEMORY_RANGE_MB = (128, 65536)
OWN_BOX_MEMORY_MB = 256
OTHER_BOX_MEMORY_MB = 512
_ARM_VIRTUALBOX_MEMORY_MB = 1024
"""With less, the firmware of VirtualBox 7.2.0 to 7.2.8 hangs."""
_LIMIT_S = 20.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """The user's settings; None lets the cluster choose."""

    node_count: int
    memory_mb: int | None
    box: str | None
    """The name of a box that the harness builds or Vagrant knows, an absolute path, or a URL."""
    provider: str | None
    driver: str | None
    """How libvirt runs the machines: `kvm`, or `qemu` for emulation."""
    subnet: str
    """The first three numbers of the nodes' addresses."""
    folder: Path
    """Where all state is stored."""
    cache: Path
    """Where boxes and packages are stored."""

    @property
    def nodes(self) -> tuple[str, ...]:
        return tuple(f"n{number}" for number in range(1, self.node_count + 1))


def read_settings(node_count: int, environment: Mapping[str, str] = os.environ) -> Settings:
    """Read SPLITBRAIN_MEMORY_MB, _BOX, _PROVIDER, _DRIVER, _SUBNET and _VAGRANT_STATE.

    Unset variables default to the settings of the existing machines, so that those are reused.

    Raises: UsageError naming a variable with an invalid value.
    """
    if not 1 <= node_count <= NODE_LIMIT:
        message = f"a vagrant cluster has 1 to {NODE_LIMIT} nodes, not {node_count}"
        raise UsageError(message, advice=f"use --nodes {min(NODE_LIMIT, max(1, node_count))}")

    state = environment.get("SPLITBRAIN_VAGRANT_STATE")
    folder = Path(state) if state else platformdirs.user_state_path("splitbrain") / "vagrant"
    environment = _inherit_settings(environment, read_roster(folder / ROSTER))
    return Settings(
        node_count=node_count,
        memory_mb=_parse_memory(environment.get("SPLITBRAIN_MEMORY_MB")),
        box=_read_box(environment),
        provider=_read_choice(environment, "SPLITBRAIN_PROVIDER", PROVIDERS),
        driver=_read_choice(environment, "SPLITBRAIN_DRIVER", DRIVERS),
        subnet=_validate_subnet(
            environment.get("SPLITBRAIN_SUBNET") or _choose_subnet(environment)
        ),
        folder=folder.absolute(),
        cache=platformdirs.user_cache_path("splitbrain") / "vagrant",
    )


def _inherit_settings(environment: Mapping[str, str], roster: Roster | None) -> Mapping[str, str]:
    """Return the non-empty variables, with defaults taken from the existing machines."""
    explicit = {name: value for name, value in environment.items() if value}
    # `entrances` has the machines' logins, and is empty if none has ever come up.
    if roster is None or not roster.entrances:
        return explicit

    inherited = {"SPLITBRAIN_PROVIDER": roster.provider, "SPLITBRAIN_SUBNET": roster.subnet}
    # Another box may need another amount of memory, so the two are inherited only together.
    if _read_box(explicit) in (None, roster.box):
        inherited |= {"SPLITBRAIN_BOX": roster.box, "SPLITBRAIN_MEMORY_MB": str(roster.memory_mb)}
    return inherited | explicit


def _read_box(environment: Mapping[str, str]) -> str | None:
    """Return the box that the variables name, or None. A suite is a release of Debian."""
    box = environment.get("SPLITBRAIN_BOX")
    suite = environment.get("SPLITBRAIN_BOX_SUITE")
    if suite and (box is None or box.startswith(OWN_BOXES)):
        return f"{OWN_BOXES}{suite}"
    if box is None or "://" in box:
        return box
    is_file = box.startswith(("/", ".", "~")) or box.endswith(".box")
    return os.path.abspath(os.path.expanduser(box)) if is_file else box  # noqa: PTH100, PTH111 - never raise


def _parse_memory(text: str | None) -> int | None:
    if not text:
        return None
    low, high = _MEMORY_RANGE_MB
    if not text.isdigit() or not low <= int(text) <= high:
        message = f"SPLITBRAIN_MEMORY_MB is {text!r}, and must be a number from {low} to {high}"
        raise UsageError(message)
    return int(text)


def _read_choice(environment: Mapping[str, str], name: str, choices: tuple[str, ...]) -> str | None:
    value = environment.get(name) or None
    if value is not None and value not in choices:
        raise UsageError(f"{name} is {value!r}, and must be {' or '.join(choices)}")
    return value


def _choose_subnet(environment: Mapping[str, str]) -> str:
    """Return the default subnet, which is normally VirtualBox's 192.168.56.

    If libvirt is used on a machine that also has VirtualBox, choose another subnet, so that the two
    do not claim the same addresses.
    """
    is_libvirt = (environment.get("SPLITBRAIN_PROVIDER") or _detect_provider()) == "libvirt"
    return "192.168.63" if is_libvirt and has_program(VIRTUALBOX) else "192.168.56"


def _validate_subnet(text: str) -> str:
    try:
        ipaddress.IPv4Network(f"{text}.0/24")
    except ValueError as error:
        message = f"SPLITBRAIN_SUBNET is {text!r}, and must be three numbers such as 192.168.56"
        raise UsageError(message) from error
    return text


@dataclass(frozen=True, slots=True, kw_only=True)
class Choice:
    """The settings with which machines are created, after defaults have been applied."""

    provider: str | None
    """None if neither libvirt nor VirtualBox is installed."""
    private: bool
    """Whether the harness starts libvirt's daemons itself."""
    box: str
    memory_mb: int

    @property
    def builds_box(self) -> bool:
        return self.box.startswith(OWN_BOXES)

    @property
    def suite(self) -> str:
        """The release of Debian, of a box that the harness builds."""
        return self.box.removeprefix(OWN_BOXES)

    @property
    def box_name(self) -> str:
        """The name under which Vagrant keeps the box."""
        return GIVEN_BOX if self.box.startswith("/") or "://" in self.box else self.box

    @property
    def boots_directly(self) -> bool:
        """Whether QEMU is handed the kernel, which is quicker than the box's boot loader.

        This needs a private libvirt. The system-wide one could not read the kernel file: it runs
        QEMU as another user, and AppArmor denies it access to hidden folders in home directories.
        """
        return self.private and self.builds_box

    def libvirt_host(self, settings: Settings) -> LibvirtHost:
        if not self.private:
            return LibvirtHost()
        # The folder "place" holds the state of the private daemons, and place.sh starts them.
        return PrivateLibvirt(settings.folder / "place", settings.folder / "vagrant" / "place.sh")


def choose(settings: Settings) -> Choice:
    """Choose what the user has left open: libvirt rather than VirtualBox, and the built box."""
    provider = settings.provider or _detect_provider()
    # Without systemd the harness starts a private libvirt, unless another one answers.
    is_unmanaged = provider == "libvirt" and not systemd_runs()
    # The empty path stands in for the start script, which this check does not need.
    is_private_running = PrivateLibvirt(settings.folder / "place", Path()).running()
    private = is_unmanaged and (is_private_running or not libvirt_answers())

    box = settings.box or f"{OWN_BOXES}{_choose_suite()}"
    default_mb = OWN_BOX_MEMORY_MB if box.startswith(OWN_BOXES) else OTHER_BOX_MEMORY_MB
    if provider == "virtualbox" and architecture() == "aarch64":
        default_mb = _ARM_VIRTUALBOX_MEMORY_MB
    memory_mb = settings.memory_mb or default_mb
    return Choice(provider=provider, private=private, box=box, memory_mb=memory_mb)


def _choose_suite() -> str:
    """Return this machine's release if possible: the nodes get packages and programs from it."""
    try:
        suite = platform.freedesktop_os_release().get("VERSION_CODENAME", "")
    except OSError:
        suite = ""
    return suite if suite in SUITES else SUITES[0]


def libvirt_answers() -> bool:
    """Return whether a libvirt on this machine answers."""
    completed = try_tool(("virsh", "--connect", LIBVIRT_URI, "version"), limit_s=_LIMIT_S)
    return completed is not None and completed.returncode == 0


def _detect_provider() -> str | None:
    if has_program("virsh") and platform.system() == "Linux":
        return "libvirt"
    return "virtualbox" if has_program(VIRTUALBOX) else None
