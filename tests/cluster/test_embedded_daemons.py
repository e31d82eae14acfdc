"""Daemons on embedded hosts: starting, killing, pausing and healing, by layer."""

import itertools
import json
import threading

import pytest

from splitbrain.core.errors import (
    ContractError,
    HarnessError,
    NotInjectedYetError,
    NotReadyYetError,
    SetupError,
)
from splitbrain.core.facets import Skew, Testbed
from splitbrain.core.fault import At, ClusterView, Fault
from splitbrain.core.randomness import Keyed
from splitbrain.core.system import DaemonSpec
from splitbrain.nemeses.restarts.process import Kill, Pause

pytestmark = pytest.mark.embedded
NODES = ("n1", "n2", "n3", "n4", "n5")


@pytest.fixture(scope="module")
def begun(five, clock_daemon):
    """Five hosts with two daemons each; the second has a child and ignores SIGTERM."""
    script = "trap '' TERM HUP INT; echo begun; setsid sleep 1000 & sleep 1000; true"
    stubborn = DaemonSpec(name="stubborn", argv=("/bin/sh", "-c", script), ready_line="begun")
    five.start({node: [clock_daemon, stubborn] for node in NODES})
    yield five
    five.stop()
    assert five.host("n1").run(["pgrep", "-x", "sleep"], check=False).stdout == b""


@pytest.fixture
def started(begun):
    """The same, once all daemons run: the previous test may just have healed them."""
    for node in NODES:
        begun.host(node).run(["sh", "-c", 'until [ "$(pgrep -c -x sleep)" = 2 ]; do :; done'])
    return begun


def running(cluster, name="clock"):
    return {node for node in NODES if cluster.daemons.running(node)[name]}


def state(cluster, node, pid):
    return (
        cluster.host(node).run(["ps", "-o", "state=", "-p", str(pid)], check=False).stdout.strip()
    )


@pytest.mark.smoke
def test_killed_daemons_stay_down(started):
    proof = started.daemons.kill("k", ["n1", "n2"])
    assert running(started) == {"n3", "n4", "n5"}
    assert running(started, "stubborn") == {"n3", "n4", "n5"}
    for node in ("n1", "n2"):
        assert len(proof[node]["clock"]) == 1
        assert len(proof[node]["stubborn"]) == 3  # the child in a session of its own too
        for pid in (*proof[node]["clock"], *proof[node]["stubborn"]):
            assert state(started, node, pid) in (b"", b"Z")
    started.daemons.heal("k")
    started.daemons.heal("k")
    assert running(started) == set(NODES)


@pytest.mark.slow("other cases in CI take all its branches")
def test_resources_are_counted_for_each_incarnation(started):
    before = started.daemons.count_resources("n3")
    assert before["stubborn"].threads == 1
    started.daemons.kill("k", ["n3"], "stubborn")
    assert started.daemons.count_resources("n3").keys() == {"clock"}

    started.daemons.heal("k")
    after = started.daemons.count_resources("n3")
    assert after["clock"].incarnation == before["clock"].incarnation
    assert after["stubborn"].incarnation != before["stubborn"].incarnation


@pytest.mark.slow("other cases in CI take all its branches")
def test_terminate_kills_daemons_that_ignore_sigterm(started):
    proof = started.daemons.terminate("t", ["n1"])
    assert running(started) == {"n2", "n3", "n4", "n5"}
    assert len(proof["n1"]["clock"]["asked"]) == 1
    assert proof["n1"]["clock"]["killed"] == []
    stubborn = proof["n1"]["stubborn"]
    assert len(stubborn["asked"]) == 3
    assert stubborn["killed"]
    assert set(stubborn["killed"]) <= set(stubborn["asked"])
    started.daemons.heal("t")
    assert running(started) == running(started, "stubborn") == set(NODES)


_FLEEING = """
import os, sys, time
def flee(orphaned):
    # What PostgreSQL's backends do, and what a daemon does that goes into the background.
    if os.fork():
        return
    os.setsid()
    if orphaned and os.fork():
        os._exit(0)
    os.execve(sys.executable, [sys.executable, "-ISc", WORK, str(orphaned)], {})
WORK = (
    "import sys, time\\n"
    "while True: open(f'/tmp/work-{sys.argv[1]}', 'a').write('.'); time.sleep(.005)"
)
flee(0)
flee(1)
print("begun", flush=True)
while True:
    time.sleep(1)
"""


