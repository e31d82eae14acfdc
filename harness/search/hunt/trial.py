"""Executes one run of a search, called a trial, and reduces its result.

A trial may run in another process or on another machine, and its evidence is too large to send
back. So the worker computes all that the search needs from it, and returns a `TrialResult`.

There are two ways in. `try_plan` performs a trial in the calling process. `make_trial_call` wraps
one for a *pool*, which performs runs on several clusters at once.

A `Failure` is just the names of a checker and an anomaly. An `Incident` groups the anomalies of one
run that seem to have one cause.

What a trial does depends on these properties of its kind of cluster:

- `is_simulated`: the run takes place in the simulator, and is not stored.
- `emulated`: the whole run takes place inside one emulated machine.
- `reproducible`: equal seeds give equal runs.
- `is_virtual`: each node is a virtual machine.
- `keeps_hosts`: the nodes are embedded hosts, which a worker reuses for its later runs.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import msgspec

from splitbrain import catalog
from splitbrain.analysis.controller_pause import starved_s
from splitbrain.analysis.coverage.coverage import RunCoverage
from splitbrain.analysis.coverage.goals import Goal, goals_in, reached
from splitbrain.analysis.coverage.unusual_lines import log_forms
from splitbrain.core.bug import KnownFinding
from splitbrain.core.clues import LogForms
from splitbrain.core.code_coverage import CodeCoverage
from splitbrain.core.crash_states import Recovery
from splitbrain.core.effects import Effect
from splitbrain.core.errors import HarnessError, PluginError
from splitbrain.core.facts import Facts
from splitbrain.core.fault import BRANCH
from splitbrain.core.fault_history import FaultLife, fault_lives
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.journal import FaultState
from splitbrain.core.observed import Observed, read_observed
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.run import Monitor, Plan, RunResult
from splitbrain.core.scenario import Played
from splitbrain.core.verdict import Checker, Failure, Status
from splitbrain.engine.findings.failures import (
    UnknownReason,
    explain_failures,
    find_unknown_reason,
    list_failures,
)
from splitbrain.engine.findings.incidents import Incident, split_into_incidents
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.places_files import read_coverage
from splitbrain.engine.store.run_directory import COVERAGE
from splitbrain.engine.verdicts.case import Case
from splitbrain.engine.verdicts.judge import judge_run
from splitbrain.engine.verdicts.undecided import UndecidedOutage, undecided_outage
from splitbrain.engine.verdicts.warnings import settling_warning
from splitbrain.parallel.clusters.call import Call
from splitbrain.runs.early_stop import end_load_at_violation
from splitbrain.runs.execute import execute
from splitbrain.runs.hosts.attached_service import UnfitService, detect_unfit_service
from splitbrain.runs.hosts.kept_hosts import KeptHosts, move_to_kept_hosts
from splitbrain.runs.preparation.prepare import Prepared, prepare
from splitbrain.runs.simulate import simulate
from splitbrain.search.sweep.image_plans import is_screening, read_recoveries
from splitbrain.user_code.calls import is_users
from splitbrain.util.setup_work import SETUP_WORK

SEARCH_S = 10.0
"""The time limit of a checker in a hunt, such as for finding a linearization. Checking the stored
run with `splitbrain check` uses the checker's usual limit."""

