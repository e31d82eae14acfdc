"""Which generated cases a property gets. `RECOVERY_CASES=1000` sets their number for all."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis.internal.conjecture import providers
from hypothesis.internal.constants_ast import Constants

CASES = int(os.environ.get("RECOVERY_CASES", "0"))
TIME_LIMIT = [pytest.mark.timeout(0)] if CASES else []


def sample(count: int) -> Callable[[Callable], Callable]:
    """Give a property a sample that changes only with its own text and its strategies."""
    fixed = settings(
        max_examples=CASES or count,
        derandomize=True,
        deadline=None,
        phases=[Phase.generate],  # shrinking takes minutes, and a case has only a few fields
        suppress_health_check=[HealthCheck.too_slow, HealthCheck.filter_too_much],
    )
    return lambda test: _hide_constants()(fixed(test))


@contextmanager
def _hide_constants() -> Iterator[None]:
    """Keep Hypothesis from drawing the constants of whichever sources are imported.

    It has no setting for that, and remembers those that it has found for earlier tests.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(providers, "_get_local_constants", Constants)
        patch.setattr(providers, "CONSTANTS_CACHE", {})
        yield