@pytest.fixture
def fleeing(one, wait_until):
    """A daemon with two children in other sessions and environments; one is an orphan."""
    argv = ("/usr/bin/python3", "-ISc", _FLEEING)
    one.start({"n1": [DaemonSpec(name="fleeing", argv=argv, ready_line="begun")]})
    wait_until(lambda: all(work_done(one)), "both work")
    yield one
    one.stop()
    assert one.host("n1").run(["pgrep", "-f", "/tmp/[w]ork"], check=False).stdout == b""
    one.host("n1").run(["rm", "-f", "/tmp/work-0", "/tmp/work-1"])


def work_done(cluster):
    """Return how much each child has written so far."""
    script = "for n in 0 1; do stat -c %s /tmp/work-$n 2>/dev/null || echo 0; done"
    return [int(size) for size in cluster.host("n1").run(["sh", "-c", script]).stdout.split()]


def test_pause_reaches_detached_descendants(fleeing, wait_until):
    stands = fleeing.daemons.pause("p", ["n1"])["n1"]["fleeing"]
    done = work_done(fleeing)
    assert len(stands) == 3
    for pid in stands:
        assert state(fleeing, "n1", pid) == b"T"
    assert work_done(fleeing) == done
    fleeing.daemons.heal("p")
    wait_until(lambda: all(map(int.__gt__, work_done(fleeing), done, strict=False)), "both go on")


def test_kill_and_stop_reach_detached_descendants(fleeing):
    assert len(fleeing.daemons.kill("k", ["n1"])["n1"]["fleeing"]) == 3
    done = work_done(fleeing)
    assert fleeing.host("n1").run(["pgrep", "-f", "/tmp/[w]ork"], check=False).stdout == b""
    assert work_done(fleeing) == done
    fleeing.daemons.heal("k")
    assert len(fleeing.daemons.terminate("t", ["n1"])["n1"]["fleeing"]["asked"]) >= 1
    assert fleeing.host("n1").run(["pgrep", "-f", "/tmp/[w]ork"], check=False).stdout == b""
    fleeing.daemons.heal("t")


def test_only_daemons_that_end_by_themselves_are_restarted(one, wait_until):
    script = "echo life >>/tmp/lives; exec sleep 1000"
    restarting = DaemonSpec(name="phoenix", argv=("/bin/sh", "-c", script), restarts=True)
    host = one.host("n1")

    def lives():
        return host.run(["cat", "/tmp/lives"], check=False).stdout.count(b"life")

    one.start({"n1": [restarting]})
    wait_until(lambda: lives() == 1, "the first life")
    end = ["pkill", "-x", "sleep"]
    wait_until(lambda: host.run(end, check=False).exit_status == 0, "the first life is over")
    wait_until(lambda: lives() == 2 and one.daemons.running("n1")["phoenix"], "the second life")
    assert len(one.daemons.kill("k", ["n1"])["n1"]["phoenix"]) == 1
    keeper = json.loads(host.run(["cat", "/run/splitbrain/keeper-phoenix.json"]).stdout)["pid"]
    wait_until(lambda: state(one, "n1", keeper) in (b"", b"Z"), "nobody is left to start it")
    assert lives() == 2
    one.daemons.heal("k")
    wait_until(lambda: lives() == 3, "the third life, once nothing holds it down")
    one.stop()
    assert host.run(["pgrep", "-x", "sleep"], check=False).stdout == b""
    host.run(["rm", "/tmp/lives"])


def test_one_daemon_of_a_node_can_be_killed(started):
    proof = started.daemons.kill("k", ["n3"], "stubborn")
    assert list(proof["n3"]) == ["stubborn"]
    assert started.daemons.running("n3") == {"clock": True, "stubborn": False}
    started.daemons.heal("k")
    assert started.daemons.running("n3") == {"clock": True, "stubborn": True}


@pytest.mark.smoke
def test_paused_daemons_resume_with_the_same_process(started):
    before = started.host("n4").run(["cat", "/run/splitbrain/daemons/clock.json"]).stdout
    proof = started.daemons.pause("p", ["n4"])
    assert len(proof["n4"]["stubborn"]) == 3
    for pid in (*proof["n4"]["clock"], *proof["n4"]["stubborn"]):
        assert state(started, "n4", pid) == b"T"
    assert started.daemons.running("n4") == {"clock": False, "stubborn": False}
    assert started.host("n4").run(["echo", "sshd lives"]).exit_status == 0
    started.daemons.heal("p")
    assert started.daemons.running("n4") == {"clock": True, "stubborn": True}
    assert started.host("n4").run(["cat", "/run/splitbrain/daemons/clock.json"]).stdout == before


STEPS = {
    "kill": lambda cluster: cluster.daemons.kill("k", ["n1"], "clock"),
    "pause": lambda cluster: cluster.daemons.pause("p", ["n1"], "clock"),
    "second": lambda cluster: cluster.daemons.pause("q", ["n1"], "clock"),
}
LAYER = {"kill": "k", "pause": "p", "second": "q"}


