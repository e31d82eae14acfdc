"""The properties of a simulated world, drawn for each seed, so that seeds cover many worlds.

The idea is swarm testing (Groce et al., "Swarm Testing", ISSTA 2012): leaving features out in some
runs finds more bugs than having a little of each in all runs.
"""

from dataclasses import dataclass

from splitbrain.core.randomness import Keyed

US = 1_000
MS = 1_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Swarm:
    """How links, disks and hosts behave before any fault.

    loss, duplication: shares of messages that are lost or duplicated.

    Loss, duplicates and reordering only affect links that do not keep the order; on others only the
    tail applies.
    """

    latency_ns: int = 200 * US
    """Minimum latency of a message."""
    jitter_ns: int = 300 * US
    """Maximum addition to it."""
    tail: float = 0.0
    """Share of messages that take up to `tail_ns` longer."""
    tail_ns: int = 100 * MS
    loss: float = 0.0
    duplication: float = 0.0
    busy_ns: int = 100 * US
    """How long a node takes to handle a batch."""
    disk_ns: tuple[int, int] = (100 * US, 1 * MS)
    """Minimum and maximum time of a write with sync."""
    boot_ns: tuple[int, int] = (50 * MS, 250 * MS)
    """Minimum and maximum time until a started daemon runs."""
    rate_ppm: int = 0
    """Maximum drift of monotonic clocks, fast or slow."""


CALM = Swarm()
"""A world in which nothing goes wrong except by faults."""


def draw_swarm(seed: int) -> Swarm:
    """Draw a world: each property is active in about half of the seeds, to a varying degree."""
    rng = Keyed.of(seed, "swarm")

    def log_uniform(name: str, low: float, high: float) -> float:
        return rng.child(name).log_uniform(low, high)

    def sometimes(name: str, low: float, high: float) -> float:
        return log_uniform(name, low, high) if rng.child(name, "on").integer(2) else 0.0

    latency_ns = int(log_uniform("latency", 50 * US, 3 * MS))
    disk_ns = int(log_uniform("disk", 20 * US, 3 * MS))
    return Swarm(
        latency_ns=latency_ns,
        jitter_ns=int(latency_ns * log_uniform("jitter", 0.1, 4.0)),
        tail=sometimes("tail", 0.001, 0.03),
        tail_ns=int(log_uniform("tail length", 5 * MS, 400 * MS)),
        loss=sometimes("loss", 0.001, 0.05),
        duplication=sometimes("double", 0.001, 0.05),
        busy_ns=int(log_uniform("busy", 20 * US, 500 * US)),
        disk_ns=(disk_ns, int(disk_ns * log_uniform("disk jitter", 1.1, 5.0))),
        rate_ppm=int(sometimes("rate", 10, 20_000)),
    )
