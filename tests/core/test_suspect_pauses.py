"""Which pause of a thread is taken for the likeliest cause of an anomaly."""

from types import SimpleNamespace

from splitbrain.analysis.suspect_pauses import suspect_pauses
from splitbrain.core.effects import Effect
from splitbrain.core.findings import NeededFault, Needs, Tally
from splitbrain.core.places import Pause

MS = 1_000_000


def pause(place, at_ms, length_ms):
    return Pause("n1", place, at_ms * MS, length_ms * MS, "it")


def anomaly(*spans_ms, evidence=()):
    operations = [SimpleNamespace(start_ns=start * MS, end_ns=end * MS) for start, end in spans_ms]
    return SimpleNamespace(operations=operations, evidence=evidence)


def test_a_pause_that_was_overtaken_comes_first_and_later_ones_never():
    pauses = [
        pause("long before", 100, 90),
        pause("just before", 900, 10),
        pause("during the write", 1010, 50),
        pause("around the read", 1195, 20),
        pause("afterwards", 1300, 90),
    ]
    ranked = suspect_pauses(anomaly((1000, 1100), (1200, 1205)), pauses)
    expected = ["around the read", "during the write", "just before", "long before"]
    assert [it.place for it in ranked] == expected


def test_a_crash_suspects_the_last_pause_before_the_exit():
    pauses = [pause("early", 100, 5), pause("last", 480, 5), pause("after the restart", 900, 5)]
    ranked = suspect_pauses(anomaly(evidence=[{"time_ns": 500 * MS}]), pauses)
    assert [it.place for it in ranked] == ["last", "early"]


def test_an_experiment_names_the_place():
    fault = NeededFault("thread-pause", Effect.PAUSES_THREADS, place="store.go:141 in flush")
    text = "needs a thread paused at store.go:141, in flush: 4 of 4 runs with it, 0 of 4 without"
    assert str(Needs((fault,), Tally(4, 4), Tally(0, 4))) == text
