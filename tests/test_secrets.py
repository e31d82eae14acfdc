"""Secrets that are given in any way reach no file and no terminal, and runs still replay."""

import base64
import os
import pickle
import re
import subprocess
import sys
import zlib
from dataclasses import replace
from pathlib import Path

import pytest
from command_line import run_cli

from splitbrain.core.errors import UsageError
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.operating import Parcel, PutFile, RunCommand
from splitbrain.core.run import Plan
from splitbrain.core.script import Call, Script, Send, SourceLine
from splitbrain.engine.store.run_copy import RunCopy
from splitbrain.engine.store.run_directory import create_run, learn_plan, plan_from_value
from splitbrain.util.untrusted_files import read_json_file

SUITE = """
import os
from dataclasses import replace
from splitbrain import DaemonSpec, RedisProtocol, System

def secret(way):
    return "Planted" + way.title() + "7"

class Shop(System):
    def __init__(self, *, password, url):
        self.given = [password, url, RedisProtocol(password=secret("protocol")).password]

    def daemons(self, node, topology):
        script = 'echo "$@" $MYSQL_PWD $DSN $LATER_TOKEN; echo ready; exec sleep 999'
        argv = ("/bin/sh", "-c", script, "sh", "--requirepass", secret("argument"), *self.given)
        env = {"MYSQL_PWD": secret("variable"), "DSN": "host=db password=" + secret("dsn")}
        return [DaemonSpec(name="shop", argv=(*argv, os.environ["SPLITBRAIN_PASSWORD"]), env=env,
                           ready_line="ready")]

def configure(node, spec):
    return replace(spec, env={**spec.env, "LATER_TOKEN": secret("configure")})

def test_shop(splitbrain):
    options = {"password": secret("option"), "url": f"redis://me:{secret('url')}@n1"}
    with splitbrain.start(
        system=Shop, options=options, nodes=1, workload="none", configure=configure
    ) as cluster:
        cluster.host("n1").put(f"requirepass {secret('file')}\\n", "/run/shop.conf")
        said = cluster.run("n1", ["echo", "--password", secret("command")]).stdout
        cluster.run("n1", "cut -d ' ' -f 2 /run/shop.conf -", stdin=f"AUTH {secret('input')}\\n")
        cluster.wait_for_log(secret("argument"))
        cluster.run("n1", f"test $(cut -d ' ' -f 2 /run/shop.conf) = {secret('file')}")
        assert secret("command") in str(said)
        print("connecting with", secret("variable"), os.environ["SPLITBRAIN_PASSWORD"])
    raise ConnectionError(f"refused {secret('option')} and {secret('argument')}")
"""

SYSTEM = """
class Talkative(MemorySystem):
    def __init__(self, *, password):
        super().__init__(forgetful=True)
        assert password == "Planted" + "option7".title()
        said = iter([f"refused {password}"])

        def complain():
            for text in said:
                raise KeyError(text)

        CONTROL.at["invoke"] = complain
"""

WARNING = """
import os, warnings

def test_warns(splitbrain):
    warnings.warn("no TLS for " + os.environ["DB_PASSWORD"])
"""


