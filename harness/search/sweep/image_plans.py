"""Makes the steps, and the plans of runs, that start a system on crash images.

A *screening* tries many images on the same hosts, with little patience, and so only suspects. A
*trial* is an ordinary run of one image, whose plan has the image and the history before it.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from msgspec import structs

from splitbrain.core import crash_states
from splitbrain.core.crash_states import (
    NodeImage,
    Recover,
    Recovery,
    RestoreImage,
    StoredFile,
    pack,
)
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.operating import AwaitArmed, StartNodes
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.scenario import AwaitFault, Heal, Inject, Scenario
from splitbrain.core.script import (
    AwaitOperations,
    Call,
    End,
    ResumeLoad,
    Script,
    ScriptStep,
    SourceLine,
    read_history_resets,
)
from splitbrain.search.sweep.crash_images import Crash, Image
from splitbrain.search.sweep.crash_moments import Moment, cut_history
from splitbrain.search.sweep.file_points import POWER_CUTS, CrashAtPoint, FileSurvey

PATIENCE_S = 2.0
"""How long a screening waits at least for the system to serve."""
STARTS = 2
REAL_KILL = "real-kill"
"""The id of the fault in `plan_real_kill`."""
_STEP_S = 20.0
_LATER_OPERATIONS = 20
_WORDS = {
    Crash.KILL: "a kill before",
    Crash.TORN_WRITE: "a kill within",
    Crash.DATA_LOST: "a power cut that loses unsynced data, before",
    Crash.NAMES_LOST: "a power cut that loses unsynced data and names, before",
}


def make_restore_step(
    survey: FileSurvey,
    crash: CrashAtPoint,
    patience_s: float | None = None,
    previous: CrashAtPoint | None = None,
) -> RestoreImage:
    """Return the step for a trial, or with patience for a screening.

    previous: the crash that the same run has restored last, whose contents the nodes have.
    """
    records = survey.recording.records
    earlier_images = (Image(),) * len(records) if previous is None else previous.images
    crash_ns, begins_ns = crash.last_moment.at_ns, survey.history_begins_ns
    since_ns = max(read_history_resets(survey.evidence.facts), default=0)
    error_ns = max(record.clock_error_ns for record in records)
    checks_data = crash_ns > begins_ns
    remark = _explain_loss(survey, crash) if crash.crash in POWER_CUTS else ""
    return RestoreImage(
        crash=f"{_WORDS[crash.crash]} {_describe_moment(crash.last_moment)}{remark}",
        is_power_cut=crash.crash in POWER_CUTS,
        images={
            record.node: _pack_image(image, earlier)
            for record, image, earlier in zip(records, crash.images, earlier_images, strict=True)
            if record.folders
        },
        layout=crash.layout,
        history=cut_history(survey.journal, since_ns, crash_ns, error_ns) if checks_data else (),
        write=survey.recording.write,
        checks_data=checks_data,
        patience_s=patience_s,
    )


def _describe_moment(moment: Moment) -> str:
    if moment.operation is None or moment.point is None:
        return "the end of the test"
    return f"the {moment.point.call} of {moment.operation.path} on {moment.node}"


def _explain_loss(survey: FileSurvey, crash: CrashAtPoint) -> str:
    """Return a remark if the usual options of ext4 may prevent this image."""
    for model, count in zip(survey.models, crash.last_moment.counts, strict=True):
        if path := model.find_unsaved_replacement(count, crash.crash):
            return f"; on ext4, the loss in {path} may need the option noauto_da_alloc"
    return ""


def _pack_image(image: Image, earlier: Image) -> NodeImage:
    known = {it.inode.content.digest for it in earlier.list_files() if it.inode.kind == "file"}
    files, contents = [], {}
    for file in image.list_files():
        inode = file.inode
        digest = inode.content.digest if inode.kind == "file" else ""
        if digest and digest not in known and digest not in contents:
            contents[digest] = pack(inode.content.read_chunks())
        stored = StoredFile(
            path=file.path,
            kind=inode.kind,
            mode=inode.mode,
            owner=inode.owner,
            size=inode.content.size,
            digest=digest,
            target=inode.target,
            same_as=file.same_as,
            xattrs=inode.xattrs,
            times_ns=file.times_ns,
        )
        files.append(stored)
    return NodeImage(tuple(files), contents)


def plan_screening(
    survey: FileSurvey, crashes: Sequence[CrashAtPoint], patience_s: float = PATIENCE_S
) -> Plan:
    """Return a plan that screens images. Only `read_recoveries` of its result means something."""
    pairs = zip(crashes, (None, *crashes), strict=False)
    return _make_plan(
        survey, (make_restore_step(survey, it, patience_s, last) for it, last in pairs)
    )


def plan_trial(survey: FileSurvey, crash: CrashAtPoint) -> Plan:
    """Return the plan of a run whose verdict says whether the system survives one image."""
    return _make_plan(survey, [make_restore_step(survey, crash)])


def plan_real_kill(survey: FileSurvey, crash: CrashAtPoint) -> Plan:
    """Return the plan of a hunt's recording, with the kill that an image stands for."""
    plan, moment = survey.plan, crash.last_moment
    begun_ns = {it.id: it.begun_ns or moment.at_ns for it in fault_lives(survey.evidence.faults)}
    starts_ns = [begun_ns.get(it.injects[0].id, moment.at_ns) for it in plan.scenarios]
    armed_ns = max((it for it in starts_ns if it < moment.at_ns), default=0)
    if (point := survey.name_point(moment, armed_ns)) is None:
        end = (Inject(REAL_KILL, "kill", "all"), AwaitFault(REAL_KILL))
        return _with_scenarios(plan, *plan.scenarios, Scenario("a real kill", end, when="last"))

    kill = Inject(REAL_KILL, "file-crash", "all", {"point": point})
    if armed_ns:
        *earlier, last = plan.scenarios[: starts_ns.index(armed_ns) + 1]
        at = last.steps.index(last.injects[0])
        heals = (Heal(it.id, _STEP_S) for it in last.injects)
        armed = (*last.steps[:at], kill, *last.steps[at:], *heals, AwaitFault(REAL_KILL, _STEP_S))
        return _with_scenarios(plan, *earlier, structs.replace(last, steps=armed))

    # Only a script can set a trap before the first start, which the kill may then spoil.
    start: list[ScriptStep] = [
        StartNodes({it.node: () for it in survey.recording.records}),
        ResumeLoad(),
    ]
    steps: list[ScriptStep] = [kill, AwaitArmed(REAL_KILL, _STEP_S), *start]
    steps += [
        AwaitFault(REAL_KILL, _STEP_S),
        Heal(REAL_KILL, _STEP_S),
        *start,
        AwaitOperations(_LATER_OPERATIONS),
    ]
    calls = tuple(structs.replace(it, may_fail=it.step in start) for it in _number_calls(steps))
    script = Script(test=plan.test, starts_load=False, stopped=("all",), calls=calls)
    return replace(plan, script=script, scenarios=(), nemeses=(kill.kind,))


