"""Agents and users' code that hang: the run ends, heals what it can, and says what was stuck."""

import bdb
import contextlib
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from splitbrain.cluster.local_agent import LocalAgent
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.core.errors import RemoteError
from splitbrain.core.fault import After, At, Fault, Schedule
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.controller import stuck_agents
from splitbrain.engine.controller.background import in_background
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute
from splitbrain.user_code.heartbeat import Heartbeat
from splitbrain.util.polling import tries

DURABLE = f"{Path(__file__).parents[1]}/testdata/plugins/durable.py:Durable"
DEADLINE_S = 120
OWN = """
import ctypes, pathlib, re
from splitbrain.core.errors import NotReadyYetError, RemoteError
from splitbrain.system_under_test.reference.raft.system import RaftSystem

class Backtracks(RaftSystem):
    def after_start(self, topology):
        re.match("(a+)+$", "a" * 80 + "!")

class Blocks(RaftSystem):
    def after_start(self, topology):
        ctypes.PyDLL(None).system(b"touch hangs")
        ctypes.PyDLL(None).sleep(600)

class NeverReady:
    def inject(self, testbed, resolved):
        testbed.daemons.pause(resolved.fault.id, testbed.nodes)

    def heal(self, testbed, injection):
        pathlib.Path(__file__).with_name("hangs").touch()
        raise NotReadyYetError("it is warming up")

class NeverHeals(NeverReady):
    def heal(self, testbed, injection):
        raise RemoteError("n1", ("start",), reason="the agent is stuck")

class BreaksAgent:
    def inject(self, testbed, resolved):
        testbed.host("n1").run(("sh", "-c", resolved.fault.params["script"]))

    def heal(self, testbed, injection): ...
"""
COMMAND = """
from splitbrain import __main__
from splitbrain.user_code import heartbeat
heartbeat.GRACE_S = 2.0
__main__.entry()
"""
IS_SUSPENDED = """
import os, signal, time
from splitbrain.user_code import heartbeat
heartbeat.GRACE_S = 1.0
heartbeat.HEARTBEAT.enable()
heartbeat.HEARTBEAT.beat(0.5)
os.kill(os.getpid(), signal.SIGSTOP)
heartbeat.HEARTBEAT.beat(0)
time.sleep(4)
"""
IN_PYTEST = """
from splitbrain.user_code import heartbeat
heartbeat.GRACE_S = 2.0

def test_it(splitbrain):
    splitbrain.run(system="hanging.py:Blocks", cluster="sim", plugin_timeout=2)
"""
BLOCKS_STARTS = "cd /run/splitbrain; rm -f keeper-durable.json; mkfifo keeper-durable.json"
STOPS_AGENT = """for p in /proc/[0-9]*; do
    grep -q python $p/comm && grep -q 'agent[.]program' $p/cmdline && kill -STOP ${p#/proc/}
done; true"""


@pytest.fixture(autouse=True)
def own_file(tmp_path, monkeypatch):
    (tmp_path / "hanging.py").write_text(OWN)
    monkeypatch.chdir(tmp_path)


class Agents:
    """The agents of a run, with a clock that only their commands advance."""

    def __init__(self):
        self.now_s, self.is_loading, self.is_stopped, self.failures = 0.0, False, False, []
        self.stuck = stuck_agents.StuckAgents(
            is_loading=lambda: self.is_loading,
            is_stopped=lambda: self.is_stopped,
            say=lambda _: None,
            fail=self.failures.append,
            clock=lambda: self.now_s,
        )

    def waited_s(self, node, commands, limit_s=30.0):
        """Return how long some commands take that get no answer."""
        began_s = self.now_s
        for _ in range(commands):
            with contextlib.suppress(RemoteError), self.stuck.watching(node, "start"):
                self.now_s += limit_s
                raise RemoteError(node, ("start",))
        return self.now_s - began_s


def test_an_agent_is_given_up_at_the_second_timeout_after_the_load():
    agents = Agents()
    agents.is_loading = True
    assert agents.waited_s("n1", 10) == 300
    agents.is_loading = False
    assert agents.waited_s("n1", 10, limit_s=5.0) == 50
    assert not agents.failures
    assert agents.waited_s("n1", 10) == 60
    assert [*map(str, agents.failures)] == ["n1: the agent is stuck: it did not answer `start`"]
    assert agents.waited_s("n2", 10) == 30
    agents.stuck.close()
    assert agents.waited_s("n1", 1) == 30


