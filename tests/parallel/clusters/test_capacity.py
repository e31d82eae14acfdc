"""How many clusters a machine gets, and how its limits are read."""

import pytest

from splitbrain.parallel.clusters.capacity import Capacity
from splitbrain.util.machine_load import Sample, free_memory, sample

GB = 2**30


def widths(cores, each, *, memory_gb=0.1, others=lambda _: 0):
    """Return the width in each second, on a machine with 64 GB."""
    capacity, used_s, waited_s, found = Capacity([64 * GB]), 0.0, 1.0, []
    for at_s in range(300):
        wanted = capacity.width * each + others(at_s)
        used_s, waited_s = used_s + min(cores, wanted), waited_s + (wanted > cores)
        counters = {"used_s": used_s, "waited_s": waited_s, "runnable": wanted}
        now = Sample(at_s=at_s, processors=cores, cores=cores, **counters)
        capacity.measure(now, [(64 - capacity.width * memory_gb) * GB], capacity.width)
        found.append(capacity.width)
    return found


@pytest.mark.parametrize(
    ("cores", "each", "fit"), [(2, 0.4, 5), (2, 1.7, 1), (2, 0.01, 10), (32, 0.5, 64)]
)
def test_the_processors_are_soon_used_and_not_exceeded(cores, each, fit):
    assert {*widths(cores, each)[20:]} == {fit}


def test_memory_limits_the_clusters():
    assert max(widths(32, 0.1, memory_gb=10)) == 4


def test_it_backs_off_under_other_load_and_returns():
    found = widths(2, 0.4, others=lambda at_s: 6 * (50 < at_s < 200))
    assert (found[49], found[199], found[-1]) == (5, 1, 5)


def test_a_heavy_run_costs_no_cluster():
    assert {*widths(2, 0.4, others=lambda at_s: 1.5 * (50 < at_s < 90))[20:]} == {5}


V2 = {
    "a/cpu.max": "50000 100000",
    "a/b/cpu.max": "max 100000",
    "a/memory.max": 900,
    "a/memory.current": 500,
    "a/memory.stat": "inactive_file 100",
}
V1 = {
    "cpu/cpu.cfs_quota_us": 50000,
    "cpu/cpu.cfs_period_us": 100000,
    "cpu/a/cpu.cfs_quota_us": -1,
    "memory/a/memory.limit_in_bytes": 900,
    "memory/a/memory.usage_in_bytes": 700,
    "memory/a/memory.stat": "inactive_file 5\ntotal_inactive_file 200\ntotal_active_file 100",
}


@pytest.mark.parametrize(("own", "limits"), [("0::/a/b", V2), ("2:cpu:/a\n1:memory:/a", V1)])
def test_limits_of_control_groups_count(tmp_path, own, limits):
    files = {f"sys/fs/cgroup/{name}": text for name, text in limits.items()}
    files |= {"proc/self/cgroup": own, "proc/meminfo": "MemAvailable:   99 kB"}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(str(text))
    assert (sample(tmp_path).processors, free_memory(tmp_path)) == (0.5, 500)
