"""Whole sweeps, each in a pytest session of its own."""

import re
import signal
from xml.etree import ElementTree as ET

import psutil
import pytest
from swept_project import Project

from splitbrain.engine.store.sweep_file import Outcome, list_sweeps
from splitbrain.util.polling import tries

pytestmark = pytest.mark.embedded


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path, "--cluster embedded")  # which saves the start of one process


@pytest.mark.slow("CI has the example of a sweep, which finds a lost reply too")
def test_an_unchanged_test_is_swept_and_its_finding_repeats_and_can_be_accepted(tmp_path):
    project = Project(tmp_path)
    project.write("""
@pytest.mark.parametrize("customer", ["o'hara & sons"])
def test_it(splitbrain, customer):
    with start_store(splitbrain) as cluster:
        name = uuid.uuid4().hex
        push_again_and_again(cluster, name)
        assert count(cluster, name) == 1, "paid twice"

def test_without_a_cluster(splitbrain):
    with open("calls", "a") as file:
        file.write("x")
""")
    output = project.run("pytest --splitbrain-sweep test_it.py --junitxml junit.xml", 1)
    assert project.read_outcomes("sons]") == {
        "reply-lost@clients/n1/PUSH": Outcome.FAILED,
        "reply-lost@clients/n1/COUNT": Outcome.GAVE_UP,
        "request-lost@clients/n1/PUSH": Outcome.SURVIVED,
        "request-lost@clients/n1/COUNT": Outcome.GAVE_UP,
        "server-killed@clients/n1/PUSH": Outcome.SURVIVED,
        "server-killed@clients/n1/COUNT": Outcome.GAVE_UP,
    }
    assert re.search(r"^paid twice \(test_it.py:\d+\), 3 of 3 times", output, re.MULTILINE)
    assert (project.folder / "calls").read_text() == "x"
    swept, plain = ET.parse(project.folder / "junit.xml").iter("testcase")
    assert "1 fails in 1 window" in swept.find("failure").get("message")
    assert plain.find("failure") is None
    (folder,) = (project.folder / "store" / "sweeps").iterdir()
    assert len([*folder.rglob("result.json")]) == 2  # of the kept cluster, and of a new one

    repeat = re.search(r"^  repeat (.*)", output, re.MULTILINE)[1]
    assert "1 trial: 1 fails" in project.run(repeat, 1)
    project.run(re.search(r"^  accept (.*)", output, re.MULTILINE)[1], 0)
    assert "(1 accepted)" in project.run(repeat, 0)


def test_a_test_that_gives_up_must_leave_a_usable_system(project):
    project.write("""
LOCKS = "locks:" + "".join(random.choices("ghijklmnopqrstuvwxyz", k=12))  # no name may have it

@pytest.fixture(scope="module")
def cluster(splitbrain_module):
    with start_store(splitbrain_module) as cluster:
        yield cluster

@pytest.mark.splitbrain_sweep("request-lost@clients/n1/PUSH", "request-lost@clients/n1/POP")
@pytest.mark.parametrize("anything", [uuid.uuid4().hex])
def test_it(cluster, anything):
    assert count(cluster, LOCKS) == 0, "still locked"
    call(cluster, f"PUSH {LOCKS}")
    call(cluster, f"POP {LOCKS}")
""")
    output = project.run_pytest(exit_code=1)
    assert "repeat python -m pytest test_it.py::test_it --splitbrain-sweep=" in output
    (sweep,) = list_sweeps(project.folder / "store")
    assert "clients/n1/PUSH.locks" in [point.name for point in sweep.points]
    assert project.read_outcomes("]") == {
        "request-lost@clients/n1/PUSH": Outcome.GAVE_UP,
        "request-lost@clients/n1/POP": Outcome.FAILED,
    }
    assert "the test gave up, and then failed on what was left: still locked" in output


def test_a_cluster_is_kept_for_new_keys_but_old_data_hides_no_lost_write(project):
    project.write("""
@pytest.fixture(scope="session")
def cluster(splitbrain_session):
    with start_store(splitbrain_session) as cluster:
        yield cluster

def test_it(cluster):
    with contextlib.suppress(ConnectionError):
        call(cluster, "PUSH settings")
    assert count(cluster, "settings") > 0, "no settings"
    name = uuid.uuid4().hex
    push_again_and_again(cluster, name)
    assert count(cluster, name) == 1
""")
    project.run_pytest("--splitbrain-sweep=request-lost", exit_code=1)
    (sweep,) = list_sweeps(project.folder / "store")
    assert [(it.outcome, it.tries[0].is_on_used_cluster) for it in sweep.trials] == [
        (Outcome.SURVIVED, True),
        (Outcome.GAVE_UP, True),
        (Outcome.FAILED, False),
        (Outcome.GAVE_UP, False),
    ]
    assert not sweep.omissions


