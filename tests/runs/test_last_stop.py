"""A daemon that fails because the end of the run has stopped its peer has not crashed."""

import pytest

from splitbrain import DaemonSpec, System

pytestmark = pytest.mark.embedded

# At SIGTERM it hangs up, and waits for the exit of the worker, which the harness stops after it.
STORE = """
import os, signal, socket, time
server = socket.create_server(("127.0.0.1", 7000))
print("ready", flush=True)
worker, _ = server.accept()
pid = int(worker.recv(99))
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
worker.sendall(b"welcome")
signal.sigwait([signal.SIGTERM])
worker.close()
while os.path.exists(f"/proc/{pid}"):
    time.sleep(0.01)
"""
WORKER = """
import os, socket, time
while (store := socket.socket()).connect_ex(("127.0.0.1", 7000)):
    time.sleep(0.01)
store.sendall(str(os.getpid()).encode())
store.recv(99)
print("ready", flush=True)
store.recv(99)
raise RuntimeError("the store has gone")
"""


class Dependent(System):
    usual_nodes = 1

    def daemons(self, node, topology):
        return [
            DaemonSpec(name=name, argv=("/usr/bin/python3", "-ISc", code), ready_line="ready")
            for name, code in (("store", STORE), ("worker", WORKER))
        ]


def test_an_exit_that_the_last_stop_causes_is_no_crash(splitbrain):
    with splitbrain.start(system=Dependent, workload="none") as cluster:
        cluster.wait_for_log("ready")
    log = (cluster.result.result.path / "logs/n1/worker.log").read_text()
    assert "the store has gone" in log
    assert "ended by itself" not in log