def test_a_stopped_run_waits_for_one_timeout():
    agents = Agents()
    agents.is_stopped = True
    assert agents.waited_s("n1", 10) == 30


def test_commands_that_wait_together_count_as_one_timeout():
    agents = Agents()
    with contextlib.suppress(RemoteError), agents.stuck.watching("n1", "observe"):
        agents.waited_s("n1", 1)
        raise RemoteError("n1", ("observe",))
    assert not agents.failures


def test_a_local_agent_times_out_while_its_child_hangs(tmp_path):
    agent, argv = LocalAgent("n1", tmp_path), ("sh", "-c", "sleep 60; true")
    answer = in_background(lambda: agent.exchange(argv, b"", timeout_s=0.3), "ask")
    with pytest.raises(RemoteError, match="no answer within"):
        answer.result(30)


def with_broken_agent(script, store, monkeypatch):
    """Kill the daemons of two nodes, and run a script on n1 before they are to start again."""
    converse = SshHost.converse
    monkeypatch.setattr(stuck_agents, "SILENT_S", 5.0)
    monkeypatch.setattr(SshHost, "converse", lambda *given, **_: converse(*given, timeout_s=5.0))
    kind = f"{store}/hanging.py:BreaksAgent"
    faults = (
        Fault(id="n2", kind="kill", start=At(1), target=["n2"]),
        Fault(id="n1", kind="kill", start=After("n2"), target=["n1"]),
        Fault(id="break", kind=kind, start=After("n1"), params={"script": script}),
    )
    plan = Plan(
        system=DURABLE,
        workload="register",
        node_count=2,
        time_limit_s=4,
        rate_hz=50,
        schedule=Schedule(faults),
    )
    said, monitor = [], NullMonitor()
    monitor.message = said.append
    result = execute(plan, store=store, monitor=monitor)
    assert not [one for verdict in result.verdicts.values() for one in verdict.anomalies]
    assert any("n1: the agent has not answered" in line for line in said)
    unhealed = [line.partition(":")[0] for line in said if line.startswith("could not heal")]
    assert len(unhealed) == len(set(unhealed)), said
    return result, {event.fault for _, event in result.evidence.faults if event.state == "healed"}


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.embedded
def test_a_run_names_an_agent_that_never_answers_and_heals_the_others(tmp_path, monkeypatch):
    result, healed = with_broken_agent(BLOCKS_STARTS, tmp_path, monkeypatch)
    assert "n1: the agent is stuck" in result.failure
    assert result.status is Status.UNKNOWN
    assert healed == {"n2", "break"}


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.embedded
def test_a_stopped_agent_is_replaced(tmp_path, monkeypatch):
    result, healed = with_broken_agent(STOPS_AGENT, tmp_path, monkeypatch)
    assert result.failure is None
    assert healed == {"n1", "n2", "break"}


@pytest.mark.thorough
def test_a_nemesis_that_is_never_ready_is_given_up(tmp_path):
    fault = Fault(id="it", kind=f"{tmp_path}/hanging.py:NeverReady", start=At(0.5))
    plan = Plan(
        system="raft",
        workload="register",
        cluster="sim",
        time_limit_s=1,
        plugin_timeout_s=1,
        schedule=Schedule((fault,)),
    )
    result = execute(plan, store=tmp_path, monitor=NullMonitor())
    assert result.status is Status.UNKNOWN
    assert "was not healed within 1 s: it is warming up" in result.mistake


@pytest.mark.thorough
def test_a_fault_that_cannot_be_healed_is_named_once(tmp_path):
    faults = Schedule((Fault(id="it", kind=f"{tmp_path}/hanging.py:NeverHeals", start=At(0.5)),))
    plan = Plan(system="raft", workload="register", cluster="sim", time_limit_s=1, schedule=faults)
    said, monitor = [], NullMonitor()
    monitor.message = said.append
    execute(plan, store=tmp_path, monitor=monitor)
    assert sum(line.startswith("could not heal") for line in said) == 1


