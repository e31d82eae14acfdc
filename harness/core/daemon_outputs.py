"""What the run of a test notes about each daemon: its command, and when it wrote its output.

Only reports read this. No verdict depends on it.
"""

from collections.abc import Mapping, Sequence

import msgspec

from splitbrain.core.value import Value, convert_if_valid

DAEMON_OUTPUTS = "daemon_outputs"
"""The name of the fact."""


class Growth(msgspec.Struct, frozen=True, array_like=True):
    """Between two times of its node's wall clock, an output has grown to so many lines."""

    lines: int
    after_unix_ns: int
    before_unix_ns: int


class DaemonOutput(msgspec.Struct, frozen=True, kw_only=True):
    """One daemon, with the command that it was last given."""

    node: str
    daemon: str
    argv: tuple[str, ...]
    env: dict[str, str]
    growth: tuple[Growth, ...]


def read_daemon_outputs(facts: Mapping[str, Value]) -> Sequence[DaemonOutput]:
    """Return the daemons of a run; none if it was no test, or an older release has stored it."""
    return convert_if_valid(facts.get(DAEMON_OUTPUTS), tuple[DaemonOutput, ...]) or ()
