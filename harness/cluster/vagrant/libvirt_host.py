"""Where the machines run: this machine's own libvirt, or a private one.

Where systemd runs, it manages libvirt's daemons. Elsewhere the harness starts them itself, in
network, mount and process namespaces of their own, so that nothing on this machine is changed and
one kill ends everything. A private libvirt outlives the controller, as its machines do.
"""

import contextlib
import functools
import grp
import os
import pwd
import shlex
import shutil
import signal
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from enum import Enum, auto
from pathlib import Path

from splitbrain.cluster.agent.paths import read_text
from splitbrain.cluster.agent.processes import ProcessId
from splitbrain.cluster.agent.tool import errors_as, start_detached, wait_until
from splitbrain.cluster.embedded.network_namespace import closing, moved_to
from splitbrain.cluster.programs import output_tail, search_path, try_tool
from splitbrain.core.errors import SetupError
from splitbrain.util.linux import children_of
from splitbrain.util.polling import tries

GROUP = "libvirt"
"""The Unix group whose members may use this machine's libvirt."""
READY_LIMIT_S = 60.0
_DEATH_LIMIT_S = 15.0
_JOIN_LIMIT_S = 5.0
_POLL_S = 0.05
_LIBVIRT_ETC = Path("/etc/libvirt")

_QEMU_CONF = """# QEMU runs as root in separate namespaces, and needs no other isolation there.
user = "root"
group = "root"
security_driver = "none"
dynamic_ownership = 0
remember_owner = 0
namespaces = []
cgroup_controllers = []
"""

_detached_children: list[subprocess.Popen[bytes]] = []  # kept, since they outlive this process


class LibvirtHost:
    """The environment in which libvirt's commands run and connections to machines are made.

    This base class stands for the machine's own libvirt. The harness does not manage that one, so
    there is nothing to start, enter or end.
    """

    def ensure(self) -> None:
        """Start libvirt unless it is running. Raises: SetupError."""

    def running(self) -> bool:
        return True

    def command(self, argv: Sequence[str], variables: Iterable[str] = ()) -> tuple[str, ...]:
        """Wrap a command so that it can reach libvirt.

        variables: the names of environment variables that the caller sets for the command.

        Raises: SetupError if libvirt is down.
        """
        # A user who was added to the group after logging in is listed in it, but this process does
        # not have the group yet. The command then has to acquire it through sg or sudo.
        lacks_group = is_in_group() and grp.getgrnam(GROUP).gr_gid not in os.getgroups()
        method = _choose_join_method() if lacks_group else None
        return tuple(argv) if method is None else _wrap_for_group(method, argv, variables)

    def inside(self) -> contextlib.AbstractContextManager[None]:
        """Move the calling thread into libvirt's network, and back at the end; may be nested."""
        return contextlib.nullcontext()

    def end(self) -> None:
        """End libvirt and its machines; idempotent. Raises: SetupError if they do not end."""


class PrivateLibvirt(LibvirtHost):
    """Libvirt's daemons in namespaces of their own.

    folder: holds their state.
    script: place.sh, which starts them, and is the init process (PID 1) of the namespaces.
    """

    def __init__(self, folder: Path, script: Path) -> None:
        self._folder = folder
        self._script = script
        self._process_file = folder / "process.json"

    def ensure(self) -> None:
        """Start libvirt unless it is running, and wait until libvirt answers.

        Raises: SetupError with the daemons' output.
        """
        if self.running():
            return
        if os.geteuid() != 0:
            message = "starting a private libvirt needs root"
            raise SetupError(message, advice="run it as root, or with sudo")
        self._prepare()
        self._launch()
        self._await_ready()

    def running(self) -> bool:
        return self._find_init_process() is not None

    def command(self, argv: Sequence[str], variables: Iterable[str] = ()) -> tuple[str, ...]:
        pid = self._require_init_process().pid
        return ("nsenter", "--target", str(pid), "--net", "--mount", "--pid", "--", *argv)

    @contextlib.contextmanager
    def inside(self) -> Iterator[None]:
        namespace = os.open(
            f"/proc/{self._require_init_process().pid}/ns/net", os.O_RDONLY | os.O_CLOEXEC
        )
        with closing(namespace), moved_to(namespace):
            yield

    def end(self) -> None:
        process = self._find_init_process()
        if process is not None:
            process.send_signal(signal.SIGKILL)  # the kernel ends the rest of its PID namespace
            if not wait_until(lambda: not process.is_alive(), _DEATH_LIMIT_S, _POLL_S):
                raise SetupError(f"libvirt's daemons did not end within {_DEATH_LIMIT_S:g} s")
        self._process_file.unlink(missing_ok=True)
        # Reap the `unshare` processes. Wait for them only if an init process was just killed.
        for child in _detached_children:
            with contextlib.suppress(subprocess.TimeoutExpired):
                child.wait(1.0 if process is not None else 0)

    def _prepare(self) -> None:
        """Copy libvirt's configuration without its default network, and reset the ready flag."""
        message = f"the state of libvirt cannot be prepared in {self._folder}"
        with errors_as(SetupError, message, advice="see `splitbrain doctor`"):
            etc = self._folder / "etc"
            if not etc.is_dir():
                self._folder.mkdir(parents=True, exist_ok=True)
                shutil.copytree(_LIBVIRT_ETC, etc, symlinks=True)
                (etc / "qemu.conf").write_text(_QEMU_CONF, encoding="utf-8")
                for name in ("default.xml", "autostart/default.xml"):
                    (etc / "qemu/networks" / name).unlink(missing_ok=True)
            (self._folder / "ready").unlink(missing_ok=True)

    def _launch(self) -> None:
        """Start the namespaces, and record their init process for later controllers."""
        namespaces = ("--net", "--mount", "--uts", "--ipc", "--pid", "--fork", "--kill-child")
        command = ("unshare", *namespaces, "--mount-proc", "sh", str(self._script))
        with (self._folder / "place.log").open("ab") as log:
            child = start_detached((*command, str(self._folder)), stdout=log, stderr=log)
        _detached_children.append(child)
        init_process = self._await_init_process(child)
        self._process_file.write_text(init_process.to_json(), encoding="utf-8")

    def _await_init_process(self, parent: subprocess.Popen[bytes]) -> ProcessId:
        for _ in tries(READY_LIMIT_S, _POLL_S):
            if parent.poll() is not None:
                break
            for child in children_of(parent.pid):
                if (init_process := ProcessId.of(child)) is not None:
                    return init_process
        raise self._make_start_error()

    def _await_ready(self) -> None:
        for _ in tries(READY_LIMIT_S, _POLL_S):
            state = read_text(self._folder / "ready").strip()
            if state == "ready":
                return
            if state == "failed" or not self.running():
                break
        self.end()
        raise self._make_start_error()

    def _make_start_error(self) -> SetupError:
        lines: list[str] = []
        for name in ("place.log", "daemons.log"):
            text = read_text(self._folder / name)
            lines += [line for line in text.splitlines() if line.strip()][-2:]
        message = f"libvirt's daemons did not start: {output_tail(lines) or 'no output'}"
        return SetupError(message, advice="see `splitbrain doctor`")

    def _require_init_process(self) -> ProcessId:
        process = self._find_init_process()
        if process is None:
            message = "the private libvirt does not run"
            raise SetupError(message, advice="start it: splitbrain cluster up")
        return process

    def _find_init_process(self) -> ProcessId | None:
        """Return the init process of the namespaces, or None if it is not alive."""
        process = ProcessId.read(self._process_file)
        return process if process is not None and process.is_alive() else None


