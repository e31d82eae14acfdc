"""The generators of simulated runs. To add one, add a line to `GENERATORS`.

A generator returns the definition of a run for each number, and always the same one, so a case
keeps its name however many are asked for. A definition has a method `run()` or `plan()`. It must
be picklable, and its `repr` must show all of it, as that of a dataclass does.
"""

# mypy: disable-error-code="import-not-found"
# The modules of the tests have no types.

import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import cache
from typing import Any

# `StoreRun` names these by text. Importing them makes their files part of the cases' definition.
import analysis.recovery.exempt_stores
import analysis.recovery.order_store  # noqa: F401
from analysis.recovery.cases import BRIEF, BRIEF_S, LASTING, cases
from analysis.recovery.partial_cases import limited_cases, partial_cases, stale_cases
from analysis.recovery.test_generated_backlogs import BACKLOGS
from analysis.recovery.test_generated_divergence import DIVERGENCES
from analysis.recovery.test_generated_failovers import failovers
from hypothesis import HealthCheck, Phase, given, seed, settings
from hypothesis import strategies as st
from hypothesis.internal.conjecture import providers

from compare_verdicts.runs import BugRun, ReferenceRun
from compare_verdicts.store_runs import EXEMPT_STORES, ORDER_STORES
from splitbrain import catalog
from splitbrain.gate.task_lists import correct
from splitbrain.search.hunt.supported_workloads import is_simulated

type Generator = Callable[[int], object]

# Hypothesis would draw constants from our sources, so that any edit could change the cases.
providers.is_local_module_file = lambda _path: False  # type: ignore[attr-defined,assignment]


def draw_from(strategy: st.SearchStrategy[object]) -> Generator:
    """Return a generator that draws from a strategy, with the number as its seed."""

    def draw(number: int) -> object:
        examples = []

        @seed(number)
        @settings(
            max_examples=2,  # the first one is always the simplest
            phases=[Phase.generate],
            database=None,
            deadline=None,
            suppress_health_check=list(HealthCheck),
        )
        @given(strategy)
        def collect(example: object) -> None:
            examples.append(example)

        collect()
        return examples[-1]

    return draw


def cycle_through(list_definitions: Callable[[], Sequence[Any]]) -> Generator:
    """Return a generator that takes each definition with the seed 0, then with 1, and so on."""

    @cache
    def shuffle() -> Sequence[Any]:
        """Return them in a fixed order in which the first few are a fair sample."""
        return sorted(list_definitions(), key=lambda run: zlib.crc32(repr(run).encode()))

    def take(number: int) -> object:
        lap, position = divmod(number, len(shuffle()))
        return replace(shuffle()[position], seed=lap)

    return take


def _list_bug_runs(*, is_planted: bool) -> list[BugRun]:
    return [BugRun(bug.name, is_planted) for bug in catalog.bugs() if is_simulated(bug.system)]


def _list_reference_runs() -> list[ReferenceRun]:
    plans = (task.plan for task in correct(seeds=1) if task.plan.workload)
    return [ReferenceRun(plan.system, plan.workload, plan.nemeses) for plan in plans]


GENERATORS: Mapping[str, Generator] = {
    "lasting-defects": draw_from(LASTING),
    "brief-defects": draw_from(BRIEF),
    "no-defects": draw_from(cases(st.just(0.0))),
    "partial-defects": draw_from(partial_cases(st.none())),
    "brief-partial-defects": draw_from(partial_cases(st.sampled_from(BRIEF_S))),
    "limits": draw_from(limited_cases()),
    "stale-connections": draw_from(stale_cases()),
    "missing-failovers": draw_from(failovers(st.none())),
    "quick-failovers": draw_from(failovers(st.sampled_from(BRIEF_S))),
    "backlogs": draw_from(BACKLOGS),
    "divergence": draw_from(DIVERGENCES),
    "exempt-stores": cycle_through(lambda: EXEMPT_STORES),
    "order-stores": cycle_through(lambda: ORDER_STORES),
    "planted-bugs": cycle_through(lambda: _list_bug_runs(is_planted=True)),
    "mended-bugs": cycle_through(lambda: _list_bug_runs(is_planted=False)),
    "reference-systems": cycle_through(_list_reference_runs),
}
