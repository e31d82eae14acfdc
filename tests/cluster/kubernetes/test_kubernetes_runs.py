"""Runs on the pods of a real Kubernetes."""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from kubernetes_cluster import HERE, KubernetesCluster
from portable_steps import write_portable_test
from short_hunt import assert_found, short_hunt

from splitbrain.util.polling import wait_until

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(900)]

ETCD = "kubernetes:db/statefulset/etcd"
KINDS = ("partition", "packets", "kill", "pause", "clock", "dns", "pod-delete", "pod-evict")
LIMIT_S = 120

# Prints what faults have left: jobs, and for each etcd its state, tables, marks and clock.
LEFT = """
kubectl get jobs,pods -A -l splitbrain-run -o name
for pid in $(pgrep -f '^etcd --name=etcd-'); do
    grep -q 'State:.[Tt]' /proc/$pid/status && echo paused
    grep -q 'TracerPid:.0$' /proc/$pid/status || echo traced
    nsenter -t $pid -n nft list tables
    nsenter -t $pid -n ip -o link | grep -o splitbrain0
done
grep -qs /dev/splitbrain /proc/[0-9]*/mountinfo && echo mounted
true
"""
SKEW = """import email.utils, sys, time, urllib.request
shown = urllib.request.urlopen(f"http://{sys.argv[1]}:2379/version", timeout=5).headers["Date"]
print(round((email.utils.parsedate_to_datetime(shown).timestamp() - time.time()) / 600) * 600)
"""


def fault(kind: str, node: str, start: float | str, duration_s: float, **params: object) -> object:
    """start: a time, or the fault whose healing it waits for."""
    return {
        "id": f"{kind}-{node}",
        "kind": kind,
        "start": {"after": start, "healed": True} if isinstance(start, str) else {"at_s": start},
        "duration_s": duration_s,
        "target": [node],
        "params": params,
    }


def schedule(*faults: object) -> tuple[str, str]:
    Path("faults.json").write_text(json.dumps({"version": 1, "faults": faults}))
    return "--schedule", "faults.json"


def stored(name: str) -> str:
    return Path("store/latest", name).read_text()


def faults_of(result: dict) -> list[dict]:
    return result["checkers"]["faults"]["stats"]["faults"]


def proved_kinds(result: dict) -> list[str]:
    faults = faults_of(result)
    return sorted(fault["kind"] for fault in faults if not (fault["missed"] or fault["unproved"]))


