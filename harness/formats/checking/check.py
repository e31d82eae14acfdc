"""Checks stored runs again, and histories that other programs recorded.

`check_path` runs checkers, `show_path` only returns the stored verdicts, and `watch_path` looks at
a run in progress. Each describes a stored run as a `Case`, from which `judge_run` makes the result.
`judge` is the library's way to run a single checker.

A run names its checkers in checkers.json. Only built-in ones are created again, so that checking
another user's run imports none of their code.

Three context managers surround the reading of files. `readable` turns errors of the operating
system into a UsageError, and `named` adds the file's path to a UsageError. `within` enforces limits
on resources such as memory, of which `USUAL` are the defaults.

What reads other programs' files is imported only when it is needed, since runs use this module too.
"""

import dataclasses
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from os import PathLike
from pathlib import Path
from typing import TYPE_CHECKING, cast

from splitbrain import catalog
from splitbrain.analysis.recovery import legacy
from splitbrain.core.added_names import is_added_after
from splitbrain.core.errors import StoreError, UsageError
from splitbrain.core.evidence import Evidence, from_history
from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.journal import INTERRUPTED
from splitbrain.core.literal_history import LiteralOperation, literal_history
from splitbrain.core.missing_evidence import MissingEvidence
from splitbrain.core.names import did_you_mean
from splitbrain.core.operation import Operation
from splitbrain.core.rules import Rule
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker, Verdict, valid
from splitbrain.engine.store.expected_files import disk_bytes
from splitbrain.engine.store.result_file import (
    RESULT,
    StoredResult,
    result_from_value,
    result_if_readable,
    result_to_value,
)
from splitbrain.engine.store.run_directory import RunDirectory, StoredRun, is_run, load_run
from splitbrain.engine.verdicts.case import Case
from splitbrain.engine.verdicts.judge import STREAMED, judge_all, judge_run, overall
from splitbrain.engine.verdicts.lost_evidence import find_missing_checkers
from splitbrain.engine.verdicts.options import (
    INITIAL,
    CheckOptions,
    Recipes,
    adjust_facts,
    with_facts,
)
from splitbrain.formats.checking.checker_building import USERS_PREFIX, build_checker, build_checkers
from splitbrain.formats.checking.chosen_model import has_own_state, require_model
from splitbrain.user_code.references import passing
from splitbrain.util.resource_limits import USUAL, Limits, within
from splitbrain.util.untrusted_files import named, read_json_file, readable

if TYPE_CHECKING:
    from splitbrain.formats.imported import Imported

CHECKERS = "checkers.json"


def check_path(path: Path, options: CheckOptions, imported: Imported | None = None) -> RunResult:
    """Check a stored run or a foreign history. imported: the history, if it was already read.

    Raises: UsageError if it cannot be read, including MalformedHistoryError with file and line.
    """
    with readable(path):
        if is_run(path):
            limits = _scale_limits(options.limits, path)
            return _check_run(path, dataclasses.replace(options, limits=limits))
        from splitbrain.formats.checking.history_file import check_file  # noqa: PLC0415
        from splitbrain.formats.recognize import history_in  # noqa: PLC0415

        return check_file(history_in(path) if path.is_dir() else path, options, imported)


def load_evidence(run: str | PathLike[str]) -> Evidence:
    """Return the history, faults, logs and other evidence of a stored run, such as "store/latest".

    Raises: UsageError if it is no run, or cannot be read.
    """
    path = Path(run)
    with readable(path):
        if not is_run(path):
            advice = "name one such as store/latest; `splitbrain check` reads history files"
            raise UsageError(f"{path} is not the directory of a run", advice=advice)
        with within(_scale_limits(USUAL, path), path):
            return load_run(path).evidence


