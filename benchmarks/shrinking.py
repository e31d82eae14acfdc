"""How far `splitbrain shrink` minimises failures, compared with delta debugging and Hypothesis.

    python benchmarks/shrinking.py [--json] [--limit SECONDS] [BUG ...]

All start with the same failing run of a planted bug, with faults at their recorded times and
individual operations, and use the same simulator and the checker that found the bug. Plain delta
debugging removes nodes, faults and operations. Hypothesis's shrinker has lists of faults and
operations, and numbers for nodes, time and seed. `seconds` is processor time, which is limited;
`is_finished` says whether the method ended within the limit.
"""

import argparse
import contextlib
import json
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from random import Random

from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture.data import ConjectureData
from hypothesis.internal.conjecture.engine import ConjectureRunner
from hypothesis.internal.escalation import InterestingOrigin

from splitbrain import catalog
from splitbrain.core.fault import Schedule
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Failure
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.formats.checking.check import show_path
from splitbrain.runs.execute import execute
from splitbrain.shrinking.oracle import SimulatedOracle
from splitbrain.shrinking.shrinker import LEAST_NODES, of_nodes
from splitbrain.shrinking.stored_run import at_their_times, shrink
from splitbrain.util.delta_debugging import reduced

Fails = Callable[[Plan], bool]
Shrunk = Callable[[Plan, Fails], None]

BUGS = (
    "stale-read", "forgotten-vote", "lone-commit", "duplicate-request", "wall-clock",
    "dropped-hint",
)  # fmt: skip
LIMIT_S = 60.0
RUN_LIMIT = 10_000
OTHER_SEEDS = 20
_FAILS = InterestingOrigin.from_exception(AssertionError())


