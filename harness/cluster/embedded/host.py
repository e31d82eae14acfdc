"""One embedded host: its root directory, its init process and its veth pair.

The init process runs `boot.sh`, and boots in a dialogue with the controller. It prints `plug PID`
when it needs its network interface (`await_network_request`). The controller creates the veth pair,
a virtual cable to the bridge (`veth_commands`), and answers `go` (`resume`). The script then prints
`up` and starts sshd (`await_up`).
"""

import contextlib
import os
import re
import select
import signal
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from importlib import resources
from pathlib import Path
from subprocess import PIPE, Popen, TimeoutExpired

from splitbrain.cluster.agent import pidfd
from splitbrain.cluster.agent.paths import read_text
from splitbrain.cluster.agent.tool import errors_as, start_detached
from splitbrain.cluster.embedded import inbox
from splitbrain.cluster.embedded.disk import HeldDisk, prepare_disk
from splitbrain.cluster.embedded.root_files import (
    prepare_stores,
    prepare_trees,
    root_of_trees,
    whole_root,
)
from splitbrain.cluster.embedded.user_namespace import has_one_id
from splitbrain.cluster.programs import has_program
from splitbrain.cluster.ssh.keys import KeyPair
from splitbrain.core.errors import SetupError

BOOT_LIMIT_S = 30.0
DEATH_LIMIT_S = 10.0
# The exit status with which an init process asks to be booted again.
REBOOT_STATUS = 42
VETH = re.compile(r"^h\d+g\d+$")
"""Names of `HostProcess.interface`."""
_LOG_LINES = 5

# Capabilities that hosts do not get: they share the machine's clock and kernel modules.
_DROPPED_CAPABILITIES = "-sys_time,-sys_module"

_SSHD_CONFIG = """Port 22
HostKey /etc/splitbrain/hostkey
AuthorizedKeysFile /etc/splitbrain/authorized_keys
PidFile none
UsePAM no
UseDNS no
PermitRootLogin prohibit-password
AuthenticationMethods publickey
PasswordAuthentication no
KbdInteractiveAuthentication no
AllowAgentForwarding no
AllowTcpForwarding no
X11Forwarding no
MaxSessions 200
MaxStartups 200:30:400
LoginGraceTime 20
PrintMotd no
PrintLastLog no
"""

_REBOOT_SHIM = """#!/bin/sh
# This is an embedded host: its init process ends, and the controller starts a new one.
kill -USR1 1
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class HostPlan:
    """What stays the same across a host's reboots."""

    node: str
    address: str
    mask_length: int = 16
    number: int
    folder: Path
    as_root: bool = True
    """Whether the controller is the machine's root, not just root of a user namespace."""
    own_disk: bool = False
    """Whether its files are on a disk of its own instead of in memory."""
    mounts: Sequence[str] = ()
    """Absolute paths on this machine that it has read-only, at the same paths."""

    @property
    def mac(self) -> str:
        """The MAC address; it is kept across reboots, or peers would not find the host again."""
        return "02:00:" + ":".join(f"{int(part):02x}" for part in self.address.split("."))