def judge(
    evidence: Evidence | History | Iterable[LiteralOperation | Operation] | str | PathLike[str],
    checker: str | type[object] | Checker,
    **parameters: object,
) -> Verdict:
    """Check a history, or other evidence, with one checker: a name, a class or an instance.

    evidence: also a list of `op(...)`, or the directory of a stored run.
    parameters: of the checker, and `initial`, the value of every key before the first operation.
    For a bare history it defaults to null. A history in which nothing was observed is unknown.
    Raises: UsageError for an unknown checker or parameter. For a list or a directory, also the
    exception of a checker that crashes; for `Evidence` or a `History` the verdict is then unknown.
    """
    raises_crashes = not isinstance(evidence, Evidence | History)
    if isinstance(evidence, str | PathLike):
        evidence = load_evidence(evidence)
    elif not isinstance(evidence, Evidence):
        history = evidence if isinstance(evidence, History) else literal_history([*evidence])
        evidence = from_history(history, initial=None)

    if checker == "linearizable" and isinstance(model := parameters.get("model"), type):
        parameters["model"] = model()
    arguments = cast("dict[str, Value]", parameters)
    # The catalog creates checkers by name. `register` returns a name for a class or an instance,
    # valid within this block. Child processes need not know it, hence `to_children=False`.
    with passing(to_children=False) as register:
        name = catalog.resolve_checker(register(checker))
        if INITIAL in arguments and catalog.is_builtin("checker", name):
            evidence = with_facts({INITIAL: arguments.pop(INITIAL)}, evidence)
        instance = catalog.checker(name, arguments)

    crashes: list[BaseException] = []
    (verdict,) = judge_all([instance], evidence, crashes).values()
    if crashes and raises_crashes:
        raise crashes[0]
    return verdict


def require_options(options: CheckOptions) -> None:
    """Check that the options are valid, whatever the path.

    Raises: UsageError for an unknown checker or model, ContractError for a checker that breaks its
    contract.
    """
    from splitbrain.formats.checking.field_meanings import FIELD_MEANINGS, IGNORED  # noqa: PLC0415

    for name, meaning in options.fields.items():
        if meaning not in (*FIELD_MEANINGS, IGNORED):
            choices = f"{', '.join(FIELD_MEANINGS)} or {IGNORED}"
            raise UsageError(f"--field {name}={meaning}: the meaning of a field is {choices}")

    if options.model is not None:
        require_model(options.model, options.checkers)
        if Facts(options.facts).has_initial and has_own_state(options.model):
            message = f"--initial is for registers: the model {options.model} has its own `initial`"
            raise UsageError(message)

    if options.consistency is not None and not options.checkers:
        from splitbrain.checkers.transactions.levels import LEVELS, REGISTER_LEVELS  # noqa: PLC0415 - slow to import

        levels = {*LEVELS, *REGISTER_LEVELS}
        if options.consistency not in levels:
            listed = did_you_mean(options.consistency, sorted(levels))
            raise UsageError(f"there is no consistency level {options.consistency!r}; {listed}")

    for name in options.checkers:
        # Building a checker validates it. Skip a checker that has required arguments, since these
        # may come from the stored run, which has not been read yet.
        if not catalog.checker_constructor(name).required:
            build_checker(name, {}, options)


def show_path(path: Path, limits: Limits = USUAL) -> RunResult:
    """Return a stored run with its verdicts; a run that was never judged is unknown."""
    with readable(path), within(_scale_limits(limits, path), path):
        stored = load_run(path)
    if stored.result is None:
        why = f"the run was not judged: do it now with `splitbrain check {shlex.quote(str(path))}`"
        return _build_unjudged_result(stored, why, {})
    with named(path / RESULT):
        stored_result = result_from_value(stored.result)

    also_missing: tuple[MissingEvidence, ...] = ()
    if not _is_journal_complete(stored):
        also_missing = (MissingEvidence("the end of the journal is missing", None),)
    case = dataclasses.replace(
        _build_case(stored, stored_result),
        verdicts=stored_result.verdicts,
        # A status that does not follow from the verdicts shows that the run was unfinished.
        has_ended=stored_result.status is overall(stored_result.verdicts),
        also_missing=also_missing,
    )
    return dataclasses.replace(
        judge_run(case),
        goals=stored_result.goals,
        trace_hash=stored_result.trace_hash,
        repetitions=stored_result.repetitions,
    )


