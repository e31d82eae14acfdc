"""What the player of a test's steps records as a failure, a problem, a guard or a suspicion."""

from itertools import islice
from unittest.mock import MagicMock

import pytest
from msgspec import convert

from splitbrain.core.errors import HarnessError, InterruptedRunError, StoreError, UsageError
from splitbrain.core.evidence import Evidence
from splitbrain.core.objectives import Objectives
from splitbrain.core.operating import GetFile, PutFile
from splitbrain.core.scenario import AwaitFault, Heal, Sleep
from splitbrain.core.script import (
    HISTORY_RESETS,
    LEAST_HEAL_TIMEOUT_S,
    Answer,
    AwaitLeader,
    AwaitReply,
    BeginSharing,
    BeginTest,
    Call,
    Checkpoint,
    CheckpointResult,
    End,
    Remark,
    RequiredBlock,
    ResumeLoad,
    Script,
    SourceLine,
    StepStatus,
    UseAddress,
    read_transcript,
)
from splitbrain.engine.controller.script import player
from splitbrain.engine.controller.script.dispatcher import LeftBehindError
from splitbrain.engine.controller.script.player import TEXT_LIMIT, ScriptPlayer

LINE = SourceLine("test_it.py", 7, "")
FAILED, TIMED_OUT = Answer("no", StepStatus.FAILED), Answer("late", StepStatus.TIMED_OUT)
HELPERS = (
    *("Checkpoints", "ClientSteps", "DaemonSteps", "FaultSteps", "HostSteps", "IdleFaults"),
    *(
        "Dispatcher",
        "Leaders",
        "MessageSteps",
        "NodeSteps",
        "RecordedOperations",
        "RelayedConnections",
    ),
)


def give(value):
    """Return a generator function that returns or raises a value."""

    def wait(*_, **__):
        yield
        if isinstance(value, Exception):
            raise value
        return value

    return MagicMock(side_effect=wait)


class Stage:
    """A player whose helpers are mocks, with which everything works at first."""

    def __init__(self, monkeypatch, *, is_live=True, starts_load=True):
        for name in HELPERS:
            monkeypatch.setattr(player, name, MagicMock())
        monkeypatch.setattr(player, "reports_settling", lambda _: self.settles)
        monkeypatch.setattr(player, "implemented", lambda method: method is not None)
        self.settles = False
        self.run = MagicMock(collect_facts=lambda: {"pace": 1})
        self.scenario = scenario = MagicMock()
        self.experiment, self.pacer = self.run.experiment, scenario.pacer
        self.experiment.plan.script = Script(test="it", starts_load=starts_load)
        self.experiment.script.source.is_live = is_live
        self.experiment.cluster.topology.nodes = ("n1", "n2")
        self.pacer.configure_mock(recovery_bound_s=10, pace=1, overtime_s=0)
        self.pacer.scheduler.now_ns.return_value = 5
        self.player = it = ScriptPlayer(
            self.run,
            scenario,
            on_new_nemesis=None,
            follows_directions=None,
            read_evidence=lambda _: Evidence(),
            parts=None,
            crashes=MagicMock(),
        )
        self.faults, self.nodes, self.clients = it._faults, it._nodes, it._clients
        self.checkpoints, self.idle, self.setup = (
            it._checkpoints,
            it._idle_faults,
            it._daemons.setup,
        )
        self.clients.configure_mock(blocks={}, pauses_ns=[], held_until_ns=[], resets_ns=[])
        self.idle.following.return_value.__exit__.return_value = False
        self.idle.take_findings.return_value = ([], False)
        self.nodes.take_unawaited_watches.return_value = []
        self.faults.describe_unfired_faults.return_value = []
        it._hosts.end_commands.return_value = []
        self.faults.heal_all = give(Answer("healed"))
        self.faults.list_active.return_value = ["kill-1"]
        self.checkpoints.check = give(CheckpointResult())
        self.setup.stopped = set()

    def take(self, step, **fields):
        steps = self.player._perform(Call(step, LINE, **fields))
        while True:
            try:
                next(steps)
            except StopIteration as end:
                return end.value

    def check(self, **fields):
        return convert(self.take(Checkpoint(**fields)).value, CheckpointResult)

    @property
    def transcript(self):
        return read_transcript(self.player.collect_facts())


@pytest.fixture
def stage(monkeypatch):
    return Stage(monkeypatch)


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    ("error", "status"),
    [(UsageError, "refused"), (HarnessError, "failed"), (LeftBehindError, "failed")],
)
def test_a_step_that_fails_is_an_answer_which_a_live_test_may_expect(stage, error, status):
    stage.faults.await_fault = give(error("it"))
    assert stage.take(AwaitFault("kill-1")).status == status
    assert (stage.transcript.problem, stage.transcript.steps[0].has_failed) == (None, True)
    call = stage.player._records[0].call
    assert call is None if status == "refused" else call.may_fail


