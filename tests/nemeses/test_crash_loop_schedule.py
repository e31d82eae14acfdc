"""Test the schedules in which each crash waits until the system serves again."""

import pytest

from splitbrain import catalog
from splitbrain.core.fault import DrawContext
from splitbrain.nemeses.schedules.drawing import draw


@pytest.mark.parametrize("clients", [1, 25, 500])
def test_each_crash_waits_for_more_replies_than_were_under_way(clients):
    context = DrawContext(nodes=("n1",), time_limit_s=12.0, interval_s=1.0, clients=clients)
    crashes = [*draw("crash-loop", [catalog.nemesis("power")], 1, context)]
    assert len(crashes) >= 10
    assert [fault.start.after for fault in crashes] == [None, *(one.id for one in crashes[:-1])]
    for fault in crashes:
        condition = fault.start.condition
        assert condition.count > clients
        assert condition.holds_for({"type": "complete", "outcome": "ok"})
        assert not condition.holds_for({"type": "complete", "outcome": "fail"})
        assert fault.duration_s < 1
