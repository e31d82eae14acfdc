"""The parts of the cluster `kubernetes` that need no Kubernetes."""

import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from splitbrain import catalog
from splitbrain.cli.main import run_command
from splitbrain.cluster.agent import program
from splitbrain.cluster.kubernetes import cluster, daemons, preflight
from splitbrain.cluster.kubernetes.pods import Pod, assign_pods, pods_in
from splitbrain.cluster.kubernetes.target import Node, Target
from splitbrain.core.errors import UsageError
from splitbrain.core.fault import DrawContext
from splitbrain.core.randomness import Keyed
from splitbrain.core.system import DaemonSpec

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="it creates namespaces")


def item(name: str, phase: str = "Running", **about: object) -> dict:
    metadata = {"name": name, "uid": f"uid-{name}", **about}
    return {
        "metadata": metadata,
        "spec": {"containers": [{"name": "db"}]},
        "status": {"phase": phase},
    }


def pod(name: str, **about: object) -> Pod:
    return Pod.of(item(name, **about))


def names(found: dict[str, Pod]) -> dict[str, str]:
    return {node: one.name for node, one in found.items()}


def test_pods_of_jobs_and_those_that_have_ended_are_no_nodes():
    items = [
        item("db-10"),
        item("db-9"),
        item("old", "Failed"),
        item("b", labels={"job-name": "b"}),
    ]
    assert [one.name for one in pods_in(items)] == ["db-9", "db-10"]


def test_a_pod_of_a_statefulset_only_takes_the_node_of_its_name():
    assert names(assign_pods(["db-1", "db-10"], {}, [pod("db-10")])) == {"db-10": "db-10"}
    twice = [pod("db-1"), pod("db-1", uid="next")]
    assert assign_pods(["db-1", "db-2"], {"db-1": twice[0]}, twice) == {"db-1": twice[0]}


def test_a_pod_with_a_new_name_takes_the_most_similar_node_once_that_is_free():
    before = {"db-a": pod("db-a"), "proxy-a": pod("proxy-a")}
    leaving = pod("proxy-a", deletionTimestamp="now")
    assert names(assign_pods([*before], before, [pod("db-a"), leaving, pod("proxy-b")])) == names(
        before
    )
    found = assign_pods([*before], before, [pod("proxy-b"), pod("db-b")])
    assert names(found) == {"db-a": "db-b", "proxy-a": "proxy-b"}


def test_a_pod_in_the_network_of_its_machine_is_refused():
    described = item("db-0")
    described["spec"]["hostNetwork"] = True
    with pytest.raises(UsageError, match="whole machine"):
        Pod.of(described).require_own_network()


def test_a_pod_knows_the_ports_of_its_probes_and_the_volumes_with_data():
    described = item("db-0", annotations={"kubectl.kubernetes.io/default-container": "db"})
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in ("data", "keys")]
    described["spec"] = {
        "volumes": [{"name": "data", "persistentVolumeClaim": {}}, {"name": "keys", "secret": {}}],
        "initContainers": [{"name": "mesh", "readinessProbe": {"grpc": {"port": 15021}}}],
        "containers": [
            {"name": "metrics", "livenessProbe": {"exec": {}}},
            {
                "name": "db",
                "ports": [{"containerPort": 5432}, {"name": "api", "containerPort": 8008}],
                "livenessProbe": {"httpGet": {"port": "api"}},
                "volumeMounts": mounts,
            },
        ],
    }
    found = Pod.of(described)
    assert (found.probed_ports, found.volumes) == ([8008, 15021], ["/data"])


@pytest.mark.linux
@pytest.mark.parametrize("source", ["", "db", "db/", "/app=db", "db/deployment/web"])
def test_a_source_that_names_no_pods_is_explained(source, capsys):
    assert run_command(["doctor", "--cluster", f"kubernetes:{source}"]) == 254
    assert "NAMESPACE/statefulset/NAME" in capsys.readouterr().err


def target(_source: str) -> Target:
    kubectl = Mock(**{"attempt.return_value": (0, b"", b"")})
    return Target(kubectl=kubectl, nodes={"db-0": Node("db", ["db"])}, manifests=[{}])


@pytest.mark.linux
def test_doctor_names_the_setting_that_forbids_user_namespaces(monkeypatch):
    signs = Mock(works=False, chrooted=False, container=None, release="6.8", apparmor_restricts=1)
    monkeypatch.setattr(preflight, "find_target", target)
    monkeypatch.setattr(preflight, "signs", lambda: signs)
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    (lacks,) = (lacks for _, status, lacks in preflight.examine("") if status == "MISSING")
    assert "apparmor_restrict_unprivileged_userns=0" in lacks[0][1]


