"""Runs commands in one container, and runs the agent that injects its faults.

The agent runs *beside* the container: it is in the container's network, but sees this machine's
files and processes. So the image needs no programs for faults, and the agent can kill and pause
the container's first process, which the kernel forbids from inside.

A *holder* process, which only waits, keeps the agent's namespaces open: the container's network,
and a mount namespace with the container's /etc/hosts and /etc/resolv.conf. Each time the container
starts, `enter` replaces the holder and the agent. The *engine* is Docker or Podman.
"""

import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from splitbrain.cluster.agent.processes import ProcessId, has_mark, running
from splitbrain.cluster.agent_client import agent_files
from splitbrain.cluster.containers import announce
from splitbrain.cluster.containers.engine import Container, Engine, EngineError, RestartPolicy
from splitbrain.cluster.local_agent import (
    ROOT,
    LocalAgent,
    end_program,
    last_errors,
    read_line,
    start_program,
)
from splitbrain.core.errors import RemoteError, SetupError
from splitbrain.core.host import SHARED, Completed
from splitbrain.util.polling import tries

OUTPUT = "/dev/stdout"
"""The path of what a container writes to its standard streams."""
_END_LIMIT_S = 10.0
_BACK_LIMIT_S = 30.0
_POLL_S = 0.05
_KILLED = 128 + signal.SIGKILL
_FIRST_ENGINE_STATUS = 125
"""An exit status of this or more may come from the engine instead of from the program.

Podman returns 125 if the container died while the program was being started.
"""
_ENTERED = b"entered\n"
# Mounts the container's hosts ($1) and resolv.conf ($2) over those in /etc, reports success, and
# then waits in `cat` for as long as its standard input is open.
_HOLDER_SCRIPT = f"""
for file in hosts resolv.conf; do
    [ ! -f "$1" ] || mount --bind "$1" /etc/$file || exit 1
    shift
done
echo {_ENTERED.decode().strip()} && exec cat
"""


