"""What commands know about a kind of cluster before they create one.

Each built-in cluster defines a `ClusterKind` in the `kind.py` of its folder, and is listed in
`CLUSTERS` of `catalog/builtins.py`. Its functions are given as `Lazy("module:name")`, so that a
command imports only the cluster that it uses.

The source is the value of `--cluster`: a name such as "embedded", or a file such as "hosts.toml".
A function below that takes a string gets the source, except for `options_for`.

Commands ask for a kind's properties, and not for its name. These examples show how they combine:

    kind       its nodes                               the flags that it sets
    sim        objects in the simulator                reproducible, has_programs
    embedded   Linux namespaces on this machine        keeps_hosts
    replay     embedded hosts in one emulated machine  reproducible, emulated
    vagrant    one virtual machine each                has_lasting_hosts, is_virtual
    inventory  the user's machines, reached by SSH     has_lasting_hosts

Both `keeps_hosts` and `has_lasting_hosts` let hosts serve several runs. With the first, each worker
of a hunt creates a set of its own. With the second there is only one set, so runs take turns.

A run normally installs the system on the nodes. With `--attach` it tests one that already runs.
"""

import importlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any, Literal

Examined = tuple[str, str, Sequence[tuple[str, str]]]
"""One result of `splitbrain doctor`, as (subject, status, problems). The status is OK, DEGRADED or
MISSING. Each problem is a pair of what is missing and the advice for it."""


@dataclass(frozen=True, slots=True)
class Lazy:
    """The function or class `module:name`, which is imported when it is first needed."""

    reference: str

    @property
    def __wrapped__(self) -> Any:  # noqa: ANN401 - by this name `inspect.signature` finds it
        module, _, name = self.reference.partition(":")
        return getattr(importlib.import_module(module), name)

    def __call__(self, *args: object, **kwargs: object) -> Any:  # noqa: ANN401
        """Import the function or class, and call it."""
        return self.__wrapped__(*args, **kwargs)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterKind:
    """A kind of cluster. Functions get the value of `--cluster`, here called the source."""

    create: Callable[..., object] | None = None
    """Creates the cluster from `node_count` and the options. It is None where a cluster class
    declares its own `cluster_kind`."""
    patterns: tuple[str, ...] = ()
    """Glob patterns for the sources that select this kind, such as "*.toml". If there are any,
    `create` also takes `source`. A plug-in's patterns apply only if the plug-in is installed, and
    are tried before the built-in patterns."""
    options: tuple[str, ...] | None = None
    """The supported ones of `--disk`, `--messages` and `--attach`. With None, `create` decides."""

    # What its hosts are like.
    network: Literal["machine", "private", "simulated"] = "machine"
    """Where the nodes are: "private" is a network namespace of the program.
    Simulated runs are made in parallel, and stored only if they fail."""
    reproducible: bool = False
    """Whether equal seeds give equal runs; the cluster then has a `fingerprint`."""
    emulated: bool = False
    """Whether a run takes place as a whole in an emulated machine; for subclasses of `Replay`."""
    keeps_hosts: bool = False
    """Whether a hunt reuses hosts for later runs, while concurrent runs have separate hosts. This
    is for subclasses of `Embedded`."""
    has_lasting_hosts: bool = False
    """Whether all runs of a process use one and the same set of hosts, as with SSH or Vagrant. This
    is for subclasses of `LastingCluster`."""
    is_virtual: bool = False
    """Whether the nodes are virtual machines on the controller's machine, so that a run can choose
    how many it uses."""
    has_programs: bool = False
    """Whether the nodes bring the system's programs along, so that no release is fetched."""

    # Faults and nodes.
    lacks: Mapping[str, str] = field(default_factory=dict)
    """Maps each unsupported kind of fault to the reason. It is rejected before any host starts."""
    needs: Mapping[str, str] = field(default_factory=dict)
    """By kind of fault, what it requires on this cluster. Only the manual uses this."""
    node_count: Callable[[str], int | None] = lambda _: None
    """Returns the number of nodes, if the source determines it."""
    node_limit: int | None = None
    """The most nodes that it can have, if the source does not determine them."""

    # Defaults of runs and hunts.
    attached_faults: Callable[[str], tuple[str, ...]] | None = None
    """Returns the default kinds of fault with `--attach`."""
    rate_hz: float | None = None
    """The default of `run --rate`; None for the workload's own."""
    hunt_time_limit_s: float | None = None
    hunt_rate_hz: float | None = None
    hunt_nemeses: tuple[str, ...] = ("all",)
    """The defaults of a hunt: many short runs find more than few long ones."""
    options_for: Callable[[str], Mapping[str, str]] = lambda _: {}
    """Returns the cluster options that a hunt must set for a kind of fault, if this machine
    supports them."""

    # Preparing this machine, and cleaning it up.
    become_root: Callable[[], None] | None = None
    """May execute the command again in a user namespace, if runs need root's rights there."""
    precheck: Callable[[Callable[[str], None]], None] = lambda _: None
    """Raises SetupError if this machine lacks something, before releases are fetched. It gets a
    function that shows a line."""
    examine: Callable[[str], Iterable[Examined]] = lambda _: ()
    """Checks for `doctor` what the cluster needs; changes nothing."""
    fix: Callable[[Callable[[str], None]], None] | None = None
    """Installs what this cluster lacks, for `doctor --fix --cluster`, which otherwise installs what
    embedded hosts need. Its argument is a function that prints a line."""
    cleanup: Callable[[str], Iterable[str]] = lambda _: ()
    """Removes what killed runs left behind, with a line for each thing."""

    @property
    def is_simulated(self) -> bool:
        return self.network == "simulated"

    @property
    def is_local(self) -> bool:
        """Whether real hosts share this machine, so that a hunt chooses their number and load."""
        return self.keeps_hosts or self.is_virtual

    @property
    def exists_once(self) -> bool:
        """Whether there may be only one set of nodes, which concurrent runs would have to share."""
        return not (self.is_simulated or self.emulated or self.keeps_hosts)

    def matches(self, source: str) -> bool:
        return any(fnmatchcase(source, pattern) for pattern in self.patterns)


def examine_by(
    status: Callable[[], tuple[str, Sequence[tuple[str, str]]]],
) -> Callable[[str], Sequence[Examined]]:
    """Return `ClusterKind.examine` for a kind that has one row in `splitbrain doctor`.

    status: returns the row's status, and each problem with the way to fix it.
    """
    return lambda name: [(name, *status())]
