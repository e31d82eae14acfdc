"""The beginning of a report: the reasons for the verdict, and the parameters of the run."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from splitbrain.core.client import OperationTimeoutError
from splitbrain.core.effects import BUILT_IN_FAULTS, Effect
from splitbrain.core.facts import Facts
from splitbrain.core.fault import Schedule
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.guarantee import CheckedLevel
from splitbrain.core.roles import recorded_roles
from splitbrain.core.run import MatchedFinding, Plan, RunResult
from splitbrain.core.script import read_transcript
from splitbrain.core.value import Value
from splitbrain.core.verdict import Failure, Status, found_anomalies
from splitbrain.engine.report.applied_rules import rule_lines
from splitbrain.engine.report.checker_text import anomaly_names
from splitbrain.engine.report.commands import short_path
from splitbrain.engine.report.durations import NS_PER_MS
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.implied_settings import IMPLIED_SETTINGS
from splitbrain.engine.report.known_findings import describe_cause, describe_nature
from splitbrain.engine.report.operation_text import counts_text
from splitbrain.user_code import client_exceptions
from splitbrain.util.masking import mask_options
from splitbrain.util.plurals import count_text

REASON_LIMIT = 400
FAILURE_LIMIT = 4000
"""The length limit for an error of the harness. It is high because such an error may include
advice for each host."""
READY_NAMED = 9
"""With more nodes than this, only the shortest and the longest time to be ready are shown."""
LABEL_LIMIT = 60
NOTES_SHOWN = 5
HASH_SHOWN = 8
INTERRUPTED = "interrupted: only journaled operations were checked"


@dataclass(frozen=True, slots=True)
class VerdictReason:
    """One reason for a verdict."""

    text: str
    status: Status
    """The verdict that it would lead to alone."""
    is_failure: bool = False
    """The harness failed, or something unsupported was requested."""


def verdict_reasons(result: RunResult, glyphs: Glyphs) -> Iterator[VerdictReason]:
    """Yield the reasons for a verdict, and what limits it; see also `unknown_reasons`."""
    if result.failure is not None:
        yield VerdictReason(failure_text(result, glyphs), Status.INVALID, is_failure=True)
    if result.interrupted:
        yield VerdictReason(INTERRUPTED, Status.UNKNOWN)
    for name, verdict in result.verdicts.items():
        if verdict.status is Status.INVALID and verdict.judges:
            names = anomaly_names(name, verdict, glyphs)
            yield VerdictReason(f"{glyphs.text(name, 40)}: {names}", Status.INVALID)
    if losses := losses_text(result):
        yield VerdictReason(losses, Status.INVALID)
    for finding in result.known_findings:
        yield VerdictReason(finding_text(finding), Status.UNKNOWN)


def failure_text(result: RunResult, glyphs: Glyphs) -> str:
    """Return the error that ended a run."""
    text = glyphs.text(result.failure or "", FAILURE_LIMIT)
    # `refused` marks a usage error: the user asked for something that is not supported.
    return text if result.refused else f"the run failed: {text}"


def found_text(result: RunResult, glyphs: Glyphs) -> str:
    """Return the names of the anomalies of a result with their counts, the worst first."""
    return ", ".join(
        anomaly_names(name, verdict, glyphs)
        for name, verdict in result.verdicts.items()
        if verdict.judges and verdict.status is Status.INVALID
    )


def losses_text(result: RunResult) -> str:
    """Return how many writes were lost; empty if none was."""
    if not any(item.name.startswith("lost-") for _, item in found_anomalies(result.verdicts)):
        return ""
    from splitbrain.engine.report.page.fates import loss_text  # noqa: PLC0415 - only for losses

    return loss_text(result) or ""


def finding_text(finding: MatchedFinding) -> str:
    """Return which anomalies a known finding explains, and what to do about it."""
    anomalies = dict.fromkeys(Failure.parse(text).anomaly for text in finding.failures)
    title = f"known finding {finding.name} ({', '.join(anomalies)})"
    if nature := describe_nature(finding):
        title += f", {nature}"
    return f"{title}: {describe_cause(finding)}"


def unknown_reasons(result: RunResult, glyphs: Glyphs) -> Sequence[str]:
    """Return why checkers could not decide; empty only if the run failed or was interrupted."""
    reasons = [*list_script_problems(result, glyphs), *checker_reasons(result, glyphs)]
    if reasons or result.failure is not None or result.interrupted:
        return reasons
    if any(verdict.judges for verdict in result.verdicts.values()):
        return ["the run ended early"]
    return ["nothing was checked"]


def list_script_problems(result: RunResult, glyphs: Glyphs) -> Sequence[str]:
    """Return why the test that drove a run did not go as written, if so."""
    transcript = read_transcript(result.evidence.facts)
    if transcript is None or transcript.problem is None:
        return ()
    return [glyphs.text(transcript.problem, REASON_LIMIT)]


def checker_reasons(result: RunResult, glyphs: Glyphs) -> Sequence[str]:
    """Return the reasons of the unknown verdicts, each with its checker's name.

    Reports show only the beginning of this list, so it begins with one reason of each checker.
    """
    firsts = []
    others = []
    for name, verdict in result.verdicts.items():
        if verdict.status is Status.UNKNOWN and verdict.judges:
            label = glyphs.text(name, 40)
            texts = [f"{label}: {glyphs.text(reason, REASON_LIMIT)}" for reason in verdict.reasons]
            firsts += texts[:1]
            others += texts[1:]
    return [*firsts, *others]


def names_text(plan: Plan, glyphs: Glyphs) -> str:
    """Return the run's planted bug and seed."""
    bug = "" if plan.bug is None else f"bug {glyphs.text(plan.bug, LABEL_LIMIT)}  "
    return f"{bug}seed {plan.seed}"


