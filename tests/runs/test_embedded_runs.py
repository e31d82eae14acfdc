"""The main job on embedded hosts: Raft judged under faults, and nothing left whatever happens."""

import contextlib
import json
import os
import random
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from left_states import list_states

from splitbrain import catalog
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.verdict import Status
from splitbrain.engine.controller.evidence import fetcher
from splitbrain.engine.controller.evidence.fetcher import Fetcher
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.pytest_plugin import Runner
from splitbrain.runs.execute import execute
from splitbrain.system_under_test.reference.raft.system import RaftSystem

pytestmark = pytest.mark.embedded

KINDS = ("partition", "kill", "pause", "clock")
SHORT = Plan(
    system="raft",
    workload="register",
    nemeses=KINDS,
    node_count=3,
    time_limit_s=9.0,
    rate_hz=50.0,
    seed=5,
)


def carry_out(plan: Plan, store: Path) -> RunResult:
    return execute(plan, store=store, monitor=NullMonitor())


def why(result: RunResult) -> str:
    reasons = {
        name: (v.status.value, v.reasons, v.anomalies) for name, v in result.verdicts.items()
    }
    return f"{result.path}: {result.failure}: {reasons}"


def until_found(name: str, seed: int, store: Path) -> RunResult:
    """Return a run that shows the anomaly of a planted bug, and repeat one that misses it.

    A schedule has margins of under a second, which a busy machine can overrun: for example, a
    partition ends before the next one has begun. The tests on the simulator allow no miss.
    """
    bug, missed = catalog.bug(name), []
    for _ in range(4):
        result = carry_out(catalog.plan_of_bug(bug, seed=seed), store)
        assert result.failure is None
        found = {anomaly.name for anomaly in result.verdicts[bug.checker].anomalies}
        if result.status is Status.INVALID and bug.anomaly in found:
            return result
        missed.append(why(result))
    pytest.fail(f"no run with the seed {seed} shows {bug.anomaly}: {missed}")


def took_hold(result: RunResult) -> set[str]:
    return {event.kind for _, event in result.evidence.faults or () if event.state == "active"}


def acknowledged(result: RunResult) -> int:
    assert result.evidence.history is not None
    return int((result.evidence.history.outcome == 0).sum())


@pytest.mark.thorough
def test_long_traces_are_fetched_during_the_load_and_freed_on_the_nodes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fetcher, "KEPT_BYTES", 4096)
    monkeypatch.setattr(fetcher, "PIECE_BYTES", 10_000)
    monkeypatch.setattr(fetcher, "EVERY_S", 0.5)
    early: dict[str, int] = {}
    original = Fetcher.pieces

    def pieces(fetcher: Fetcher, node: str, path: str) -> Iterator[bytes]:
        used = fetcher.cluster.host(node).run(("stat", "-c", "%s %b %B", path)).stdout.split()
        size, blocks, block_bytes = map(int, used)
        if path == fetcher.system.trace_path(node):
            early[node] = size - blocks * block_bytes
        return original(fetcher, node, path)

    monkeypatch.setattr(Fetcher, "pieces", pieces)
    result = carry_out(replace(SHORT, nemeses=("kill", "pause"), rate_hz=100.0), tmp_path)
    assert result.verdicts["raft"].status is Status.VALID, why(result)  # no record is missing
    assert len(early) == 3
    assert all(freed > 0 for freed in early.values())


