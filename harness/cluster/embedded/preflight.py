"""Reports what this machine lacks for embedded hosts, with one command that fixes each item.

It changes nothing: mounts and rules are tried in namespaces that end with the attempt.

Hosts need root. An ordinary user becomes root of a *user namespace* instead. That namespace has
further users only if /etc/subuid and /etc/subgid grant the user ranges of *subordinate ids*.
"""

import os
import platform
import shutil
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from splitbrain.cluster.agent.paths import read_text
from splitbrain.cluster.clock_libraries import ADVICE as COMPILER_ADVICE
from splitbrain.cluster.clock_libraries import compiler
from splitbrain.cluster.embedded import cached_packages
from splitbrain.cluster.embedded.user_namespace import (
    entering,
    has_one_id,
    has_subordinate_ids,
    is_inside,
    subordinate,
    works,
)
from splitbrain.cluster.programs import search_path, try_tool

OK = "OK"
DEGRADED = "DEGRADED"
MISSING = "MISSING"
_PROBE_LIMIT_S = 20.0
_ROOM_MB = 512
_SHARED_MEMORY = Path("/dev/shm")

# RUNLEVEL=1 keeps openssh-server from starting its service on installation.
_SSHD_ADVICE = "RUNLEVEL=1 apt-get install --no-install-recommends openssh-server"
_DEVICES = (("/dev/net/tun", "faults of packets"), ("/dev/fuse", "faults of disks"))
_NO_NFT = "nft, for partitions"
_NO_NFTABLES = "nftables in the kernel, for partitions"
_NO_ROOM = f"room at {_SHARED_MEMORY}"
_PROGRAMS = (
    ("unshare", "apt-get install util-linux"),
    ("setpriv", "apt-get install util-linux"),
    ("mount", "apt-get install mount"),
    ("ip", "apt-get install iproute2"),
    ("tar", "apt-get install tar"),
)

# Shell scripts that succeed if the kernel has a feature.
_OVERLAY = """set -e; mount -t tmpfs none {tmp}; mkdir {tmp}/u {tmp}/w {tmp}/r
mount -t overlay overlay -o {options},upperdir={tmp}/u,workdir={tmp}/w {tmp}/r"""
_KERNEL_FILES = "set -e; mount -t proc proc {tmp}; mount -t sysfs sysfs {tmp}"
_BRIDGE = "ip link add br0 type bridge && ip link add a0 type veth peer name b0"
_NFT = "nft add table inet splitbrain"

_SYSCTL = Path("/proc/sys")
_REQUIREMENT = "root, or user namespaces for ordinary users"
_AS_ROOT = "run it as root, or with sudo"
_CONTAINER_ADVICE = (
    "start the container with --privileged, or --security-opt seccomp=unconfined "
    "--security-opt apparmor=unconfined --security-opt systempaths=unconfined"
)
_NO_LINUX_ADVICE = "use a Linux virtual machine, or --cluster vagrant"

Missing = tuple[str, str]
"""What is missing, and the command that fixes it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Signs:
    """Observations that may explain why this machine refuses user namespaces.

    max_user_namespaces, unprivileged_clone, apparmor_restricts: sysctls, None if they do not exist.
    """

    system: str
    """As Python names it ("linux")."""
    release: str
    """The kernel's release."""
    max_user_namespaces: int | None
    unprivileged_clone: int | None
    apparmor_restricts: int | None
    container: str | None
    """The kind of container that this is, or None."""
    chrooted: bool
    """Whether / is not a mount point."""
    works: bool
    """Whether an attempt to become root of a user namespace succeeded."""


def preflight() -> list[Missing]:
    """Return everything that is missing, the required items first."""
    return [*_find_missing_required(), *_find_missing_optional()]


def status() -> tuple[str, list[Missing]]:
    """Return OK, DEGRADED (some faults are unavailable) or MISSING, with what is missing."""
    required = _find_missing_required()
    optional = _find_missing_optional()
    if required:
        return MISSING, [*required, *optional]
    return (DEGRADED if optional else OK), optional


def has_basic_faults(verdict: str, missing: Sequence[Missing]) -> bool:
    """Return whether a result of `status` allows runs with partitions, kills and reboots."""
    basics = (_NO_NFT, _NO_NFTABLES, _NO_ROOM)
    return verdict != MISSING and not any(what.startswith(basics) for what, _ in missing)


