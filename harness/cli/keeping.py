"""What `run` keeps of an invalid run on real nodes: their data, and with `--keep` the hosts.

To hold hosts is to leave them running after the run, for `splitbrain shell`. Hosts end with the
process that started them, but the user wants the prompt back. So the command forks before the run.
The child performs the run, sends its exit code through a pipe, detaches from the terminal, and
holds the hosts. The parent only waits for that code, and exits with it.
"""

import contextlib
import os
import signal
import time
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from multiprocessing import resource_tracker
from pathlib import Path
from typing import NoReturn

from splitbrain.cli.output import say
from splitbrain.cluster.embedded.network_namespace import fork_program
from splitbrain.core.cluster import Cluster
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Status
from splitbrain.engine.controller.hosts import RunHosts
from splitbrain.engine.report.durations import NS_PER_S, duration_text
from splitbrain.runs.hosts.held import Held, hold_hosts, resolve_cluster_name
from splitbrain.runs.hosts.lingering import LingeringHosts, wait_until_done
from splitbrain.runs.hosts.node_data import copy_node_data
from splitbrain.util.process_tuning import hiding_working_directory


@dataclass(slots=True)
class Keeping:
    """Keeps the data and the hosts of invalid runs.

    data_mb: how much of each node's data to copy. hold_s: how long to hold the hosts; None for not
    at all.
    """

    data_mb: float
    hold_s: float | None
    _began_s: float = field(default_factory=time.monotonic)
    _to_parent: int | None = None
    """The pipe for the exit code; None unless the process has forked."""

    def fork(self) -> None:
        """Continue in a child process, which can outlive the command. Call it before the run."""
        from_child, self._to_parent = os.pipe()
        if child := fork_program():
            os.close(self._to_parent)
            _wait_for_child(child, from_child)  # the parent exits in there
        os.close(from_child)
        _start_resource_tracker()

    @contextlib.contextmanager
    def hosts(
        self, cluster: Cluster, kept: RunHosts | None = None
    ) -> Iterator[LingeringHosts | None]:
        """Yield hosts that stay up until the end of the context; None if nothing is to be kept.

        kept: the hosts of an earlier run, if this run reuses them.
        """
        kind = cluster.cluster_kind
        if kind.is_simulated or kind.emulated or not (self.data_mb or self.hold_s):
            yield None
            return
        self._began_s = time.monotonic()
        hosts = LingeringHosts(cluster, keeps_daemons=self.hold_s is not None, kept=kept)
        try:
            yield hosts
        finally:
            hosts.close(partial(say, code=0))

    def with_data(self, result: RunResult, hosts: LingeringHosts | None) -> RunResult:
        """Copy the nodes' data if the run is invalid, and return the result with notes on that.

        `hosts.specs` describes the run's daemons. Without it there is no data to copy.
        """
        if not (hosts and hosts.specs and self.data_mb and result.status is Status.INVALID):
            return result
        copy = partial(
            copy_node_data, hosts.cluster, hosts.specs, result.path, limit_mb=self.data_mb
        )
        # Copy in a thread that can reach the nodes. One press of Ctrl-C ends the wait for it.
        copied = hosts.call_in_network(partial(copy, age_s=time.monotonic() - self._began_s))
        notes = copied.result() if wait_until_done(copied, presses=1) else ()
        return replace(result, notes=(*result.notes, *notes))

    def holds(self, result: RunResult, hosts: LingeringHosts) -> bool:
        """Return whether `hold` should be called after this run."""
        return bool(self.hold_s and hosts.specs and result.status is Status.INVALID)

    def hold(self, result: RunResult, hosts: LingeringHosts, code: int) -> None:
        """Hold the hosts; if the process was forked, the command returns with this exit code."""
        assert self.hold_s is not None
        assert result.plan is not None
        node = hosts.cluster.topology.nodes[0]
        hold_time_text = (
            duration_text(self.hold_s * NS_PER_S).removesuffix(" 0 s").removesuffix(" 0 min")
        )
        commands = f"`splitbrain shell {node}` enters one, `splitbrain cleanup` ends them"

        def return_prompt() -> None:
            say(f"the hosts are held for {hold_time_text}: {commands}", code)
            if self._to_parent is not None:
                os.setsid()
                _redirect_streams_to_null()
                os.write(self._to_parent, bytes([code]))

        held = Held(str(result.path.resolve()), resolve_cluster_name(result.plan.cluster))
        hold_hosts(hosts, held, self.hold_s, return_prompt)


def _start_resource_tracker() -> None:
    """Start the helper process of multiprocessing now, without our standard streams.

    It lives as long as we do, and would otherwise keep a pipe such as `| tee` open.
    """
    saved_streams = {stream: os.dup(stream) for stream in range(3)}
    _redirect_streams_to_null()
    with hiding_working_directory():
        resource_tracker.ensure_running()
    for stream, saved in saved_streams.items():
        os.dup2(saved, stream)
        os.close(saved)


def _redirect_streams_to_null() -> None:
    with open(os.devnull, "r+b") as nothing:  # noqa: PTH123
        for stream in range(3):
            os.dup2(nothing.fileno(), stream)


def _wait_for_child(child: int, from_child: int) -> NoReturn:
    """Pass signals on to the child; exit with the code that it sends, or with which it ends."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: os.kill(child, number))

    # A terminal sends these two signals to the child as well, which must not get them twice.
    if _has_terminal():
        for number in (signal.SIGINT, signal.SIGHUP):
            signal.signal(number, signal.SIG_IGN)

    if sent_code := os.read(from_child, 1):
        os._exit(sent_code[0])
    _, status = os.waitpid(child, 0)
    os._exit(os.waitstatus_to_exitcode(status) % 256)


def _has_terminal() -> bool:
    try:
        Path("/dev/tty").open().close()
    except OSError:
        return False
    return True
