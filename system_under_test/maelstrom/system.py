"""Maelstrom nodes as a system under test.

Maelstrom is Jepsen's workbench for toy distributed systems, whose nodes exchange JSON messages on
their standard streams. Each host runs a `bridge` as its daemon, which starts the user's program and
carries its messages. The `Controller` initialises the nodes and provides Maelstrom's services. A
node's Maelstrom *id* may differ from the name of its host: see `Maelstrom._nodes`.
"""

import json
import logging
import os
import re
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Annotated, Literal

import msgspec

from splitbrain.core.client import ClientFactory
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Trace
from splitbrain.core.guarantee import REPLICATES_TRANSACTIONS
from splitbrain.core.host import Host, Topology
from splitbrain.core.member_values import collect_promises
from splitbrain.core.operation import Vocabulary
from splitbrain.core.options import options_of
from splitbrain.core.reach import MAY_AVOID_FAULTS
from splitbrain.core.system import DaemonSpec, LogLines, System
from splitbrain.core.value import Value
from splitbrain.system_under_test.client.connected_client import client_for
from splitbrain.system_under_test.maelstrom import bridge, program
from splitbrain.system_under_test.maelstrom.client import CLIENTS, Broadcasts, NodeClient
from splitbrain.system_under_test.maelstrom.controller import Controller
from splitbrain.system_under_test.maelstrom.topologies import Shape, neighbours

progress = logging.getLogger("splitbrain.progress")

BRIDGE = "/opt/splitbrain-maelstrom/bridge.py"
DATA = "/var/lib/splitbrain/maelstrom"
LOG = "/var/log/splitbrain/node.log"
TRACE = "/var/log/maelstrom-messages.jsonl"
INIT_S = 10.0
"""Maelstrom's time limit for the answer to `init`. We add a second for each node, since all nodes
share this machine."""

# Prefixes of the environment variables that nodes do not inherit.
_LOCAL_VARIABLES = ("LD_PRELOAD", "PWD", "SPLITBRAIN_", "TMPDIR", "XDG_RUNTIME_DIR")


def _match_lines_without(prefix: str) -> str:
    """Return a pattern for the lines that do not begin with a prefix; RE2 has no lookahead.

    For "ab" it is `^(?:[^a]|$)|^a(?:[^b]|$)`: the line differs or ends at one of the positions.
    """
    return "|".join(
        f"^{re.escape(prefix[:position])}(?:[^{letter}]|$)"
        for position, letter in enumerate(prefix)
    )


class Options(msgspec.Struct, frozen=True, kw_only=True):
    """The options of the system.

    bin, args: the path of the program, and a list of its arguments.
    first_id: the number in the name of the first node.
    latency_ms, latency_dist, topology: as `--latency`, `--latency-dist` and `--topology`.
    availability: the share of operations that must succeed.
    emulated: for `--cluster replay`. Hosts get only the files of `--mount`, and the interpreter as
    a Debian package.
    log_net_send, log_net_recv: whether a node's log gets each message that it sends, or receives.
    init_s: the time limit for the answer to `init`; by default 10, plus 1 for each node.
    settle_s: the time to converge before the final reads.
    """

    bin: str | None = None
    args: tuple[str, ...] = ()
    first_id: Literal[0, 1] = 0
    latency_ms: Annotated[float, msgspec.Meta(ge=0)] = 0
    latency_dist: Literal["constant", "uniform", "exponential"] = "constant"
    topology: Shape = "grid"
    availability: Annotated[float, msgspec.Meta(ge=0, le=1)] | None = None
    emulated: bool = False
    log_net_send: bool = False
    log_net_recv: bool = False
    init_s: Annotated[float, msgspec.Meta(gt=0)] | None = None
    settle_s: Annotated[float, msgspec.Meta(ge=0)] = 10