@pytest.mark.slow("CI frees long traces on nodes, and finds crashes in logs")
def test_a_crash_is_found_in_a_long_log_that_was_freed_on_its_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fetcher, "EVERY_S", 0.0)
    quiet = "yes 'all is well' | head -n 2000000"  # 24 MB
    script = f"({quiet}; echo; echo 'panic: late'; {quiet}) >> $0"
    original, used = Fetcher._fetch, list[int]()

    def fetch(self: Fetcher, node: str, path: str) -> None:
        host = self.cluster.host(node)
        if path.endswith(".log") and not used:
            host.run(("sh", "-c", script, path))
            original(self, node, path)
            used.append(int(host.run(("du", "-B1", path)).stdout.split()[0]))

    monkeypatch.setattr(Fetcher, "_fetch", fetch)
    result = carry_out(replace(SHORT, nemeses=(), node_count=1, time_limit_s=2.0), tmp_path)
    assert used[0] < fetcher.KEPT_BYTES + 2**20
    for found in (result, check_path(result.path, CheckOptions(checkers=("logs",)))):
        (anomaly,) = found.verdicts["logs"].anomalies
        assert "panic: late" in anomaly.explanation


@pytest.mark.smoke
def test_correct_raft_is_valid_under_every_kind_of_fault(tmp_path: Path) -> None:
    result = carry_out(SHORT, tmp_path)
    assert result.failure is None
    assert result.status is Status.VALID, why(result)
    assert took_hold(result) == set(KINDS)
    assert check_path(result.path, CheckOptions()).status is Status.VALID


def test_a_stale_read_of_a_deposed_leader_is_found(splitbrain: Runner) -> None:
    """Each step waits for its condition, so no margin of time decides whether the bug shows."""
    with splitbrain.start(bug="stale-read", nodes=3, load=False, expect="stale-read") as cluster:
        wait_until = partial(cluster.wait_until, timeout_s=120)

        def cut_off_leader() -> str | None:
            node = cluster.leader()
            partition = cluster.partition(node)
            if (read := cluster.client(node).read("k")) and read.result == 1:
                return node
            partition.heal()  # it had just lost an election
            return None

        wait_until(lambda: cluster.client(cluster.leader()).write("k", 1))
        old = wait_until(cut_off_leader)
        wait_until(lambda: cluster.client(cluster.wait_for_leader(other_than=old)).write("k", 2))
        assert wait_until(lambda: cluster.client(old).read("k")).result == 1
    assert "stale-read" in cluster.result.anomalies


@pytest.mark.slow("CI has one such run, with every kind of fault")
def test_runs_in_a_row_are_valid_and_see_every_fault(tmp_path: Path) -> None:
    plan = Plan(system="raft", workload="register", nemeses=KINDS, time_limit_s=30.0)
    for seed in range(100, 103):
        result = carry_out(replace(plan, seed=seed), tmp_path)
        assert result.status is Status.VALID, f"seed {seed}: {why(result)}"
        assert result.failure is None
        assert took_hold(result) == set(KINDS), f"seed {seed}"
        assert acknowledged(result) > 1000, f"seed {seed}"


@pytest.mark.slow("CI provokes a stale read on hosts, and has all schedules in the simulator")
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("seed", [0, 1])
@pytest.mark.parametrize("name", ["stale-read", "forgotten-vote", "unverified-commit"])
def test_a_directed_schedule_finds_its_bug(tmp_path: Path, name: str, seed: int) -> None:
    result = until_found(name, seed, tmp_path)
    assert all(item.explanation for item in result.verdicts[catalog.bug(name).checker].anomalies)


@pytest.mark.slow("CI has one of these on hosts, and all in the simulator", but=["stale-read"])
@pytest.mark.parametrize("name", ["stale-read", "forgotten-vote", "unverified-commit"])
def test_correct_raft_survives_the_schedule_of_each_bug(tmp_path: Path, name: str) -> None:
    bug = catalog.bug(name)
    plan = catalog.plan_of_bug(bug, seed=2)
    options = {key: value for key, value in plan.options.items() if key != "bugs"}
    result = carry_out(replace(plan, bug=None, options=options), tmp_path)
    assert result.status is Status.VALID, why(result)


