"""The user's own commands as the workload: which run when, what they report, and whole runs."""

import contextlib
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.cli.main import run_command
from splitbrain.core.client import Fail, Info, Ok
from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import UsageError
from splitbrain.core.exit_code import BAD_USAGE, INVALID, VALID
from splitbrain.core.generator import Context, Event, Invocation
from splitbrain.core.host import Topology
from splitbrain.core.operation import Outcome
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.core.workload import Load
from splitbrain.releases.go_toolchain import find_go
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.system_under_test.commands.assertions import DaemonOutput
from splitbrain.util.polling import tries

LOAD = Load(seed=1, nodes=("n1",), concurrency=4, time_limit_s=10, rate_hz=1e6)
WITH_SDK = f"""#!{sys.executable}
from antithesis import assertions as a
a.always(True, "holds", {{}})
a.always(False, "fails", {{"order": 7}})
a.always_or_unreachable(True, "may hold", {{}})
a.sometimes(False, "rare", {{}})
a.reachable("begun", {{}})
a.unreachable("forbidden", {{}})
"""
RESULTS = {
    "holds": "reached",
    "fails": "failed",
    "rare": "missed",
    "begun": "reached",
    "forbidden": "failed",
}


@pytest.fixture(autouse=True)
def _in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(folder="tests", **scripts):
    Path(folder).mkdir(parents=True, exist_ok=True)
    for name, script in scripts.items():
        Path(folder, name).write_text(script if script.startswith("#!") else f"#!/bin/sh\n{script}")
        Path(folder, name).chmod(0o755)
    return str(Path(folder).absolute())


def record(message, condition, kind="always"):
    found = {"assert_type": kind, "message": message, "condition": condition}
    return json.dumps({"antithesis_assert": found})


class Here(Cluster):
    topology = Topology(addresses={"n1": "127.0.0.1"})

    def host(self, node):
        return None


@contextlib.contextmanager
def opened(directory, seed=1):
    """Provide the workload with its load, a client, and the assertions that it reports."""
    workload, seen = catalog.workload("commands"), []
    load = replace(LOAD, seed=seed, params={"directory": directory})
    with workload.clients(load, Here()) as create:
        client = create()
        client.open("n1", 0)
        client.listen(lambda _f, _key, value: seen.append(value))
        yield workload, load, client, seen


def performed(generator, steps=200):
    """Return each invocation of a generator with those that ran then; they end at random."""
    rng, running, found = Keyed.of(0), {}, []
    for number in range(steps):
        worker = rng.integer(4, number)
        if done := running.pop(worker, None):
            event = Event(worker, worker, done.f, None, done.argument, Outcome.OK)
            generator = generator.update(Context(number, worker, worker, 4, len(running)), event)
            continue
        step, generator = generator.step(Context(number, worker, worker, 4, len(running)))
        if isinstance(step, Invocation):
            found.append((step.argument or step.f, [item.argument for item in running.values()]))
            running[worker] = step
    return found


def test_commands_run_when_their_names_say():
    names = "first_a first_b parallel_driver_a serial_driver_a singleton_driver_a anytime_a"
    names += " eventually_a finally_a helper_a README"
    directory, firsts, loads = write(**dict.fromkeys(names.split(), "")), set(), set()
    for seed in range(20):
        with opened(directory, seed) as (workload, load, _, _):
            [(first, _)] = performed(workload.setup(load))
            main, final = performed(workload.main(load)), performed(workload.final(load, []))
        firsts.add(first)
        loads.add(frozenset(name for name, _ in main))
        together = [[n for n in (name, *others) if "driver" in n] for name, others in main]
        assert all(len(some) < 2 or {*some} == {"parallel_driver_a"} for some in together)
        singletons = [others for name, others in main if name == "singleton_driver_a"]
        assert singletons == [[]] or (not singletons and any(len(some) > 1 for some in together))
        assert final == [("finally_a", []), ("eventually_a", []), ("assertions", [])]
    assert firsts == {"first_a", "first_b"}
    assert loads == {
        frozenset({"anytime_a", "singleton_driver_a"}),
        frozenset({"anytime_a", "parallel_driver_a", "serial_driver_a"}),
    }


def test_a_run_uses_one_template():
    write("tests/one", parallel_driver_a=""), write("tests/two", parallel_driver_b="")
    write("tests/helper_more", parallel_driver_c="")
    directory, found = write(anytime_all=""), set()
    for seed in range(10):
        with opened(directory, seed) as (workload, load, _, _):
            found.add((*sorted({name for name, _ in performed(workload.main(load))}),))
    assert found == {
        ("anytime_all", "one/parallel_driver_a"),
        ("anytime_all", "two/parallel_driver_b"),
    }


