"""Clients in separate processes: how they end, and how their messages are merged."""

import os
import socket
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from random import Random
from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st
from only_clients import SYSTEM, assignment

from splitbrain.core.client import Fail, Info, Ok, Reply
from splitbrain.core.errors import HarnessError
from splitbrain.core.evidence import from_journal
from splitbrain.core.generator import Context, Invocation
from splitbrain.core.journal import Complete, Invoke, Note, Observe, Record, encode, read_record
from splitbrain.core.operation import Outcome
from splitbrain.core.randomness import Keyed
from splitbrain.engine.controller.clients import event_interpreter
from splitbrain.engine.controller.clients import multiprocess_interpreter as spread_module
from splitbrain.engine.controller.clients.client_process import TASK, Opened, Ready
from splitbrain.engine.controller.clients.client_processes import (
    ClientProcess,
    ClientProgram,
    close_all,
    wait_until_readable,
)
from splitbrain.engine.controller.clients.completion import encode_completion, encode_push
from splitbrain.engine.controller.clients.interpreter import Interpreter
from splitbrain.engine.controller.clients.multiprocess_interpreter import MultiprocessInterpreter
from splitbrain.engine.store.journal_file import JournalWriter, MemoryJournal, read_journal
from splitbrain.generators import each_worker, from_function, limit, once, repeat, sequence
from splitbrain.runs import client_process
from splitbrain.util.linux import children_of

DEADLINE_S = 60.0


# Real processes


FRAGILE = """
import os
import signal
import threading

from splitbrain.core.client import Ok
from splitbrain.system_under_test.client.line_process import LineProcess


class Client:
    def open(self, node, session): ...

    def invoke(self, f, key, argument, timeout_s):
        if argument == "die":
            os.kill(os.getpid(), signal.SIGKILL)
        if argument == "processors":
            child = LineProcess("child", ["cat"], {})
            pids = (0, child._process.pid)
            policies = [os.sched_getscheduler(pid) for pid in pids]
            processors = [sorted(os.sched_getaffinity(pid)) for pid in pids]
            child.end()
            return Ok([policies, *processors])
        if argument == "begin":
            child = LineProcess("child", ["sh", "-c", "sleep 1000 & echo $!; wait"], {})
            return Ok(int(child.ask(b"", 5)))
        if argument == "hang":
            threading.Event().wait()
        return Ok(os.getpid())

    def close(self): ...


class Unwilling(OnlyClients):
    def client(self, vocabulary, topology):
        raise ValueError("no clients today")
"""


@pytest.fixture
def fragile(tmp_path: Path) -> str:
    path = tmp_path / "fragile.py"
    path.write_text(SYSTEM + FRAGILE)
    return f"{path}:OnlyClients"


def program(system: str, **options: Any) -> ClientProgram:
    delivered = assignment(system, **options)
    return ClientProgram(processes=2, module=client_process.__name__, assignment=delivered)


@pytest.mark.thorough
def test_a_process_that_is_killed_leaves_one_unknown_and_another_goes_on(
    tmp_path: Path, fragile: str
) -> None:
    journal = JournalWriter(tmp_path / "journal")
    delivered = program(fragile, limit_s=DEADLINE_S)  # another process may take long to begin
    interpreter = MultiprocessInterpreter(journal=journal, program=delivered, nodes=("a",))
    try:

        def write(context: Context, rng: Keyed) -> Invocation:
            dies = (
                context.worker == 0
                and context.process == 0
                and interpreter.count_outcomes()["ok"] > 50
            )
            return Invocation("write", None, "die" if dies else "live")

        interpreter.run(limit(from_function(write, Keyed.of(1)), 400))
        # The other process may have done all the rest before the new one was ready.
        interpreter.run(each_worker(once("write", None, "live")))
    finally:
        interpreter.close()
        journal.close()
    evidence = from_journal(read_journal(tmp_path / "journal"))
    operations = list(evidence.history or ())
    lost = [op for op in operations if op.outcome is Outcome.INFO]
    assert len(operations) == 400 + delivered.assignment.concurrency
    assert [op.argument for op in lost if op.process == 0] == ["die"]
    assert len(lost) <= 2  # its neighbour may have had one under way
    assert all("client process died: it was killed by signal 9" in str(op.error) for op in lost)
    assert all(op.outcome is Outcome.OK for op in operations if op not in lost)
    assert len({op.result for op in operations if op.outcome is Outcome.OK}) == 3
    assert ["another takes its place" in note.text for _, note in evidence.notes] == [True]