class Controller:
    """A `splitbrain run` in a process of its own."""

    def __init__(self, store: Path, *arguments: str, output: int = subprocess.PIPE) -> None:
        self.store = store
        self.process = subprocess.Popen(
            [
                *(sys.executable, "-m", "splitbrain.cli.main", "run", "--nodes", "3"),
                *("--time-limit", "60", "--seed", "4", "--store", str(store), *arguments),
            ],
            stdout=output,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=output != subprocess.PIPE,
        )

    def wait_for(self, ready: Callable[[], bool], limit_s: float = 60.0) -> None:
        deadline = time.monotonic() + limit_s
        while not ready():
            assert self.process.poll() is None, self.process.communicate()[0]
            assert time.monotonic() < deadline, "the run did not come so far"
            time.sleep(0.05)

    def run(self) -> Path:
        """Give the newest run; `latest` only points to it once its hosts are up."""
        return max(self.store.glob("*/2*"), default=self.store)

    def phases(self) -> list[str]:
        journal = self.run() / "journal"
        if not journal.exists():
            return []
        return [
            line.split(b'"name":"')[1].split(b'"')[0].decode()
            for line in journal.read_bytes().split(b"\xa5\x5a")
            if b'"type":"phase"' in line
        ]

    def children(self) -> set[int]:
        return descendants(self.process.pid)

    def end(self) -> tuple[int, str]:
        output, _ = self.process.communicate(timeout=90)
        return self.process.returncode, output


Begin = Callable[..., Controller]


@pytest.fixture
def begin() -> Iterator[Begin]:
    """Begin runs in processes of their own; none outlives its test."""
    with contextlib.ExitStack() as stack:

        def make(store: Path, *arguments: str, **options: int) -> Controller:
            made = Controller(store, *arguments, **options)
            stack.enter_context(made.process)
            stack.callback(made.process.kill)
            return made

        yield make


def descendants(pid: int) -> set[int]:
    found: set[int] = set()
    waiting = [pid]
    while waiting:
        parent = waiting.pop()
        try:
            tasks = list(Path(f"/proc/{parent}/task").iterdir())
        except OSError:  # it has ended meanwhile
            continue
        for task in tasks:
            with contextlib.suppress(OSError):
                children = {int(text) for text in (task / "children").read_text().split()}
                waiting += children - found
                found |= children
    return found


def await_death(pids: set[int], limit_s: float = 20.0) -> set[int]:
    deadline = time.monotonic() + limit_s
    alive = pids
    while alive and time.monotonic() < deadline:
        alive = {pid for pid in alive if Path(f"/proc/{pid}/root").exists() and running(pid)}
        time.sleep(0.05)
    return alive


def running(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] not in "ZX"
    except OSError:
        return False


@pytest.mark.slow("CI interrupts each phase without hosts", but=["main"])
@pytest.mark.parametrize("phase", ["up", "install", "main"])
def test_ctrl_c_heals_judges_and_leaves_nothing(begin: Begin, tmp_path: Path, phase: str) -> None:
    controller = begin(tmp_path)
    controller.wait_for(lambda: phase in controller.phases())
    children = controller.children()
    controller.process.send_signal(signal.SIGINT)
    code, output = controller.end()
    assert code == 2, output
    assert "Traceback" not in output
    assert await_death(children) == set()
    assert json.loads((controller.run() / "result.json").read_text())["interrupted"] is True