def settings(plan: Plan, glyphs: Glyphs) -> Sequence[str]:
    """Return the options and parameters that were set, each as NAME=VALUE."""
    groups = (plan.options, plan.parameters, plan.cluster_options)
    pairs = [pair for group in groups for pair in mask_options(group).items()]
    return [
        glyphs.text(f"{name}={glyphs.key(value, max(1, LABEL_LIMIT - len(name) - 1))}", LABEL_LIMIT)
        for name, value in pairs
        # The planted bug is shown by `names_text` already.
        if (name, value) != ("bugs", [plan.bug])
    ]


def chosen_settings(plan: Plan, glyphs: Glyphs) -> Sequence[str]:
    """Return the `settings` without those that a command sets by itself."""
    implied = IMPLIED_SETTINGS.get(plan.system, ())
    return [text for text in settings(plan, glyphs) if text not in implied]


def about(result: RunResult, glyphs: Glyphs) -> Sequence[str]:
    """Return the lines of `describe_run` without their headings."""
    return [line for lines in describe_run(result, glyphs).values() for line in lines]


def describe_run(result: RunResult, glyphs: Glyphs) -> dict[str, Sequence[str]]:
    """Return lines about the plan, the operations, rules and notes, by their heading."""
    evidence = result.evidence
    history = evidence.history
    level = CheckedLevel.from_facts(evidence.facts)
    test = None if result.plan is None else result.plan.test
    lines = {
        "test": glyphs.text(test, REASON_LIMIT) if test else "",
        "run": _plan_text(result, glyphs),
        "roles": f" {glyphs.dot} ".join(role_texts(result, glyphs)),
        "settings": "" if result.plan is None else " ".join(settings(result.plan, glyphs)),
        "guarantee": "" if level is None else glyphs.text(level.text, REASON_LIMIT),
        "history": "no history" if history is None else counts_text(history, glyphs),
        "times": describe_origin(result),
        "start": glyphs.text(_ready_text(Facts(evidence.facts).ready_s), REASON_LIMIT),
        "replays": repetitions_text(result),
    }
    rows: dict[str, Sequence[str]] = {heading: [text] for heading, text in lines.items() if text}

    notes = [*result.notes, *traceback_notes(result), *node_notes(result)]
    for heading, texts in (("rules", list(rule_lines(result))), ("notes", notes)):
        if texts:
            rows[heading] = [glyphs.text(text, REASON_LIMIT) for text in texts]
    return rows


def describe_origin(result: RunResult) -> str:
    """Return where a report's times begin if they differ from those in the checked file."""
    evidence = result.evidence
    is_file = result.plan is None and evidence.phases is None
    if is_file and abs(evidence.origin_ns or 0) >= NS_PER_MS:
        return "times count from the first operation"
    return ""


def traceback_notes(result: RunResult) -> Sequence[str]:
    """Return a line with the file of tracebacks and the first unexpected exception, if any."""
    exceptions = client_exceptions.recorded_kinds(result.evidence.facts)
    faults = fault_lives(result.evidence.faults) if exceptions else ()
    are_timeouts_expected = any(Effect.BREAKS_REQUESTS in fault.effects for fault in faults)
    if are_timeouts_expected:
        exceptions = [error for error in exceptions if error.name != OperationTimeoutError.__name__]
    file = result.path / client_exceptions.FILE
    if not exceptions or not file.exists():
        return ()
    from splitbrain.analysis.recovery.raising_clients import faults_explain_exceptions  # noqa: PLC0415 - slow to import

    if result.status is not Status.UNKNOWN and faults_explain_exceptions(result.evidence):
        return [f"client exceptions are normal during faults; see {short_path(file)}"]
    # False sorts before True, so this is the first unexpected exception, if there is one.
    first = min(exceptions, key=lambda error: error.is_expected)
    return [f"{first}; see {short_path(file)}"]


def node_notes(result: RunResult) -> Sequence[str]:
    """Return the first few notes about single nodes. They need escaping."""
    counts = Counter(f"{note.node}: {note.text}" for _, note in result.evidence.notes if note.node)
    notes = [text if count == 1 else f"{text} ({count} times)" for text, count in counts.items()]
    if len(notes) <= NOTES_SHOWN:
        return notes
    return [*notes[:NOTES_SHOWN], f"and {len(notes) - NOTES_SHOWN} more notes, in run.log"]


