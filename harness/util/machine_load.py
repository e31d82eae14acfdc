"""Measures how busy this machine is, within the limits of this process's control groups.

`sample` reads the kernel's counters, and `Load.of` turns the growth between samples into shares of
the time. Waiting and stalling come from Linux's pressure stall information (PSI). Where two files
of a control group are tried, the first is that of version 2, and the second that of version 1.
"""

import math
import os
import re
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

from splitbrain.util.linux import usable_processors

ROOT = Path("/")


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """The kernel's counters at one moment; those that it lacks are 0."""

    at_s: float
    processors: float
    """How many processors this process may use: its cores, or its quota if that is less."""
    used_s: float = 0.0
    """For how long the cores were busy, in total."""
    quota_used_s: float = 0.0
    """The processor time used by the control group whose quota limits this process."""
    cores: int = 1
    """How many processors this process could use without a quota."""
    waited_s: float = 0.0
    """For how long some process waited for a processor."""
    stalled_s: float = 0.0
    """For how long all active processes waited for memory, plus for how long the control group was
    throttled because it had used up its processor quota."""
    # The number of threads that run or wait for a processor, except the one that samples.
    runnable: float = 0.0


@dataclass(frozen=True, slots=True)
class Load:
    """The load between samples. busy, waiting, stalled: shares of the time."""

    busy: float
    waiting: float
    stalled: float
    queue: float
    """The mean number of runnable threads for each processor."""

    @classmethod
    def of(cls, samples: Sequence[Sample]) -> Load:
        first = samples[0]
        last = samples[-1]
        span_s = max(last.at_s - first.at_s, 1e-9)
        # Either the quota or the cores may be the bottleneck, so take the one that is used more.
        quota_busy_s = (last.quota_used_s - first.quota_used_s) / last.processors
        cores_busy_s = (last.used_s - first.used_s) / last.cores
        busy = max(cores_busy_s, quota_busy_s) / span_s
        return cls(
            busy=busy,
            # Without PSI, the busy share stands in for the waiting.
            waiting=(last.waited_s - first.waited_s) / span_s if last.waited_s else busy,
            stalled=(last.stalled_s - first.stalled_s) / span_s,
            queue=fmean(reading.runnable for reading in samples) / last.cores,
        )

    @property
    def is_starving(self) -> bool:
        """Whether processes get a third or less of the time that they ask for, or keep stalling."""
        # With three runnable threads for each processor, each thread runs a third of the time.
        return (self.waiting > 0.9 and self.queue >= 3) or self.stalled > 0.9


class _Quota(NamedTuple):
    """A limit on processor time, with the time that was used and that was withheld under it."""

    processors: float
    used_s: float = 0.0
    throttled_s: float = 0.0


def sample(root: Path = ROOT) -> Sample:
    """Read the counters. root: where /proc and /sys are."""
    cores = usable_processors()
    busy_s = _read_busy_s(root, cores)
    # Quotas compare by their first field, `processors`. The number of cores is a limit too.
    tightest_quota = min([_Quota(len(cores)), *_quotas(root)])
    memory_stalled_s = _number(root / "proc/pressure/memory", after="full .*total=") / 1e6
    return Sample(
        at_s=time.monotonic(),
        processors=tightest_quota.processors,
        cores=len(cores),
        used_s=busy_s,
        quota_used_s=tightest_quota.used_s,
        waited_s=_read_waited_s(root),
        stalled_s=tightest_quota.throttled_s + memory_stalled_s,
        runnable=_count_runnable_threads(root) - 1,
    )


def _read_busy_s(root: Path, cores: set[int]) -> float:
    """Return for how long these cores have been busy, in total."""
    busy_ticks = 0
    for core, row in re.findall(r"^cpu(\d+) (.*)", _text(root / "proc/stat"), re.MULTILINE):
        if int(core) in cores:
            # The columns are user, nice, system, idle, iowait, irq, softirq and steal.
            ticks = row.split()
            busy_ticks += sum(map(int, ticks[:3] + ticks[5:8]))
    return busy_ticks / os.sysconf("SC_CLK_TCK")


def _read_waited_s(root: Path) -> float:
    """Return the time spent waiting for a processor in our control group, or else the machine."""
    group_files = (group / "cpu.pressure" for group in _groups(root, "cpu"))
    file = next(filter(os.path.exists, group_files), root / "proc/pressure/cpu")
    return _number(file, after="some .*total=") / 1e6


def _count_runnable_threads(root: Path) -> int:
    # The number follows the three load averages.
    return _number(root / "proc/loadavg", after=r"\S+ \S+ \S+ ")


def free_memory(root: Path = ROOT) -> float:
    """Return how many bytes this process and its children can still get."""
    free = [_number(root / "proc/meminfo", "MemAvailable: *") * 1024.0]
    for group in _groups(root, "memory"):
        limit = _number(group / "memory.max") or _number(group / "memory.limit_in_bytes")
        used = _number(group / "memory.current") or _number(group / "memory.usage_in_bytes")
        cached = _cached_bytes(group / "memory.stat")
        # The page cache counts as used, but the kernel frees it on demand.
        free.append((limit or math.inf) - used + cached)
    return min(free)


def _cached_bytes(stat: Path) -> int:
    """Return the size of the page cache of a control group, including its subgroups.

    In version 1, only the counters with the prefix "total_" include subgroups.
    """
    names = ("active_file", "inactive_file")
    return sum(_number(stat, f"total_{name} ") or _number(stat, f"{name} ") for name in names)


def _quotas(root: Path) -> Iterator[_Quota]:
    """Yield the CPU quotas of this process's control groups."""
    for group in _groups(root, "cpu"):
        quota = _number(group / "cpu.max") or _number(group / "cpu.cfs_quota_us")
        if quota:
            period = _number(group / "cpu.max", r"\d+ ") or _number(group / "cpu.cfs_period_us")
            stat = group / "cpu.stat"
            used_s = _number(stat, "usage_usec ") / 1e6 or _number(group / "cpuacct.usage") / 1e9
            throttled_s = _number(stat, "nr_throttled ") * period / 1e6
            yield _Quota(quota / period, used_s, throttled_s)


def _groups(root: Path, controller: str) -> Sequence[Path]:
    """Return this process's control groups, of version 1 or 2, and those above them."""
    return _groups_in(_text(root / "proc/self/cgroup"), root, controller)


@cache
def _groups_in(listing: str, root: Path, controller: str) -> Sequence[Path]:
    groups: list[Path] = []
    for line in listing.splitlines():
        _, names, path = line.split(":", 2)
        # The line of version 2 names no controllers.
        if not names or controller in names.split(","):
            leaf = Path(path.lstrip("/"))
            groups += (root / "sys/fs/cgroup" / names / group for group in (leaf, *leaf.parents))
    return groups


def _number(file: Path, after: str = "") -> int:
    """Return the number that follows the pattern `after` at the start of a line; 0 if none."""
    match = re.search(rf"^{after}(\d+)", _text(file), re.MULTILINE)
    return int(match[1]) if match else 0


def _text(file: Path) -> str:
    try:
        with file.open("rb", buffering=0) as opened:
            return opened.readall().decode(errors="replace")
    except OSError:
        return ""
