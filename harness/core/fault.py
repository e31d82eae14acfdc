"""Faults as data, and schedules of faults.

A `Fault` says when to start and describes its target, such as "leader". When it is due, its nemesis
chooses the nodes, its victims, which gives a `ResolvedFault`. Injecting that gives an `Injection`,
whose proof is the evidence that the fault is active.

A fault starts in one of three ways: `At` a fixed time, `After` another fault, or `When` a condition
holds. Its target is plain JSON. `Same`, `Others` and `InRole` are the parsed forms of the targets
that are objects.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Annotated, Any, Literal

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.options import options_of
from splitbrain.core.randomness import Keyed
from splitbrain.core.roles import Roles
from splitbrain.core.value import Value, same

SCHEDULE_VERSION = 1
FAULT_LIMIT = 10_000
FORMER_KINDS: Mapping[str, str] = {"damage": "corruption"}
"""Former names of fault kinds, which stored runs and schedules may have, to the current names."""
# A later run can continue from the saved state of the machine, and so branch off from this run.
BRANCH = "branch"
"""The kind of a fault that saves an emulated machine, and changes nothing in it."""

Name = Annotated[str, msgspec.Meta(min_length=1)]
Seconds = Annotated[float, msgspec.Meta(ge=0, le=1e9)]


class At(msgspec.Struct, frozen=True):
    """Start this many seconds after the main phase begins."""

    s: Seconds = msgspec.field(name="at_s")


class After(msgspec.Struct, frozen=True):
    """Start this many seconds after another fault was injected, or healed if `healed` is set."""

    fault: Name = msgspec.field(name="after")
    delay_s: Seconds = 0.0
    healed: bool = False
    """Count from the other fault's healing."""
    ready: bool | msgspec.UnsetType = msgspec.UNSET
    """With `healed`: whether to wait until the daemons that the healing has started are ready.
    False hits a system that is still starting. The default is true in a schedule that you give to a
    run. It is false in a `Plan` and in drawn faults, so that stored runs repeat as they ran."""

    def __post_init__(self) -> None:
        if self.ready is True and not self.healed:
            raise ValueError('"ready" needs "healed": true')


class Condition(msgspec.Struct, frozen=True):
    """A predicate over single records of the journal or of a node's trace, or over log lines."""

    source: Literal["journal", "trace", "log"]
    """Where to look."""
    match: Mapping[str, Value] | str
    """Required values by field; the value {"at_least": n} requires a number of n or more. For logs,
    the text that a line contains."""
    node: Name | None = None
    """Whose trace or log; None means any."""
    count: Annotated[int, msgspec.Meta(ge=1)] = 1
    """How many records must match."""

    def __post_init__(self) -> None:
        """Check that `match` has the form that its source needs. Raises: ValueError."""
        if self.source == "log":
            if not isinstance(self.match, str) or not self.match.strip():
                raise ValueError("match: for the source log, give text that a line contains")
            return
        if isinstance(self.match, str):
            message = f"match: for the source {self.source}, give an object with fields"
            raise ValueError(message)  # noqa: TRY004 - msgspec reports this kind with the field

        for name, wanted in self.match.items():
            if isinstance(wanted, dict) and "at_least" in wanted and not _is_lower_bound(wanted):
                raise ValueError(f'match: {name!r} asks for {{"at_least": NUMBER}} alone')

    def holds_for(self, record: Mapping[str, Value]) -> bool:
        """Return whether one record matches. record: for a log, its line as the field `line`."""
        if isinstance(self.match, str):
            return self.match in str(record.get("line"))
        return all(_matches(record.get(name), wanted) for name, wanted in self.match.items())


