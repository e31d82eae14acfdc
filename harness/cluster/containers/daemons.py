"""Containers as daemons: the engine starts them, and the agent kills and pauses them.

The engine is Docker or Podman. Its automatic restarts are turned off during a run, so that a killed
container stays down until the fault is healed. `restart_crashed` takes their place for containers
that end by themselves.
"""

import logging
import re
import shlex
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import override

from splitbrain.cluster.agent.fatal_lines import READ_BYTES, fatal_lines
from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.containers.engine import Container, Engine
from splitbrain.cluster.containers.host import OUTPUT, ContainerHost
from splitbrain.cluster.containers.own_data import outlives_run
from splitbrain.cluster.containers.readiness import lack_of, ready_limit_s
from splitbrain.cluster.daemons import AgentDaemons
from splitbrain.core.errors import DaemonExitError, DaemonStartError, HarnessError
from splitbrain.core.system import DaemonSpec
from splitbrain.core.value import Value
from splitbrain.util.polling import wait_until

logger = logging.getLogger(__name__)
progress = logging.getLogger("splitbrain.progress")

PROJECT = "splitbrain-"
"""The prefix of the name of a Compose project that was created for a single run."""
# The name that the engine gives to an anonymous volume.
_ANONYMOUS = re.compile("[0-9a-f]{64}")
_WATCH_S = 0.2
_RESTART_S = 1.0

# A script that starts containers. Its arguments are the engine's socket and the paths to POST to.
# The agent's watchdog runs it if the controller dies, so it may use only the standard library.
_START_SCRIPT = """import http.client, socket, sys
for path in sys.argv[2:]:
    connection = http.client.HTTPConnection("engine")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(sys.argv[1])
    connection.request("POST", path)
    connection.getresponse()
"""


class ContainerDaemons(AgentDaemons):
    """One daemon for each node: its container.

    The base class injects and heals the faults. Under its `_lock`, it keeps the daemons of each
    node in `_specs`, and the faults that hold each (node, daemon) in `_layers`. This class changes
    how a daemon is started, and how its readiness is checked.

    start_container: starts the container of a node unless it runs, moves the agent beside it, and
        returns whether it did.
    """

    starts_specs = False

    def __init__(
        self,
        host: Callable[[str], ContainerHost],
        addresses: Mapping[str, str],
        engine: Engine,
        start_container: Callable[[str], bool],
    ) -> None:
        super().__init__(host, addresses, environment={})
        self._container_host = host
        self._engine = engine
        self._start_container = start_container
        self._restart_counts = Counter[str]()

    def adopt(self, node: str) -> None:
        """Register the container with the agent beside it.

        The agent learns how to stop the container, which volumes it may corrupt, and a command that
        starts the container again if the controller dies.
        """
        host = self._container_host(node)
        base = f"{self._engine.prefix}/containers"
        container = host.container
        # Sidecars are containers that share this one's network. They lose it when this one ends, so
        # they are restarted after it.
        api_paths = [
            f"{base}/{container.id}/start",
            *(f"{base}/{sidecar}/restart" for sidecar in host.sidecars),
        ]
        start_command = shlex.join(
            (sys.executable, "-ISc", _START_SCRIPT, self._engine.path, *api_paths)
        )
        folders = list[Value](own_volumes(container, self._engine))
        stop_signal, _ = container.stop
        # To stop the container, the agent sends this signal to its first process.
        stop: Value = {"first": container.state.pid, "number": stop_signal}
        daemon: Value = dict(name=node, container=container.id, data_dirs=folders, stop=stop)  # noqa: C408
        ask(self._host(node), "adopt", {"daemons": [daemon], "start": start_command})

    def stop(self) -> None:
        """Leave the containers as they are from now on."""
        with self._lock:
            self._ended = True

    @override
    def is_restarted(self, node: str) -> bool:
        # Check whether the container's restart policy would restart it after a first crash.
        return self._container_host(node).policy.applies(status=1, restarts=0)

    @override
    def last_lines(self, node: str, name: str) -> str:
        # `OUTPUT` is the path under which the host offers the container's standard streams.
        return fatal_lines(self._container_host(node).get(OUTPUT)[-READ_BYTES:], last=1)

    def restart_crashed(self, down: threading.Event) -> None:
        """Restart containers that crash, as the engine would, until the cluster is down.

        The engine must not do that itself, or it would end the fault `kill` early.
        """
        reported_crashes: set[str] = set()
        while not down.wait(_WATCH_S):
            for node in self._addresses:
                try:
                    self._restart_if_crashed(node, reported_crashes)
                except HarnessError as error:
                    logger.warning("%s cannot be restarted: %s", node, error)

    def _restart_if_crashed(self, node: str, reported_crashes: set[str]) -> None:
        """Report a container that has ended by itself, and restart it if its policy says so.

        reported_crashes: the nodes whose present crash has been reported already; updated here.
        """
        host = self._container_host(node)
        if host.is_up():
            reported_crashes.discard(node)
            return
        # Check again under the lock, since another thread may be starting the container.
        with self._lock:
            # A fault may be holding it down. The node's only daemon has the name of the node.
            is_held = self._layers.held((node, node)) is not None
            is_meant_to_run = node in self._specs and not is_held
            if host.is_up() or not is_meant_to_run or node in reported_crashes:
                return
            reported_crashes.add(node)
            status = host.await_end()
        text = f"the container ended by itself with status {status}"
        progress.warning("%s: %s", node, text)
        host.note(text)
        if host.policy.applies(status, self._restart_counts[node]):
            self._restart_counts[node] += 1
            time.sleep(_RESTART_S)
            self.restart(node)
            reported_crashes.discard(node)  # it may crash again before the next look

    def _get_default_grace_s(self, node: str) -> float:
        _, grace_s = self._container_host(node).container.stop
        return grace_s

    def _start(self, node: str, specs: Mapping[str, DaemonSpec]) -> Collection[str]:
        """Start a node's container unless it runs; return the names of the started daemons."""
        return [*specs] if specs and self._start_container(node) else ()

    def _await_ready(self, node: str, specs: Mapping[str, DaemonSpec]) -> None:
        """Wait until a container is healthy or, without a health check, until it listens on a port.

        Raises: SetupError when it ends, is unhealthy or takes too long.
        """
        host = self._container_host(node)
        limit_s = ready_limit_s(host.container)

        def reason_to_wait() -> str | None:
            """Return why the container is not ready yet, or None to end the wait."""
            reason = lack_of(self._engine, host.container) if host.is_up() else "it has ended"
            if reason and not host.is_up():
                raise DaemonExitError(describe("has ended"), node)
            has_other_node_failed = self._is_given_up()
            return None if has_other_node_failed else reason

        def describe(why: str) -> str:
            return f"{node}: the container {why}: {fatal_lines(host.get(OUTPUT))}"

        if specs and (reason := wait_until(reason_to_wait, limit_s)) is not None:
            raise DaemonStartError(describe(f"was not ready within {limit_s:g} s: {reason}"))


def own_volumes(container: Container, engine: Engine) -> Sequence[str]:
    """Return where the volumes are that exist for this run alone, and so may be corrupted."""
    project = container.label("project")
    if not project.startswith(PROJECT):
        return ()
    return [
        mount.source
        for mount in container.mounts
        if mount.type == "volume"
        and (mount.name.startswith(f"{project}_") or _ANONYMOUS.fullmatch(mount.name))
        and not outlives_run(engine.volume(mount.name))
    ]