type Ending = tuple[str, str, str]
"""How an operation ended. A success is, for example, ("ok", "served_by", "n1"), and any other
outcome has its error instead of the node, as in ("info", "error", "timeout")."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrialResult:
    """The result of a run."""

    plan: Plan
    status: Status
    run: RunResult | None = None
    """The result without its evidence; None if the plan could not be used."""
    failures: tuple[Failure, ...] = ()
    """The kinds of failure, the worst first."""
    reasons: Mapping[Failure, str] = field(default_factory=dict)
    """What proves each failure."""
    unknown_reason: UnknownReason | None = None
    mistake: str | None = None
    """How the user's own code failed, if it did."""
    # Only hunts need the rest, which takes time to compute.
    findings: Mapping[Failure, str] = field(default_factory=dict)
    """The name of the known finding that explains a failure, for those that have one."""
    incidents: tuple[Incident, ...] = ()
    unsettled: str | None = None
    """Why the system settled late or not at all."""
    unfit_service: UnfitService | None = None
    """Set if the run left an attached service in a state that allows no further run."""
    coverage: RunCoverage = field(default_factory=RunCoverage)
    log_forms: LogForms = field(default_factory=LogForms)
    """The kinds of line that the daemons logged; empty in the simulator."""
    code: CodeCoverage | None = None
    """Which of the system's own code ran, if the run has measured that."""
    version: str | None = None
    """The version that the system reports."""
    operations: int = 0
    has_served: bool = False
    """Whether each kind of operation that was tried succeeded at least once."""
    real_s: float = 0.0
    """How long the run took on real nodes; 0 if it was simulated or emulated."""
    took_s: float = 0.0
    """How long the run took by the cluster's clock, which may be virtual."""
    load_s: float = 0.0
    """The part of `took_s` in which the load ran."""
    played: Played = field(default_factory=Played)
    """What became of the scenarios of its plan."""
    observed: Observed = field(default_factory=Observed)
    """What the run found out about the system, such as which node leads."""
    faults: Mapping[str, int] = field(default_factory=dict)
    """The number of faults that took effect, by kind."""
    effects: Mapping[str, frozenset[Effect]] = field(default_factory=dict)
    """What those faults did, by kind."""
    reaches: Sequence[FaultLife] = ()
    """Those faults without their proofs, which tell whether the system has met them."""
    path: Path | None = None
    """The directory of the run, if it was stored."""
    interrupted: bool = False
    overloaded: bool = False
    """Whether the machine was overloaded at some time of the run."""
    undecided_outage: UndecidedOutage | None = None
    """An outage that the checkers could not decide to be an anomaly. It is None on reproducible
    clusters, where repeating the run would only give the same result."""
    branched: bool = False
    """Whether the run saved the state of an emulated machine, or continued from a saved state."""
    endings: frozenset[Ending] = frozenset()
    """How operations ended, if the run took place in an emulated machine."""
    recoveries: Sequence[Recovery] = ()
    """For a screening of crash images, how the system fared on each. Nothing else of it is kept."""

    @property
    def rules(self) -> Sequence[str]:
        """The names of the rules that applied to the run."""
        return sorted({record.rule for record in self.run.rules}) if self.run is not None else ()


def try_plan(
    plan: Plan,
    store: Path,
    goals: Sequence[Goal],
    accepted: Sequence[KnownFinding] = (),
    *,
    ends_at_violation: bool = False,
) -> TrialResult:
    """Execute a plan. Simulated runs are not stored, since they can be reproduced.

    goals: conditions on traces or logs. The result's `coverage` says which the run has reached.
    accepted: the findings that no longer fail the hunt.
    ends_at_violation: on real nodes, end the load once the journal proves a violation.
    """
    try:
        if catalog.cluster_kind(plan.cluster).is_simulated:
            result = simulate(plan)
        else:
            if plan.scenarios:
                prepared = prepare_for_hosts(plan, ends_at_violation=ends_at_violation)
            else:
                prepared = prepare(plan)
            # Setting hosts up can take longer than a run, so use those of the previous run, if
            # they were kept. `shares_daemons` also allows reusing its daemons, where that is safe.
            prepared, hosts = move_to_kept_hosts(prepared, shares_daemons=_may_share_daemons(plan))
            result = _execute(plan, store, NullMonitor(), prepared, hosts)
    except HarnessError as error:  # only this plan cannot be used
        return summarize_unusable_plan(plan, error)
    return _summarize_for_hunt(plan, result, goals, accepted)


def prepare_for_hosts(
    plan: Plan, *, patience_s: float | None = None, ends_at_violation: bool = False
) -> Prepared:
    """Prepare a run on real nodes, with checkers that do not hold the hunt up.

    patience_s: limits the wait for a system that does not settle; None for the usual wait.
    ends_at_violation: end the load once the journal proves a violation.
    """

    def limit_search(checker: Checker) -> Checker:
        """Return a built-in checker with `SEARCH_S` as its time limit, if it takes one."""
        is_builtin = catalog.is_builtin("checker", checker.name) and not is_users(checker)
        parameters = checker.parameters() if is_builtin else {}
        # A user's model is named as in "file.py:Name". Its checker is left as it is.
        has_users_model = ":" in str(parameters.get("model"))
        if "time_limit_s" not in parameters or has_users_model:
            return checker
        return catalog.checker(checker.name, {**parameters, "time_limit_s": SEARCH_S})

    prepared = prepare(plan)
    checkers = tuple(map(limit_search, prepared.checkers))
    experiment = replace(prepared.experiment, patience_s=patience_s)
    if ends_at_violation and plan.script is None:
        experiment = end_load_at_violation(experiment, checkers)
    return replace(prepared, checkers=checkers, experiment=experiment)