class _JoinMethod(Enum):
    """How to run a command in a group that the user has joined since logging in."""

    SG = auto()
    SUDO = auto()
    SUDO_WITH_LIST = auto()
    """For sudo-rs, Ubuntu's sudo since 25.10, which ignores -E and needs each variable named."""


@functools.cache
def _choose_join_method() -> _JoinMethod | None:
    """Return a method that needs no password and keeps the environment; None if there is none.

    sg is meant for this, but asks for a password on the runners of GitHub Actions. The next choice
    is `sudo -E`. `sudo --preserve-env=NAMES` is used only if -E has no effect, because the original
    sudo logs the values of the listed variables, which may be secrets.
    """
    if _probe_environment(_JoinMethod.SG) == "kept":
        return _JoinMethod.SG

    with_sudo = _probe_environment(_JoinMethod.SUDO)
    if with_sudo == "kept":
        return _JoinMethod.SUDO
    if with_sudo == "lost" and _probe_environment(_JoinMethod.SUDO_WITH_LIST) == "kept":
        return _JoinMethod.SUDO_WITH_LIST
    return None


def _probe_environment(method: _JoinMethod) -> str:
    """Pass a variable through a method. Return "kept", "lost", or "failed" if nothing ran."""
    script = ("/bin/sh", "-c", 'echo "${SPLITBRAIN_PROBE:-lost}"')
    command = _wrap_for_group(method, script, ["SPLITBRAIN_PROBE"])
    completed = try_tool(("env", "SPLITBRAIN_PROBE=kept", *command), limit_s=_JOIN_LIMIT_S)
    if completed is None or completed.returncode != 0:
        return "failed"
    return completed.stdout.strip()


def _wrap_for_group(
    method: _JoinMethod, argv: Sequence[str], variables: Iterable[str]
) -> tuple[str, ...]:
    if method is _JoinMethod.SG:
        return ("sg", GROUP, "-c", f"exec {shlex.join(argv)}")

    preserve = "-E"
    if method is _JoinMethod.SUDO_WITH_LIST:
        # A user's Vagrantfile may read any variable, and every call of virsh sets LC_ALL.
        names = {*os.environ, *variables, "LC_ALL"} - {"PATH"}
        preserve = "--preserve-env=" + ",".join(sorted(filter(str.isidentifier, names)))

    # sudo looks up the groups again, even for the same user. It always replaces PATH.
    user = pwd.getpwuid(os.getuid()).pw_name
    return ("sudo", "-n", preserve, "-u", user, "env", f"PATH={search_path()}", *argv)


def is_in_group() -> bool:
    """Return whether this user is listed in libvirt's group, even if this process lacks it."""
    try:
        return pwd.getpwuid(os.getuid()).pw_name in grp.getgrnam(GROUP).gr_mem
    except KeyError:
        return False


def systemd_runs() -> bool:
    """Return whether systemd manages this machine's daemons."""
    return Path("/run/systemd/system").is_dir()
