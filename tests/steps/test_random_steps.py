"""Random steps from two threads never hang, and never make correct Raft invalid.

Each thread is a state machine: what it has begun, such as faults and operations, decides which
steps it can take next. `STEP_SEEDS=300` tries more seeds.
"""

import itertools
import os
import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest

from splitbrain import Status, StepError, UsageError, WaitTimeoutError
from splitbrain.core.script import End

pytestmark = pytest.mark.thorough

SEEDS = int(os.environ.get("STEP_SEEDS", "3"))
STEPS = 20
FAULTS = (
    ("kill", {}),
    ("stop", {}),
    ("pause", {}),
    ("partition", {}),
    ("packets", {"delay_ms": 20}),
    ("clock", {"offset_s": 5}),
    ("power", {}),
    ("power", {"stay_off": True}),
)
EXPECTED_ERRORS = ("needs the load", "did not take hold")
"""The other thread may have paused the load, or killed the daemon that a fault needs."""


class Machine:
    def __init__(self, cluster, seed, values):
        self.cluster = cluster
        self.rng = random.Random(seed)
        self.values = values
        self.blocks = []
        self.pending = []

    def run(self):
        for _ in range(STEPS):
            rules = [self.inject, self.send, self.send, self.wait, self.steer_load]
            rules += [self.leave_block] * len(self.blocks) + [self.await_reply] * len(self.pending)
            try:
                self.rng.choice(rules)()
            except WaitTimeoutError:
                pass
            except (StepError, UsageError) as error:
                if not any(text in str(error) for text in EXPECTED_ERRORS):
                    raise
        while self.blocks:
            self.leave_block()

    def enter_block(self, manager):
        block = ExitStack()
        block.enter_context(manager)
        self.blocks.append(block)

    def leave_block(self):
        self.blocks.pop(self.rng.randrange(len(self.blocks))).close()

    def inject(self):
        kind, params = self.rng.choice(FAULTS)
        nodes = self.rng.sample(self.cluster.nodes, self.rng.choice((1, 1, 2)))
        self.enter_block(self.cluster.inject(kind, *nodes, require_proof=False, **params))

    def send(self):
        node = self.rng.choice(self.cluster.nodes)
        stays = self.rng.random() < 0.3
        client = self.cluster.client(node, self.rng.randrange(2), stay=stays).background
        value = next(self.values)
        operations = (("read", None), ("write", value), ("cas", [value - 1, value]))
        f, argument = self.rng.choice(operations)
        self.pending.append(client.call(f, "k", argument))

    def await_reply(self):
        self.pending.pop(self.rng.randrange(len(self.pending))).wait()

    def wait(self):
        cluster = self.cluster
        waits = (
            lambda: cluster.sleep(0.2),
            lambda: cluster.wait_for_leader(timeout_s=0.5),
            lambda: cluster.wait_for_operations(3, timeout_s=0.5),
            lambda: cluster.wait_until_settled(timeout_s=0.3),
            lambda: cluster.wait_for_log("leader", timeout_s=0.3),
            lambda: cluster.wait_until(lambda: cluster.client().read("k").result, timeout_s=0.3),
        )
        self.rng.choice(waits)()

    def steer_load(self):
        if self.rng.random() < 0.5:
            self.cluster.resume_load()
        else:
            self.enter_block(self.cluster.pause_load())


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seed", range(SEEDS))
def test_correct_raft_is_never_blamed(start, seed):
    values = itertools.count(1)
    # A random test may try nothing under a fault, or miss one. Its run is then unknown.
    with suppress(AssertionError), start(seed=seed, rate=20, load=seed % 3 > 0) as cluster:
        with ThreadPoolExecutor() as pool:
            other = pool.submit(Machine(cluster, 2 * seed, values).run)
            Machine(cluster, 2 * seed + 1, values).run()
            other.result()
        cluster.wait_until(lambda: cluster.client().write("k", next(values)))

    result = cluster.result
    assert result.status is not Status.INVALID, result.explanation
    doubting = {
        name for name, verdict in result.verdicts.items() if verdict.status is Status.UNKNOWN
    }
    assert doubting <= {"stats", "faults"}, result.explanation
    assert result.result.plan.script.calls[-1].step == End()
