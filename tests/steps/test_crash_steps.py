"""How a run starts on a crash image and checks the system, on hosts that are made up."""

import tarfile
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from made_hosts import READY_TIMEOUT_S, Clock, finish, make_cluster
from msgspec import convert, structs

from splitbrain import System, UsageError
from splitbrain.core.crash_states import (
    JudgeRecovery,
    Layout,
    NodeImage,
    Recover,
    Recovery,
    RestoreImage,
    StoredFile,
    pack,
)
from splitbrain.core.journal import Invoke
from splitbrain.core.log_marks import ACTION_MARK, EXPECTED_EXIT_MARK
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.controller.script import crash_steps, recovery_check
from splitbrain.engine.controller.script.image_archive import write_archives

BOUND_S, PATIENCE_S = 10.0, 2.0
WRITE = Invoke(process=0, session=0, f="write", key="k", argument=1, time_ns=-(10**9))
IMAGE = RestoreImage(
    crash="a kill",
    is_power_cut=False,
    images={"n1": NodeImage((), {})},
    layout=Layout(),
    write=WRITE,
)
LOSS = Anomaly(name="lost-write", explanation="1 is lost", evidence=())
either_patience = pytest.mark.parametrize("patience_s", [PATIENCE_S, None])


def call_at_once(function):
    yield
    return function()


class Run:
    """Its system serves and has its data, unless a test says otherwise."""

    def __init__(self, clock, folder, count=1, system=None):
        self.clock = clock
        cluster = make_cluster(count, clock)
        self.daemons = cluster.daemons
        self.daemons.ask_about_files = Mock()
        self.state = Mock(
            cluster=cluster,
            plan=SimpleNamespace(data_dirs={}),
            system=system or System(),
            wait=clock.advance,
            recovery_bound_s=lambda: BOUND_S,
            count_outcomes=dict,
            collect_facts=dict,
            directory=SimpleNamespace(path=folder),
            node_setup=SimpleNamespace(slowest_start_s=0.0),
            probes=SimpleNamespace(watch=getattr),
            timing=SimpleNamespace(
                now_ns=lambda: round(clock.at_s * 1e9),
                on_nodes=lambda nodes, act: [*map(act, nodes)],
            ),
        )
        self.find_anomaly = self.state.experiment.script.find_anomaly = Mock(return_value=None)
        self.operations = crash_steps.RecoveryOperations.return_value
        self.operations.read.return_value = self.operations.write.return_value = None
        self.operations.has_read = True
        self.clients = Mock(reset_history=Mock(return_value=()))
        self.steps = crash_steps.CrashSteps(
            run=self.state, replicas=Mock(), read_new_logs=lambda: ["a log"], pacer=clock
        )

    def take(self, step):
        return finish(self.steps.take(step, Mock(), self.clients))

    def restore(self, patience_s=PATIENCE_S, **fields):
        self.take(structs.replace(IMAGE, patience_s=patience_s, **fields))

    def recover(self):
        began_s = self.clock.at_s
        recovery = convert(self.take(Recover()).value, Recovery)
        self.took_s = self.clock.at_s - began_s
        return recovery

    def try_image(self, patience_s=PATIENCE_S, **fields):
        self.restore(patience_s, **fields)
        return self.recover()


@pytest.fixture
def make_run(monkeypatch, tmp_path):
    def make(pace=1.0, **arguments):
        clock = Clock(pace)
        for module in (crash_steps, recovery_check):
            monkeypatch.setattr(module, "time", clock.as_module())
        monkeypatch.setattr(crash_steps, "await_thread", call_at_once)
        monkeypatch.setattr(crash_steps, "RecoveryOperations", Mock())
        return Run(clock, tmp_path, **arguments)

    return make


@pytest.fixture
def run(make_run):
    return make_run()


