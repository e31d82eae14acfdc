"""Gathers what the nodes observe of their daemons' files and traffic during a run.

A system need not say where it keeps its data or which node leads, but faults need to know. So the
agent on each node watches the daemons, and answers each request with a *report*:

    data_dirs    by daemon, the directories in which it was seen to keep data
    reason       why something could not be observed
    runs         whether any process of the daemons is alive and not paused
    heard        by the sender's address, the number of recent packets and their bytes
    sizes        by the sender's address, how many of them had each of the most common sizes

The last three go to a `LeaderGuesser` whenever a fault asks for the leader. The others are merged
into one `Observed` for the run. Each request in turn tells the node whether to keep watching, and
which data directories are known so far.

A *role* is a group of nodes with the same job, and may have a leader of its own. The role None
stands for a system without roles.
"""

import re
import threading
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import Future, wait
from dataclasses import replace
from functools import partial
from typing import Any

from msgspec import structs

from splitbrain.core.cluster import Cluster
from splitbrain.core.facets import Testbed
from splitbrain.core.observed import Observed
from splitbrain.core.run import Plan
from splitbrain.core.system import System
from splitbrain.engine.controller.background import in_background
from splitbrain.engine.controller.evidence.leader_guess import LeaderGuesser, Traffic
from splitbrain.engine.controller.hosts import Specs
from splitbrain.user_code.role_systems import reports_leader

_REPORT_TIMEOUT_S = 0.35
"""How long to wait for the reports of the nodes during the load."""
_POLL_S = 3.0