class Database:
    """Three etcd pods in the namespace `db`, and a user who has only the Role there."""

    def __init__(self, cluster: KubernetesCluster) -> None:
        self.cluster = cluster

    def kubectl(self, *words: str) -> str:
        return self.cluster.run("kubectl", "-n=db", *words)

    def splitbrain(self, command: str, *words: str, status: int | None = 0) -> str:
        argv = ("splitbrain", command, "--cluster", ETCD, *words)
        return self.cluster.run(*argv, as_user=True, status=status)

    def test(self, *words: str, status: int | None = 0) -> dict:
        output = self.splitbrain("run", "--system=etcd", "--yes", "--json", *words, status=status)
        results = [line for line in output.splitlines() if line.startswith("{")]
        assert results, output
        return json.loads(results[0])

    def create(self) -> None:
        self.kubectl("apply", f"-f={HERE}/etcd.yaml")
        self.await_ready()

    def delete(self) -> None:
        self.kubectl("delete", f"-f={HERE}/etcd.yaml", "--cascade=foreground")
        self.cluster.run("sh", "-c", "rm -r /var/lib/volumes/db-*")

    def left(self) -> set[str]:
        return set(self.cluster.run("sh", "-c", LEFT).splitlines())

    def skew_s(self, pod: str) -> int:
        address = self.kubectl("get", "pod", pod, "-o=jsonpath={.status.podIP}")
        return int(self.cluster.run("python", "-c", SKEW, address))

    def await_ready(self) -> None:
        ready = "--for=jsonpath={.status.readyReplicas}=3"
        self.kubectl("wait", "statefulset/etcd", ready, f"--timeout={LIMIT_S}s")

    def await_nothing_left(self) -> None:
        assert wait_until(lambda: ", ".join(self.left()) or None, LIMIT_S, 1.0) is None
        self.await_ready()
        assert self.skew_s("etcd-0") == 0

    def start_lasting_faults(self) -> subprocess.Popen[str]:
        """Start a run, and return when a partition, a skew, a kill and a pause are active."""
        faults = schedule(
            fault("clock", "etcd-0", 0.1, 500, offset_s=3600),
            fault("partition", "etcd-0", 0.2, 500),
            fault("kill", "etcd-1", 0.3, 500),
            fault("pause", "etcd-2", 0.4, 500),
        )
        words = ("run", "--cluster", ETCD, "--system=etcd", "--yes", "--time-limit=600", *faults)
        run = self.cluster.start("splitbrain", *words, "--rate=5", as_user=True)
        wait_until(lambda: None if run.poll() or "paused" in self.left() else "no", LIMIT_S, 1.0)
        assert run.poll() is None, run.communicate()[0]
        assert {"paused", "table inet splitbrain"} <= self.left()
        assert self.skew_s("etcd-0") == 3600
        return run

    def signal_fault_pods(self, name: str) -> None:
        find = "grep -lz '^from agent.fault_pod import main\\|^import base64' /proc/[0-9]*/cmdline"
        self.cluster.run("sh", "-c", f"kill -{name} $({find} 2> /dev/null | cut -d/ -f3)")


def end(run: subprocess.Popen[str], number: int) -> str:
    """Signal a program that `KubernetesCluster.start` has started, and return its output."""
    (child,) = Path(f"/proc/{run.pid}/task/{run.pid}/children").read_text().split()
    os.kill(int(child), number)  # nsenter waits for it
    return run.communicate()[0]


@pytest.fixture(autouse=True)
def _in_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def etcd(kubernetes: KubernetesCluster) -> Iterator[Database]:
    database = Database(kubernetes)
    if "namespace/db" not in kubernetes.run("kubectl", "get", "namespaces", "-o=name").split():
        kubernetes.run("splitbrain", "new", "kubernetes")
        kubernetes.run("kubectl", "create", "namespace", "db")
        database.kubectl("apply", "-f=splitbrain-role.yaml")
        database.kubectl("create", "rolebinding", "tester", "--role=splitbrain", "--user=tester")
    database.create()
    yield database
    if "KUBELETS" not in os.environ:  # the next test gets pods without restarts
        database.delete()


def test_every_fault_once(etcd):
    faults = schedule(
        fault("clock", "etcd-0", 0.5, 2, offset_s=3600),
        fault("packets", "etcd-1", 1, 2, shape="delay", delay_ms=20),
        fault("dns", "etcd-2", 3, 1, shape="wrong-address"),
        fault("pause", "etcd-2", "dns-etcd-2", 1),
        fault("partition", "etcd-1", "pause-etcd-2", 3),
        fault("kill", "etcd-0", "partition-etcd-1", 2),
        fault("pod-delete", "etcd-1", "kill-etcd-0", 1),
        fault("pod-evict", "etcd-2", "pod-delete-etcd-1", 1),
    )
    result = etcd.test("--time-limit=45", "--rate=40", *faults)
    assert proved_kinds(result) == sorted(KINDS), faults_of(result)
    assert etcd.left() == set()
    for node in ("etcd-0", "etcd-1", "etcd-2"):  # of the container that ended, and of the next
        before, _, after = stored(f"logs/{node}/etcd.log").partition("etcd Version")
        # One that is killed may have had nothing to say; the others log how they shut down.
        assert before.count("\n") > 3 or node == "etcd-0"
        assert after


