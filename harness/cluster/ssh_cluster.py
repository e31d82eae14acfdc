"""Common base of the clusters whose hosts are reached by SSH.

It adds three things to `AgentCluster`:

- Leases. A node heals itself when its lease, a deadline that the controller keeps extending,
  passes.
- Reboots and power cuts. Subclasses restart the machine; this class then restores the agent's
  state, the active faults and the daemons.
- *Kept* hosts, which serve several runs. After `end_run`, either `renew` prepares them for a run
  without data, or `continue_daemons` lets the next run use the running daemons.

On each node, the *watchdog* is the process that heals the node when the lease passes. A *keeper* is
the parent process of a daemon. `ask` sends a command to a node's agent, and returns its answer.
"""

import contextlib
import logging
import subprocess
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from splitbrain.cluster.agent.files.creation_watch import is_watched
from splitbrain.cluster.agent_client import ask, put_agent
from splitbrain.cluster.agent_cluster import AgentCluster
from splitbrain.cluster.daemons import AgentDaemons, log_paths
from splitbrain.cluster.embedded.disk import Canary
from splitbrain.cluster.lease import LEASE_S, start_renewing
from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.cluster.ssh.login import Login
from splitbrain.cluster.ssh.passwords import Sudo
from splitbrain.core.errors import HarnessError, RemoteError, SetupError
from splitbrain.core.facets import Hosts
from splitbrain.core.system import DaemonSpec
from splitbrain.core.value import Value
from splitbrain.util.polling import tries

OWN_FOLDERS = (
    "/run/splitbrain/",
    "/var/lib/splitbrain/",
    "/var/log/splitbrain/",
    "/usr/local/lib/splitbrain/",
)
"""What the harness creates on a host."""
WITHDRAW_LIMIT_S = 120.0
_ENDLESS_LEASE_S = 1e9
_POLL_S = 0.2
_MOST_FILES = 500
"""The number of paths that fit into a command line."""
_UNWATCHED = (
    "this host cannot show which files a daemon creates, so its data stays for the next run: "
    'add `data_dirs=("/PATH",)` to the DaemonSpec'
)
_CONTINUE = """set -eu
for record in /run/splitbrain/watchdog.json /run/splitbrain/keeper-*.json; do
    pid=$(sed 's/.*"pid": *\\([0-9]*\\).*/\\1/' "$record")
    kill -0 "$pid" || { echo "the process of $record has ended"; exit 1; }
done
left=$(ls /var/lib/splitbrain/intent)
[ -z "$left" ] || { echo "not healed: $left"; exit 1; }
for log in "$@"; do : >"$log"; done
"""
"""Checks a host whose daemons are to serve another run, and empties the logs in its arguments."""

logger = logging.getLogger(__name__)


@dataclass(slots=True, kw_only=True)
class Running:
    """What exists between `up` and `down`."""

    hosts: Mapping[str, SshHost]
    """The control connection to each node."""
    parent: ThreadPoolExecutor = field(default_factory=lambda: ThreadPoolExecutor(1))
    """A long-lived thread that starts child processes. The kernel kills these children when the
    thread that started them ends."""
    lease: subprocess.Popen[bytes] | None = None
    """The process that renews the nodes' leases."""

    def renew_leases(self, hosts: Sequence[tuple[Login, Sudo | None]], log: Path) -> None:
        self.lease = self.parent.submit(start_renewing, hosts, log).result()

    def end_leases(self) -> None:
        if self.lease is not None:
            with self.lease:
                self.lease.kill()

    def disconnect(self) -> None:
        """Stop renewing the leases, and close the connections."""
        self.end_leases()
        for host in self.hosts.values():
            host.close()