class ContainerHost:
    """The `Host` of a node. A container that restarts has a new network: see `enter`.

    folder: the agent's files; the container can read them at the same path.
    policy: when the engine would restart the container. since_s: when its log begins.
    """

    python = sys.executable

    def __init__(
        self,
        node: str,
        engine: Engine,
        container: Container,
        folder: Path,
        *,
        policy: RestartPolicy,
        since_s: float,
    ) -> None:
        self.node = node
        self.container = container
        self.folder = folder
        self.policy = policy
        self.sidecars: Sequence[str] = ()
        """Other containers that share this one's network, and lose it when this one ends."""
        self._engine = engine
        self._since_s = since_s
        self._notes: list[tuple[float, bytes]] = []
        self._init_process: ProcessId | None = None
        self._lock = threading.Lock()
        self._holder: subprocess.Popen[bytes] | None = None
        self._agent = LocalAgent(node, folder)

    @property
    def agent(self) -> str:
        """The directory of the agent's program."""
        return str(self.folder / "agent")

    @property
    def root(self) -> Path:
        return Path(f"/proc/{self.container.state.pid}/root")

    def install(self, libraries: Mapping[str, bytes]) -> None:
        """Write the agent's program, and the clock libraries if there are any."""
        for name, data in {**agent_files(), **libraries}.items():
            path = self.folder / "agent" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(data)

    def enter(self) -> None:
        """Move the agent beside the container, which has just started.

        If the container has ended already, the agent gets an empty network, and still works.
        Raises: SetupError if this machine does not let the agent enter the network.
        """
        with self._lock:
            self._end_agent_and_holder()
            end_agents(self.folder)
            # Discard the state of the previous agent.
            for path in (self.folder / "run", self.folder / "var/lib"):
                shutil.rmtree(path, ignore_errors=True)

            self.container = self._engine.inspect(self.container.id)
            pid = self.container.state.pid
            self._init_process = ProcessId.of(pid)
            self._hold_network(pid)
            self._announce_mac_address()

    def _hold_network(self, pid: int) -> None:
        """Start the holder in the container's network, or in an empty one if that is gone."""
        if self.is_up() and self._start_holder("nsenter", "-t", str(pid), "-n", "unshare"):
            return
        # Ask again, since the container may have ended during that attempt.
        if not self.is_up() and self._start_holder("unshare", "-n"):
            return
        why = last_errors(self.folder)
        raise SetupError(f"the network of {self.node} cannot be entered: {why}")

    def _announce_mac_address(self) -> None:
        """Tell the other containers this one's MAC address, which changes at each start."""
        assert self._holder is not None
        python = ("nsenter", "-t", str(self._holder.pid), "-n", sys.executable, "-IS")
        subprocess.run((*python, announce.__file__), check=False, capture_output=True)

    def _start_holder(self, *unshare_command: str) -> bool:
        """Start the process in whose namespaces the agent runs; return whether that worked."""
        self._end_agent_and_holder()
        files = (self.container.hosts_path, self.container.resolv_conf_path)
        self._holder = start_program(
            (*unshare_command, "-m", "sh", "-c", _HOLDER_SCRIPT, "stay", *files), self.folder
        )
        return read_line(self._holder) == _ENTERED

    def converse(self, argv: Sequence[str], line: bytes, *, timeout_s: float) -> bytes:
        """Send a line to the agent, and return the line that it answers. Raises: RemoteError."""
        with self._lock:
            if self._holder is None:
                raise RemoteError(self.node, argv[:1], reason="the cluster is not up")
            beside = ("nsenter", "-t", str(self._holder.pid), "-n", "-m", "--", *argv)
            return self._agent.exchange(beside, line, timeout_s=timeout_s)

    def run(
        self,
        argv: Sequence[str],
        *,
        stdin: bytes = b"",
        timeout_s: float = 30.0,
        check: bool = True,
    ) -> Completed:
        """Run a command inside the container, with the programs of its image."""
        began_s = time.monotonic()
        try:
            status, output, errors = self._engine.execute(self.container.id, argv, stdin, timeout_s)
        except (EngineError, TimeoutError) as error:
            raise RemoteError(self.node, argv, reason=str(error)) from error
        if check and status:
            text = errors.decode(errors="replace")
            raise RemoteError(self.node, argv, exit_status=status, stderr=text)
        return Completed(
            argv=tuple(argv),
            exit_status=status,
            stdout=output,
            stderr=errors,
            duration_s=time.monotonic() - began_s,
        )

    def run_between_kills(self, argv: Sequence[str], stdin: bytes, timeout_s: float) -> Completed:
        """Run a command as on a host, although the container may be killed at any moment.

        It waits until the container is back. If it ends with the container, its status is that of
        SIGKILL, whatever the engine reports. Raises: RemoteError.
        """
        is_back = any(self.is_up() for _ in tries(min(timeout_s, _BACK_LIMIT_S)))
        pid = self.container.state.pid
        try:
            done = self.run(argv, stdin=stdin, timeout_s=timeout_s, check=False)
        except RemoteError:
            if not (is_back and _ends_soon(pid)):
                raise
            return Completed(
                argv=tuple(argv), exit_status=_KILLED, stdout=b"", stderr=b"", duration_s=0.0
            )
        has_died = done.exit_status >= _FIRST_ENGINE_STATUS and _ends_soon(pid)
        return replace(done, exit_status=_KILLED) if has_died else done

    def execute(
        self, program: str, environment: Mapping[str, str], limit_s: float
    ) -> tuple[int | None, bytes]:
        """Run a program in the container; return its exit status and its output.

        The status is None if the outcome is unknown: the engine failed, time ran out, or the
        container died. Raises: RemoteError if the container does not run.
        """
        engine = self._engine
        container_id = self.container.id
        if not (pid := engine.inspect(container_id).state.pid):
            raise RemoteError(self.node, (program,), reason="the container does not run")
        try:
            status, output, errors = engine.execute(
                container_id, (program,), b"", limit_s, environment
            )
        except (EngineError, TimeoutError) as error:
            return None, str(error).encode()
        if status >= _FIRST_ENGINE_STATUS and _ends_soon(pid):
            return None, output + errors
        return status, output + errors

    def entry_command(self, argv: Sequence[str], *, is_terminal: bool) -> Sequence[str]:
        """Return a command of this machine that runs another one inside the container."""
        client = ("docker", "--host") if shutil.which("docker") else ("podman", "--url")
        streams = "-it" if is_terminal else "-i"
        return (*client, f"unix://{self._engine.path}", "exec", streams, self.container.id, *argv)

    def put(self, data: bytes, path: str, *, mode: int = 0o644) -> None:
        try:
            if (local := self._find_shared_path(path)) is None:
                self._engine.write_file(self.container.id, path, data, mode)
            else:
                local.parent.mkdir(parents=True, exist_ok=True)
                local.write_bytes(data)
                local.chmod(mode)
        except (EngineError, OSError) as error:
            raise RemoteError(self.node, ("put", path), reason=str(error)) from error

    def get(self, path: str, *, limit_bytes: int = 64 << 20, offset: int = 0) -> bytes:
        """Read a file of the container, or what it has written to its standard streams."""
        try:
            if path == OUTPUT:
                data = self._engine.logs(self.container, self._since_s, self._notes)
            elif (local := self._find_shared_path(path)) is not None:
                data = local.read_bytes() if local.exists() else b""  # not written yet
            else:
                data = self._engine.read_file(self.container.id, path)
        except (EngineError, OSError) as error:
            raise RemoteError(self.node, ("get", path), reason=str(error)) from error
        return data[offset : offset + limit_bytes]

    def _find_shared_path(self, path: str) -> Path | None:
        """Return where this machine has a file, if it is in the folder that both share."""
        folder = (self.folder / "shared").resolve()
        local = (folder / path.removeprefix(f"{SHARED}/")).resolve()  # a link may lead elsewhere
        return local if folder.is_dir() and local.is_relative_to(folder) else None

    def await_end(self) -> int:
        """Wait until the engine, too, sees that the container has ended; return its exit status.

        Raises: SetupError if it does not.
        """
        for _ in tries(_END_LIMIT_S, _POLL_S):
            if not (state := self._engine.inspect(self.container.id).state).pid:
                return state.exit_code
        raise SetupError(f"the container engine does not see that {self.node} has ended")

    def note(self, text: str) -> None:
        """Add a line to the container's log."""
        self._notes.append((time.time(), f"splitbrain: {text}\n".encode()))

    def is_up(self) -> bool:
        """Return whether the container runs; a paused container counts as running."""
        return self._init_process is not None and self._init_process.is_alive()

    def close(self) -> None:
        """End the agent's session; its background processes remain."""
        with self._lock:
            self._end_agent_and_holder()

    def interrupt(self) -> None:
        """Make a pending command of the agent fail."""
        self._agent.interrupt()

    def _end_agent_and_holder(self) -> None:
        self._agent.end()
        holder = self._holder
        self._holder = None
        if holder is not None:
            end_program(holder)


def _ends_soon(pid: int) -> bool:
    """Return whether a process is gone within a second: a dying container takes a moment."""
    return any(ProcessId.of(pid) is None for _ in tries(1.0))


def end_agents(folder: Path) -> None:
    """End all processes of the agent that has this folder, and wait until they are gone."""
    mark = f"{ROOT}={folder}".encode()
    while processes := [process for process in running() if has_mark(process.pid, mark)]:
        for process in processes:
            process.send_signal(signal.SIGKILL)
        time.sleep(0.002)