class TimeIsUp(BaseException):
    """Ends a search; not an `Exception`, which Hypothesis would take for a failing case."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """The result of one method for one failure. Pairs are numbers before and after."""

    bug: str
    method: str
    faults: tuple[int, int]
    operations: tuple[int, int]
    nodes: tuple[int, int]
    runs: int
    seconds: float
    is_finished: bool


def ours(path: Path, store: Path, limit_s: float) -> Row:
    """Shrink as the command does, including the final run with all checkers."""
    began_s = time.process_time()
    found = shrink(
        path, store=store, monitor=NullMonitor(), time_limit_s=limit_s, now=time.process_time
    )
    plan = found.result.plan
    assert plan is not None
    return Row(
        bug=str(plan.bug),
        method="shrink",
        faults=found.faults,
        operations=found.operations,
        nodes=found.nodes,
        runs=found.runs,
        seconds=time.process_time() - began_s,
        is_finished=found.is_minimal,
    )


def by(method: str, shrunk: Shrunk, path: Path, limit_s: float) -> Row:
    """Shrink a run by a general algorithm."""
    began_s = time.process_time()
    stored = show_path(path)
    plan = stored.plan
    assert plan is not None
    assert plan.bug is not None
    bug = catalog.bug(plan.bug)
    whole = at_their_times(plan, stored)
    oracle = SimulatedOracle(
        Failure(checker=bug.checker, anomaly=bug.anomaly),
        lambda: time.process_time() - began_s < limit_s,
        RUN_LIMIT,
    )
    least = whole

    def fails(smaller: Plan) -> bool:
        nonlocal least
        if not oracle.may_go_on():
            raise TimeIsUp
        if oracle.fails(smaller) is None:
            return False
        least = smaller
        return True

    with contextlib.suppress(TimeIsUp):
        shrunk(whole, fails)
    return Row(
        bug=plan.bug,
        method=method,
        faults=(len(whole.schedule or ()), len(least.schedule or ())),
        operations=(len(whole.operations or ()), len(least.operations or ())),
        nodes=(whole.node_count, least.node_count),
        runs=oracle.runs,
        seconds=time.process_time() - began_s,
        is_finished=oracle.may_go_on(),
    )


def by_delta_debugging(whole: Plan, fails: Fails) -> None:
    """Remove nodes, faults and operations, in that order, until none can be removed."""
    least = whole
    for count in range(LEAST_NODES, whole.node_count):
        if fails(of_nodes(whole, count)):
            least = of_nodes(whole, count)
            break

    def reduce[T](items: tuple[T, ...], with_items: Callable[[Plan, tuple[T, ...]], Plan]) -> None:
        def without(kept: tuple[T, ...], removed: range) -> tuple[T, ...] | None:
            nonlocal least
            rest = tuple(item for index, item in enumerate(kept) if index not in removed)
            smaller = with_items(least, rest)
            if not fails(smaller):
                return None
            least = smaller
            return rest

        reduced(items, without, lambda: True)

    reduce(tuple(least.schedule or ()), lambda plan, rest: replace(plan, schedule=Schedule(rest)))
    reduce(least.operations or (), lambda plan, rest: replace(plan, operations=rest))


def by_hypothesis(whole: Plan, fails: Fails) -> None:
    """Shrink with the internal engine of `given`, which can start with a known case."""
    faults, operations = tuple(whole.schedule or ()), whole.operations or ()
    tenths = round(whole.time_limit_s * 10)

    def decide(data: ConjectureData) -> None:
        node_count = data.draw_integer(LEAST_NODES, whole.node_count)
        limit = data.draw_integer(1, tenths)
        seed = data.draw_integer(0, OTHER_SEEDS)
        kept, performed = _some(data, faults), _some(data, operations)
        smaller = replace(
            of_nodes(replace(whole, operations=tuple(performed)), node_count),
            time_limit_s=limit / 10,
            seed=whole.seed + seed,
            schedule=Schedule(tuple(kept)),
        )
        if fails(smaller):
            data.mark_interesting(_FAILS)

    runner = ConjectureRunner(
        decide,
        settings=settings(database=None, suppress_health_check=list(HealthCheck)),
        random=Random(0),
        ignore_limits=True,
    )
    runner.cached_test_function((whole.node_count, tenths, 0, *_all(faults), *_all(operations)))
    runner.shrink_interesting_test_cases()


def _some[T](data: ConjectureData, items: Sequence[T]) -> list[T]:
    """Draw some of the items in the way of Hypothesis's lists, which it shrinks well."""
    chosen = set()
    while True:
        data.start_span(1)
        more = bool(items) and data.draw_boolean()
        if more:
            chosen.add(data.draw_integer(0, len(items) - 1))
        data.stop_span()
        if not more:
            return [item for index, item in enumerate(items) if index in chosen]


def _all(items: Sequence[object]) -> list[bool | int]:
    """Return the choices that draw all items."""
    each: list[bool | int] = [part for index in range(len(items)) for part in (True, index)]
    return [*each, False] if items else []


def compare(bugs: Sequence[str], limit_s: float) -> list[Row]:
    """Shrink a failure of each bug with each method."""
    rows = []
    with tempfile.TemporaryDirectory() as folder:
        store = Path(folder)
        for name in bugs:
            plan = catalog.plan_of_bug(catalog.bug(name), seed=0, cluster="sim")
            path = execute(plan, store=store, monitor=NullMonitor()).path
            rows += [
                ours(path, store, limit_s),
                by("delta debugging", by_delta_debugging, path, limit_s),
                by("Hypothesis", by_hypothesis, path, limit_s),
            ]
    return rows


def main() -> None:
    """Print a line for each failure and method."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("bugs", nargs="*", metavar="BUG", default=BUGS)
    parser.add_argument("--limit", type=float, default=LIMIT_S, metavar="SECONDS")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    for row in compare(options.bugs, options.limit):
        if options.json:
            print(json.dumps(asdict(row)))
            continue
        print(
            f"{row.bug:18} {row.method:16} faults {row.faults[0]} to {row.faults[1]}, operations "
            f"{row.operations[0]:,} to {row.operations[1]:,}, nodes {row.nodes[0]} to "
            f"{row.nodes[1]}; {row.runs:,} runs, {row.seconds:.1f} s"
            f"{'' if row.is_finished else ', time ran out'}"
        )


if __name__ == "__main__":
    main()
