"""Checks stored runs again, and histories that other programs recorded.

A run names its checkers; only built-in ones are created again, so that checking another user's run
imports none of their code.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from splitbrain import catalog
from splitbrain.checking.chosen_model import has_own_state, require_model
from splitbrain.checking.failed_plugins import with_failed_plugins
from splitbrain.checking.final_reads import with_final_facts
from splitbrain.checking.history_file import check_file
from splitbrain.checking.judge import STREAMED, judge_all, overall, result_to_value
from splitbrain.checking.lost_evidence import (
    missing_checkers,
    stored_verdicts,
    with_earlier_findings,
    with_missing_evidence,
)
from splitbrain.checking.meanings import IGNORED, MEANINGS
from splitbrain.checking.options import (
    INITIAL,
    CheckOptions,
    Recipes,
    build_checker,
    checkers_for,
    facts_for,
    with_facts,
)
from splitbrain.core.errors import StoreError, UsageError
from splitbrain.core.evidence import Evidence, MissingEvidence, from_history, missing_evidence
from splitbrain.core.history import History
from splitbrain.core.journal import INTERRUPTED
from splitbrain.core.names import did_you_mean
from splitbrain.core.resource_limits import USUAL, Limits, within
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status, Verdict, judged_from_value, unknown
from splitbrain.findings.explained import known_findings
from splitbrain.formats.imported import Imported
from splitbrain.formats.read import read_history
from splitbrain.formats.recognize import history_in
from splitbrain.store.expected_files import disk_bytes
from splitbrain.store.reading import named, read_json_file, readable
from splitbrain.store.run_directory import RunDirectory, StoredRun, is_run, load_run

CHECKERS = "checkers.json"


def check_path(path: Path, options: CheckOptions, imported: Imported | None = None) -> RunResult:
    """Check a stored run or a foreign history. imported: the history, if it was already read.

    Raises: UsageError if it cannot be read, including MalformedHistoryError with file and line.
    """
    with readable(path):
        if is_run(path):
            limits = _for_run(options.limits, path)
            return _check_run(path, dataclasses.replace(options, limits=limits))
        return check_file(history_in(path) if path.is_dir() else path, options, imported)


def judge(evidence: Evidence | History, checker: str, **parameters: Value) -> Verdict:
    """Check a history, or other evidence, with one checker: a name, or file.py:Name.

    parameters: of the checker, and `initial`, the value of every key before the first operation.
    For a bare history it defaults to null. A history in which nothing was observed is unknown.
    Raises: UsageError for an unknown checker or parameter.
    """
    if isinstance(evidence, History):
        evidence = from_history(evidence, initial=None)
    if INITIAL in parameters and catalog.is_builtin("checker", checker):
        evidence = with_facts({INITIAL: parameters.pop(INITIAL)}, evidence)
    built = catalog.checker(checker, parameters)
    (verdict,) = judge_all([built], evidence).values()
    return verdict


def require_options(options: CheckOptions) -> None:
    """Check that the options are valid, whatever the path.

    Raises: UsageError for an unknown checker or model, ContractError for a checker that breaks its
    contract.
    """
    for name, meaning in options.fields.items():
        if meaning not in (*MEANINGS, IGNORED):
            known = f"{', '.join(MEANINGS)} or {IGNORED}"
            raise UsageError(f"--field {name}={meaning}: the meaning of a field is {known}")
    if options.model is not None:
        require_model(options.model, options.checkers)
        if INITIAL in options.facts and has_own_state(options.model):
            message = f"--initial is for registers: the model {options.model} has its own `initial`"
            raise UsageError(message)
    if options.consistency is not None and not options.checkers:
        from splitbrain.checkers.transactions.levels import LEVELS, REGISTERS  # noqa: PLC0415 - slow to import

        levels = {*LEVELS, *REGISTERS}
        if options.consistency not in levels:
            listed = did_you_mean(options.consistency, sorted(levels))
            raise UsageError(f"there is no consistency level {options.consistency!r}; {listed}")
    for name in options.checkers:
        build_checker(name, {}, options)


def show_path(path: Path, limits: Limits = USUAL) -> RunResult:
    """Return a stored run with its verdicts; a run that was never judged is unknown."""
    with readable(path), within(_for_run(limits, path), path):
        stored = load_run(path)
    result = stored.result
    if result is None:
        why = f"the run was not judged: do it now with `splitbrain check {path}`"
        return _result(stored, {"run": unknown(why)})
    with named(path / "result.json"):
        status, verdicts = judged_from_value(result)
    assert isinstance(result, dict)
    evidence = stored.evidence
    missing = missing_evidence(evidence)
    if _phases(stored)[-1:] != ["done"]:
        missing = (*missing, MissingEvidence("the end of the journal is missing", None))
    lost = missing_checkers(evidence.expected, _named(path))
    verdicts = stored_verdicts(verdicts, evidence.expected, missing, lost)
    if status is Status.VALID and (missing or lost):
        status = Status.UNKNOWN
    failure, trace_hash = result.get("failure"), result.get("trace_hash")
    repetitions = result.get("repetitions")
    return dataclasses.replace(
        _result(stored, verdicts),
        status=status,
        trace_hash=trace_hash if isinstance(trace_hash, str) else None,
        repetitions=tuple(map(str, repetitions)) if isinstance(repetitions, list) else (),
        failure=failure if isinstance(failure, str) else None,
        refused=result.get("refused") is True,
        interrupted=result.get("interrupted") is True,
    )


def watch_path(path: Path) -> RunResult:
    """Return the state of a run that is still in progress, with violations proved so far.

    Only linearizability is checked: later operations cannot remove its violations.
    Raises: UsageError naming the file that cannot be used.
    """
    with readable(path), within(USUAL, path):
        stored = load_run(path)
    verdicts: dict[str, Verdict] = {"run": unknown("the run is still in progress")}
    recipes = dict(_recipes(path)) if stored.evidence.history else {}
    if STREAMED in recipes:
        checker = build_checker(STREAMED, recipes[STREAMED], CheckOptions(limits=USUAL))
        found = judge_all([checker], stored.evidence)
        verdicts |= {name: verdict for name, verdict in found.items() if verdict.anomalies}
    return _result(stored, verdicts)


def export_history(
    source: Path,
    target: Path,
    *,
    key: str | None = None,
    failed_cas: str | None = None,
    limits: Limits = USUAL,
) -> tuple[int, tuple[str, ...]]:
    """Write the history of a stored run or a foreign file to another file.

    key: write only the operations on this key, without their key. Return the number of operations,
    and a line for each thing that the format cannot express, or that other tools interpret
    differently.
    Raises: UsageError if the source cannot be read or the target has an unknown format, StoreError
    if it cannot be written.
    """
    from splitbrain.formats.export import history_of_key, require_writable, write_history  # noqa: PLC0415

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


def _for_run(limits: Limits, path: Path) -> Limits:
    try:
        return limits.for_run(disk_bytes(path))
    except OSError:  # reading the run says what is wrong with it
        return limits


def _check_run(path: Path, options: CheckOptions) -> RunResult:
    with within(options.limits, path):
        stored = load_run(path)
        expected = stored.evidence.expected
        stored = dataclasses.replace(stored, evidence=with_facts(options.facts, stored.evidence))
        has_recipes = expected is None or bool(_named(path))
        checkers, refused = checkers_for(_recipes(path) if has_recipes else [], options, path)
    facts = facts_for(stored.evidence.facts, options, checkers)
    evidence = dataclasses.replace(stored.evidence, facts=facts)
    verdicts: Mapping[str, Verdict] = {**judge_all(checkers, evidence), **refused}
    if not options.checkers:
        verdicts = _with_lost_evidence(verdicts, stored, options)
        shown = stored.result.get("failure") if isinstance(stored.result, dict) else None
        verdicts = with_failed_plugins(verdicts, evidence, shown)
    result = _result(stored, verdicts)
    result = dataclasses.replace(result, evidence=dataclasses.replace(result.evidence, facts=facts))
    before = stored.result if isinstance(stored.result, dict) else _end_in_journal(stored)
    failure = before.get("failure")
    result = dataclasses.replace(
        result,
        status=overall(verdicts, sound=_ended(stored)),
        failure=failure if isinstance(failure, str) else None,
        refused=before.get("refused") is True,
        interrupted=before.get("interrupted") is True,
        notes=(*result.notes, *_unfinished(stored)),
        warnings=(*(_left_out(before, verdicts) if options.checkers else ()), *result.warnings),
    )
    if not options.checkers and not options.facts and stored.result is None:
        result = _keep(RunDirectory(path), result)
    if not options.minimize:
        return result
    from splitbrain.checking.minimize import with_minimal_histories  # noqa: PLC0415 - slow to import

    return with_minimal_histories(result, checkers)


def _left_out(stored_result: Mapping[str, Value], verdicts: Mapping[str, Verdict]) -> Iterator[str]:
    """Yield a warning if `--checker` has replaced checkers that had judged the run."""
    earlier = stored_result.get("verdicts")
    left_out = {
        name: verdict.get("status")
        for name, verdict in (earlier.items() if isinstance(earlier, dict) else ())
        if name not in verdicts and isinstance(verdict, dict) and verdict.get("judges", True)
    }
    if left_out:
        names = [name if said == "valid" else f"{name} ({said})" for name, said in left_out.items()]
        yield f"this verdict leaves out the run's own checkers: {', '.join(names)}"


def _with_lost_evidence(
    verdicts: Mapping[str, Verdict], stored: StoredRun, options: CheckOptions
) -> Mapping[str, Verdict]:
    """Compare a run's evidence with what it had to leave, and add what is missing to its verdicts.

    Anomalies found while the evidence was complete remain, unless the options differ.
    """
    missing = missing_evidence(stored.evidence)
    lost = missing_checkers(stored.evidence.expected, _named(stored.path))
    if not missing and not lost:
        return verdicts
    verdicts = {**verdicts, **{name: unknown(item.text) for name, item in lost.items()}}
    is_same = options == CheckOptions(limits=options.limits, minimize=options.minimize)
    if is_same and stored.result is not None:
        with named(stored.path / "result.json"):
            verdicts = with_earlier_findings(verdicts, judged_from_value(stored.result)[1])
    return with_missing_evidence(verdicts, missing)


def _keep(run: RunDirectory, result: RunResult) -> RunResult:
    """Store the verdicts of a run that was never judged; return them even if that fails."""
    try:
        run.write_json("result.json", result_to_value(result))
    except StoreError as error:
        return dataclasses.replace(
            result, notes=(*result.notes, f"the result was not stored: {error}")
        )
    return result


def _ended(stored: StoredRun) -> bool:
    """Return whether a run completed, instead of being interrupted or killed."""
    result = stored.result if isinstance(stored.result, dict) else {}
    is_sound = result.get("failure") is None and result.get("interrupted") is not True
    phases = _phases(stored)
    is_over = "final" in phases and phases[-1] == "done" and not _end_in_journal(stored)
    return is_sound and is_over


def _end_in_journal(stored: StoredRun) -> Mapping[str, Value]:
    """Return the journal's record of a failure or interruption, with the keys of result.json."""
    phases = stored.evidence.phases
    reason = phases[-1][1].reason if phases and phases[-1][1].name == "done" else None
    if reason is None:
        return {}
    return {"interrupted": True} if reason == INTERRUPTED else {"failure": reason}


