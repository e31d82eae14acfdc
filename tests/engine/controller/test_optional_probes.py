"""Without a workload, a run gives up on the probes of a database that its test has changed."""

from types import SimpleNamespace

import pytest
from redis import Redis as Driver

from splitbrain.engine.controller.optional_probes import (
    CLOSED_S,
    STALL_S,
    GaveUpError,
    OptionalProbes,
)
from splitbrain.engine.controller.script.node_setup import NodeSetup
from splitbrain.system_under_test.databases.redis import client, system

BOUND_S, LIMIT_S = 55, 120
NO_LEADER, NO_LOGIN = "n1 has no leader", "n1: AuthenticationError: Authentication required."


class Run:
    """A run whose Redis reports what a test says, with a clock that each call advances."""

    def __init__(self, monkeypatch, *, has_workload=False):
        self.now_s, self.fault_events, self.reason = 0, 0, None
        self.setup = NodeSetup()
        self.probes = OptionalProbes(
            has_workload=has_workload,
            setup=self.setup,
            now_s=lambda: self.now_s,
            get_bound_s=lambda: BOUND_S,
            count_fault_events=lambda: self.fault_events,
            note=lambda *_: None,
        )
        monkeypatch.setattr(system, "_ask", lambda *_: {})
        monkeypatch.setattr(system, "no_common_leader", lambda *_: self.reason)
        monkeypatch.setattr(system, "_reported_primaries", lambda _: {})

    def wait(self, reason, database=None):
        """Return after how many seconds the run gives up; None if it never does."""
        self.reason = reason
        probe = self.probes.watch(database or system.Redis(), "unsettled")
        for waited_s in range(LIMIT_S):
            try:
                probe(SimpleNamespace(nodes=()))
            except GaveUpError:
                return waited_s
            self.now_s += 1
        return None


@pytest.mark.parametrize(
    ("has_settled", "edits", "faults", "reason", "waited_s"),
    [
        (False, 0, 0, NO_LEADER, 3 * STALL_S),
        (False, 0, 0, NO_LOGIN, 3 * STALL_S),  # the database may yet create its first user
        (False, 0, 0, "n1: TypeError: unexpected keyword argument", 0),
        (False, 1, 0, NO_LEADER, STALL_S),
        (False, 1, 0, NO_LOGIN, 1),
        (False, 1, 0, "n1: Connection refused", CLOSED_S),
        (True, 0, 0, NO_LEADER, STALL_S),
        (True, 0, 1, NO_LEADER, BOUND_S),
        (True, 0, 1, "n1: Connection refused", BOUND_S),
        (True, 0, 1, NO_LOGIN, 1),
        (True, 1, 1, NO_LEADER, STALL_S),
    ],
)
def test_how_long_an_obstacle_may_last(monkeypatch, has_settled, edits, faults, reason, waited_s):
    run = Run(monkeypatch)
    if has_settled:
        run.wait(None)
    run.setup.edits, run.fault_events = edits, faults
    assert run.wait(reason) == waited_s


def test_later_waits_ask_once_until_the_system_settles_again(monkeypatch):
    run = Run(monkeypatch)
    run.setup.edits = 1
    waits_s = [run.wait(reason) for reason in (NO_LEADER, NO_LEADER, None, NO_LEADER)]
    assert waits_s == [STALL_S, 0, None, STALL_S]


def test_a_workload_or_a_users_own_probe_gets_all_its_time(monkeypatch):
    class Own(system.Redis):
        def unsettled(self, topology):
            return NO_LOGIN

    class Inheriting(system.Redis):
        pass

    assert Run(monkeypatch).wait(NO_LOGIN, Own()) is None
    assert Run(monkeypatch).wait(NO_LOGIN, Inheriting()) == 1
    assert Run(monkeypatch, has_workload=True).wait(NO_LOGIN, Inheriting()) is None


def test_redis_py_gets_only_the_settings_that_its_version_knows(monkeypatch):
    class Version5:
        def __init__(self, host, protocol=2, lib_name="redis-py", lib_version="5"):
            pass

    monkeypatch.setattr(client, "Connection", Version5)
    assert client._choose_plain_handshake() == {
        "protocol": 2,
        "lib_name": None,
        "lib_version": None,
    }


@pytest.mark.embedded
def test_a_password_fails_no_start_and_leaves_no_warning(splitbrain):
    def protect(node, spec):
        return spec.with_arguments("--requirepass", "secret") if spec.name == "redis" else spec

    with splitbrain.start(system="redis", nodes=1, workload="none", stopped="all") as cluster:
        cluster.start("n1", configure=protect)
        assert Driver(cluster.address("n1"), password="secret").ping()
    notes = cluster.result.result.evidence.notes
    assert [note.level for _, note in notes if "settle" in note.text] == ["info"]