def _find_missing_required() -> list[Missing]:
    """Return the missing items without which no host can boot."""
    missing_linux = no_linux(sys.platform, platform.release())
    if missing_linux is not None:
        return [missing_linux]
    missing: list[Missing] = []
    if os.geteuid() != 0 and (refused := refusal(signs())) is not None:
        missing.append(refused)
    sshd_folders = ("/usr/sbin", *_list_unpacked_folders("sbin"))
    if not any(Path(folder, "sshd").is_file() for folder in sshd_folders):
        missing.append(("the program /usr/sbin/sshd", _SSHD_ADVICE))
    missing += [(f"the program {name}", advice) for name, advice in _PROGRAMS if not _has(name)]
    if not Path("/usr/bin/python3").exists():
        missing.append(("the program /usr/bin/python3", "apt-get install python3-minimal"))
    if not (_SHARED_MEMORY.is_dir() and os.path.ismount(_SHARED_MEMORY)):
        missing.append((f"memory at {_SHARED_MEMORY}", f"mount -t tmpfs tmpfs {_SHARED_MEMORY}"))
    # Probing the kernel needs the rights and programs above.
    return missing or _refused_by_kernel()


def _refused_by_kernel() -> list[Missing]:
    """Try the namespaces, mounts and links that hosts need."""
    missing: list[Missing] = []
    if not _works("true", "--net", "--mount", "--uts", "--ipc", "--pid", "--fork"):
        advice = "use a kernel or a container that lets root make them"
        if container() is not None:
            advice = "start the container with --privileged"
        return [("namespaces", advice)]
    # `is_inside` is true in a user namespace, whose root has fewer rights than the real root.
    is_machine_root = os.geteuid() == 0 and not is_inside()
    with tempfile.TemporaryDirectory(prefix="splitbrain-probe-") as folder:
        options = "lowerdir=/" if is_machine_root else "userxattr,lowerdir=/usr"
        if not _works(_OVERLAY.format(tmp=folder, options=options), "--mount"):
            missing.append(_no_overlay(is_machine_root=is_machine_root))
        if not is_machine_root and not _works(
            _KERNEL_FILES.format(tmp=folder), "--net", "--mount", "--pid", "--fork"
        ):
            what = "separate /proc and /sys mounts: this machine's are partly covered"
            advice = "start the container with --security-opt systempaths=unconfined"
            missing.append((what, advice))
    if not _works(_BRIDGE, "--net"):
        missing.append(("bridges and virtual cables", "modprobe -a bridge veth"))
    return missing


def _no_overlay(*, is_machine_root: bool) -> Missing:
    """Return the missing item for overlays, whose fix depends on who mounts them."""
    if is_machine_root:
        return "the overlay file system", "modprobe overlay"
    what = "the overlay file system for ordinary users, of Linux 5.11 and newer"
    return what, "sudo modprobe overlay, or run it as root"


def _find_missing_optional() -> list[Missing]:
    """Return the missing items that only some faults or systems need."""
    if sys.platform != "linux":
        return []  # no package would help
    missing: list[Missing] = []
    # The imported `works` tests whether this user can become root of a user namespace. `_works`, in
    # this module, tests whether a given script succeeds in new namespaces.
    can_become_root = os.geteuid() == 0 or works()
    if not _has("nft"):
        missing.append((_NO_NFT, "apt-get install nftables"))
    elif can_become_root and _has("unshare") and not _works(_NFT, "--net"):
        missing.append((_NO_NFTABLES, "modprobe nf_tables"))
    if (room_mb := _room_mb()) < _ROOM_MB:
        what = f"{_NO_ROOM}: {room_mb} MB are free"
        missing.append((what, f"mount -o remount,size=2g {_SHARED_MEMORY}"))
    if compiler() is None and not any(_has(name) for name in ("cc", "gcc", "clang")):
        missing.append(("a C compiler, for clock faults", COMPILER_ADVICE))
    missing += [
        (f"the right to use {device}, for {faults}", f"sudo chmod 666 {device}")
        for device, faults in _DEVICES
        if Path(device).exists() and not os.access(device, os.R_OK | os.W_OK)
    ]
    return [*missing, *other_users_lack()] if can_become_root else missing


def other_users_lack() -> list[Missing]:
    """Return what is missing for daemons that refuse to run as root."""
    return [("users other than root on the hosts", _uidmap_advice())] if _has_only_root() else []


def _has_only_root() -> bool:
    """Return whether hosts will have no user but root; programs that drop root fail there."""
    if os.geteuid() == 0:
        return has_one_id()
    return not has_subordinate_ids()


def _uidmap_advice() -> str:
    line = "sudo apt-get install uidmap"
    if all(subordinate(Path(file)) for file in ("/etc/subuid", "/etc/subgid")):
        return line
    ranges = "--add-subuids 100000-165535 --add-subgids 100000-165535"
    return f"{line} && sudo usermod {ranges} $(id -un)"


