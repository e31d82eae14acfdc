"""Runs commands in a node's pod, talks to its agent, and collects its containers' logs.

Commands run in the pod itself, by `kubectl exec`. The agent runs in the privileged fault pod on the
same machine (see `fault_pods`), but inside the network of the node's pod. `enter` is called for
each new pod, and `adopt` keeps up with the containers that restart within it.
"""

import contextlib
import os
import re
import secrets
import tempfile
import threading
import time
from collections.abc import Sequence
from datetime import UTC, datetime

from splitbrain.cluster.agent.program import python_arguments
from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.kubernetes.fault_pods import FaultPod
from splitbrain.cluster.kubernetes.kubectl import Kubectl, KubectlError, PodAgent, Process
from splitbrain.cluster.kubernetes.pods import Pod
from splitbrain.cluster.lease import LEASE_S
from splitbrain.core.errors import RemoteError
from splitbrain.core.host import Completed
from splitbrain.core.value import Value

OUTPUT = "/dev/stdout/"
"""This prefix and a container's name form the pseudo-path of its log, across all restarts."""
_EXITED = re.compile(rb"command terminated with exit code \d+\n\Z")
_PUT = 'mkdir -p "${1%/*}/" && cat > "$1.new" && chmod "$2" "$1.new" && mv "$1.new" "$1"'


class PodHost:
    """The `Host` of a node, whose pod may be replaced: see `enter`."""

    python = FaultPod.python

    def __init__(self, node: str, kubectl: Kubectl) -> None:
        self.node = node
        self.kubectl = kubectl
        self.agent = ""
        """The path of the agent's program. `_agent` is the connection to the running agent."""
        self.pod: Pod | None = None
        """The state of the pod at the last call of `adopt`."""
        self._entry_arguments: Sequence[str] = ()
        self._agent: PodAgent | None = None
        self._lock = threading.RLock()
        self._logs: dict[str, ContainerLog] = {}

    def enter(self, pod: Pod, fault_pod: FaultPod) -> None:
        """Start a new agent, in the network of a pod. Raises: RemoteError."""
        with self._lock:
            if self._agent is None:
                # On first entry, heal any faults that an earlier run has left in the pod.
                ask(fault_pod, "heal-left", {"pod": pod.uid})
            self.leave()
            folder = f"{fault_pod.folder}-{secrets.token_hex(4)}"
            self._entry_arguments = (*fault_pod.command("fault_pod", "enter"), pod.uid, folder)
            self._agent = PodAgent(self.node, fault_pod.kubectl)
            self.agent = f"{folder}/agent"
            ask(self, "prepare", {"lease_s": LEASE_S})
            # "share" mounts the agent's folder into a container. The pod's uid selects its sandbox,
            # which outlives killed containers.
            ask(self, "share", {"container": pod.uid})

    def adopt(self, pod: Pod, *, is_old: bool = False) -> None:
        """Register new containers with the agent, and follow their logs.

        is_old: the pod existed before the run, so skip what it has logged until now.
        """
        for name, container in pod.containers.items():
            # The id is empty until the container is created, and changes with each restart.
            known_id = self.pod.containers[name].id if self.pod else None
            is_unregistered = bool(container.id) and container.id != known_id
            if is_unregistered:
                daemon: dict[str, Value] = {"name": name, "container": container.id}
                ask(self, "share", daemon)
                ask(self, "adopt", {"daemons": [daemon], "start": None})
            if is_unregistered or (container.is_running and self.log(name).has_broken()):
                self.log(name).follow(pod.name, is_new=is_unregistered and not is_old)
        self.pod = pod

    def leave(self) -> None:
        """Let the agent heal its faults and end. If it does not answer, its fault pod heals."""
        with self._lock:
            with contextlib.suppress(RemoteError):
                ask(self, "withdraw", {})
            if self._agent is not None:
                self._agent.end()

    def converse(self, argv: Sequence[str], line: bytes, *, timeout_s: float) -> bytes:
        with self._lock:
            if self._agent is None:
                raise RemoteError(self.node, argv[:1], reason="it has no pod yet")
            program = (self.python, *python_arguments(self.agent))
            return self._agent.exchange(
                (*self._entry_arguments, *program), line, timeout_s=timeout_s
            )

    def interrupt(self) -> None:
        if self._agent is not None:
            self._agent.interrupt()

    def run(
        self,
        argv: Sequence[str],
        *,
        stdin: bytes = b"",
        timeout_s: float = 30.0,
        check: bool = True,
    ) -> Completed:
        """Run a command in the pod's default container, with the programs of its image."""
        began_s = time.monotonic()
        name = self.pod.name if self.pod else self.node
        try:
            words = ("exec", "-qi", name, "--", *argv)
            status, output, errors = self.kubectl.attempt(*words, stdin=stdin, limit_s=timeout_s)
        except KubectlError as error:
            raise RemoteError(self.node, argv, reason=str(error)) from error
        # If the command fails, kubectl appends the line `_EXITED`. A nonzero status without that
        # line means that kubectl itself has failed.
        errors, exit_line_count = _EXITED.subn(b"", errors)
        error_text = errors.decode(errors="replace")
        if status and not exit_line_count:
            raise RemoteError(self.node, argv, exit_status=None, stderr=error_text)
        if status and check:
            raise RemoteError(self.node, argv, exit_status=status, stderr=error_text)
        taken_s = time.monotonic() - began_s
        return Completed(
            argv=tuple(argv), exit_status=status, stdout=output, stderr=errors, duration_s=taken_s
        )

    def entry_command(self, argv: Sequence[str], *, is_terminal: bool) -> Sequence[str]:
        name = self.pod.name if self.pod else self.node
        return self.kubectl.argv("exec", "-qit" if is_terminal else "-qi", name, "--", *argv)

    def put(self, data: bytes, path: str, *, mode: int = 0o644) -> None:
        self.run(("sh", "-c", _PUT, "put", path, f"{mode:o}"), stdin=data)

    def get(self, path: str, *, limit_bytes: int = 64 << 20, offset: int = 0) -> bytes:
        if path.startswith(OUTPUT):
            return self.log(path.removeprefix(OUTPUT)).read(limit_bytes, offset)
        return self.run(("cat", path)).stdout[offset : offset + limit_bytes]

    def log(self, container: str) -> ContainerLog:
        if container not in self._logs:
            self._logs[container] = ContainerLog(self.kubectl, container)
        return self._logs[container]

    def end_logs(self) -> None:
        for log in self._logs.values():
            log.end()


