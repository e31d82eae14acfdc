"""Reports list no possible effect before its cause, although both have uncertain times."""

import pytest

from splitbrain.engine.report.explanation.event import Event, EventKind, Source, in_order

each_cause = pytest.mark.parametrize("kind", [EventKind.FAULT, EventKind.HEALING])


def event(source, kind, earliest_ns, latest_ns):
    return Event(source=source, kind=kind, earliest_ns=earliest_ns, latest_ns=latest_ns, text="")


@each_cause
@pytest.mark.parametrize("source", [Source.CLIENT, Source.PROBE])
@pytest.mark.parametrize("times", [(12, 15), (5, 15), (5, 10), (15, 25)])
def test_a_fault_or_healing_comes_before_whatever_overlaps_it(kind, source, times):
    cause, effect = event(Source.NEMESIS, kind, 10, 20), event(source, EventKind.PROOF, *times)
    assert in_order([effect, cause]) == in_order([cause, effect]) == [cause, effect]


@each_cause
def test_a_fault_or_healing_comes_after_what_had_ended_before(kind):
    election = event(Source.PROBE, EventKind.LEADER, 5, 9)
    cause = event(Source.NEMESIS, kind, 10, 20)
    assert in_order([cause, election]) == [election, cause]