class When(msgspec.Struct, frozen=True):
    """Start when a condition holds; if it does not within `within_s`, the fault is missed.

    With `anyway`, it starts after `within_s` instead of being missed.
    """

    condition: Condition = msgspec.field(name="when")
    within_s: Seconds
    """The time limit in seconds."""
    after: Name | None = None
    """Evaluate the condition only once this other fault is active."""
    delay_s: Seconds = 0.0
    """Delay after the condition held."""
    anyway: bool = False
    """Start after `within_s` even if the condition did not hold."""
    from_s: Seconds | msgspec.UnsetType = msgspec.UNSET
    """Evaluate the condition only from this many seconds after the main phase begins."""

    @property
    def earliest_s(self) -> float:
        """The time before which the condition is not evaluated."""
        return 0.0 if self.from_s is msgspec.UNSET else self.from_s

    @property
    def ignores_past(self) -> bool:
        """Whether only those records count that come once the condition is evaluated."""
        return self.after is not None or self.earliest_s > 0


Start = At | When | After


class Fault(msgspec.Struct, frozen=True, kw_only=True):
    """One fault to inject."""

    id: Name
    """Unique in its schedule."""
    kind: Name
    """The name of the nemesis that injects it."""
    start: Start
    duration_s: Seconds | None = None
    """How long it lasts; None means until the end of the run."""
    target: Value = None
    """Which nodes, as the nemesis defines it: a name such as "one", "majority", "primaries", a list
    of nodes, a role, or a reference to another fault's victims."""
    params: Mapping[str, Value] = {}
    """Further parameters of the nemesis."""