def test_a_command_has_the_addresses_and_reports_its_end():
    directory = write(anytime_a='echo "$SPLITBRAIN_ADDRESSES" >&2; exit 3', anytime_b="#!/none")
    with opened(directory) as (_, _, client, _):
        reply = client.invoke("anytime", None, "anytime_a", 30)
        assert reply == Ok({"status": 3, "output": '{"n1": "127.0.0.1"}'})
        for name in ("anytime_b", "../tests/anytime_a", "/bin/true"):
            assert isinstance(client.invoke("anytime", None, name, 30), Fail)


@pytest.mark.thorough
def test_a_command_is_killed_with_its_children_and_finally_does_not_run():
    script = f"echo '{record('m', False)}' > $ANTITHESIS_OUTPUT_DIR/sdk.jsonl\n"
    directory = write(anytime_a=f"{script}sleep 99 & echo $! > pid; wait", finally_a="")
    with opened(directory) as (_, _, client, seen):
        assert isinstance(client.invoke("anytime", None, "anytime_a", 2), Info)
        assert [item["result"] for item in seen] == ["failed"]
        assert isinstance(client.invoke("finally", None, "finally_a", 30), Fail)
    child, deadline_s = Path(f"/proc/{Path('pid').read_text().strip()}/cwd"), time.monotonic() + 30
    while child.exists():
        assert time.monotonic() < deadline_s


SDK = '"$ANTITHESIS_SDK_LOCAL_OUTPUT"'
MEMORY = Path(__file__).parents[2] / "testdata/plugins/memory.py"
IN_MEMORY = ["run", "--system", f"{MEMORY}:MemorySystem", "--cluster", f"{MEMORY}:MemoryCluster"]
IN_MEMORY += ["--commands", "tests", "--nemesis", "none", "--time-limit", "1"]


@pytest.mark.thorough(after=2)
@pytest.mark.linux
@pytest.mark.parametrize(
    ("line", "then", "results"),
    [
        (record("m", False), 'rm -r "$TMPDIR"', ["failed"]),
        (record("m", False), 'rm -r "$ANTITHESIS_OUTPUT_DIR"', ["failed", "unreadable"]),
        (record("m", False), f"echo '{record('m', True)}' > {SDK}", ["failed", "reached"]),
        (record("x y", False).replace("x y", "x\ty"), "", ["failed"]),
        (record("\udcff" * 9999, False), "", ["failed"]),
        (record("m", False)[:-9], "", ["unreadable"]),
        (record("m", "false"), "", ["unreadable"]),
        (record("m", False, "Always"), "", ["unreadable"]),
    ],
    ids=["tmpdir", "removed", "emptied", "tab", "long-bytes", "cut", "quoted", "misspelt"],
)
def test_neither_an_assertion_nor_the_status_is_lost(line, then, results):
    Path("line").write_text(line)
    with opened(write(anytime_a=f"cat line > {SDK}\n{then}\nexit 4")) as (_, _, client, seen):
        assert client.invoke("anytime", None, "anytime_a", 60).value["status"] == 4
    assert [item["result"] for item in seen] == results
    assert len(seen[0]["message"].encode()) < 9999


@pytest.mark.linux
def test_output_goes_to_no_file_and_other_sessions_end_too():
    script = "setsid sh -c 'sleep 999 & echo $! > pid'; seq 200000; test -p /dev/stdout"
    with opened(write(anytime_a=script)) as (_, _, client, _):
        result = client.invoke("anytime", None, "anytime_a", 60).value
        assert not Path("/proc", Path("pid").read_text().strip()).exists()
    assert result["status"] == 0
    assert result["output"].endswith("199999\n200000")


