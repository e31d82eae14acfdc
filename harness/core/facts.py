"""Typed access to facts: the named JSON values that describe a run or a history file.

A system declares facts (its promises), a workload adds its own, and the run adds what it planned
and measured. They are stored in facts.json, and plug-ins see them as the mapping `evidence.facts`.

Any fact may be missing or have an unexpected type: runs of earlier releases lack some, and users'
systems and files may use a name for something else. In those cases a property of `Facts` returns
None, False or an empty collection, unless it documents another default. A property of the type
`Value` returns the fact unchecked, for callers that show it or validate it themselves.

A time *on plain hardware* has not yet been multiplied by the `pace` of a slow cluster.

The names are stored, so they must never change. A fact that holds a whole record is read by the
module of that record, as in `Quorum.of`, `Meanings.of` and `FinalRecord.from_facts`.
"""

from collections.abc import Mapping, Sequence

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.value import Value

MINORITY = "minority"


def is_tolerance(value: object) -> bool:
    """Return whether a value says how many nodes may fail, as `tolerates` must."""
    return value == MINORITY or (type(value) is int and value >= 0)


class Facts:
    """A read-only view of a mapping of facts: `Facts(evidence.facts).initial`."""

    def __init__(self, facts: Mapping[str, Value]) -> None:
        self._facts = facts

    # What the system and the workload declare.

    @property
    def initial(self) -> Value:
        """The value of a key that was never written."""
        return self._facts.get("initial")

    @property
    def has_initial(self) -> bool:
        """Whether the initial value is stated, even if it is null."""
        return "initial" in self._facts

    @property
    def declared_recovery_bound_s(self) -> float | None:
        """The time in which the system promises to recover, on plain hardware."""
        return self._get_strict_number("recovery_bound_s")

    @property
    def failover_s(self) -> float | None:
        """How long the system needs to work again without a failed node, on plain hardware."""
        return _as_number(self._facts.get("failover_s"))

    @property
    def declares_failover(self) -> bool:
        """Whether the system states a failover time, so that hunts need not measure one."""
        return "failover_s" in self._facts

    @property
    def detection_bound_s(self) -> float | None:
        """How soon nodes must notice that a peer has crashed."""
        return _as_number(self._facts.get("detection_bound_s"))

    @property
    def lock_lease_s(self) -> float | None:
        """The length of a lock's lease."""
        return _as_number(self._facts.get("lock_lease_s"))

    @property
    def raw_lock_lease_s(self) -> Value:
        """The unchecked `lock_lease_s`, which a history file may give as a text such as "1.5"."""
        return self._facts.get("lock_lease_s")

    @property
    def availability(self) -> float | None:
        """The share of operations that must succeed."""
        return _as_number(self._facts.get("availability"))

    @property
    def tolerates(self) -> Value:
        """How many nodes may fail: "minority" or a number."""
        tolerates = self._facts.get("tolerates")
        return tolerates if is_tolerance(tolerates) else None

    @property
    def tolerates_partial_partitions(self) -> bool:
        """Whether `tolerates` also covers partitions that cut only some links."""
        return self._facts.get("tolerates_partial_partitions") is True

    @property
    def tolerates_after_faults(self) -> bool:
        """Whether `tolerates` holds if the remaining nodes have had faults. Default: True."""
        return self._facts.get("tolerates_after_faults") is not False

    @property
    def followers_refuse(self) -> bool:
        """Whether only the primary of a key serves it."""
        return self._facts.get("followers_refuse") is True

    @property
    def tolerates_memory_loss(self) -> int | str | None:
        """How many nodes may lose their memory at once, or "minority"; None if all may."""
        most = self._facts.get("tolerates_memory_loss")
        return most if isinstance(most, int | str) and is_tolerance(most) else None

    @property
    def stops_on_corruption(self) -> bool:
        """Whether a node may stop serving once a fault has damaged its files. Default: True."""
        return self._facts.get("stops_on_corruption") is not False

    @property
    def persisted_kinds(self) -> Sequence[Value] | None:
        """The kinds of key (the part before "/") that survive a crash. None means all kinds."""
        return self._get("persisted", list)

    @property
    def opening_balance(self) -> float | None:
        """The initial balance of each account."""
        return _as_number(self._facts.get("opening_balance"))

    @property
    def queue_model(self) -> str | None:
        """The model that queues follow, such as "fifo-queue"."""
        return self._get("queue", str)

    @property
    def offset_reset(self) -> str | None:
        """Where a consumer of a log begins if it has no offset, such as "earliest"."""
        return self._get("offset_reset", str)

    @property
    def transactions_by_version(self) -> bool:
        """Whether sends and polls with the same version belong to one transaction."""
        return self._facts.get("transactions_by_version") is True

    @property
    def leave_operation(self) -> str | None:
        """The name of the operation that makes a node leave. Its key is the name of that node."""
        return self._get("leave_operation", str)

    @property
    def has_workload(self) -> bool:
        """False for the workload `none`, with which an empty history is expected."""
        return not self._facts.get("no_workload")

    @property
    def has_own_clients(self) -> bool:
        """Whether the workload brings its own clients, such as a user's test commands.

        Their operations may succeed without ever reaching the system.
        """
        return bool(self._facts.get("own_clients"))

    # The settings of a replicated store with quorums.

    @property
    def replica_count(self) -> int | None:
        """N: how many replicas a key has."""
        return self._get("n", int)

    @property
    def read_quorum(self) -> int | None:
        """R: how many replicas must answer a read."""
        return self._get("r", int)

    @property
    def write_quorum(self) -> int | None:
        """W: how many replicas must acknowledge a write."""
        return self._get("w", int)

    @property
    def quorum_settings(self) -> Mapping[str, Value]:
        """The settings "n", "r" and "w" that are present, unchecked, for reports."""
        return {name: self._facts[name] for name in ("n", "r", "w") if name in self._facts}

    @property
    def is_sloppy(self) -> bool:
        """Whether other nodes may stand in for unreachable replicas in a quorum."""
        return self._facts.get("sloppy") is True

    @property
    def repairs_replicas(self) -> bool:
        """Whether a replica that has missed a write gets it later. Default: True."""
        return self._facts.get("mends") is not False

    @property
    def write_availability(self) -> str | None:
        """Which replicas a write needs. With "majority", a majority replaces W."""
        return self._get("write_availability", str)

    @property
    def timestamps(self) -> str | None:
        """Where the timestamps of writes come from, such as "wall" or "quorum"."""
        return self._get("timestamps", str)

    @property
    def replication(self) -> str | None:
        """How replicas are placed. "simple" means that nodes have no points on a hash ring."""
        return self._get("replication", str)

    @property
    def vnodes(self) -> Value:
        """How many points (virtual nodes) each node has on the consistent-hashing ring."""
        return self._facts.get("vnodes")

    @property
    def ring_bits(self) -> Value:
        """How many bits a point on the ring has."""
        return self._facts.get("ring_bits")

    @property
    def default_level(self) -> str | None:
        """The consistency level of keys that do not name one."""
        return self._get("level", str)

    @property
    def level_prefixes(self) -> Sequence[Value]:
        """The consistency levels that a key may name before a "/"."""
        return self._get("levels", list) or ()

    # How the run was set up.

    @property
    def pace(self) -> float | None:
        """How many times slower than plain hardware the cluster was.

        The default is 1. None means that the fact is not a number.
        """
        return _as_number(self._facts.get("pace", 1.0))

    @property
    def has_pace(self) -> bool:
        """Whether the pace was recorded. Every run records it, but history files need not."""
        return "pace" in self._facts

    @property
    def recovery_pace(self) -> float:
        """The factor by which the recovery bound is multiplied: `pace`, or 1 if it is invalid."""
        pace = self._get_strict_number("pace")
        return 1.0 if pace is None else pace

    @property
    def rate_hz(self) -> float | None:
        """The requested number of operations per second."""
        return _as_number(self._facts.get("rate_hz"))

    @property
    def fills_store(self) -> bool:
        """Whether the load wrote large values in order to fill the store."""
        return bool(self._facts.get("fill_bytes"))

    @property
    def fill_bytes(self) -> float:
        """How many bytes the load may have written to fill the store. Default: 0."""
        return self._get_strict_number("fill_bytes") or 0.0

    @property
    def concurrency(self) -> int | None:
        """The number of client workers."""
        concurrency = self._get_field("clients", "concurrency")
        return concurrency if isinstance(concurrency, int) else None

    @property
    def client_nodes(self) -> Sequence[Value] | None:
        """The nodes to which the workers were assigned in turn."""
        nodes = self._get_field("clients", "nodes")
        return nodes if isinstance(nodes, list | tuple) else None

    @property
    def has_retries(self) -> bool:
        """Whether the final phase retried the operations that had not worked since healing."""
        return "retries" in self._facts

    @property
    def samples_load(self) -> bool:
        """Whether the load was to go on until it was as good as before the faults."""
        return self._get_field("retries", "samples_load") is True

    @property
    def operation_timeout_s(self) -> float | None:
        """The timeout of operations on plain hardware. Only runs with retries record it."""
        timeout_s = self._get_field("retries", "timeout_s")
        return timeout_s if isinstance(timeout_s, float) else None

    @property
    def added_operations(self) -> Sequence[Value]:
        """The names of the operations that the run added to those of its workload."""
        names = self._facts.get("added_operations")
        return names if isinstance(names, list | tuple) else ()

    @property
    def final_read(self) -> str:
        """The name of the workload's final read. Default: "read"."""
        return str(self._facts.get("own_read", "read"))

    @property
    def contention(self) -> str | None:
        """What follows if no two operations overlapped on a key.

        With "required" the verdict is unknown. With "expected" there is only a warning.
        """
        return self._get("contention", str)

    @property
    def has_checked_level(self) -> bool:
        """Whether the consistency level to check is recorded. `CheckedLevel` reads it."""
        return "guarantee" in self._facts

    @property
    def unpromised_checkers(self) -> Mapping[str, Value]:
        """The checkers that test more than the system promises, each with the reason."""
        checkers = self._facts.get("unpromised")
        return checkers if isinstance(checkers, Mapping) else {}

    @property
    def plan_warnings(self) -> Sequence[str]:
        """The warnings that were given before the run began."""
        warnings = self._facts.get("plan_warnings")
        if not isinstance(warnings, list | tuple):
            return ()
        return [str(warning) for warning in warnings]

    @property
    def has_old_data(self) -> bool:
        """Whether a user's workload ran on a system that may hold the data of earlier runs.

        This is only a possibility, whereas `has_leftover_data` is an observation.
        """
        return bool(self._facts.get("old_data"))

    @property
    def is_emulated(self) -> bool:
        """Whether the whole run took place in an emulated machine."""
        return "machine" in self._facts

    @property
    def machine(self) -> Value:
        """The identity of the emulated machine: hashes of its image and sources, and its date."""
        return self._facts.get("machine")

    # What the run measured.

    @property
    def system_version(self) -> Value:
        """What `System.version` returned."""
        return self._facts.get("system_version")

    @property
    def system_version_text(self) -> str:
        """The version of the system as text. Default: ""."""
        return str(self._facts.get("system_version", ""))

    @property
    def ready_s(self) -> Value:
        """By node, how many seconds its daemons took to become ready."""
        return self._facts.get("ready_s")

    @property
    def overtime_s(self) -> float | None:
        """For how long the load went on after its time limit."""
        return _as_number(self._facts.get("overtime_s"))

    @property
    def reached_by_clients(self) -> Mapping[str, Value] | None:
        """By node, whether it sent any packet to the clients."""
        return self._get("reached_by_clients", dict)

    @property
    def clients_held_until_ns(self) -> Sequence[int]:
        """The end of each pause in which the clients were held."""
        ends_ns = self._get("clients_held_until_ns", list) or []
        return [end_ns for end_ns in ends_ns if isinstance(end_ns, int)]

    @property
    def log_lengths(self) -> Mapping[str, Value] | None:
        """By "node/daemon", how many lines each log had before the daemons were stopped."""
        return self._get("log_lengths", dict)

    @property
    def is_draining(self) -> bool:
        """Whether background work was still going on when the run stopped waiting."""
        return "draining" in self._facts

    @property
    def has_leftover_data(self) -> bool:
        """Whether the daemons were observed to use data from before the run."""
        return "leftover" in self._facts

    @property
    def disturbance(self) -> str | None:
        """How splitbrain itself may have harmed the daemons, beyond its faults."""
        return str(self._facts["disturbed"]) if "disturbed" in self._facts else None

    @property
    def refused_call(self) -> str | None:
        """A daemon's call that the file system for disk faults does not support."""
        return str(self._facts["refused_call"]) if "refused_call" in self._facts else None

    # How to read a history that does not come from a run.

    @property
    def is_settled(self) -> bool:
        """Whether a history file says that the system had settled at the end.

        Runs do not use this fact, because they record settling with their phases.
        """
        return self._facts.get("settled") is True

    @property
    def has_real_time(self) -> bool:
        """Whether the history records when its operations ran. Default: True."""
        return self._facts.get("realtime") is not False

    @property
    def has_only_completions(self) -> bool:
        """Whether the file has transactions as Elle prints them, without invocations."""
        return bool(self._facts.get("only_completions"))

    @property
    def final_reads_are_marked(self) -> bool:
        """Whether a read must be marked as final to count as a final read.

        If so, a history without such marks has no final reads.
        """
        return self._facts.get("final_reads") == "marked"

    @property
    def last_reads_are_final(self) -> bool:
        """Whether the read with which each process ends is a final read."""
        return self._facts.get("final_reads") is True

    @property
    def minimum_ok(self) -> int:
        """How many operations must have succeeded for a verdict. Default: 1."""
        minimum = self._get("minimum_ok", int)
        return 1 if minimum is None else minimum

    @property
    def needs_successes(self) -> bool:
        """Whether a history that tests nothing is unknown, rather than valid. Default: True."""
        return self._facts.get("minimum_ok") != 0

    def _get[T](self, name: str, expected_type: type[T]) -> T | None:
        value: object = self._facts.get(name)
        return value if isinstance(value, expected_type) else None

    def _get_field(self, name: str, field: str) -> Value:
        record = self._facts.get(name)
        return record.get(field) if isinstance(record, Mapping) else None

    def _get_strict_number(self, name: str) -> float | None:
        """Return a fact as a float. Unlike `_as_number`, do not take a boolean for 0 or 1."""
        number = _as_number(self._facts.get(name))
        if number is None or isinstance(number, bool):
            return None
        return float(number)


def read_record[T](
    facts: Mapping[str, Value], name: str, record_type: type[T], default: Value
) -> T:
    """Convert a fact that holds a record, or `default` if it is missing.

    Raises: UsageError if the fact has another form.
    """
    try:
        return msgspec.convert(facts.get(name, default), record_type, str_keys=True)
    except msgspec.ValidationError as error:
        raise UsageError(
            f"the fact {name!r} is malformed ({error}): splitbrain uses this name itself, "
            "so rename it or remove it from `facts`"
        ) from error


def _as_number(value: Value) -> float | None:
    return value if isinstance(value, int | float) else None
