"""Plays a script: takes each step that a test asks for, and records it.

The problem: a test is ordinary code that blocks in each call, while the load must go on and faults
must be healed whatever that code does.

The method: the test's code runs outside the run, and only sends it steps from within its `with
splitbrain.start(...)` block. The fault scheduler drives `ScriptPlayer`, which performs these steps
like a scenario whose next step is not known yet. The load lasts until the step `End`, which the
test sends when it leaves the block.

Methods that return `Waiting` are generators, in which `yield` hands control back to the scheduler.
A `Dispatcher` receives the steps, and lets those of several threads go on side by side.

The *source* of the steps is either a *live* test that is running now, or the replay of a stored
script. A `Call` is a step with the line of the test that asked for it.

The dispatcher calls `_perform` for each step, and `_take` passes it on to the helper for faults,
nodes, hosts, daemons or clients. Each step is recorded twice: in the *script*, which says what to
do in a replay, and in the *transcript*, which says for reports how the step went.
"""

import math
from bisect import bisect_left
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, assert_never, cast

from msgspec import structs, to_builtins

from splitbrain.analysis.recovery.record import FinalRecord
from splitbrain.core.crash_states import JudgeRecovery, Recover, RestoreImage
from splitbrain.core.errors import HarnessError, InterruptedRunError, StoreError, UsageError
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facts import Facts
from splitbrain.core.fault import Fault
from splitbrain.core.journal import FaultState
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.operating import (
    AskHit,
    AwaitArmed,
    AwaitCommand,
    BeginCommand,
    EndRecording,
    GetFile,
    KeepDown,
    ListDaemons,
    PutFile,
    RecordMessages,
    RunCommand,
    StartNodes,
)
from splitbrain.core.plugin import implemented
from splitbrain.core.run import Plan
from splitbrain.core.scenario import AwaitFault, AwaitQuorum, Heal, Inject, Sleep
from splitbrain.core.script import (
    HISTORY_RESETS,
    LEAST_HEAL_TIMEOUT_S,
    TRANSCRIPT,
    Answer,
    AwaitLeader,
    AwaitLog,
    AwaitOperations,
    AwaitReply,
    AwaitSettled,
    BeginObjectives,
    BeginOperation,
    BeginSharing,
    BeginTest,
    Call,
    Checkpoint,
    CheckpointResult,
    ClusterDescription,
    End,
    EndObjectives,
    EndOperation,
    EndPause,
    PauseLoad,
    Remark,
    ResetHistory,
    ResumeLoad,
    ScriptStep,
    Send,
    SourceLine,
    StepStatus,
    TakenStep,
    Transcript,
    TryCondition,
    UseAddress,
    WatchLog,
)
from splitbrain.core.value import Value
from splitbrain.engine.controller.clients.completion import one_line
from splitbrain.engine.controller.clients.event_interpreter import PROLONG_POLL_NS
from splitbrain.engine.controller.faults.pacer import Waiting
from splitbrain.engine.controller.faults.scenario_player import ScenarioPlayer
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.engine.controller.script.baseline import await_baseline
from splitbrain.engine.controller.script.checkpoints import Checkpoints
from splitbrain.engine.controller.script.client_steps import ClientSteps
from splitbrain.engine.controller.script.crash_steps import CrashSteps
from splitbrain.engine.controller.script.daemon_steps import DaemonSteps
from splitbrain.engine.controller.script.dispatcher import POLL_S, Dispatcher, LeftBehindError
from splitbrain.engine.controller.script.fault_steps import FaultSteps
from splitbrain.engine.controller.script.host_steps import HostSteps
from splitbrain.engine.controller.script.idle_faults import IdleFaults
from splitbrain.engine.controller.script.leaders import Leaders
from splitbrain.engine.controller.script.message_steps import MessageSteps
from splitbrain.engine.controller.script.node_steps import NodeSteps
from splitbrain.engine.controller.script.part_list import PartList
from splitbrain.engine.controller.script.part_reader import PartReader
from splitbrain.engine.controller.script.recorded_operations import RecordedOperations
from splitbrain.engine.controller.script.relayed_connections import RelayedConnections
from splitbrain.user_code.role_systems import reports_settling
from splitbrain.util.linux import identify_network

