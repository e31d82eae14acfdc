"""Which of a test's operations a run refuses, before it sends or records them."""

from contextlib import nullcontext
from unittest.mock import Mock

import pytest

from splitbrain import Function, UsageError, Vocabulary
from splitbrain.core.operation import Kind
from splitbrain.core.script import Send
from splitbrain.engine.controller.script import recorded_operations
from splitbrain.engine.controller.script.operation_checks import require_valid_operation


def expect_refusal(text, *, is_refused):
    return pytest.raises(UsageError, match=text) if is_refused else nullcontext()


@pytest.mark.parametrize("kind", Kind)
def test_only_an_argument_of_a_specific_type_cannot_be_left_out(kind):
    experiment = Mock(vocabulary=Vocabulary.of(Function(name="order", argument=kind)), values=None)
    experiment.workload.opaque_values = {}
    with expect_refusal("order needs an argument", is_refused=kind not in (Kind.NONE, Kind.VALUE)):
        require_valid_operation(experiment, Send(1, "n1", 0, "order", "k"))


@pytest.mark.parametrize("reason", [None, "values", "keys", "built in"])
def test_an_operation_is_recorded_only_if_the_runs_clients_would_read_it_as_it_is(
    monkeypatch, reason
):
    monkeypatch.setattr(recorded_operations, "is_users", lambda _system: reason != "built in")
    experiment = Mock(vocabulary=Vocabulary(), values=Mock() if reason == "values" else None)
    experiment.script.key_names = Mock() if reason == "keys" else None
    workers = Mock()
    recorded = recorded_operations.RecordedOperations(Mock(), workers, experiment)
    with expect_refusal("in their own way", is_refused=reason is not None):
        recorded.begin(Mock(f="write", key="k", argument=1))
    assert workers.journal_foreign.called is (reason is None)
