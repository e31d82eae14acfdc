"""Following the faults of a run takes the same work for each, however many came before."""

import random

import pytest

from splitbrain.analysis.recovery.absences import AbsenceWatch, find_current_absence
from splitbrain.core.fault_history import FaultLife, fault_lives
from splitbrain.core.journal import FaultEvent, FaultState
from splitbrain.core.quorum import Limit, Quorum
from splitbrain.pytest_plugin import Runner


@pytest.mark.thorough
def test_four_times_the_partitions_take_four_times_the_work(tmp_path, monkeypatch):
    looks = []
    effects = FaultLife.effects.fget
    monkeypatch.setattr(FaultLife, "effects", property(lambda f: looks.append(1) or effects(f)))

    def count_looks_at_faults(partitions):
        looks.clear()
        runner = Runner(cluster="sim", store=tmp_path, seed=1)
        with runner.start(system="raft", nodes=3) as cluster:
            for number in range(partitions):
                with cluster.partition(cluster.nodes[number % 3]):
                    cluster.sleep(0.1)
        return len(looks)

    assert 0 < count_looks_at_faults(60) < 5 * count_looks_at_faults(15)


def draw_events(rng, nodes):
    """Yield the events of faults that overlap, and of which some fail or last long."""
    steps = (FaultState.INJECTING, FaultState.ACTIVE, FaultState.HEALING, FaultState.HEALED)
    effects = [("ends-process", "holds-down")] * 20 + [("delays-messages",), ()]
    effects += [("damages-files",), ("changes-members",)] * (rng.random() < 0.3)
    under_way = []
    time_ns = 1
    for number in range(150):
        time_ns += rng.choice((0, 5, 5))
        if not under_way or rng.random() < 0.08:
            hit = dict.fromkeys(rng.choice(effects), (rng.choice(nodes),))
            states = [*steps] if rng.random() < 0.9 else [steps[0], *steps[2:], FaultState.MISSED]
            under_way.append((f"fault-{number}", hit, rng.random() < 0.3, states))
        fault = rng.choice(under_way)
        name, hit, rejoined, states = fault
        state = states.pop(0)
        if not states:
            under_way.remove(fault)
        yield FaultEvent(
            fault=name, kind="x", state=state, time_ns=time_ns, effects=hit, follows_rejoin=rejoined
        )


@pytest.mark.thorough
@pytest.mark.parametrize("holds_after_faults", [True, False])
def test_watch_agrees_with_the_whole_history(holds_after_faults):
    nodes = ("n1", "n2", "n3")
    quorum = Quorum(
        (Limit(nodes, 1),), holds_after_faults=holds_after_faults, hit_in_earlier_runs=("n3",)
    )
    absences = 0
    for seed in range(6):
        watch, events = AbsenceWatch(), []
        for index, event in enumerate(draw_events(random.Random(seed), nodes)):
            watch.note(event, index)
            events.append((index, event))
            if event.state == FaultState.ACTIVE:
                expected = find_current_absence(fault_lives(events), quorum)
                assert watch.find_current(quorum) == expected
                absences += expected is not None
    assert absences > 10
