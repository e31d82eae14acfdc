"""Test that schedules for real nodes have as many faults as can be injected in time."""

from __future__ import annotations

from itertools import pairwise

import pytest

from splitbrain import catalog
from splitbrain.core.fault import After, At, DrawContext, Fault, Schedule, reference_of
from splitbrain.core.run import DRAWINGS
from splitbrain.hunt.faults import GAP_S, noticed, slowness_of, spaced
from splitbrain.nemeses.drawing import draw

KINDS = ("partition", "packets", "kill", "stop", "pause", "restart", "clock")


@pytest.mark.parametrize("drawing", DRAWINGS)
def test_spaced_schedules_have_few_faults_that_refer_to_each_other(drawing):
    nemeses = [catalog.nemesis(kind) for kind in KINDS]
    context = DrawContext(nodes=("n1", "n2", "n3"), time_limit_s=12.0, interval_s=5.0)
    kinds = set()
    for seed in range(50):
        drawn = draw(drawing, nemeses, seed, context)
        left = spaced(drawn, context.time_limit_s)
        assert 1 <= len(left.faults) <= 12.0 / GAP_S
        kinds |= {*left.kinds}
        starts = [fault.start.s for fault in left if isinstance(fault.start, At)]
        assert all(later - earlier >= GAP_S for earlier, later in pairwise(starts))
        ids = {fault.id for fault in left}
        for fault in left:
            reference = reference_of(fault.target)
            assert reference is None or reference.fault in ids
            assert not isinstance(fault.start, After) or fault.start.fault in ids
    assert kinds == {*KINDS}


def test_one_fault_of_each_kind_that_was_asked_for_is_kept():
    kinds = ("kill", "disk", "disk", "pause")
    close = Schedule(
        tuple(Fault(id=f"f{n}", kind=kind, start=At(1 + n / 10)) for n, kind in enumerate(kinds))
    )
    assert [fault.id for fault in spaced(close, 10.0, {"kill", "disk"})] == ["f0", "f1"]


def test_a_system_that_recovers_slowly_gets_fewer_faults():
    each_second = Schedule(tuple(Fault(id=f"f{n}", kind="kill", start=At(n)) for n in range(20)))
    starts = {}
    for name in ("etcd", "kafka"):
        gap_s = GAP_S * slowness_of(catalog.system(name, {}, seed=0))
        starts[name] = [fault.start.s for fault in spaced(each_second, 30.0, gap_s=gap_s)]
    assert starts == {"etcd": [*range(20)], "kafka": [0, 6, 12, 18]}


def test_partitions_last_until_they_are_noticed_and_some_pauses_do():
    kinds = ("partition", "pause", "kill") * 20
    short = (Fault(id=f"f{n}", kind=k, start=At(n), duration_s=0.1) for n, k in enumerate(kinds))
    lengths = {(one.kind, one.duration_s) for one in noticed(Schedule(tuple(short)), 3.0, seed=1)}
    assert lengths == {("partition", 3.0), ("pause", 3.0), ("pause", 0.1), ("kill", 0.1)}