@pytest.mark.parametrize("error", [StoreError, InterruptedRunError, KeyError])
def test_an_error_of_the_run_itself_is_no_answer(stage, error):
    stage.faults.await_fault = give(error("it"))
    with pytest.raises(error):
        stage.take(AwaitFault("kill-1"))


@pytest.mark.parametrize("answer", [Answer(), FAILED, TIMED_OUT])
@pytest.mark.parametrize("may_fail", [False, True])
def test_a_replay_is_spoilt_by_a_step_that_has_not_failed_before(monkeypatch, answer, may_fail):
    stage = Stage(monkeypatch, is_live=False)
    stage.faults.await_fault = give(answer)
    stage.take(AwaitFault("kill-1"), may_fail=may_fail)
    is_spoilt = answer != Answer() and not may_fail
    assert ("failed in this replay" in (stage.transcript.problem or "")) is is_spoilt


def test_the_first_step_that_a_replay_cannot_repeat_is_its_problem_and_others_warn(monkeypatch):
    assert Stage(monkeypatch).take(Sleep(1), unrepeatable="a driver").status == "done"
    stage = Stage(monkeypatch, is_live=False)
    for why in "bbacac":
        assert stage.take(Sleep(1), unrepeatable=why).status == "refused"
    assert [text[-1] for text in (stage.transcript.problem, *stage.transcript.warnings)] == [*"bac"]


@pytest.mark.parametrize(("is_live", "who"), [(True, "the test"), (False, "the original test")])
def test_the_run_of_a_test_that_has_failed_cannot_be_valid(monkeypatch, is_live, who):
    stage = Stage(monkeypatch, is_live=is_live)
    stage.idle.take_findings.return_value = (["idle"], False)
    stage.take(End("KeyError"))
    assert stage.transcript.problem == f"{who} failed at test_it.py:7: KeyError"
    assert (stage.transcript.missed_situations, len(stage.transcript.steps)) == ([], 1)


@pytest.mark.parametrize(
    ("steps", "has_problem"),
    [([], True), ([Sleep(1)], True), ([End()], False), ([Sleep(1), Sleep(1), End()], False)],
)
def test_a_run_whose_test_never_left_its_block_cannot_be_valid(monkeypatch, steps, has_problem):
    stage = Stage(monkeypatch, is_live=False)
    for step in steps:
        stage.take(step)
    stage.player.finish()
    assert (stage.transcript.problem is not None) is has_problem
    assert stage.run.workers.steering.takes_requests is False
    stage.clients.resume_load.assert_not_called()


@pytest.mark.parametrize(
    ("steps", "is_partial", "shown"),
    [
        ([BeginTest("it"), Checkpoint(), End()], False, 0),
        ([End(has_epilogue=True)], True, 1),
        ([BeginSharing(), End()], True, 0),
        ([BeginSharing(), End(has_epilogue=True)], True, 1),
    ],
)
def test_reports_show_only_the_steps_that_the_user_has_written(stage, steps, is_partial, shown):
    for step in steps:
        stage.take(step)
    assert (stage.transcript.is_partial, len(stage.transcript.steps)) == (is_partial, shown)


@pytest.mark.parametrize(("has_epilogue", "text"), [(True, "the judged part ended"), (False, "")])
def test_an_end_says_so_if_steps_follow_that_are_not_judged(stage, has_epilogue, text):
    assert stage.take(End(has_epilogue=has_epilogue)).text == text


def test_a_step_is_recorded_with_its_fault_and_the_beginning_of_its_texts(stage):
    text = "x" * (TEXT_LIMIT + 1)
    stage.faults.heal = give(Answer(text))
    stage.take(Heal("kill-1"), handling=text)
    (step,) = stage.transcript.steps
    assert (step.healed, step.injected, step.has_failed) == ("kill-1", None, False)
    assert step.text == step.handling == text[:-1]


@pytest.mark.parametrize("step", [UseAddress("n3"), AwaitLeader(1, other_than=("n1", "n3"))])
def test_a_step_for_a_node_that_does_not_exist_is_refused(stage, step):
    assert stage.take(step).text == "there is no node 'n3'; there are n1, n2"


def test_each_guard_reaches_the_test_once_and_a_missed_situation_is_none(stage):
    remarks = [Remark("a"), Remark("spoilt", spoils_test=True), Remark("b"), Remark("c")]
    guards = [[it[-1] for it in stage.take(remark).guards] for remark in remarks]
    assert guards == [["a"], [], ["b"], ["c"]]
    assert stage.transcript.missed_situations == ["test_it.py:7: spoilt"]


