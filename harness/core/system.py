"""The base class of systems under test, and the values that they declare.

A user subclasses `System` to say which daemons run on each node (`DaemonSpec`), how clients reach
them, and what the system guarantees. Most members are optional, and enable a further fault or
check.

The markers on the members come from `core/plugin.py`. A `MemberSpec` says how a user's value or
method is checked and called. `STRICT` refuses a value of the wrong type, `PROMISE` also stores the
value as a fact for the checkers, and `computed_default` computes a default from the rest of the
class.

These arguments of `MemberSpec` recur below:

- `only_inherited`: the member is read only from classes that inherit from `System`.
- `only_own`: a value that a user's class merely inherits from a built-in system is ignored.
- `may_raise`: the caller expects exceptions, so they reach it unchanged.
- `accepts`: the type that a value or result is checked against, instead of the declared one.
- `needs`: another member, without which this one is of no use.
- `synonyms`: names that users may give the method by mistake.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Annotated, Literal, Protocol

from msgspec import json

from splitbrain.core.client import ClientFactory, with_addresses
from splitbrain.core.errors import ContractError, UsageError
from splitbrain.core.evidence import Trace
from splitbrain.core.facts import MINORITY, Facts, is_tolerance
from splitbrain.core.fault import DrawContext
from splitbrain.core.forced_stop import MAX_GRACE_S, STOP_SIGNALS
from splitbrain.core.guarantee import Guarantee
from splitbrain.core.host import Host, Topology
from splitbrain.core.member_values import collect_promises
from splitbrain.core.objectives import Objectives
from splitbrain.core.operation import Vocabulary
from splitbrain.core.plugin import (
    PROMISE,
    REASON_TYPES,
    STRICT,
    Duration,
    MemberSpec,
    Plugin,
    class_name,
    computed_default,
    implemented,
    is_harness_module,
)
from splitbrain.core.randomness import Keyed
from splitbrain.core.replica import Replica
from splitbrain.core.roles import Role
from splitbrain.core.scenario import Scenario
from splitbrain.core.value import Value


@dataclass(frozen=True, slots=True, kw_only=True)
class DaemonSpec:
    """One daemon of a node, for the cluster to start, stop and signal.

    It is ready once every given condition holds: `ready_port`, `ready_line` and `ready`.
    """

    name: str
    """Unique on its node."""
    argv: tuple[str, ...]
    """The absolute path of the program, and its arguments."""
    env: Mapping[str, str] = field(default_factory=dict)
    """Environment variables."""
    data_dirs: tuple[str, ...] = ()
    """Absolute paths of directories that only this system uses. They are created before the start,
    and disk faults act on them."""
    logs: tuple[str, ...] = ()
    """Further log files to collect, beside standard output and error."""
    ports: tuple[int, ...] = ()
    """The TCP ports that it listens on."""
    ready_port: int | None = None
    """A port that must accept a connection."""
    ready_line: str | None = None
    """Text that its output must contain."""
    ready: Callable[[Host], bool] | None = None
    """Must return True. It is called on the controller with the node's `Host`, and may raise while
    the daemon is not ready."""
    ready_timeout_s: float = 30.0
    """The time limit for becoming ready."""
    restarts: bool = False
    """Whether it is restarted when it exits by itself, as by systemd's `Restart=always`. A daemon
    that a fault stopped stays down until the fault is healed."""
    # For example, if the daemon "db" has after=("db",), it starts on one node after the other.
    after: tuple[str, ...] = ()
    """The names of daemons that must be ready, on all nodes, before this one starts, at first and
    when a fault has ended both. Its own name means those on the nodes before its own."""
    start: str | None = None
    """With `--attach` on Vagrant machines: the shell command that starts it again after a fault.
    By default its service manager does that."""
    grace_s: float | None = None
    """The seconds within which it promises to end when a fault sends SIGTERM; SIGKILL follows.
    By default it gets 3 s, and needing longer is only a warning."""
    stop_timeout_s: float | None = None
    """Without `grace_s`: the seconds that it gets instead of those 3 s. This promises nothing."""
    stop_signal: str = "SIGTERM"
    """The signal with which a fault stops it gracefully."""
    upgrade_signal: str | None = None
    """The signal with which an upgrade stops it, if that is another one."""
    stop_target: Literal["all", "first"] = "all"
    """Which of its processes get that signal. With "first", as in Docker, the others are killed
    once that one has ended."""
    serves_all_nodes: bool = False
    """Whether other nodes cannot start without it, as with a member of their coordination service.
    It then runs also on the nodes that a test names in `stopped=`."""
    rewritten_dirs: tuple[str, ...] = ()
    """Further directories in which it keeps state, such as a configuration that it rewrites.
    Sweeps record and restore them with `data_dirs`, but no disk fault acts on them."""
    runs_once: bool = False
    """Whether it does a job and ends, as a migration does. It is ready once it has exited with
    status 0, within `ready_timeout_s`. From then on no fault hits it, and nothing restarts it."""

    def __post_init__(self) -> None:
        after: object = self.after
        if isinstance(after, str):
            object.__setattr__(self, "after", (after,))
        self._check_folders("data_dirs")
        self._check_folders("rewritten_dirs")
        for name in ("grace_s", "stop_timeout_s"):
            if (seconds := getattr(self, name)) is not None:
                self._check_seconds(name, seconds)
        self._check_choice("stop_signal", STOP_SIGNALS)
        if self.upgrade_signal is not None:
            self._check_choice("upgrade_signal", STOP_SIGNALS)
        self._check_choice("stop_target", ("all", "first"))
        for name in ("restarts", "ready_port", "ready_line", "ready") if self.runs_once else ():
            if getattr(self, name):
                message = f"the daemon {self.name} runs once, and is ready when it has succeeded"
                raise UsageError(message, advice=f"leave out `{name}`")

    def with_arguments(self, *arguments: str) -> DaemonSpec:
        """Return a copy with further arguments at the end of `argv`."""
        return replace(self, argv=(*self.argv, *arguments))

    def with_env(self, **variables: str) -> DaemonSpec:
        """Return a copy with further environment variables, or other values for some."""
        return replace(self, env={**self.env, **variables})

    def _check_seconds(self, name: str, seconds: object) -> None:
        if (
            isinstance(seconds, bool)
            or not isinstance(seconds, int | float)
            or not 0 < seconds <= MAX_GRACE_S
        ):
            message = f"the daemon {self.name} has {name}={seconds!r}"
            raise UsageError(message, advice=f"give seconds above 0 and up to {MAX_GRACE_S:g}")

    def _check_choice(self, name: str, choices: Sequence[str]) -> None:
        if (value := getattr(self, name)) not in choices:
            message = f"the daemon {self.name} has {name}={value!r}"
            raise UsageError(message, advice=f"give one of {', '.join(map(repr, choices))}")

    def _check_folders(self, name: str) -> None:
        """Require absolute paths, and not a single string, whose first item would be "/"."""
        folders = getattr(self, name)
        if isinstance(folders, str | Path):
            message = f"`{name}` of the daemon {self.name} is a single path, not a tuple"
            raise UsageError(message, advice=f'write {name}=("{folders}",), with the comma')
        for folder in folders:
            if not (isinstance(folder, str) and folder.startswith("/")):
                message = f"the daemon {self.name} has {folder!r} in `{name}`"
                advice = f'give an absolute path as a string, such as "/var/lib/{self.name}"'
                raise UsageError(message, advice=advice)


@dataclass(frozen=True, slots=True, kw_only=True)
class LogLines:
    r"""The meaning of a system's log lines, as regular expressions (RE2) searched in each line.

    alarming: signs of a defect, in addition to crashes, which are recognised in any language.
    ordinary: lines that look like a crash but are not. An expression that contains \n is searched
        in the next five lines too.
    """

    alarming: tuple[str, ...] = ()
    ordinary: tuple[str, ...] = ()


AdminCommand = str | Callable[[Topology, str], object]
"""A line for the shell of a node, or a function of the topology and a node that may raise."""


def _infer_operations(system: System) -> Collection[str] | None:
    """Return the public methods that the user's client class adds to its built-in parents.

    None means that any operation may be supported: the class defines `invoke` or adds no methods,
    or the system creates its clients itself.
    """
    # `client_class` may also be None or a function, which have no classes to inspect.
    classes = getattr(system.client_class, "__mro__", ())
    built_in_names: set[str] = set()
    user_names: set[str] = set()
    for cls in classes:
        if is_harness_module(cls.__module__):
            built_in_names.update(vars(cls))
        else:
            user_names.update(vars(cls))

    if "invoke" in user_names:
        return None
    overrides_client_method = implemented(system.client) is not None
    if overrides_client_method:
        return None

    added_names = [name for name in user_names - built_in_names if not name.startswith("_")]
    added_methods = [name for name in added_names if callable(getattr(system.client_class, name))]
    return frozenset(added_methods) if added_methods else None


def _is_name_or_has(method: str, value: object) -> bool:
    """Return whether a value is the name or path of a plug-in, or an object with this method."""
    return isinstance(value, str | Path) or hasattr(value, method)


def _are_checkers(value: object) -> bool:
    if isinstance(value, str) or not isinstance(value, Collection):
        return False
    return all(_is_name_or_has("check", item) for item in value)


NameOrObject = str | type | Plugin
"""A plug-in by its name, class or instance. Once a system is loaded, it has only names."""
_WORKLOAD = MemberSpec(
    check=("a workload or its name", lambda value: _is_name_or_has("main", value))
)
_CHECKERS = MemberSpec(check=("a list of checkers or their names", _are_checkers))


def _is_dump(result: object) -> bool:
    """Return whether a result is JSON by node. Nodes are encoded singly, as dumps are large."""
    try:
        return isinstance(result, Mapping) and all(
            isinstance(node, str) and json.encode(content) for node, content in result.items()
        )
    except TypeError, ValueError, RecursionError:
        return False


def _are_packages(names: object) -> bool:
    return isinstance(names, tuple | list) and all(
        isinstance(name, str) and re.fullmatch(r"[a-z0-9][a-z0-9+.-]+", name) for name in names
    )


def _are_names(names: object) -> bool:
    return isinstance(names, tuple | list) and all(isinstance(name, str) and name for name in names)


def _are_thresholds(thresholds: object) -> bool:
    return isinstance(thresholds, Mapping) and all(
        isinstance(name, str) and type(least) is int and least >= 0
        for name, least in thresholds.items()
    )


_PACKAGES = MemberSpec(strict=True, check=("a list of names of Debian packages", _are_packages))
_NAMES = MemberSpec(check=("a list of names", _are_names))
_THRESHOLDS = MemberSpec(
    strict=True, check=("a mapping of options to least values", _are_thresholds)
)
_SHARE = replace(
    PROMISE,
    check=("a share from 0 to 1", lambda share: type(share) in (int, float) and 0 <= share <= 1),
)
_SECONDS = replace(
    PROMISE,
    check=("a number of seconds", lambda seconds: type(seconds) in (int, float) and seconds >= 0),
)
_TOLERANCE = replace(PROMISE, check=(f'"{MINORITY}" or a number of nodes', is_tolerance))
_UPGRADE_ORDER = MemberSpec(
    check=(
        '"followers-first" or "primaries-first"',
        lambda order: order in ("followers-first", "primaries-first"),
    )
)
_ANY_MAPPING = MemberSpec(accepts=Mapping)
LEAST_VALUE_BYTES = 32
"""The lowest permitted `max_value_bytes`. A value that is sent as text stands for a number, and any
such number fits into this length."""
_FILL_BYTES = MemberSpec(
    check=("an integer from 0 on", lambda size: type(size) is int and size >= 0)
)
_VALUE_BYTES = MemberSpec(
    only_own=True,
    check=(
        f"an integer from {LEAST_VALUE_BYTES} on",
        lambda size: type(size) is int and size >= LEAST_VALUE_BYTES,
    ),
)


class System(Plugin):
    """How to install and run a program, how clients talk to it, and what it promises.

    Most systems define `daemons` and `client_class`. The constructor gets the options of the run as
    keyword arguments. An attribute that depends on them is set there.
    """

    name: Annotated[str, STRICT] = computed_default(lambda system: class_name(system).lower())
    """The name in reports. Default: the class name in lower case."""
    client_class: Annotated[ClientFactory | None, MemberSpec(strict=True, only_inherited=True)] = (
        None
    )
    """The class of its clients, which are created without arguments."""
    functions: Collection[str] | None = computed_default(_infer_operations)
    """The names of the supported operations; clients are asked for no others. Default: the methods
    of `client_class`, or else any."""
    default_workload: Annotated[NameOrObject, _WORKLOAD] = "register"
    """The workload if `--workload` is not given: a name, a class or an instance."""
    checkers: Annotated[Sequence[NameOrObject], _CHECKERS] = ()
    """Extra checkers to run with every workload."""
    max_value_bytes: Annotated[int | None, _VALUE_BYTES] = None
    """Set it if the client stores texts of ASCII letters and digits up to this length. It then gets
    values of all sizes instead of integers. It is not inherited from a built-in system."""
    max_fill_bytes: Annotated[int | None, _FILL_BYTES] = None
    """The most that a hunt writes to fill the store; with 0 it never does. Set it if the system has
    a quota or a small heap. The hosts' free space and memory limit it in any case."""

    # Promises.
    recovery_bound_s: Annotated[float | None, PROMISE] = None
    """The time in which it must recover after all faults are healed. Default: 30 s."""
    failover_s: Annotated[float | None, PROMISE] = None
    """How long it needs to work again without a failed node; random faults last longer. Default: a
    sixth of `recovery_bound_s`."""
    tolerates: Annotated[int | str | None, _TOLERANCE] = None
    """How many nodes may be down, paused or cut off: "minority", or a number. The others must then
    serve within `recovery_bound_s`."""
    tolerates_partial_partitions: Annotated[bool | None, PROMISE] = None
    """Whether `tolerates` also covers partitions that cut only some links, or one direction."""
    tolerates_after_faults: Annotated[bool | None, PROMISE] = None
    """Set it to False if a node that has recovered from a fault may be unable to help in the next
    failover, until `all_rejoined` returns True."""
    tolerates_memory_loss: Annotated[int | str | None, _TOLERANCE] = None
    """How many nodes random faults may restart at once: "minority", or a number. Default: all."""
    followers_refuse: Annotated[bool | None, PROMISE] = None
    """Set it if only the primary of a key serves it, and your client does not look for that node.
    You need it only if an unknown verdict asks for it."""
    stops_on_corruption: Annotated[bool | None, PROMISE] = None
    """Whether a node may stop serving once a fault has damaged its files. The other nodes must
    still serve every key. Default: it may. With False, such a run is unknown."""
    detection_bound_s: Annotated[float | None, PROMISE] = None
    """How soon nodes must notice that a peer has crashed. The `membership` checker tests this."""
    lock_lease_s: Annotated[float | None, _SECONDS] = None
    """The length of a lock's lease. If it is not set, checkers let a lock expire after 0.5 s."""
    availability: Annotated[float | None, _SHARE] = None
    """The share of operations that must succeed, from 0 to 1."""
    objectives: Annotated[Objectives | None, MemberSpec(strict=True, only_inherited=True)] = None
    """Limits for the load of every run, such as `Objectives(max_outage_s=5)`."""
    initial: Annotated[Value, PROMISE] = None
    """The value of a key that was never written."""
    consistency_levels: Annotated[Mapping[str, str], PROMISE] = {}
    """The level that it promises under all settings, by workload: `{"queue": "fifo-queue"}`."""
    facts: Annotated[Mapping[str, Value], STRICT] = computed_default(collect_promises)
    """Extra values that your own checkers can read from `evidence.facts`."""
    documentation: str | None = None
    """A link to its own description of its guarantees, for reports to its maintainers."""

    # Hosts and programs.
    usual_nodes: int | None = None
    """The number of nodes if `--nodes` is not given."""
    roles: Mapping[str, Role] = {}
    """Kinds of node with their counts: `{"store": Role(3, system="etcd"), "gateway": Role(2)}`."""
    needed_memory_mb: int = 0
    """The memory that the daemons of one node take together. Hosts with less are refused."""
    packages: Annotated[Sequence[str], _PACKAGES] = ()
    """The Debian packages that its hosts need. Missing ones are installed before the run."""
    mounts: Sequence[str] = ()
    """Files and directories of this machine that hosts need, read-only at the same paths."""
    refuses_root: bool = False
    """Whether the daemons refuse to run as root."""
    stops_leaders_last: bool = False
    """Set it if a leader is slow to exit while it hands over to nodes that are stopping too. At the
    end of a run, the `primaries` are then stopped after the other nodes."""
    # This has no default, because a system supports `--home` only if it has the attribute at all.
    home: Annotated[str | None, MemberSpec(accepts=object)]
    """Set it to None to support `--home`, which puts the path of a program or directory here."""
    packages_with_home: Sequence[str] = ()
    """The Debian packages that are still needed with `--home`."""
    releases: Annotated[
        ReleaseSource | None,
        MemberSpec(check=("a source of releases", lambda source: hasattr(source, "fetch"))),
    ] = None
    """Where `--release` fetches from, such as `CondaPackage("postgresql")`. Needs `home` too."""
    default_release: str | None = None
    """The version to fetch without `--release` and `--home`, if Debian does not package it."""
    can_roll_back: bool = True
    """False if an upgraded node cannot return to its old build. `--upgrade-to` then skips that."""
    upgrade_order: Annotated[str | None, _UPGRADE_ORDER] = None
    """Set it to "followers-first" or "primaries-first" if nodes must be upgraded in that order, by
    `primaries`. A rollback reverses it."""
    survives_full_stop: bool = True
    """False if it loses its data when all nodes stop at once. `--upgrade-to` then skips that."""
    survives_power_cut: bool = True
    """False if its settings promise no durability when all nodes lose power. Sweeps then try only
    kills."""
    code_packages: Annotated[Sequence[str], _NAMES] = ()
    """Go modules, Rust crates or bundled libraries that get thread pauses and code coverage, beside
    those that splitbrain chooses: `["github.com/google/btree"]`."""
    driver_may_crash: bool = False
    """Set it if the client library can crash the Python process, as a C extension can. Hunts then
    run the clients in separate processes."""

    # Faults, evidence and hunts.
    settle_limit_s: float | None = None
    """How long to wait for `unsettled` to return None, and for replicas to catch up. Default:
    `recovery_bound_s`. Increasing it does not give the system more time to serve requests again."""
    log_lines: LogLines | None = None
    """Patterns for log lines that indicate a bug, and for harmless lines that look like a crash."""
    admin_commands: Annotated[Mapping[str, AdminCommand], _ANY_MAPPING] = {}
    """Commands that the fault `admin` runs under load: `{"compact": "mydb-ctl compact"}`. None of
    them may weaken a guarantee."""
    can_transfer_leadership: bool = True
    """False if `change_members` only adds and removes. Random faults then ask for no transfer."""
    failpoint_port: int | None = None
    """The port in the variable `GOFAIL_HTTP` of its daemons, for the fault `failpoint`."""
    kept_by_wipe: Sequence[str] = ()
    """Patterns of the files that an operator would put on a new disk."""
    goals: Mapping[str, Value] = {}
    """Named events that at least one run should reach, in the format of `--goal`."""
    thresholds: Annotated[Mapping[str, int], _THRESHOLDS] = {}
    """Options that shrinking may lower to make an event happen sooner, each with its minimum:
    `{"snapshot_entries": 2}`."""

    @MemberSpec(strict=True, duration=Duration.LONG, synonyms=("setup", "set_up"))
    def install(self, host: Host, topology: Topology) -> None:
        """Install the program and its configuration on one host; may be called again."""

    @MemberSpec(strict=True, may_raise=True)
    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        """Return the daemons of a node. Not needed for containers, or roles with a `system`."""
        return ()

    @MemberSpec(strict=True, may_raise=True, synonyms=("client_options",))
    def client(self, vocabulary: Vocabulary, topology: Topology) -> ClientFactory:
        """Return a function without arguments that creates a client. Default: `client_class`.

        Each extra client process creates its own instance of your system, and does not set it up.
        Clients can therefore share state only within one process.
        Raises: UsageError if the system does not support the vocabulary.
        """
        if self.client_class is None:
            message = f"{self.name} has no `client`"
            raise ContractError(
                message, advice="set `client_class`, add --commands, or use the workload `none`"
            )
        return with_addresses(self.client_class, topology)

    def stores_texts(self, vocabulary: Vocabulary) -> bool:
        """Return whether `max_value_bytes` holds for the data type with these operations."""
        return True

    def clients_share(self, vocabulary: Vocabulary) -> bool:
        """Return whether clients of these operations share memory, and so need one process."""
        return False

    @MemberSpec(may_raise=True)
    def after_start(self, topology: Topology) -> None:
        """Create what clients need, such as a schema, once all daemons are ready.

        If it raises an exception, it is retried for up to `settle_limit_s`.
        """

    @MemberSpec(synonyms=("teardown", "tear_down", "cleanup"))
    def after_end(self, topology: Topology) -> None:
        """Stop any threads of its own. Called before the hosts are removed, however a run went."""

    @MemberSpec(may_raise=True, accepts=object)
    def version(self, topology: Topology) -> str:
        """Return the program and version that a node reports, such as "PostgreSQL 18.6".

        Called when the system has come up. May raise anything: the version is then not known.
        """
        return ""

    def supports_upgrade(self, old: str, new: str) -> bool:
        """Return whether a rolling upgrade between these versions is supported."""
        return True

    def advise_against_upgrade(self, old: str, new: str) -> str | None:
        """Return why the makers advise against a change of version that may work, or None.

        Unlike with `supports_upgrade`, the run takes that path, and its report has a warning.
        """
        return None

    @MemberSpec(may_raise=True)
    def find_release(self, home: str | None) -> str | None:
        """Return the version of the programs in its home, so that `supports_upgrade` covers it."""
        return None

    def needs_upgrade_order(self, old: str, new: str) -> bool:
        """Return whether a mix of these versions works only while `upgrade_order` is kept.

        A failover would break that order, so `--upgrade-to` then injects its other faults last.
        """
        return False

    def is_upgrade_final(self, old: str, new: str) -> bool:
        """Return whether no rollback is possible once all nodes have run the new version."""
        return False

    @MemberSpec(may_raise=True, duration=Duration.LONG, synonyms=("finalise_upgrade",))
    def finalize_upgrade(self, topology: Topology) -> None:
        """Migrate data or enable new formats, once all nodes run the new build.

        If it raises an exception, it is retried for up to `recovery_bound_s`.
        """

    @MemberSpec(synonyms=("weaker_levels",))
    def guarantee(self, workload: str, topology: Topology) -> Guarantee | None:
        """Return the level that it promises to a workload with its current settings and nodes."""
        return None

    def judged_by(self, workload: str, params: Mapping[str, Value]) -> Sequence[str]:
        """Return the names of further checkers for a workload with these parameters."""
        return ()

    @MemberSpec(accepts=Mapping[str, Collection])  # type: ignore[type-arg]
    def drawable_options(self, workload: str) -> Mapping[str, Sequence[Value]]:
        """Return values that hunts may try, by option: `{"snapshot_entries": (10, 1000)}`.

        All combinations must be valid, and keep the promises to this workload. Code that rarely
        runs under one setting runs often under another.
        """
        return {}

    @MemberSpec(only_inherited=True)
    def hunt_scenarios(self, rng: Keyed, context: DrawContext) -> Sequence[Scenario]:
        """Return your own sequences of faults, which hunts on real nodes add to the built-in ones.

        It is called again for each run. Take random values from `rng`.
        """
        return ()

    @MemberSpec(
        may_raise=True, accepts=Sequence[str] | None, synonyms=("primary", "leader", "leaders")
    )
    def primaries(self, topology: Topology) -> tuple[str, ...]:
        """Return the nodes that consider themselves leader, the newest first.

        Faults with the target "leader" need it. It is also called during the load, for reports.
        """
        return ()

    @MemberSpec(may_raise=True, accepts=REASON_TYPES)
    def unsettled(self, topology: Topology) -> str | None:
        """Return a line that describes unfinished work, such as replication, or None if done.

        The load and the final reads wait until it returns None. If the line contains a number that
        keeps falling, they wait longer. Built-in checkers report lost data only once the work is
        done. Without this method, data is lost if it is still missing after `recovery_bound_s`.
        """
        return None

    @MemberSpec(may_raise=True, accepts=Sequence[str] | None)
    def members(self, topology: Topology) -> tuple[str, ...]:
        """Return the current members; none if they are unknown."""
        return ()

    @MemberSpec(may_raise=True, accepts=REASON_TYPES, needs="members")
    def change_members(self, topology: Topology, wish: str, node: str) -> str | None:
        """Ask to "add" or "remove" a node, or to "transfer" leadership to it.

        Return why the system refuses, or None.
        """
        return "its members cannot be changed"

    def can_change_members(self, topology: Topology) -> bool:
        """Return whether `change_members` works with this run's options and nodes."""
        return True

    @MemberSpec(may_raise=True, accepts=Sequence[str] | None)
    def to_restart(self, topology: Topology, node: str) -> Sequence[str]:
        """Return the names of a node's daemons that run, but work again only after a restart.

        Healing a disk fault restarts them. If it raises, they are left alone.
        """
        return ()

    @MemberSpec(needs="unsettled")
    def survives_wipe(self, topology: Topology) -> bool:
        """Return whether a settled system loses nothing if one node comes back without data."""
        return False

    def tolerates_for(
        self, workload: str, params: Mapping[str, Value], topology: Topology
    ) -> int | str | None:
        """Return a value that overrides `tolerates` for this workload and these nodes, or None."""
        return None

    def promises_failover(self, vocabulary: Vocabulary) -> bool:
        """Return whether `tolerates` holds for the data type with these operations."""
        return True

    @MemberSpec(may_raise=True)
    def all_rejoined(self, topology: Topology) -> bool:
        """Return whether every node could vote and take over now.

        Rolling restarts and upgrades wait for it after each node. With `tolerates_after_faults`
        set to False, it is also called between faults.
        """
        return False

    def survives_failed_fsync(self, topology: Topology) -> bool:
        """Return whether nothing acknowledged is lost if `fsync` fails and drops its data."""
        return False

    def survives_corruption(self, topology: Topology) -> bool:
        """Return whether clients see no wrong data if bits flip in the files of one follower."""
        return False

    @MemberSpec(may_raise=True, duration=Duration.WHILE_COMPUTING)
    def read_replica(self, topology: Topology, node: str) -> Replica | Iterable[Replica]:
        """Return what one node holds, so that replicas are compared. Not used beside `dump`."""
        return ()

    @MemberSpec(
        duration=Duration.WHILE_COMPUTING, check=("a mapping of JSON values by node", _is_dump)
    )
    def dump(self, topology: Topology) -> Mapping[str, Value]:
        """Return the content of each replica that answers at the end of the run, by node."""
        return {}

    @MemberSpec(needs="read_trace")
    def trace_path(self, node: str) -> str:
        """Return the path at which a node writes its trace."""
        raise NotImplementedError

    @MemberSpec(needs="trace_path", duration=Duration.WHILE_COMPUTING)
    def read_trace(self, node: str, data: bytes) -> Trace:
        """Parse a trace and report its gaps; never raises because of its content."""
        raise NotImplementedError

    @MemberSpec(needs="read_trace", duration=Duration.WHILE_COMPUTING, accepts=Iterable)
    def read_trace_pieces(
        self, node: str, pieces: Iterable[bytes]
    ) -> Iterator[Mapping[str, Value] | str]:
        """Yield the records of a long trace, and a line of text for each gap; never raises.

        Without this method, traces are cut after 256 MiB.
        """
        raise NotImplementedError


