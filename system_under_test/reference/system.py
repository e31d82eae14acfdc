"""The base of the reference systems: one program on every host, its options, one daemon."""

import contextlib
import json
from abc import abstractmethod
from collections.abc import Collection, Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from copy import copy
from functools import partial
from typing import Any, ClassVar, cast

import msgspec

from splitbrain.core.client import Client, ClientCoreFactory, ClientFactory
from splitbrain.core.errors import RemoteError, UsageError
from splitbrain.core.host import Host, Topology
from splitbrain.core.names import did_you_mean
from splitbrain.core.operation import Vocabulary
from splitbrain.core.options import options_of
from splitbrain.core.system import DaemonSpec, System
from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.host_python import PYTHONS, find_python
from splitbrain.system_under_test.reference.node import bundle, bytecode_cache
from splitbrain.system_under_test.reference.node.config import option_defaults, read_config
from splitbrain.system_under_test.reference.node.errors import NodeError, UnknownNameError
from splitbrain.system_under_test.reference.node_client import NodeClient
from splitbrain.system_under_test.reference.simulated_service import SimulatedService

"""The options of a node."""

PORT = 7000
PROGRAM_PATH = "/opt/splitbrain/splitbrain-node.pyz"
CACHE_PATH = "/usr/local/lib/splitbrain/splitbrain-node.cache"
"""The program's bytecode. Beside the agent it lasts from run to run, and is removed with that."""
_COMPILE_LIMIT_S = 120.0

PLACEHOLDERS: Mapping[str, Value] = {
    "node": "n1",
    "peers": {f"n{number}": ["127.0.0.1", PORT] for number in range(1, 51)},
    "data": "/data",
    "trace": "/trace",
}
"""Dummy values for the fields of a configuration that depend on the cluster. They allow options to
be validated before there are any nodes."""


class SystemOptions(msgspec.Struct, frozen=True, kw_only=True):
    """Options of a system that its nodes do not know."""

    nodes: dict[str, dict[str, Any]] = {}
    """Options of single nodes that differ, such as {"n1": {"heartbeat_ms": 20}}."""


