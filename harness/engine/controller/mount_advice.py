"""Suggests `--mount` if a daemon has failed to start for lack of a file of this machine.

Nodes do not see all files of the controller's machine, so a daemon may end with an error such as
"n1: cannot open /opt/db/db.conf" although the user can see that file. Each path in the error is
therefore looked up in both places.
"""

import re
from contextlib import suppress
from pathlib import Path

from splitbrain.core.cluster import Cluster, can_mount
from splitbrain.core.errors import DaemonStartError, HarnessError
from splitbrain.core.host import Host

_PATH = re.compile(r"(?<![\w/])(?:/[\w.+-]*\w){2,}")
"""Matches an absolute path with at least two components, such as /opt/db."""


def advise_mount(cluster: Cluster, error: DaemonStartError) -> str | None:
    """Return the advice to mount a path; None if that would not help, or the error has advice."""
    message = str(error)
    if error.advice is not None or not can_mount(cluster) or "--mount" in message:
        return None
    node = message.partition(":")[0]  # as in "n1: ..."
    if node not in cluster.topology.nodes:
        return None

    for path in _PATH.findall(message):
        with suppress(HarnessError, OSError):
            missing = _find_path_to_mount(cluster.host(node), path)
            if missing is not None:
                return f"{missing} is on this machine, but not on the nodes: add --mount {missing}"
    return None


def _find_path_to_mount(host: Host, path: str) -> str | None:
    """Return what to mount so that a host has a path; None unless only this machine has it."""
    if not Path(path).exists():
        return None
    is_missing_on_host = host.run(("test", "-e", path), check=False).exit_status == 1
    if not is_missing_on_host:
        return None

    # If the host has a link at this path, it lacks only the link's target.
    is_link_on_host = host.run(("test", "-L", path), check=False).exit_status == 0
    return str(Path(path).resolve()) if is_link_on_host else path
