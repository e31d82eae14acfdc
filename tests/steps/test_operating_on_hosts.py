"""A test operates real daemons: files, commands, settings, starts, armed faults and signals."""

import asyncio
import json
import os
import re
from dataclasses import replace

import pytest

from splitbrain import DaemonSpec, RedisProtocol, StepError, System, WaitTimeoutError
from splitbrain.cluster.ssh.control import CHANNELS
from splitbrain.core.script import read_transcript

pytestmark = [pytest.mark.embedded, pytest.mark.packages("redis-server")]


class Single(System):
    usual_nodes = 1
    recovery_bound_s = 3.0
    client = RedisProtocol(port=6379)

    def daemons(self, node, topology):
        flags = "--protected-mode no --dir /var/lib/single --appendonly yes --appendfsync always"
        argv = ("/usr/bin/redis-server", *flags.split())
        return [
            DaemonSpec(name="redis", argv=argv, data_dirs=("/var/lib/single",), ready_port=6379)
        ]


def adding(*arguments):
    return lambda node, spec: spec.with_arguments(*arguments)


def read_setting(cluster, name, node="n1"):
    return cluster.run(node, f"redis-cli -h {node} config get {name}").stdout.split()[-1]


def test_files_and_commands(splitbrain):
    large = os.urandom(1_000_000)
    with splitbrain.start(system=Single, load=False) as cluster:
        assert cluster.client().write("k", 1)
        host = cluster.host("n1")
        host.put(large, "/var/new/large")
        assert host.get("/var/new/large") == large
        assert host.get("/var/new/large", offset=5, limit_bytes=3) == large[5:8]
        assert host.run(["cat"], stdin=large).stdout == large
        assert not host.run("false", check=False)
        assert asyncio.run(cluster.aio.host("n1").run("cat", stdin="é")).stdout == "é".encode()
        with pytest.raises(StepError, match="missing"):
            host.get("/var/missing")

        assert cluster.run("n1", "cat", stdin="a", wait=False).wait().stdout == "a"
        with pytest.raises(StepError, match="exited with 3: oh"):
            cluster.run("n1", "echo oh; exit 3", wait=False).wait()
        sleeper = cluster.run("n1", "echo early; sleep 987; echo late", wait=False)
        with pytest.raises(WaitTimeoutError):
            sleeper.wait(timeout_s=0.2)
        assert sleeper.stop().stdout == "early\n"
        assert not cluster.run("n1", ["pgrep", "-fx", "sleep 987"], check=False)
        cluster.run("n1", "sleep 986", wait=False)

    page = (cluster.result.result.path / "report.html").read_text()
    assert "<pre>n1$ echo oh; exit 3\noh\n(it exited with 3)</pre>" in page
    assert "<pre>n1$ cat\né</pre>" in page
    assert "bytes are left out" in page

    (guard,) = cluster.result.result.warnings
    assert "the end of the test killed `sh -c 'sleep 986'`" in guard
    replay = splitbrain.run(replay=cluster.result.result.path)
    assert not replay.valid
    problem = read_transcript(replay.result.evidence.facts).problem
    assert re.search(r"cannot repeat the step at test_operating_on_hosts.py:\d+: its data", problem)


@pytest.mark.slow("other cases in CI take all its branches")
def test_more_commands_run_in_the_background_than_a_connection_has_channels(splitbrain):
    with splitbrain.start(system=Single, workload="none") as cluster:
        sleepers = [cluster.run("n1", "sleep 985", wait=False) for _ in range(CHANNELS + 1)]
        assert int(cluster.run("n1", ["pgrep", "-cfx", "sleep 985"]).stdout) == len(sleepers)
        for sleeper in sleepers:
            sleeper.stop()


def test_what_never_happened_or_failed_unseen_is_no_pass(splitbrain):
    with pytest.raises(AssertionError), splitbrain.start(system=Single, load=False) as cluster:  # noqa: PT012
        assert cluster.client().write("k", 1)
        cluster.run("n1", "exit 3", wait=False)
        cluster.file_crash("n1", call="rename", wait=False)
        cluster.sleep(0.5)
    unfired, unseen = read_transcript(cluster.result.result.evidence.facts).missed_situations
    assert "file-crash-1 was armed, but never fired" in unfired
    assert "exited with 3" in unseen


def wrapped(script):
    return lambda node, spec: replace(spec, argv=("/bin/sh", "-c", script, "sh", *spec.argv))


def test_start_waits_for_a_daemon_that_is_exiting_or_was_only_launched(splitbrain):
    gated = wrapped(
        'until test -e /var/go; do sleep 0.05; done; "$@"; rm /var/go; sleep 0.7; touch /var/go'
    )
    with splitbrain.start(system=Single, workload="none", stopped="all") as cluster:
        cluster.start("n1", configure=gated, wait=False)
        assert not cluster.run("n1", "redis-cli ping", check=False)
        cluster.run("n1", "touch /var/go")
        cluster.start("n1")
        cluster.run("n1", "redis-cli ping && redis-cli shutdown")
        cluster.start("n1")
        cluster.run("n1", "redis-cli ping")