class ReferenceSystem[N](SimulatedService, System):
    """A system whose nodes run the node program, and read their options from its configuration.

    own: the options that only the controller uses, an instance of `system_options`.
    common_options: the options of all nodes.
    specific_options: by node, the options of nodes that differ from the common ones.
    Raises: UsageError for an unknown option or bug, or an invalid value.
    """

    port = PORT
    # Hunts need not fill the system with data to provoke snapshots, because they draw options that
    # make snapshots frequent.
    max_fill_bytes = 0
    stops_on_corruption = True  # a node refuses to start with a record whose checksum is wrong
    functions: frozenset[str]
    """The supported operations."""
    node_options: type[N]
    """The dataclass of the nodes' options: it alone defines their names, defaults and valid values.
    """
    status_request = "status"
    """The admin request that tells whether a node has settled."""
    # A node whose answer to `status_request` lacks one of these fields counts as not answering.
    status_fields: AbstractSet[str] = frozenset()
    """The fields of a complete answer."""
    bugs: ClassVar[Collection[str]]
    """The bugs that can be planted."""
    system_options: type[SystemOptions] = SystemOptions
    """The class of the options that only the controller uses."""

    def __init__(self, *, seed: int = 0, **options: Value) -> None:
        system_names = {*self.system_options.__struct_fields__}
        system_values = {name: value for name, value in options.items() if name in system_names}
        self.own = options_of(self.system_options, system_values, owner=self.name)
        self._seed = seed
        self._options = {name: value for name, value in options.items() if name not in system_names}
        self.common_options = self._parse_node_options(self._options, self.name)
        self.specific_options = {
            node: self._parse_node_options({**self._options, **overrides}, f"{node}: {self.name}")
            for node, overrides in self.own.nodes.items()
        }
        self._pythons: dict[str, str] = {}

    @classmethod
    def option_classes(cls) -> list[type]:
        """Return classes whose fields are its options, with the names and units that users give."""
        node_fields = [
            (name, object, msgspec.field(default_factory=partial(copy, default)))
            for name, default in option_defaults(cls.node_options).items()
            if name not in cls.system_options.__struct_fields__
        ]
        return [cls.system_options, msgspec.defstruct("NodeOptions", node_fields)]

    def _parse_node_options(self, options: Mapping[str, Value], owner: str) -> N:
        """Validate options with the node's own parser, before any node starts."""
        system_names = set(self.system_options.__struct_fields__)
        valid_names = option_defaults(self.node_options).keys() - system_names
        for name in options:
            if name not in valid_names:
                message = (
                    f"{owner} has no option {name!r}; {did_you_mean(name, sorted(valid_names))}"
                )
                raise UsageError(message)

        try:
            text = json.dumps({**options, **PLACEHOLDERS})
            return read_config(text, self.node_options, self.bugs).options
        except UnknownNameError as error:
            suggestion = did_you_mean(error.name, sorted(self.bugs), listing="splitbrain list bugs")
            raise UsageError(f"{owner} has no {error.word} {error.name!r}; {suggestion}") from error
        except NodeError as error:
            raise UsageError(f"{owner}: {error}") from error
        except TypeError as error:
            raise UsageError(f"{owner}: an option cannot be encoded as JSON: {error}") from error

    def unsettled(self, topology: Topology) -> str | None:
        """Return why the nodes have not settled yet, or None."""
        answers = {
            node: answer
            for node, answer in self.ask_all(topology, self.status_request).items()
            if self.status_fields <= answer.keys()
        }
        silent = [node for node in topology.nodes if node not in answers]
        if silent:
            return f"{', '.join(silent)} does not answer"
        return self.pending_work(topology, answers)

    @abstractmethod
    def pending_work(
        self, topology: Topology, statuses: Mapping[str, Mapping[str, Value]]
    ) -> str | None:
        """Return what the nodes, all of which answered, still have to do or agree on, or None."""

    def options_at(self, topology: Topology) -> Mapping[str, N]:
        """Return the options of each node.

        Raises: UsageError for options of unknown nodes, or if `membership` differs between nodes.
        """
        require_nodes(self.own.nodes, topology)
        options = {
            node: self.specific_options.get(node, self.common_options) for node in topology.nodes
        }
        membership_values = {getattr(options[node], "membership", False) for node in options}
        if len(membership_values) > 1:
            raise UsageError(f"{self.name}: membership must be the same at all nodes")
        return options

    def install(self, host: Host, topology: Topology) -> None:
        """Install the program and its configuration on a host.

        Raises: SetupError when the host has no Python 3.11.
        """
        python = self._pythons[host.node] = find_python(host)
        # A slow host would compile for seconds at each start. On others, a cache saves too little.
        is_slow = topology.pace > 1
        host.put(bundle.build(CACHE_PATH if is_slow else None), PROGRAM_PATH, mode=0o755)
        if is_slow:
            with contextlib.suppress(RemoteError):  # the node also starts without its cache
                argv = (python, "-I", PROGRAM_PATH, bytecode_cache.FILL)
                host.run(argv, timeout_s=_COMPILE_LIMIT_S)
        config = {**self.configuration(host.node, topology), "admin_token": self.admin_token}
        text = json.dumps(config, indent=2, sort_keys=True)
        host.put(text.encode(), self._config_path, mode=0o600)

    def configuration(self, node: str, topology: Topology) -> Mapping[str, Value]:
        """Return the content of a node's configuration file.

        Raises: UsageError for options that do not fit these nodes.
        """
        self.options_at(topology)  # validates them
        fields: dict[str, Value] = {
            "node": node,
            "peers": {name: [address, PORT] for name, address in topology.addresses.items()},
            "data": self._data_path,
            "trace": self.trace_path(node),
            "sync_trace": topology.loses_unsynced,
            "pace": topology.pace,
        }
        if "seed" in option_defaults(self.node_options):
            fields["seed"] = self._seed
        return {**self._options, **self.own.nodes.get(node, {}), **fields}

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        python = self._pythons.get(node, PYTHONS[0])
        arguments = (self.node_protocol, "--config", self._config_path)
        return [
            DaemonSpec(
                name=self.name,
                argv=(python, "-I", PROGRAM_PATH, *arguments),
                data_dirs=(self._data_path,),
                ports=(PORT,),
                ready_port=PORT,
                ready_timeout_s=30.0 * topology.pace,
            )
        ]

    def client(self, vocabulary: Vocabulary, topology: Topology) -> ClientFactory:
        """Return a factory of clients that talk to nodes over TCP."""
        make_core = self.client_core(vocabulary, topology)

        def make() -> Client:
            return NodeClient(core=make_core(), addresses=topology.addresses, port=PORT)

        return make

    @abstractmethod
    def client_core(self, vocabulary: Vocabulary, topology: Topology) -> ClientCoreFactory:
        """Return a factory of client cores, which do no I/O."""

    @property
    def _config_path(self) -> str:
        return f"/etc/splitbrain/{self.name}.json"

    @property
    def _data_path(self) -> str:
        return f"/var/lib/splitbrain/{self.name}"


def require_nodes(names: Iterable[str], topology: Topology) -> None:
    """Raise a UsageError for an unknown node."""
    unknown = sorted(set(names) - set(topology.nodes))
    if unknown:
        raise UsageError(f"there is no node {unknown[0]!r}; there are {', '.join(topology.nodes)}")


class ReplicatedSystem[N](ReferenceSystem[N]):
    """A system of replicas that follow a leader; the `status` of its nodes has role and term."""

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        """Return the nodes that report to lead, the newest term first."""
        leader_terms = {
            node: cast("int", status["term"])
            for node, status in self.ask_all(topology, "status", enough=_is_leader).items()
            if _is_leader(status)
        }
        return tuple(sorted(leader_terms, key=lambda node: (-leader_terms[node], node)))

    def dump(self, topology: Topology) -> Mapping[str, Value]:
        """Return the state of each replica that answers."""
        return {node: dict(answer) for node, answer in self.ask_all(topology, "dump").items()}


def _is_leader(status: Mapping[str, Value]) -> bool:
    return status.get("role") == "leader"