@either_patience
def test_a_system_is_killed_started_read_and_written_twice(run, patience_s, tmp_path):
    run.restore(patience_s, is_power_cut=True)
    assert run.daemons.held == {"n1"}
    assert run.daemons.ask_about_files.call_args.args[2]["folders"] == {"/data": "db"}
    assert run.recover() == run.recover() == Recovery(is_screened=bool(patience_s), has_read=True)

    assert run.daemons.started == ["n1", "n1"]
    assert run.operations.read.call_count == run.operations.write.call_count == 2
    faults = [call.args[0] for call in run.clock.scheduler.inject_now.call_args_list]
    assert [(it.id, it.kind) for it in faults] == [
        ("crash-1", "image-power"),
        ("crash-2", "image-crash"),
    ]
    assert (tmp_path / "image" / "n1.tar.gz").exists() is (patience_s is None)


@pytest.mark.parametrize(("patience_s", "waited_s"), [(PATIENCE_S, 0), (None, 1)])
def test_only_a_trial_repeats_the_history_at_its_pace(run, patience_s, waited_s):
    def journal_history(history, crash_ns, wait_until):
        wait_until(crash_ns + history[0].time_ns)
        assert run.clock.at_s == began_s
        wait_until(crash_ns)

    began_s = run.clock.at_s
    run.operations.journal_history = journal_history
    run.restore(patience_s, history=(WRITE, structs.replace(WRITE, process=1, time_ns=0)))
    assert run.clock.at_s - began_s == pytest.approx(waited_s)


@pytest.mark.parametrize("count", [0, 1])
def test_what_the_workloads_setup_has_written_is_no_part_of_a_trials_history(run, count):
    run.state.count_outcomes = lambda: {"ok": count}
    run.restore(None)
    assert run.clients.reset_history.call_count == count


@either_patience
@pytest.mark.parametrize("fate", ["exits", "exits-late", "refused"])
def test_a_daemon_that_exits_gets_one_more_start(run, patience_s, fate):
    run.daemons.fates["n1"] = [fate]
    run.operations.write.side_effect = lambda _example: run.clock.advance(0.5)
    assert "only at the second attempt" in run.try_image(patience_s).trouble.text
    assert run.recover().first_exit == "db on n1 exits: bad header"
    marks = [ACTION_MARK, EXPECTED_EXIT_MARK]
    assert run.daemons.marks["n1"] == ([] if patience_s else marks)


@pytest.mark.parametrize(("count", "least_s"), [(1, 0), (2, 6)])
def test_peers_get_time_before_a_second_start_and_a_second_exit_is_an_outage(
    make_run, count, least_s
):
    run = make_run(count=count, pace=2.0)
    run.daemons.fates["n1"] = ["exits", "exits"]
    trouble = run.try_image().trouble
    assert (trouble.text, trouble.is_outage) == ("db on n1 exits: bad header", True)
    assert least_s < run.took_s < least_s + 1
    assert run.recover().trouble == trouble
    assert run.daemons.started.count("n1") == 2


@pytest.mark.parametrize(
    ("patience_s", "pace", "usual_s", "waited_s"),
    [
        (PATIENCE_S, 1.0, 0.0, PATIENCE_S),
        (PATIENCE_S, 3.0, 0.0, 3 * PATIENCE_S),
        (PATIENCE_S, 1.0, 1.5, 6.0),
        (PATIENCE_S, 1.0, 5.0, BOUND_S),
        (None, 1.0, 0.0, READY_TIMEOUT_S),
    ],
)
def test_a_screening_gives_a_hang_less_time_than_a_trial_but_more_than_usual_starts(
    make_run, patience_s, pace, usual_s, waited_s
):
    run = make_run(pace=pace)
    run.state.node_setup.slowest_start_s = usual_s
    run.daemons.fates["n1"] = ["hangs"]
    trouble = run.try_image(patience_s).trouble
    assert (trouble.signature, trouble.is_hang, trouble.is_outage) == ("does not get ready", 1, 1)
    assert run.took_s == pytest.approx(waited_s, abs=0.1)


def test_a_slow_recovery_makes_a_screening_more_patient(run):
    run.operations.write.side_effect = lambda _example: run.clock.advance(1.4)
    run.try_image()
    run.daemons.fates["n1"] = ["hangs"]
    run.try_image()
    assert run.took_s == pytest.approx(6, abs=0.2)


