"""Starting a system of which one node fails."""

import pytest

from splitbrain.core.errors import SetupError
from splitbrain.core.system import DaemonSpec

pytestmark = pytest.mark.embedded


def test_nodes_that_wait_for_one_that_has_ended_are_not_awaited(five, monkeypatch):
    monkeypatch.setattr("splitbrain.cluster.daemons._AFTER_FAILURE_S", 0.0)
    waits = DaemonSpec(name="db", argv=("sleep", "1000"), ready_line="up", ready_timeout_s=60.0)
    ends = DaemonSpec(name="db", argv=("sh", "-c", "echo FATAL: no; exit 1"), ready_line="up")
    with pytest.raises(SetupError, match=r"n2: the daemon db .*FATAL: no"):
        five.start({"n1": [waits], "n2": [ends]})
