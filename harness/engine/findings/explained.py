"""Recognises failures that our known findings, or those that a user has accepted, explain.

A control is an entry among the known findings whose run must be valid.

A failure that is explained by mistake is a bug that nobody hears of. So a known finding explains
one only if all of this holds:

- The finding names the anomaly, or lists it as a consequence. For example, a finding about
  failovers explains lost writes, but not an aborted read.
- Before the anomaly, faults had the effects that the finding needs, on enough nodes at a time.
- The run had the options that the finding needs, and not those of a control that prevents it.
- The release has the defect: it is neither older than the first one with it, nor repaired.
- If the finding was made with several nodes, the run had several too. A finding about power cuts
  or corruption is exempt, because those faults can also harm a single node.
- If the finding names a log message, the run's logs contain it. For a crash, the message must be
  in the log of the crashed node, near the crash. If the finding's defect stops a node, it explains
  an outage of the cluster only if at least half of the nodes logged the message.
"""

import json
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from math import inf

from splitbrain import catalog
from splitbrain.analysis.suspects import is_loss
from splitbrain.core.bug import Cause, KnownFinding
from splitbrain.core.effects import KILL, REBOOT, Effect, declared_effects
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import FaultLife, fault_lives, nodes_hit
from splitbrain.core.findings import Symptom, former_signature, list_signatures
from splitbrain.core.meanings import Meanings
from splitbrain.core.run import MatchedFinding, Plan, RunResult
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Failure, Verdict, found_anomalies
from splitbrain.engine.findings.matching import covers_symptom
from splitbrain.engine.findings.triggers import find_former_triggers, infer_triggers

_VERSION = re.compile(r"\d+(?:\.\d+)+")
_NEAR_LINES = 100
"""How far a crash may be from the line in the log that explains it."""


def match_known_findings(
    plan: Plan | None, verdicts: Mapping[str, Verdict], evidence: Evidence
) -> tuple[MatchedFinding, ...]:
    """Return the known findings that explain anomalies of a run."""
    if plan is None or not catalog.is_builtin("system", plan.system):
        return ()
    failures: dict[Failure, list[Anomaly]] = {}
    for checker, anomaly in found_anomalies(verdicts):
        failures.setdefault(Failure(checker, anomaly.name), []).append(anomaly)
    if not failures:
        return ()

    system_findings = catalog.findings(plan.system)
    names = {
        failure: _find_explanation(system_findings, failure, anomalies, plan, evidence)
        for failure, anomalies in failures.items()
    }
    return tuple(
        MatchedFinding(
            name=finding.name,
            failures=tuple(str(failure) for failure in names if names[failure] == finding.name),
            claim=finding.summary,
            source=finding.source,
            avoided=how_to_avoid(finding),
            repaired_in=finding.repaired_in,
            nature=finding.nature,
            remedy=_find_remedy(finding, Facts(evidence.facts).system_version_text),
        )
        for finding in system_findings
        if finding.name in names.values()
    )


def find_accepted_name(
    accepted: Sequence[KnownFinding], failure: Failure, anomaly: Anomaly, run: RunResult
) -> str | None:
    """Return the name of the accepted finding that explains one anomaly of a run, or None."""
    if not accepted or run.plan is None:
        return None

    # An anomaly with a signature is a crash.
    if anomaly.signature and not _is_accepted_crash(anomaly, accepted):
        return None

    lives = _list_faults_until(run.evidence, _find_latest_cause_ns(anomaly))
    triggers = infer_triggers(anomaly, lives, run.plan.node_count, Meanings.of(run.evidence.facts))

    # The user's file may have been written by a release that derived triggers differently.
    former_triggers = find_former_triggers(anomaly, lives, run.plan.node_count)
    crashes = {name for _, item in found_anomalies(run.verdicts) for name in list_signatures(item)}
    symptoms = [Symptom(*failure, name) for name in list_signatures(anomaly)] or [Symptom(*failure)]
    for finding, symptom, candidate_triggers in product(
        accepted, symptoms, (triggers, former_triggers)
    ):
        if covers_symptom(finding, symptom, candidate_triggers, crashes):
            return finding.name
    return None