class Observer:
    """Observes one run. A node that does not answer is left out, and never fails the run."""

    def __init__(self, plan: Plan, cluster: Cluster) -> None:
        self._plan = plan
        self._cluster = cluster
        self._observe = None if cluster.is_attached else cluster.observe
        """Fetches the report of a node; None if the nodes of this cluster cannot be observed."""
        reason_if_unobserved = (
            "traffic and files are observed only on hosts whose daemons splitbrain starts"
        )
        self._observed = Observed(
            data_dirs={} if cluster.outlives_run else plan.data_dirs,
            reason=None if self._observe else reason_if_unobserved,
            on_lasting_hosts=cluster.outlives_run,
        )
        self._daemons_with_data_dirs: tuple[str, ...] = ()
        self._requests: dict[str, Future[Any]] = {}
        """The latest request for a report from each node, which may still be under way."""
        self._guesser = LeaderGuesser(cluster, plan.seed)
        self._logs: list[str] = []
        self._fully_traced_nodes: set[str] = set()
        """The agents find a daemon's data directories by tracing it. The result holds for all
        nodes, so each daemon is traced for the full time on only one node. This set holds those
        nodes. The others trace only briefly."""
        self._is_watching = False
        self._polled_s = 0.0
        self._lock = threading.Lock()

    def prepare(self) -> None:
        """Tell the nodes the plan's data directories, before daemons start."""
        if self._observed.data_dirs:
            self._fetch_reports(limit_s=None)

    def begin(self, specs: Specs) -> None:
        """Note the daemons of each node, and begin to observe them if the plan asks for that."""
        all_specs = [spec for node_specs in specs.values() for spec in node_specs]
        self._logs = [log for spec in all_specs for log in spec.logs]
        declared = {spec.name for spec in all_specs if spec.data_dirs}
        self._daemons_with_data_dirs = tuple(sorted(declared))

        last_node_by_daemon = {spec.name: node for node in specs for spec in specs[node]}
        self._fully_traced_nodes = set(last_node_by_daemon.values())

        daemons_by_role = {
            name: tuple(sorted({spec.name for node in role.nodes for spec in specs.get(node, ())}))
            for name, role in self._cluster.topology.roles.items()
        }
        self._observed = structs.replace(self._observed, daemons=daemons_by_role)

        if self._plan.observes:
            self._is_watching = True
            self._fetch_reports(limit_s=None)

    def poll(self) -> None:
        """Fetch the inferred data directories now and then, since a power cut loses them."""
        if self._is_watching and time.monotonic() > self._polled_s + _POLL_S:
            self._fetch_reports(_REPORT_TIMEOUT_S)

    def end(self) -> Observed | None:
        """Stop observing; return the observations, if it had begun."""
        if not self._is_watching:
            return None
        self._is_watching = False
        wait(self._requests.values())
        self._fetch_reports(limit_s=None)
        return self._observed.merged(
            Observed(guesses=self._guesser.method_counts, declared=self._daemons_with_data_dirs)
        )

    # Guessing the leader.

    def add_leader_guesses(self, testbed: Testbed, system: System | None = None) -> Testbed:
        """Return a testbed that guesses the leaders which the system does not report.

        Its `primaries` always names a node for each role, if need be by turns. Its `hub` names a
        node only if one really stands out.
        """
        is_reported = testbed.primaries is not None if system is None else reports_leader(system)
        if is_reported or not self._plan.observes:
            return testbed

        def primaries() -> tuple[str, ...]:
            by_role = self._read_traffic()
            guessed = [
                self._guesser.guess_or_take_turns(role, traffic)
                for role, traffic in by_role.items()
            ]
            # A role that is a system of its own may still report its leader.
            reported = () if testbed.primaries is None else testbed.primaries()
            return *guessed, *reported

        def hub() -> str | None:
            for role, traffic in self._read_traffic().items():
                if node := self._guesser.guess_leader(role, traffic).node:
                    return node
            return None

        return replace(testbed, primaries=primaries, hub=hub)

    def _read_traffic(self) -> Mapping[str | None, Traffic]:
        """Return the traffic of each role that may have a leader, or of a system without roles."""
        reports = self._fetch_reports(_REPORT_TIMEOUT_S)
        topology = self._cluster.topology
        if not topology.roles:
            return {None: self._select_traffic(reports, topology.nodes)}
        return {
            name: self._select_traffic(reports, role.nodes)
            for name, role in topology.roles.items()
            # A role that runs another system is left to report its own leader.
            if role.leader and role.system is None
        }

    # The reports of the nodes.

    def _select_traffic(self, reports: Mapping[str, Any], nodes: Sequence[str]) -> Traffic:
        """Return what some nodes have received, with the addresses of nodes replaced by names."""
        addresses = self._cluster.topology.addresses
        names = {address: node for node, address in addresses.items()}
        running = [node for node in nodes if node in reports and reports[node]["runs"]]

        heard = {}
        sizes = {}
        for receiver in running:
            totals = reports[receiver].get("heard", {})
            heard[receiver] = {names.get(address, address): totals[address] for address in totals}
            for address, counts in reports[receiver].get("sizes", {}).items():
                sender = names.get(address, address)
                if sender in running and sender != receiver:
                    sizes[sender, receiver] = dict(counts)
        return Traffic(heard, sizes)

    def _fetch_reports(self, limit_s: float | None) -> dict[str, Any]:
        """Ask all nodes in parallel; return the reports that come within the limit, by node.

        limit_s: None waits for all nodes.
        """
        with self._lock:
            self._polled_s = time.monotonic()
            topology = self._cluster.topology
            observed_nodes = topology.nodes if self._observe else ()
            for node in observed_nodes:
                if node not in self._requests or self._requests[node].done():
                    fetch = partial(self._fetch_report, node)
                    self._requests[node] = in_background(fetch, "observer")
            requests = dict(self._requests)

        timeout_s = None if limit_s is None else limit_s * topology.pace
        answered = wait(requests.values(), timeout_s).done
        return {
            node: request.result()
            for node, request in requests.items()
            if request in answered and not request.exception()
        }

    def _fetch_report(self, node: str) -> object:
        """Fetch the report of a node, and add it to the observations."""
        assert self._observe is not None
        templates = self._observed.data_dirs
        data_dirs = {
            name: [path.replace("{node}", node) for path in templates[name]] for name in templates
        }
        request = {"watches": self._is_watching, "data_dirs": data_dirs, "logs": self._logs}
        request["is_brief"] = node not in self._fully_traced_nodes
        report = self._observe(node, request)

        reported_dirs = {
            name: tuple(_make_path_template(path, node) for path in paths)
            for name, paths in report["data_dirs"].items()
        }
        with self._lock:
            self._observed = self._observed.merged(
                Observed(data_dirs=reported_dirs, reason=report.get("reason"))
            )
        return report


def _make_path_template(path: str, node: str) -> str:
    """Replace a node's name in a path by "{node}", so that the path fits every node.

    The name must not touch a letter or digit: n1 matches in "/data_n1", but not in "/n10".
    """
    return re.sub(rf"(?<![^\W_]){re.escape(node)}(?![^\W_])", "{node}", path)