def watch_path(path: Path) -> RunResult:
    """Return the state of a run that is still in progress, with violations proved so far.

    Only linearizability is checked: later operations cannot remove its violations.
    Raises: UsageError naming the file that cannot be used.
    """
    with readable(path), within(USUAL, path):
        stored = load_run(path)
    verdicts: dict[str, Verdict] = {}
    recipes = dict(_read_recipes(path)) if stored.evidence.history else {}
    if STREAMED in recipes:  # the name of the linearizability checker
        checker = build_checker(STREAMED, recipes[STREAMED], CheckOptions(limits=USUAL))
        all_verdicts = judge_all([checker], stored.evidence)
        verdicts = {name: verdict for name, verdict in all_verdicts.items() if verdict.anomalies}
    return _build_unjudged_result(stored, "the run is still in progress", verdicts)


def export_history(
    source: Path,
    target: Path,
    *,
    key: str | None = None,
    failed_cas: str | None = None,
    limits: Limits = USUAL,
) -> tuple[int, tuple[str, ...]]:
    """Write the history of a stored run or a foreign file to another file.

    key: write only the operations on this key, without their key.
    Returns: the number of operations, and a line for each thing that the format cannot express, or
    that other tools interpret differently.
    Raises: UsageError if the source cannot be read or the target has an unknown format, StoreError
    if it cannot be written.
    """
    from splitbrain.formats.checking.final_reads import with_final_facts  # noqa: PLC0415
    from splitbrain.formats.export import history_of_key, require_writable, write_history  # noqa: PLC0415
    from splitbrain.formats.read import read_history  # noqa: PLC0415
    from splitbrain.formats.recognize import history_in  # noqa: PLC0415

    require_writable(target)
    with readable(source), within(limits, source):
        if is_run(source):
            evidence = load_run(source).evidence
        else:
            file = history_in(source) if source.is_dir() else source
            imported = with_final_facts(file, read_history(file, failed_cas=failed_cas))
            evidence = from_history(imported.history, **imported.facts)

    history = evidence.history
    assert history is not None
    if key is not None:
        history = history_of_key(history, key)
    return len(history), write_history(history, target, evidence.facts)


def _scale_limits(limits: Limits, path: Path) -> Limits:
    """Return the limits for reading a run, adapted to the run's size on disk."""
    try:
        return limits.for_run(disk_bytes(path))
    except OSError:  # the caller reads the run next, and reports the problem then
        return limits


def _check_run(path: Path, options: CheckOptions) -> RunResult:
    """Judge a stored run again, and warn if the verdict differs from the stored one.

    Most verdicts are computed anew. Two sorts are fixed beforehand: a checker that is not built in
    is not run and stays unknown, and one that cannot judge an older run keeps its stored verdict.
    The result is stored only if the run has none yet, and no option replaces checkers or facts.
    """
    with within(options.limits, path):
        stored = load_run(path)
        stored = dataclasses.replace(stored, evidence=with_facts(options.facts, stored.evidence))
        stored_result = result_if_readable(stored.result)
        recipes = _choose_recipes(path, stored.evidence, stored_result)
        checkers, untrusted_verdicts = build_checkers(recipes, options, path)

    facts = adjust_facts(stored.evidence.facts, options, checkers)
    earlier_verdicts = _get_reusable_verdicts(stored_result, options)
    legacy_verdicts = _select_legacy_verdicts(stored, earlier_verdicts)
    case = dataclasses.replace(
        _build_case(stored, stored_result),
        evidence=dataclasses.replace(stored.evidence, facts=facts),
        verdicts={**untrusted_verdicts, **legacy_verdicts},
        runs_only_some_checkers=bool(options.checkers),
        earlier_verdicts=earlier_verdicts,
        notes=(*stored.warnings, *_note_unfinished_run(stored)),
    )

    result = judge_run(case, checkers)
    if stored_result is not None:
        result = _compare_with_stored(result, stored_result, options)

    was_never_judged = stored.result is None
    if was_never_judged and not options.checkers and not options.facts:
        result = _store_result(RunDirectory(path), result)
    if not options.minimize:
        return result
    from splitbrain.formats.checking.minimize import with_minimal_histories  # noqa: PLC0415 - slow to import

    return with_minimal_histories(result, checkers)