def _is_accepted_crash(crash: Anomaly, accepted: Sequence[KnownFinding]) -> bool:
    """Return whether a finding lists a crash's main signature, in its present or its former form.

    The other signatures of a crash, such as "BOOT FAILED", fit too many crashes to be enough.
    """
    signatures = {signature for finding in accepted for signature in finding.signatures or ()}
    return crash.signature in signatures or former_signature(crash) in signatures


def _list_faults_until(evidence: Evidence, until_ns: float) -> list[FaultLife]:
    return [life for life in fault_lives(evidence.faults) if life.earliest_ns <= until_ns]


def _find_remedy(finding: KnownFinding, version: str) -> tuple[str, ...]:
    """Return the arguments for the next release with the fix, or for options that avoid it."""
    if finding.can_fetch_fix:
        for release in finding.repaired_in:
            if not _is_at_least(version, release):
                return "--release", release

    added, removed = _find_option_changes(finding)
    if removed or not added:
        return ()  # a replay cannot leave an option out

    # The tested release may be too old for these options.
    for control in _find_avoiding_controls(finding):
        if control.introduced_in and _is_at_least(version, control.introduced_in) is False:
            return *_format_options(added), "--release", control.introduced_in
    return _format_options(added)


def how_to_avoid(finding: KnownFinding) -> str | None:
    """Return how to change the options to avoid a finding; None if no way is known."""
    added, removed = _find_option_changes(finding)
    changes = [
        f"{how} {shlex.join(_format_options(options))}"
        for how, options in (("with", added), ("without", removed))
        if options
    ]
    return " and ".join(changes) or None


def _find_option_changes(finding: KnownFinding) -> tuple[Mapping[str, Value], Mapping[str, Value]]:
    """Return the options to add and those to remove in order to avoid a finding.

    They are the difference from a control that avoids it. Both are empty without such a control.
    """
    for control in _find_avoiding_controls(finding):
        added = {
            name: value
            for name, value in control.options.items()
            if finding.options.get(name) != value
        }
        removed = _collect_needed_options(finding).difference(control.options)
        if added or removed:
            return added, {name: finding.options[name] for name in sorted(removed)}
    return {}, {}


def _find_avoiding_controls(finding: KnownFinding) -> Iterator[KnownFinding]:
    """Yield the controls with a finding's workload and nodes that stay valid under its faults.

    Their options are recommended to the user as a way to avoid the finding.
    """
    system_findings = catalog.findings(finding.system)
    same_workload = [other for other in system_findings if _have_same_workload(other, finding)]
    related = [other for other in same_workload if {*other.anomalies} & {*finding.anomalies}]
    for control in filter(_is_control, same_workload):
        faults = _collect_fault_kinds(control)
        is_as_hard = (
            control.node_count == finding.node_count and _collect_fault_kinds(finding) <= faults
        )

        # Another finding may show the same anomalies with exactly the options of this control. Then
        # these options avoid nothing, and the control is valid only because it checks a weaker
        # guarantee.
        has_failing_options = any(
            other.options == control.options and _collect_fault_kinds(other) <= faults
            for other in related
        )
        if is_as_hard and not has_failing_options:
            yield control


def _is_control(finding: KnownFinding) -> bool:
    return finding.checker is None


def _have_same_workload(left: KnownFinding, right: KnownFinding) -> bool:
    return (left.system, left.workload) == (right.system, right.workload)


def _collect_needed_options(finding: KnownFinding) -> set[str]:
    """Return the names of a finding's options, except those that only make it likelier."""
    return set(finding.options).difference(finding.helping_options)


def _format_options(options: Mapping[str, Value]) -> tuple[str, ...]:
    """Return options of a system as arguments of a command."""
    arguments: list[str] = []
    for name, value in options.items():
        text = value if isinstance(value, str) else json.dumps(value)
        arguments += ["--option", f"{name}={text}"]
    return tuple(arguments)


