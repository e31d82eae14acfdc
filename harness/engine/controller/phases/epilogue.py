"""Takes the steps that follow a test's `finish()`, which no checker judges.

The problem: a test may restore a backup or flush the data. The history before that must be judged
as usual, with a final phase. But the test then needs its nodes, faults and clients again.

The method: the run performs its final phase and collects its evidence, but leaves the daemons
running. The *epilogue* is then a second main phase, without load. It has a journal of its own in
the folder `after-finish`, which also gets the complete logs. Only its steps are added to the run,
so that reports show them and a replay repeats them.
"""

from collections.abc import Callable, Mapping, Sequence
from copy import copy
from dataclasses import replace

from msgspec import structs

from splitbrain.core.evidence import Evidence
from splitbrain.core.fault import Schedule
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.script import TRANSCRIPT, Call, End, read_transcript
from splitbrain.engine.controller.evidence.collection import PeekingCollector
from splitbrain.engine.controller.phases.fault_selection import FaultSelection
from splitbrain.engine.controller.phases.healing import Healer
from splitbrain.engine.controller.phases.main_phase import MainPhase
from splitbrain.engine.controller.phases.pacing import Pacing
from splitbrain.engine.controller.phases.replicas import ReplicaEvidence
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.engine.controller.phases.watches import Watches
from splitbrain.engine.controller.run_journal import RunJournal
from splitbrain.engine.controller.script.resumed_source import ResumedSource
from splitbrain.engine.store.run_directory import RunDirectory, store_errors

FOLDER = "after-finish"


def has_epilogue(run: RunState) -> bool:
    """Return whether the test has called `finish()`, and the run can go on."""
    ends = [call.step for call in _get_calls(run) if isinstance(call.step, End)]
    return bool(ends) and ends[0].has_epilogue and not run.failures.is_cut_short()


def play_epilogue(
    run: RunState, nemeses: Mapping[str, Nemesis], stop_daemons: Callable[[], None]
) -> None:
    """Take the remaining steps of a test, and stop the daemons. nemeses: the prepared ones."""
    assert run.workers is not None
    run.is_reusable = False
    epilogue = _make_state(run)
    journal = run.workers.switch_journal(epilogue.journal)
    try:
        epilogue.records.append(run.timing.make_header(FOLDER, run.plan.seed))
        watches = Watches(epilogue)
        faults = FaultSelection(epilogue, watches.observer)
        faults.nemeses = nemeses
        faults.store_schedule(Schedule())
        pacing = Pacing(epilogue, faults, watches, ReplicaEvidence(epilogue))
        MainPhase(epilogue, faults, watches, pacing, Healer(epilogue)).perform()
    finally:
        run.workers.switch_journal(journal)
        epilogue.journal.close()
        _add_steps(run, epilogue)
        stop_daemons()
    if isinstance(epilogue.directory, RunDirectory):
        collector = PeekingCollector(epilogue)
        evidence = Evidence(traces=collector.collect_traces(), logs=collector.collect_logs())
        epilogue.directory.write_evidence(evidence)


def _get_calls(run: RunState) -> Sequence[Call]:
    return () if run.plan.script is None else run.plan.script.calls


def _make_state(run: RunState) -> RunState:
    """Return a state with the run's cluster and clients, but its own records."""
    setting = run.experiment.script
    assert setting is not None
    assert run.plan.script is not None
    script = structs.replace(run.plan.script, starts_load=False, calls=())
    assert run.scheduler is not None
    elapsed_s = run.scheduler.elapsed_s() / run.cluster.topology.pace
    source = ResumedSource(setting.source, _get_calls(run), elapsed_s)

    epilogue = copy(run)
    epilogue.experiment = replace(
        run.experiment,
        plan=replace(run.plan, script=script, observes=False),
        script=replace(setting, source=source),
    )
    epilogue.directory = RunDirectory(run.directory.path / FOLDER)
    with store_errors(run.directory.path):
        epilogue.directory.path.mkdir()
    epilogue.journal = epilogue.directory.create_journal()
    epilogue.records = RunJournal(epilogue.journal, run.timing, run.control)
    epilogue.measured_facts = {}
    return epilogue


def _add_steps(run: RunState, epilogue: RunState) -> None:
    """Append the epilogue's steps to the script and the transcript of the run."""
    assert run.plan.script is not None
    script = structs.replace(run.plan.script, calls=(*_get_calls(run), *_get_calls(epilogue)))
    plan = replace(run.plan, script=script, nemeses=epilogue.plan.nemeses)
    run.experiment = replace(run.experiment, plan=plan)
    run.directory.write_plan(plan)

    transcript = read_transcript(run.measured_facts)
    later = read_transcript(epilogue.measured_facts)
    if transcript is None or later is None:
        return
    # The faults and operations of these steps are not in the run's journal.
    transcript.steps += [
        structs.replace(step, injected=None, healed=None, invoke_index=None) for step in later.steps
    ]
    transcript.warnings += later.warnings
    transcript.missed_situations += later.missed_situations
    transcript.missed_situations += [
        f"{block.line}: objectives after finish() are not judged" for block in later.blocks
    ]
    run.store_fact(TRANSCRIPT, transcript.to_value())