@pytest.mark.slow("CI has steps on embedded hosts, and each fault once on pods")
def test_a_test_takes_its_steps(etcd):
    arguments = write_portable_test(Path(), "etcd", ETCD)
    for _ in range(2):  # the second one must not see the key of the first
        printed = etcd.cluster.run("python", *arguments, as_user=True, status=None)
        assert "1 passed" in printed, printed
    assert etcd.left() == set()


@pytest.mark.slow("CI has each of these faults once on the same pods")
def test_etcd_is_valid_under_random_faults_of_all_kinds(etcd):
    etcd.cluster.environment["SPLITBRAIN_SKIP_BACKOFF"] = "1"
    try:
        result = etcd.test(f"--nemesis={','.join(KINDS)}", "--time-limit=90", "--rate=40")
    finally:
        del etcd.cluster.environment["SPLITBRAIN_SKIP_BACKOFF"]
    assert {one["kind"] for one in faults_of(result) if not one["missed"]} == set(KINDS)
    assert etcd.left() == set()


@pytest.mark.slow("CI has hunts on other clusters, and a run on pods")
def test_a_hunt_reports_its_finding_and_leaves_nothing(etcd):
    assert_found(etcd.splitbrain("hunt", "--system=etcd", "--yes", *short_hunt(), status=1))
    etcd.await_nothing_left()


@pytest.mark.slow("CI has the same finding on embedded hosts")
def test_serializable_reads_are_stale(etcd):
    stale = ("--option=serializable=true", "--parameter=consistency=linearizable")
    result = etcd.test(*stale, "--nemesis=partition", "--time-limit=15", status=1)
    assert "stale-read" in json.dumps(result["checkers"]["linearizable"])


@pytest.mark.slow("CI pauses a pod, without waiting for its probe")
def test_a_liveness_probe_ends_a_pause(etcd):
    result = etcd.test("--time-limit=55", "--rate=20", *schedule(fault("pause", "etcd-0", 1, 600)))
    (pause,) = faults_of(result)
    shown = etcd.cluster.run("splitbrain", "show", "store/latest", "--verbose")
    assert "etcd-0: pause-etcd-0 ended early: Kubernetes has replaced" in " ".join(shown.split())
    assert pause["end_s"] is not None


@pytest.mark.slow("CI has an eviction that no budget refuses")
def test_a_disruption_budget_refuses_evictions(etcd):
    etcd.kubectl("create", "pdb", "all", "--selector=app=etcd", "--min-available=3")
    try:
        evict = schedule(fault("pod-evict", "etcd-0", 1, 1))
        result = etcd.test("--time-limit=5", *evict, status=2)
    finally:
        etcd.kubectl("delete", "pdb", "all")
    assert "disruption budget" in faults_of(result)[0]["missed"]


def test_it_asks_first_and_doctor_checks_rights_and_image(etcd):
    refusal = etcd.splitbrain("run", "--system=etcd", status=254)
    assert all(word in refusal for word in ("tester@test", "db", "etcd-0, etcd-1, etcd-2", "--yes"))
    assert "MISSING" not in etcd.splitbrain("doctor")
    doctor = ("splitbrain", "doctor", "--cluster=kubernetes:db/app=etcd")
    for setting, said in {
        "SPLITBRAIN_FAULT_IMAGE=localhost/redis:1": "does not start",
        "SPLITBRAIN_FAULT_NAMESPACE=default": "create jobs in default",
    }.items():
        assert said in " ".join(
            etcd.cluster.run("env", setting, *doctor, as_user=True, status=1).split()
        )
    etcd.kubectl("label", "namespace", "db", "pod-security.kubernetes.io/enforce=baseline")
    try:
        assert "violates PodSecurity" in " ".join(etcd.splitbrain("doctor", status=1).split())
    finally:
        etcd.kubectl("label", "namespace", "db", "pod-security.kubernetes.io/enforce-")
    assert etcd.left() == set()