@pytest.mark.parametrize(("patience_s", "waited_s"), [(PATIENCE_S, PATIENCE_S), (None, BOUND_S)])
@pytest.mark.parametrize("f", ["read", "write"])
def test_a_system_that_does_not_serve_is_asked_until_its_time_is_over(run, patience_s, waited_s, f):
    getattr(run.operations, f).return_value = "refused"
    trouble = run.try_image(patience_s).trouble
    assert (trouble.text, trouble.is_outage) == (f"the system does not serve {f}s: refused", True)
    assert run.took_s == pytest.approx(waited_s, abs=0.3)


@either_patience
def test_a_trial_never_accuses_by_an_attempt_that_began_in_time(run, patience_s):
    def read(_is_late):
        run.operations.read.side_effect = None
        run.clock.advance(2 * BOUND_S)
        return "timed out"

    run.operations.read.side_effect = read
    assert (run.try_image(patience_s).trouble is None) is (patience_s is None)


def test_without_a_history_only_the_start_is_checked(run):
    assert run.try_image(checks_data=False).trouble is None
    assert run.operations.read.call_count == run.operations.write.call_count == 0


@pytest.mark.parametrize("is_set_up", [True, False])
def test_a_set_up_that_the_crash_has_cut_short_is_tried_until_it_works(make_run, is_set_up):
    attempts = Mock(side_effect=[OSError("no leader"), None])

    class WithSetUp(System):
        def after_start(self, topology):
            attempts(topology.nodes)

    run = make_run(system=WithSetUp(), count=2)
    run.try_image(layout=Layout(is_set_up=is_set_up, stopped=("n2",)))
    assert run.recover().trouble is None
    assert [it.args for it in attempts.call_args_list] == ([] if is_set_up else [(("n1",),)] * 2)
    assert run.daemons.held == {"n2"}


@either_patience
def test_a_system_that_does_not_settle_has_no_outage(make_run, patience_s):
    class Lagging(System):
        def unsettled(self, topology):
            run.clock.advance(1)
            return "n1 lags"

    run = make_run(system=Lagging())
    trouble = run.try_image(patience_s).trouble
    assert (trouble.signature, trouble.is_outage) == ("does not settle", False)
    assert run.operations.read.called is (patience_s is None)


class Replicated(System):
    def read_replica(self, host, topology):
        return {}


@pytest.mark.parametrize(
    ("state", "patience_s", "is_hang"),
    [
        ("are_equal", PATIENCE_S, None),
        ("are_equal", None, None),
        ("has_diverged", PATIENCE_S, False),
        ("has_diverged", None, False),
        ("has_stuck_replica", None, True),
        ("is_catching_up", PATIENCE_S, True),
        ("is_catching_up", None, None),
    ],
)
def test_a_screening_suspects_unequal_replicas_and_a_trial_needs_a_proof(
    make_run, state, patience_s, is_hang
):
    run = make_run(system=Replicated(), count=2)
    reader = Mock(are_equal=False, has_diverged=False, has_stuck_replica=False)
    reader.configure_mock(**{state: True, "read_in_rounds.return_value": [1.0] * 20})
    run.steps.replicas.make_reader.return_value = reader
    trouble = run.try_image(patience_s).trouble
    assert (trouble and trouble.is_hang) is is_hang
    assert run.took_s == pytest.approx(patience_s or 20, abs=0.2)
    assert run.steps.replicas.keep_failed_check.called is bool(trouble and not patience_s)


def test_a_screening_asks_the_checkers_and_a_trial_leaves_that_to_the_end(make_run):
    trial = make_run()
    trial.find_anomaly.return_value = LOSS
    assert trial.try_image(None).trouble is None

    screening = make_run()
    screening.find_anomaly.return_value = LOSS
    trouble = screening.try_image(history=(WRITE,)).trouble
    assert (trouble.symptom, trouble.signature) == ("lost-write", "wrong data")
    assert not trouble.is_outage
    evidence = screening.find_anomaly.call_args.args[0]
    assert [phase.name for _, phase in evidence.phases] == ["main", "final"]
    assert evidence.phase_start_ns("main") == 99 * 10**9  # with the history, before the crash
    assert (evidence.logs, evidence.settled) == (("a log",), True)


