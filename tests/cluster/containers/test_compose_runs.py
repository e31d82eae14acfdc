"""Runs on the containers of a Docker Compose file, with a real engine."""

import json
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from container_engine import ContainerEngine, kill
from portable_steps import write_portable_test
from short_hunt import assert_found, short_hunt

pytestmark = pytest.mark.containers

FILE = "compose.yaml"
COMPOSE = ("docker-compose", "-f", FILE)
STATE = "/var/lib/splitbrain-containers"
SHORT = ("--time-limit", "7", "--json")
AGENTS = "pgrep -af '[s]plitbrain-containers/' || true"


def fault(kind: str, node: str, at_s: float, duration_s: float, **params: object) -> object:
    start = {"at_s": at_s}
    return {
        "id": f"{kind}-{node}",
        "kind": kind,
        "start": start,
        "duration_s": duration_s,
        "target": [node],
        "params": params,
    }


def schedule(*faults: object) -> str:
    Path("faults.json").write_text(json.dumps({"version": 1, "faults": faults}))
    return "faults.json"


@pytest.fixture(autouse=True)
def _in_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shutil.copy(Path(__file__).with_name(FILE), tmp_path)
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def splitbrain(engine: ContainerEngine) -> Callable[..., dict]:
    """Run `splitbrain run` on the containers, and return its JSON output."""

    def run(*options: str) -> dict:
        printed = engine.run(
            "splitbrain", "run", "--cluster", FILE, *SHORT, *options, check=False, timeout_s=300
        )
        (line,) = [line for line in printed.splitlines() if line.startswith("{")] or [printed]
        assert line.startswith("{"), printed
        return json.loads(line)

    return run


def containers(engine: ContainerEngine) -> list[str]:
    """Return each container's id, name, first process and restart policy."""
    form = "{{.Id}} {{.Name}} {{.State.Pid}} {{.HostConfig.RestartPolicy.Name}}"
    ids = engine.run(engine.name, "ps", "--all", "--quiet").split()
    return (
        sorted(engine.run(engine.name, "inspect", "--format", form, *ids).splitlines())
        if ids
        else []
    )


def remains(engine: ContainerEngine) -> dict[str, str]:
    """Return what a run has left behind."""
    found = {
        "containers": engine.run(engine.name, "ps", "--all", "--quiet"),
        "networks": engine.run(
            "sh", "-c", f"{engine.name} network ls --format '{{{{.Name}}}}' | grep _ || true"
        ),
        "volumes": engine.run(engine.name, "volume", "ls", "--quiet"),
        "files": engine.run("sh", "-c", f"ls {STATE} 2>/dev/null || true"),
        "processes": engine.run("sh", "-c", AGENTS),
    }
    return {kind: text for kind, text in found.items() if text}


def reasons(run: dict) -> list[str]:
    """Return what keeps a run from being valid."""
    found = run["checkers"].values()
    return [text for item in found for text in (*item["reasons"], *map(str, item["anomalies"]))]


def active(run: dict, kind: str) -> bool:
    """Return whether faults of a kind were all active, with proof."""
    found = run["checkers"]["faults"]["stats"]["kinds"][kind]
    return found["active"] == found["planned"] > 0 == found["missed"]


def wait_until(condition: Callable[[], object], limit_s: float = 60) -> None:
    deadline_s = time.monotonic() + limit_s
    while not condition():
        assert time.monotonic() < deadline_s
        time.sleep(0.2)


@pytest.mark.containers("docker")
def test_a_database_without_rights_survives_faults(engine, splitbrain):
    faults = schedule(
        fault("partition", "db1", 1, 7, shape="group"),  # on a busy machine elections take seconds
        fault("pause", "db2", 8.5, 1),
    )
    run = splitbrain("--system", "etcd", "--time-limit", "11", "--schedule", faults)
    assert run["verdict"] == "valid", reasons(run)
    assert all(active(run, kind) for kind in ("partition", "pause"))
    assert remains(engine) == {}


@pytest.mark.slow("CI has steps on embedded hosts, and faults on containers")
@pytest.mark.containers("docker")
def test_a_test_takes_its_steps(engine):
    arguments = write_portable_test(Path(), "etcd", FILE)
    printed = engine.run(sys.executable, *arguments, check=False, timeout_s=300)
    assert "1 passed" in printed, printed
    assert remains(engine) == {}


ONE_WITH_A_VOLUME = """
services:
  db1:
    image: etcd:3.4
    volumes: [data:/data]
    command: >-
      etcd --data-dir /data/etcd --listen-client-urls http://0.0.0.0:2379
      --advertise-client-urls http://db1:2379
volumes: {data: {}}
"""


