"""Hosts that exist before and after a run, and that several runs of one process can share.

On a slow machine, logging in, checking it and installing the agent take a minute. Between the runs
of one process the connections, the reservation with its lease, the agent and all that was checked
therefore stay. Everything else is undone after each run, as it is after the last one: faults are
healed, daemons ended, their data removed, replaced files put back, and a test's own
commands undone.

The order of calls is `up`, a run, `end_run`, `renew`, the next run, and so on, and finally `down`.
Hosts that are shared like this are *kept*. The *reservation* locks a host against other
controllers. A helper process keeps renewing each host's *lease*. If that runs out, the host assumes
that the controller is gone, and its watchdog heals all faults.
"""

import base64
import contextlib
import hashlib
import logging
import secrets
import shlex
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from splitbrain.cluster.agent.between_runs import SENT_FILES, fingerprint
from splitbrain.cluster.agent_client import NodeRefusedError, ask, reason_of
from splitbrain.cluster.copied_files import copy_to_hosts
from splitbrain.cluster.lease import await_renewal
from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.ssh.control import PUT_TIMEOUT_S, SshHost
from splitbrain.cluster.ssh.exchange import Call
from splitbrain.cluster.ssh_cluster import OWN_FOLDERS, WITHDRAW_LIMIT_S, Running, SshCluster
from splitbrain.core.errors import HarnessError, RemoteError, SetupError
from splitbrain.core.host import Completed
from splitbrain.core.system import DaemonSpec
from splitbrain.core.value import Value

logger = logging.getLogger(__name__)

_FIRST_RENEWAL_LIMIT_S = 120.0
_POLL_S = 0.02
_BACKGROUND_POLL_S = 0.2
_SMALL_BYTES = 16 * 1024
"""A file up to this size is sent with each run; a larger one only if the host does not have it."""


class LastingHost(SshHost):
    """A host to which the same file is not sent twice, and which may be slow."""

    records_files = False
    """Whether files that are written outside the harness's own folders are restored in the end."""
    reuses_files = False
    """Whether `put` goes through the agent, which caches large files. That is so only while a
    system is installed on kept hosts: later a disk fault might block the agent."""
    pace = 1.0
    """Multiplies the agent's timeouts. A timeout is costly: it means a new login and agent."""

    def converse(self, argv: Sequence[str], line: bytes, *, timeout_s: float) -> bytes:
        return super().converse(argv, line, timeout_s=timeout_s * self.pace)

    def put(self, data: bytes, path: str, *, mode: int = 0o644) -> None:
        """Write a file. If it must be restored in the end, let the agent record it first."""
        is_recorded = self.records_files and not path.startswith(OWN_FOLDERS)
        if self.reuses_files:
            # If the agent refuses, fall back to the plain `put` below, which reports the reason.
            with contextlib.suppress(NodeRefusedError):
                self._put_by_agent(data, {"path": path, "mode": mode, "records": is_recorded})
                return
        if is_recorded:
            ask(self, "record_installed", {"files": [path], "trees": []})
        super().put(data, path, mode=mode)

    def get(self, path: str, *, limit_bytes: int = 64 * 1024 * 1024, offset: int = 0) -> bytes:
        """Read a file. An idle agent reads small logs and traces, which saves three processes."""
        if self.can_converse_now and path.startswith(OWN_FOLDERS):
            request: dict[str, Value] = {"path": path, "limit_bytes": limit_bytes, "offset": offset}
            with contextlib.suppress(RemoteError):  # SSH reads it, or reports the reason
                return base64.b64decode(ask(self, "read-file", request)["content"])
        return super().get(path, limit_bytes=limit_bytes, offset=offset)

    def _put_by_agent(self, data: bytes, request: dict[str, Value]) -> None:
        """Let the agent write a file, which saves starting another process on the host.

        A small file is sent within the request. A large one is named by its digest. If the agent's
        cache lacks that digest, the file is uploaded to the cache and the request is repeated.
        """
        digest = hashlib.sha256(data).hexdigest()
        if len(data) <= _SMALL_BYTES:
            request["content"] = base64.b64encode(data).decode()
        else:
            request["digest"] = digest
        if not ask(self, "put", request, timeout_s=PUT_TIMEOUT_S)["is_written"]:
            super().put(data, str(SENT_FILES / digest), mode=0o600)
            ask(self, "put", request, timeout_s=PUT_TIMEOUT_S)


