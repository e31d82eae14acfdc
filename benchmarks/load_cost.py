"""Measures what texts cost the harness, beside a load that writes only integers.

    python benchmarks/load_cost.py [--pairs N] [--rate HZ] [SYSTEM:WORKLOAD ...]

The runs of both loads go side by side, since the speed of a shared machine changes by
more than they differ. Each has its own process and embedded host. Only the load counts, without the
start and the checkers, which would hide the difference.
"""

import argparse
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, ClassVar

import msgspec

from splitbrain import Ok
from splitbrain.core.generator import Context, Event, Generator, Invocation
from splitbrain.core.workload import Load
from splitbrain.generators.base import DONE, Step
from splitbrain.workloads.keyed import WORKER_RATE_HZ
from splitbrain.workloads.list_append import ListAppend
from splitbrain.workloads.register import Register

WARM_UP, OPERATIONS = 200, 10_000
LIMIT_S = 30
"""A longer limit would make large values rarer than by default."""
CLIENTS = 10
FIGURES = "LOAD_COST_FIGURES"
"""The environment variable that names the file for the figures of a run."""
SYSTEMS = {"dictionary": f"{__file__}:Dictionary", "redis": "redis"}
WORKLOADS = {"register": f"{__file__}:TimedRegister", "list-append": f"{__file__}:TimedListAppend"}


class DictionaryClient:
    """Does nothing but keep what it gets, so that reads return texts to verify."""

    def __init__(self, values: dict[object, Any]) -> None:
        self._values = values

    def open(self, node: str, session: int) -> None:
        """There is no connection."""

    def close(self) -> None:
        """There is no connection."""

    def invoke(self, f: str, key: object, argument: Any, timeout_s: float) -> Ok:  # noqa: ANN401
        if f == "txn":
            return Ok([self._of_list(*step) for step in argument])
        if f == "read":
            return Ok(self._values.get(key))
        if f == "cas":
            expected, argument = argument
            if self._values.get(key) != expected:
                return Ok(applied=False)
        self._values[key] = argument
        return Ok()

    def _of_list(self, f: str, key: int, element: object) -> list[Any]:
        elements = self._values.setdefault(key, [])
        if f == "r":
            return [f, key, [*elements]]
        elements.append(element)
        return [f, key, element]


class Dictionary:
    """A system in the memory of the harness."""

    name = "dictionary"
    facts: ClassVar[dict[str, Any]] = {}
    functions = frozenset({"read", "write", "cas", "txn"})
    max_value_bytes = 1_000_000

    def install(self, host: object, topology: object) -> None:
        """There is no server."""

    def daemons(self, node: str, topology: object) -> list[Any]:
        return []

    def client(self, vocabulary: object, topology: object) -> Callable[[], DictionaryClient]:
        values: dict[object, Any] = {}
        return lambda: DictionaryClient(values)


class Timed(msgspec.Struct, frozen=True):
    """Ends a generator after `OPERATIONS`, and writes down what they have cost this process."""

    inner: Generator
    count: int = -WARM_UP
    began_s: float = 0.0

    def step(self, context: Context) -> Step:
        if self.count == OPERATIONS:
            each_us = (time.process_time() - self.began_s) / OPERATIONS * 1e6
            peak_mb = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
            Path(os.environ[FIGURES]).write_text(f"{each_us} {peak_mb}")
            return None, DONE
        step, inner = self.inner.step(context)
        began_s = self.began_s if self.count else time.process_time()
        return step, Timed(inner, self.count + (type(step) is Invocation), began_s)

    def update(self, context: Context, event: Event) -> Generator:
        inner = self.inner.update(context, event)
        return self if inner is self.inner else Timed(inner, self.count, self.began_s)


class OnlyLoad:
    """Times the load of a workload, and leaves out its final reads and checkers."""

    def main(self, load: Load) -> Generator:
        return Timed(super().main(load))

    def final(self, load: Load, keys: object) -> None:
        return None

    def judges(self, parameters: object) -> list[Any]:
        return []


class TimedRegister(OnlyLoad, Register):
    """The load of `register`."""

    opaque_values = Register.opaque_values


class TimedListAppend(OnlyLoad, ListAppend):
    """The load of `list-append`."""

    opaque_values = ListAppend.opaque_values


def measure(case: str, rate_hz: float, seed: int, options: Sequence[str]) -> Sequence[float]:
    """Make a run, and return the microseconds for an operation and the peak memory in MB."""
    system, workload = case.split(":")
    with tempfile.TemporaryDirectory() as folder:
        figures = Path(folder, "figures")
        command = (
            *(sys.executable, "-m", "splitbrain", "run", "--store", f"{folder}/store"),
            *("--system", SYSTEMS[system], "--workload", WORKLOADS[workload], "--nemesis", "none"),
            *("--cluster", "embedded", "--nodes", "1", "--concurrency", str(CLIENTS)),
            *("--rate", str(rate_hz), *options),
            *("--time-limit", str(LIMIT_S), "--seed", str(seed)),
        )
        environment = os.environ | {FIGURES: str(figures)}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        if not figures.exists():
            sys.exit(f"{done.stdout}{done.stderr}the run ended before {OPERATIONS:,} operations")
        return [float(word) for word in figures.read_text().split()]


def compare(case: str, rate_hz: float, pairs: int) -> None:
    """Print the row of a case, with the share of time that the default load adds."""
    loads = (("--integer-values",), ())
    with ThreadPoolExecutor() as threads:
        runs = [
            [*threads.map(partial(measure, case, rate_hz, seed), loads)]
            for seed in range(1, pairs + 1)
        ]
    by_load = zip(*runs, strict=True)
    (old_us, old_mb), (new_us, new_mb) = (zip(*own, strict=True) for own in by_load)
    added = [new / old - 1 for old, new in zip(old_us, new_us, strict=True)]
    print(
        f"| `{case}` | {median(old_us):.0f} µs, {max(old_mb):.0f} MB "
        f"| {median(new_us):.0f} µs, {max(new_mb):.0f} MB "
        f"| {100 * median(added):.0f} % | {100 * min(added):.0f} to {100 * max(added):.0f} % |",
        flush=True,
    )


def main() -> None:
    """Print a row for each case."""
    cases = [f"{system}:{workload}" for system in SYSTEMS for workload in WORKLOADS]
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--pairs", type=int, default=5)
    usual_hz = CLIENTS * WORKER_RATE_HZ
    parser.add_argument("--rate", type=float, default=usual_hz, help="[that of a default run]")
    parser.add_argument("cases", nargs="*", default=cases, help=", ".join(cases))
    options = parser.parse_intermixed_args()
    if options.pairs < 1 or not {*options.cases} <= {*cases}:
        parser.error(f"give at least one pair, and cases of {', '.join(cases)}")
    print("| case | integers | default | more time | in single pairs |\n|---|---|---|---|---|")
    for case in options.cases:
        compare(case, options.rate, options.pairs)


if __name__ == "__main__":
    main()