def _collect_fault_kinds(finding: KnownFinding) -> set[str]:
    return {*finding.nemeses, *(finding.schedule.kinds if finding.schedule else ())}


def _find_explanation(
    findings: Sequence[KnownFinding],
    failure: Failure,
    anomalies: Sequence[Anomaly],
    plan: Plan,
    evidence: Evidence,
) -> str | None:
    """Return the name of the finding that explains all these anomalies of one kind, or None."""
    until_ns = min(map(_find_latest_cause_ns, anomalies))
    lives = _list_faults_until(evidence, until_ns)
    matches = [
        finding
        for finding in findings
        if _is_affected(finding, Facts(evidence.facts).system_version_text)
        and not _is_prevented(finding, findings, plan)
        and _includes_options(plan.options, needed_by=finding)
        and _can_lead_to(finding, failure, plan)
        and _had_needed_faults(finding, plan, lives)
        and _is_logged(finding, anomalies, plan, evidence)
    ]

    # Prefer a finding that a log line confirms, and then one of the run's own workload.
    matches.sort(key=lambda finding: (finding.logged is None, finding.workload != plan.workload))
    return matches[0].name if matches else None


def _is_affected(finding: KnownFinding, version: str) -> bool:
    """Return whether a version may have the defect of a finding; an unknown one may."""
    if _is_at_least(version, finding.introduced_in) is False:
        return False

    # Each series, such as 3.4 or 3.5, has its own first repaired release. Compare the version with
    # that of the newest series that it has reached.
    for release in reversed(finding.repaired_in):
        series = release.rpartition(".")[0]
        if _is_at_least(version, series):
            return not _is_at_least(version, release)
    return True


def _is_at_least(version: str, release: str | None) -> bool | None:
    """Return whether a system's version is a release or a later one; None if that is not known.

    A release is written as "3.4.42", or as "PostgreSQL 18.4" to use the number after that name.
    """
    if release is None:
        return None
    name, _, number = release.rpartition(" ")
    tested = _VERSION.search(version.partition(name)[2] if name else version)
    if tested is None:
        return None
    return [*map(int, tested[0].split("."))] >= [*map(int, number.split("."))]


def _is_prevented(finding: KnownFinding, findings: Sequence[KnownFinding], plan: Plan) -> bool:
    """Return whether a plan has the options with which a control of the finding is valid.

    If so, the finding is not used to explain the run's failure. This accepts more controls than
    `_find_avoiding_controls`, which selects them for advice: here a control need not have the
    finding's faults or its exact number of nodes. In doubt, the failure thus stays unexplained.
    """
    for control in filter(_is_control, findings):
        is_replicated_alike = (control.node_count == 1) == (finding.node_count == 1)
        if not (is_replicated_alike and _have_same_workload(control, finding)):
            continue
        if _includes_options(finding.options, needed_by=control):
            continue  # the finding occurs in spite of these options
        if _includes_options(plan.options, needed_by=control):
            return True
    return False


def _includes_options(options: Mapping[str, Value], *, needed_by: KnownFinding) -> bool:
    """Return whether `options` has each option that a finding or control needs, with its value."""
    needed = _collect_needed_options(needed_by)
    return all(options.get(name) == needed_by.options[name] for name in needed)


def _can_lead_to(finding: KnownFinding, failure: Failure, plan: Plan) -> bool:
    """Return whether a failure is a finding's own anomaly, or one of its listed consequences."""
    if str(failure) in finding.consequences or failure.anomaly in finding.consequences:
        return True
    is_checked_alike = (failure.checker, plan.workload) == (finding.checker, finding.workload)
    return is_checked_alike and failure.anomaly in finding.anomalies


