"""The options of a member.

*Phi* rates how suspicious a member's silence is: at phi 8, a heartbeat is this late once in 10^8
times. Such a member is probed (pinged), then suspected, and declared dead unless it refutes that.
`option` takes the name in the configuration, the default, and a parser.
"""

from __future__ import annotations

from dataclasses import dataclass

from ..canonical import Json
from ..config import NodeOptions, integer, milliseconds, names, option


def threshold(value: Json) -> float:
    """Parse a threshold of phi."""
    if type(value) not in (int, float) or not 0 < value <= 100:  # type: ignore[operator]
        raise ValueError("a number above 0, up to 100")
    return float(value)  # type: ignore[arg-type]


@dataclass(frozen=True, slots=True, kw_only=True)
class Options(NodeOptions):
    """The options of the core; system_under_test/reference/membership/README.md describes them.

    members: the nodes that this one sends to, whether or not they have joined, and itself.
    """

    seed: int = option("seed", 0, integer(-(1 << 63)))
    heartbeat_ns: int = option("heartbeat_ms", 100, milliseconds)
    phi_threshold: float = option("phi_threshold", 8.0, threshold)
    """The phi from which on a silent member is probed."""
    window: int = option("window", 100, integer(1))
    """Number of heartbeat intervals in the statistics."""
    least_deviation_ns: int = option("least_deviation_ms", 50, milliseconds)
    """See `Detector`."""
    helpers: int = option("helpers", 3, integer(0))
    """How many other nodes probe a silent member."""
    probe_ns: int = option("probe_ms", 200, milliseconds)
    """Time limit of these probes."""
    suspicion_ns: int = option("suspicion_ms", 1000, milliseconds)
    """How long a suspected member has to refute."""
    bugs: tuple[str, ...] = option("bugs", [], names)
