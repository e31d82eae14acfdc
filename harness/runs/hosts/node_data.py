"""Copies the data directories and core dumps of the nodes into the directory of a run.

Each node runs the shell script `_PACK`, which sends a compressed tar archive and cuts it off at the
size limit. The controller unpacks as much of it as has arrived.
"""

import gzip
import io
import math
from collections.abc import Sequence
from pathlib import Path

from rich.filesize import decimal

from splitbrain.cluster.parallel import on_nodes
from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import HarnessError
from splitbrain.core.names import file_name
from splitbrain.engine.controller.hosts import Specs
from splitbrain.engine.store.unpacking import unpack
from splitbrain.util.private_folder import make_private_folder

DATA = "data"
_MB = 1 << 20
_LIMIT_S = 120.0
_LIMIT_ADVICE = "raise --keep-data for its largest files"
_UNDECLARED = (
    "no data files were kept, since it is not known where the service has them: "
    'add `data_dirs=("/PATH",)` to the DaemonSpec'
)
_EMPTY_BYTES = 20
"""The size of gzip's output for empty input, which is what a node without files sends."""
# Arguments: the limit in bytes, the run's age in minutes, "all" or "marked", and the directories.
# The script lists the data files, smallest first, so that a large one does not displace the rest.
# It then lists recent core dumps. Their paths begin with the part of the kernel's core_pattern
# before the first %, such as /var/crash/core. for /var/crash/core.%p. A relative pattern refers to
# the daemon's working directory. Only / is searched for it, since any other working directory is a
# data directory, whose files are listed already.
#
# With "marked", a core dump is taken only if it contains the environment variable that identifies
# this run's daemons. `set --` reuses "$@" to pass this extra test to `find`.
_PACK = r"""
limit=$1 age=$2 whose=$3; shift 3
for program in find ls tr xargs tar gzip head; do
    command -v $program >/dev/null || { echo "there is no program $program" >&2; exit 1; }
done
read -r pattern </proc/sys/kernel/core_pattern
cores=${pattern%%\%*}
{
    [ $# = 0 ] || find -H "$@" -type f -exec ls -1Srd {} +
    set --
    [ "$whose" = all ] ||
        set -- -exec grep -qF "SPLITBRAIN_DAEMON=$(cat /run/splitbrain/run-token)/" {} ';'
    find "/${cores#/}"* -maxdepth 0 -type f -mmin "-$age" "$@" -print
} 2>/dev/null | tr '\n' '\0' | xargs -0r tar -cf - 2>/dev/null | gzip -1 | head -c "$limit"
"""


def copy_node_data(
    cluster: Cluster, specs: Specs, run: Path, *, limit_mb: float, age_s: float
) -> Sequence[str]:
    """Copy the files of all nodes, at most `limit_mb` of each; return lines that say what is there.

    age_s: the time since the run began; older core dumps are not its own.
    """
    folder = run / DATA
    limit_bytes = int(limit_mb * _MB)
    remarks: dict[str, str] = {}
    without_paths: set[str] = set()

    def copy(node: str) -> int:
        """Copy one node's files, and return their size. Problems are noted in `remarks`."""
        paths = [path for spec in specs.get(node, ()) for path in spec.data_dirs]
        try:
            paths = [*dict.fromkeys((*paths, *cluster.data_paths(node)))]
            if not paths:
                without_paths.add(node)
            packed = _fetch_archive(cluster, node, paths, limit_bytes, age_s)
            # Keep the copies private, since few users may read the originals.
            make_private_folder(folder)
            # Decompress with GzipFile, which unlike tarfile does so in small pieces. A tiny archive
            # can expand greatly, for example if a data file consists of 64 MB of zeros.
            stream = gzip.GzipFile(fileobj=io.BytesIO(packed))
            size, is_whole = unpack(stream, folder / file_name(node), limit_bytes)
        except (HarnessError, OSError) as error:
            remarks[node] = f"the data of {node} was not kept: {error}"
            return 0

        # The limit may have cut off the compressed archive, or its unpacking. Empty output also
        # looks like an incomplete archive, but nothing is missing from it.
        if len(packed) >= limit_bytes or (not is_whole and len(packed) > _EMPTY_BYTES):
            remarks[node] = f"{node} has more than {limit_mb:g} MB of data: {_LIMIT_ADVICE}"
        return size

    total_bytes = sum(on_nodes(cluster.topology.nodes, copy).values())

    lines = []
    if total_bytes > 0:
        lines.append(f"the data of the nodes is in {folder} ({decimal(total_bytes)})")
    # An attached system was not installed by splitbrain, so the user has to say where its data is.
    no_node_has_paths = without_paths.issuperset(specs)
    if cluster.is_attached and cluster.uses_data_dirs and no_node_has_paths:
        lines.append(_UNDECLARED)
    return [*lines, *(remarks[node] for node in sorted(remarks))]


def _fetch_archive(
    cluster: Cluster, node: str, paths: Sequence[str], limit_bytes: int, age_s: float
) -> bytes:
    """Run `_PACK` on a node, and return its output."""
    age_minutes = math.ceil(age_s / 60)
    # Hosts that outlive the run may also have core dumps of other programs.
    core_dump_scope = "marked" if cluster.outlives_run else "all"
    argv = ("sh", "-c", _PACK, "pack", str(limit_bytes), str(age_minutes), core_dump_scope, *paths)
    return cluster.host(node).run(argv, timeout_s=_LIMIT_S * cluster.topology.pace).stdout
