"""Two clusters of one system in one run, as roles: each has its own members and its own leader."""

import json
from contextlib import closing, suppress
from http.client import HTTPConnection
from typing import ClassVar

import pytest

from splitbrain import (
    DaemonSpec,
    EtcdProtocol,
    RedisProtocol,
    Role,
    System,
    Topology,
    UsageError,
    WaitTimeoutError,
)
from splitbrain.core.script import AwaitLeader
from splitbrain.engine.controller.script.leaders import Leaders
from splitbrain.user_code.role_systems import WithRoleSystems


class Mirrored(System):
    roles: ClassVar = {
        "main": Role(1, system="etcd", clients=True),
        "standby": Role(3, system="etcd"),
    }
    client = EtcdProtocol()


def ask_etcd(cluster, node, path, **body):
    with closing(HTTPConnection(cluster.address(node), 2379, timeout=60)) as connection:
        connection.request("POST", f"/v3/{path}", json.dumps(body))
        return json.load(connection.getresponse())


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.embedded
@pytest.mark.packages("etcd-client")
def test_an_etcd_is_mirrored_to_another(splitbrain):
    with splitbrain.start(system=Mirrored, rate=10) as cluster:
        for nodes in cluster.roles.values():
            members = ask_etcd(cluster, nodes[0], "cluster/member/list")["members"]
            assert sorted(member["name"] for member in members) == list(nodes)

        main, old = cluster.leader(), cluster.leader(role="standby")
        assert main == "n1"
        assert cluster.address("main") == cluster.address(main)
        with pytest.raises(UsageError, match="the role 'standby' has 3 nodes"):
            cluster.address("standby")
        with cluster.kill(old):
            new = cluster.wait_for_leader(other_than=old)
            assert new in cluster.roles["standby"]

        source, target = (f"{cluster.peer_address(node)}:2379" for node in (main, new))
        mirror = f"etcdctl --endpoints {source} make-mirror --prefix abc {target}"
        cluster.run(new, f"nohup {mirror} >/dev/null 2>&1 &")

        def is_mirrored(key):
            return "kvs" in ask_etcd(cluster, new, "kv/range", key=key)

        first, second = "YWJjMQ==", "YWJjMg=="  # abc1 and abc2
        ask_etcd(cluster, main, "kv/put", key=first)
        cluster.wait_until(lambda: is_mirrored(first))
        with cluster.partition("standby"):
            ask_etcd(cluster, main, "kv/put", key=second)
            with pytest.raises(WaitTimeoutError):
                cluster.wait_until(lambda: is_mirrored(second), timeout_s=0.5)
            assert cluster.leader(role="standby") in cluster.roles["standby"]
        cluster.wait_until(lambda: is_mirrored(second))


class Chain(System):
    """Each Redis copies the one before it, and the first one copies the role `follows`."""

    def __init__(self, follows: str = ""):
        self.follows = follows

    def daemons(self, node, topology):
        sources = topology.addresses_of(self.follows)[:1] if self.follows else []
        sources += [topology.addresses[at] for at in topology.nodes[: topology.nodes.index(node)]]
        argv = ("/usr/bin/redis-server", "--protected-mode", "no", "--dir", "/tmp")
        argv += ("--repl-diskless-sync-delay", "0")
        argv += ("--replicaof", sources[-1], "6379") if sources else ()
        return [DaemonSpec(name="redis", argv=argv, ready_port=6379)]

    def primaries(self, topology):
        return topology.nodes[:1]


class WithStandby(System):
    roles: ClassVar = {
        "main": Role(1, system=Chain, clients=True),
        "standby": Role(2, system=Chain, options={"follows": "main"}),
    }
    client = RedisProtocol()


@pytest.mark.embedded
@pytest.mark.thorough
@pytest.mark.packages("redis-server")
def test_a_standby_of_the_same_class_looks_up_its_source(splitbrain):
    redis = pytest.importorskip("redis")
    with splitbrain.start(system=WithStandby, rate=10) as cluster:
        assert [cluster.leader(role=role) for role in cluster.roles] == ["n1", "n2"]
        with redis.Redis(cluster.address("n1")) as main, redis.Redis(cluster.address("n3")) as last:
            main.set("mine", 1)

            def has_arrived():
                with suppress(redis.BusyLoadingError):
                    return last.get("mine") == b"1"

            cluster.wait_until(has_arrived)
            assert last.info("replication")["master_host"] == cluster.peer_address("n2")
        cluster.wait_for_operations(10)


class Down(System):
    def primaries(self, topology):
        raise ConnectionRefusedError


def test_only_the_system_in_question_is_asked_for_its_leader():
    roles = {
        "down": Role(system="down", nodes=("n1",)),
        "main": Role(system="chain", nodes=("n2",), clients=True),
        "standby": Role(system="chain", nodes=("n3", "n4")),
        "mute": Role(system="mute", nodes=("n5",)),
    }
    topology = Topology(addresses={f"n{at}": f"127.0.0.{at}" for at in range(1, 6)}, roles=roles)
    parts = {"down": Down(), "main": Chain(), "standby": Chain(), "mute": System()}
    leaders = Leaders(WithRoleSystems(System(), parts), topology, wrap=lambda query: query)

    def ask(**fields):
        return leaders.choose_query(AwaitLeader(1, **fields))()

    assert ask() == ("n2",)
    assert ask(role="standby") == ask(other_than=("n4",)) == ("n3",)
    with pytest.raises(UsageError, match="cannot tell who leads"):
        ask(role="mute")
    with pytest.raises(UsageError, match=r"there is no role 'stanby'; .*standby"):
        ask(role="stanby")
