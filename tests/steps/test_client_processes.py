"""When a test's client reconnects, and which process a recorded operation belongs to."""

from unittest.mock import Mock

import pytest

from splitbrain.core.client import Directions
from splitbrain.core.effects import Effect
from splitbrain.core.journal import FaultEvent, FaultState, Invoke
from splitbrain.core.meanings import BUILT_IN_MEANINGS
from splitbrain.core.script import BeginOperation, EndOperation
from splitbrain.engine.controller.script.client_directions import ClientDirections
from splitbrain.engine.controller.script.recorded_operations import RecordedOperations


def hit(node, effect=Effect.ENDS_PROCESS, state=FaultState.ACTIVE):
    return FaultEvent(fault="f", kind="it", state=state, time_ns=0, effects={effect: [node]})


class Client:
    """It is at n1, and its operations are served by n2."""

    def __init__(self, *, is_directable=True):
        self.scheduler = Mock(events=[hit("n1")])
        self.workers = Mock(steering=Mock(last_uses={}))
        self.workers.send = lambda _worker, _operation, directions: Mock(
            directions=directions, completion=Mock(served_by="n2")
        )
        pacer = Mock(scheduler=self.scheduler)
        self._directions = ClientDirections(pacer, self.workers, lambda: is_directable)

    def reconnects(self, *, stays=False):
        request = self._directions.send(Mock(node="n1", number=0), Mock(), stays=stays)
        assert (Directions.STAY in request.directions) is stays
        return Directions.RECONNECT in request.directions


@pytest.mark.parametrize("has_finished", [False, True])
@pytest.mark.parametrize(
    ("event", "reconnects"),
    [
        (hit("n1"), True),
        (hit("n2", Effect.REBOOTS, FaultState.HEALED), True),
        (hit("n3"), False),
        (hit("n1", Effect.PAUSES_PROCESS), False),
        (hit("n1", state=FaultState.INJECTING), False),
    ],
)
def test_a_client_reconnects_once_after_its_server_has_restarted(event, reconnects, has_finished):
    client = Client()
    assert not client.reconnects()
    if has_finished:
        client.scheduler.events = []
    client.scheduler.events.append(event)
    assert [client.reconnects(), client.reconnects()] == [reconnects, False]


@pytest.mark.parametrize("is_directable", [True, False])
def test_a_client_reconnects_to_stay_or_to_leave_and_is_replaced_if_it_cannot(is_directable):
    client = Client(is_directable=is_directable)
    reconnections = [client.reconnects(stays=stays) for stays in (False, True, True, False)]
    assert reconnections == [False, True, False, True]
    assert client.workers.renew_client.call_count == (0 if is_directable else 2)


@pytest.mark.parametrize(("outcome", "is_same"), [("ok", True), ("fail", True), ("info", False)])
def test_a_thread_is_one_process_until_an_outcome_is_unknown(outcome, is_same):
    journal = []
    workers = Mock(journal_foreign=journal.append, meanings=BUILT_IN_MEANINGS)
    experiment = Mock(has_workload=False, vocabulary=Mock(functions={}))
    recorded = RecordedOperations(Mock(), workers, experiment)
    recorded.begin(BeginOperation(1, thread=1, f="write"))
    recorded.end(EndOperation(1, outcome))
    for number, thread in ((2, 2), (3, 1), (4, 1)):
        recorded.begin(BeginOperation(number, thread, f="write"))

    first, other, later, overlapping = (it.process for it in journal if isinstance(it, Invoke))
    assert (later == first) is is_same
    assert len({other, later, overlapping}) == 3
    assert recorded.has_open
    recorded.give_up()
    assert ([it.outcome for it in journal[-3:]], recorded.has_open) == (["info"] * 3, False)
