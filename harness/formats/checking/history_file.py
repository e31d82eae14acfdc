"""Judges a history that another program recorded, so that no verdict rests on a guess.

A *reading* is one interpretation of what the file leaves unsaid, such as the initial value of its
keys, together with the checkers that then apply. A *misfit* is a group of operations whose names or
types the guessed checker does not understand.

These principles apply, each with the module that supports it:

1. Something is guessed only if the options, the file and the folder of its Jepsen test all leave
   it open (`reading.py`). Nothing is guessed about a file that splitbrain wrote.
2. A checker judges only operations with the names and types that it declares (`misfit.py`).
3. A history is invalid only if its other plausible readings are invalid too (`other_readings.py`).
4. A history is valid only if it stays valid under *stricter* readings. These use parts of the
   answers that are dropped by default, such as the error "key does not exist" or the value that
   a delete returned (`dropped_answers.py`, `delete_answers.py`).
5. A history in which nothing was observed or changed is unknown. The report also says which
   anomalies the checkers did not look for.

For example, a read that overlaps the first write returns 0, which nobody wrote. The first reading
assumes that keys begin as null, and is invalid. `_reconsider` then tries the reading in which they
begin as 0. If that has no anomaly, the verdict is unknown, and asks for `--initial 0` or `--initial
null`. If several reads returned that 0, the second reading is *evident*, and its verdict counts.

An `OtherReading` is only the proposal of such options, from which `interpret_file` makes a
`Reading`. `file.test` is what is known about the Jepsen test that wrote the file.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from splitbrain.checkers.shared.compose import unwrap_limited
from splitbrain.checkers.shared.numbering import mask_equal
from splitbrain.checkers.shared.phrases import listed
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Evidence, from_history
from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.rules import Rule
from splitbrain.core.run import RunResult
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Checker, Status, Verdict, found_anomalies, unknown
from splitbrain.engine.verdicts.case import Case
from splitbrain.engine.verdicts.judge import judge_all, judge_run, overall
from splitbrain.engine.verdicts.nothing_changed import why_nothing_changed
from splitbrain.engine.verdicts.options import INITIAL, CheckOptions, adjust_facts, with_facts
from splitbrain.formats.checking.checker_building import build_checkers
from splitbrain.formats.checking.jepsen_store import compare_with_results, read_test_description
from splitbrain.formats.checking.misfit import (
    extract_unaffected_part,
    find_misfit_results,
    qualify_thin_air_reads,
    with_unknown_outcomes,
)
from splitbrain.formats.checking.other_readings import (
    OtherReading,
    other_readings,
    readings_of_deletes,
    stricter_readings,
)
from splitbrain.formats.checking.reading import HistoryFile, Reading, interpret_file
from splitbrain.formats.checking.weaker_levels import OPERATION_LIMIT, list_weaker_checks
from splitbrain.formats.imported import Imported
from splitbrain.formats.operation_names import FINAL_READ_FIELD
from splitbrain.formats.read import read_history, read_logs_of_clients
from splitbrain.formats.source import STANDARD_INPUT
from splitbrain.util.resource_limits import within

_WITHOUT_REAL_TIME = {
    "strict-serializable": "strong-session-serializable",
    "strong-snapshot-isolation": "strong-session-snapshot-isolation",
}
"""Levels that require real-time order, with the equivalent level without it."""

_PER_KEY_CHECKERS = ("linearizable", "set", "counter")
"""Checkers whose anomalies each concern one key."""

_PERHAPS_PART = (
    "this file was checked alone: if each file is the log of one client of the same test, add "
    "--merge"
)


@dataclass(frozen=True, slots=True)
class _JudgedReading:
    """A reading with its verdicts."""

    reading: Reading
    checkers: Sequence[Checker]
    evidence: Evidence
    verdicts: Mapping[str, Verdict]

    @property
    def status(self) -> Status:
        return overall(self.verdicts)

    @property
    def anomalies(self) -> Sequence[Anomaly]:
        return [anomaly for _, anomaly in found_anomalies(self.verdicts)]

    @property
    def anomaly_names(self) -> str:
        """The distinct names of the anomalies, joined for a message."""
        return listed(list(dict.fromkeys(anomaly.name for anomaly in self.anomalies)))


def check_file(path: Path, options: CheckOptions, imported: Imported | None) -> RunResult:
    """Check the history in a file. imported: the history, if it was already read.

    Raises: UsageError if it cannot be read, or the options do not apply to it.
    """
    with within(options.limits, path):
        imported = imported or _read(path, options)
        if not Facts(imported.facts).has_real_time and options.consistency in _WITHOUT_REAL_TIME:
            instead = _WITHOUT_REAL_TIME[options.consistency]
            message = f"{path} does not record when operations ran: use --consistency {instead}"
            raise UsageError(message)
        file = HistoryFile(path=path, imported=imported, test=read_test_description(path))
        reading = interpret_file(file, options)

    # Judge the likeliest reading. Then challenge an invalid verdict with other readings (principle
    # 3), and a valid one with stricter readings (principle 4).
    judged = _judge_reading(file, reading, options)
    if judged.status is Status.INVALID or reading.misfit is not None:
        judged = _reconsider(file, judged, options)
    if judged.status is Status.VALID:
        judged = _try_stricter_readings(file, judged, options)
    if judged.status is Status.VALID:
        judged = _try_readings_of_deletes(file, judged, options)

    case = Case(
        label=f"{_name_files(path, options)} ({imported.format})",
        path=path,
        verdicts=judged.verdicts,
        evidence=judged.evidence,
        notes=(*judged.reading.notes, *_list_caveats(file, judged, options)),
    )
    result = judge_run(case)
    if not options.minimize:
        return result
    from splitbrain.formats.checking.minimize import with_minimal_histories  # noqa: PLC0415 - slow to import

    return with_minimal_histories(result, judged.checkers)


def _read(path: Path, options: CheckOptions) -> Imported:
    if not options.more_files:
        return read_history(path, failed_cas=options.failed_cas, for_own_code=options.has_user_code)
    imported = read_logs_of_clients(
        (path, *options.more_files),
        failed_cas=options.failed_cas,
        for_own_code=options.has_user_code,
    )
    assert imported is not None
    return imported


def _name_files(path: Path, options: CheckOptions) -> str:
    more = len(options.more_files)
    name = "standard input" if path == STANDARD_INPUT else path.name
    return f"{name} and {more} more" if more else name


def _judge_reading(file: HistoryFile, reading: Reading, options: CheckOptions) -> _JudgedReading:
    """Run the checkers of a reading on the operations that they understand."""
    # A checker that the file names is not run unless it is trusted, as built-in ones are. It gets
    # an unknown verdict in `untrusted_verdicts` instead.
    checkers, untrusted_verdicts = build_checkers(reading.recipes, options, file.path)
    facts = adjust_facts(reading.facts, options, checkers)
    evidence = with_facts(options.facts, from_history(reading.history, **facts))
    if reading.misfit is not None:
        verdict = _judge_despite_misfit(reading, options, checkers, evidence, Facts(facts).initial)
        return _JudgedReading(reading, checkers, evidence, {reading.checker: verdict})

    history = reading.history
    reasons = list(_find_doubts_about_file(file, history, options))

    # `reading.misfit` covers only a guessed checker, so look here for results whose type does not
    # fit a checker that the user chose. These operations get an unknown outcome, so that they are
    # not taken for anomalies.
    is_chosen_by_user = (
        bool(options.checkers or options.model) and not file.is_written_by_splitbrain
    )
    if is_chosen_by_user:
        for checker in checkers:
            misfit = find_misfit_results(unwrap_limited(checker), reading.history)
            if misfit is not None:
                history = with_unknown_outcomes(history, misfit.rows)
                reasons.append((Rule.UNFIT_OPERATIONS, f"not checked: {misfit.why}"))

    verdicts = judge_all(checkers, evidence.with_history(history))
    # Each of these rules turns a valid verdict into an unknown one, and leaves anomalies in place.
    # Applying a rule prepends its reason, so go backwards to keep the reasons in order.
    for rule, why in reversed(reasons):
        verdicts = _apply_to_all(rule, verdicts, why)
    return _JudgedReading(reading, checkers, evidence, {**verdicts, **untrusted_verdicts})


def _find_doubts_about_file(
    file: HistoryFile, history: History, options: CheckOptions
) -> Iterator[tuple[Rule, str]]:
    """Yield the rule and the text of each doubt that holds whatever the checkers find."""
    for why in file.imported.doubts:
        yield Rule.DOUBTFUL_FILE, why

    if not options.has_user_code and not file.is_written_by_splitbrain:
        untested = why_nothing_changed(
            history, has_final_reads=FINAL_READ_FIELD in file.imported.ignored
        )
        if untested is not None:
            yield Rule.NOTHING_CHANGED, untested


def _judge_despite_misfit(
    reading: Reading,
    options: CheckOptions,
    checkers: Sequence[Checker],
    evidence: Evidence,
    initial: Value,
) -> Verdict:
    """Judge a history with operations that the guessed checker does not understand.

    The verdict is unknown, unless an anomaly holds whatever those operations did.
    """
    assert reading.misfit is not None
    name = reading.checker
    certain_part = None
    has_default_settings = not reading.parameters and not options.parameters
    if name in _PER_KEY_CHECKERS and has_default_settings:
        certain_part = extract_unaffected_part(
            unwrap_limited(checkers[0]), reading.history, initial
        )

    if certain_part is not None:
        verdict = judge_all(checkers, evidence.with_history(certain_part))[name]
        if verdict.anomalies:
            verdict = qualify_thin_air_reads(verdict, unwrap_limited(checkers[0]), reading.history)
            return Rule.UNFIT_OPERATIONS.apply(verdict, f"not checked: {reading.misfit.why}")

    advice = f"to judge those that fit, add --checker {name}; or choose --checker or --model"
    why = f"not all operations are those of {name}: {reading.misfit.why}"
    return Rule.UNFIT_OPERATIONS.apply(unknown(advice), why)


def _apply_to_all(rule: Rule, verdicts: Mapping[str, Verdict], text: str) -> Mapping[str, Verdict]:
    return {name: rule.apply(verdict, text) for name, verdict in verdicts.items()}


def _reconsider(file: HistoryFile, judged: _JudgedReading, options: CheckOptions) -> _JudgedReading:
    """Test whether an invalid verdict, or a misfit, is only the result of a wrong guess."""
    has_only_misfit = not judged.anomalies
    if has_only_misfit:
        return _suggest_fitting_reading(file, judged, options)

    if _is_allowed_by_elle(file, judged, options):
        why = f"{judged.anomaly_names} is found, which the test's model allows as Elle defines it"
        advice = "to count it, name the level with --consistency"
        return _withdraw_anomalies(Rule.ALLOWED_BY_ELLE, judged, f"{why}; {advice}")

    has_wrong_total = any(anomaly.name == "wrong-total" for anomaly in judged.anomalies)
    if has_wrong_total and _is_bank_only_guessed(file, judged.reading, options):
        why = "the sums of the reads differ, but no transfer shows that they are of accounts"
        advice = "if they are, add --checker bank"
        return _withdraw_anomalies(Rule.NO_TRANSFERS, judged, f"{why}: {advice}")

    return _try_other_readings(file, judged, options)


def _is_bank_only_guessed(file: HistoryFile, reading: Reading, options: CheckOptions) -> bool:
    """Return whether only a guess says that the values are balances with a constant sum."""
    is_bank = "transfer" in reading.history.functions or file.test.workload == "bank"
    is_checker_named = options.checkers or options.parameters or file.is_written_by_splitbrain
    return not is_bank and not is_checker_named


def _suggest_fitting_reading(
    file: HistoryFile, judged: _JudgedReading, options: CheckOptions
) -> _JudgedReading:
    """Add to the verdicts of a misfit the first option with which all operations fit, if any."""
    for other, reading in _build_other_readings(file, judged, options):
        if reading.misfit is None:
            advice = f"all fit if {other.condition}: add {other.option}"
            verdicts = {
                name: replace(verdict, reasons=(*verdict.reasons, advice))
                for name, verdict in judged.verdicts.items()
            }
            return replace(judged, verdicts=verdicts)
    return judged


def _try_other_readings(
    file: HistoryFile, judged: _JudgedReading, options: CheckOptions
) -> _JudgedReading:
    """Return the verdicts of an invalid file after its other plausible readings were tried.

    If the history itself shows that another reading is right, that reading's verdicts count. If
    another reading is only possible, and its verdict is valid or unknown, the anomalies are
    withdrawn, and the file is unknown.
    """
    for other, reading in _build_other_readings(file, judged, options):
        fits_worse = reading.misfit is not None and judged.reading.misfit is None
        if fits_worse:
            continue

        if other.is_evident:
            note = f"reads show that {other.condition} (else: {other.opposite_option})"
            corrected = _judge_reading(file, _add_note(reading, note), other.options)
            verdicts = _apply_to_all(Rule.EVIDENT_READING, corrected.verdicts, note)
            return replace(corrected, verdicts=verdicts)

        if not _is_invalid(file, reading, other, judged):
            why = f"{judged.anomaly_names} is found, but not if {other.condition}"
            advice = f"if that is so, add {other.option}, otherwise {other.opposite_option}"
            return _withdraw_anomalies(Rule.OTHER_READING, judged, f"{why}: {advice}")
    return judged


def _build_other_readings(
    file: HistoryFile, judged: _JudgedReading, options: CheckOptions
) -> Iterator[tuple[OtherReading, Reading]]:
    """Yield each proposal to read the file otherwise, with the reading that results from it.

    For messages, a proposal has its assumption in words (`condition`), the command-line `option`
    that confirms it, and the `opposite_option` that denies it.
    """
    others = other_readings(file, judged.reading, options, judged.anomalies)
    # `others` is a generator that does its work in `next`, so each call needs the resource limits.
    # The `yield` is outside of them, so that they do not apply to the caller.
    while True:
        with within(options.limits, file.path):
            other = next(others, None)
            if other is None:
                return
            reading = interpret_file(file, other.options)
        yield other, reading


def _keep_initial_value(options: CheckOptions, reading: Reading) -> CheckOptions:
    """Return options that keep a reading's initial value, so that it is not guessed anew."""
    return replace(options, facts={INITIAL: Facts(reading.facts).initial, **options.facts})