class HostProcess:
    """One incarnation of a host, from launch to death; a reboot creates another."""

    def __init__(self, plan: HostPlan, generation: int, process: Popen[bytes]) -> None:
        self.plan = plan
        self.generation = generation
        self.pid: int | None = None
        # The `unshare` command. Its child is the init process, to which `pid` and
        # `_init_pidfd` refer once the host has asked for its interface.
        self._process = process
        self._init_pidfd: int | None = None
        self._disk: HeldDisk | None = None
        self._output = b""

    @classmethod
    def launch(cls, plan: HostPlan, generation: int, boot: Path) -> HostProcess:
        """Start a host's init process; it dies with the calling thread."""
        # setpriv: the kernel kills unshare when this thread dies. --kill-child: the host dies with
        # unshare.
        command = (
            *("setpriv", "--pdeathsig", "KILL", "--bounding-set", _DROPPED_CAPABILITIES),
            *("unshare", "--net", "--mount", "--uts", "--ipc", "--pid", "--fork"),
            *("--kill-child=KILL", "/bin/sh", str(boot)),
            *(plan.node, f"{plan.address}/{plan.mask_length}", str(plan.folder)),
            *(() if plan.as_root else ("userxattr",)),
        )
        environment = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
        environment |= {"HOME": "/root", "LANG": "C.UTF-8"}
        failed = errors_as(SetupError, f"the host {plan.node} cannot be started")
        with failed, (plan.folder / "boot.log").open("ab") as log:
            process = start_detached(
                command, stdin=PIPE, stdout=PIPE, stderr=log, environment=environment
            )
        return cls(plan, generation, process)

    def await_network_request(self, deadline_s: float) -> None:
        """Wait until the host is ready for its interface. Raises: SetupError when it failed."""
        word, _, pid = self._read_line(deadline_s).partition(b" ")
        if word != b"plug" or not pid.isdigit():
            raise self._make_boot_error(why="unexpected output of its boot script")
        self.pid = int(pid)
        try:
            self._init_pidfd = pidfd.open_process(self.pid)
            self._disk = HeldDisk.of(self.plan.folder, self.pid)
        except OSError as error:
            raise self._make_boot_error(why="it died at once") from error

    @property
    def interface(self) -> str:
        """Name of the bridge's end of the veth pair; new each boot, since the old may linger."""
        return f"h{self.plan.number}g{self.generation}"

    def veth_commands(self) -> tuple[str, ...]:
        """Return the lines for `ip -batch` that connect it to the bridge."""
        peer = f"peer name eth0 address {self.plan.mac} netns {self.pid}"
        return (
            f"link add {self.interface} type veth {peer}",
            f"link set {self.interface} master br0",
            f"link set {self.interface} up",
        )

    def resume(self) -> None:
        """Tell the host that its interface is connected."""
        assert self._process.stdin is not None
        with contextlib.suppress(OSError):
            self._process.stdin.write(b"go\n")
            self._process.stdin.close()

    def await_up(self, deadline_s: float) -> None:
        """Wait until it starts its sshd. Raises: SetupError when it failed."""
        if self._read_line(deadline_s) != b"up":
            raise self._make_boot_error(why="unexpected output of its boot script")
        self.sync()  # boot files are the harness's, and no power cut may lose them
        assert self._process.stdout is not None
        self._process.stdout.close()

    def exit_status(self) -> int | None:
        return self._process.poll()

    def kill(self) -> None:
        """Kill it, with everything on it, like a power cut; `await_death` waits for the end."""
        handle = self._init_pidfd
        if handle is not None:
            with contextlib.suppress(ProcessLookupError):
                pidfd.send_signal(handle, signal.SIGKILL)
        else:
            self._process.kill()

    def sync(self) -> None:
        if self._disk is not None:
            self._disk.sync()

    def await_death(self, *, lose_unsynced: bool = False) -> None:
        """Wait until nothing of it is left: processes, mounts, network.

        lose_unsynced: discard the unsynced data on its own disk, as a power cut does.

        Raises: SetupError when it does not die, HarnessError when the disk cannot be shut down.
        """
        deadline = time.monotonic() + DEATH_LIMIT_S
        if self._init_pidfd is not None:
            # The kernel reports an init process dead only after all others of its namespace.
            poll = select.poll()
            poll.register(self._init_pidfd, select.POLLIN)
            if not poll.poll(DEATH_LIMIT_S * 1000):
                raise self._make_boot_error(why=f"it did not die within {DEATH_LIMIT_S:g} s")
            handle = self._init_pidfd
            # Clear the attribute first, so that a concurrent `kill` does not find a closed
            # descriptor in it.
            self._init_pidfd = None
            os.close(handle)
        self._release_disk(lose_unsynced=lose_unsynced)
        try:
            self._process.wait(max(0.1, deadline - time.monotonic()))
        except TimeoutExpired as error:
            raise self._make_boot_error(why=f"it did not die within {DEATH_LIMIT_S:g} s") from error
        for stream in (self._process.stdin, self._process.stdout):
            if stream is not None:
                with contextlib.suppress(OSError):
                    stream.close()

    def _release_disk(self, *, lose_unsynced: bool) -> None:
        disk = self._disk
        self._disk = None
        if disk is None:
            return
        try:
            if lose_unsynced:
                disk.lose_unsynced_data()
        finally:
            disk.release()

    def _read_line(self, deadline_s: float) -> bytes:
        assert self._process.stdout is not None
        descriptor = self._process.stdout.fileno()
        poll = select.poll()
        poll.register(descriptor, select.POLLIN)
        while b"\n" not in self._output:
            remaining_s = deadline_s - time.monotonic()
            if remaining_s <= 0 or not poll.poll(remaining_s * 1000):
                raise self._make_boot_error(why="it took too long")
            data = os.read(descriptor, 4096)
            if not data:
                raise self._make_boot_error(why="its boot script failed")
            self._output += data
        line, _, self._output = self._output.partition(b"\n")
        return line

    def _make_boot_error(self, *, why: str) -> SetupError:
        tail = "; ".join(last_lines(self.plan.folder / "boot.log")) or "its boot log is empty"
        return SetupError(f"the host {self.plan.node} did not boot: {why}: {tail}")