def find_planted(folder, *texts):
    """Return the planted secrets in texts and files, also in what these have encoded or packed."""
    contents = {str(path): path.read_bytes() for path in folder.rglob("*") if path.is_file()}
    contents["terminal"] = "\n".join(texts).encode()
    found = set()
    for name, data in contents.items():
        parts = [data]
        for word in re.findall(rb"[\w+/]{16,}", data.replace(b"_", b" ")):
            decoded = base64.b64decode(word[: len(word) // 4 * 4])
            is_packed = decoded.startswith(b"x\x9c") and len(decoded) > 100
            parts.append(zlib.decompressobj().decompress(decoded) if is_packed else decoded)
        found |= {(name, it) for it in re.findall(rb"Planted[A-Z]\w*", b" ".join(parts))}
    return found


def assert_private(store):
    folders = [store, *(path for path in store.rglob("*") if path.is_dir())]
    assert {path.stat().st_mode & 0o777 for path in folders} == {0o700}


@pytest.mark.embedded
def test_no_secret_of_a_test_reaches_any_output(tmp_path):
    (tmp_path / "test_it.py").write_text(SUITE)

    def call(*words):
        env = {**os.environ, "SPLITBRAIN_PASSWORD": "PlantedEnvironment7"}
        command = [sys.executable, "-m", *words]
        done = subprocess.run(
            command, cwd=tmp_path, env=env, capture_output=True, text=True, check=False
        )
        return done.stdout + done.stderr

    tested = call("pytest", "--splitbrain-store=store", "--junitxml=junit.xml", "--basetemp=tmp")
    assert "ConnectionError: refused *** and ***" in tested
    log = (tmp_path / "store/latest/logs/n1/shop.log").read_text()
    assert "--requirepass *** *** redis://me:***@n1 *** *** *** host=db password=*** ***" in log

    replayed = call("splitbrain", "run", "--replay", "store/latest", "--verbose")
    assert re.search(r"\bVALID", replayed), replayed
    assert not find_planted(tmp_path, tested, replayed)
    assert_private(tmp_path / "store")


@pytest.mark.thorough
def test_a_password_of_an_option_is_in_no_report_and_replays(tmp_path, monkeypatch):
    memory = Path(__file__).parent / "testdata/plugins/memory.py"
    (tmp_path / "talk.py").write_text(memory.read_text() + SYSTEM)
    monkeypatch.chdir(tmp_path)
    first = run_cli(
        *("run", "--system", "talk.py:Talkative", "--cluster", "talk.py:MemoryCluster"),
        *("--nemesis", "none", "--time-limit", "0.5", "--option", "password=PlantedOption7"),
        *("--verbose", "--junit", "junit.xml", "--summary", "summary.md"),
    )
    assert "refused ***" in first.stdout
    again = run_cli("run", "--replay", "store/latest", "--json")
    assert again.returncode == first.returncode == 1

    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "another user"))
    foreign = run_cli("run", "--replay", "store/latest", "--trust")
    assert re.search(r"SPLITBRAIN_SECRET_\w{4} \(for password\)", foreign.stderr)
    shown = run_cli("show", "--verbose")
    assert "INVALID" in shown.stdout
    assert "SPLITBRAIN_SECRET" not in shown.stdout + run_cli("list", "runs").stdout
    given = run_cli("run", "--replay=store/latest", "--trust", "--option=password=PlantedOption7")
    assert given.returncode == 1, given.stderr
    outputs = [done.stdout + done.stderr for done in (first, again, foreign, shown, given)]
    assert not find_planted(tmp_path, *outputs)
    assert_private(tmp_path / "store")


@pytest.mark.thorough
def test_a_warning_of_a_test_is_masked(tmp_path):
    (tmp_path / "test_it.py").write_text(WARNING)
    output = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "splitbrain.pytest_plugin", "--cluster=sim"],
        cwd=tmp_path,
        env={**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "DB_PASSWORD": "PlantedWarning7"},
        capture_output=True,
        text=True,
        check=False,
    ).stdout
    assert "UserWarning: no TLS for ***" in output, output


def test_a_plan_gets_its_secrets_from_the_key_or_the_environment(tmp_path, monkeypatch):
    line = SourceLine("t.py", 1, "step()")
    steps = [
        PutFile("n1", "/etc/db", Parcel(b"\xff\nrequirepass PlantedFile7\n")),
        RunCommand("n1", ("login", "PlantedFile7"), 1.0),
        Send(1, "n1", 0, "write", "k", "password=data"),
    ]
    plan = Plan(
        system="raft",
        workload="set",
        options={"password": "raft", "key": {"secret": 4711}},
        schedule=Schedule(
            (Fault(id="f", kind="own", start=At(1), params={"api_key": "PlantedA"}),)
        ),
        script=Script(test="t", calls=tuple(Call(step, line) for step in steps)),
    )
    monkeypatch.setenv("SPLITBRAIN_PASSWORD", "PlantedFile7")
    run = create_run(tmp_path / "store", plan).path
    stored = read_json_file(run / "plan.json")
    assert not find_planted(run)
    assert (stored["system"], stored["script"]["calls"][2]["step"]["argument"]) == (
        "raft",
        "password=data",
    )
    assert plan_from_value(stored) == plan

    sent = pickle.dumps(RunCopy.of(run))  # as from a worker
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "another user"))
    copy = pickle.loads(sent).write_to(tmp_path / "other store")
    assert plan_from_value(read_json_file(copy / "plan.json")) == plan

    with pytest.raises(UsageError, match="for api_key") as refusal:
        learn_plan(plan_from_value(stored))
    values = {"password": "raft", "secret": "4711", "api_key": "PlantedA"}
    for variable, place in re.findall(r"(\w+) \(for (\w+)\)", str(refusal.value)):
        monkeypatch.setenv(variable, values[place])
    options = {"password": "raft", "key": {"secret": "4711"}}
    assert plan_from_value(stored) == replace(plan, options=options)