def make_trial_call(
    plan: Plan,
    store: Path,
    goals: Sequence[Goal],
    patience_s: float | None,
    accepted: Sequence[KnownFinding] = (),
    *,
    ends_at_violation: bool = False,
) -> Call:
    """Return a run of a hunt as a `Call`, which a worker of a pool executes and summarizes.

    patience_s, ends_at_violation: as for `prepare_for_hosts`.
    """
    prepare_run = partial(
        prepare_for_hosts, patience_s=patience_s, ends_at_violation=ends_at_violation
    )
    keeps_hosts = catalog.cluster_kind(plan.cluster).keeps_hosts
    execute_plan: Callable[..., RunResult] = execute
    if keeps_hosts:
        execute_plan = partial(_execute_on_kept_hosts, prepare_run=prepare_run)
    elif catalog.cluster_kind(plan.cluster).is_virtual:
        execute_plan = partial(_execute_on_machines, prepare_run=prepare_run)
    summarize = partial(_summarize_for_hunt, plan, goals=goals, accepted=accepted)
    return Call(execute_plan, plan, store, summarize, keeps_hosts)


def _execute_on_machines(
    plan: Plan, *, store: Path, monitor: Monitor, prepare_run: Callable[[Plan], Prepared]
) -> RunResult:
    """Execute a plan on virtual machines, which stay up between runs."""
    prepared, hosts = move_to_kept_hosts(prepare_run(plan), shares_daemons=_may_share_daemons(plan))
    return _execute(plan, store, monitor, prepared, hosts)


def _execute_on_kept_hosts(
    plan: Plan,
    *,
    store: Path,
    monitor: Monitor,
    hosts: KeptHosts,
    prepare_run: Callable[[Plan], Prepared],
) -> RunResult:
    """Execute a plan on the hosts that this worker keeps from one run to the next."""
    prepared = prepare_run(plan)
    experiment = hosts.place_experiment(
        prepared.experiment, shares_daemons=_may_share_daemons(plan)
    )
    placed = replace(prepared, experiment=experiment)
    result = _execute(experiment.plan, store, monitor, placed, hosts)
    # If this run has traced where the daemons keep their data, later runs need not.
    hosts.note_data_dirs(plan, result.evidence)
    return result


def _may_share_daemons(plan: Plan) -> bool:
    return not plan.is_of_file_sweep  # a sweep needs the first start


def _execute(
    plan: Plan, store: Path, monitor: Monitor, prepared: Prepared, hosts: KeptHosts | None
) -> RunResult:
    """Execute a plan. A screening is not stored, since its verdict means nothing."""
    if not is_screening(plan):
        return execute(plan, store=store, monitor=monitor, prepared=prepared, hosts=hosts)
    with TemporaryDirectory(prefix="splitbrain-screening-") as folder:
        return execute(plan, store=Path(folder), monitor=monitor, prepared=prepared, hosts=hosts)


def summarize_unusable_plan(plan: Plan, error: HarnessError) -> TrialResult:
    """Return the result of a plan that cannot be used."""
    if isinstance(error, PluginError):
        return TrialResult(plan=plan, status=Status.UNKNOWN, mistake=str(error))
    reason = UnknownReason("", str(error))
    return TrialResult(plan=plan, status=Status.UNKNOWN, unknown_reason=reason)


def summarize_dead_worker(plan: Plan, error: HarnessError) -> TrialResult:
    """Return the result of a run whose process died."""
    label = f"{plan.system} {plan.workload}"
    path = Path(f"{plan.cluster}-{plan.seed}")
    failed = judge_run(Case(label=label, path=path, plan=plan, failure=str(error)))
    return replace(summarize_trial(plan, failed), incidents=split_into_incidents(failed))


def summarize_trial(plan: Plan, result: RunResult) -> TrialResult:
    """Return what every search needs to know about a run."""
    return TrialResult(
        plan=plan,
        status=result.status,
        run=result.bare(),
        failures=tuple(sorted(list_failures(result), key=lambda failure: failure.rank)),
        reasons=explain_failures(result),
        unknown_reason=find_unknown_reason(result),
        mistake=result.mistake,
    )