@dataclass(slots=True)
class _Kept:
    """What the hosts have from earlier runs since `up`."""

    packages: set[str] = field(default_factory=set)
    """The packages that are known to be installed."""
    copies: dict[str, Value] = field(default_factory=dict)
    """For each node that has the *mounted* files, the fingerprint of its copy. These are files of
    this machine that the hosts need at the same paths."""
    originals: str = ""
    """The fingerprint of those files on this machine."""
    mark: str | None = None
    """A random text that `_clear` leaves on the hosts; None during a run. A host that lacks it at
    `renew` was rebooted or used by others."""


class LastingCluster[R: Running](SshCluster[R]):
    """A cluster whose hosts outlive runs.

    A subclass's `up` must call `_forget_earlier_runs`, and end by calling `_provide`.

    The base class records what the system needs on each host: `_packages`, `_memory_mb`, and the
    paths of the mounted files, `_mounts`. Requests to the agent call those paths "trees".
    """

    _real_clock: bool
    """Whether faults skew the machines' own clocks."""
    _token: str | None = None
    """Names this process in the hosts' reservation; None if a lock on this machine holds them."""
    _kept: _Kept
    _step = ""
    """What `up` is waiting for, in a few words for the user."""

    def current_step(self) -> str:
        return self._step

    def _show(self, step: str) -> None:
        self._step = step

    def can_stand_in_for(self, other: SshCluster[Any]) -> bool:
        """Return whether these hosts can serve a run that was prepared for another cluster.

        They cannot if that run needs more memory, or the mounted files have changed since `up`.
        """
        if not super().can_stand_in_for(other) or other._memory_mb > self._memory_mb:  # noqa: SLF001
            return False
        return not self.is_up or self._kept.originals == fingerprint(self._mounts)

    def start(self, specs: Mapping[str, Sequence[DaemonSpec]]) -> Mapping[str, float] | None:
        self._reuse_files(reuses=False)
        return super().start(specs)

    def run_for_test(
        self,
        node: str,
        argv: Sequence[str],
        *,
        timeout_s: float,
        check: bool,
        stdin: bytes = b"",
        is_background: bool = False,
    ) -> Completed:
        """Have the agent run a command, so that it can undo it; see `agent/own_commands.py`."""
        if self.is_attached:  # the service is the user's, with all that a test does to it
            return super().run_for_test(node, argv, stdin=stdin, timeout_s=timeout_s, check=check)

        host = self.host(node)
        request: dict[str, Value] = {
            "line": shlex.join(argv),
            "stdin": base64.b64encode(stdin).decode(),
            "is_background": is_background,
        }
        name = ask(host, "begin-command", request, timeout_s=PUT_TIMEOUT_S)["name"]
        call = Call(node, tuple(argv), timeout_s, obstacle=lambda: None)
        while True:
            gives_up = call.remaining_s() <= 0
            try:
                answer = ask(host, "await-command", {"name": name, "gives_up": gives_up})
            except RemoteError as error:
                raise call.make_error(reason_of(error)) from error
            if answer["status"] is not None:
                break
            if gives_up:
                raise call.make_timeout_error()
            # The agent runs one command at a time; let others in.
            time.sleep(_BACKGROUND_POLL_S if is_background else _POLL_S)

        if answer["status"] < 0:
            raise call.make_error("it was killed by a signal")
        completed = Completed(
            argv=call.argv,
            exit_status=answer["status"],
            stdout=base64.b64decode(answer["stdout"]),
            stderr=base64.b64decode(answer["stderr"]),
            duration_s=time.monotonic() - call.started_s,
        )
        if check:
            call.require_success(completed)
        return completed

    def put_for_test(self, node: str, data: bytes, path: str, *, mode: int) -> None:
        """Have the file restored after the run, even on hosts where installed files stay."""
        if not self.is_attached and not path.startswith(OWN_FOLDERS):
            ask(self.host(node), "record_installed", {"files": [path], "trees": []})
        super().put_for_test(node, data, path, mode=mode)

    def end_run(self, *, is_clean: bool) -> bool:
        """Clear the hosts, however the run has ended. If that fails, `down` reports the reason."""
        del is_clean
        for host in self._get_hosts().values():
            host.resume()  # accept commands again, in case the run was interrupted
        try:
            self._clear()
        except HarnessError as error:
            logger.info("the hosts are not kept: %s", error)
            return False
        return True

    def renew(self) -> None:
        """Prepare the kept hosts for the next run. Raises: HarnessError if they are unusable."""
        lease_process = self._require_running().lease
        if lease_process is None or lease_process.poll() is not None:
            raise SetupError("the process that renews the leases has ended")
        # Without a mark, the hosts were not cleared after the last run: its daemons were left
        # running for reuse, but do not suit this run.
        if self._kept.mark is None:
            self._clear()

        # Each agent checks that it still has the mark.
        mark = self._kept.mark
        self._kept.mark = None
        on_nodes(self._get_hosts(), lambda node: ask(self.host(node), "resume-use", {"mark": mark}))

        self._renew_facets()
        on_nodes(self._get_hosts(), self._begin_run)
        self._provide()

    def _prepare(self, node: str) -> None:
        """Prepare a node, and wait until its lease is being renewed.

        The process that renews it has to log in first, also after a reboot. On a slow host that
        can take longer than a lease, and the watchdog would heal the next fault at once.
        """
        super()._prepare(node)
        limit_s = _FIRST_RENEWAL_LIMIT_S * max(1.0, self._topology.pace)
        if not await_renewal(self.host(node), limit_s):
            raise SetupError(
                f"{node}: its lease was not renewed within {limit_s:g} s, so faults would not last",
                advice="check that the host is not overloaded, and allows a second SSH connection",
            )

    def _begin_run(self, node: str) -> None:
        if isinstance(host := self.host(node), LastingHost):
            host.pace = max(1.0, self._topology.pace)
        super()._begin_run(node)

    def _renew_facets(self) -> None:
        """Create the facets anew, apart from those that `up` has found not to work."""
        had_network = self.network is not None
        had_clocks = self.clocks is not None
        self._create_facets(self._topology, real_clock=self._real_clock)
        if not had_network:
            self.network = None
        if not had_clocks and self.clocks is not None:
            self._lose_clocks()

    def _forget_earlier_runs(self) -> None:
        self._kept = _Kept(originals=fingerprint(self._mounts) if self.is_kept else "")

    def _provide(self) -> None:
        """Put the packages and the mounted files of a run on the hosts, unless they are there."""
        hosts = self._get_hosts()
        kept = self._kept
        if not kept.packages.issuperset(self._packages):
            self._show("the system's packages")
            self._provide_packages(hosts)
            kept.packages.update(self._packages)
        lacking = {node: host for node, host in hosts.items() if node not in kept.copies}
        if self._mounts and lacking:
            self._show("the copies of the files")
            copy_to_hosts(lacking, self._mounts)
            if self.is_kept:
                kept.copies |= on_nodes(lacking, self._fingerprint)
        self._reuse_files(reuses=self.is_kept and not self.is_attached)

    def _provide_packages(self, hosts: Mapping[str, SshHost]) -> None:
        """Make sure that the hosts have `_packages`. Raises: SetupError."""
        raise NotImplementedError

    def _fingerprint(self, node: str) -> Value:
        request: dict[str, Value] = {"trees": [*self._mounts]}
        answer = ask(self.host(node), "fingerprint", request, timeout_s=WITHDRAW_LIMIT_S)
        return str(answer["fingerprint"])

    def _reuse_files(self, *, reuses: bool) -> None:
        for host in self._get_hosts().values():
            if isinstance(host, LastingHost):
                host.reuses_files = reuses

    def _clear(self) -> None:
        """Undo all that a run has done on the hosts. Raises: HarnessError."""
        mark = secrets.token_hex(8)
        copies = self._kept.copies

        def clear(node: str) -> None:
            request: dict[str, Value] = {
                "token": self._token,
                "mark": mark,
                "trees": [*self._mounts],
                "fingerprint": copies.get(node),
            }
            answer = ask(self.host(node), "clear", request, timeout_s=WITHDRAW_LIMIT_S)
            if answer["left"]:
                raise SetupError(f"{node}: not restored: {', '.join(answer['left'])}")
            # The agent removes its copy of the mounted files if the run has changed that copy.
            if not answer["has_trees"]:
                copies.pop(node, None)

        on_nodes(self._get_hosts(), clear)
        self._kept.mark = mark