def _try_stricter_readings(
    file: HistoryFile, judged: _JudgedReading, options: CheckOptions
) -> _JudgedReading:
    """Return unknown instead of valid if the dropped parts of answers contradict the rest."""
    options = _keep_initial_value(options, judged.reading)
    with within(options.limits, file.path):
        others = [*stricter_readings(file, judged.reading, options)]
        readings = [interpret_file(file, other.options) for other in others]
    for other, reading in zip(others, readings, strict=True):
        if anomalies := _judge_reading(file, reading, other.options).anomalies:
            return _doubt_valid_verdicts(other, judged, f"{anomalies[0].name} is found")
    return judged


def _try_readings_of_deletes(
    file: HistoryFile, judged: _JudgedReading, options: CheckOptions
) -> _JudgedReading:
    """Check a valid history again under each plausible meaning of what its deletes returned.

    For example, a delete may return the removed value, or whether there was one. The history stays
    valid if it is valid under one such meaning, or if none is plausible. Otherwise it becomes
    unknown.
    """
    options = _keep_initial_value(options, judged.reading)
    with within(options.limits, file.path):
        others = [*readings_of_deletes(file, judged.reading, options)]
        readings = [interpret_file(file, other.options) for other in others]

    doubted = judged
    for other, reading in zip(others, readings, strict=True):
        stricter = _judge_reading(file, reading, other.options)
        if stricter.status is Status.VALID:
            return replace(
                judged, reading=_add_note(judged.reading, f"also valid if {other.condition}")
            )
        anomalies = stricter.anomalies
        what = f"{anomalies[0].name} is found" if anomalies else "the history is not decided"
        doubted = _doubt_valid_verdicts(other, judged, what)
    return doubted