@pytest.mark.slow("CI has runs on hosts that other signals end")
def test_a_terminal_that_is_closed_ends_a_run_as_sigterm_does(begin: Begin, tmp_path: Path) -> None:
    """The kernel sends SIGHUP then, and refuses whatever is written."""
    ours, terminal = os.openpty()
    before = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # nohup has it ignored, and so would runs
    try:
        controller = begin(tmp_path, output=terminal)
    finally:
        signal.signal(signal.SIGHUP, before)
    os.close(terminal)
    controller.wait_for(lambda: "main" in controller.phases())
    children = controller.children()
    os.close(ours)
    controller.process.send_signal(signal.SIGHUP)
    controller.process.wait(90)
    assert await_death(children) == set()
    said = json.loads((tmp_path / "latest" / "result.json").read_text())
    assert said["interrupted"] is True
    assert said["failure"] is None
    assert said["verdicts"]["linearizable"]["status"] == "valid"


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_second_ctrl_c_tears_down_at_once(begin: Begin, tmp_path: Path) -> None:
    controller = begin(tmp_path)
    controller.wait_for(lambda: "main" in controller.phases())
    children = controller.children()
    controller.process.send_signal(signal.SIGINT)
    controller.wait_for(lambda: controller.phases()[-1] != "main")
    if controller.process.poll() is None:
        controller.process.send_signal(signal.SIGINT)
    code, output = controller.end()
    assert code == 2, output
    assert await_death(children) == set()


@pytest.mark.thorough
def test_a_controller_killed_with_9_leaves_no_host_and_a_run_that_can_be_judged(
    begin: Begin, tmp_path: Path
) -> None:
    controller = begin(tmp_path)
    controller.wait_for(lambda: "main" in controller.phases())
    controller.wait_for(lambda: (tmp_path / "latest" / "journal").read_bytes().count(b'"ok"') > 50)
    children = controller.children()
    mine = {name for name in list_states() if name.startswith(f"{controller.process.pid}-")}
    assert children
    assert mine
    controller.process.send_signal(signal.SIGKILL)
    assert controller.end()[0] == -signal.SIGKILL
    assert await_death(children) == set()
    assert not mine & list_states()
    result = check_path((tmp_path / "latest").resolve(), CheckOptions())
    assert result.status is Status.UNKNOWN
    assert result.verdicts["linearizable"].status is Status.VALID, why(result)
    assert acknowledged(result) > 50


@pytest.mark.thorough
@pytest.mark.parametrize("step", ["install", "start"])
def test_a_host_that_dies_during_set_up_is_one_line_and_taken_down(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: str
) -> None:
    place, name = {"install": (RaftSystem, "install"), "start": (Embedded, "start")}[step]
    sound = getattr(place, name)
    one_at_a_time = threading.Lock()
    dead: list[int] = []

    def dying(self: object, *arguments: object) -> None:
        with one_at_a_time:  # hosts are set up side by side, and one is to die
            if not dead:
                dead.append(max(host_pids(os.getpid())))
                os.kill(dead[0], signal.SIGKILL)
                assert await_death(set(dead)) == set()
        sound(self, *arguments)

    monkeypatch.setattr(place, name, dying)
    result = carry_out(SHORT, tmp_path)
    assert result.failure is not None
    assert "\n" not in result.failure
    assert any(node in result.failure for node in ("n1", "n2", "n3")), result.failure
    assert result.status is not Status.VALID
    assert host_pids(os.getpid()) == set()


def host_pids(controller: int) -> set[int]:
    """Give the first process of each host: those in a PID namespace of their own."""
    own = Path("/proc/self/ns/pid").readlink()
    found = set()
    for pid in descendants(controller):
        try:
            inside = Path(f"/proc/{pid}/ns/pid").readlink() != own
            first = Path(f"/proc/{pid}/status").read_text().split("NSpid:")[1].split()[1] == "1"
        except OSError, IndexError:
            continue
        if inside and first:
            found.add(pid)
    return found