@pytest.mark.slow("CI has hunts on other clusters, and a run on containers")
@pytest.mark.containers("docker")
@pytest.mark.timeout(900)
def test_a_hunt_reports_its_finding_and_leaves_nothing(engine):
    Path(FILE).write_text(ONE_WITH_A_VOLUME)
    hunt = ("splitbrain", "hunt", "--cluster", FILE, "--system=etcd", *short_hunt())
    assert_found(engine.run(*hunt, check=False, timeout_s=800))
    assert remains(engine) == {}


@pytest.mark.slow("CI holds and enters embedded hosts")
def test_held_containers_are_entered_and_their_volumes_kept(engine, splitbrain):
    Path(FILE).write_text(ONE_WITH_A_VOLUME)
    shutil.copy(Path(__file__).parents[2] / "testdata/plugins/never_valid.py", "never.py")
    invalid = ("--system", "etcd", "--nemesis", "none", "--checker", "never.py:Never")
    try:
        run = splitbrain(*invalid, "--time-limit", "1", "--keep")
        assert engine.run("splitbrain", "shell", "db1", "ls", "/data") == "etcd\n"
        assert Path(run["path"], "data/db1/data/etcd/member/snap/db").is_file(), run["notes"]
    finally:
        ended = engine.run("splitbrain", "cleanup", "--cluster", FILE)
    assert "ended the held hosts" in ended
    assert remains(engine) == {}


@pytest.mark.slow("CI has runs on containers; this needs one that gets another hardware address")
def test_containers_are_reached_once_they_run_again(engine, splitbrain):
    """A container that was killed comes back with another hardware address."""
    Path(FILE).unlink()
    engine.run("splitbrain", "new", "compose")
    kills = [fault("kill", f"db{number}", 2 * number - 1, 1) for number in (1, 2, 3)]
    limit = (
        "--time-limit",
        "20",
    )  # a fault waits until the daemon that the last one killed is ready
    run = splitbrain("--system", "mydb.py", "--schedule", schedule(*kills), *limit)
    assert run["verdict"] == "valid", reasons(run)
    assert active(run, "kill")


@pytest.mark.slow("CI has runs on containers, with a file of its own")
def test_the_example_runs_as_it_is_written(engine, splitbrain):
    Path(FILE).unlink()
    engine.run("splitbrain", "new", "compose")
    run = splitbrain("--system", "mydb.py", "--nemesis", "partition")
    assert run["verdict"] == "valid", reasons(run)
    assert run["checkers"]["stats"]["stats"]["outcomes"]["ok"] > 100


@pytest.mark.slow("CI has known protocols on embedded hosts, and runs on containers")
def test_roles_and_a_known_protocol_need_no_python(splitbrain):
    server = "redis-server --port 7000 --requirepass secret --masterauth secret"
    services = {
        "db": {"image": "redis:7", "command": server},
        "copy": {"image": "redis:7", "command": f"{server} --replicaof db 7000"},
    }
    roles = {"primary": {"nodes": ["db"], "spared": True}, "replica": ["copy"]}
    Path(FILE).write_text(json.dumps({"x-splitbrain": {"roles": roles}, "services": services}))
    options = ("--option", "port=7000", "--option", "password=secret", "--rate", "50")
    run = splitbrain("--system", "redis-protocol", "--nemesis", "pause", *options)
    assert run["verdict"] == "valid", reasons(run)
    assert active(run, "pause")
    faults = json.loads(Path("store/latest/schedule.json").read_text())["faults"]
    assert {fault["target"]["role"] for fault in faults} == {"replica"}


@pytest.mark.slow("CI attaches to services on hosts, and has runs on containers")
def test_containers_that_run_already_stay(engine, splitbrain):
    engine.run(*COMPOSE, "up", "--detach")
    try:
        before = containers(engine)
        faults = schedule(
            fault("partition", "db1", 1, 8, shape="group"), fault("pause", "db2", 10, 1)
        )
        limit = ("--time-limit", "15")  # an election may take some seconds on a busy machine
        run = splitbrain("--system", "etcd", "--attach", "--schedule", faults, *limit)
        assert run["verdict"] == "valid", reasons(run)
        assert all(active(run, kind) for kind in ("partition", "pause"))
        assert containers(engine) == before
    finally:
        engine.run(*COMPOSE, "down", "--timeout", "0")
    assert remains(engine) == {}


