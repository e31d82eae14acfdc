"""A system, nemesis, workload and checker with every method, of which a test lets one misbehave.

`PLAN.culprit` names the method, as in "Nemesis.inject", and `PLAN.how` what it does.
"""

import contextlib
import functools
import inspect
import sys
import threading
from dataclasses import dataclass, field

import splitbrain
from splitbrain.checkers.every_run.stats import Stats
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.core.fault import At, Fault, ResolvedFault
from splitbrain.core.generator import Invocation, Pending
from splitbrain.core.operation import READ, WRITE, Vocabulary
from splitbrain.core.replica import Replica
from splitbrain.core.verdict import valid
from splitbrain.generators import once, repeat, until_ok
from splitbrain.system_under_test.reference.raft.system import RaftSystem

sys.path.append(__file__.rpartition("/")[0])
import memory


@dataclass
class Plan:
    culprit: str = ""
    how: str = ""
    skipped: int = 0
    """How many calls behave well first."""
    calls: int = 0
    release: threading.Event = field(default_factory=threading.Event)


PLAN = Plan()


def misbehave():
    if PLAN.how == "raise":
        raise TypeError("boom")
    if PLAN.how == "exit":
        sys.exit("the cluster is not healthy")
    if PLAN.how == "hang":
        PLAN.release.wait()
    while PLAN.how == "spin":
        pass
    return 4.2 if PLAN.culprit == "System.tolerates_for" else 42  # that one may return an integer


def unreliable(cls):
    """Let each public method of a class misbehave when it is the culprit."""

    def wrapped(name, method):
        @functools.wraps(method)
        def call(*arguments):
            if PLAN.culprit == f"{cls.__name__}.{name}":
                PLAN.calls += 1
                if PLAN.calls > PLAN.skipped:
                    return misbehave()
            return method(*arguments)

        return call

    for name, method in [*vars(cls).items()]:
        if inspect.isfunction(method) and not name.startswith("_"):
            setattr(cls, name, wrapped(name, method))
    return cls


@unreliable
class System:
    name = "unreliable"
    facts = {"recovery_bound_s": 0.5, "initial": None}  # noqa: RUF012

    def __init__(self, *, forgetful=False):
        self._memory = memory.MemorySystem(forgetful=forgetful)

    def install(self, host, topology): ...
    def daemons(self, node, topology):
        return self._memory.daemons(node, topology)

    def client(self, vocabulary, topology):
        return self._memory.client(vocabulary, topology)

    def version(self, topology):
        return "1.0"

    def supports_upgrade(self, old, new):
        return True

    def advise_against_upgrade(self, old, new):
        return None

    def needs_upgrade_order(self, old, new):
        return False

    def is_upgrade_final(self, old, new):
        return False

    def find_release(self, home):
        return None

    def finalize_upgrade(self, topology):
        pass

    def clients_share(self, vocabulary):
        return True

    def stores_texts(self, vocabulary):
        return True

    def after_start(self, topology): ...
    def after_end(self, topology): ...
    def judged_by(self, workload, params):
        return ()

    def hunt_scenarios(self, rng, context):
        return ()

    def tolerates_for(self, workload, params, topology): ...
    def guarantee(self, workload, topology): ...
    def drawable_options(self, workload):
        return {}

    def primaries(self, topology):
        return topology.nodes[:1]

    def members(self, topology):
        return topology.nodes

    def change_members(self, topology, wish, node): ...
    def can_change_members(self, topology):
        return True

    def to_restart(self, topology, node):
        return ()

    def unsettled(self, topology): ...
    def survives_wipe(self, topology):
        return False

    def promises_failover(self, vocabulary):
        return True

    def all_rejoined(self, topology):
        return True

    def survives_failed_fsync(self, topology):
        return False

    def survives_corruption(self, topology):
        return False

    def read_replica(self, topology, node):
        return Replica({})

    def trace_path(self, node):
        return "/trace"

    def read_trace(self, node, data):
        from splitbrain.core.evidence import Trace

        return Trace(node=node, records=())


@unreliable
class Dumping(System):
    """With the methods that replace others."""

    def dump(self, topology):
        return {node: {} for node in topology.nodes}

    def read_trace_pieces(self, node, pieces):
        yield {"event": "start"}


@unreliable
class Simulated(RaftSystem):
    def boot(self, *arguments):
        return super().boot(*arguments)

    def client_core(self, vocabulary, topology):
        return super().client_core(vocabulary, topology)

    def primaries(self, topology):
        return super().primaries(topology)

    def encode_request(self, request):
        return super().encode_request(request)


@unreliable
class Nemesis:
    kind = "own"

    def unavailable(self, testbed): ...
    def prepare(self, testbed): ...
    def refused(self, fault, testbed): ...
    def draw(self, rng, context):
        return [
            Fault(id=f"own-{number}", kind="own", start=At(at_s), duration_s=0.05, target="leader")
            for number, at_s in enumerate((0.0, 0.1))
        ]

    def resolve(self, fault, view):
        return ResolvedFault(fault=fault, nodes=view.nodes[-1:])

    def inject(self, testbed, resolved):
        if testbed.members and not testbed.later:
            testbed.members.change("transfer", testbed.members.current()[0])
            testbed.to_restart(resolved.nodes[0])
        return testbed.daemons.pause(resolved.fault.id, resolved.nodes)

    def heal(self, testbed, injection):
        testbed.daemons.heal(injection.layer)

    def varied(self, fault, rng, context):
        return fault

    def aimed(self, target, rng, context): ...
    def mild(self, rng): ...
    def partial(self, target, rng, context): ...


@unreliable
@dataclass(frozen=True)
class Generator:
    """Writes and reads one key, every 2 ms."""

    count: int = 0

    def step(self, context):
        if context.time_ns < (due_ns := self.count * 2_000_000):
            return Pending(due_ns), self
        write = Invocation("write", "key", self.count)
        return Invocation("read", "key") if self.count % 2 else write, Generator(self.count + 1)

    def update(self, context, event):
        return self


@unreliable
class Workload:
    name = "own"
    vocabulary = Vocabulary.of(READ, WRITE)
    facts = {"initial": None}  # noqa: RUF012
    level_parameter = None

    def level(self, load): ...
    def setup(self, load): ...
    def main(self, load):
        return Generator()

    def final(self, load, keys):
        return until_ok(repeat(once("read", "key"), 20))

    def checkers(self, load):
        return [Linearizable(), Stats(floor_during=0)]


@unreliable
class WithClients(Workload, splitbrain.Workload):
    def precheck(self, load, cluster): ...
    def before_up(self, cluster): ...
    def clients(self, load, cluster):
        return contextlib.nullcontext(memory.MemorySystem().client(None, cluster.topology))


@unreliable
class Checker:
    name = "own"

    def parameters(self):
        return {}

    def keys_to_read_again(self, evidence):
        return ()

    def check(self, evidence):
        return valid()


Cluster = memory.MemoryCluster
