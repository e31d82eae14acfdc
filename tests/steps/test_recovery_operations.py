"""The reads and writes with which a run checks a system after a crash."""

import time
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from splitbrain.core.client import ABSENT_ERROR_PREFIX
from splitbrain.core.errors import InterruptedRunError
from splitbrain.core.evidence import from_journal
from splitbrain.core.journal import Complete, Invoke, Note, Observe
from splitbrain.core.meanings import BUILT_IN_MEANINGS
from splitbrain.core.workload import Load
from splitbrain.engine.controller.script.recovery_operations import RecoveryOperations, plan_write
from splitbrain.workloads.register import Register

WRITE = Invoke(process=0, session=0, f="write", key="a", argument=1, time_ns=-9)


class Workers:
    """The test's clients, at n1 and n2. `errors` has the nodes and keys whose operations fail."""

    meanings = BUILT_IN_MEANINGS
    is_in_phase = True

    def __init__(self):
        self.journal = [Note(text="", time_ns=0)]
        self.errors = {}
        self.sent = []
        self.renew_client = Mock()

    def reserved_workers(self, node):
        return [] if node == "n3" else [SimpleNamespace(node=node, process=0)]

    def journal_foreign(self, record):
        self.journal.append(record)
        return len(self.journal) - 1

    def send(self, client, operation):
        self.sent.append((client.node, operation))
        error = self.errors.get(client.node) or self.errors.get(operation.key)
        reply = Complete(invoke=0, outcome="fail" if error else "ok", time_ns=0, error=error)
        return SimpleNamespace(completion=reply if self.is_in_phase else None)


def prepare(*calls):
    """calls: the function, the key and the outcome of each operation before the crash."""
    history = []
    for number, (f, key, outcome) in enumerate(map(str.split, calls)):
        invoke = Invoke(process=number, session=number, f=f, key=key, argument=1, time_ns=-9)
        history += [invoke, Complete(invoke=len(history), outcome=outcome, time_ns=-8)]
    workers = Workers()
    load = Load(seed=1, nodes=("n1", "n2", "n3"), concurrency=9, time_limit_s=1)
    experiment = SimpleNamespace(workload=Register(), load=load, has_workload=True)
    operations = RecoveryOperations(experiment, workers)
    operations.journal_history(history, 100, lambda _time_ns: None)
    operations.connect(load.nodes)
    return operations, workers


def test_the_history_ends_at_the_crash_and_shares_no_process_or_session_with_the_run():
    workers, times_ns = Workers(), []
    pushed = Observe(session=0, f="watch", time_ns=-5)
    history = (WRITE, pushed, Complete(invoke=0, outcome="ok", time_ns=-1))
    RecoveryOperations(Mock(), workers).journal_history(history, 100, times_ns.append)

    (write,) = from_journal(workers.journal).history
    assert ([write.start_ns, write.end_ns], times_ns) == ([91, 99], [91, 95, 99])
    _, invoke, observed, _ = workers.journal
    assert invoke.session == observed.session
    assert min(invoke.process, invoke.session) > 2_000_000  # beyond those of `cluster.record`


def test_new_clients_read_every_key_that_may_have_been_written_at_every_node():
    operations, workers = prepare("write a ok", "write b info", "read c ok")
    assert operations.read(lambda: True) is None
    reads = {(node, it.f, it.key) for node, it in workers.sent}
    assert reads == {(node, "read", key) for node in ("n1", "n2") for key in "ab"}
    assert workers.renew_client.call_count == 2
    assert operations.has_read


@pytest.mark.parametrize(
    ("failing", "reason"),
    [("a", 'the key "a" cannot be read: busy'), ("b", None), ("n1", None), ("n2", None)],
)
def test_a_key_with_an_acknowledged_write_must_be_readable_somewhere(failing, reason):
    operations, workers = prepare("write a ok", "write b info")
    workers.errors[failing] = "busy"
    assert operations.read(lambda: False) == reason


@pytest.mark.parametrize(("error", "goes_on"), [("busy", False), (f"{ABSENT_ERROR_PREFIX}b", True)])
def test_late_reads_end_at_a_failure_but_not_at_a_key_that_is_absent(error, goes_on):
    operations, workers = prepare("write a ok", "write b info")
    workers.errors["b"] = error
    operations.read(lambda: True)
    assert any(operation.key == "a" for _, operation in workers.sent) is goes_on


def test_the_time_of_the_final_reads_begins_with_them(monkeypatch):
    generator = Mock()
    generator.step.return_value = (None, None)
    monkeypatch.setattr(Register, "final", lambda *_: generator)
    operations, _ = prepare("write a ok")
    began_ns = time.monotonic_ns()
    operations.read(lambda: False)
    (context,) = generator.step.call_args.args
    assert 0 <= context.time_ns <= time.monotonic_ns() - began_ns


def test_nothing_is_read_if_nothing_was_written():
    operations, workers = prepare("read a ok")
    assert (operations.read(lambda: False), workers.sent) == (None, [])
    assert not operations.has_read


def test_one_node_must_take_a_write_of_a_new_value_which_is_read_from_then_on():
    operations, workers = prepare()
    workers.errors["n1"] = "read-only"
    assert operations.write(WRITE) is None
    workers.errors["n2"] = "full"
    assert operations.write(WRITE) == "no write succeeds: full"

    values = [operation.argument for _, operation in workers.sent if operation.f == "write"]
    assert len(set(values)) == 4
    assert min(values) > 10_000_000
    assert operations.read(lambda: False) == 'the key "a" cannot be read: read-only'


@pytest.mark.parametrize(
    ("f", "argument", "values"), [("write", 1, [7]), ("write", "text", []), ("add", 1, [])]
)
def test_without_help_from_the_workload_only_a_write_of_a_number_is_repeated(f, argument, values):
    experiment = Mock(**{"workload.retry_steps.return_value": None})
    example = Invoke(process=0, session=0, f=f, key="a", argument=argument, time_ns=0)
    assert [step.argument for step in plan_write(experiment, example, 7)] == values


def test_a_run_that_ends_does_not_wait_for_a_reply():
    operations, workers = prepare()
    workers.is_in_phase = False
    with pytest.raises(InterruptedRunError):
        operations.write(WRITE)