def _add_note(reading: Reading, note: str) -> Reading:
    return replace(reading, notes=(*reading.notes, note))


def _doubt_valid_verdicts(other: OtherReading, judged: _JudgedReading, what: str) -> _JudgedReading:
    """Return unknown instead of valid verdicts. what: the result of the other reading."""
    advice = f"if that is so, add {other.option}, otherwise {other.opposite_option}"
    why = f"{what} if {other.condition}: {advice}"
    verdicts = _apply_to_all(Rule.STRICTER_READING, judged.verdicts, why)
    return replace(judged, verdicts=verdicts)


def _is_allowed_by_elle(file: HistoryFile, judged: _JudgedReading, options: CheckOptions) -> bool:
    """Return whether Jepsen's checker Elle allows all these anomalies under the test's models."""
    if judged.reading.checker != "rw-register" or options.consistency or not file.test.models:
        return False
    from splitbrain.formats.checking.stated_levels import ANOMALIES_ONLY_ELLE_ALLOWS  # noqa: PLC0415 - slow to import

    # These are models such as read-committed, which Adya calls PL-2.
    is_weak = all(model.startswith(("read-", "PL-2")) for model in file.test.models)
    names = {anomaly.name for anomaly in judged.anomalies}
    return is_weak and bool(names) and names <= ANOMALIES_ONLY_ELLE_ALLOWS


