"""Limits the large values of a run to what its hosts have room for.

A disk must fill up only when a fault asks for that. If the load filled it by accident, the system
would be blamed for the resulting errors.

So the free disk space and memory of each host are measured, and the *budget*, which is the total
size of the large values, is lowered to fit. A run that *fills* sets out to write its whole budget.
"""

from collections.abc import Sequence
from dataclasses import replace

from msgspec import json, structs

from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import RemoteError
from splitbrain.core.host import Host
from splitbrain.core.system import FILL_BYTES
from splitbrain.core.value_sizes.sizes import FACT as VALUE_SIZES_FACT
from splitbrain.core.value_sizes.sizes import KIB, MIB
from splitbrain.engine.controller.background import on_nodes_at_once
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.controller.hosts import Specs
from splitbrain.util.machine_load import free_memory

DISK_DIVISOR = 6
"""A run writes at most the free disk space divided by this. A store may hold a value in its log, in
a table and in the result of a merge, and the other clusters of a hunt may share the disk."""
MEMORY_DIVISOR = 12
"""The divisor for free memory, which may hold both a cache of the data and the disk itself."""
LEAST_BYTES = MIB
"""The smallest budget, which is also used if the room of a host cannot be measured."""
_USUAL_DIRS = ("/var/lib", "/tmp")
_MEASURE_COMMAND = 'grep MemAvailable: /proc/meminfo; df -Pk -- "$@"'


def fit_values_to_hosts(experiment: Experiment, specs: Specs) -> Experiment:
    """Return an experiment whose large values fit, even if all nodes share one machine.

    For example, each of 3 nodes sees 18 GB of free disk space and 12 GB of free memory. The room is
    min(18 / 6, 12 / 12) = 1 GB. Each node may store every value, so the budget is at most 1/3 GB.

    specs: the daemons of each node.
    """
    # These are the settings for the sizes of values; None if the run writes no large ones.
    values = experiment.values
    cluster = experiment.cluster
    if values is None or values.budget_bytes <= LEAST_BYTES or cluster.cluster_kind.is_simulated:
        return experiment
    # `keeps_hosts` identifies clusters of embedded hosts. Their disks are in memory, where even a
    # run that does not fill may lack room.
    may_lack_room = values.fills or cluster.cluster_kind.keeps_hosts
    if not specs or not may_lack_room:
        return experiment
    # Attached hosts run a system that the harness did not install. They are filled only if the
    # user's own plan asks for it, and we may not log in to measure them.
    if cluster.is_attached:
        return experiment

    room_per_node = _measure_least_room(cluster, specs, fills=values.fills) // len(specs)
    budget = min(values.budget_bytes, max(LEAST_BYTES, room_per_node))
    values = structs.replace(values, budget_bytes=budget)

    # The facts have a copy of the settings as plain JSON, which must show the new budget too.
    facts = {**experiment.facts, VALUE_SIZES_FACT: json.decode(json.encode(values))}
    if not values.fills:
        return replace(experiment, values=values, facts=facts)
    # In a run that fills, the budget is also the amount that the load sets out to write.
    load = replace(experiment.load, fill_bytes=budget)
    return replace(experiment, values=values, facts={**facts, FILL_BYTES: budget}, load=load)


def _measure_least_room(cluster: Cluster, specs: Specs, *, fills: bool) -> int:
    """Return how many bytes of values fit on the host with the least room."""

    def measure(node: str) -> int:
        data_dirs = [path for spec in specs[node] for path in spec.data_dirs]
        return measure_room_bytes(cluster.host(node), data_dirs)

    rooms_bytes = [*on_nodes_at_once(specs, measure).values()]
    if cluster.cluster_kind.is_local:
        # The hosts share this machine, but their /proc/meminfo ignores the limit of our cgroup.
        rooms_bytes.append(int(free_memory()) // MEMORY_DIVISOR)
    if not fills:  # such a run needs little, so ignore hosts that were not measured
        rooms_bytes = [room for room in rooms_bytes if room]
    return min(rooms_bytes, default=0)


def measure_room_bytes(host: Host, data_dirs: Sequence[str]) -> int:
    """Return how many bytes of values a host has room for; 0 if that cannot be measured."""
    try:
        answer = host.run(
            ["sh", "-c", _MEASURE_COMMAND, "sh", *(data_dirs or _USUAL_DIRS)], check=False
        )
        # The output is "MemAvailable: N kB", the heading of df, and a line for each directory,
        # whose fourth column is the free space.
        memory, _heading, *disks = (line.split() for line in answer.stdout.splitlines())
        disk_kib = min(int(columns[3]) for columns in disks)
        return KIB * min(disk_kib // DISK_DIVISOR, int(memory[1]) // MEMORY_DIVISOR)
    except RemoteError, ValueError, IndexError:
        return 0
