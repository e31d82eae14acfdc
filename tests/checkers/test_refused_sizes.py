"""A limit on the size of values is suspected only if chance cannot explain the failed writes."""

import pytest
from timed_runs import op, timed_run

from splitbrain.checkers.every_run import values
from splitbrain.core.value_sizes.recorded import Sent

SMALL, LARGE = 10, 5000


@pytest.mark.parametrize(
    ("small_failures", "large_failures", "warns"),
    [(0, 3, True), (1, 2, False), (30, 3, False), (30, 9, True)],
)
def test_large_writes_must_fail_more_often_than_by_chance(
    monkeypatch, small_failures, large_failures, warns
):
    writes = [
        *[("ok", SMALL)] * 400,
        *[("fail", SMALL)] * small_failures,
        *[("fail", LARGE)] * large_failures,
    ]
    evidence = timed_run(
        op(at, outcome, f="write", argument=size) for at, (outcome, size) in enumerate(writes)
    )
    sent = [Sent(write, ("k", 0), write.argument) for write in evidence.history]
    monkeypatch.setattr(values, "settings_in", lambda _facts: "any")
    monkeypatch.setattr(values, "sent_values", lambda _settings, _history: sent)
    warnings = values.Values().check(evidence).warnings
    assert ["5,000 bytes or more" in warning for warning in warnings] == [True] * warns