class Same(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A target: the nodes that another fault hits."""

    fault: Name = msgspec.field(name="same")
    role: Name | None = None


class Others(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A target: the nodes that another fault does not hit; at most `size` of them, None for all."""

    fault: Name = msgspec.field(name="others")
    size: Annotated[int, msgspec.Meta(ge=1)] | None = None
    role: Name | None = None


class InRole(msgspec.Struct, frozen=True):
    """A target among the nodes of one role; without `nodes`, the fault's usual one."""

    role: Name
    # A target such as "one", which is resolved among the role's nodes; not the name of a node.
    nodes: str | None = None


def restrict_to_role(role: str | None, target: Value) -> Value:
    """Restrict a target to the nodes of a role.

    For example, the role "db" and the target "one" give {"role": "db", "nodes": "one"}. The target
    is unchanged if the role is None, or if it already lists its nodes.
    """
    if role is None or isinstance(target, list):
        return target
    if isinstance(target, dict):
        return {**target, "role": role}
    return {"role": role} if target is None else {"role": role, "nodes": target}


def split_role(target: Value) -> tuple[str | None, Value]:
    """Return the role of a target, if any, and the target among its nodes.

    This is the inverse of `restrict_to_role`: {"role": "db", "nodes": "one"} gives ("db", "one").
    Raises: UsageError for an unknown field.
    """
    if not isinstance(target, dict) or "role" not in target:
        return None, target
    if (reference := parse_fault_reference(target)) is not None:
        return reference.role, {name: item for name, item in target.items() if name != "role"}
    # `options_of` converts JSON to a struct. `owner` and `word` only appear in its error messages.
    role_target = options_of(InRole, target, owner="the target", word="field")
    return role_target.role, role_target.nodes


def parse_fault_reference(target: Value) -> Same | Others | None:
    """Parse a target that refers to another fault's victims; return None for every other target.

    Raises: UsageError if the reference names no fault or has an unknown field.
    """
    if not isinstance(target, dict) or target.keys().isdisjoint({"same", "others"}):
        return None
    if "same" in target:
        return options_of(Same, target, owner="the target", word="field")
    # `is_lax` accepts a number that is written as text, such as "size": "2".
    return options_of(Others, target, owner="the target", word="field", is_lax=True)


def rename_reference(target: Value, rename: Callable[[str], str]) -> Value:
    """Return a target with a new id for the fault that it refers to, if it refers to one."""
    reference = parse_fault_reference(target)
    if reference is None:
        return target
    assert isinstance(target, dict)
    key = "same" if isinstance(reference, Same) else "others"
    return {**target, key: rename(reference.fault)}


@dataclass(frozen=True, slots=True)
class Schedule:
    """Faults in any order; every subset of a schedule is a schedule.

    A fault whose start refers to a fault that is not in the schedule never starts and is missed.
    """

    faults: tuple[Fault, ...] = ()

    def __post_init__(self) -> None:
        seen: set[str] = set()
        for fault in self.faults:
            if fault.id in seen:
                raise UsageError(f"the schedule has two faults with the id {fault.id!r}")
            seen.add(fault.id)

    def __iter__(self) -> Iterator[Fault]:
        return iter(self.faults)

    def __len__(self) -> int:
        return len(self.faults)

    @property
    def kinds(self) -> tuple[str, ...]:
        """The kinds of fault that occur, sorted."""
        return tuple(sorted({fault.kind for fault in self.faults}))

    def to_value(self) -> Value:
        """Return the schedule as JSON."""
        return {"version": SCHEDULE_VERSION, "faults": msgspec.to_builtins(self.faults)}

    @classmethod
    def from_value(cls, value: Value) -> Schedule:
        """Read a schedule from JSON.

        Raises: UsageError naming the fault and the field that cannot be used.
        """
        versions = (SCHEDULE_VERSION, str(SCHEDULE_VERSION))
        if not isinstance(value, dict) or value.get("version") not in versions:
            message = f'a schedule is an object with "version": {SCHEDULE_VERSION} and "faults"'
            raise UsageError(message)
        faults = value.get("faults")
        if isinstance(faults, list) and len(faults) > FAULT_LIMIT:
            raise UsageError(f"a schedule has at most {FAULT_LIMIT:,} faults, not {len(faults):,}")

        # Check only the outer object here. Each fault is parsed separately, so that an error can
        # name it.
        written = options_of(
            _WrittenSchedule, value, owner="the schedule", word="field", is_lax=True
        )
        return cls(tuple(_parse_fault(item, index) for index, item in enumerate(written.faults)))


def default_to_ready(schedule: Schedule) -> Schedule:
    """Return a user's schedule in which `After.ready` defaults to true.

    A fault that starts after another is healed then also waits for the restarted daemons, unless
    the user wrote otherwise. The run stores the result, so that its repetitions wait too.
    """
    faults = []
    for fault in schedule:
        start = fault.start
        if isinstance(start, After) and start.healed and start.ready is msgspec.UNSET:
            start = msgspec.structs.replace(start, ready=True)
        faults.append(msgspec.structs.replace(fault, start=start))
    return Schedule(tuple(faults))


class _WrittenSchedule(msgspec.Struct):
    version: int
    faults: list[Any]


def _parse_fault(value: object, index: int) -> Fault:
    if not isinstance(value, dict):
        raise UsageError(f"fault {index} of the schedule is not an object")
    owner = f"fault {value.get('id', index)!r} of the schedule"
    return _update_former_kind(options_of(Fault, value, owner=owner, word="field", is_lax=True))


def _update_former_kind(fault: Fault) -> Fault:
    return msgspec.structs.replace(fault, kind=FORMER_KINDS.get(fault.kind, fault.kind))


def _is_lower_bound(wanted: Mapping[str, Value]) -> bool:
    """Return whether a required value has the form {"at_least": NUMBER}."""
    return set(wanted) == {"at_least"} and isinstance(wanted["at_least"], (int, float))


def _matches(actual: Value, wanted: Value) -> bool:
    if isinstance(wanted, dict) and _is_lower_bound(wanted):
        return isinstance(actual, (int, float)) and actual >= wanted["at_least"]
    return same(actual, wanted)


@dataclass(frozen=True, slots=True, kw_only=True)
class DrawContext:
    """The settings for which a nemesis draws its faults."""

    nodes: tuple[str, ...]
    """Names, sorted."""
    time_limit_s: float
    """Length of the main phase."""
    interval_s: float = 10.0
    """Approximate time from the start of one fault of a kind to the start of the next."""
    powers: frozenset[str] = frozenset()
    """Optional features of the test bed: "primaries" if the system can tell who leads, "clients" if
    faults can hit the packets of clients, "silence" if random kills may be silent."""
    events: tuple[Condition, ...] = ()
    """Rare events of the system, such as an election, with which faults may coincide."""
    commands: tuple[str, ...] = ()
    """The names of the system's commands of administration."""
    failover_s: float = 5.0
    """How long the system needs to work again without a failed node, on plain hardware."""
    pace: float = 1.0
    """How many times slower than plain hardware the cluster is, if that is known yet."""
    roles: Roles = field(default_factory=dict)
    """If there are roles, a nemesis draws for each of them, with its nodes as `nodes`."""
    aims: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The roles that a kind of fault is to hit, if the user has named any."""
    clients: int = 1
    """How many operations may be under way at a time."""
    can_transfer_leadership: bool = True
    """False if the system's members can only be added and removed."""
    moves_conditions: bool = True
    """Whether a fault that waits for a condition is moved to its turn."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterView:
    """What a nemesis can see when a fault's targets are resolved."""

    nodes: tuple[str, ...]
    """The nodes to choose from: all, or those of the fault's role."""
    primaries: tuple[str, ...]
    """The nodes that consider themselves leader, most recent first; empty if there is none or the
    system cannot tell."""
    rng: Keyed
    """Keyed by the seed and the fault's id."""
    victims: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The nodes hit by other faults of the schedule so far, by fault id."""
    roles: Roles = field(default_factory=dict)
    daemons: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The names of each node's daemons."""
    cluster: tuple[str, ...] = ()
    """All nodes, if `nodes` may be only some of them."""
    matched: str | None = None
    """For the target "matched", the node whose log or trace has started the fault."""

    @property
    def everyone(self) -> tuple[str, ...]:
        """All nodes, whatever their role."""
        return self.cluster or self.nodes


class ResolvedFault(msgspec.Struct, frozen=True, kw_only=True):
    """A fault with its resolved targets; written to the journal before it is injected."""

    fault: Fault
    nodes: tuple[str, ...]
    """The nodes that it hits."""
    detail: Value = None
    """Other decisions of the nemesis, as JSON."""

    def to_value(self) -> Value:
        value: Value = msgspec.to_builtins(self)
        return value

    @classmethod
    def from_value(cls, value: Value) -> ResolvedFault:
        """Read a resolved fault from JSON.

        Raises: UsageError when it is something else.
        """
        if not isinstance(value, dict):
            raise UsageError('a resolved fault is an object with "fault", "nodes" and "detail"')
        resolved = options_of(cls, value, owner="a resolved fault", word="field")
        return msgspec.structs.replace(resolved, fault=_update_former_kind(resolved.fault))


@dataclass(frozen=True, slots=True, kw_only=True)
class Injection:
    """An injected fault.

    Without a proof, or with one that holds "unproved" and a reason, it is reported as unproved.
    """

    resolved: ResolvedFault
    """The fault with its targets."""
    proof: Value = None
    """Evidence that it is active, as JSON."""
    undo: Value = None
    """What `heal` needs."""

    @property
    def layer(self) -> str:
        """The name of the fault's layer in the facets: its id."""
        return self.resolved.fault.id


NO_PROOF: Value = {"unproved": "its inject gave no proof"}


def find_unproved_reason(proof: Value) -> str | None:
    """Return why an injection is unproved, or None if everything is proved.

    A proof may hold "unproved" with the reason, for the whole fault or for one node.
    """
    if not isinstance(proof, dict):
        return None
    if "unproved" in proof:
        return str(proof["unproved"])

    for name, part in proof.items():
        reason = find_unproved_reason(part)
        if reason is not None:
            return f"{name}: {reason}"
    return None


def is_bypassed(proof: Value) -> bool:
    """Return whether a proof shows that the system escaped the fault.

    An example is packets that got around a partition. Such a proof has "bypassed": true at some
    depth, and the run cannot be valid.
    """
    if not isinstance(proof, dict):
        return False
    return proof.get("bypassed") is True or any(map(is_bypassed, proof.values()))