@pytest.mark.thorough
def test_a_command_and_its_files_end_with_a_killed_controller():
    write(singleton_driver_a='echo "/proc/$$ $TMPDIR" > new; mv new paths; sleep 999')
    with subprocess.Popen([sys.executable, "-m", "splitbrain", *IN_MEMORY]) as controller:
        assert any(Path("paths").exists() for _ in tries(120))
        controller.kill()
    for path in Path("paths").read_text().split():
        assert any(not Path(path).exists() for _ in tries(30)), path


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("driver", "kind", "text"),
    [
        ("mkdir slow && sleep 999; true", "skipped-command", "finally_a was skipped"),
        (f"echo antithesis_assert >> {SDK}", "lost-observation", "an assertion cannot be read"),
        (f"echo '{record('m', False, 'sometimes')}' >> {SDK}", "no-goal-reached", "no goal was"),
    ],
    ids=["skipped", "unreadable", "no-goal"],
)
def test_every_output_names_what_a_run_could_not_do(driver, kind, text, capsys):
    write(parallel_driver_a=driver, finally_a="", eventually_a="")
    run_command([*IN_MEMORY, "--operation-timeout", "4", "--json"])
    found = last_object(capsys)
    assert found["verdict"] == "unknown"
    assert any(it["rule"] == kind and text in it["text"] for it in found["rules"])
    assert text in Path("store/latest/report.html").read_text()
    run_command(["show", "store/latest"])
    assert text in " ".join(capsys.readouterr().out.split())


def test_assertions_of_the_python_sdk():
    with opened(write(anytime_a=WITH_SDK)) as (_, _, client, seen):
        assert client.invoke("anytime", None, "anytime_a", 60) == Ok({"status": 0, "output": ""})
    assert {item["message"]: item["result"] for item in seen} == RESULTS
    assert seen[1]["place"].endswith("anytime_a:4")
    assert json.loads(seen[1]["details"]) == {"order": 7}


@pytest.mark.thorough
def test_assertions_of_the_go_sdk():
    """Without cgo it reports a failure of its own, which is no defect of the program."""
    directory, source = write(), Path(__file__).with_name("testdata")
    build = (find_go(), "build", "-buildvcs=false", "-o", f"{directory}/anytime_a")
    subprocess.run(build, cwd=source, env={**os.environ, "CGO_ENABLED": "0"}, check=True)
    with opened(directory) as (_, _, client, seen):
        assert client.invoke("anytime", None, "anytime_a", 60).value["status"] == 0
    assert {item["message"]: item["result"] for item in seen} == RESULTS
    assert seen[1]["place"].endswith("main.go:8")


def test_the_file_of_daemons_may_grow_by_halves_and_be_emptied():
    class File:
        data = b""

        def get(self, _path, offset):
            return self.data[offset:]

    file, line = File(), f"{record('a', False)}\n".encode()
    output, filler = DaemonOutput(file), b'{"event": 1}\nnot JSON\n[]\n' * 500
    for file.data, messages in (
        (filler + line[:20], []),
        (filler + line, ["a"]),
        (filler + line, []),
        (f"{record('b', False)}\n".encode() + filler * 2, ["b"]),
    ):
        assert [item["message"] for item in output.news()] == messages
    file.data += line[:40]  # the rest is still in the daemon's buffer
    assert [item["result"] for item in output.news(is_last=True)] == ["unreadable"]


@pytest.mark.parametrize(
    ("scripts", "plan", "message"),
    [
        ({"first_a": ""}, {}, "has no command to run; its name begins with parallel_driver_ or"),
        ({"anytime_a": ""}, {"cluster": "sim"}, "commands need real hosts"),
        ({"anytime_a": ""}, {"client_processes": 2}, "leave --client-processes out"),
        ({"anytime_a": ""}, {"parameters": {"directory": "tests"}}, "not an absolute path"),
        ({"anytime_a": ""}, {"parameters": {"directory": "/none"}}, "there is no directory /none"),
    ],
)
def test_mistakes_are_found_before_there_are_hosts(scripts, plan, message):
    parameters = {"directory": write(**scripts)}
    with pytest.raises(UsageError, match=message):
        prepare(
            Plan(**{"system": "raft", "workload": "commands", "parameters": parameters, **plan})
        )


def test_a_command_must_be_executable():
    directory = write(anytime_a="")
    Path("tests/anytime_a").chmod(0o644)
    with pytest.raises(UsageError, match="anytime_a is not executable; run `chmod"):
        prepare(Plan(system="raft", workload="commands", parameters={"directory": directory}))