def test_troubles_are_alike_whatever_their_numbers_but_not_after_another_start(run):
    run.daemons.last_lines = lambda *_: "page 17 of deadbeef00 is bad"
    run.daemons.fates["n1"] = ["exits", "exits", "", "exits", "exits"]
    assert run.try_image().trouble.signature == "page N of N is bad"
    assert run.try_image().trouble is None
    assert run.recover().trouble.signature == "after a second restart, page N of N is bad"


def test_what_a_test_adds_is_judged_without_the_log_of_an_expected_exit(run):
    run.daemons.fates["n1"] = ["exits"]
    specs = [replace(it, restarts=True) for it in run.daemons.get_specs("n1")]
    run.daemons.get_specs = lambda _: specs
    run.try_image()
    run.find_anomaly.return_value = LOSS
    assert run.take(JudgeRecovery()).text == "1 is lost"
    assert run.find_anomaly.call_args.args[0].logs is None


@pytest.mark.parametrize(
    ("patience_s", "fields", "fate", "is_needed"),
    [
        (None, {}, "", True),
        (None, {}, "hangs", False),
        (None, {"checks_data": False}, "", False),
        (PATIENCE_S, {}, "", False),
    ],
)
def test_only_a_trial_that_can_still_show_something_has_a_final_phase(
    run, patience_s, fields, fate, is_needed
):
    run.daemons.fates["n1"] = [fate]
    recovery = run.try_image(patience_s, **fields)
    run.steps.finish()
    assert (run.state.needs_final_phase, run.state.is_reusable) == (is_needed, False)
    assert convert(run.state.store_fact.call_args.args[1], list[Recovery]) == [recovery]


def test_after_several_images_the_clients_write_to_the_runs_journal_again(run):
    switch = run.state.workers.switch_journal = Mock(side_effect=["own", "first", "second"])
    run.try_image()
    run.try_image()
    run.steps.finish()
    switch.assert_called_with("own")


def test_steps_that_do_not_fit_are_refused(run):
    with pytest.raises(UsageError, match="no image was restored"):
        run.recover()
    with pytest.raises(UsageError, match="for the node 'n2', which this run lacks"):
        run.restore(layout=Layout(stopped=("n2",)))
    run.restore()
    with pytest.raises(UsageError, match="only a screening can restore several images"):
        run.restore(None)


def test_an_archive_has_the_bytes_links_and_owners_of_an_image_but_no_set_user_id(tmp_path):
    def describe(path, kind="file", **fields):
        return StoredFile(path=path, kind=kind, mode=0o4751, owner=(7, 8), **fields)

    files = (
        describe("/data", "folder"),
        describe("/data/log", size=6, digest="d", xattrs=(("user.a", b"1"),), times_ns=(0, 10**9)),
        describe("/data/same", size=6, digest="d", same_as="/data/log"),
        describe("/data/to", "symlink", target="log"),
    )
    write_archives({"n1": NodeImage(files, {"d": pack([(0, b"a"), (3, b"bc")])})}, tmp_path)
    with tarfile.open(tmp_path / "image" / "n1.tar.gz") as archive:
        assert [(it.name, it.type, it.linkname) for it in archive] == [
            ("data", tarfile.DIRTYPE, ""),
            ("data/log", tarfile.REGTYPE, ""),
            ("data/same", tarfile.LNKTYPE, "data/log"),
            ("data/to", tarfile.SYMTYPE, "log"),
        ]
        assert {(it.mode, it.uid, it.gid) for it in archive} == {(0o751, 7, 8)}
        log = archive.getmember("data/log")
        assert (log.mtime, log.pax_headers["SCHILY.xattr.user.a"]) == (1, "1")
        assert archive.extractfile("data/log").read() == b"a\0\0bc\0"
    assert (tmp_path / "image").stat().st_mode & 0o777 == 0o700