@pytest.mark.thorough
def test_clients_of_a_process_share_a_processor_and_their_programs_do_not(
    tmp_path: Path, fragile: str
) -> None:
    journal = JournalWriter(tmp_path / "journal")
    interpreter = MultiprocessInterpreter(journal=journal, program=program(fragile), nodes=("a",))
    try:
        interpreter.run(limit(repeat(once("write", None, "processors")), 100))
    finally:
        interpreter.close()
        journal.close()
    records = read_journal(tmp_path / "journal")
    found = [record.result for record in records if isinstance(record, Complete)]
    allowed = sorted(os.sched_getaffinity(0))
    assert all(policies == [os.SCHED_BATCH, os.SCHED_OTHER] for policies, _, _ in found)
    assert all(theirs == allowed for _, _, theirs in found)
    assert {tuple(own) for _, own, _ in found} == {(number,) for number in allowed[-2:]}


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_programs_of_a_client_that_hangs_end_with_all_that_they_began(
    tmp_path: Path, fragile: str
) -> None:
    journal = JournalWriter(tmp_path / "journal")
    delivered = program(fragile, concurrency=1, limit_s=2.0)
    interpreter = MultiprocessInterpreter(journal=journal, program=delivered, nodes=("a",))
    interpreter.run(sequence(once("write", None, "begin"), once("write", None, "hang")))
    interpreter.close()
    journal.close()
    records = read_journal(tmp_path / "journal")
    begun, hung = (record for record in records if isinstance(record, Complete))
    assert (begun.outcome, hung.outcome) == ("ok", "info")
    deadline_s = time.monotonic() + DEADLINE_S
    while Path(f"/proc/{begun.result}").exists():
        assert time.monotonic() < deadline_s
        time.sleep(0.01)


def test_programs_are_found_though_a_thread_has_just_ended(monkeypatch: pytest.MonkeyPatch) -> None:
    with subprocess.Popen(["sleep", "1000"]) as child:
        there = [*Path("/proc/self/task").glob("*/children")]
        gone = Path("/proc/self/task/0/children")
        monkeypatch.setattr(Path, "glob", lambda _, __: [gone, *there])
        found = children_of("self")
        child.kill()
    assert child.pid in found


@pytest.mark.thorough
def test_an_error_in_creating_clients_is_reported_in_one_line(tmp_path: Path, fragile: str) -> None:
    journal = JournalWriter(tmp_path / "journal")
    system = fragile.replace(":OnlyClients", ":Unwilling")
    with pytest.raises(HarnessError, match=r"cannot create clients: .*no clients today") as raised:
        MultiprocessInterpreter(journal=journal, program=program(system), nodes=("a",))
    assert "\n" not in str(raised.value)
    journal.close()


@pytest.mark.thorough
def test_a_process_that_ended_before_it_was_ready_can_be_closed(fragile: str) -> None:
    process = ClientProcess(program(fragile.replace(":OnlyClients", ":Unwilling")), 0)
    while process.receive():
        pass
    with pytest.raises(HarnessError, match="a client process cannot begin"):
        process.replace()
    close_all([process])


@pytest.mark.thorough
def test_client_processes_end_with_their_parent(tmp_path: Path, fragile: str) -> None:
    began = (
        "import sys, time\n"
        f"sys.path[:] = {[*sys.path, str(Path(__file__).parent)]!r}\n"
        "from test_client_processes import *\n"
        f"journal = JournalWriter(Path({str(tmp_path / 'journal')!r}))\n"
        f"client = program({fragile!r})\n"
        "made = MultiprocessInterpreter(journal=journal, program=client, nodes=('a',))\n"
        "print(*[process._process.pid for process in made._processes], flush=True)\n"
        "time.sleep(600)\n"
    )
    running = subprocess.Popen([sys.executable, "-c", began], stdout=subprocess.PIPE, text=True)
    assert running.stdout is not None
    with running, running.stdout:
        pids = [int(pid) for pid in running.stdout.readline().split()]
        running.kill()
    assert len(pids) == 2
    deadline = time.monotonic() + DEADLINE_S
    while any(Path(f"/proc/{pid}/exe").exists() for pid in pids):
        assert time.monotonic() < deadline
        time.sleep(0.01)


# Merging: any messages of client processes, in any order


class Peer:
    """A client process by its socket alone: it answers what it likes, when it likes.

    told: for each operation, what has left it whole. Data leave it in pieces of any length.
    """

    def __init__(self, rng: Random, journal: MemoryJournal) -> None:
        self.journal = journal
        self.ours, self.theirs = socket.socketpair()
        self.theirs.setblocking(False)
        self.rng = rng
        self.requests: dict[int, Invoke] = {}
        self.output = encode(Ready())
        self.sent = 0
        self.marks: list[tuple[int, Complete]] = []
        self.delivered: dict[int, Complete] = {}
        self.is_alive = True

    def wait(self, timeout_s: float | None = None) -> int:
        return -9

    def kill(self) -> None:
        self.theirs.close()
        self.is_alive = False

    def act(self) -> None:
        """Take what there is, answer some of it, and let a part of that go."""
        if not self.is_alive:
            return
        try:
            data = self.theirs.recv(1 << 20)
        except BlockingIOError:
            data = b""
        at = 0
        while at < len(data):
            index, _, _, _, length = TASK.unpack_from(data, at)
            frame = data[at + TASK.size : at + TASK.size + length]
            assert frame in self.journal.data, "it was sent before it was written"
            self.requests[index] = _decoded(frame)
            at += TASK.size + length
        waiting = list(self.requests)
        for index in self.rng.sample(waiting, self.rng.randint(0, len(waiting))):
            self.answer(index)
        enough = self.sent + self.rng.randint(0, len(self.output) - self.sent)
        if self.rng.random() < 0.7:
            enough = len(self.output)
        self.theirs.sendall(self.output[self.sent : enough])
        self.sent = enough
        while self.marks and self.marks[0][0] <= self.sent:
            _, record = self.marks.pop(0)
            self.delivered[record.invoke] = record
        if self.rng.random() < 0.02 and self.sent > len(encode(Ready())):
            self.kill()

    def answer(self, index: int) -> None:
        requests = self.requests.pop(index)
        if self.rng.random() < 0.2:
            self.output += encode(Opened(index, True))
        if self.rng.random() < 0.2:
            now = time.monotonic_ns()
            self.output += encode_push(requests.session, "message", None, index, now)[1]
        reply: Reply = self.rng.choice([Ok(index), Ok(index), Ok(index), Fail("no"), Info("?")])
        record, frame = encode_completion(index, reply, time.monotonic_ns())
        self.output += frame
        self.marks.append((len(self.output), record))