@pytest.mark.parametrize("has_other_faults", [False, True])
def test_an_idle_fault_spoils_a_test_only_if_it_has_no_other(stage, has_other_faults):
    stage.idle.take_findings.return_value = (["idle"], has_other_faults)
    assert stage.take(End()).guards == ("idle",) * has_other_faults
    assert stage.transcript.missed_situations == ["idle"] * (not has_other_faults)
    stage.player._hosts.end_commands.assert_called_once_with(spares_kept=False)


@pytest.mark.parametrize(
    ("outcome", "postponed", "after_start", "guards"),
    [
        ("fail", 1, 1, 1),
        ("info", 1, 1, 1),
        ("ok", 1, 1, 0),
        ("fail", None, 1, 0),
        ("fail", 1, None, 0),
    ],
)
def test_a_failure_before_the_systems_set_up_is_one_guard(
    stage, outcome, postponed, after_start, guards
):
    stage.setup.postponed_set_up, stage.experiment.system.after_start = postponed, after_start
    stage.clients.await_reply = give(Answer(value={"completion": {"outcome": outcome}}))
    for _ in range(2):
        stage.take(AwaitReply(1))
    assert len(stage.transcript.warnings) == guards


def test_a_checkpoint_heals_and_passes_on_what_checkers_have_found(stage):
    stage.checkpoints.check = give(CheckpointResult(guards=["odd"], doubts={"stats": "few"}))
    stage.take(BeginTest("it"))
    result = stage.check()
    assert (result.healed, result.part, result.doubts) == (["kill-1"], 0, {"stats": "few"})
    assert stage.transcript.warnings == ["odd"]
    stage.player._hosts.end_commands.assert_called_once_with(spares_kept=True)
    assert stage.take(Checkpoint(only_heals=True)) == Answer()
    assert (stage.faults.heal_all.call_count, stage.checkpoints.check.call_count) == (2, 1)


@pytest.mark.parametrize(
    ("healing", "settles", "settling", "suspicion"),
    [
        (FAILED, True, Answer(), "no"),
        (TIMED_OUT, False, Answer(), "late"),
        (Answer(), True, TIMED_OUT, "late"),
        (Answer(), False, TIMED_OUT, None),
        (Answer(), True, Answer("settled"), None),
    ],
)
def test_a_cluster_that_does_not_heal_or_settle_is_suspected(
    stage, healing, settles, settling, suspicion
):
    stage.faults.heal_all, stage.settles = give(healing), settles
    stage.nodes.await_settled_between_tests = give(settling)
    assert stage.check().suspicion == suspicion
    assert [it.text for it in stage.transcript.steps] == [suspicion] * bool(suspicion)


@pytest.mark.parametrize(("bound_s", "timeout_s"), [(10, LEAST_HEAL_TIMEOUT_S), (101, 50.5)])
def test_healing_after_a_test_may_take_the_recovery_bound(stage, bound_s, timeout_s):
    stage.pacer.configure_mock(recovery_bound_s=bound_s, pace=2)
    stage.check()
    stage.faults.heal_all.assert_called_once_with(timeout_s)


def test_a_test_that_has_missed_its_situation_ends_the_run(stage):
    stage.faults.describe_unfired_faults.return_value = ["first", "second"]
    assert stage.check().suspicion == "first"


def test_only_the_nodes_that_its_fixture_has_stopped_may_stay_down(stage):
    stage.setup.stopped = {"n1", "n3"}
    stage.take(BeginSharing())
    stage.setup.stopped = {"n1"}
    assert stage.check().suspicion is None
    assert stage.checkpoints.check.call_args.kwargs["stopped"] == {"n1"}
    stage.setup.stopped = {"n1", "n2"}
    assert stage.check().suspicion == "it left n2 stopped"
    assert stage.check(allows_stopped=True).suspicion is None
    assert stage.checkpoints.check.call_args.kwargs["stopped"] is None


@pytest.mark.parametrize("starts_load", [False, True])
@pytest.mark.parametrize("is_paused", [False, True])
def test_a_test_had_a_load_if_it_began_or_ended_with_one(monkeypatch, starts_load, is_paused):
    stage = Stage(monkeypatch, starts_load=starts_load)
    assert stage.run.workers.steering.is_paused is not starts_load
    stage.run.workers.steering.is_paused = is_paused
    stage.check()
    assert stage.checkpoints.check.call_args.kwargs["had_load"] is (starts_load or not is_paused)