@pytest.mark.slow("other cases in CI take all its branches", but=["order5"])
@pytest.mark.parametrize("order", list(itertools.permutations(STEPS, 2)))
def test_daemon_runs_only_when_no_layer_holds_it(started, order):
    for ending in (order, order[::-1]):
        for step in order:
            STEPS[step](started)
        assert "n1" not in running(started)
        started.daemons.heal(LAYER[ending[0]])
        assert "n1" not in running(started), f"{order}, {ending[0]} released first"
        started.daemons.heal(LAYER[ending[1]])
        assert running(started) == set(NODES)


def test_killing_paused_and_pausing_dead_daemons(started):
    started.daemons.pause("p", ["n1"], "clock")
    assert len(started.daemons.kill("k", ["n1"], "clock")["n1"]["clock"]) == 1
    assert started.daemons.pause("q", ["n1"], "clock") == {"n1": {"clock": []}}
    for layer in "pkq":
        started.daemons.heal(layer)
    assert running(started) == set(NODES)


def test_logs_are_kept_across_restarts(started, clock_daemon):
    path = started.log_paths("n2", clock_daemon)[0]
    before = started.host("n2").get(path).count(b"ready")
    started.daemons.kill("k", ["n2"], "clock")
    started.daemons.heal("k")
    deadline_count = before + 1
    while (count := started.host("n2").get(path).count(b"ready")) < deadline_count:
        assert started.daemons.running("n2")["clock"]
    assert count == deadline_count


def test_unknown_daemon_is_an_error(started):
    with pytest.raises(HarnessError, match=r"n1 has no daemon 'x'; it has clock, stubborn"):
        started.daemons.kill("k", ["n1"], "x")


def test_daemon_killed_by_others_is_restarted_on_heal(started, wait_until):
    record = json.loads(started.host("n5").get("/run/splitbrain/daemons/clock.json"))
    started.host("n5").run(["kill", "-9", str(record["pid"])])
    wait_until(lambda: running(started) == {"n1", "n2", "n3", "n4"}, "it is gone")
    started.daemons.kill("k", ["n5"], "clock")
    started.daemons.heal("k")
    assert running(started) == set(NODES)


def test_other_faults_are_possible_while_a_daemon_restarts(one, wait_until):
    script = "read -r _ < /tmp/begin; echo up; exec sleep 1000"
    spec = DaemonSpec(name="slow", argv=("/bin/sh", "-c", script), ready_line="up")
    host = one.host("n1")
    host.run(("mkfifo", "/tmp/begin"))
    let_go = ("timeout", "20", "sh", "-c", "echo go > /tmp/begin")
    beginning = threading.Thread(target=host.run, args=(let_go,))
    beginning.start()
    one.start({"n1": [spec]})
    beginning.join()
    fault = Fault(id="kill-1", kind="kill", start=At(0), target=["n1"])
    testbed = Testbed(nodes=("n1",), host=one.host, daemons=one.daemons)
    nemesis = Kill()
    view = ClusterView(nodes=("n1",), primaries=(), rng=Keyed.of(1))
    injection = nemesis.inject(testbed, nemesis.resolve(fault, view))
    for _ in range(3):
        with pytest.raises(NotReadyYetError, match="not ready yet: slow on n1"):
            nemesis.heal(testbed, injection)
    one.clocks.skew("c", {"n1": Skew(offset_ns=5)})  # the node accepts other commands
    one.clocks.heal("c")
    host.run(let_go)
    wait_until(lambda: one.daemons.starting(["n1"]) is None, "it is ready")
    nemesis.heal(testbed, injection)
    one.stop()


def test_pausing_a_dead_daemon_has_no_effect(started):
    started.daemons.kill("k", ["n1"])
    testbed = Testbed(nodes=NODES, host=started.host, daemons=started.daemons)
    fault = Fault(id="pause-1", kind="pause", start=At(0), target=["n1"])
    view = ClusterView(nodes=NODES, primaries=(), rng=Keyed.of(1))
    with pytest.raises(NotInjectedYetError, match="nothing to pause: no daemon runs on n1"):
        Pause().inject(testbed, Pause().resolve(fault, view))
    started.daemons.heal("k")
    assert running(started) == set(NODES)


def test_custom_readiness_condition(one):
    script = "read -r _ < /tmp/go; echo gone > /tmp/done; exec sleep 1000"
    answers = []

    def ready(host):
        """Check what the daemon wrote; the first check makes it write that."""
        if not answers:
            host.run(("sh", "-c", "echo go > /tmp/go"))
        answers.append(host.run(("cat", "/tmp/done"), check=False).stdout == b"gone\n")
        return answers[-1]

    one.host("n1").run(("mkfifo", "/tmp/go"))
    one.start({"n1": [DaemonSpec(name="slow", argv=("/bin/sh", "-c", script), ready=ready)]})
    assert answers[-1] is True
    one.stop()


