"""Which operations ran during faults."""

import random

from scaling import scaled

from splitbrain import FaultEvent, FaultWindow, during_faults, fault_lives
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome

STATES = ("injecting", "active", "healing", "healed")


def make_fault(times_ns, states=STATES):
    events = [
        FaultEvent(fault="a", kind="stop", state=state, time_ns=time_ns)
        for state, time_ns in zip(states, times_ns, strict=False)
    ]
    return fault_lives(enumerate(events))[0]


def make_operation(number, rng):
    start_ns = rng.randrange(30)
    has_ended = rng.random() < 0.8
    return Operation(
        process=number,
        session=0,
        f="read",
        outcome=Outcome.OK if has_ended else Outcome.INFO,
        invoke_index=2 * number,
        complete_index=2 * number + 1 if has_ended else None,
        start_ns=start_ns,
        end_ns=start_ns + rng.randrange(8) if has_ended else None,
    )


def test_the_window_lasts_from_injection_until_the_daemons_are_ready():
    assert make_fault([1, 2, 3, 4]).window == FaultWindow(1, 4)
    assert make_fault([1, 2, 3]).window == FaultWindow(1, None)
    assert make_fault([1, 2], ["injecting", "missed"]).window is None


def test_the_selection_equals_a_look_at_every_moment(monkeypatch):
    monkeypatch.setattr("splitbrain.core.fault_operations._ROWS_AT_ONCE", 3)
    for seed in range(scaled(500)):
        rng = random.Random(seed)
        faults = []
        for start_ns in rng.sample(range(1, 30), rng.randrange(5)):
            steps = rng.choice([1, 2, 4, 4, 4])
            faults.append(make_fault(sorted(rng.choices(range(start_ns, start_ns + 9), k=steps))))
        history = History.of([make_operation(number, rng) for number in range(8)])

        partly = during_faults(history, faults)
        entirely = during_faults(history, faults, entirely=True)
        for row, operation in enumerate(history):
            end_ns = operation.end_ns or operation.start_ns
            moments = [half / 2 for half in range(2 * operation.start_ns, 2 * end_ns + 1)]
            hits = [any(fault.overlaps(moment, moment) for fault in faults) for moment in moments]
            assert (partly[row], entirely[row]) == (any(hits), all(hits)), seed