class Maelstrom(System):
    """A program that reads and writes the messages of Maelstrom, on each host.

    Raises: UsageError for an invalid option.
    """

    name = "maelstrom"
    default_workload = "lin-kv"
    checkers = ("messages",)
    failover_s = 3
    # A node may log what it likes, stack traces too: only the bridge's lines count.
    log_lines = LogLines(
        alarming=(f"^{re.escape(bridge.FAILED)}",), ordinary=(_match_lines_without(bridge.FAILED),)
    )

    def __init__(self, **given: Value) -> None:
        given.pop("seed", None)
        self._options = options = options_of(Options, given, owner=self.name)
        self._command: Sequence[str] = ()
        self.packages = ["python3"]
        if options.bin is not None:
            # Replaying someone else's plan asks for consent (--trust) if the plan names a path. A
            # bare name such as "rm" would run a program without that question, so it is refused.
            if "/" not in options.bin:
                raise UsageError("the option bin is a path", advice="write ./ before the name")
            self._command = program.command_of(options.bin, options.args)
            if options.emulated:
                self.packages += program.needed_packages(self._command)
            else:
                self.mounts = program.needed_files(self._command)
        self.recovery_bound_s = options.settle_s + 20
        self.availability = options.availability
        self._client_type: type[NodeClient] = NodeClient
        self._controller: Controller | None = None
        self._is_past_setup = False
        self._settling_since_s: float | None = None

    @property
    def facts(self) -> Mapping[str, Value]:  # type: ignore[override]
        """Maelstrom asks only for isolation, so nodes that pass there may stay diverged."""
        # Maelstrom checks only the isolation of transactions, not that they reach every node. Our
        # checkers must not demand that either, or programs that pass in Maelstrom could fail here.
        # Likewise, some exercises are solved by nodes that never talk, which no partition can hit.
        return {**collect_promises(self), REPLICATES_TRANSACTIONS: False, MAY_AVOID_FAULTS: True}

    @classmethod
    def option_classes(cls) -> list[type]:
        """Return the class whose fields are its options."""
        return [Options]

    def _nodes(self, topology: Topology) -> dict[str, tuple[str, str]]:
        """Return the id and address of the node on each host, in the order of the ids.

        Hosts count from n1. If ids count from n0, the node n0 runs on the last host, so that every
        other node has the name of its host.
        """
        hosts = [*topology.nodes]
        first = self._options.first_id
        if first == 0:
            hosts = [hosts[-1], *hosts[:-1]]
        return {host: (f"n{n}", topology.addresses[host]) for n, host in enumerate(hosts, first)}

    def install(self, host: Host, topology: Topology) -> None:
        if not self._command:
            raise UsageError("maelstrom needs a program", advice="add --option bin=./FILE")
        host.put(Path(bridge.__file__).read_bytes(), BRIDGE)

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        nodes = self._nodes(topology)
        settings = {
            **msgspec.structs.asdict(self._options),
            "id": nodes[node][0],
            "hosts": {id_: host for host, (id_, _) in nodes.items()},
            "addresses": dict(nodes.values()),
            "argv": self._command,
            "data": DATA,
            "trace": TRACE,
            "pace": topology.pace,
        }
        argv = ("/usr/bin/python3", "-IS", BRIDGE, json.dumps(settings))
        env = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(_LOCAL_VARIABLES)
        }
        return [
            DaemonSpec(name="node", argv=argv, env=env, data_dirs=(DATA,), ready_port=bridge.PORT)
        ]

    def client(self, vocabulary: Vocabulary, topology: Topology) -> ClientFactory:
        """Return clients for a workload; it also decides how nodes are started and settle."""
        self._client_type = kind = client_for(vocabulary, CLIENTS, self.name)
        return lambda: kind(self._nodes(topology))

    def after_start(self, topology: Topology) -> None:
        """Start the services, and send `init`. Raises: UsageError if a node does not answer it."""
        nodes = self._nodes(topology)
        addresses = dict(nodes.values())
        greetings = {id_: [*self._greetings(id_, [*addresses])] for id_ in addresses}
        if "n0" in addresses:
            progress.info("the node n0 runs on the host %s", next(iter(nodes)))
        self._controller = Controller(addresses, greetings)
        limit_s = (self._options.init_s or INIT_S + len(nodes)) * topology.pace
        if (failure := self._controller.await_nodes(limit_s)) is not None:
            failed_id, reason = failure
            host = next(host for host, (id_, _) in nodes.items() if id_ == failed_id)
            log = topology.host(host).run(("tail", "-c", str(bridge.TAIL_BYTES), LOG)).stdout
            is_explained_by_bridge = bridge.FAILED.encode() in log
            log_excerpt = "" if is_explained_by_bridge else bridge.last_words(log)
            raise UsageError(f"the node {reason}{log_excerpt}")

    def _greetings(self, id_: str, ids: Sequence[str]) -> Iterator[bridge.Message]:
        """Yield the requests that a node must answer after each start."""
        bodies: list[bridge.Message] = [{"type": "init", "node_id": id_, "node_ids": ids}]
        if self._client_type is Broadcasts:
            bodies.append({"type": "topology", "topology": neighbours(self._options.topology, ids)})
        for number, body in enumerate(bodies, 1):
            yield {"src": f"c{ids.index(id_)}", "dest": id_, "body": {**body, "msg_id": number}}

    def after_end(self, topology: Topology) -> None:
        if self._controller is not None:
            self._controller.close()

    def unsettled(self, topology: Topology) -> str | None:
        """Let the time pass that nodes have to converge; the protocol has no way to ask them."""
        if not self._is_past_setup:
            # The first call comes before the load, when there is nothing to converge on.
            self._is_past_setup = True
            return None
        if not self._client_type.converges:
            return None
        self._settling_since_s = self._settling_since_s or time.monotonic()
        settle_s = self._options.settle_s * topology.pace
        is_over = time.monotonic() >= self._settling_since_s + settle_s
        return None if is_over else f"nodes have {settle_s:g} s to converge"

    def trace_path(self, node: str) -> str:
        return TRACE

    def read_trace(self, node: str, data: bytes) -> Trace:
        return Trace(node=node, records=tuple(_records(data.splitlines())))


def _records(lines: Iterable[bytes]) -> Iterator[Mapping[str, Value]]:
    for line in lines:
        try:
            yield msgspec.json.decode(line, type=dict)
        except ValueError:
            # A kill has cut this line short. Skipping it affects only statistics and diagrams.
            continue
