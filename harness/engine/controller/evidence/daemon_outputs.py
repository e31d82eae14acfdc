"""Collects the command of each daemon, and the times at which its output grew."""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress

from splitbrain.core.cluster import Cluster, daemons_facet
from splitbrain.core.daemon_outputs import DaemonOutput, Growth
from splitbrain.core.errors import HarnessError
from splitbrain.core.system import DaemonSpec
from splitbrain.engine.controller.evidence.fetcher import PIECE_BYTES

_TIMES_SUFFIX = ".times"
"""Ends the name of the file in which `cluster/agent/output_times.py` notes the growth."""
_NOTE = re.compile(rb"^(\d{1,19}) (\d{1,19}) (\d{1,19})\n", re.MULTILINE)


def describe_daemons(
    cluster: Cluster, node: str, specs: Sequence[DaemonSpec]
) -> list[DaemonOutput]:
    """Return what there is to note about the daemons of a node."""
    return [
        DaemonOutput(
            node=node,
            daemon=spec.name,
            argv=tuple(map(str, spec.argv)),
            env={name: str(value) for name, value in spec.env.items()},
            growth=_fetch_growth(cluster, node, spec),
        )
        for spec in specs
    ]


def count_lines(output: bytes, notes: bytes) -> Iterator[Growth]:
    """Turn the sizes that a node has noted for an output into numbers of lines."""
    # Reports also break lines at characters such as a carriage return.
    counted = lines = 0
    for note in _NOTE.finditer(notes):
        size, after_ns, before_ns = map(int, note.groups())
        if not counted <= size <= len(output):  # a loss of power may have shortened the output
            return
        end = output.rfind(b"\n", counted, size) + 1
        if end > counted:
            lines += len(output[counted:end].decode(errors="replace").splitlines())
            counted = end
            yield Growth(lines, after_ns, before_ns)


def _fetch_growth(cluster: Cluster, node: str, spec: DaemonSpec) -> tuple[Growth, ...]:
    paths = [path for path in cluster.log_paths(node, spec) if path not in spec.logs]
    # The keepers that mark exits in the output also note its growth.
    if paths and daemons_facet(cluster).marks_exits:
        with suppress(HarnessError):  # the daemon was never started, or its node is gone
            host = cluster.host(node)
            notes = host.get(paths[0] + _TIMES_SUFFIX, limit_bytes=PIECE_BYTES)
            output = host.get(paths[0], limit_bytes=PIECE_BYTES)
            if len(output) < PIECE_BYTES:
                return tuple(count_lines(output, notes))
    return ()