def role_texts(result: RunResult, glyphs: Glyphs) -> Sequence[str]:
    """Return each role with its nodes."""
    return [
        glyphs.text(
            f"{name}: {' '.join(role.nodes)}{' (spared)' if role.spared else ''}", REASON_LIMIT
        )
        for name, role in recorded_roles(result.evidence.facts).items()
    ]


def is_simulated(result: RunResult) -> bool:
    """Return whether a run was simulated, without importing the cluster that it names."""
    return result.trace_hash is not None and not Facts(result.evidence.facts).is_emulated


def plan_parts(result: RunResult, glyphs: Glyphs) -> Sequence[str]:
    """Return the version, nodes, duration and clients of a run; nothing for a history file."""
    plan = result.plan
    version = Facts(result.evidence.facts).system_version
    if plan is None:
        return ()
    parts = [] if version is None else [glyphs.text(str(version), LABEL_LIMIT)]
    parts += [_nodes_text(plan, glyphs)]
    overtime_s = Facts(result.evidence.facts).overtime_s
    more = f" + {overtime_s:g} s" if overtime_s is not None else ""
    transcript = read_transcript(result.evidence.facts)
    load_s = plan.time_limit_s if transcript is None else transcript.duration_s
    parts.append(f"{load_s:g} s{more}")
    if Facts(result.evidence.facts).has_workload and (plan.script is None or plan.script.has_load):
        parts.append(count_text(plan.concurrency, "client"))
    return parts


def _plan_text(result: RunResult, glyphs: Glyphs) -> str:
    plan = result.plan
    parts = [*plan_parts(result, glyphs)]
    if plan is None:
        return ""
    # In a plan, an optional kind of fault ends with "?". Name such a kind only if it occurred.
    occurred = {f"{event.kind}?" for _, event in result.evidence.faults or ()}
    kinds = [
        name
        for name in _list_planned_kinds(plan, result)
        if name in occurred or not name.endswith("?")
    ]
    parts.append(", ".join(glyphs.text(name.rstrip("?"), 40) for name in kinds) or "no faults")
    return f" {glyphs.dot} ".join(parts)


def _nodes_text(plan: Plan, glyphs: Glyphs) -> str:
    """Return a text such as "5 embedded nodes", also for a cluster that is given by a path."""
    if plan.cluster.partition(":")[0] == "vagrant":
        return count_text(plan.node_count, "Vagrant machine")
    if plan.cluster.isidentifier():
        return count_text(plan.node_count, f"{glyphs.text(plan.cluster, 40)} node")
    name = glyphs.text(plan.cluster.rpartition("/")[2] or plan.cluster, 40)
    return f"{count_text(plan.node_count, 'node')} of {name}"


def repetitions_text(result: RunResult) -> str:
    """Return the trace hash of a repeated or emulated run, and how many runs had that hash."""
    trace_hash = result.trace_hash
    repetitions = result.repetitions
    if trace_hash is None or not (repetitions or Facts(result.evidence.facts).is_emulated):
        return ""
    shown = f"trace hash {trace_hash[:HASH_SHOWN]}"
    runs = len(repetitions) + 1
    if not repetitions:
        return shown
    equal = 1 + repetitions.count(trace_hash)
    if equal == runs:
        return f"{shown}: replayed {equal} of {runs}"
    return f"{shown}: the repeated run differs: only {equal} of {runs} have this hash"


def _ready_text(ready_s: Value) -> str:
    """Return how long each node took to be ready; the fact may come from a stored run."""
    if not isinstance(ready_s, dict) or not ready_s:
        return ""
    times = [taken_s for taken_s in ready_s.values() if isinstance(taken_s, int | float)]
    if len(times) > READY_NAMED:
        return f"ready after {min(times)} s to {max(times)} s"
    return f"ready after {', '.join(f'{taken_s} s ({node})' for node, taken_s in ready_s.items())}"


def _list_planned_kinds(plan: Plan, result: RunResult) -> Sequence[str]:
    """Return the kinds of fault that may occur in the run."""
    if plan.resolved is not None:
        return Schedule(tuple(item.fault for item in plan.resolved)).kinds
    if plan.schedule is not None:
        # Drop the file or directory from the name of a user's nemesis.
        return [kind.rpartition(":")[2].rpartition("/")[2] for kind in plan.schedule.kinds]
    return _list_nemesis_kinds(plan, result)


def _list_nemesis_kinds(plan: Plan, result: RunResult) -> Sequence[str]:
    """Return the kinds of a plan's nemeses.

    A user's nemesis is given as file.py or file.py:Name, and only its faults show its kind.
    """
    given_by_file = [name for name in plan.nemeses if ":" in name or name.endswith(".py")]
    given_by_name = [name for name in plan.nemeses if name not in given_by_file]
    if not given_by_file:
        return given_by_name

    occurred = {event.kind for _, event in result.evidence.faults or () if event.resolved}
    user_kinds = sorted(occurred - {*given_by_name, *BUILT_IN_FAULTS})
    if not user_kinds:  # fall back on the names of the classes or files
        user_kinds = [Path(name.rpartition(":")[2]).stem for name in given_by_file]
    return [*given_by_name, *user_kinds]