def _with_scenarios(plan: Plan, *scenarios: Scenario) -> Plan:
    kinds = dict.fromkeys(step.kind for scenario in scenarios for step in scenario.injects)
    return replace(plan, scenarios=scenarios, nemeses=(*kinds,))


def is_screening(plan: Plan) -> bool:
    """Return whether a plan is one of `plan_screening`."""
    step = plan.crash_image
    return step is not None and step.patience_s is not None


def read_recoveries(result: RunResult) -> Sequence[Recovery]:
    """Return the outcome of each image of a run. One that has ended early has fewer."""
    return crash_states.read_recoveries(result.evidence.facts)


def prepare_script(script: Script) -> Script:
    """Return the script of a recorded test for a run on its images, without any steps."""
    return structs.replace(script, calls=(), starts_load=False, records_files=False)


def _number_calls(steps: Iterable[ScriptStep]) -> Iterator[Call]:
    for number, step in enumerate([*steps, End()], 1):
        yield Call(step, SourceLine("sweep", number, type(step).__name__), id=number)


def _make_plan(survey: FileSurvey, restores: Iterable[RestoreImage]) -> Plan:
    plan = survey.plan
    steps: list[ScriptStep] = []
    for restore in restores:
        steps += [restore, *[Recover()] * STARTS]
    calls = (*_number_calls(steps),)
    script = structs.replace(prepare_script(plan.script or Script(test=plan.test)), calls=calls)
    return replace(
        plan,
        script=script,
        records_files=False,
        observes=False,
        nemeses=(),
        scenarios=(),
        schedule=None,
        resolved=None,
        operations=None,
    )
