"""Stress load on embedded hosts."""

import json
import os

import pytest

from splitbrain.cluster.agent.layers import short_name
from splitbrain.cluster.agent_client import ask
from splitbrain.core.errors import HarnessError, RemoteError
from splitbrain.core.facets import StressLoad

pytestmark = pytest.mark.embedded


def records(cluster):
    found = cluster.host("n1").run(["sh", "-c", "ls /run/splitbrain/stress-*.json"], check=False)
    return found.stdout.split()


def nothing_left(cluster):
    host = cluster.host("n1")
    assert records(cluster) == []
    assert host.run(["ls", "/var/lib/splitbrain/intent"]).stdout == b""
    assert host.run(["ls", "/var/lib/splitbrain/stress"], check=False).stdout == b""


def children(cluster, layer):
    record = f"/run/splitbrain/stress-{short_name(layer)}.json"
    pid = json.loads(cluster.host("n1").get(record))["pid"]
    done = cluster.host("n1").run(["pgrep", "-P", str(pid)], check=False)
    return pid, done.stdout.split()


def test_load_uses_the_requested_resources_and_ends(one, wait_until):
    requested = StressLoad(cpu_workers=2, memory_mb=64, io_workers=1, io_mb=4)
    proof = one.stress.stress("busy", {"n1": requested})["n1"]
    assert proof["workers"] == 4
    assert proof["cpu_s"] > 0
    assert proof["memory_mb"] >= 64
    assert proof["written_mb"] >= 1
    _, workers = children(one, "busy")
    one.stress.stress("more", {"n1": StressLoad(cpu_workers=1)})
    assert len(records(one)) == 2
    one.stress.heal("busy")
    one.stress.heal("busy")
    for pid in workers:
        gone = ["sh", "-c", f"! kill -0 {pid.decode()}"]
        wait_until(lambda gone=gone: one.host("n1").run(gone, check=False).exit_status == 0, "dead")
    assert len(records(one)) == 1
    one.stress.heal("more")
    nothing_left(one)


def test_a_loaded_host_leaves_the_other_processors_to_its_neighbours(one):
    one.stress.stress("busy", {"n1": StressLoad(cpu_workers=1)})
    (worker,) = children(one, "busy")[1]
    status = one.host("n1").run(["cat", f"/proc/{int(worker)}/status"]).stdout.decode()
    assert f"Cpus_allowed_list:\t{max(os.sched_getaffinity(0))}\n" in status
    assert int(one.host("n1").run(["nproc"]).stdout) == 1
    one.stress.heal("busy")
    assert int(one.host("n1").run(["nproc"]).stdout) == len(os.sched_getaffinity(0))


def test_load_is_bounded(one, wait_until):
    with pytest.raises(RemoteError, match=r"n1: stress: 65 workers are more than 64"):
        one.stress.stress("x", {"n1": StressLoad(cpu_workers=65)})
    with pytest.raises(RemoteError, match=r"MB are too much: \d+ MB are free"):
        one.stress.stress("x", {"n1": StressLoad(memory_mb=1 << 20)})
    one.stress.heal("x")
    with pytest.raises(HarnessError, match="'n9', which is not a node"):
        one.stress.stress("x", {"n9": StressLoad(cpu_workers=1)})
    one.stress.stress("short", {"n1": StressLoad(cpu_workers=1, limit_s=0.5)})
    wait_until(lambda: not children(one, "short")[1], "time is up")
    one.stress.heal("short")
    nothing_left(one)


def test_workers_die_with_their_program(one, wait_until):
    one.stress.stress("dies", {"n1": StressLoad(cpu_workers=3)})
    pid, workers = children(one, "dies")
    assert len(workers) == 3
    one.host("n1").run(["kill", "-9", str(pid)])
    for worker in workers:
        gone = ["sh", "-c", f"! kill -0 {worker.decode()}"]
        wait_until(lambda gone=gone: one.host("n1").run(gone, check=False).exit_status == 0, "dead")
    one.stress.stress("heals", {"n1": StressLoad(cpu_workers=1)})
    assert ask(one.host("n1"), "heal", {}) == {"undone": ["stress"]}
    one.stress.heal("dies")
    one.stress.heal("heals")
    nothing_left(one)


def test_load_is_restored_after_a_reboot(one):
    one.stress.stress("stays", {"n1": StressLoad(cpu_workers=1)})
    one.hosts.reboot("n1")
    assert len(children(one, "stays")[1]) == 1
    one.stress.heal("stays")
    nothing_left(one)