def _choose_recipes(path: Path, evidence: Evidence, result: StoredResult | None) -> Recipes:
    """Return the recipes of the checkers that judge a stored run.

    An old run, which records no expected evidence, gets a default checker if checkers.json is
    missing. In a newer run that file is lost evidence, and no checker is assumed.
    """
    is_old_run = evidence.expected is None
    version = "" if result is None else result.version
    return _read_recipes(path, version) if is_old_run or _read_checker_names(path) else []


def _get_reusable_verdicts(
    stored_result: StoredResult | None, options: CheckOptions
) -> Mapping[str, Verdict]:
    """Return the stored verdicts, or none if an option changes what is checked."""
    default_options = CheckOptions(limits=options.limits, minimize=options.minimize)
    if stored_result is None or options != default_options:
        return {}
    return stored_result.verdicts


def _compare_with_stored(
    result: RunResult, stored_result: StoredResult, options: CheckOptions
) -> RunResult:
    """Return a new result with the stored goals, and with warnings about how the two differ."""
    warnings = list(_describe_change(stored_result, result))
    if options.checkers:
        warnings += _warn_of_omitted_checkers(stored_result.verdicts, result.verdicts)
    warnings += result.warnings
    return dataclasses.replace(result, goals=stored_result.goals, warnings=tuple(warnings))


def _select_legacy_verdicts(
    stored: StoredRun, stored_verdicts: Mapping[str, Verdict]
) -> Mapping[str, Verdict]:
    """Return the stored verdicts that are kept instead of being computed again.

    They belong to checkers whose current rules cannot judge a run of an older release.
    """
    if stored.plan is None:
        return {}
    return {
        name: verdict
        for name, verdict in stored_verdicts.items()
        if legacy.keeps_stored_verdict(stored.switches, stored.evidence, name)
    }


def _describe_change(stored_result: StoredResult, result: RunResult) -> Iterator[str]:
    """Yield a warning if the verdict differs from the stored one, with the checkers that differ."""
    if result.status is stored_result.status:
        return
    text = f"the stored verdict is {stored_result.status}, not {result.status}"
    changes = [
        f"{name} was {verdict.status}"
        for name, verdict in stored_result.verdicts.items()
        if name in result.verdicts and result.verdicts[name].status is not verdict.status
    ]
    yield f"{text}: {', '.join(changes)}" if changes else text


def _warn_of_omitted_checkers(
    earlier: Mapping[str, Verdict], verdicts: Mapping[str, Verdict]
) -> Iterator[str]:
    """Yield a warning if `--checker` has replaced checkers that had judged the run."""
    names = [
        name if verdict.valid else f"{name} ({verdict.status})"
        for name, verdict in earlier.items()
        # `judges` is False for a verdict that only holds statistics.
        if name not in verdicts and verdict.judges
    ]
    if names:
        yield f"this verdict leaves out the run's own checkers: {', '.join(names)}"


def _store_result(run: RunDirectory, result: RunResult) -> RunResult:
    """Store the verdicts of a run that was never judged; return them even if that fails."""
    try:
        run.write_json(RESULT, result_to_value(result))
    except StoreError as error:
        return dataclasses.replace(
            result, notes=(*result.notes, f"the result was not stored: {error}")
        )
    return result


