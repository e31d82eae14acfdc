"""Only a fault that took something from a daemon excuses its failed start."""

from types import SimpleNamespace

import pytest

from splitbrain.core.fault_history import FaultLife
from splitbrain.core.journal import FaultState
from splitbrain.engine.controller.evidence.daemon_watch import DaemonWatch
from splitbrain.engine.controller.evidence.exit_reasons import find_reason_to_exit

ALONE, PAIR, TWO_ON_ONE = {"n1": 1}, {"n1": 1, "n2": 1}, {"n1": 2}


def life(kind, nodes, from_s, until_s):
    begun = dict.fromkeys(("begun_ns", "active_ns"), from_s * 10**9)
    healed = {"state": FaultState.HEALED, "healed_ns": until_s * 10**9}
    return FaultLife(id=kind, kind=kind, nodes=tuple(nodes.split()), **begun, **healed)


@pytest.mark.parametrize(
    ("daemons", "other", "has_reason"),
    [
        (ALONE, ("kill", "n1", 12, 13), False),
        (ALONE, ("kill", "n1", 8, 9), False),
        (ALONE, ("thread-pause", "n1", 1, 20), False),
        (ALONE, ("packets", "n1 clients", 1, 20), False),
        (ALONE, ("reset", "n1", 9, 12), False),
        (ALONE, ("disk", "n1", 1, 2), False),
        (ALONE, ("disk", "n1", 9, 12), True),
        (ALONE, ("disk", "n1", 20, 21), True),
        (ALONE, ("clock", "n1", 1, 2), True),
        (ALONE, ("dns", "n1", 9, 12), True),
        (PAIR, ("kill", "n1", 12, 13), False),
        (PAIR, ("kill", "n2", 12, 13), True),
        (PAIR, ("kill", "n2", 8, 9), True),
        (PAIR, ("kill", "n2", 20, 21), False),
        (PAIR, ("kill", "n1 n2", 1, 2), False),
        (PAIR, ("kill", "n1 n2", 20, 21), True),
        (PAIR, ("partition", "n1", 9, 12), True),
        (PAIR, ("thread-pause", "n1 n2", 1, 20), False),
        (TWO_ON_ONE, ("kill", "n1", 1, 2), True),
    ],
)
def test_the_reason_must_apply_to_the_daemon(daemons, other, has_reason):
    reason = find_reason_to_exit(
        "n1", [life(*other), life("file-crash", "n1", 10, 11)], daemons, 3.0
    )
    assert (reason or "").partition(" ")[0] == (other[0] if has_reason else "")


@pytest.mark.parametrize(
    ("lives", "expected"),
    [
        ([life("disk", "n2", 1, 2), life("kill", "n1", 10, 11)], ["n2", "n1"]),
        ([life("disk", "n2", 1, 2)], ["n2"]),
        ([life("kill", "n2", 1, 2), life("kill", "n1", 10, 11)], []),
    ],
)
def test_a_daemon_that_had_to_start_without_its_peer_is_started_after_it(lives, expected):
    running, started = {"daemon": True}, []
    daemons = SimpleNamespace(
        running=lambda _: running,
        kill=lambda layer, nodes, name: started.extend(nodes),
        heal=lambda layer: None,
    )
    watch = DaemonWatch(
        cluster=SimpleNamespace(daemons=daemons, topology=SimpleNamespace(pace=1.0)),
        specs={node: [SimpleNamespace(name="daemon", restarts=False)] for node in PAIR},
        bound_s=10.0,
        now_s=lambda: 20.0,
        wait=lambda _: None,
        stopped=lambda: False,
        record=lambda _: None,
    )
    running["daemon"] = False
    assert watch.restart_after_healing(lives) == bool(expected)
    assert started == expected
