"""What a test sees of real daemons that restart, or fail to."""

import socket

import pytest

from splitbrain import DaemonSpec, Ok, RedisProtocol, StepError, System, UsageError

pytestmark = [pytest.mark.embedded, pytest.mark.packages("redis-server")]

CONFIG = "/etc/single.conf"
PORT = 6379


class Single(System):
    usual_nodes = 1
    recovery_bound_s = 2.0
    client = RedisProtocol(port=PORT)

    def install(self, host, topology):
        lines = ("protected-mode no", "dir /var/lib/single", "appendonly yes", "appendfsync always")
        host.put("".join(f"{line}\n" for line in lines).encode(), CONFIG)

    def daemons(self, node, topology):
        argv = ("/usr/bin/redis-server", CONFIG)
        data_dirs = ("/var/lib/single",)
        return [DaemonSpec(name="redis", argv=argv, data_dirs=data_dirs, ready_port=PORT)]


class PlainClient:
    """Has no base class, and connects only in `open`."""

    def __init__(self, addresses):
        self.addresses = addresses

    def open(self, node, session):
        with socket.create_connection((self.addresses[node], PORT), 5) as connection:
            self.stream = connection.makefile("rwb", 0)  # which keeps it open

    def invoke(self, f, key, argument, timeout_s):
        if f == "write":
            self.stream.write(f"SET {key} {argument}\r\n".encode())
            assert self.stream.readline() == b"+OK\r\n"
            return Ok()
        self.stream.write(f"GET {key}\r\n".encode())
        is_missing = self.stream.readline() == b"$-1\r\n"
        return Ok(None if is_missing else int(self.stream.readline()))

    def close(self):
        self.stream.close()


class Plain(Single):
    def client(self, vocabulary, topology):
        return lambda: PlainClient(topology.addresses)


@pytest.mark.slow("other cases in CI take all its branches", but=["Plain-None-False"])
@pytest.mark.parametrize(
    ("system", "processes", "keeps_session"),
    [
        (Single, None, True),
        (Single, 1, True),
        (Plain, None, False),
    ],
)
def test_the_first_operation_after_a_restart_works(splitbrain, system, processes, keeps_session):
    with splitbrain.start(system=system, load=False, client_processes=processes) as cluster:
        client = cluster.client()
        assert client.write("k", 1)
        cluster.kill("n1").heal()
        assert client.read("k").result == 1
        cluster.rolling_restart()
        assert client.write("k", 2)

        assert cluster.run("n1", "true")
        assert not cluster.run("n1", "false", check=False)
        with pytest.raises(UsageError, match=r"use its \.stdout"):
            assert cluster.run("n1", "echo a") != "a"

    write, read, *_ = cluster.result.history
    assert (write.session == read.session) == keeps_session


@pytest.mark.slow("other cases in CI take all its branches")
def test_clients_reconnect_across_finish(splitbrain):
    with splitbrain.start(system=Single, load=False) as cluster:
        first, second = cluster.client(session=0), cluster.client(session=1)
        assert first.write("k", 1)
        cluster.kill("n1").heal()
        assert second.write("k", 2)
        cluster.finish()
        assert first.write("k", 3)
        cluster.kill("n1").heal()
        assert second.read("k").result == 3


@pytest.mark.slow("other cases in CI take all its branches")
def test_healing_raises_until_the_daemon_is_repaired(splitbrain):
    with splitbrain.start(system=Single, rate=30) as cluster:
        with cluster.stop("n1") as down:
            cluster.run("n1", f"echo nonsense >> {CONFIG}")
            for _ in range(2):
                with pytest.raises(
                    StepError, match=r"not come up after stop-1.*nonsense"
                ) as raised:
                    down.heal()
                assert raised.value.has_daemon_exited
            cluster.sleep(3 * Single.recovery_bound_s)  # which the system must not be blamed for
            cluster.run("n1", f"sed -i /nonsense/d {CONFIG}")
        assert cluster.client().write("k", 1)


class Sealed(System):
    """Refuses to start once its file has changed."""

    usual_nodes = 2

    def daemons(self, node, topology):
        script = (
            "cd /var/lib/sealed; test -e seal || seq 999 > seal; seq 999 | cmp - seal && "
            f"exec redis-server --port {PORT}"
        )
        argv, data_dirs = ("/bin/sh", "-c", script), ("/var/lib/sealed",)
        return [DaemonSpec(name="sealed", argv=argv, data_dirs=data_dirs, ready_port=PORT)]


def test_a_node_with_damaged_files_may_refuse_to_start(splitbrain):
    with splitbrain.start(system=Sealed, workload="none") as cluster:
        cluster.corruption("n2").heal()
        assert not cluster.run("n2", "redis-cli ping", check=False)
        with cluster.stop("n1") as down:
            cluster.run("n1", "echo more >> /var/lib/sealed/seal")
            with pytest.raises(StepError, match="did not come up"):
                down.heal()
            cluster.run("n1", "rm /var/lib/sealed/seal")


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_a_client_that_stays_is_not_served_by_the_primary(splitbrain):
    with splitbrain.start(system="redis", nodes=3, load=False) as cluster:
        replica = cluster.others(cluster.leader())[0]
        assert cluster.client(replica).write("k", 1)
        reader = cluster.client(replica, stay=True)
        cluster.wait_until_settled()
        answer = reader.read("k")
        assert (answer.result, answer.served_by) == (1, replica)
        with cluster.kill(replica, daemon="redis"):
            assert not reader.read("k").is_ok
            assert cluster.client(replica).read("k").is_ok
