"""Grace periods on an embedded host."""

import contextlib
from unittest.mock import MagicMock

import pytest

from splitbrain.core.errors import StillInjectingError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import At, ClusterView, Fault, Schedule
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.randomness import Keyed
from splitbrain.core.system import DaemonSpec
from splitbrain.engine.controller.faults.fault_scheduler import ActiveSchedule
from splitbrain.nemeses.restarts.process import Stop

pytestmark = pytest.mark.embedded
_DRAINING = (
    "trap '' TERM; rm -f /run/drained; echo up; until [ -e /run/drained ]; do sleep .1; done"
)


@pytest.fixture
def start(one, monkeypatch):
    """Starts a daemon that ends only once /run/drained exists, and returns the testbed."""
    monkeypatch.setattr("splitbrain.cluster.daemons.DEFAULT_GRACE_S", 0.1)

    def start_daemon(grace_s):
        argv = ("/bin/sh", "-c", _DRAINING)
        one.start({"n1": [DaemonSpec(name="db", argv=argv, ready_line="up", grace_s=grace_s)]})
        return Testbed(nodes=("n1",), host=one.host, daemons=one.daemons)

    yield start_daemon
    one.stop()
    one.daemons.heal("stop")


def make_stop(**params):
    return Fault(id="stop", kind="stop", start=At(0), target=["n1"], params=params)


@pytest.mark.parametrize(
    ("daemon_grace_s", "params", "expected"),
    [(None, {}, (0.1, False)), (0.6, {}, (0.6, True)), (600, {"grace_s": 0.2}, (0.2, True))],
)
def test_a_sigkill_is_journaled_with_the_period_that_applied(
    start, daemon_grace_s, params, expected
):
    scheduler = ActiveSchedule(
        testbed=start(daemon_grace_s),
        nemeses={"stop": Stop()},
        schedule=Schedule((make_stop(**params),)),
        journal=MagicMock(),
        seed=1,
        make_watch=MagicMock(),
    )
    scheduler.begin()
    scheduler.advance()

    (fault,) = fault_lives(enumerate(scheduler.events))
    (stop,) = fault.forced_stops
    assert (stop.grace_s, stop.is_declared) == expected
    assert stop.killed_ns - stop.signalled_ns >= stop.grace_s * 1e9
    assert scheduler.testbed.daemons.running("n1") == {"db": False}
    assert not scheduler.testbed.daemons.take_forced_stops("stop")


def test_a_draining_daemon_blocks_neither_its_node_nor_other_faults(start):
    testbed = start(60)
    nemesis = Stop()
    view = ClusterView(nodes=("n1",), primaries=(), rng=Keyed.of(1))
    resolved = nemesis.resolve(make_stop(), view)

    with pytest.raises(StillInjectingError):
        nemesis.inject(testbed, resolved)
    testbed.daemons.heal("another fault")
    assert testbed.daemons.running("n1") == {"db": True}

    testbed.host("n1").run(["touch", "/run/drained"])
    injection = None
    while injection is None:
        with contextlib.suppress(StillInjectingError):
            injection = nemesis.inject(testbed, resolved)
    assert injection.proof["n1"]["db"]["killed"] == []
    assert not testbed.daemons.take_forced_stops("stop")