def test_nothing_remains_of_a_killed_controller(engine):
    """The watchdogs undo the faults, and `cleanup` removes the containers."""
    faults = schedule(fault("partition", "db1", 0, 60, shape="group"), fault("pause", "db2", 1, 60))
    options = ("--system", "etcd", "--time-limit", "60", "--schedule", faults)
    controller = engine.start("splitbrain", "run", "--cluster", FILE, *options)
    paused = "ps -eo stat=,args= | grep '^T.*etcd --name db2' || true"
    wait_until(lambda: engine.run("sh", "-c", paused))
    kill(controller)
    wait_until(lambda: not engine.run("sh", "-c", paused))
    assert "removed the containers" in engine.run("splitbrain", "cleanup", "--cluster", FILE)
    assert remains(engine) == {}


HABITS = """
x-db: &db
  image: redis:7
  profiles: [cluster]
  restart: always
  logging: {driver: none}
  stop_signal: SIGINT
  healthcheck: {test: redis-cli ping, interval: 30s}
services:
  db1:
    <<: *db
    container_name: shop-primary
    command: redis-server --appendonly yes --appendfsync always
    volumes: [./data:/data]
  copy:
    <<: *db
    command: redis-server --replicaof shop-primary 6379
    deploy: {replicas: 2}
    depends_on: {db1: {condition: service_healthy}}
  exporter:
    image: redis:7
    restart: always
    entrypoint: [sleep, "1000"]
    network_mode: service:db1
    profiles: [cluster]
  fill:
    image: redis:7
    entrypoint: [sh, -c, "sleep 3 && redis-cli -h db1 set filled yes"]
    profiles: [cluster]
    depends_on: [db1]
"""


@pytest.fixture
def _health_checks(engine: ContainerEngine) -> Iterator[None]:
    """Run the health checks of Podman, which leaves that to systemd."""
    if engine.name != "podman":
        yield
        return
    check = "podman ps -q --filter health=starting | xargs -rn1 podman healthcheck run"
    timer = engine.start("sh", "-c", f"exec >/dev/null 2>&1; while sleep 1; do {check}; done")
    yield
    kill(timer)


def write_commands(folder: str, **scripts: str) -> str:
    Path(folder).mkdir(parents=True)
    for name, script in scripts.items():
        Path(folder, name).write_text(f"#!/bin/sh\n{script}\n")
        Path(folder, name).chmod(0o755)
    return folder


@pytest.mark.slow("CI has runs on containers, with a plainer file")
@pytest.mark.containers("docker")
@pytest.mark.usefixtures("_health_checks")
def test_a_file_as_people_write_them(engine, splitbrain):
    """With an override file, a job, a sidecar, replicas, a profile, and data in a bind mount."""
    Path(FILE).write_text(f"x-splitbrain: {{nodes: [db1, copy]}}{HABITS}")
    override = {"exporter": {"volumes": ["./tests:/opt/antithesis/test/v1:ro"]}}
    Path("compose.override.yaml").write_text(json.dumps({"services": override}))
    Path("data").mkdir()
    Path("data/mine").touch()
    write_commands(
        "tests/main",
        first_filled='[ "$(redis-cli get filled)" = yes ]',
        parallel_driver_write="redis-cli incr n; true",
        eventually_copied="""until redis-cli -h copy-2 info | busybox grep link_status:up
            do sleep 0.2; done""",
    )
    faults = schedule(fault("stop", "db1", 0.5, 0.5))
    options = ("--schedule", faults, "--time-limit", "4", "--rate", "3")
    run = splitbrain("--commands", "/opt/antithesis/test/v1", *options)
    assert run["verdict"] == "valid", reasons(run)
    assert active(run, "stop")
    assert {"first", "eventually"} <= run["checkers"]["stats"]["stats"]["by_f"].keys()
    logs = {path.parent.name: path.read_text() for path in Path("store/latest/logs").glob("*/*")}
    assert logs.keys() == {"db1", "copy-1", "copy-2"}
    assert "Received SIGINT" in logs["db1"]
    assert logs["db1"].count("Redis is starting") == 2
    assert [path.name for path in Path("data").iterdir()] == ["mine"]
    assert remains(engine) == {}


