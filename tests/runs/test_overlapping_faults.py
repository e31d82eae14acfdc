"""Each pair of kinds of fault overlaps on one node of a correct server, in both orders.

One run has all pairs that begin with the same kind, one after the other. Every fault must take hold
and be healed, no command may time out, and nobody may be accused.
"""

from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.core.fault import After, At, Fault, Schedule
from splitbrain.core.run import Plan
from splitbrain.engine.controller.clients.interpreter import RealTimeInterpreter
from splitbrain.engine.controller.faults.scheduler import Scheduler
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute

PLAN = Plan(
    system=f"{Path(__file__).parents[1]}/testdata/plugins/durable.py:Durable",
    workload="register",
    node_count=2,
    concurrency=4,
    rate_hz=30,
    operation_timeout_s=0.5,
    time_limit_s=400,
    cluster_options={"disk": "ext4"},
)
LEFT_OUT = {
    "wipe": "it waits until no other fault is active",
    "membership": "it needs a replicated system",
    "fsync": "it needs a system that promises to survive it",
    "file-error": "it fails one call, and so does not last",
    "rolling-restart": "no other fault starts until it is over",
    "signal": "on a daemon of one process it is a pause",
    "upgrade": "it needs two releases",
    "branch": "it needs an emulated machine",
    "pod-delete": "it needs Kubernetes",
    "pod-evict": "it needs Kubernetes",
}
PARAMS = {
    "packets": {"shape": "delay", "delay_ms": 20},
    "stress": {"cpu": 1, "io": 1, "io_mb": 1},
    "clock": {"offset_s": 100},
    "corruption": {"files": "unused"},
    "reset": {"every": 2},
    "cancel": {"every": 2},
    "failpoint": {"kill": True},
    "thread-pause:once": {"once": True, "rare_s": 0.5},
}
KINDS = sorted({*catalog.NEMESES, *PARAMS} - {*LEFT_OUT})


def fault(number, name, start, duration_s):
    return Fault(
        id=f"{number}-{name.replace(':', '-')}",
        kind=name.partition(":")[0],
        start=start,
        duration_s=duration_s,
        target=["n1"],
        params=PARAMS.get(name, {}),
    )


def pairs(first):
    """Yield the faults of a run. In every other pair, the second fault outlasts the first."""
    start = At(1)
    for number, second in enumerate(KINDS):
        outlasts = (number + KINDS.index(first)) % 2
        yield (one := fault(f"a{number}", first, start, 0.8))
        yield (other := fault(f"b{number}", second, After(one.id), 1.0 if outlasts else 0.2))
        start = After(other.id, 0.4 if outlasts else 1.0, healed=True)


@pytest.fixture
def load_ends_with_the_faults(monkeypatch):
    """End the load two seconds after the last fault, so that its time limit is only a deadline."""
    schedulers, start, run = [], Scheduler.start, RealTimeInterpreter.run

    def are_over(scheduler):
        states = {event.fault: event.state for event in scheduler.events}
        is_calm = scheduler.now_ns() > scheduler.events[-1].time_ns + 2e9
        return is_calm and {*states.values()} <= {"healed", "missed"}

    def run_phase(self, generator, *, stopped, **more):
        run(self, generator, stopped=lambda: stopped() or any(map(are_over, schedulers)), **more)
        schedulers.clear()

    monkeypatch.setattr(Scheduler, "start", lambda self: (start(self), schedulers.append(self)))
    monkeypatch.setattr(RealTimeInterpreter, "run", run_phase)


@pytest.mark.slow("CI has the pairs that begin with a kill", but=["kill"])
@pytest.mark.embedded
@pytest.mark.usefixtures("load_ends_with_the_faults")
@pytest.mark.parametrize("first", KINDS)
def test_overlapping_faults_end_and_accuse_nobody(first, tmp_path):
    schedule = Schedule(tuple(pairs(first)))
    result = execute(replace(PLAN, schedule=schedule), store=tmp_path, monitor=NullMonitor())
    assert result.failure is None
    assert not [one for verdict in result.verdicts.values() for one in verdict.anomalies]
    events = [event for _, event in result.evidence.faults]
    assert not [f"{event.fault}: {event.error}" for event in events if event.error]
    assert {one.fault for one in events if one.state == "healed"} == {one.id for one in schedule}
    assert result.valid, {name: verdict.reasons for name, verdict in result.verdicts.items()}