@pytest.mark.slow("CI has killed controllers on hosts and containers, and heals pods in a run")
def test_nothing_is_left_after_the_controller_is_killed(etcd):
    run = etcd.start_lasting_faults()
    assert "another run is testing this pod" in etcd.splitbrain("cleanup")
    end(run, signal.SIGKILL)
    etcd.await_nothing_left()
    assert etcd.cluster.run("pgrep", "-a", "kubectl", status=1) == ""


@pytest.mark.slow("CI has killed controllers on hosts and containers, and heals pods in a run")
def test_nothing_is_left_after_the_fault_pods_are_killed(etcd):
    run = etcd.start_lasting_faults()
    etcd.signal_fault_pods("KILL")
    assert wait_until(lambda: "paused" if "paused" in etcd.left() else None, LIMIT_S, 1.0) is None
    assert etcd.skew_s("etcd-0") == 0
    report = end(run, signal.SIGINT)
    assert "lease ran out" in " ".join(report.split()), report
    etcd.await_nothing_left()


@pytest.mark.slow("CI has rules that expire on hosts, and heals pods in a run")
def test_rules_expire_and_cleanup_heals_if_no_fault_pod_comes_back(etcd):
    run = etcd.start_lasting_faults()
    etcd.kubectl("wait", "pod/etcd-0", "--for=condition=Ready=false", f"--timeout={LIMIT_S}s")
    etcd.signal_fault_pods("STOP")
    etcd.kubectl("delete", "jobs", "--all", "--cascade=orphan")
    etcd.kubectl("delete", "pods", "-l=splitbrain-run", "--grace-period=1")
    end(run, signal.SIGKILL)
    assert {"paused", "table inet splitbrain"} <= etcd.left()
    ready = ("wait", "pod/etcd-0", "--for=condition=Ready", f"--timeout={LIMIT_S}s")
    etcd.kubectl(*ready)  # it has a quorum again
    assert etcd.skew_s("etcd-0") == 3600
    assert "etcd-0: healed" in etcd.splitbrain("cleanup")
    etcd.await_nothing_left()


@pytest.mark.slow("CI has a partition of pods with etcd")
def test_redis_of_a_manifest_fails_over_and_loses_writes(kubernetes):
    cut = schedule(fault("partition", "redis-0", 3, 15))
    output = kubernetes.run(
        *("splitbrain", "run", "--cluster", f"kubernetes:{HERE}/redis.yaml", "--system=redis"),
        *("--workload=set", "--time-limit=20", "--rate=40", "--yes", *cut),
        status=1,
    )
    assert "lost-element" in output
    assert "+switch-master main redis-0.redis" in stored("logs/redis-1/sentinel.log")
    assert "splitbrain" not in kubernetes.run("kubectl", "get", "namespaces")


def test_manifests_that_would_leave_their_namespace_are_refused(kubernetes):
    for kind, about, said in (
        ("ConfigMap", "namespace: default", "names a namespace"),
        ("Namespace", "", "outside of the run's namespace"),
    ):
        Path("db.yaml").write_text(f"apiVersion: v1\nkind: {kind}\nmetadata: {{name: x, {about}}}")
        words = ("run", "--cluster=kubernetes:db.yaml", "--system=etcd", "--yes")
        assert said in kubernetes.run("splitbrain", *words, status=254)


@pytest.mark.slow("CI has a partition between the pods themselves")
def test_a_partition_holds_for_services_and_for_a_new_pod(kubernetes):
    output = kubernetes.run("env", "SPLITBRAIN_YES=1", "python", str(HERE / "cut_greeters.py"))
    found = json.loads(output.splitlines()[-1])
    assert found["old"] != found["new"]
    assert {*found["old"], *found["new"]}.isdisjoint([*found["cut"], *found["replaced"]])
    assert all(one["tagged_packets"] and "unproved" not in one for one in found["proof"].values())