def test_readiness_condition_must_return_a_bool(one):
    spec = DaemonSpec(name="odd", argv=("/bin/sleep", "1000"), ready=lambda _host: None)
    with pytest.raises(ContractError, match="its `ready` must return True or False, not None"):
        one.start({"n1": [spec]})
    one.stop()


@pytest.mark.parametrize(
    ("spec", "expected_error"),
    [
        (
            DaemonSpec(
                name="bad",
                argv=("/bin/sh", "-c", "echo no disk; echo bye >&2; exit 9"),
                ready_line="never",
            ),
            r"n1: the daemon bad ended at once \(status 9\): no disk \| bye",
        ),
        (
            DaemonSpec(name="bad", argv=("/bin/sh", "-c", "kill -6 $$"), ready_port=1),
            r"n1: the daemon bad ended at once \(signal 6\): no output",
        ),
        (
            DaemonSpec(
                name="bad",
                argv=("/bin/sh", "-c", "echo hmm; exec sleep 1000"),
                ready_port=7777,
                ready_timeout_s=2.0,
            ),
            r"n1: the daemon bad was not ready within 2 s: port 7777 accepts no connection: hmm",
        ),
        (
            DaemonSpec(
                name="bad",
                argv=("/bin/sh", "-c", "exec sleep 1000"),
                ready_line="up",
                ready_timeout_s=0.2,
            ),
            r"n1: the daemon bad was not ready within 0.2 s: its output lacks 'up'",
        ),
        (
            DaemonSpec(
                name="asks",
                argv=("/bin/sh", "-c", "echo hmm; exec sleep 1000"),
                ready=lambda host: bool(host.run(("cat", "/no/file"))),
                ready_timeout_s=2.0,
            ),
            r"n1: the daemon asks was not ready within 2 s: .*cat /no/file.*No such file.*: hmm",
        ),
        (
            DaemonSpec(
                name="bad",
                argv=("/bin/sh", "-c", "exec sleep 1000"),
                ready=lambda _host: threading.Event().wait(),
                ready_timeout_s=0.2,
            ),
            r"n1: the daemon bad was not ready within 0.2 s: its `ready` did not return",
        ),
        (
            DaemonSpec(
                name="brief",
                argv=("/bin/sh", "-c", "echo bye; until [ -e /tmp/asked ]; do sleep 0.01; done"),
                ready=lambda host: host.run(("touch", "/tmp/asked")) is None,
            ),
            r"n1: the daemon brief ended before it was ready: bye",
        ),
        (
            DaemonSpec(name="bad", argv=("/no/such/program",)),
            r"n1: the daemon bad cannot be started: /no/such/program: No such file",
        ),
    ],
)
def test_failed_start_reports_the_log(one, spec, expected_error):
    with pytest.raises(SetupError, match=expected_error) as caught:
        one.start({"n1": [spec]})
    assert "\n" not in str(caught.value)
    one.stop()


def test_environment_data_folders_and_log_order(one):
    script = 'echo "$COLOUR $PWD $HOME"; ls -d /data/x; echo ready'
    spec = DaemonSpec(
        name="env",
        argv=("/bin/sh", "-c", f"{script}; exec sleep 1000"),
        env={"COLOUR": "blue", "LD_PRELOAD": "libm.so.6"},
        data_dirs=("/data/x",),
        logs=("/data/x/more.log",),
        ready_line="ready",
    )
    one.start({"n1": [spec]})
    paths = one.log_paths("n1", spec)
    assert list(paths) == ["/var/log/splitbrain/env.log", "/data/x/more.log"]
    text = one.host("n1").get(paths[0]).decode()
    assert "blue / /root\n/data/x\nready\n" in text
    pid = json.loads(one.host("n1").get("/run/splitbrain/daemons/env.json"))["pid"]
    environ = one.host("n1").run(["cat", f"/proc/{pid}/environ"]).stdout
    assert b"clock_preload.so:libm.so.6" in environ
    one.stop()
    assert one.daemons.running("n1") == {"env": False}


@pytest.mark.slow("other cases in CI take all its branches")
def test_static_daemon_works_with_the_preload(one):
    """A daemon started while a layer holds it waits for the heal."""
    spec = DaemonSpec(name="late", argv=("/bin/sleep", "1000"))
    one.start({"n1": [spec]})
    one.daemons.kill("k", ["n1"])
    one.stop()
    one.daemons.heal("k")
    assert one.daemons.running("n1") == {"late": False}