class SshCluster[R: Running](AgentCluster[SshHost]):
    """Hosts that are reached by SSH, and can reboot: the cluster is its own `hosts` facet."""

    outlives_run = True
    uses_data_dirs = True
    needs_lease = True
    """Whether hosts must heal themselves when the controller is gone. It is False only for hosts
    that die with the controller, and that the controller removes if it loses contact with them."""
    is_kept = False
    """Whether further runs may follow on these hosts; see `runs/hosts/kept_hosts.py`."""
    keeps_daemons = False
    """Whether `stop` leaves the daemons running for another run."""
    _undeclared: Sequence[str] = ()
    """The nodes with a daemon that has no `data_dirs`."""
    _watched: Sequence[str] = ()
    """The nodes with a daemon that may create files outside the harness's own folder. On hosts that
    outlive the run, the agent watches which files such a daemon creates."""
    _running: R | None = None
    """What exists between `up` and `down`, else None."""
    _libraries: Mapping[str, bytes] = {}
    """The libraries that skew clocks."""
    _packages: Sequence[str] = ()
    """Debian packages that the system needs."""
    _memory_mb = 0
    """What the system needs on each host; 0 if that is not known."""
    _mounts: Sequence[str] = ()
    """Absolute paths on this machine that hosts need at the same paths."""
    _reboot_locks: Mapping[str, threading.RLock]
    """By node, held while it reboots."""

    def _get_hosts(self) -> Mapping[str, SshHost]:
        return {} if self._running is None else self._running.hosts

    def _lose_clocks(self) -> None:
        """Remove the `clocks` facet: daemons see the machine's own clock."""
        self.clocks = None
        self.daemons = AgentDaemons(self.host, self._topology.addresses, self._variables)

    @property
    def hosts(self) -> Hosts | None:  # type: ignore[override]
        return self

    def require_packages(self, packages: Sequence[str]) -> None:
        """Record packages for `up`, which installs missing ones."""
        self._packages = packages

    def require_memory(self, megabytes: int) -> None:
        self._memory_mb = megabytes

    def mount(self, paths: Sequence[str]) -> None:
        """Choose what `up` copies to the hosts; `down` removes it."""
        self._mounts = paths

    def start(self, specs: Mapping[str, Sequence[DaemonSpec]]) -> Mapping[str, float] | None:
        """Start the daemons of all nodes, and wait until each is ready.

        Return how many seconds each node took.
        """
        self._undeclared = [
            n for n in specs if not all(it.data_dirs or it.runs_once for it in specs[n])
        ]
        self._watched = [n for n in specs if any(is_watched(spec.data_dirs) for spec in specs[n])]
        return self.daemons.start(specs)

    @property
    def is_up(self) -> bool:
        return self._running is not None

    @property
    def shape(self) -> object:
        """A value that is equal for two clusters if one can reuse the hosts of the other."""
        raise NotImplementedError

    def can_stand_in_for(self, other: SshCluster[Any]) -> bool:
        """Return whether these hosts can serve a run that was prepared for another cluster."""
        return type(other) is type(self) and other.shape == self.shape

    def stand_in_for(self, other: SshCluster[Any]) -> None:
        """Forget the settings of the run before, and take those of another cluster."""
        self._variables.clear()
        self.assign_roles(other.topology.roles)

    def end_run(self, *, is_clean: bool) -> bool:
        """End a run on kept hosts. Return whether `renew` may reuse them.

        If not, the caller must remove them with `down`.

        is_clean: all faults were healed, and the system has settled.
        """
        return is_clean

    def renew(self) -> None:
        """Prepare the previous run's hosts for a new run with empty data. This replaces `up`.

        Raises: HarnessError naming the host and the reason; `down` removes what is left.
        """
        raise NotImplementedError

    def continue_daemons(self, specs: Mapping[str, Sequence[DaemonSpec]]) -> None:
        """Let the running daemons serve another run: check that they can, and empty their logs.

        Raises: SetupError naming what is left of the run before: a daemon or its keeper that has
        ended, or a fault that is not healed.
        """

        def act(node: str) -> None:
            running = self.daemons.running(node)
            names = [spec.name for spec in specs[node] if not spec.runs_once]
            if not all(running.get(name) for name in names):
                raise SetupError(f"{node}: not all daemons run: {running}")
            # The first path is the file with the daemon's output.
            logs = [log_paths(spec)[0] for spec in specs[node]]
            done = self.host(node).run(("sh", "-c", _CONTINUE, "continue", *logs), check=False)
            if done.exit_status != 0:
                reason = (done.stdout + done.stderr).decode(errors="replace").strip()
                raise SetupError(f"{node}: {reason}")

        on_nodes(self._topology.nodes, act)

    def stop(self) -> None:
        """Stop all daemons for good, unless another run may use them."""
        if not self.keeps_daemons:
            super().stop()

    def leftover(self) -> str | None:
        """Describe data from before the run that the daemons have used; None if there was none."""
        for node in self._watched if self.outlives_run else ():
            with contextlib.suppress(RemoteError):  # a lost node is reported elsewhere
                answer = ask(self.host(node), "leftover", {})
                if answer["text"]:
                    return f"{node}: {answer['text']}"
                if answer["unwatched"] and node in self._undeclared:
                    logger.warning("%s: %s", node, _UNWATCHED)
        return None

    def data_paths(self, node: str) -> Sequence[str]:
        """Return the data files that the agent has found for daemons without `data_dirs`."""
        if node not in self._undeclared:
            return ()
        return [*ask(self.host(node), "undeclared-data", {})["paths"]][:_MOST_FILES]

    def log_paths(self, node: str, spec: DaemonSpec) -> Sequence[str]:
        del node
        return log_paths(spec)

    def reboot(self, node: str) -> Value:
        """Restart a node, and restore its layers.

        Raises: SetupError when it does not come back, HarnessError when it may not be restarted.
        """
        with self._reboot_locks[node], self.daemons.rebooting([node]):
            self._keep_found_data(node)
            began_s = time.monotonic()
            proof = self._reboot(node)
            self._restore_layers(node)
            return {**proof, "away_s": round(time.monotonic() - began_s, 3)}

    def _reboot(self, node: str) -> Mapping[str, Value]:
        """Restart a node, and wait until it is up; return what proves that it has booted."""
        raise NotImplementedError

    def cannot_cut_power(self) -> str | None:
        return None

    def cut_power(self, nodes: Sequence[str]) -> Value:
        """Cut the power of nodes at the same moment, start them again, and restore their layers.

        Raises: SetupError when one does not come back; HarnessError when power cannot be cut, or
        when one kept unsynced data, so that the cut proves nothing.
        """
        reason = self.cannot_cut_power()
        if reason is not None:
            raise HarnessError(reason)
        # The fixed order means that concurrent calls take the locks in the same order.
        chosen = [node for node in self._topology.nodes if node in set(nodes)]

        # A canary is data that is written without a sync just before the cut, and must be lost.
        canaries = {node: Canary() for node in chosen}
        with contextlib.ExitStack() as stack:
            for node in chosen:
                stack.enter_context(self._reboot_locks[node])
            stack.enter_context(self.daemons.rebooting(chosen))
            on_nodes(chosen, self._keep_found_data)
            on_nodes(chosen, lambda node: canaries[node].write(self.host(node)))
            # Comparing file sizes before and after lets the report show which files lost data.
            sizes = on_nodes(chosen, lambda node: self._ask_about_files(node, "file-sizes", {}))
            began_s = time.monotonic()
            boot_proofs = self._cut_and_start(chosen)
            canary_survived = on_nodes(
                chosen, lambda node: canaries[node].has_survived(self.host(node))
            )
            shortened_files = on_nodes(  # before the daemons start, and write these files again
                chosen, lambda node: self._ask_about_files(node, "shortened-files", sizes[node])
            )
            on_nodes(chosen, self._restore_layers)
        away_s = round(time.monotonic() - began_s, 3)
        proof: dict[str, Value] = {
            node: {
                **boot_proofs[node],
                **shortened_files[node],
                "unsynced_canary": "kept" if canary_survived[node] else "lost",
                "away_s": away_s,
            }
            for node in chosen
        }
        if any(canary_survived.values()):
            names = ", ".join(node for node in chosen if canary_survived[node])
            message = f"the power cut proves nothing: {names} kept what was not synced: {proof}"
            raise HarnessError(message)
        return proof

    def _ask_about_files(
        self, node: str, command: str, request: Mapping[str, Value]
    ) -> Mapping[str, Value]:
        """Send a command of `agent/files/file_sizes.py`. Only reports need it, so it may fail."""
        try:
            return ask(self.host(node), command, request)
        except RemoteError as error:
            logger.warning("%s does not report the sizes of its files: %s", node, error)
            return {}

    def _cut_and_start(self, nodes: Sequence[str]) -> Mapping[str, Mapping[str, Value]]:
        """Cut the power of nodes and start them; return what proves that each has booted."""
        raise NotImplementedError

    def _await_boot[T](self, node: str, limit_s: float, booted: Callable[[SshHost], T | None]) -> T:
        """Wait until a node has rebooted; return the first result of `booted` that is not None.

        Raises: SetupError when that takes longer than `limit_s`, multiplied by the pace.
        """
        host = self.host(node)
        reason = "it did not go down"
        for _ in tries(limit_s * self._topology.pace, _POLL_S):
            host.close()
            try:
                if (boot_proof := booted(host)) is not None:
                    return boot_proof
            except RemoteError as error:
                reason = str(error)
        raise SetupError(f"{node} did not come back from its reboot: {reason}")

    def _prepare(self, node: str) -> None:
        """Prepare a node that has booted, or that is used for the first time."""
        self._begin_run(node)

    def _begin_run(self, node: str) -> None:
        """Start a node's watchdog, and take the lease."""
        request: dict[str, Value] = {
            "lease_s": LEASE_S if self.needs_lease else _ENDLESS_LEASE_S,
            "outlives_run": self.outlives_run,
            "loses_power": self.cannot_cut_power() is None,
            "pace": self._topology.pace,
        }
        ask(self.host(node), "prepare", request)

    def add_aliases(self, aliases: Mapping[str, str]) -> None:
        self._aliases.add(aliases)

    def _restore_layers(self, node: str) -> None:
        """Restore the layers of a node that came back, and start its daemons."""
        self._prepare(node)
        self._inject_again(node)
        self.daemons.restart(node)

    def _require_running(self) -> R:
        if self._running is None:
            raise SetupError("the cluster is not up")
        return self._running

    def _require_down(self) -> None:
        if self._running is not None:
            raise SetupError("the cluster is up already")


def withdraw(host: SshHost, token: Value = None) -> dict[str, Any]:
    """Undo all faults on a host, end its daemons, and remove what the harness installed.

    The host must have the agent already; `clean` installs it first.

    token: identifies the run whose installation is removed, if that run is known.

    Raises: RemoteError, SetupError naming what could not be restored.
    """
    answer = ask(host, "withdraw", {"token": token}, timeout_s=WITHDRAW_LIMIT_S)
    host.close()  # the agent that answered has been deleted
    if answer["left"]:
        message = f"{host.node}: not everything could be restored: {', '.join(answer['left'])}"
        raise SetupError(message)
    return answer


def clean(host: SshHost, token: Value = None) -> dict[str, Any]:
    """Install the agent, and remove everything that an earlier run left. Raises: as `withdraw`."""
    put_agent(host, {})
    return withdraw(host, token)