def _room_mb() -> int:
    try:
        about = os.statvfs(_SHARED_MEMORY)
    except OSError:
        return 0
    return about.f_bavail * about.f_frsize // 2**20


def _has(name: str) -> bool:
    path = os.pathsep.join(
        (search_path(), *_list_unpacked_folders("bin"), *_list_unpacked_folders("sbin"))
    )
    return shutil.which(name, path=path) is not None


def _list_unpacked_folders(kind: str) -> tuple[str, ...]:
    """Return the "bin" or "sbin" of the packages that were unpacked into the user's cache.

    Only the hosts of an ordinary user see these packages, so for root the result is empty.
    """
    are_visible_to_hosts = os.geteuid() != 0 and cached_packages.exist()
    return (str(cached_packages.folder() / "usr" / kind),) if are_visible_to_hosts else ()


def _works(script: str, *namespaces: str) -> bool:
    """Return whether a shell script succeeds as root in new namespaces."""
    # `entering` returns a prefix that runs the command as root; it is empty for root.
    command = (*entering(), "unshare", *namespaces, "sh", "-c", script)
    done = try_tool(command, limit_s=_PROBE_LIMIT_S)
    return done is not None and done.returncode == 0


def signs() -> Signs:
    """Return the signs of this machine."""
    return Signs(
        system=sys.platform,
        release=platform.release(),
        max_user_namespaces=_read_sysctl("user/max_user_namespaces"),
        unprivileged_clone=_read_sysctl("kernel/unprivileged_userns_clone"),
        apparmor_restricts=_read_sysctl("kernel/apparmor_restrict_unprivileged_userns"),
        container=container(),
        chrooted=_is_in_chroot(),
        works=works(),
    )


def no_linux(seen_system: str, release: str) -> Missing | None:
    """Return what is missing on systems without any namespaces; None on others."""
    if seen_system == "darwin":
        return "Linux: macOS has no namespaces", _NO_LINUX_ADVICE
    if seen_system != "linux":
        return f"Linux: {seen_system} has no namespaces", _NO_LINUX_ADVICE
    if "microsoft" in release.lower() and "wsl2" not in release.lower():
        return "a Linux kernel: WSL 1 has no namespaces", "wsl --set-version DISTRIBUTION 2"
    return None


def refusal(seen: Signs) -> Missing | None:
    """Return why an ordinary user cannot have hosts, and a fix; None if they can.

    The fix is for users who may become root; for others, an administrator has to run it.
    """
    if seen.works:
        return None
    for applies, why, advice in _reasons(seen):
        if applies:
            return f"{_REQUIREMENT}: {why}", advice
    return f"{_REQUIREMENT}: the kernel refuses them, as it does within a chroot", _AS_ROOT


def _reasons(seen: Signs) -> Sequence[tuple[bool, str, str]]:
    """Return all possible reasons, the most certain first: whether it applies, reason, fix."""
    return (
        (
            seen.max_user_namespaces == 0,
            "their number is limited to 0",
            "sudo sysctl -w user.max_user_namespaces=15000",
        ),
        (
            seen.unprivileged_clone == 0,
            "this kernel reserves them for root",
            "sudo sysctl -w kernel.unprivileged_userns_clone=1",
        ),
        (
            seen.chrooted,
            "the kernel gives none within a chroot",
            "leave the chroot, or run it as root",
        ),
        (
            seen.container is not None,
            f"this {seen.container} container forbids them",
            _CONTAINER_ADVICE,
        ),
        (
            seen.apparmor_restricts == 1,
            "AppArmor takes their rights away",
            "sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0",
        ),
        (
            "microsoft" in seen.release.lower(),
            "this kernel of WSL 2 has none",
            "wsl --update, or run it as root",
        ),
        (seen.max_user_namespaces is None, "this kernel was built without", _AS_ROOT),
    )


def container() -> str | None:
    """Return the kind of container that this is, if it can be recognised; None for a machine."""
    if Path("/run/.containerenv").exists():
        return "Podman"
    if Path("/.dockerenv").exists():
        return "Docker"
    return read_text(Path("/run/systemd/container")).strip() or None


def _is_in_chroot() -> bool:
    lines = read_text(Path("/proc/self/mountinfo")).splitlines()
    # Field 4 is the mount point. In a chroot, / is usually not one.
    return bool(lines) and all(line.split()[4] != "/" for line in lines)


def _read_sysctl(name: str) -> int | None:
    text = read_text(_SYSCTL / name).strip()
    return int(text) if text.isdigit() else None