def _unfinished(stored: StoredRun) -> Iterator[str]:
    """Yield the last phase of a run that has not ended: its controller was killed or still runs."""
    phases = _phases(stored)
    if phases and phases[-1] != "done":
        yield f"the run did not end: its last recorded phase is {phases[-1]}"


def _phases(stored: StoredRun) -> Sequence[str]:
    return [phase.name for _, phase in stored.evidence.phases or ()]


def _named(path: Path) -> frozenset[str]:
    return (
        frozenset(name for name, _ in _recipes(path)) if (path / CHECKERS).exists() else frozenset()
    )


def _recipes(path: Path) -> Recipes:
    file = path / CHECKERS
    if not file.exists():
        return [("linearizable", {})]
    value = read_json_file(file)
    recipes: list[tuple[str, Mapping[str, Value]]] = []
    for item in value if isinstance(value, list) else [None]:
        parameters = item.get("parameters") if isinstance(item, dict) else None
        if not isinstance(item, dict) or not isinstance(parameters, dict):
            raise UsageError(f"{file} is not a list of checkers with their parameters")
        recipes.append((str(item.get("name")), parameters))
    return recipes


def _label(plan: Plan) -> str:
    """Return the names of system and workload; for a reference, the part after the colon."""
    return f"{plan.system.rpartition(':')[2]} {plan.workload.rpartition(':')[2]}"


def _result(stored: StoredRun, verdicts: Mapping[str, Verdict]) -> RunResult:
    from splitbrain.checking.warnings import warnings_of  # noqa: PLC0415 - slow to import

    plan = stored.plan
    return RunResult(
        label=stored.path.name if plan is None else _label(plan),
        path=stored.path,
        status=overall(verdicts),
        verdicts=verdicts,
        evidence=stored.evidence,
        plan=plan,
        schedule=stored.schedule,
        notes=stored.warnings,
        warnings=warnings_of(stored.evidence, verdicts.values()),
        goals=_goals(stored.result),
        known_findings=known_findings(plan, verdicts, stored.evidence),
    )


def _goals(result: Value) -> Mapping[str, bool]:
    goals = result.get("goals") if isinstance(result, dict) else None
    return {name: found is True for name, found in goals.items()} if isinstance(goals, dict) else {}
