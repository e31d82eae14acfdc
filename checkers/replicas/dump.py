"""The dumps of all replicas, in the format of system_under_test/reference/store/README.md.

The checkers of this package share these terms:

- *level*: the consistency level at which a key was written. Each level has its own keys.
- *cell*: what one replica holds of one key. It has one version, or several concurrent ones.
- *dot*: the unique identifier of a write.
- *context*: the writes that a writer had seen, and that its write replaces.
- *tombstone*: a version that marks its key as deleted.
- *hint*: a write that a node keeps for a replica that was unreachable.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Annotated, Any, Literal

import msgspec

from splitbrain.core.encoded_dumps import EncodedDumps
from splitbrain.core.value import Value, canonical

Natural = Annotated[int, msgspec.Meta(ge=0)]

Dot = tuple[str, Natural]
"""The identifier of a write: the node that created it (the *actor*), and that node's counter."""

Level = Literal["strong", "eventual", "causal"]
"""The levels that have cells. A fourth level, `sequential`, keeps a replicated log instead."""

KeyAtLevel = tuple[str, str]
"""A level and the canonical text of a key."""


class Seen(msgspec.Struct, frozen=True):
    """A set of writes: a vector clock, plus single dots that the clock does not cover."""

    clock: dict[str, Natural]
    dots: frozenset[Dot] = frozenset()

    def covers(self, dot: Dot) -> bool:
        actor, number = dot
        return self.clock.get(actor, 0) >= number or dot in self.dots

    def has_same_writes(self, other: Seen) -> bool:
        """Return whether two sets are equal, however they are represented."""
        names = set(self.clock) | set(other.clock)
        equal = all(self.clock.get(name, 0) == other.clock.get(name, 0) for name in names)
        return equal and self._find_extra_dots() == other._find_extra_dots()

    def _find_extra_dots(self) -> frozenset[Dot]:
        return frozenset(
            (actor, number) for actor, number in self.dots if self.clock.get(actor, 0) < number
        )


class Version(msgspec.Struct, frozen=True):
    """One write, as a replica holds it."""

    dot: Dot
    stamp: int
    """The timestamp of the write."""
    context: Seen
    value: Any
    deleted: bool

    @property
    def rank(self) -> tuple[int, str, int]:
        """The sort key by which a cell that keeps a single version chooses it."""
        return (self.stamp, *self.dot)


class Cell(msgspec.Struct):
    """What one replica holds of one key."""

    level: str
    key: Any
    conflict: str | None
    """How concurrent writes are resolved at the level `eventual`; None at other levels. With
    "siblings" and "merge" all of them are kept, and with "lww" the last write wins."""
    replicas: tuple[str, ...]
    """The nodes that should hold the key, as this node computes them."""
    seen: Seen
    """The writes that the cell holds, and those that they replaced."""
    versions: tuple[Version, ...]
    node: str = ""
    """The replica."""

    @property
    def name(self) -> KeyAtLevel:
        """The level and key, which identify a cell in the cluster."""
        return self.level, canonical(self.key)

    @property
    def keeps_one_version(self) -> bool:
        """Whether such a cell keeps only the version of the highest rank."""
        return self.conflict not in ("siblings", "merge")


class _SequentialState(msgspec.Struct):
    """A node's progress in the replicated log of the level `sequential`."""

    applied: int
    store: Any = msgspec.UNSET
    """The keys and values after the applied entries, if the dump includes them."""


class _CausalState(msgspec.Struct):
    applied: dict[str, Any]


class _Dump[C](msgspec.Struct):
    """`C` is the type of its cells: `Cell`, or `msgspec.Raw` for JSON that is not decoded yet."""

    cells: list[C]
    hints: list[dict[str, Any]]
    members: tuple[str, ...]
    ring: Any = None
    sequential: _SequentialState | None = None
    causal: _CausalState | None = None


_decode_cell = msgspec.json.Decoder(Cell).decode


def _load_cell(node: str, cell: Cell | msgspec.Raw) -> Cell:
    """Decode a cell if necessary, and note in it which node holds it."""
    decoded = cell if isinstance(cell, Cell) else _decode_cell(cell)
    decoded.node = node
    return decoded


class _Cells(Mapping[KeyAtLevel, Mapping[str, Cell]]):
    """The cells of all replicas, by level and key, and then by node.

    Long dumps arrive as `EncodedDumps`. Their cells are kept as JSON, and decoded on every access.
    """

    def __init__(self) -> None:
        self._held: dict[KeyAtLevel, dict[str, Cell | msgspec.Raw]] = {}

    def add(self, node: str, cells: Sequence[Cell | msgspec.Raw]) -> None:
        """Add the cells of a node.

        Raises: ValidationError if a cell is malformed or occurs twice. Nothing is added then.
        """
        by_name = {_load_cell(node, cell).name: cell for cell in cells}
        if len(by_name) < len(cells):
            raise msgspec.ValidationError("duplicate key")
        for name, cell in by_name.items():
            self._held.setdefault(name, {})[node] = cell

    def __getitem__(self, name: KeyAtLevel) -> Mapping[str, Cell]:
        return {node: _load_cell(node, cell) for node, cell in self._held[name].items()}

    def __iter__(self) -> Iterator[KeyAtLevel]:
        return iter(self._held)

    def __len__(self) -> int:
        return len(self._held)


