"""Hypothesis draws faults and operations, and shrinks the steps that break a guarantee."""

import itertools

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import rule, run_state_machine_as_test

from splitbrain.pytest_plugin.hypothesis import SETTINGS, ClusterMachine


class Register(ClusterMachine):
    """Writes and reads one key under faults. The checkers judge it, so no rule asserts."""

    def __init__(self, block):
        super().__init__(block)
        self.values = itertools.count(1)
        self.fault = None
        self.leader = self.old_leader = self.cluster.leader()

    @rule(kind=st.sampled_from(["partition", "kill"]))
    def depose_leader(self, kind):
        if self.fault is not None:
            self.fault.heal()
            self.cluster.sleep(1)  # lets the old leader learn of its successor
        self.old_leader = self.leader
        self.fault = self.cluster.inject(kind, self.old_leader)
        self.leader = self.cluster.wait_for_leader(other_than=self.old_leader)

    @rule(reader=st.sampled_from(["leader", "old leader"]))
    def write_then_read(self, reader):
        self.cluster.client(self.leader).write("k", next(self.values))
        self.cluster.client(self.leader if reader == "leader" else self.old_leader).read("k")


@pytest.mark.parametrize("bugs", [[], ["stale-read"]], ids=["correct", "stale-read"])
def test_register(splitbrain, bugs):
    def make_machine():
        options = {"bugs": bugs, "check_quorum": False}
        return Register(splitbrain.start(system="raft", nodes=3, options=options, load=False))

    run_state_machine_as_test(make_machine, settings=settings(SETTINGS, derandomize=True))