def _summarize_for_hunt(
    plan: Plan, result: RunResult, goals: Sequence[Goal], accepted: Sequence[KnownFinding] = ()
) -> TrialResult:
    """Return what a hunt needs to know about a run, which is more than other searches do."""
    if is_screening(plan):
        # The last image of a run that was stopped or has failed may be only half checked.
        is_complete = not (result.interrupted or result.failure)
        recoveries = read_recoveries(result)[: None if is_complete else -1]
        return TrialResult(plan=plan, status=Status.UNKNOWN, recoveries=recoveries)
    trial = summarize_trial(plan, result)
    faults, effects = _count_faults(result)
    cluster_kind = catalog.cluster_kind(plan.cluster)
    version = Facts(result.evidence.facts).system_version_text
    history = result.evidence.history
    phase_starts_s = _time_phases(result, is_real_time=not cluster_kind.reproducible)
    return replace(
        trial,
        has_served=_has_served(history),
        real_s=0.0 if cluster_kind.reproducible else phase_starts_s.get("done", 0.0),
        took_s=phase_starts_s.get("done", 0.0),
        # The load is the phase "main", which ends when the phase "heal" begins.
        load_s=phase_starts_s.get("heal", 0.0) - phase_starts_s.get("main", 0.0),
        played=Played.of(result.evidence.facts),
        observed=read_observed(result.evidence),
        findings=_name_known_findings(trial.failures, result),
        incidents=split_into_incidents(result, accepted),
        unfit_service=detect_unfit_service(result),
        unsettled=settling_warning(result.evidence),
        # `learned` are the goals that checkers have named, in addition to `goals`.
        coverage=replace(_load_coverage(result, goals), learned=goals_in(result.verdicts)),
        code=None if cluster_kind.is_simulated else read_coverage(result.path),
        log_forms=LogForms() if cluster_kind.is_simulated else log_forms(result.evidence),
        version=version or None,
        operations=len(history or ()),
        faults=faults,
        effects=effects,
        reaches=tuple(
            replace(life, proof=None, resolved=None)
            for life in fault_lives(result.evidence.faults)
            if life.took_hold
        ),
        path=None if cluster_kind.is_simulated else result.path,
        interrupted=result.interrupted,
        overloaded=starved_s(result.evidence) > 0,
        undecided_outage=None if cluster_kind.reproducible else undecided_outage(result),
        branched=BRANCH in faults,
        endings=_collect_endings(history or ()) if cluster_kind.emulated else frozenset(),
    )


def _name_known_findings(failures: Iterable[Failure], result: RunResult) -> dict[Failure, str]:
    """Return the name of the known finding that explains each failure, for those that have one."""
    name_by_text = {
        text: finding.name for finding in result.known_findings for text in finding.failures
    }
    return {
        failure: name_by_text[str(failure)] for failure in failures if str(failure) in name_by_text
    }


def _count_faults(result: RunResult) -> tuple[Mapping[str, int], Mapping[str, frozenset[Effect]]]:
    """Return for each kind of fault how many took hold, and which effects they had."""
    events = [event for _, event in result.evidence.faults or ()]
    kinds_by_id = {event.fault: event.kind for event in events if event.state == FaultState.ACTIVE}
    counts = Counter(kinds_by_id.values())

    effects = dict.fromkeys(counts, frozenset[Effect]())
    for event in events:
        if event.fault in kinds_by_id and event.state in (FaultState.ACTIVE, FaultState.HEALED):
            effects[event.kind] |= frozenset(map(Effect, event.effects or ()))
    return counts, effects


def _time_phases(result: RunResult, *, is_real_time: bool) -> Mapping[str, float]:
    """Return how many seconds after the start of the run each phase began.

    With `is_real_time`, one-time work such as installing packages is subtracted, because later runs
    will not repeat it.
    """
    phases = [phase for _, phase in result.evidence.phases or ()]
    times_s = {}
    for phase in phases:
        start_ns = phases[0].time_ns
        times_s[phase.name] = (phase.time_ns - start_ns) / 1e9
        if is_real_time:
            times_s[phase.name] -= SETUP_WORK.measure_s(start_ns / 1e9, phase.time_ns / 1e9)
    return times_s


def _has_served(history: History | None) -> bool:
    """Return whether each kind of operation in a history succeeded at least once."""
    if not history:
        return False
    return all(((history.outcome == OK_CODE) & history.is_f(f)).any() for f in history.functions)


def _load_coverage(result: RunResult, goals: Sequence[Goal]) -> RunCoverage:
    """Read a run's coverage from its directory, or else compute it from the evidence."""
    try:
        data = (result.path / COVERAGE).read_bytes()
        stored = msgspec.json.decode(data, type=RunCoverage)
    except OSError, msgspec.DecodeError:
        return RunCoverage.of(result.evidence, goals)
    return replace(stored, reached=reached(goals, result.evidence))


def _collect_endings(operations: Iterable[Operation]) -> frozenset[Ending]:
    """Return the ways in which operations ended, by the names of the journal's fields."""
    endings: set[Ending] = set()
    for operation in operations:
        if operation.outcome is Outcome.OK and operation.node:
            endings.add((str(operation.outcome), "served_by", operation.node))
        elif operation.outcome is not Outcome.OK and operation.error:
            endings.add((str(operation.outcome), "error", operation.error))
    return frozenset(endings)
