"""How fast checkers are, how much memory they need, and how both grow, compared with Porcupine.

    python benchmarks/checkers.py [--json] [--quick] [ROW ...]

One process generates and stores each history, another one loads and judges it. Only judging is
timed, and its memory excludes the loaded history. Porcupine judges the same history in the same run
within limits of time and memory; if it reaches them, its ratio is a lower bound. Growth is the
exponent b of time ~ size**b between the smallest and the largest size.

Rows are defined in `checker_rows/`.
"""

import argparse
import json
import math
import os
import pickle
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import asdict, dataclass
from multiprocessing import get_context
from pathlib import Path

from checker_rows import data_types, linearizable, queues, sessions, transactions
from checker_rows.row import Case, Row

ROUNDS = 3
ROWS = {
    row.name: row
    for module in (linearizable, sessions, data_types, queues, transactions)
    for row in module.ROWS
}


@dataclass(frozen=True, slots=True)
class Measurement:
    """One judged history.

    porcupine_s, porcupine: Porcupine's own time and answer, None if it was not asked.
    """

    row: str
    case: Case
    operations: int
    verdict: str
    seconds: float
    """Processor time, the best of some rounds."""
    wall_s: float
    """Wall-clock time, which includes that of other programs."""
    load_s: float
    memory_mb: float
    """In addition to the history."""
    porcupine_s: float | None
    porcupine: str | None


def main() -> int:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="rows to measure; default: all")
    parser.add_argument("--json", action="store_true", help="print one object a line")
    parser.add_argument("--quick", action="store_true", help="no history above 1,000,000")
    options = parser.parse_args()
    for name in options.rows or ROWS:
        if name not in ROWS:
            print(f"unknown row {name}; the rows are {', '.join(ROWS)}", file=sys.stderr)
            return 254
        found = []
        for case in ROWS[name].cases:
            if options.quick and case.size > 1_000_000:
                continue
            with tempfile.TemporaryDirectory(prefix="splitbrain-bench-") as folder:
                path = Path(folder) / "history"
                _in_new_process(_store, name, case, path)
                measurement = _in_new_process(_judge, name, case, path)
            found.append(measurement)
            print(
                json.dumps(asdict(measurement)) if options.json else _line(measurement), flush=True
            )
        exponent = growth(found)
        if exponent is not None and not options.json:
            print(f"  {name}: time grows as the size to the power of {exponent:.2f}", flush=True)
    return 0


def growth(found: Sequence[Measurement]) -> float | None:
    """Return the exponent of growth over the cases that differ only in their size."""
    same: dict[Case, list[Measurement]] = {}
    for item in found:
        same.setdefault(item.case.of_size(0), []).append(item)
    longest = max(same.values(), key=len, default=[])
    if len(longest) < 2:
        return None
    longest.sort(key=lambda item: item.operations)
    small, large = longest[0], longest[-1]
    return math.log(large.seconds / small.seconds) / math.log(large.operations / small.operations)


def _in_new_process[T](
    function: Callable[[str, Case, Path], T], row: str, case: Case, path: Path
) -> T:
    with ProcessPoolExecutor(1, mp_context=get_context("spawn")) as pool:
        return pool.submit(function, row, case, path).result()


def _store(row: str, case: Case, path: Path) -> None:
    with path.open("wb") as file:
        pickle.dump(ROWS[row].make(case), file, protocol=pickle.HIGHEST_PROTOCOL)


def _judge(name: str, case: Case, path: Path) -> Measurement:
    row: Row = ROWS[name]
    began = time.perf_counter()
    with path.open("rb") as file:
        evidence = pickle.load(file)
    load_s = time.perf_counter() - began
    row.warm_up()
    best, wall_s, memory_mb = math.inf, math.inf, 0.0
    for number in range(ROUNDS if case.size <= 1_000_000 else 1):
        Path("/proc/self/clear_refs").write_text("5")  # resets the peak
        before_kb = _status_kb("VmRSS")
        began, worked = time.perf_counter(), time.process_time()
        verdict = row.checker.check(evidence)
        best = min(best, time.process_time() - worked)
        wall_s = min(wall_s, time.perf_counter() - began)
        if number == 0:
            memory_mb = (_status_kb("VmHWM") - before_kb) / 1024
    other = row.other(evidence) if case.compared and row.other else (None, None)
    operations, status = len(evidence.history), verdict.status.value
    return Measurement(name, case, operations, status, best, wall_s, load_s, memory_mb, *other)


def _status_kb(name: str) -> int:
    lines = Path("/proc/self/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{name}:"))


def _line(measurement: Measurement) -> str:
    case = measurement.case
    line = (
        f"{measurement.row:<22} {measurement.operations:>10,} operations  concurrency "
        f"{case.concurrency:>3}  crashed {case.crashed:>4.0%}  {measurement.verdict:<8} "
        f"{measurement.seconds * 1000:>9,.1f} ms  ({measurement.wall_s * 1000:,.1f} wall-clock)  "
        f"{measurement.memory_mb:>7,.0f} MB"
    )
    if measurement.porcupine_s is None:
        return line
    ratio = measurement.porcupine_s / measurement.seconds
    least = "" if measurement.porcupine in ("ok", "illegal") else "at least "
    return (
        f"{line}  Porcupine {measurement.porcupine} {measurement.porcupine_s:.2f} s: "
        f"{least}{ratio:,.0f} times"
    )


if __name__ == "__main__":
    os.environ.setdefault("OMP_NUM_THREADS", "1")
    sys.exit(main())