def ending(*words, is_interrupted=False):
    """Return the exit code and the output of a command, which may get a SIGTERM once it hangs."""
    argv, pipe = [sys.executable, "-c", COMMAND, *words, "--store", "store"], subprocess.PIPE
    with subprocess.Popen(argv, stdout=pipe, stderr=subprocess.STDOUT, text=True) as program:
        try:
            if is_interrupted:
                assert any(Path("hangs").exists() for _ in tries(DEADLINE_S))
                program.terminate()
            output, _ = program.communicate(timeout=DEADLINE_S)
        finally:
            program.kill()
    return program.returncode, output


@pytest.mark.slow("other cases in CI take all its branches", but=["Blocks-3600-13"])
@pytest.mark.parametrize(
    ("system", "limit", "line"), [("Backtracks", "2", 8), ("Blocks", "3600", 13)]
)
def test_code_that_keeps_the_interpreter_lock_ends_at_its_limit_or_a_signal(system, limit, line):
    words = ("--system", f"hanging.py:{system}", "--cluster", "sim", "--plugin-timeout", limit)
    code, output = ending("run", *words, is_interrupted=limit == "3600")
    assert code == -signal.SIGKILL, output
    assert f"splitbrain: after_start (hanging.py, line {line}) has kept Python's" in output


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_process_that_is_suspended_or_calls_no_plugin_is_not_killed():
    with subprocess.Popen([sys.executable, "-c", IS_SUSPENDED]) as program:
        os.waitpid(program.pid, os.WUNTRACED)
        time.sleep(4)
        program.send_signal(signal.SIGCONT)
        assert program.wait(DEADLINE_S) == 0


@pytest.mark.embedded
def test_a_signal_stops_the_runs_of_workers_although_a_fault_is_not_healed():
    words = ("--system", DURABLE, "--nodes", "1", "--nemesis", "hanging.py:NeverReady")
    code, output = ending("hunt", *words, "--for", "1h", "--workers", "2", is_interrupted=True)
    assert code == 2, output
    assert "interrupted" in output
    assert "was not healed within" not in output


@pytest.mark.slow("other cases in CI take all its branches")
def test_code_that_keeps_the_interpreter_lock_ends_pytest():
    Path("test_it.py").write_text(IN_PYTEST)
    argv = [sys.executable, "-m", "pytest", "--basetemp=temporary", "test_it.py"]
    ended = subprocess.run(argv, capture_output=True, text=True, timeout=DEADLINE_S, check=False)
    assert ended.returncode == -signal.SIGKILL, ended.stdout
    assert "after_start (hanging.py, line 13)" in ended.stderr


@pytest.fixture
def monitors(monkeypatch):
    """The ids of the monitors that were started."""
    started, spawn = [], os.posix_spawn

    def noting(*given, **named):
        started.append(spawn(*given, **named))
        return started[-1]

    monkeypatch.setattr(os, "posix_spawn", noting)
    return started


@pytest.mark.linux
@pytest.mark.parametrize("has_event_loop", [False, True])
def test_a_heartbeat_for_one_run_leaves_nothing_behind(monitors, has_event_loop):
    heartbeat, pipe = Heartbeat(), os.pipe2(os.O_NONBLOCK)
    wakeup = pipe[1] if has_event_loop else -1
    former = signal.set_wakeup_fd(wakeup)
    for _ in range(2):
        with contextlib.suppress(KeyError), heartbeat.enabled(2):
            heartbeat.beat(600)
            raise KeyError
        heartbeat.beat(600)
    assert signal.set_wakeup_fd(former) == wakeup
    for end in pipe:
        os.close(end)
    assert [Path(f"/proc/{pid}").exists() for pid in monitors] == [False, False]


@pytest.mark.parametrize("debugger", ["pydevd", "settrace", "monitoring"])
def test_a_debugged_process_has_no_monitor(monitors, monkeypatch, debugger):
    def beat():
        heartbeat = Heartbeat()
        with heartbeat.enabled(2):
            heartbeat.beat(600)

    if debugger == "pydevd":
        monkeypatch.setitem(sys.modules, debugger, bdb)
        beat()
    else:  # the two ways in which pdb traces
        bdb.Bdb(backend=debugger).runcall(beat)
    assert not monitors