TEXT_LIMIT = 300
"""The characters of a step's result that are stored for reports."""


@dataclass(slots=True)
class _Record:
    """What is stored of a step. Steps are stored in the order in which they began."""

    call: Call | None = None
    """For the script; None if a replay leaves the step out."""
    taken: TakenStep | None = None
    """For the transcript; None if reports leave the step out."""


class ScriptPlayer:
    """Performs the steps of one test, within its run.

    scenario_player: takes the steps that scripts share with scenarios.
    on_new_nemesis: is told of each nemesis that the plan did not name.
    follows_directions: returns whether the clients are `Directable`.
    read_evidence, parts: give a checkpoint the evidence so far.
    """

    def __init__(
        self,
        run: RunState,
        scenario_player: ScenarioPlayer,
        *,
        on_new_nemesis: Callable[[Nemesis], None],
        follows_directions: Callable[[], bool],
        read_evidence: Callable[[Collection[Need]], Evidence],
        parts: PartReader,
        crashes: CrashSteps,
    ) -> None:
        experiment, workers = run.experiment, run.workers
        setting = experiment.script
        assert workers is not None
        assert setting is not None
        assert experiment.plan.script is not None
        pacer = scenario_player.pacer

        # Let the workers accept operations from the test, even after their generator has ended.
        # Their `steering` is how the test intervenes.
        workers.steering.takes_requests = True
        workers.steering.is_paused = not experiment.plan.script.starts_load

        self._transcript = Transcript()
        self._idle_faults = IdleFaults(pacer)
        self._experiment = experiment
        self._script = experiment.plan.script
        self._source = setting.source
        self._scenario_player = scenario_player
        self._pacer = pacer
        self._workers = workers
        self._relayed = RelayedConnections(setting.source.folder)
        self._records: list[_Record] = []
        self._parts = PartList()
        self._first_record_of_part = 0
        self._stopped_by_fixture: set[str] = set()
        self._has_fixture_operations = False
        self._sent_guard_count = 0
        self._has_begun = False
        self._is_over = False
        self._clients = ClientSteps(
            pacer=pacer,
            workers=workers,
            experiment=experiment,
            key_names=setting.key_names,
            follows_directions=follows_directions,
        )
        self._faults = FaultSteps(
            pacer=pacer,
            player=scenario_player,
            cluster=experiment.cluster,
            find_nemesis=setting.find_nemesis,
            on_new_nemesis=on_new_nemesis,
            on_repair=self._clients.restart_recovery_bound,
            stops_on_corruption=Facts(experiment.facts).stops_on_corruption,
        )
        self._messages = MessageSteps(pacer, experiment.cluster, self._faults)
        self._recorded = RecordedOperations(pacer, workers, experiment)
        self._checkpoints = Checkpoints(
            pacer=pacer,
            workers=workers,
            experiment=experiment,
            clients=self._clients,
            parts=parts,
            read_whole=lambda needs: replace(
                read_evidence(needs), facts=run.collect_facts() | self.collect_facts()
            ),
            collect_part_facts=lambda: run.collect_facts() | self._collect_part_facts(),
            has_exited_daemon=scenario_player.has_exited_daemon,
        )
        self._run_path = run.directory.path
        self._crashes = crashes
        self._nodes = NodeSteps(
            pacer=pacer,
            experiment=experiment,
            leaders=Leaders(run.system, run.cluster.topology, run.timing.wrap_leader_query),
            probes=run.probes,
            stopped=run.node_setup.stopped,
        )
        self._hosts = HostSteps(
            pacer=pacer,
            cluster=experiment.cluster,
            folder=self._source.folder,
            add_guard=self._transcript.warnings.append,
        )
        self._daemons = DaemonSteps(
            pacer=pacer,
            experiment=experiment,
            setup=run.node_setup,
            specs=run.specs,
            heal_faults=self._faults.heal_restarted,
            on_start=self._clients.restart_recovery_bound,
        )

    def note_fault_state(self, fault: Fault, state: FaultState) -> None:
        """Do nothing: the player asks the scheduler for the faults that it waits for."""

    def explain_unfinished(self) -> str | None:
        return None if self._is_over else "the test had more steps"

    def latest_end_s(self) -> float:
        """Return no limit, since the test decides when the load ends."""
        return math.inf

    def play(self) -> Waiting[None]:
        """Perform steps until the test leaves its `with` block, or disconnects."""
        self._has_begun = True
        self._pacer.scheduler.max_pause_s = POLL_S
        self._workers.steering.on_reply = self._pacer.scheduler.wake
        self._daemons.begin()
        while not self._workers.is_in_phase:  # wait until operations can begin
            yield
        has_load = self._script.starts_load and self._experiment.has_workload
        is_simulated = self._experiment.cluster.cluster_kind.is_simulated
        if has_load and not self._daemons.setup.stopped:
            serves = yield from self._scenario_player.await_service()
            if serves and self._experiment.workload_with_clients is None:
                yield from await_baseline(self._pacer, is_simulated=is_simulated)

        with suppress(EOFError):
            self._source.begin(self._describe_cluster())
            dispatcher = Dispatcher(self._source, self._pacer, self._perform, is_simulated)
            yield from dispatcher.run()
        self._is_over = True
        self._workers.recheck_time_limit()

    def finish(self) -> Plan:
        """Release the clients after the load, and return the plan that repeats the run."""
        self._workers.steering.takes_requests = False
        self._workers.steering.on_completion = ()
        if self._has_begun:
            self._clients.resume_load()
        self._hosts.end_commands()  # in case the test was interrupted
        self._crashes.finish()

        calls = tuple(record.call for record in self._records if record.call)
        if not (calls and isinstance(calls[-1].step, End)):
            self._note_problem("the test did not reach the end of its block")

        plan = self._experiment.plan
        if not self._source.is_live:
            return plan
        script = structs.replace(self._script, calls=calls)
        return replace(plan, script=script, nemeses=(*plan.nemeses, *self._faults.new_nemeses))

    def collect_facts(self) -> dict[str, Value]:
        """Return what reports and checkers need to know about the steps so far."""
        # `blocks` are the periods for which the test required objectives, such as a latency.
        self._transcript.blocks = list(self._clients.blocks.values())
        self._transcript.stopped_nodes = sorted(self._daemons.setup.stopped)
        self._transcript.pauses_ns = self._clients.pauses_ns
        # `overtime_s` is how far the load ran past its time limit. The workers check only once in
        # `PROLONG_POLL_NS` whether to continue, so one such interval is added.
        self._transcript.duration_s = round(self._pacer.overtime_s + PROLONG_POLL_NS / 1e9, 1)
        self._transcript.steps = [self._add_output(it) for it in self._records if it.taken]
        self._transcript.parts = self._parts.list_parts([it.taken for it in self._records])
        return self._make_facts(self._transcript, since_ns=0)

    def _collect_part_facts(self) -> dict[str, Value]:
        """Return the same for only the part that a checkpoint judges."""
        since_ns = self._checkpoints.parts.begin_ns or 0
        pauses_ns = self._clients.pauses_ns
        transcript = Transcript(
            steps=[it.taken for it in self._records[self._first_record_of_part :] if it.taken],
            blocks=[block for block in self._clients.blocks.values() if block.begin_ns >= since_ns],
            pauses_ns=pauses_ns[bisect_left(pauses_ns, since_ns, key=lambda pause: pause[1]) :],
            is_partial=True,
            stopped_nodes=sorted(self._daemons.setup.stopped),
        )
        return self._make_facts(transcript, since_ns)

    def _make_facts(self, transcript: Transcript, since_ns: int) -> dict[str, Value]:
        def select_recent(times_ns: list[int]) -> list[int]:
            return times_ns[bisect_left(times_ns, since_ns) :]

        pauses = FinalRecord(clients_held_until_ns=(*select_recent(self._clients.held_until_ns),))
        facts = {TRANSCRIPT: transcript.to_value(), **pauses.to_facts()}
        if resets_ns := select_recent(self._clients.resets_ns):
            facts[HISTORY_RESETS] = [*resets_ns]
        return facts

    def _add_output(self, record: _Record) -> TakenStep:
        """Return a step as reports show it. A command in the background has its output later."""
        assert record.taken is not None
        if record.call is None or not isinstance(record.call.step, BeginCommand):
            return record.taken
        return structs.replace(record.taken, output=self._hosts.quote_command(record.call.step))

    def _describe_cluster(self) -> ClusterDescription:
        topology = self._experiment.cluster.topology
        is_simulated = self._experiment.cluster.cluster_kind.is_simulated
        return ClusterDescription(
            nodes=topology.nodes,
            client_nodes=topology.client_nodes,
            roles={name: tuple(role.nodes) for name, role in topology.roles.items()},
            recovery_bound_s=self._pacer.recovery_bound_s / topology.pace,
            pace=topology.pace,
            run_path=str(self._run_path.absolute()),
            peer_addresses=dict(topology.addresses),
            network=None if is_simulated else identify_network(),
        )

    def _perform(self, call: Call) -> Waiting[Answer]:
        """Perform a step and record it. If it fails, the answer says so and the run continues."""
        begin_ns = self._pacer.scheduler.now_ns()
        record = _Record()
        self._records.append(record)
        self._check_relay(call.line)
        try:
            self._require_repeatable(call)
            self._require_nodes(call.step)
            if isinstance(call.step, Inject):
                call = structs.replace(call, step=self._faults.prepare(call.step))
            self._checkpoints.note_step(call.step)
            with self._idle_faults.following(call):
                answer = yield from self._take(call.step, call.line)
        except StoreError, InterruptedRunError:
            raise
        except LeftBehindError:
            answer = Answer(
                "the block has ended meanwhile; join threads within it", StepStatus.FAILED
            )
        except UsageError as error:
            answer = Answer(one_line(error), StepStatus.REFUSED)
        except HarnessError as error:
            answer = Answer(one_line(error), StepStatus.FAILED)

        self._record(record, call, answer, begin_ns)
        self._check_relay(call.line)
        guards = self._transcript.warnings[self._sent_guard_count :]
        self._sent_guard_count += len(guards)
        return structs.replace(answer, guards=tuple(guards))

    def _take(self, step: ScriptStep, line: SourceLine) -> Waiting[Answer]:  # noqa: C901, PLR0911, PLR0912, PLR0915 - a table
        match step:
            case Inject():
                return (yield from self._faults.inject(step))
            case AwaitFault():
                return (yield from self._faults.await_fault(step))
            case Heal():
                answer = yield from self._faults.heal(step)
                yield from self._daemons.finish_struck_start()
                return answer
            case AwaitQuorum():
                self._clients.require_load()
                return (yield from self._faults.await_failover(step))
            case Sleep():
                yield from self._scenario_player.take_step(step)
                return Answer()
            case AwaitLeader():
                return (yield from self._nodes.await_leader(step))
            case AwaitSettled():
                return (yield from self._nodes.await_settled(step))
            case WatchLog():
                return (yield from self._nodes.watch_log(step, line))
            case AwaitLog():
                return (yield from self._nodes.await_log(step))
            case UseAddress():
                return (yield from self._nodes.use_address(step))
            case PutFile() | GetFile() | RunCommand() | AwaitCommand():
                if isinstance(step, PutFile):
                    self._daemons.note_file(step)
                return (yield from self._hosts.take(step, line))
            case ListDaemons() | StartNodes() | KeepDown():
                return (yield from self._daemons.take(step))
            case RecordMessages() | EndRecording() | AskHit():
                return (yield from self._messages.take(step))
            case RestoreImage() | Recover() | JudgeRecovery():
                return (yield from self._crashes.take(step, self._daemons, self._clients))
            case AwaitArmed():
                return (yield from self._faults.await_armed(step, line))
            case Send():
                return (yield from self._clients.send(step))
            case AwaitReply():
                reply = yield from self._clients.await_reply(step)
                self._warn_of_missing_set_up(reply, line)
                return reply
            case BeginOperation():
                return self._recorded.begin(step)
            case EndOperation():
                return self._recorded.end(step)
            case AwaitOperations():
                return (yield from self._clients.await_operations(step))
            case PauseLoad():
                return (yield from self._clients.pause_load(step))
            case ResumeLoad():
                resumed = self._clients.resume_load()
                return resumed if self._experiment.has_workload else Answer()
            case EndPause():
                return (yield from self._clients.end_pause(step))
            case BeginObjectives():
                return (yield from self._clients.begin_objectives(step, line))
            case EndObjectives():
                return (yield from self._clients.end_objectives(step))
            case TryCondition():
                return Answer()
            case Remark(text, spoils_test=True):
                self._transcript.missed_situations.append(f"{line}: {text}")
                return Answer()
            case Remark(text):
                self._transcript.warnings.append(f"{line}: {text}")
                return Answer()
            case BeginSharing():
                return (yield from self._begin_sharing())
            case BeginTest():
                return self._begin_test(step, line)
            case ResetHistory():
                has_open = self._recorded.has_open
                return (yield from self._clients.reset_history(has_open_records=has_open))
            case Checkpoint(only_heals=True):
                return (yield from self._heal_test())
            case Checkpoint():
                return (yield from self._take_checkpoint(step))
            case End(error=None):
                self._close_test()
                self._transcript.is_partial |= step.has_epilogue
                return Answer("the judged part ended" if step.has_epilogue else "")
            case End(error):  # the test had no chance to go on, so it has made no mistake yet
                return Answer(str(error), StepStatus.FAILED)
            case _:
                assert_never(step)

    def _check_relay(self, line: SourceLine) -> None:
        guards = self._relayed.collect_guards(self._faults.list_faults_on_clients())
        self._transcript.warnings += [f"{line}: {text}" for text in guards]

    def _warn_of_missing_set_up(self, reply: Answer, line: SourceLine) -> None:
        """Warn if an operation fails before `after_start`, which may create what it needs."""
        setup = self._daemons.setup
        if setup.postponed_set_up is None or not implemented(self._experiment.system.after_start):
            return
        stopped = ", ".join(sorted(setup.stopped))
        text = f"{line}: this failed before the system's after_start, which waits for {stopped}"
        is_ok = cast("Any", reply.value)["completion"]["outcome"] == "ok"
        if not is_ok and text not in self._transcript.warnings:
            self._transcript.warnings.append(text)

    def _close_test(self, *, is_shared: bool = False) -> None:
        """End what a test has begun, and note what it has set up and then not used."""
        self._recorded.give_up()
        self._transcript.warnings += self._nodes.take_unawaited_watches()
        idle_faults, has_other_faults = self._idle_faults.take_findings()
        if has_other_faults:
            self._transcript.warnings += idle_faults
        else:
            self._transcript.missed_situations += idle_faults
        self._transcript.missed_situations += self._faults.describe_unfired_faults()
        self._transcript.missed_situations += self._hosts.end_commands(spares_kept=is_shared)

    def _begin_sharing(self) -> Waiting[Answer]:
        """Keep what the fixture of a shared cluster has set up, except for its faults."""
        self._transcript.is_partial = True
        self._hosts.keep_commands()
        self._stopped_by_fixture = set(self._daemons.setup.stopped)
        self._has_fixture_operations = bool(self._checkpoints.parts.read_journal({}).history)
        yield from self._nodes.examine_fixture()
        return Answer()

    def _begin_test(self, step: BeginTest, line: SourceLine) -> Answer:
        """Begin the part of the next test of a shared cluster."""
        now_ns = self._pacer.scheduler.now_ns()
        self._parts.begin(step.test, line, now_ns, len(self._records))
        if self._checkpoints.begin_part(now_ns):
            self._first_record_of_part = len(self._records)
        if step.resumes_load:
            self._clients.resume_load()
        return Answer()

    def _take_checkpoint(self, step: Checkpoint) -> Waiting[Answer]:
        result = yield from self._check_test(step)
        part = self._parts.note_checkpoint(result, self._pacer.scheduler.now_ns())
        self._transcript.warnings += self._parts.select_new_guards(result.guards)
        return Answer(result.suspicion or "", value=to_builtins(structs.replace(result, part=part)))

    def _check_test(self, step: Checkpoint) -> Waiting[CheckpointResult]:
        """End a test of a shared cluster, and return whether the next one may follow."""
        self._close_test(is_shared=True)
        left_faults = self._faults.list_active()
        had_load = self._script.starts_load or not self._workers.steering.is_paused
        answer = yield from self._heal_test()
        if answer.status is not StepStatus.DONE:
            return CheckpointResult(suspicion=answer.text)
        if self._transcript.missed_situations:
            return CheckpointResult(suspicion=self._transcript.missed_situations[0])
        stopped = self._daemons.setup.stopped - self._stopped_by_fixture
        if stopped and not step.allows_stopped:
            return CheckpointResult(suspicion=f"it left {', '.join(sorted(stopped))} stopped")
        result = yield from self._checkpoints.check(
            had_load=had_load, stopped=None if stopped else self._daemons.setup.stopped
        )
        # On a cluster of its own, the test would also have the operations of its fixture.
        if self._has_fixture_operations and not (result.has_history or result.faults):
            result = structs.replace(result, doubts={})
        return structs.replace(result, healed=left_faults)

    def _heal_test(self) -> Waiting[Answer]:
        """Heal the faults that a test of a shared cluster has left, and let the system settle."""
        bound_s = self._pacer.recovery_bound_s / self._pacer.pace
        answer = yield from self._faults.heal_all(max(LEAST_HEAL_TIMEOUT_S, bound_s))
        yield from self._clients.end_test()
        if answer.status is StepStatus.DONE and reports_settling(self._experiment.system):
            answer = yield from self._nodes.await_settled_between_tests(bound_s)
        return Answer() if answer.status is StepStatus.DONE else answer

    def _require_repeatable(self, call: Call) -> None:
        """Refuse a step that a replay cannot repeat. The first is its problem, the others warn."""
        if call.unrepeatable is None or self._source.is_live:
            return
        text = f"this replay cannot repeat the step at {call.line}: {call.unrepeatable}"
        if self._transcript.problem is None:
            self._note_problem(text)
        elif text != self._transcript.problem and text not in self._transcript.warnings:
            self._transcript.warnings.append(text)
        raise UsageError(f"not repeated: {call.unrepeatable}")

    def _require_nodes(self, step: ScriptStep) -> None:
        """Refuse a step for a node that does not exist. Nemeses check their own targets."""
        nodes = self._experiment.cluster.topology.nodes
        # `AwaitLeader` names the nodes that must not lead. Other steps name at most one node.
        named = step.other_than if isinstance(step, AwaitLeader) else [getattr(step, "node", None)]
        for node in named:
            if node is not None and node not in nodes:
                raise UsageError(f"there is no node {node!r}; there are {', '.join(nodes)}")

    def _record(self, record: _Record, call: Call, answer: Answer, begin_ns: int) -> None:
        """Add a step to the script, for replays, and to the transcript, for reports.

        A live test may catch the error of a failed step, so the failure is not recorded as the
        transcript's `problem`. In a replay it is recorded, unless the step also failed in the
        original run (`may_fail`).
        """
        step = call.step
        has_failed = answer.status is not StepStatus.DONE
        # REFUSED means that the request itself was invalid, so replays leave the step out.
        if answer.status is not StepStatus.REFUSED:
            record.call = structs.replace(call, nodes=answer.nodes, may_fail=has_failed)

        if isinstance(step, BeginSharing | BeginTest | Checkpoint) and not answer.text:
            return  # the user has not written these
        if isinstance(step, End):
            if has_failed:
                which = "the test" if self._source.is_live else "the original test"
                self._note_problem(f"{which} failed at {call.line}: {answer.text}")
            elif not step.has_epilogue:
                return
        elif has_failed and not (self._source.is_live or call.may_fail):
            self._note_problem(f"the step at {call.line} failed in this replay: {answer.text}")

        record.taken = TakenStep(
            line=call.line,
            begin_ns=begin_ns,
            end_ns=self._pacer.scheduler.now_ns(),
            text=answer.text[:TEXT_LIMIT],
            has_failed=has_failed,
            injected=step.id if isinstance(step, Inject) else None,
            healed=step.fault if isinstance(step, Heal) else None,
            invoke_index=answer.invoke_index,
            output=answer.output,
            handling=call.handling and call.handling[:TEXT_LIMIT],
        )

    def _note_problem(self, text: str) -> None:
        if self._transcript.problem is None:
            self._transcript.problem = text
