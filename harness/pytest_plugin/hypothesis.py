"""Settings and a state machine for tests in which Hypothesis draws the steps.

Only this module needs Hypothesis to be installed.
"""

import sys
from typing import TYPE_CHECKING

from hypothesis import HealthCheck, Phase, settings
from hypothesis.stateful import RuleBasedStateMachine

if TYPE_CHECKING:
    from splitbrain.pytest_plugin.steps.block import Block

__all__ = ["SETTINGS", "ClusterMachine"]
__tracebackhide__ = True

SETTINGS = settings(
    # Each example starts a cluster, so examples are slow, and there are few.
    deadline=None,
    max_examples=25,
    stateful_step_count=20,
    # The phase `explain` would repeat a failure hundreds of times.
    phases=[phase for phase in Phase if phase is not Phase.explain],
    # Examples share the fixture, but no cluster.
    suppress_health_check=[
        HealthCheck.function_scoped_fixture,
        HealthCheck.differing_executors,
        HealthCheck.too_slow,
    ],
)
"""Hypothesis's settings for a test that starts a cluster in each example."""


class ClusterMachine(RuleBasedStateMachine):
    """A state machine whose rules take steps on `self.cluster`.

    block: what `splitbrain.start` returns. It is entered now, and left after the last rule.
    """

    def __init__(self, block: Block) -> None:
        super().__init__()
        self._block = block
        self._unrelated_error = sys.exception()
        self.cluster = block.__enter__()

    def teardown(self) -> None:
        """Leave the block, which checks the history."""
        # Hypothesis calls this in a `finally` clause, so a rule's exception is still current.
        error = sys.exception()
        self._block.__exit__(None, None if error is self._unrelated_error else error, None)