@pytest.mark.slow("other cases in CI take all its branches")
def test_start_notices_an_exit_just_after_the_port_has_opened(splitbrain):
    failing = wrapped('"$@" & until redis-cli ping; do :; done; sleep 0.25; kill $!; exit 3')
    with splitbrain.start(system=Single, workload="none", stopped="all") as cluster:
        with pytest.raises(StepError, match="ended"):
            cluster.start("n1", configure=failing)
        cluster.start("n1")


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_settings_starts_and_their_replay(splitbrain):
    limit = 77
    arguments = {"stopped": "all", "configure": adding("--maxclients", str(limit))}
    with splitbrain.start(system=Single, load=False, **arguments) as cluster:
        assert not cluster.run("n1", "redis-cli ping", check=False)
        with pytest.raises(StepError, match=r"redis ended.*nonsense"):
            cluster.start("n1", configure=adding("--nonsense", "1"))
        cluster.start("n1")
        assert cluster.client().write("k", 1)

        cluster.start("n1", configure=adding("--timeout", "55"))
        cluster.kill("n1").heal()
        assert cluster.daemons("n1")[0].argv[-4:] == ("--maxclients", "77", "--timeout", "55")
        cluster.run("n1", "redis-cli config get maxclients | grep -x 77")
        cluster.run("n1", "redis-cli config get timeout | grep -x 55")
        assert cluster.client().read("k").result == 1
    assert splitbrain.run(replay=cluster.result.result.path, trust=True).valid


def test_a_crash_after_a_late_start_is_accused(splitbrain):
    arguments = {"stopped": "n1", "expect": "crash-in-log"}
    with splitbrain.start(system=Single, load=False, **arguments) as cluster:
        with pytest.raises(StepError):
            cluster.start("n1", configure=adding("--nonsense", "1"))
        cluster.start("n1", configure=adding("--enable-debug-command", "yes"))
        assert cluster.client().write("k", 1)
        cluster.run("n1", "redis-cli debug segfault", check=False)
        cluster.sleep(1)
    assert "no-recovery" in cluster.result.anomalies


def test_traps_fire_in_a_first_start_and_fail_single_calls(splitbrain):
    set_ups = []

    class WithSetUp(Single):
        def after_start(self, *_):
            set_ups.append("done")

    with splitbrain.start(system=WithSetUp, load=False, stopped="all") as cluster:
        with cluster.file_crash("n1", point="redis: mkdir appendonlydir #1", wait=False) as crash:
            cluster.start("n1")
            assert crash.wait().proof["held"]["n1"]["file"] == "appendonlydir"
            assert cluster.run("n1", "ls /var/lib/single").stdout == ""
            assert not set_ups
        assert set_ups
        assert cluster.client().write("k", 1)
        with cluster.inject("file-error", "n1", call="sync", wait=False) as error:
            assert not cluster.client().write("k", 2).is_ok  # Redis exits
        assert error.proof["failed"]["n1"]["error"] == "EIO"
        assert cluster.wait_until(lambda: cluster.client().write("k", 3).is_ok)


def test_armed_faults_and_signals(splitbrain):
    with splitbrain.start(system=Single, load=False) as cluster:
        client = cluster.client()
        assert client.write("k", 1)
        with cluster.file_crash("n1", call="write", files="*.aof", wait=False) as crash:
            assert not client.write("k", 2).is_ok
        assert crash.proof["held"]["n1"]["file"].endswith(".aof")
        with cluster.thread_pause("n1", at="before sync*", once=True, wait=False) as pause:
            held_up = client.background.write("k", 4)
            assert pause.wait(timeout_s=5).proof["paused"]
        held_up.wait()

        assert cluster.signal("n1", "SIGHUP").proof["n1"]["outcome"] == "went on"
        with cluster.signal("n1", "STOP", process="redis-server"):
            assert not cluster.run("n1", "timeout 0.3 redis-cli ping", check=False)
        assert client.write("k", 3)
        with cluster.signal("n1", "SIGSEGV"):  # Redis reports that as a crash
            assert not client.read("k").is_ok
        assert client.read("k").result == 3
        with pytest.raises(StepError, match="they have redis-server"):
            cluster.signal("n1", "SIGHUP", process="nothing")
        cluster.signal("n1", "SIGSTOP")  # which the end resumes
        cluster.sleep(0.2)


@pytest.mark.packages("etcd-client")
def test_etcd_grows_from_one_member(splitbrain):
    def join(*members):
        peers = ",".join(f"{name}=http://{name}:2380" for name in members)
        state = "new" if len(members) == 1 else "existing"
        return adding(f"--initial-cluster={peers}", f"--initial-cluster-state={state}")

    with splitbrain.start(system="etcd", nodes=3, stopped="all", load=False) as cluster:
        cluster.start("n1", configure=join("n1"))
        assert cluster.client("n1").write("k", 1)
        cluster.run("n1", "etcdctl --endpoints n1:2379 member add n2 --peer-urls http://n2:2380")
        with pytest.raises(StepError, match="member count is unequal"):
            cluster.start("n2", configure=join("n1", "n2", "n3"))
        cluster.start("n2", configure=join("n1", "n2"))
        assert cluster.wait_until(lambda: cluster.client("n2").read("k")).result == 1
    assert cluster.result.result.evidence.facts["system_version"].startswith("etcd 3.")


