"""The log files that daemons name in `DaemonSpec.logs`, as far as this run wrote them.

Such a file may be older than the run, be emptied at each start, or be rotated. So the nodes copy
what is written to it as the run goes; `cluster/agent/log_copy.py` explains how.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import msgspec

from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import HarnessError
from splitbrain.engine.controller.hosts import Specs


class FollowedLog(msgspec.Struct, frozen=True):
    """The copy of the files that match one path or pattern."""

    has_files: bool
    """False if no file has matched."""
    parts: Sequence[tuple[str, int]]
    """The files on the node that make up the copy, in order, each with the offset at which to begin
    reading. The bytes before that are from before the run, or are in another part too."""
    lost: Sequence[str]
    """A line for each piece that is missing."""


@dataclass(slots=True)
class OwnLogs:
    """The log files that the nodes follow in one run."""

    cluster: Cluster
    _patterns: dict[str, Sequence[str]] = field(default_factory=dict)
    """By node, the paths and glob patterns that it follows, which means that it copies them."""
    _copies: dict[str, Mapping[str, Any]] = field(default_factory=dict)
    """By node and pattern, a `FollowedLog` as JSON. Each node is asked only once."""

    def begin(self, specs: Specs) -> None:
        """Tell the nodes which logs to follow, before the daemons start. Raises: HarnessError."""
        cluster = self.cluster
        for node, daemons in specs.items():
            patterns: list[str] = []
            for daemon in daemons:
                for pattern in daemon.logs:
                    # Some clusters collect only a daemon's output, and none of its files.
                    if pattern in cluster.log_paths(node, daemon) and pattern not in patterns:
                        patterns.append(pattern)

            if patterns and cluster.follow_logs is not None:
                cluster.follow_logs(node, patterns)
                self._patterns[node] = patterns

    def is_followed(self, node: str, pattern: str) -> bool:
        return pattern in self._patterns.get(node, ())

    def fetch_copy(self, node: str, pattern: str) -> FollowedLog | None:
        """Return the copy of a log at the end; None if it is not followed. Raises: HarnessError."""
        if not self.is_followed(node, pattern):
            return None
        if node not in self._copies:
            self._copies[node] = self.cluster.followed_logs(node)
        if pattern not in self._copies[node]:
            raise HarnessError(f"{node} has lost its copy of {pattern}")
        return msgspec.convert(self._copies[node][pattern], FollowedLog)