@pytest.mark.slow("CI attaches to services on hosts, and has runs on containers")
@pytest.mark.containers("docker")
@pytest.mark.usefixtures("_health_checks")
def test_a_project_of_another_name_is_attached_to(engine, splitbrain):
    subnet = "networks: {default: {ipam: {config: [{subnet: 10.201.6.0/24}]}}}\n"
    text = HABITS.replace("profiles: [cluster]", "").replace("interval: 30s", "interval: 1s")
    if engine.name == "podman":  # before version 5 it cannot keep a killed container down
        text = text.replace("restart: always", 'restart: "no"', 1)
    Path(FILE).write_text(text.replace("  fill:", "  init:") + subnet)
    compose = (*COMPOSE, "-p", "other")
    engine.run(*compose, "up", "--detach")
    try:
        assert "add --attach" in engine.run(
            "splitbrain", "run", "--cluster", FILE, "--system", "redis", check=False
        )
        engine.run(*compose, "run", "--detach", "--no-deps", "--entrypoint", "sleep", "db1", "99")
        commands = write_commands(
            "tests",
            anytime_ping="redis-cli -h $SPLITBRAIN_ADDRESS ping; :",
            first_names="redis-cli -h shop-primary ping && redis-cli -h copy-2 ping",
        )
        faults = schedule(fault("kill", "db1", 0.5, 0.5))
        run = splitbrain("--attach", "--commands", commands, "--schedule", faults, "--time-limit=2")
        assert run["verdict"] == "valid", reasons(run)
        assert "shop-primary" not in engine.run("cat", "/etc/hosts")
        assert engine.run(*compose, "logs", "init").count("OK") == 1
        assert "10.201.6." in engine.run(*compose, "exec", "-T", "exporter", "ip", "address")
    finally:
        engine.run(*compose, "down", "--timeout", "0", "--remove-orphans")


@pytest.mark.slow("CI starts containers; this is the message for a job that fails")
@pytest.mark.containers("docker")
def test_a_failed_job_ends_the_run_with_its_log(engine):
    job = {"image": "redis:7", "entrypoint": ["sh", "-c", "sleep 2; echo no such table; exit 3"]}
    services = {"db": {"image": "redis:7", "command": "redis-server"}, "migrate": job}
    Path(FILE).write_text(json.dumps({"services": services}))
    commands = write_commands("tests", anytime_nothing="true")
    printed = engine.run(
        "splitbrain", "run", "--cluster", FILE, "--commands", commands, check=False
    )
    printed = " ".join(printed.split())
    assert "the nodes are db; no faults for migrate" in printed
    assert "migrate: the container ended with status 3: no such table" in printed
    assert remains(engine) == {}


@pytest.mark.slow("CI has assertions and commands on embedded hosts")
def test_containers_assert_and_their_commands_may_die_with_them(engine, splitbrain):
    record = {"antithesis_assert": {"assert_type": "always", "message": "m", "condition": False}}
    Path("record").write_text(f"{json.dumps(record)}\n")
    db = {
        "image": "redis:7",
        "user": "1000",
        "read_only": True,
        "entrypoint": [
            "sh",
            "-c",
            "cat /record >> $$ANTITHESIS_SDK_LOCAL_OUTPUT; exec redis-server",
        ],
        "volumes": ["./record:/record", "./tests:/opt/antithesis/test/v1"],
    }
    Path(FILE).write_text(json.dumps({"services": {"db": db}}))
    write_commands("tests/main", parallel_driver_wait="sleep 2")
    faults = schedule(fault("kill", "db", 1, 0.5))
    options = ("--schedule", faults, "--time-limit", "3", "--concurrency", "2")
    run = splitbrain("--commands", "tests", *options)
    [anomaly] = run["checkers"]["assertions"]["anomalies"]
    assert "'m' failed, in a daemon on db" in anomaly["explanation"]
    assert run["checkers"]["stats"]["stats"]["outcomes"]["info"] > 0


CALLS = """
import os, sys, time
from splitbrain.cluster.containers.engine import Engine, socket_path
engine, name = Engine(socket_path()), sys.argv[1]
assert engine.prefix.startswith("/v1.")
data = os.urandom(4 << 20)
assert engine.execute(name, ["cat"], data, 60) == (0, data, b"")
assert engine.execute(name, ["sh", "-c", "echo 1 > a; ln -s a b; exit 4"], b"", 60)[0] == 4
assert engine.read_file(name, "/data/b") == b"1\\n"
try:
    engine.execute(name, ["sh", "-c", "sleep 771; :"], b"", 2)
except TimeoutError:
    assert os.system("pgrep -f '^sleep 771'") != 0
else:
    raise AssertionError
assert engine.logs(engine.inspect(name), 0, [(1.0, b"a "), (time.time(), b"z")]) == b"a hi\\nz"
"""


@pytest.mark.slow("the runs on containers in CI call both engines")
@pytest.mark.containers("podman", "docker")
def test_calls_of_the_engine(engine):
    script = ("--entrypoint", "sh", "redis:7", "-c", "echo hi; exec sleep 1000")
    engine.run(engine.name, "run", "--detach", "--name", "calls", *script)
    try:
        engine.run("python", "-c", CALLS, "calls")
    finally:
        engine.run(engine.name, "kill", "calls")
        engine.run(engine.name, "rm", "--force", "calls")