def _is_invalid(
    file: HistoryFile, reading: Reading, other: OtherReading, original: _JudgedReading
) -> bool:
    """Return whether another reading has anomalies too.

    As a shortcut, begin with only the key on which the `original` reading found an anomaly. That
    key is usually invalid again, which saves checking the whole history.
    """
    history = reading.history
    proof = original.anomalies[0].operations
    are_keys_independent = reading.checker in _PER_KEY_CHECKERS and len(reading.recipes) == 1
    if are_keys_independent and proof and not reading.misfit:
        is_of_key = mask_equal(history.key, proof[0].key)
        if is_of_key.any() and not is_of_key.all():
            part = replace(reading, history=history.take(is_of_key))
            if _judge_reading(file, part, other.options).status is Status.INVALID:
                return True
    return _judge_reading(file, reading, other.options).status is Status.INVALID


def _withdraw_anomalies(rule: Rule, judged: _JudgedReading, why: str) -> _JudgedReading:
    """Discard the anomalies for a reason, which makes their verdicts unknown."""
    verdicts = {
        name: rule.discard(verdict, why) if verdict.anomalies else verdict
        for name, verdict in judged.verdicts.items()
    }
    return replace(judged, verdicts=verdicts)


def _list_caveats(
    file: HistoryFile, judged: _JudgedReading, options: CheckOptions
) -> Iterator[str]:
    """Yield what else the user must know to understand the verdict."""
    if judged.status is Status.INVALID:
        yield from _describe_strongest_level(file, judged.reading, options)
        # A thin-air read returned a value that nobody wrote.
        has_single_read = judged.reading.history.is_f("read").sum() == 1
        if has_single_read and judged.anomalies[0].name == "thin-air-read" and not options.facts:
            yield "if the key held that value before the first operation, add --initial VALUE"
    elif judged.reading.misfit is None:
        # A checker may say in `unchecked` what it cannot find.
        unchecked = {
            checker.name: getattr(unwrap_limited(checker), "unchecked", "")
            for checker in judged.checkers
        }
        yield from (f"{name} does not look for {what}" for name, what in unchecked.items() if what)
    if options.may_be_one_client_log and judged.status is not Status.VALID:
        yield _PERHAPS_PART
    if disagreement := compare_with_results(file.path, judged.status):
        yield disagreement


def _describe_strongest_level(
    file: HistoryFile, reading: Reading, options: CheckOptions
) -> Iterator[str]:
    """Yield which weaker level an invalid history satisfies, unless a level was chosen."""
    is_chosen = options.checkers or options.model or options.parameters or options.final_reads
    if is_chosen or file.is_written_by_splitbrain or reading.parameters or reading.misfit:
        return

    checks = list_weaker_checks(reading.checker, options)
    strongest_valid = None
    undecided = []
    for level, option, weaker_options in checks:
        status = Status.UNKNOWN
        if len(reading.history) <= OPERATION_LIMIT:
            status = _judge_reading(
                file, interpret_file(file, weaker_options), weaker_options
            ).status
        if status is Status.VALID:
            strongest_valid = f"{level} ({option})"
            break
        if status is Status.UNKNOWN:
            undecided.append(f"{level} ({option})")

    if strongest_valid is not None:
        yield f"the strongest level that is known to hold: {strongest_valid}"
    elif checks and not undecided:
        yield f"no weaker level holds: not even {checks[-1].level}"
    if undecided:
        yield f"not decided: {listed(undecided)}"