def compares_replicas(system: System, topology: Topology) -> bool:
    """Return whether the dumps of a run come from `read_replica`."""
    # A system that defines both methods is dumped by `dump`.
    uses_read_replica = implemented(system.read_replica) and not implemented(system.dump)
    return bool(uses_read_replica) and len(topology.nodes) > 1


def needed_packages(system: System, *, has_home: bool) -> Sequence[str]:
    """Return the Debian packages that a system's hosts need. has_home: it was given a home."""
    return system.packages_with_home if has_home else system.packages


class ReleaseSource(Protocol):
    """Has the releases of one program.

    All methods raise SetupError when the place cannot be reached or lacks what is asked for.
    """

    @property
    def program(self) -> str:
        """The program's name."""

    @property
    def origin(self) -> str:
        """Where releases come from, for people: "conda-forge"."""

    def versions(self) -> Sequence[str]:
        """Return the available versions, oldest first."""

    def size_bytes(self, version: str) -> int | None:
        """Return how much a release has to download, or None if that is not known beforehand."""

    def fetch(self, version: str, target: Path) -> None:
        """Install a release into an empty directory, so that it can be used as `--home`."""


DEFAULT_RECOVERY_BOUND_S = 30.0
"""The bound of a system whose facts have no `recovery_bound_s`."""


FILL_BYTES = "fill_bytes"
"""The fact with the bytes that a run may have written to fill the store."""
RECOVERED_BYTES_PER_S = 20 * 1024 * 1024
"""The assumed speed at which a restarted node reads its data. A system's recovery bound is meant
for little data, so it is extended for a full store."""


def recovery_bound_s(facts: Mapping[str, Value]) -> float:
    """Return the recovery bound of a run in seconds. facts: the run's, with the cluster's pace."""
    run_facts = Facts(facts)
    bound_s = run_facts.declared_recovery_bound_s
    if bound_s is None:
        bound_s = DEFAULT_RECOVERY_BOUND_S
    reading_s = run_facts.fill_bytes // RECOVERED_BYTES_PER_S
    return (bound_s + reading_s) * run_facts.recovery_pace


def has_default_recovery_bound(facts: Mapping[str, Value]) -> bool:
    """Return whether the system declares no bound of its own."""
    return not Facts(facts).declared_recovery_bound_s