class WithRegistry(Single):
    def daemons(self, node, topology):
        argv = ("/usr/bin/redis-server", "--protected-mode", "no", "--port", "7000")
        registry = DaemonSpec(name="registry", argv=argv, ready_port=7000, serves_all_nodes=True)
        return [registry, *super().daemons(node, topology)]


def test_a_daemon_that_serves_all_nodes_runs_before_its_node_starts(splitbrain):
    with splitbrain.start(system=WithRegistry, nodes=2, stopped="all", workload="none") as cluster:
        assert cluster.run("n1", "redis-cli -p 7000 ping")
        assert not cluster.run("n1", "redis-cli ping", check=False)

        cluster.start("n1", configure=adding("--timeout", "55"))
        for port in (6379, 7000):
            assert "55" in cluster.run("n1", f"redis-cli -p {port} config get timeout").stdout

        cluster.stop("n2", for_good=True).heal()
        assert not cluster.run("n2", "redis-cli -p 7000 ping", check=False)


class WithSetUp(Single):
    def after_start(self, topology):
        topology.host("n1").run(["redis-cli", "config", "set", "min-replicas-to-write", "0"])


def test_an_operation_that_fails_before_the_set_up_says_so(splitbrain):
    refusing = adding("--min-replicas-to-write", "1")
    with splitbrain.start(system=WithSetUp, nodes=2, stopped=["n2"], load=False) as cluster:
        cluster.start("n1", configure=refusing)
        assert not cluster.client("n1").write("k", 1).is_ok
        cluster.start("n2")
        assert cluster.client("n1").write("k", 2)
        cluster.stop("n2", for_good=True)  # the two servers share no data
    (warning,) = read_transcript(cluster.result.result.evidence.facts).warnings
    assert warning.endswith("before the system's after_start, which waits for n2")


class NeverSettled(Single):
    settle_limit_s = 3600.0

    def unsettled(self, topology):
        return None if len(topology.nodes) == 2 else "no quorum"


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.timeout(120)
def test_without_a_workload_the_end_does_not_wait_for_a_lost_quorum(splitbrain):
    with splitbrain.start(system=NeverSettled, nodes=2, workload="none") as cluster:
        cluster.stop("n2", for_good=True)
        assert cluster.run("n1", "redis-cli ping")


@pytest.mark.slow("CI configures and starts stopped nodes with etcd")
def test_redis_takes_a_flag_and_does_without_a_node(splitbrain):
    def configure(node, spec):
        return (
            spec.with_arguments("--timeout", "55") if (node, spec.name) == ("n2", "redis") else spec
        )

    with splitbrain.start(system="redis", nodes=3, configure=configure, stopped=["n3"]) as cluster:
        assert [read_setting(cluster, "timeout", node) for node in ("n1", "n2")] == ["0", "55"]
        cluster.wait_for_operations(50)


@pytest.mark.slow("CI configures and starts stopped nodes with etcd")
def test_nats_reads_an_edited_file(splitbrain):
    with splitbrain.start(system="nats", nodes=3, stopped="all", load=False) as cluster:
        host, path = cluster.host("n2"), cluster.daemons("n2")[0].argv[-1]
        edited = host.get(path) + b"max_payload: 54321\n"
        host.put(edited, path)
        cluster.start("all")
        cluster.kill("n2").heal()
        assert host.get(path) == edited
        greeting = cluster.run("n2", ["bash", "-c", "head -1 </dev/tcp/n2/4222"]).stdout
        assert '"max_payload":54321' in greeting
        reloaded = cluster.watch_log("Reloaded server configuration", node="n2")
        cluster.signal("n2", "SIGHUP")
        reloaded.wait()
        cluster.resume_load()
        cluster.wait_for_operations(50)
        cluster.stop("n3", for_good=True)
        cluster.wait_for_operations(50)


@pytest.mark.slow("CI configures and starts stopped nodes with etcd")
def test_patroni_takes_a_tag_and_is_frozen_alone(splitbrain):
    with splitbrain.start(system="patroni", nodes=3, stopped="all", load=False) as cluster:
        host, path = cluster.host("n3"), cluster.daemons("n3")[-1].argv[-1]
        host.put(json.dumps({**json.loads(host.get(path)), "tags": {"nofailover": True}}), path)
        cluster.start("all")
        assert "nofailover" in cluster.run("n3", ["patronictl", "-c", path, "list"]).stdout
        cluster.wait_until_settled()
        with cluster.signal("n3", "SIGSTOP", daemon="patroni") as frozen:
            assert frozen.proof["n3"]["outcome"] == "stopped"
            assert cluster.run("n3", "pg_isready -h n3")
        with cluster.signal("n3", "SIGKILL", daemon="patroni"):
            assert cluster.run("n3", "pg_isready -h n3")
        cluster.resume_load()
        cluster.wait_for_operations(50)
