"""When faults held, as the journal has it."""

import pytest

from splitbrain.core.fault_history import fault_lives
from splitbrain.core.journal import FaultEvent, FaultState

S = 1_000_000_000


@pytest.mark.parametrize(
    ("proof", "felt_s"),
    [
        ({"n1": {"away_s": 3.5}, "n2": {"away_s": 4.0}}, 6.0),  # back at 10 s
        ({"n1": {"away_s": 60.0}}, 5.0),  # never before its injection began
        ({"held": {}, "power": {"n1": {"away_s": 2.0}}}, 8.0),  # at a file operation
        ({"power": {"n1": {"away_s": 2.0}}, "away_s": 2.5}, 7.5),  # since its trap fired
        ({"n1": {"raft": [7]}}, 10.0),
        (None, 10.0),
    ],
)
def test_a_power_cut_begins_when_the_power_went_and_not_with_its_proof(proof, felt_s):
    steps = [(FaultState.INJECTING, 5), (FaultState.ACTIVE, 10), (FaultState.HEALED, 12)]
    events = [
        FaultEvent(fault="p", kind="power", state=state, time_ns=at_s * S, proof=proof)
        for state, at_s in steps
    ]
    (life,) = fault_lives(enumerate(events))
    assert life.active_ns == felt_s * S
    assert life.healed_ns == 12 * S
    assert life.active == (1, 2)
