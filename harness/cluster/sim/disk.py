"""The disks of simulated nodes: durable data, torn writes after a crash, and disk faults.

A disk holds one file, the node's log. A `Step` is the node's reaction to some events, and may
append to the log or replace it. Its write starts with `begin`, and ends with `keep`, or with `tear`
if the node crashes first.

Random numbers come from a `Keyed`, which is immutable: `integer(n, number=k)` always returns the
same integer below n for the same k. So each independent choice passes another `number`.
"""

import fnmatch
from collections.abc import Mapping
from dataclasses import dataclass

from msgspec.structs import asdict

from splitbrain.cluster.layers import Layers
from splitbrain.cluster.sim.swarm import MS, Swarm
from splitbrain.cluster.sim.virtual_time import VirtualTime
from splitbrain.core.errors import HarnessError
from splitbrain.core.facets import DiskFault, FileCorruption
from splitbrain.core.randomness import Keyed
from splitbrain.core.simulated import Step
from splitbrain.core.value import Value

FILE = "node.log"
"""The name of the one file on a simulated disk."""
_TORN_WRITE_KEEPS = ("nothing", "part", "all")


@dataclass(slots=True, kw_only=True)
class SimDisk:
    """The log of one node."""

    rng: Keyed
    swarm: Swarm
    """How the simulated hardware behaves without faults, such as how long a write takes."""
    data: bytearray
    """What is durable."""
    syncs: int = 0
    """The number of syncs so far."""
    faults: tuple[DiskFault, ...] = ()

    @property
    def hangs(self) -> bool:
        return any(fault.hangs for fault in self.faults)

    def begin(self) -> tuple[int, str | None]:
        """Start a write with sync; return how long it takes, and the error if it will fail."""
        self.syncs += 1
        draws = Keyed(self.rng.bits(self.syncs))
        low, high = self.swarm.disk_ns
        taken_ns = low + draws.integer(max(1, high - low))
        for position, fault in enumerate(self.faults):
            if fault.full:
                return 0, "No space left on device"
            if fault.read_only:
                return 0, "Read-only file system"
            # `error` is the probability of failing. Draw number 0 was used for the duration.
            if fault.error and draws.uniform(0.0, 1.0, 1 + position) < fault.error:
                return taken_ns, "Input/output error"
            if not fault.hangs:  # a hang is handled by the node, which waits until it is healed
                taken_ns += 2 * int(fault.slow_ms * MS)  # the write and the sync
        return taken_ns, None

    def keep(self, step: Step) -> None:
        """Make the write of a step durable."""
        if step.rewrites:
            self.data[:] = step.writes
        else:
            self.data += step.writes

    def tear(self, step: Step) -> None:
        """Crash during the write of a step: keep all of it, a part, or nothing.

        A write that replaces the whole log is kept completely or not at all, as a real node renames
        the new file once it is durable.
        """
        draws = self.rng.child("torn", self.syncs)
        keeps = draws.choice(_TORN_WRITE_KEEPS)
        if keeps == "part" and step.rewrites:
            keeps = draws.choice(("nothing", "all"), number=1)

        if keeps == "all":
            self.keep(step)
        elif keeps == "part":
            kept_bytes = draws.integer(len(step.writes) + 1, number=1)
            self.data += step.writes[:kept_bytes]


class SimDisks:
    """Makes the disks of nodes fail, by layer, and corrupts their data."""

    def __init__(self, disks: Mapping[str, SimDisk], time: VirtualTime) -> None:
        self._disks = disks
        self._time = time
        self._layers: Layers[str, DiskFault] = Layers()

    def cannot_fail(self) -> str | None:
        """Return None, which means that disk faults are supported."""
        return None

    def arm(self) -> None:
        """Do nothing: simulated disks can always fail."""

    def fail(self, layer: str, faults: Mapping[str, DiskFault]) -> Value:
        proof: dict[str, Value] = {}
        for node, fault in sorted(faults.items()):
            self._layers.set(layer, {node: fault})
            self._update(node)
            proof[node] = asdict(fault)
        return proof

    def heal(self, layer: str) -> None:
        for node in self._layers.remove_all(layer):
            self._update(node)

    def corrupt(self, corruptions: Mapping[str, FileCorruption]) -> Value:
        """Corrupt the log of each node; the proof says where.

        Raises: HarnessError when no file matches, or the log is empty.
        """
        proof: dict[str, Value] = {}
        for node, corruption in sorted(corruptions.items()):
            data = self._disks[node].data
            if not fnmatch.fnmatch(FILE, corruption.files):
                raise HarnessError(f"{node} has no file {corruption.files!r}; it has {FILE}")
            if not data:
                raise HarnessError(f"the log of {node} is empty: there is nothing to corrupt")
            proof[node] = {
                "file": FILE,
                "what": corruption.what,
                "at": self._corrupt(node, data, corruption),
            }
        return proof

    def _corrupt(self, node: str, data: bytearray, corruption: FileCorruption) -> list[Value]:
        """Corrupt a log in place; return the byte offsets of the damage."""
        rng = Keyed.of(corruption.seed, "damage", node)
        if corruption.what == "bitflip":
            return _flip_bits(data, corruption.bits, rng)
        if corruption.what == "truncate":
            del data[max(0, len(data) - corruption.bytes) :]
            return [len(data)]
        if corruption.what == "copy":
            return [_copy_chunk(data, corruption.chunk_bytes, rng)]

        # The remaining kind saves some chunks now, and later restores their stale content.
        saved_chunks = _save_chunks(data, corruption.chunk_bytes, rng)
        self._time.after(int(corruption.wait_s * 1e9), self._roll_back, node, saved_chunks)
        return [offset for offset, _ in saved_chunks]

    def _roll_back(self, node: str, saved_chunks: list[tuple[int, bytes]]) -> None:
        data = self._disks[node].data
        for offset, chunk in saved_chunks:
            data[offset : offset + len(chunk)] = chunk

    def _update(self, node: str) -> None:
        self._disks[node].faults = tuple(self._layers.on(node).values())


def _flip_bits(data: bytearray, bit_count: int, rng: Keyed) -> list[Value]:
    """Flip random bits, and return the offsets of their bytes."""
    offsets: list[Value] = []
    for number in range(bit_count):
        offset, bit = divmod(rng.integer(len(data) * 8, number), 8)
        data[offset] ^= 1 << bit
        offsets.append(offset)
    return offsets


def _copy_chunk(data: bytearray, chunk_bytes: int, rng: Keyed) -> int:
    """Copy one random chunk over another, and return the offset of the overwritten one."""
    offsets = range(0, len(data), chunk_bytes)
    source = rng.choice(offsets)
    target = rng.choice(offsets, number=1)
    chunk = data[source : source + chunk_bytes]
    data[target : target + len(chunk)] = chunk
    return target


def _save_chunks(data: bytearray, chunk_bytes: int, rng: Keyed) -> list[tuple[int, bytes]]:
    """Return the offset and content of about half of the chunks, and of at least one."""
    offsets = range(0, len(data), chunk_bytes)
    chosen = [offset for number, offset in enumerate(offsets) if rng.integer(2, number)] or [0]
    return [(offset, bytes(data[offset : offset + chunk_bytes])) for offset in chosen]