def prepare_folder(plan: HostPlan, *, host_key: KeyPair, client_key: KeyPair, hosts: str) -> None:
    """Create the folder that a host boots from."""
    with errors_as(SetupError, f"the host {plan.node} cannot be prepared in {plan.folder}"):
        plan.folder.mkdir(mode=0o700)
        _prepare_root(plan)
        # Other users may traverse root's home, since a daemon that runs as another user may need a
        # program that is mounted below it.
        (plan.folder / "root-home").mkdir(mode=0o711)
        (plan.folder / inbox.FOLDER).mkdir(mode=0o700)
        mounts = "".join(f"{path}\n" for path in plan.mounts)
        (plan.folder / "mounts").write_text(mounts, encoding="utf-8")
        files = plan.folder / "files"
        files.mkdir()
        texts: Mapping[str, str] = {
            "sshd_config": _SSHD_CONFIG,
            "hostkey": host_key.private,
            "authorized_keys": client_key.public + "\n",
            "hosts": hosts,
            "reboot": _REBOOT_SHIM,
        }
        for name, text in texts.items():
            (files / name).write_text(text, encoding="utf-8")
            (files / name).chmod(0o600)


def _prepare_root(plan: HostPlan) -> None:
    """Create the parts from which the boot script assembles the host's root file system."""
    stores = plan.folder / "stores"
    (stores / "data").mkdir(parents=True)
    (stores / "data").chmod(0o755)
    # A branch says how to create one path of the root, and a store receives what the host writes
    # there. The machine's root can use one overlay of /, but a user namespace needs an overlay for
    # each tree without mounts. See `root_files`.
    branches = whole_root() if plan.as_root else root_of_trees()
    prepare_stores(branches, stores)
    if not plan.as_root:
        top = plan.folder / "top"
        top.mkdir(mode=0o755)
        top.chmod(0o755)
        prepare_trees(branches, stores, top, one_id=has_one_id())
    lines = [branch.line() for branch in branches]
    (plan.folder / "tree").write_text("\n".join(lines) + "\n", encoding="utf-8")
    (plan.folder / "root").mkdir(mode=0o755)
    if plan.own_disk:
        prepare_disk(plan.folder)


def boot_script(folder: Path) -> Path:
    """Write the boot script into a folder, since the package may be in a zip archive."""
    path = folder / "embedded_boot.sh"
    source = resources.files("splitbrain.cluster.embedded") / "boot.sh"
    path.write_bytes(source.read_bytes())
    return path


def last_lines(path: Path) -> list[str]:
    """Return the last lines of a file that may not exist."""
    return [line.strip() for line in read_text(path).splitlines() if line.strip()][-_LOG_LINES:]


def require_tools(names: Sequence[str]) -> None:
    """Check that programs are installed. Raises: SetupError naming the first that is missing."""
    for name in names:
        if not has_program(name):
            message = f"embedded hosts need the program {name!r}"
            raise SetupError(message, advice="see `splitbrain doctor`")