@pytest.mark.slow("CI has a sweep that old data cannot mislead, and what a recording notes")
def test_an_old_line_of_a_log_hides_no_lost_job(project):
    project.write("""
def test_it(splitbrain):
    with splitbrain.start(system=Shop, workload="none") as cluster:
        with cluster.attempt():
            call(cluster, f"PUSH jobs\\nPUSH {uuid.uuid4().hex}")
        cluster.wait_for_log("job is done", timeout_s=5)
""")
    project.run_pytest("--splitbrain-sweep=request-lost@clients/store/PUSH.jobs*", exit_code=1)
    assert [*project.read_outcomes().values()] == [Outcome.FAILED]
    (sweep,) = list_sweeps(project.folder / "store")
    assert not any(it.is_on_used_cluster for it in sweep.trials[0].tries)


@pytest.mark.slow("CI has other sweeps of tests that give up")
def test_an_attempt_spares_the_reads_after_it_but_not_the_worker(project):
    project.write("""
def test_it(splitbrain):
    with splitbrain.start(system=Shop, workload="none") as cluster:
        call(cluster, "COUNT before")
        done = cluster.watch_log("job is done")
        with cluster.attempt() as attempt:
            call(cluster, "PUSH jobs")
        call(cluster, "COUNT after")
        if attempt.ok:
            done.wait(timeout_s=5)
""")
    output = project.run("pytest --splitbrain-sweep='reply-lost@*item*,reply-lost@clients/*'", 1)
    assert project.read_outcomes() == {
        "reply-lost@clients/store/PUSH.jobs": Outcome.GAVE_UP,
        "reply-lost@worker/store/POP.jobs/reply=item": Outcome.FAILED,
    }
    assert re.search(r" 5 s.*3 of 3 times", output)


def test_a_daemon_may_end_with_the_connection_error_but_with_no_other(project):
    project.write("""
def test_it(splitbrain):
    with splitbrain.start(system=FragileShop, workload="none") as cluster:
        cluster.sleep(5)
""")
    output = project.run_pytest("--splitbrain-sweep=reply-lost@worker/*", exit_code=1)
    assert project.read_outcomes() == {
        "reply-lost@worker/store/COUNT.first": Outcome.SURVIVED,
        "reply-lost@worker/store/COUNT.second": Outcome.FAILED,
    }
    assert "crash-in-log: worker on n2" in output


@pytest.mark.slow("CI has whole sweeps of tests that are written in the plain style")
def test_other_styles_of_test_are_swept_by_workers_of_xdist(project):
    project.write("""
calls = []

@pytest.fixture
def cluster(splitbrain):
    with start_store(splitbrain) as cluster:
        yield cluster

@pytest.fixture
def anyio_backend():
    return "asyncio"

@pytest.mark.anyio
async def test_async(cluster):
    async with cluster.aio.attempt() as attempt:
        reader, writer = await asyncio.open_connection(cluster.address("n1"), PORT)
        writer.write(b"PUSH jobs\\n")
        await reader.readline()
    assert attempt.ok or count(cluster, "jobs") == 1

class TestIt(unittest.TestCase):
    @pytest.fixture(autouse=True)
    def take_runner(self, splitbrain):
        self.runner = splitbrain

    def setUp(self):
        self.cluster = self.enterContext(start_store(self.runner))

    def test_unittest(self):
        self.assertEqual(call(self.cluster, "PUSH jobs"), "done")

@pytest.mark.xfail(strict=True, reason="known")
def test_known(cluster):
    push_again_and_again(cluster, "jobs")
    assert count(cluster, "jobs") == 1
""")
    output = project.run("pytest -n2 --splitbrain-sweep=reply-lost@clients/n1/PUSH.jobs", 0)
    assert "2 passed, 1 xfailed" in output
    assert [*project.read_outcomes("test_async").values()] == [Outcome.GAVE_UP]
    assert [*project.read_outcomes("test_unittest").values()] == [Outcome.GAVE_UP]


