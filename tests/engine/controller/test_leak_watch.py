"""The warning about descriptors and threads that grow with every fault."""

import contextlib
import os
from concurrent.futures import wait
from unittest.mock import Mock

import pytest

from splitbrain.checkers.every_run.faults import Faults
from splitbrain.cluster.agent.resources import count_descriptors
from splitbrain.core.errors import HarnessError
from splitbrain.core.evidence import Evidence
from splitbrain.core.facets import ResourceUsage
from splitbrain.core.journal import FaultEvent
from splitbrain.engine.controller.evidence import leak_watch
from splitbrain.engine.controller.evidence.leak_watch import LeakWatch, is_leaking

LEAKS = {
    "every fault": [5, 100, 210, 300],
    "some faults": [5, 5, 60, 60, 60, 130, 130, 190, 190, 190],
    "with peaks": [5, 400, 100, 500, 200, 250, 300],
}
CORRECT = {
    "two faults": [5, 100, 300],
    "given back": [5, 100, 200, 300, 20],
    "a runtime warms up": [60, 110, 150, 180],
    "a pool fills": [10, 50, 100, 160, 210, 210, 212],
    "a new leader": [10, 12, 14, 200],
    "clients arrive": [3, 10, 25, 45],
}


@pytest.mark.parametrize("name", [*LEAKS, *CORRECT])
def test_only_steady_growth_is_a_leak(name):
    assert is_leaking((LEAKS | CORRECT)[name], clients=10) == (name in LEAKS)


def test_many_clients_explain_more_growth():
    assert not is_leaking(LEAKS["every fault"], clients=100)


def make_answer(threads, incarnation="first"):
    return {"db": ResourceUsage(incarnation=incarnation, descriptors=9, threads=threads)}


@pytest.mark.parametrize(
    ("last_answer", "warnings"),
    [
        (
            make_answer(300),
            ("the daemon db on n1 may leak threads: they grew from 5 to 300 over 3 faults",),
        ),
        (make_answer(8), ()),
        (make_answer(300, "restarted"), ()),
        (HarnessError("no answer"), ()),
    ],
)
def test_the_last_sample_decides(monkeypatch, last_answer, warnings):
    monkeypatch.setattr(leak_watch, "MIN_INTERVAL_S", 0)
    cluster = Mock(topology=Mock(nodes=["n1"]), cluster_kind=Mock(is_simulated=False))
    cluster.daemons.count_resources.side_effect = [*map(make_answer, (5, 100, 200)), last_answer]
    watch = LeakWatch(cluster)
    events = []
    for _ in range(3):
        for _ in range(2):  # the second poll must cost no sample
            watch.poll(events)
            wait(watch._requests.values())
        events.append(FaultEvent(fault="a", kind="kill", state="healed", time_ns=0))

    notes = [record.to_note(0) for record in watch.finish(events, clients=10)]
    verdict = Faults().check(Evidence(faults=(), notes=tuple(enumerate(notes))))
    assert verdict.valid
    assert verdict.warnings == warnings


@pytest.mark.linux
def test_files_count_only_if_they_are_deleted_or_open_twice(tmp_path):
    before = count_descriptors(os.getpid())
    with contextlib.ExitStack() as stack:
        for name in ("once", "twice", "twice", "deleted"):
            stack.enter_context((tmp_path / name).open("w"))
        (tmp_path / "deleted").unlink()
        assert count_descriptors(os.getpid()) == before + 2