def test_a_pod_is_entered_only_once_it_has_a_process(monkeypatch):
    processes = [[], [], ["sandbox"]]
    monkeypatch.setattr(program.pods, "processes_of", lambda _: processes.pop(0))
    monkeypatch.setattr(cluster, "find_target", target)
    monkeypatch.setattr(cluster, "ask", lambda _, name, request: program._COMMANDS[name](request))
    pods, host, new = cluster.Kubernetes("", 1), Mock(pod=None), replace(pod("db-0"), address="a")
    pods._hosts, pods._fault_pods, pods._watch = {"db-0": host}, Mock(), Mock(pods={"db-0": new})
    pods._catch_up("db-0")
    assert not host.enter.called
    pods._await_entry("db-0", new)
    assert (host.enter.call_count, processes, pods.topology.addresses["db-0"]) == (1, [], "a")


@pytest.mark.parametrize("kind", ["pod-delete", "pod-evict"])
def test_random_faults_do_not_wait_for_a_pod_s_own_grace_period(kind):
    faults = catalog.nemesis(kind).draw(Keyed.of(1), DrawContext(nodes=("a", "b"), time_limit_s=60))
    assert 1 <= max(fault.params["grace_s"] for fault in faults) <= 5


def test_new_writes_the_role_and_the_image(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert run_command(["new", "kubernetes"]) == 0
    assert "pods/eviction" in Path("splitbrain-role.yaml").read_text()
    assert "nftables" in Path("splitbrain-faults.Dockerfile").read_text()


def in_namespaces(code: str, folder: Path) -> None:
    environment = {**os.environ, "SPLITBRAIN_ROOT": str(folder), "SPLITBRAIN_POD_RUN": "run"}
    argv = ("unshare", "-nmpf", "--mount-proc", "--kill-child", sys.executable, "-c", code)
    subprocess.run(argv, env=environment, check=True, timeout=120)


EXPIRING = """
import os, subprocess
from splitbrain.cluster.agent.network import expiry, probe
from splitbrain.cluster.agent import paths
from splitbrain.cluster.agent.faults import partition
from splitbrain.cluster.agent.tool import wait_until
peer = subprocess.Popen(["unshare", "-n", "sh", "-c", "echo; exec sleep 200"], stdout=-1)
peer.stdout.readline()
os.system(f'''ip link add here type veth peer name there netns {peer.pid}
ip address add 192.0.2.1/24 dev here; ip link set here up
nsenter -t {peer.pid} -n sh -c "ip address add 192.0.2.2/24 dev there; ip link set there up" ''')
def is_reached(): return bool(probe.reach({"addresses": ["192.0.2.2"]})["reached"])
paths.make_folders()
expiry.TIMEOUT_S = 1
partition.cut({"layer": "cut", "addresses": ["192.0.2.2"]})
assert wait_until(is_reached, 60)
expiry.TIMEOUT_S, expiry._RENEW_S = 600, 0
expiry.renew()
assert not is_reached()
"""


@pytest.mark.thorough
@needs_root
def test_rules_expire_unless_they_are_renewed(tmp_path):
    in_namespaces(EXPIRING, tmp_path)


VERSION_2 = """
import os, pathlib, subprocess
from splitbrain.cluster.agent import paths, pods
subprocess.run(("mount", "-t", "cgroup2", "none", paths.ROOT), check=True)
own = pathlib.Path("/proc/self/cgroup").read_text().partition("0::/")[2].strip()
uid = f"{os.urandom(4).hex()}-12ab-34cd"
pod = pathlib.Path(paths.ROOT, own, f"kubepods-pod{uid.replace('-', '_')}.slice")
groups = [pod / f"cri-containerd-{name}.scope" for name in ("5a4db0c5", "c0417a14e5")]
started = [subprocess.Popen(("sleep", "100")) for _ in range(3)]
try:
    for group, process in zip(groups, started):
        group.mkdir(parents=True)
        (group / "cgroup.procs").write_text(str(process.pid))
    assert [one.pid for one in pods.processes_of(uid)] == [one.pid for one in started[:2]]
    assert [one.pid for one in pods.processes_of("c0417a14e5")] == [started[1].pid]
finally:
    for process in started:
        process.kill(), process.wait()
    for group in (*groups, pod):
        group.rmdir()
"""


@pytest.mark.thorough
@needs_root
def test_pods_and_containers_are_found_in_control_groups_of_version_2(tmp_path):
    if "\n0::/" not in "\n" + Path("/proc/self/cgroup").read_text():
        pytest.skip("this machine has no control groups of version 2")
    in_namespaces(VERSION_2, tmp_path)


def test_a_pod_is_not_awaited_once_another_has_failed_to_start(monkeypatch):
    monkeypatch.setattr(daemons, "START_LIMIT_S", 0)
    host = Mock(return_value=Mock(pod=None))
    pods = daemons.PodDaemons(host, {})
    pods._give_up_s = 0
    pods._await_daemon("db-0", DaemonSpec(name="db", argv=("db",)))
    host.assert_not_called()
