"""How many generated cases a property gets. `RECOVERY_CASES=1000` sets the number for all."""

import os

import pytest
from hypothesis import HealthCheck, Phase, settings

CASES = int(os.environ.get("RECOVERY_CASES", "0"))
TIME_LIMIT = [pytest.mark.timeout(0)] if CASES else []


def sample(count: int) -> settings:
    """Return the settings for a sample that is the same in every run."""
    return settings(
        max_examples=CASES or count,
        derandomize=True,
        deadline=None,
        phases=[Phase.generate],  # shrinking takes minutes, and a case has only a few fields
        suppress_health_check=[HealthCheck.too_slow, HealthCheck.filter_too_much],
    )