class ContainerLog:
    """The output of a container's instances, copied at once: the kubelet soon deletes it.

    Each restart is a new *instance*. A *follower* is a `kubectl logs --follow` process, whose
    output is appended to one temporary file.
    """

    def __init__(self, kubectl: Kubectl, container: str) -> None:
        self._kubectl = kubectl
        self._container = container
        self._file = tempfile.TemporaryFile(buffering=0)  # noqa: SIM115
        self._followers: list[Process] = []
        self._ended_at: datetime | None = None

    def follow(self, pod: str, *, is_new: bool) -> None:
        """Start a follower for the present instance.

        A new instance is read from its beginning. Any other is read from the time when the last
        follower ended or, without such a time, from now on.
        """
        words = ["logs", "--follow", pod, self._container]
        if not is_new:
            ended_at = self._ended_at
            words.append(f"--since-time={ended_at.isoformat()}" if ended_at else "--tail=0")
        self._ended_at = None

        follower = self._kubectl.start(*words)
        self._followers.append(follower)
        threading.Thread(target=self._copy, args=(follower,), daemon=True).start()

    def has_broken(self) -> bool:
        """Return whether the last follower ended over 5 s ago, and none has replaced it."""
        return self._ended_at is not None and (datetime.now(UTC) - self._ended_at).seconds > 5

    def read(self, size: int, offset: int) -> bytes:
        return os.pread(self._file.fileno(), size, offset)

    def end(self) -> None:
        for process in self._followers:
            process.kill()
        self._file.close()

    def _copy(self, process: Process) -> None:
        with process, contextlib.suppress(ValueError):  # `end` has closed the file
            for line in process.stdout or ():
                self._file.write(line)
            if process is self._followers[-1]:
                self._ended_at = datetime.now(UTC)
