"""Measure how many operations a second clients perform, in one process and in several.

    python benchmarks/interpreter.py [--json] [--seconds S]

Clients run the register workload as fast as possible and wait for the echo of a loopback socket.
Threads and processes take turns, so that ratios hold on a busy machine. In the last row, client
processes complete every operation at once: it shows the limit of the process that orders and
journals all operations.
"""

import argparse
import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path

import psutil
from echo_clients import SocketClient

from splitbrain.core.operation import REGISTER
from splitbrain.core.workload import Load
from splitbrain.engine.controller.clients.client_process import Assignment
from splitbrain.engine.controller.clients.client_processes import ClientProgram
from splitbrain.engine.controller.clients.interpreter import Interpreter
from splitbrain.engine.controller.clients.multiprocess_interpreter import MultiprocessInterpreter
from splitbrain.engine.store.journal_file import JournalWriter
from splitbrain.generators.timing import UNLIMITED_HZ
from splitbrain.workloads.register import Register

NODES = ("n1", "n2", "n3", "n4", "n5")
CLIENTS = 50
PROCESSES = (1, 2, 4)
NAMES = {
    1: "threads of one process",
    2: "2 processes",
    4: "4 processes",
    0: "replies at once",
}
ROUNDS = 3

ECHO_SERVER = """
import socket, threading
server = socket.create_server(("127.0.0.1", 0), backlog=128)
print(server.getsockname()[1], flush=True)
def serve(connection):
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    while data := connection.recv(4096):
        connection.sendall(data)
while True:
    threading.Thread(target=serve, args=(server.accept()[0],), daemon=True).start()
"""


@dataclass(frozen=True, slots=True, order=True)
class Rate:
    """Operations a second, and the processor time of each in microseconds."""

    hz: float
    journal_us: float
    """In the process that journals, which includes the clients if they are its threads."""
    client_us: float
    """In all client processes."""


def measure(clients: int, processes: int, port: int, seconds: float) -> Rate:
    """Perform operations for some time. processes: 1 means threads of this process."""
    assignment = Assignment(
        system="",
        options={"port": port},
        seed=0,
        vocabulary=REGISTER,
        addresses=dict.fromkeys(NODES, "127.0.0.1"),
        pace=1.0,
        loses_unsynced=False,
        concurrency=clients,
        timeout_s=5.0,
        limit_s=10.0,
    )
    load = Load(seed=1, nodes=NODES, concurrency=clients, time_limit_s=3600.0, rate_hz=UNLIMITED_HZ)
    own = psutil.Process()
    others = set(own.children())
    interpreter: Interpreter | MultiprocessInterpreter
    with tempfile.TemporaryDirectory() as folder:
        journal = JournalWriter(Path(folder) / "journal")
        if processes == 1:
            interpreter = Interpreter(
                journal=journal,
                client_factory=lambda: SocketClient(port),
                nodes=NODES,
                concurrency=clients,
            )
        else:
            program = ClientProgram(
                processes=processes, module="echo_clients", assignment=assignment
            )
            interpreter = MultiprocessInterpreter(journal=journal, program=program, nodes=NODES)
        children = set(own.children()) - others
        began_s, own_s, children_s = (
            time.perf_counter(),
            _processor_s([own]),
            _processor_s(children),
        )
        interpreter.run(Register().main(load), limit_s=seconds)
        passed_s = time.perf_counter() - began_s
        own_s, children_s = _processor_s([own]) - own_s, _processor_s(children) - children_s
        interpreter.close()
        journal.close()
    count = interpreter.count_outcomes()["ok"]
    return Rate(count / passed_s, own_s * 1e6 / count, children_s * 1e6 / count)


def _processor_s(processes: Sequence[psutil.Process] | set[psutil.Process]) -> float:
    return sum(sum(process.cpu_times()[:2]) for process in processes)


@contextmanager
def _echo_server() -> Iterator[int]:
    with subprocess.Popen(
        [sys.executable, "-c", ECHO_SERVER], stdout=subprocess.PIPE, text=True
    ) as server:
        try:
            assert server.stdout is not None
            yield int(server.stdout.readline())
        finally:
            server.kill()


def main() -> None:
    """Measure, and print a row for each number of processes."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("--json", action="store_true", help="print one object a line")
    parser.add_argument("--seconds", type=float, default=1.2, help="length of one measurement")
    options = parser.parse_args()
    with _echo_server() as port:
        rounds = [
            [measure(CLIENTS, count, port, options.seconds) for count in PROCESSES]
            for _ in range(ROUNDS)
        ]
    at_once = [measure(2 * CLIENTS, 3, 0, options.seconds) for _ in range(ROUNDS)]
    rows = [*zip(PROCESSES, zip(*rounds, strict=True), strict=True), (0, at_once)]
    for processes, rates in rows:
        rate = statistics.median_low(rates)
        name = NAMES[processes]
        if options.json:
            print(json.dumps({"name": name, **asdict(rate)}), flush=True)
            continue
        print(
            f"{name:<24} {rate.hz:>8,.0f} operations a second, each {rate.journal_us:.0f} us in "
            f"the process that journals, {rate.client_us:.0f} us in client processes",
            flush=True,
        )


if __name__ == "__main__":
    main()