SERVICE = """
from importlib.metadata import files
from splitbrain import DaemonSpec

DAEMON = '''
import os, sys, time
sys.path.append("/opt/sdk")
from antithesis import assertions, lifecycle
assertions.always(not os.path.exists("/tmp/ran"), "it starts once", {})
open("/tmp/ran", "w")
lifecycle.setup_complete({})
time.sleep(1000)
'''

class Service:
    name, facts = "service", {}

    def install(self, host, topology):
        for path in files("antithesis"):
            if path.suffix == ".py" or path.name == "METADATA":
                host.put(path.read_binary(), f"/opt/sdk/{path}")
        host.put(DAEMON.encode(), "/opt/daemon.py")

    def daemons(self, node, topology):
        return [DaemonSpec(name="service", argv=("/usr/bin/python3", "/opt/daemon.py"))]
"""
KILL = {"id": "kill-1", "kind": "kill", "start": {"at_s": 0.5}, "duration_s": 0.5, "target": ["n1"]}


def last_object(capsys):
    return json.loads(capsys.readouterr().out.splitlines()[-1])


@pytest.mark.embedded
def test_a_daemon_asserts_and_a_foreign_run_needs_trust(capsys):
    Path("service.py").write_text(SERVICE)
    Path("kill.json").write_text(json.dumps({"version": 1, "faults": [KILL]}))
    write(anytime_a="touch ran", eventually_a="sleep 2")
    options = "--system service.py --nodes 1 --time-limit 3 --schedule kill.json --json"
    options += " --commands tests --parameter setup_complete=true"
    assert run_command(["run", *options.split()]) == INVALID
    [anomaly] = last_object(capsys)["checkers"]["assertions"]["anomalies"]
    assert (
        "'it starts once' failed at /opt/daemon.py:5, in a daemon on n1" in anomaly["explanation"]
    )
    assert run_command(["check", "store/latest"]) == INVALID

    plan = json.loads(Path("store/latest/plan.json").read_text())
    shutil.copytree("store/latest", "foreign")
    Path("foreign/plan.json").write_text(json.dumps(plan).replace("service.py", "raft"))
    Path("ran").unlink()
    assert run_command(["run", "--replay", "foreign"]) == BAD_USAGE
    assert f"uses {Path('tests').absolute()}" in capsys.readouterr().err
    assert not Path("ran").exists()


@pytest.mark.slow("CI has the goals of single runs")
@pytest.mark.embedded
def test_a_hunt_judges_goals_over_all_runs(capsys):
    lines = (record("rare", False, "sometimes"), record("second", "SEEN", "sometimes"))
    text = "\n".join(lines).replace('"SEEN"', "'$seen'")
    script = (
        f"""seen=$(cat seen || echo false); echo '{text}' >> $ANTITHESIS_OUTPUT_DIR/sdk.jsonl"""
    )
    write(anytime_a=script, eventually_a="if [ -e seen ]; then exit 1; fi; echo true > seen")
    options = "--cluster embedded --nodes 1 --time-limit 1 --nemesis none --fail-fast --json"
    assert run_command(["hunt", *options.split(), "--commands", "tests", "--for", "2m"]) == INVALID
    found = last_object(capsys)
    goals = {goal["goal"]: goal["runs"] for goal in found["coverage"]["goals"]}
    assert goals["rare"] == 0 < goals["second"] < found["coverage"]["runs"]
    assert found["failures"][0]["anomaly"] == "failed-command"
    assert found["failures"][0]["shrunk"] is not None


@pytest.mark.embedded
@pytest.mark.slow("CI has commands that race for one reservation")
def test_the_double_charge_of_the_manual_is_found_and_repaired(repository, capsys, monkeypatch):
    page = (repository / "docs/extend/commands.md").read_text()
    shutil.copytree(repository / "examples/snippets/payments", "payments")
    monkeypatch.setenv("PATH", f"{Path(sys.executable).parent}:{os.environ['PATH']}")
    [line] = re.findall(r"^splitbrain (run .*--nemesis kill.*)$", page, re.MULTILINE)
    command = [*shlex.split(line), "--time-limit", "10", "--concurrency", "4", "--json"]
    # So short a run may have one kill, which can come while no card is being charged.
    assert any(run_command(command) == INVALID for _ in range(5))
    [anomaly] = last_object(capsys)["checkers"]["assertions"]["anomalies"]
    assert re.match(r"'no order is charged twice' .*eventually_check.py:15", anomaly["explanation"])
    service = Path("payments/helper_service.py")
    [repair] = re.findall(r"`(idempotency_key=.*?)`", page)
    service.write_text(service.read_text().replace("idempotency_key=uuid.uuid4()", repair))
    assert run_command(command) == VALID
    assert last_object(capsys)["checkers"]["assertions"]["stats"]["goals"] == {
        "the service loses its database": True,
        "every order is charged": True,
        "no order is charged twice": True,
    }
