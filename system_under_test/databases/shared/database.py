"""The shared base of databases as systems under test."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import Field
from functools import partial
from importlib import resources
from typing import Any, ClassVar

from splitbrain.core.client import ClientFactory
from splitbrain.core.guarantee import Guarantee
from splitbrain.core.host import Host, Topology
from splitbrain.core.operation import Vocabulary
from splitbrain.core.options import check_options
from splitbrain.core.system import DaemonSpec, LogLines, System
from splitbrain.system_under_test.client.connected_client import (
    ConnectedClient,
    client_for,
    functions_of,
)

STOP_TIMEOUT_S = 20.0
"""How long a database may take to stop. It is no `grace_s`, since its makers promise no time."""

LevelsBySetting = Iterable[tuple[str | None, Mapping[str, str | None]]]
"""Pairs of a setting, such as "reads=own", and the consistency levels that result from it.

The levels are a table from the name of a workload to the level that is guaranteed for it.
The level None means that the database guarantees nothing that the workload checks.
"""


class Database(System):
    """A database: each subclass is a dataclass, whose fields are the options of the database.

    The types of the fields define the valid values: `Literal["quorum", "mirrored"]`, or
    `Annotated[int, msgspec.Meta(ge=1)]`. Subclasses also define `install` and `daemons`;
    `System` describes further attributes and methods, all of them optional.

    Raises: UsageError for an invalid value.
    """

    __dataclass_fields__: ClassVar[dict[str, Field[Any]]]
    clients: Sequence[type[ConnectedClient[Any]]]
    """One client class for each data type that the database offers, such as registers or sets."""
    home: str | None = None
    can_roll_back = False  # after an upgrade, an old release often cannot read the files
    settle_limit_s = 120.0
    stops_on_corruption = True  # a server refuses to start with files whose checksums are wrong
    # The most data that a hunt writes to fill the store. Comparing replicas has to read all of it.
    max_fill_bytes = 96 * 1024 * 1024
    log_lines: LogLines = LogLines()

    def __post_init__(self) -> None:
        check_options(self, owner=self.name)

    @property
    def functions(self) -> frozenset[str]:  # type: ignore[override]
        """The operations of all data types."""
        return functions_of(self.clients)

    @property
    def data(self) -> str:
        """The data directory on a host."""
        return f"/var/lib/splitbrain/{self.name}"

    @property
    def config(self) -> str:
        """The directory for configuration files and scripts on a host."""
        return f"/etc/splitbrain/{self.name}"

    def sync_data(self, topology: Topology) -> None:
        """Write the data directory of each node to its disk."""
        for node in topology.nodes:
            # Sync each file, so that a failed fsync injected later cannot drop these writes. Errors
            # are ignored, since the database may delete files meanwhile.
            sync_files = ["find", self.data, "-type", "f", "-exec", "sync", "{}", "+"]
            topology.host(node).run(sync_files, check=False)
            # With disk faults, the data directory is a FUSE mount, which ignores syncfs. So sync
            # the file system of its parent as well.
            topology.host(node).run(["sync", "--file-system", self.data, f"{self.data}/.."])

    def write_config(self, host: Host, name: str, lines: Iterable[str]) -> None:
        """Write a configuration file on a host."""
        host.put("".join(f"{line}\n" for line in lines).encode(), f"{self.config}/{name}")

    def install_script(self, host: Host, package: str | None, name: str) -> None:
        """Install a script from the directory of a database. package: its `__package__`."""
        host.put(package_file(package, name), f"{self.config}/{name}", mode=0o755)

    def daemon(
        self,
        topology: Topology,
        *argv: str,
        port: int | None = None,
        ready_s: float = 30.0,
        **others: Any,  # noqa: ANN401 - as `DaemonSpec` declares them
    ) -> DaemonSpec:
        """Return the daemon of a node, which is ready when its port accepts connections.

        ready_s: the time limit for that. others: further fields of `DaemonSpec`.
        """
        settings: dict[str, Any] = {
            "name": self.name,
            "data_dirs": (self.data,),
            "ready_port": port,
        }
        settings |= {"stop_timeout_s": STOP_TIMEOUT_S, **others}
        return DaemonSpec(argv=argv, ready_timeout_s=ready_s * topology.pace, **settings)

    def client(self, vocabulary: Vocabulary, topology: Topology) -> ClientFactory:
        """Return a factory of clients for the data type that has the operations of a workload."""
        kind: Any = client_for(vocabulary, self.clients, self.name)
        return partial(kind, topology.addresses, **self.client_options(kind, topology))

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        """Return further arguments for all clients of this class, such as state that they share."""
        del kind, topology
        return {}

    def guarantee(self, workload: str, topology: Topology) -> Guarantee | None:
        """Return the guarantee for a workload, None for the workload's default level."""
        for setting, levels in self.weaker_levels(topology):
            if workload in levels:
                return Guarantee(levels[workload], setting)
        return None

    def weaker_levels(self, topology: Topology) -> LevelsBySetting:
        """Return tables of the levels that differ from the defaults of workloads.

        The first table with the workload applies.
        """
        del topology
        return ()


def mentions(host: Host, program: str, word: str) -> bool:
    """Return whether a program on a host contains a word, such as a setting that it supports."""
    return bool(host.run(["grep", "-lF", word, program], check=False).stdout)


def package_file(package: str | None, name: str) -> bytes:
    """Return a file of a package."""
    assert package is not None
    return (resources.files(package) / name).read_bytes()
