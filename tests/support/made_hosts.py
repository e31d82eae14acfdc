"""Hosts whose daemons and clock a test decides, for the steps that the simulator cannot take."""

from collections import defaultdict
from types import SimpleNamespace
from unittest.mock import Mock

import msgspec

from splitbrain import DaemonSpec
from splitbrain.core.host import Topology
from splitbrain.core.quorum import QUORUM, Quorum, build_failure_limits

START_S, LATE_EXIT_S, READY_TIMEOUT_S = 0.1, 0.3, 30.0
SPEC = DaemonSpec(name="db", argv=("db",), data_dirs=("/data",))


class Clock:
    """Stands for the module `time`, and for a run's `Pacer`."""

    def __init__(self, pace=1.0):
        self.at_s = 100.0
        self.pace = pace
        self.scheduler = Mock(nemeses={}, events=[])

    def monotonic(self):
        return self.at_s

    def advance(self, seconds):
        self.at_s += seconds
        assert self.at_s < 1000, "this would wait for ever"

    def as_module(self):
        return SimpleNamespace(monotonic=self.monotonic, sleep=self.advance)

    now_s = monotonic

    def wait_until(self, holds, within_s):
        deadline_s = self.at_s + within_s * self.pace
        while not holds() and self.at_s < deadline_s:
            self.advance(0.01)
            yield
        return holds()

    def sleep(self, seconds):
        yield from self.wait_until(lambda: False, seconds)


def finish(step):
    """Resume a step until it ends, and return its answer."""
    try:
        while True:
            next(step)
    except StopIteration as end:
        return end.value


class Daemons:
    """One on each node. `fates` has how its next starts go; by default they succeed.

    A fate is "exits", "exits-late" (just after it seemed ready), "hangs", "refused" or "struck".
    """

    starts_specs = True

    def __init__(self, nodes, clock):
        self.clock = clock
        self.specs = dict.fromkeys(nodes, (SPEC,))
        self.fates = defaultdict(list)
        self.held = set()
        self.started = []
        self.marks = defaultdict(list)
        self.log = "bad header"
        self.is_idle = False
        self._last_starts = dict.fromkeys(nodes, ("", 0.0))

    def _get_state(self, node):
        fate, began_s = self._last_starts[node]
        age_s = self.clock.at_s - began_s
        if node in self.held:
            return "held"
        if age_s < (READY_TIMEOUT_S if fate == "hangs" else START_S):
            return "starting"
        return "" if fate == "exits-late" and age_s < LATE_EXIT_S else fate

    def exit_soon(self, node):
        self._last_starts[node] = ("exits-late", self.clock.at_s - START_S)

    def start_held(self, nodes):
        refusals = {}
        for node in sorted(self.held.intersection(nodes)):
            fate = self.fates[node].pop(0) if self.fates[node] else ""
            self.started.append(node)
            if fate != "struck":
                self.held.remove(node)
            self._last_starts[node] = (fate, 0.0 if fate == "refused" else self.clock.at_s)
            if fate == "refused":
                refusals[node] = f"{node}: no such program"
        return refusals

    def kill(self, _layer, nodes, _name=None):
        self.held.update(nodes)

    terminate = kill

    def running(self, node):
        return {"db": self._get_state(node) in ("", "starting", "hangs")}

    def starting(self, nodes):
        return "not ready yet" if "starting" in map(self._get_state, nodes) else None

    def why_not_started(self, node):
        reasons = {"exits": f"{node}: db is gone: bad header", "hangs": f"{node}: db is not ready"}
        return reasons.get(self._get_state(node))

    def list_start_exits(self, node):
        return ["db"] if self._get_state(node) == "exits" else []

    def list_down(self, node):
        return [] if self.running(node)["db"] else ["db"]

    def forget_late_successes(self):
        """None of these daemons runs once."""

    def list_held_down(self, node):
        return ["db"] if node in self.held else []

    def get_specs(self, node):
        return self.specs[node]

    def set_specs(self, node, specs):
        self.specs[node] = tuple(specs)

    def mark_log(self, node, _name, line):
        self.marks[node].append(line)

    def last_lines(self, _node, _name):
        return "bad header"

    def read_log_end(self, _node, _name, size):
        return self.log[-size:]

    def check_again(self, _node, _names):
        return lambda: False

    def are_idle(self, _node, _names):
        return self.is_idle


def make_cluster(count, clock):
    nodes = [f"n{number}" for number in range(1, count + 1)]
    return SimpleNamespace(
        name="made",
        outlives_run=False,
        topology=Topology(addresses=dict.fromkeys(nodes, "127.0.0.1"), pace=clock.pace),
        daemons=Daemons(nodes, clock),
        cluster_kind=SimpleNamespace(is_simulated=False),
    )


def tolerate_one(nodes):
    """Return the facts of a system that can do without one node."""
    return {QUORUM: msgspec.to_builtins(Quorum(tuple(build_failure_limits(1, nodes, {}))))}