def _build_case(stored: StoredRun, stored_result: StoredResult | None) -> Case:
    """Describe a stored run for `judge_run`.

    How the run ended is taken from its stored result if it has one, and else from its journal.
    """
    phases = stored.evidence.phases
    phase_names = _list_phases(stored)
    is_done = _is_journal_complete(stored)
    # The phase "done" has a reason only if the run failed or was interrupted.
    reason = None
    if phases and is_done:
        _, last_phase = phases[-1]
        reason = last_phase.reason

    case = Case(
        label=stored.path.name if stored.plan is None else _make_label(stored.plan),
        path=stored.path,
        evidence=stored.evidence,
        plan=stored.plan,
        schedule=stored.schedule,
        notes=stored.warnings,
        failure=None if reason == INTERRUPTED else reason,
        interrupted=reason == INTERRUPTED,
        has_ended=is_done and "final" in phase_names and reason is None,
        lost_checkers=find_missing_checkers(
            stored.evidence.expected, _read_checker_names(stored.path)
        ),
    )
    if stored_result is None:
        return case
    return dataclasses.replace(
        case,
        label=stored_result.label or case.label,
        failure=stored_result.failure,
        refused=stored_result.refused,
        interrupted=stored_result.interrupted,
    )


def _build_unjudged_result(
    stored: StoredRun, why: str, verdicts: Mapping[str, Verdict]
) -> RunResult:
    """Return a provisional result for a run that has not been judged.

    No evidence is reported as missing, because the run may still write it.
    """
    case = dataclasses.replace(
        _build_case(stored, None),
        evidence=dataclasses.replace(stored.evidence, expected=None),
        verdicts={"run": Rule.NOT_CHECKED.apply(valid(), why), **verdicts},
        runs_only_some_checkers=True,
    )
    return dataclasses.replace(judge_run(case), evidence=stored.evidence)


def _note_unfinished_run(stored: StoredRun) -> Iterator[str]:
    """Yield the last phase of a run that has not ended: its controller was killed or still runs."""
    phases = _list_phases(stored)
    if phases and phases[-1] != "done":
        yield f"the run did not end: its last recorded phase is {phases[-1]}"


def _is_journal_complete(stored: StoredRun) -> bool:
    """Return whether the journal ends with the phase "done", as even that of a failed run does."""
    return _list_phases(stored)[-1:] == ["done"]


def _list_phases(stored: StoredRun) -> Sequence[str]:
    return [phase.name for _, phase in stored.evidence.phases or ()]


def _read_checker_names(path: Path) -> frozenset[str]:
    if not (path / CHECKERS).exists():
        return frozenset()
    return frozenset(name.removeprefix(USERS_PREFIX) for name, _ in _read_recipes(path))


def _read_recipes(path: Path, version: str = "") -> Recipes:
    """Return the names and parameters of the checkers that a stored run lists.

    version: that of the release that stored the run, if it is known.
    """
    file = path / CHECKERS
    if not file.exists():
        return [("linearizable", {})]
    value = read_json_file(file)
    malformed = f"{file} is not a list of checkers with their parameters"
    if not isinstance(value, list):
        raise UsageError(malformed)

    recipes: list[tuple[str, Mapping[str, Value]]] = []
    for entry in value:
        parameters = entry.get("parameters") if isinstance(entry, dict) else None
        if not isinstance(entry, dict) or not isinstance(parameters, dict):
            raise UsageError(malformed)
        name = str(entry.get("name"))
        is_users = entry.get("is_users") or is_added_after("checker", name, version)
        recipes.append((USERS_PREFIX + name if is_users else name, parameters))
    return recipes


def _make_label(plan: Plan) -> str:
    """Return the names of system and workload, with "module:Class" shortened to "Class"."""
    return f"{plan.system.rpartition(':')[2]} {plan.workload.rpartition(':')[2]}"
