"""Finds out whether guests boot under KVM here, by booting one with a time limit.

The existence of /dev/kvm is not enough: in some nested virtual machines, guests hang forever under
KVM. So we boot a tiny boot sector, and then the box's kernel if we have it. If either trial fails,
QEMU emulates the processor instead, which is slower. A *box* is Vagrant's name for a machine image.
"""

import json
import os
import subprocess
import tempfile
from dataclasses import asdict, dataclass
from pathlib import Path

from splitbrain.cluster.agent.paths import read_text
from splitbrain.cluster.programs import try_tool
from splitbrain.releases.architecture import architecture, own_architecture
from splitbrain.util.linux import dying_with_parent

KVM = Path("/dev/kvm")
SECTOR_LIMIT_S = 6.0
KERNEL_LIMIT_S = 25.0
EMULATED_PACE = 5.0
"""The factor by which timeouts are multiplied for emulated guests."""

_EXIT_PORT = 0xF4
# Machine code that writes 1 to the exit port and halts, padded to a sector that ends with the boot
# signature. When a guest writes N to that port, QEMU exits with the status 2 * N + 1.
_SECTOR = bytes([0xB0, 0x01, 0xE6, _EXIT_PORT, 0xF4, 0xEB, 0xFD]).ljust(510, b"\0") + b"\x55\xaa"
_SECTOR_STATUS = 3
_BOARDS = {"x86_64": ("pc", "ttyS0"), "aarch64": ("virt,gic-version=max", "ttyAMA0")}
"""QEMU's machine for each processor, and its serial port."""
_TRIAL_PASSED = "splitbrain-trial-passed"
"""What the box's initrd prints when it is booted with `splitbrain.trial`."""
_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


@dataclass(frozen=True, slots=True, kw_only=True)
class Acceleration:
    """Whether guests use hardware virtualisation or are emulated, and why."""

    driver: str
    """`kvm` or `qemu` (emulation), which are libvirt's names, or `virtualbox`."""
    why: str
    """The reason in a few words."""

    @property
    def pace(self) -> float:
        """How many times slower a guest is than plain hardware."""
        return EMULATED_PACE if self.driver == "qemu" else 1.0


def qemu_program() -> str:
    """Return the name of the QEMU that runs the guests."""
    return f"qemu-system-{architecture()}"


def find_acceleration(cache_file: Path, image: Path | None) -> Acceleration:
    """Return whether guests use KVM or emulation on this machine.

    cache_file: keeps the answer until this machine reboots, so that the trials are not repeated.
    image: a folder with vmlinuz and initrd.img of the harness's own box, whose kernel is booted as
    a trial. With None, only the boot sector is tried, and that trial exists only for x86-64.
    """
    if architecture() != own_architecture():
        return Acceleration(driver="qemu", why=f"emulated, since they are {architecture()}")

    cache_key = f"{read_text(_BOOT_ID).strip()} {'kernel' if image is not None else 'sector'}"
    try:
        cached = json.loads(cache_file.read_text(encoding="utf-8"))
        if cached["seal"] == cache_key:
            return Acceleration(driver=cached["driver"], why=cached["why"])
    except OSError, ValueError, KeyError:
        pass

    acceleration = _try_kvm(image)
    cache_file.parent.mkdir(parents=True, exist_ok=True)
    cache_file.write_text(json.dumps({"seal": cache_key, **asdict(acceleration)}), encoding="utf-8")
    return acceleration


def is_kvm_denied() -> bool:
    """Return whether /dev/kvm exists, but this user may not open it."""
    return KVM.exists() and not os.access(KVM, os.R_OK | os.W_OK)


def _try_kvm(image: Path | None) -> Acceleration:
    """Boot the trial guests that are possible here. Choose KVM unless one of them fails."""
    if not KVM.exists():
        reason = f"there is no {KVM}"
    elif is_kvm_denied():
        reason = f"this user may not use {KVM}"
    elif architecture() == "x86_64" and not _sector_boots():
        reason = f"a guest did not boot under KVM within {SECTOR_LIMIT_S:g} s"
    elif image is not None and not _kernel_boots(image):
        reason = f"Linux did not boot under KVM within {KERNEL_LIMIT_S:g} s"
    elif image is None and architecture() != "x86_64":
        # Neither trial was possible, so assume that KVM works.
        return Acceleration(driver="kvm", why=f"under KVM, since there is {KVM}")
    else:
        return Acceleration(driver="kvm", why="under KVM, which was tried")
    return Acceleration(driver="qemu", why=f"emulated, since {reason}")


def _sector_boots() -> bool:
    with tempfile.TemporaryDirectory(prefix="splitbrain-trial-") as folder:
        disk = Path(folder) / "sector.img"
        disk.write_bytes(_SECTOR)
        completed = _run_guest(
            SECTOR_LIMIT_S,
            *("-m", "64", "-device", f"isa-debug-exit,iobase={_EXIT_PORT:#x},iosize=1"),
            *("-drive", f"file={disk},format=raw,if=floppy"),
        )
    return completed is not None and completed.returncode == _SECTOR_STATUS


def _kernel_boots(image: Path) -> bool:
    board, console = _BOARDS[architecture()]
    completed = _run_guest(
        KERNEL_LIMIT_S,
        *("-machine", board, "-cpu", "host", "-m", "256", "-serial", "stdio"),
        *("-kernel", str(image / "vmlinuz"), "-initrd", str(image / "initrd.img")),
        *("-append", f"console={console} quiet splitbrain.trial"),
    )
    return completed is not None and _TRIAL_PASSED in completed.stdout


def _run_guest(limit_s: float, *arguments: str) -> subprocess.CompletedProcess[str] | None:
    """Run a guest under KVM; return None when it had to be killed."""
    base = (qemu_program(), "-accel", "kvm", "-nodefaults", "-display", "none", "-no-reboot")
    # Without `dying_with_parent`, a hung guest would keep running if the controller were killed.
    return try_tool((*dying_with_parent(), *base, *arguments), limit_s=limit_s)
