"""The fault `cancel`: clients give up requests that are under way."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest
from only_clients import SYSTEM, assignment

from splitbrain import catalog
from splitbrain.core.errors import NotInjectedYetError
from splitbrain.core.evidence import from_journal
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import At, Fault, ResolvedFault
from splitbrain.core.journal import Complete
from splitbrain.core.operation import REGISTER, Operation, Outcome
from splitbrain.engine.controller.clients.cancellations import LATE_S, Cancellations
from splitbrain.engine.controller.clients.client_processes import ClientProgram
from splitbrain.engine.controller.clients.interpreter import Interpreter
from splitbrain.engine.controller.clients.multiprocess_interpreter import MultiprocessInterpreter
from splitbrain.engine.store.journal_file import JournalWriter, read_journal
from splitbrain.generators import limit, once, repeat
from splitbrain.pytest_plugin import Runner
from splitbrain.runs import client_process

SLOW = """
import time

from splitbrain.core.client import Info, Ok


class Client:
    def open(self, node, session): ...

    def invoke(self, f, key, argument, timeout_s):
        if argument == "patient" or timeout_s == 50:
            time.sleep(0.005)
            return Ok(timeout_s)
        time.sleep(timeout_s)
        return Info(argument or "timed out")

    def close(self): ...
"""
NODES = ("a", "b")
RESOLVED = ResolvedFault(
    fault=Fault(id="c", kind="cancel", start=At(0), params={"every": 2}), nodes=("a",)
)


class Clients:
    """Two clients of a slow system, one for each node."""

    def __init__(self, folder: Path, processes: int) -> None:
        (folder / "slow.py").write_text(SYSTEM + SLOW)
        name, self._path = f"{folder / 'slow.py'}:OnlyClients", folder / "journal"
        self._journal, self._seen = JournalWriter(self._path), 0
        if processes == 1:
            factory = catalog.system(name, {}, seed=0).client(REGISTER, None)
            self._workers = Interpreter(
                journal=self._journal,
                client_factory=factory,
                nodes=NODES,
                concurrency=2,
                operation_timeout_s=50,
            )
        else:
            given = assignment(name, nodes=NODES, concurrency=2, limit_s=51)
            program = ClientProgram(
                processes=processes, module=client_process.__name__, assignment=given
            )
            self._workers = MultiprocessInterpreter(
                journal=self._journal, program=program, nodes=NODES
            )
        self.testbed = Testbed(
            nodes=NODES, host=None, daemons=None, cancels=self._workers.cancellations
        )

    def write(self, value: str = "") -> list[Operation]:
        self._workers.run(limit(repeat(once("write", None, value)), 100))
        with self._journal.lock:  # a cancelled client may be writing the note on its late answer
            records = read_journal(self._path)
        history = [*from_journal(records).history]
        new, self._seen = history[self._seen :], len(history)
        return new

    def close(self) -> None:
        self._workers.close()
        self._journal.close()


@pytest.fixture(params=[1, 2], ids=["threads", "processes"])
def clients(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Clients]:
    with closing(Clients(tmp_path, request.param)) as made:
        yield made


@pytest.mark.thorough
def test_clients_of_the_target_give_up_until_it_is_healed(clients: Clients) -> None:
    nemesis = catalog.nemesis("cancel")
    with pytest.raises(NotInjectedYetError, match="no client of a has cancelled"):
        nemesis.inject(clients.testbed, RESOLVED)
    operations = clients.write()
    given_up = [op for op in operations if op.outcome is Outcome.INFO]
    assert {op.node for op in given_up} == {"a"}
    injection = nemesis.inject(clients.testbed, RESOLVED)
    assert 0 < injection.proof["given_up"] <= len(given_up)  # a busy machine makes some late
    first_of_process = {op.process: op for op in reversed(operations)}
    assert all(op.outcome is Outcome.OK for op in first_of_process.values())
    nemesis.heal(clients.testbed, injection)
    assert {op.result for op in clients.write()} == {50}


@pytest.mark.thorough(after=1)
def test_a_client_that_ignores_its_timeout_proves_nothing(clients: Clients) -> None:
    nemesis = catalog.nemesis("cancel")
    with pytest.raises(NotInjectedYetError):
        nemesis.inject(clients.testbed, RESOLVED)
    assert min(op.result for op in clients.write("patient")) < 50
    with pytest.raises(NotInjectedYetError):
        nemesis.inject(clients.testbed, RESOLVED)


@pytest.mark.thorough(after=1)
def test_the_errors_of_another_fault_prove_nothing(clients: Clients) -> None:
    cancels = clients.testbed.cancels
    cancels.cancel("c", NODES, 2)
    assert any(op.error for op in clients.write("ConnectionResetError: reset by peer"))
    assert cancels.cancel("c", NODES, 2) == 0


def test_the_usual_timeout_proves_nothing() -> None:
    cancels, worker = Cancellations(), SimpleNamespace(node="a", last_ok_latency_s=0.01)
    cancels.cancel("c", NODES, 1)
    for late_s, count in ((2 * LATE_S, 0), (0, 1)):
        record = Complete(invoke=1, outcome="info", time_ns=0, error="TimeoutError")
        cancels.on_completion(record, cancels.timeout_s(1, worker) + late_s)
        assert cancels.cancel("c", NODES, 1) == count


@pytest.mark.parametrize("name", sorted({one.system for one in catalog.findings()}))
def test_clients_of_databases_keep_to_timeouts(name: str) -> None:
    system = catalog.system(name, {}, seed=0)
    clients = [system.client_class] if system.client_class else system.clients
    assert {client.cannot_cancel() for client in clients} == {None}


WITHOUT_LIMIT = """
from splitbrain import ConnectedClient


class Client(ConnectedClient):
    connect = disconnect = None
"""


@pytest.mark.embedded
def test_a_client_without_limit_is_told_what_to_add(tmp_path: Path) -> None:
    (tmp_path / "slow.py").write_text(SYSTEM + WITHOUT_LIMIT)
    with pytest.raises(pytest.fail.Exception, match=r"cannot work here: Client .*`def limit\("):
        Runner(cluster="embedded", store=tmp_path, seed=1).run(
            system=f"{tmp_path}/slow.py:OnlyClients", nemeses=["cancel"], nodes=1, time_limit_s=2
        )