@pytest.mark.slow("CI has whole sweeps of tests that are written in the plain style")
def test_threads_from_an_import_and_the_tests_own_fault_are_in_each_trial(project):
    project.write("""
thread = threading.Thread(target=time.sleep, args=[3600], daemon=True)
thread.start()

def test_it(splitbrain):
    assert thread.is_alive()
    with start_store(splitbrain) as cluster:
        with cluster.kill("n1"):
            pass
        call(cluster, "PUSH jobs")
    assert cluster.result.valid
""")
    output = project.run("pytest --splitbrain-sweep=reply-lost", 1)
    assert [*project.read_outcomes().values()] == [Outcome.UNKNOWN]
    assert "the test has given up, and cannot pass twice" in output
    assert "not swept: whether the system is usable" in output


def test_a_sweep_that_has_tested_nothing_does_not_pass(project):
    project.write("""
def test_fails(splitbrain):
    with start_store(splitbrain) as cluster:
        assert count(cluster, "jobs") == 1

def test_silent(splitbrain):
    with start_store(splitbrain):
        pass

def test_simulated(splitbrain):
    with splitbrain.start(system="raft", cluster="sim", nodes=3) as cluster:
        cluster.wait_for_operations(50)
""")
    output = project.run_pytest("--splitbrain-sweep", exit_code=1)
    assert "2 failed, 1 passed" in output
    assert "sweeping test_fails" not in output
    assert "not swept: test_it.py::test_silent: the test has no point to sweep" in output
    assert "not swept: a sweep needs embedded hosts, Vagrant or a Compose file, not sim" in output

    selection = "--splitbrain-sweep=reply-lost@clients/n1/PUSH"
    output = project.run_pytest("-k", "silent", selection, exit_code=1)
    assert "not reached: reply-lost@clients/n1/PUSH: the point did not come" in output


@pytest.mark.slow("CI has whole sweeps of tests that are written in the plain style")
def test_the_time_limit_of_a_test_is_that_of_each_trial(project):
    project.write("""
@pytest.fixture
def cluster(splitbrain):
    with start_store(splitbrain) as cluster:
        yield cluster

@pytest.mark.timeout(15, func_only=True)
def test_it(cluster):
    try:
        call(cluster, "PUSH jobs")
    except ConnectionError:
        cluster.sleep(3600)
""")
    output = project.run("pytest --splitbrain-sweep=reply-lost", 1)
    assert re.search(r"^Failed: Timeout .*15.*3 of 3 times", output, re.MULTILINE)


@pytest.mark.slow("CI has whole sweeps of tests that are written in the plain style")
def test_a_test_that_needs_the_network_of_its_session_takes_turns(project):
    project.write("""
NETWORK = os.environ.setdefault("NETWORK", os.readlink("/proc/self/ns/net"))

def test_it(splitbrain):
    assert os.readlink("/proc/self/ns/net") == NETWORK, "a service of this machine is missing"
    with start_store(splitbrain) as cluster:
        call(cluster, "PUSH jobs")
""")
    output = Project(project.folder).run("pytest --splitbrain-sweep=reply-lost", 0)
    assert "the trials take turns" in output
    assert [*project.read_outcomes().values()] == [Outcome.GAVE_UP]


@pytest.mark.slow("CI has whole sweeps, and interrupts runs and hunts")
@pytest.mark.parametrize("ending", ["SIGINT", "SIGKILL"])
def test_an_interrupted_sweep_leaves_no_process(project, ending):
    project.write("""
import subprocess

def test_it(splitbrain):
    with start_store(splitbrain) as cluster:
        try:
            call(cluster, "PUSH jobs")
        except ConnectionError:
            subprocess.Popen(["sleep", "3600"])
            open("waiting", "w").close()
            time.sleep(3600)
""")
    with project.start("pytest --splitbrain-sweep") as session:
        assert any((project.folder / "waiting").exists() for _ in tries(300))
        descendants = psutil.Process(session.pid).children(recursive=True)
        session.send_signal(signal.Signals[ending])
        output = session.communicate()[0]

    def is_gone(process):
        try:
            return process.status() == psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return True

    assert any(all(map(is_gone, descendants)) for _ in tries(120))
    if ending == "SIGINT":
        assert session.returncode == pytest.ExitCode.INTERRUPTED, output
        assert set(project.read_outcomes().values()) == {Outcome.NOT_TRIED}