@pytest.mark.slow("CI has two independent controllers, and parallel runs")
def test_two_runs_at_once_do_not_disturb_each_other(tmp_path: Path) -> None:
    runs = [
        subprocess.Popen(
            [
                *(sys.executable, "-m", "splitbrain.cli.main", "run", "--nodes", "3", "--json"),
                *("--nemesis", "partition", "--time-limit", "6", "--rate", "200"),
                *("--seed", str(seed), "--store", str(tmp_path / str(seed))),
            ],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        for seed in (1, 2)
    ]
    said = [run.communicate(timeout=120) for run in runs]
    for run, (output, errors) in zip(runs, said, strict=True):
        assert run.returncode == 0, output + errors
        assert json.loads(output)["verdict"] == "valid"


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_a_full_disk_under_the_store_is_one_line_and_255(tmp_path: Path) -> None:
    disk = tmp_path / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "none", str(disk)], check=True)
    try:
        done = subprocess.run(
            [
                *(sys.executable, "-m", "splitbrain.cli.main", "run", "--nodes", "3"),
                *("--time-limit", "20", "--store", str(disk / "store")),
            ],
            capture_output=True,
            text=True,
            check=False,
            timeout=120,
        )
        assert done.returncode == 255, done.stdout + done.stderr
        assert "No space left" in done.stdout + done.stderr
        assert "Traceback" not in done.stdout + done.stderr
        journal = next(disk.glob("store/*/*/journal"))
        assert b'"type":"invoke"' in journal.read_bytes()
    finally:
        subprocess.run(["umount", "-l", str(disk)], check=True)


def remains() -> dict[str, set[str]]:
    """Give what of this machine a run could leave changed."""
    links = subprocess.run(["ip", "-o", "link"], capture_output=True, check=True, text=True)
    rules = subprocess.run(["nft", "list", "ruleset"], capture_output=True, check=True, text=True)
    loops = Path("/sys/block").glob("loop*/loop/backing_file")
    return {
        "mounts": set(Path("/proc/self/mounts").read_text().splitlines()),
        "links": {line.split(":")[1] for line in links.stdout.splitlines()},
        "rules": set(rules.stdout.splitlines()),
        "disks": {file.read_text() for file in loops if "splitbrain" in file.read_text()},
    }


def networks_of(pids: set[int]) -> set[str]:
    found = set()
    for pid in pids:
        with contextlib.suppress(OSError):
            found.add(str(Path(f"/proc/{pid}/ns/net").readlink()))
    return found


def networks() -> set[str]:
    """Give every network namespace that some process is in."""
    return networks_of({int(path.name) for path in Path("/proc").glob("[0-9]*")})


@pytest.mark.slow("CI kills one controller, which takes the same branches")
@pytest.mark.timeout(900)
@pytest.mark.alone("it compares the mounts, disks and namespaces of the whole machine")
def test_ten_kills_at_random_moments_leave_nothing_and_a_store_that_can_be_judged(
    begin: Begin, tmp_path: Path
) -> None:
    """From before the first host is there until the load goes on under faults.

    SPLITBRAIN_KILL_SEED chooses other moments.
    """
    seed = int(os.environ.get("SPLITBRAIN_KILL_SEED", "1"))
    moments = random.Random(seed)
    for number in range(10):
        moment_s = moments.uniform(0.0, 4.0)
        told = f"SPLITBRAIN_KILL_SEED={seed}: kill {number} after {moment_s:.3f} s"
        store, before = tmp_path / str(number), remains()
        controller = begin(store, "--nemesis", "partition,kill,pause", "--interval", "1")
        controller.wait_for((store / "latest" / "plan.json").exists)
        time.sleep(moment_s)  # the very thing that is tried: no condition tells when
        pid = controller.process.pid
        children = controller.children()
        places = networks_of({pid, *children}) - networks_of({os.getpid()})
        controller.process.kill()
        assert controller.end()[0] == -signal.SIGKILL, told
        assert await_death(children) == set(), told
        deadline = time.monotonic() + 60
        while left := {
            *(name for name in list_states() if name.startswith((f"{pid}-", f".new-{pid}-"))),
            *(places & networks()),
        }:
            assert time.monotonic() < deadline, f"{told}: {left}"
            time.sleep(0.05)
        assert remains() == before, told
        result = check_path((store / "latest").resolve(), CheckOptions())
        assert result.status is Status.UNKNOWN, f"{told}: {why(result)}"
        assert result.failure is None, told