def _decoded(frame: bytes) -> Invoke:
    found = read_record(frame, 0)
    assert found is not None
    assert isinstance(found[0], Invoke)
    return found[0]


def require_written_by_one(records: Sequence[Record], concurrency: int) -> None:
    """Refuse a journal that a single process with so many workers could not have written."""
    current = list(range(concurrency))
    under_way: dict[int, int] = {}
    last_ns = 0
    for index, record in enumerate(records):
        if isinstance(record, Invoke):
            worker = record.process % concurrency
            assert record.process == record.session == current[worker]
            assert worker not in under_way
            assert record.time_ns >= last_ns
            under_way[worker], last_ns = index, record.time_ns
        elif isinstance(record, Complete):
            invoke = records[record.invoke]
            assert isinstance(invoke, Invoke)
            worker = invoke.process % concurrency
            assert under_way.pop(worker) == record.invoke
            assert record.time_ns >= invoke.time_ns
            if record.outcome == "info":
                current[worker] += concurrency
        elif isinstance(record, Observe):
            assert record.session <= current[record.session % concurrency]
    assert not under_way


@given(
    seed=st.integers(0, 2**32),
    concurrency=st.integers(1, 7),
    processes=st.integers(1, 4),
    is_hasty=st.booleans(),
)
def test_messages_of_several_processes_merge_into_a_valid_journal(
    seed: int, concurrency: int, processes: int, is_hasty: bool
) -> None:
    """No message of a process is lost either. is_hasty: most operations are given up."""
    rng, peers, journal = Random(seed), list[Peer](), MemoryJournal()

    class Peers:
        def __init__(self) -> None:
            self.processes = processes
            self.assignment = assignment(
                concurrency=concurrency, limit_s=1e-9 if is_hasty else DEADLINE_S
            )

        def begin(self, position: int) -> tuple[Peer, socket.socket]:
            peers.append(Peer(rng, journal))
            return peers[-1], peers[-1].ours

    def act(sources: Any, timeout_s: float) -> Any:
        for peer in peers:
            peer.act()
        return wait_until_readable(sources, 0)

    with (
        patch.object(spread_module, "wait_until_readable", act),
        patch.object(spread_module, "WATCH_S", 0.0 if is_hasty else 0.05),
        patch.object(spread_module, "close_all", lambda _: None),
        patch.object(event_interpreter, "FIRST_PAUSE_S", 0.0),
    ):
        made: Any = MultiprocessInterpreter
        interpreter = made(journal=journal, program=Peers(), nodes=("a", "b"))
        interpreter.run(limit(repeat(once("write", 1, 2)), 40))
        interpreter.close()
    records = journal.read()
    require_written_by_one(records, concurrency)
    ends = {record.invoke: record for record in records if isinstance(record, Complete)}
    late = {
        note.data["invoke"]: note.data["outcome"]
        for note in records
        if isinstance(note, Note) and "given up" in note.text
    }
    assert len(ends) == 40
    for peer in peers:
        for index, record in peer.delivered.items():
            assert ends[index] == record or late[index] == record.outcome
        peer.theirs.close()
        peer.ours.close()


def test_the_journal_of_a_single_process_is_valid_too() -> None:
    """What the merged journals are held to is true of those of threads."""
    journal = MemoryJournal()
    rng = Random(1)

    class Client:
        def open(self, node: str, session: int) -> None: ...

        def invoke(self, f: str, key: Any, argument: Any, timeout_s: float) -> Reply:
            return rng.choice([Ok(), Ok(), Fail("no"), Info("?")])

        def close(self) -> None: ...

    interpreter = Interpreter(journal=journal, client_factory=Client, nodes=("a",), concurrency=4)
    interpreter.run(limit(repeat(once("write", 1, 2)), 200))
    interpreter.close()
    require_written_by_one(journal.read(), 4)