@dataclass(frozen=True, slots=True)
class Dumps:
    """What the replicas hold at the end.

    rings, members: each node's view of the hash ring and of the cluster's members.
    """

    cells: Mapping[KeyAtLevel, Mapping[str, Cell]]
    """By level and key, then by node."""
    hints: dict[str, list[dict[str, Any]]] = field(default_factory=dict)
    """The undelivered hints, by the node that holds them."""
    rings: dict[str, Mapping[str, Any]] = field(default_factory=dict)
    applied: dict[str, dict[str, Value]] = field(default_factory=dict)
    """Which writes of a level each node applied, by level and node."""
    stores: dict[str, Value] = field(default_factory=dict)
    """For each node whose dump includes them, its keys and values at the level `sequential`."""
    members: dict[str, tuple[str, ...]] = field(default_factory=dict)
    missing: list[str] = field(default_factory=list)
    """An error message for each dump that is absent or malformed."""

    @classmethod
    def parse(cls, dumps: Mapping[str, Value], nodes: Iterable[str] = ()) -> Dumps:
        """Read the dumps by node. nodes: nodes known from elsewhere, which must have a dump too."""
        cells = _Cells()
        parsed = cls(cells)
        for node in sorted(dumps):
            try:
                dump = _parse_dump(dumps, node)
                if dump is None:
                    parsed.missing.append(f"{node} left no dump")
                    continue
                cells.add(node, dump.cells)
                parsed._add(node, dump)
            except msgspec.ValidationError as error:
                parsed.missing.append(f"the dump of {node}: {error}")

        # Every node that is mentioned anywhere should have left a dump.
        expected = {name for names in parsed.members.values() for name in names} | set(nodes)
        parsed.missing.extend(f"{node} left no dump" for node in sorted(expected - set(dumps)))
        if not expected and not dumps:
            parsed.missing.append("no node left a dump")
        return parsed

    def _add(self, node: str, dump: _Dump[Any]) -> None:
        self.members[node] = dump.members
        self.hints[node] = dump.hints
        if isinstance(dump.ring, dict):
            self.rings[node] = dump.ring
        for level, state in (("sequential", dump.sequential), ("causal", dump.causal)):
            if state is not None:
                self.applied.setdefault(level, {})[node] = state.applied
        if dump.sequential is not None and dump.sequential.store is not msgspec.UNSET:
            self.stores[node] = dump.sequential.store

    def all_cells(self) -> Iterator[Cell]:
        return (cell for by_node in self.cells.values() for cell in by_node.values())

    def keeps_one_version(self, name: KeyAtLevel) -> bool | None:
        """Return whether the cells of a key keep a single version, None if there are no cells."""
        cells = self.cells.get(name)
        return all(cell.keeps_one_version for cell in cells.values()) if cells else None

    def is_being_dropped(self, name: KeyAtLevel) -> bool:
        """Return whether only tombstones of a key are left, which are about to be dropped.

        Some replicas may then have no cell for the key: they have either dropped their tombstone
        already, or never received it and no longer accept it. The level `causal` never drops
        tombstones.
        """
        cells = self.cells.get(name, {}).values()
        level, _ = name
        if level == "causal" or not cells:
            return False
        return all(
            cell.versions and all(version.deleted for version in cell.versions) for cell in cells
        )

    def find_replicas(self, name: KeyAtLevel) -> tuple[str, ...]:
        """Return the nodes that should hold a key; () if no node has a cell for it.

        Each cell lists these nodes. If the cells disagree, the most frequent list wins.
        """
        lists = [cell.replicas for cell in self.cells.get(name, {}).values()]
        return max(sorted(set(lists)), key=lists.count, default=())


def _parse_dump(dumps: Mapping[str, Value], node: str) -> _Dump[Cell] | _Dump[msgspec.Raw] | None:
    """Read the dump of a node; None if it left none. Raises: ValidationError."""
    if isinstance(dumps, EncodedDumps):
        dump: _Dump[msgspec.Raw] | None
        dump = msgspec.json.decode(dumps.encoded[node], type=_Dump[msgspec.Raw] | None)
        return dump
    return msgspec.convert(dumps[node], _Dump[Cell]) if isinstance(dumps[node], dict) else None


def format_dot(dot: Dot) -> str:
    """Return the identifier of a write as a string."""
    actor, number = dot
    return f"{actor}:{number}"