def _find_latest_cause_ns(anomaly: Anomaly) -> float:
    """Return the latest time at which a fault can have caused an anomaly.

    That is the end of its last operation. For lost data there is no such bound, because the anomaly
    may list only the write, which was lost at some later time.
    """
    if is_loss(anomaly):
        return inf
    return max((operation.end_ns or inf for operation in anomaly.operations), default=inf)


def _derive_causes(finding: KnownFinding, plan: Plan) -> Iterator[Cause]:
    """Yield a cause for each kind of fault that a finding uses.

    `KILL` and `REBOOT` are the effects of a plain kill and a plain reboot. If a fault does more
    than these, only its further effects count as the cause: for a power cut, the loss of unsynced
    data. Otherwise the cause is any fault that ends a process.
    """
    for kind in _collect_fault_kinds(finding):
        effects = declared_effects(catalog.nemesis(kind)) - {*KILL, *REBOOT}
        hits_all = any(
            (fault.kind, fault.target) == (kind, "all") for fault in finding.schedule or ()
        )
        nodes = plan.node_count if hits_all and finding.node_count > 1 else 1
        yield Cause(tuple(effects) or (Effect.ENDS_PROCESS,), nodes)


def _had_needed_faults(finding: KnownFinding, plan: Plan, lives: Sequence[FaultLife]) -> bool:
    """Return whether faults did all that a finding needs."""
    causes = finding.caused_by or [*_derive_causes(finding, plan)]
    disk_effects = {Effect.LOSES_UNSYNCED, Effect.DAMAGES_FILES}
    needs_disk_fault = any(disk_effects.intersection(cause.effects) for cause in causes)
    if plan.node_count == 1 and finding.node_count > 1 and not needs_disk_fault:
        return False  # a single node has no replication and no failover

    return all(_has_occurred(cause, plan, lives) for cause in causes)


def _has_occurred(cause: Cause, plan: Plan, lives: Sequence[FaultLife]) -> bool:
    """Return whether faults had the effects of a cause on enough nodes at the same time."""
    configured = plan.options.get(cause.option)  # an option of the system may say how many
    needed_nodes = configured if isinstance(configured, int) and configured else cause.nodes
    needed_nodes = min(needed_nodes, plan.node_count)

    # Overlap is greatest at the start of some fault, so only those times are tried.
    matching = [life for life in lives if life.took_hold and life.hit(*cause.effects)]
    for start_ns in (life.earliest_ns for life in matching):
        simultaneous = [life for life in matching if life.overlaps(start_ns, start_ns)]
        if len(nodes_hit(simultaneous, *cause.effects)) >= needed_nodes:
            return True
    return False


def _is_logged(
    finding: KnownFinding, anomalies: Sequence[Anomaly], plan: Plan, evidence: Evidence
) -> bool:
    """Return whether the logs confirm a finding for each of the anomalies.

    The text `finding.logged` must be in the log of the anomaly's node, and near the anomaly's line
    if it has one. A finding without such a text needs no confirmation.
    """
    if finding.logged is None:
        return True

    line_numbers = _search_logs(evidence, finding.logged)
    for anomaly in anomalies:
        match anomaly.evidence:
            case [{"node": str(node), "line": int(at)}]:
                is_there = any(
                    abs(at - number) <= _NEAR_LINES for number in line_numbers.get(node, ())
                )
            case [{"node": str(node)}]:
                is_there = node in line_numbers
            case _:
                # The anomaly names no node. Stopped nodes explain it only if no majority is left.
                is_there = len(line_numbers) >= (plan.node_count / 2 if finding.stops_node else 1)
        if not is_there:
            return False
    return True


def _search_logs(evidence: Evidence, text: str) -> dict[str, list[int]]:
    """Return the numbers of the lines that contain a text, for each node that has logged it."""
    line_numbers: dict[str, list[int]] = {}
    for log in evidence.logs or ():
        first_number = 1
        for piece in log.pieces():
            for number, line in enumerate(piece.split("\n"), first_number):
                if text in line:
                    line_numbers.setdefault(log.node, []).append(number)
            first_number += piece.count("\n")
    return line_numbers
