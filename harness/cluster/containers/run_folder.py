"""The files of a run on containers, and what is needed to tidy up after a dead controller.

Each run has a folder below `PARENT`, with a subfolder for each node's agent and a record,
`run.json`, of what must be undone. The controller holds a lock on the folder (see `run_owner`). If
it is dead, `sweep` undoes everything from the record.

A node's *lease* is a deadline in a file, which is moved forward while the controller lives. When it
passes, the agent heals the node's faults by itself.
"""

import contextlib
import fcntl
import json
import os
import secrets
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.cluster.agent.processes import ProcessId
from splitbrain.cluster.agent.tool import errors_as, start_detached
from splitbrain.cluster.containers.compose_file import run_compose
from splitbrain.cluster.containers.engine import Container, Engine, RestartPolicy
from splitbrain.cluster.containers.host import end_agents
from splitbrain.cluster.lease import LEASE_S, RENEW_EVERY_S
from splitbrain.cluster.run_owner import OwnerLock, has_lost_owner, is_alive_anywhere
from splitbrain.core.errors import SetupError

PARENT = Path("/var/lib/splitbrain-containers")
"""Not below /run, which many machines mount so that no library can be loaded from it."""

# A program that renews the lease of each node for as long as its parent, the controller, lives. Its
# arguments are the run's folder, the lease's length, the interval and the controller's pid.
_RENEW = """import os, pathlib, sys, time
folder, lease_s, every_s = pathlib.Path(sys.argv[1]), float(sys.argv[2]), float(sys.argv[3])
while os.getppid() == int(sys.argv[4]):
    deadline_s = time.clock_gettime(time.CLOCK_BOOTTIME) + lease_s
    for node in folder.glob("*/run/splitbrain"):
        try: (node / "lease").write_text(f"{deadline_s:.3f}")
        except OSError: pass  # its container is just starting
    time.sleep(every_s)
"""


class _Record(msgspec.Struct):
    """What a run has to undo in the end."""

    pid: int
    start_ticks: int
    socket: str
    """The socket of the container engine."""
    source: str
    """The path of the Compose file."""
    project: str | None = None
    """The Compose project created for this run; None if the containers are the user's."""
    restarts: dict[str, RestartPolicy] = {}
    """The original restart policies of the user's containers, by container id."""
    holds_lock: bool = False
    """Releases up to 0.10.0 hold none."""


class RunFolder:
    """The directory of one run, which only root can change."""

    def __init__(self, path: Path, record: _Record, lock: OwnerLock | None = None) -> None:
        self.path = path
        self._record = record
        self._lock = lock
        self._compose_file = path / "compose.json"
        self._renewer: subprocess.Popen[bytes] | None = None

    @classmethod
    def create(cls, socket: str, source: Path, project: str | None) -> RunFolder:
        """Create the directory. Raises: SetupError when that is not possible."""
        owner = ProcessId.of(os.getpid())
        assert owner is not None
        record = _Record(
            *owner, socket=socket, source=str(source), project=project, holds_lock=True
        )
        path = PARENT / secrets.token_hex(4)
        with errors_as(SetupError, f"cannot create {path}"), _locked():
            path.mkdir(parents=True, mode=0o755)
            folder = cls(path, record, OwnerLock(path))
            folder._write()
        return folder

    def start_compose(self, content: Mapping[str, Any]) -> None:
        """Create and start the containers of the run's own project."""
        self._compose_file.touch(mode=0o600)  # it may have passwords
        self._compose_file.write_text(json.dumps(content), encoding="utf-8")
        self._compose("up", "--detach")

    def keep_down(self, engine: Engine, container: Container) -> None:
        """Turn off automatic restarts of a user's container; `remove` turns them on again.

        Raises: EngineError if the engine cannot change that.
        """
        if container.restarts:
            engine.set_restart(container.id, RestartPolicy(name="no"))
            self._record.restarts[container.id] = container.host_config.restart_policy
            self._write()

    def renew_leases(self) -> None:
        """Renew the leases of all nodes, until `remove` or the death of this process."""
        numbers = (str(LEASE_S), str(RENEW_EVERY_S), str(os.getpid()))
        self._renewer = start_detached((sys.executable, "-ISc", _RENEW, str(self.path), *numbers))

    def remove(self) -> None:
        """Undo what the run has done to containers, and remove its files.

        Raises: HarnessError if the engine refuses; the files are then kept for another attempt.
        """
        if self._renewer is not None:
            self._renewer.kill()
            self._renewer.wait()
        for node in self.path.iterdir():
            if node.is_dir():
                end_agents(node)
        engine = Engine(self._record.socket)
        for container, policy in self._record.restarts.items():
            engine.set_restart(container, policy)
        if self._compose_file.exists():
            self._compose("down", "--volumes", "--timeout", "0")
        shutil.rmtree(self.path, ignore_errors=True)
        if self._lock is not None:
            self._lock.release()
        with contextlib.suppress(OSError):  # this fails while other runs have folders there
            PARENT.rmdir()

    def _compose(self, *arguments: str) -> None:
        project = ("-p", str(self._record.project), "-f", str(self._compose_file))
        run_compose(self._record.socket, *project, *arguments)

    def _write(self) -> None:
        (self.path / "run.json").write_bytes(msgspec.json.encode(self._record))


def sweep() -> Iterator[str]:
    """Tidy up after dead controllers; yield a line for each.

    Raises: HarnessError if the container engine refuses.
    """
    if not PARENT.exists():
        return
    for path in sorted(PARENT.iterdir()):
        with _locked():
            try:
                record = msgspec.json.decode((path / "run.json").read_bytes(), type=_Record)
            except OSError, msgspec.DecodeError:
                shutil.rmtree(path, ignore_errors=True)
                continue
        if record.holds_lock:
            is_alive: bool | None = not has_lost_owner(path)
        else:
            is_alive = is_alive_anywhere(record.pid, record.start_ticks)
        if is_alive is None:
            yield (
                f"{record.source}: kept the containers of a run of an older release, which may be "
                "alive in another container; if it is not, clean up outside this container"
            )
        if is_alive is not False:
            continue
        RunFolder(path, record).remove()
        what = "restored the containers" if record.project is None else "removed the containers"
        yield f"{record.source}: {what} of the dead run of process {record.pid}"


def cleanup() -> Iterator[str]:
    """Tidy up after dead controllers; yield lines for the user. Raises: SetupError without root."""
    if os.geteuid() != 0:
        raise SetupError("only root can clean up containers", advice="use sudo")
    yield from [*sweep()] or ["nothing was left behind"]


@contextlib.contextmanager
def _locked() -> Iterator[None]:
    """Hold a lock, so that no run removes a directory that another one has just created."""
    PARENT.mkdir(mode=0o755, exist_ok=True)
    descriptor = os.open(PARENT, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)