@pytest.mark.parametrize(
    ("of_fixture", "of_test", "is_doubted"),
    [
        ([1], {}, False),
        ([], {}, True),
        ([1], {"has_history": True}, True),
        ([1], {"faults": ["kill"]}, True),
    ],
)
def test_a_test_that_has_done_nothing_has_the_operations_of_its_fixture(
    stage, of_fixture, of_test, is_doubted
):
    stage.checkpoints.parts.read_journal.return_value.history = of_fixture
    stage.checkpoints.check = give(CheckpointResult(doubts={"stats": "few"}, **of_test))
    stage.take(BeginSharing())
    assert bool(stage.check().doubts) is is_doubted


@pytest.mark.parametrize("begins_part", [False, True])
def test_a_part_is_judged_with_only_its_own_steps_pauses_and_resets(stage, begins_part):
    stage.take(Sleep(1))
    stage.checkpoints.begin_part.return_value = begins_part
    stage.checkpoints.parts.begin_ns = 5 if begins_part else None
    stage.take(BeginTest("it", resumes_load=begins_part))
    stage.take(Sleep(2))
    stage.clients.configure_mock(pauses_ns=[(1, 2), (3, 6)], resets_ns=[0, 5, 6])
    stage.clients.blocks = {
        it: RequiredBlock(Objectives(max_failed=0), LINE, it) for it in (4, 5, 6)
    }
    given = player.Checkpoints.call_args.kwargs
    facts, whole = given["collect_part_facts"](), given["read_whole"](()).facts
    part = read_transcript(facts)
    earlier = 0 if begins_part else 1
    assert (len(part.steps), len(part.pauses_ns), part.is_partial) == (
        1 + earlier,
        1 + earlier,
        True,
    )
    assert facts[HISTORY_RESETS] == [0] * earlier + [5, 6]
    assert [block.begin_ns for block in part.blocks] == [4] * earlier + [5, 6]
    assert (whole[HISTORY_RESETS], whole["pace"], facts["pace"]) == ([0, 5, 6], 1, 1)
    assert stage.clients.resume_load.called is begins_part


def test_resuming_the_load_of_a_run_without_one_reports_nothing(stage):
    stage.clients.resume_load.return_value = Answer("resumed")
    assert stage.take(ResumeLoad()).text == "resumed"
    stage.experiment.has_workload = False
    assert stage.take(ResumeLoad()).text == ""


@pytest.mark.parametrize(
    "lack", [None, "starts_load", "workload", "all_nodes", "service", "plain_clients"]
)
def test_the_first_step_waits_for_a_baseline_if_a_load_can_give_one(monkeypatch, lack):
    stage = Stage(monkeypatch, starts_load=lack != "starts_load")
    monkeypatch.setattr(player, "await_baseline", give(None))
    stage.experiment.has_workload = lack != "workload"
    stage.experiment.workload_with_clients = "own" if lack == "plain_clients" else None
    stage.setup.stopped = {"n1"} if lack == "all_nodes" else set()
    stage.scenario.await_service = give(lack != "service")
    stage.experiment.cluster.topology.pace = 4
    stage.run.workers.is_in_phase = False
    source, steps = stage.experiment.script.source, stage.player.play()

    next(steps)
    assert (source.begin.called, stage.run.workers.steering.takes_requests) == (False, True)
    assert stage.player.explain_unfinished() == "the test had more steps"
    stage.run.workers.is_in_phase = True
    assert len([*islice(steps, 9)]) < 9
    assert (player.await_baseline.called, stage.player.explain_unfinished()) == (not lack, None)
    (cluster,) = source.begin.call_args.args
    assert (cluster.recovery_bound_s * cluster.pace, cluster.network) == (10, None)


def test_the_final_phase_gets_the_load_back(monkeypatch):
    stage = Stage(monkeypatch, is_live=False, starts_load=False)
    stage.experiment.cluster.topology.pace = 1
    assert len([*islice(stage.player.play(), 9)]) < 9
    stage.player.finish()
    stage.clients.resume_load.assert_called_once_with()


def test_the_duration_of_a_test_covers_its_last_step_to_a_tenth_of_a_second(stage, monkeypatch):
    monkeypatch.setattr(player, "PROLONG_POLL_NS", 200_000_000)
    stage.pacer.overtime_s = 1.234
    assert stage.transcript.duration_s == 1.4


def test_only_a_file_that_is_put_may_change_a_daemon(stage):
    stage.player._hosts.take = give(Answer())
    for kind in (GetFile, PutFile):
        stage.take(MagicMock(spec=kind, node="n1"))
        assert stage.player._daemons.note_file.called is (kind is PutFile)


@pytest.mark.parametrize("status", StepStatus)
def test_a_replay_repeats_every_step_that_was_not_refused(stage, status):
    stage.faults.await_fault = give(Answer(status=status))
    stage.take(AwaitFault("kill-1"))
    assert (stage.player._records[0].call is None) is (status is StepStatus.REFUSED)
