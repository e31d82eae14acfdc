"""Builds a reading of a history file: what its values mean, and which checkers judge it.

The checker is taken from the first of these that names one: the options, the file's header, the
folder of its Jepsen test, and a guess from the operations. A checker from the last two sources must
understand every operation. Any operations that it does not understand become the reading's
`misfit`.

For example, take a file of `add` and `read` operations, checked without options:

1. Its reads return lists, so the guess is the checker `set`.
2. The jepsen.log beside it names the workload `g-set`. That confirms the checker, and adds the
   parameter consistency=eventual.
3. At that level only the *final reads*, made after the system has settled, must be up to date. So
   these are found and marked.

Such choices become `notes` for the user. `Imported` is the file as it was parsed. The fact
`has_checked_level` marks a history that was exported from a run, with that run's consistency level.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from splitbrain import catalog
from splitbrain.checkers.shared.final_reads import FACT as FINAL_FACT
from splitbrain.checkers.shared.final_reads import MARKED, mark_final_reads
from splitbrain.checkers.shared.findings import MINIMUM_OK
from splitbrain.checkers.shared.numbering import mask_equal
from splitbrain.core.columns import Booleans
from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.value import Value
from splitbrain.engine.verdicts.options import (
    CHECKERS_WITH_CONSISTENCY,
    CheckOptions,
    Recipe,
    Recipes,
)
from splitbrain.formats.checking import final_reads
from splitbrain.formats.checking.choose_checker import guess_checker
from splitbrain.formats.checking.chosen_model import resolve_model
from splitbrain.formats.checking.delete_answers import (
    DELETE_ANSWER_MEANINGS,
    FOUND,
    with_delete_answers,
)
from splitbrain.formats.checking.dropped_answers import with_observed_errors, with_previous_values
from splitbrain.formats.checking.field_names import COMPLETED_VALUE
from splitbrain.formats.checking.initial_value import infer_initial_value, prepend_initial_writes
from splitbrain.formats.checking.jepsen_store import WORKLOADS, JepsenTest
from splitbrain.formats.checking.meanings import apply_meanings
from splitbrain.formats.checking.misfit import Misfit, find_misfit
from splitbrain.formats.imported import Imported

_EVENTUAL = {"consistency": "eventual"}


@dataclass(frozen=True, slots=True, kw_only=True)
class HistoryFile:
    """A file as it was read, with what its folder says."""

    path: Path
    imported: Imported
    test: JepsenTest

    @property
    def is_written_by_splitbrain(self) -> bool:
        """Whether splitbrain wrote the file, with a header that names its checkers."""
        return bool(self.imported.checkers)


@dataclass(frozen=True, slots=True, kw_only=True)
class Reading:
    """A history as it is to be judged."""

    history: History
    facts: Mapping[str, Value]
    recipes: Recipes
    notes: tuple[str, ...]
    """Everything that was chosen or assumed, one line each."""
    misfit: Misfit | None
    """The operations that a guessed checker does not understand, if there are any."""

    @property
    def checker(self) -> str:
        name, _ = self.recipes[0]
        return name

    @property
    def parameters(self) -> Mapping[str, Value]:
        """The parameters of `checker`."""
        _, parameters = self.recipes[0]
        return parameters


def interpret_file(file: HistoryFile, options: CheckOptions) -> Reading:
    """Return how a file is understood under these options.

    Raises: UsageError for a field that the file does not have.
    """
    imported = apply_meanings(file.imported, options)
    if Facts(options.facts).has_initial:
        imported = imported.with_initial_value(Facts(options.facts).initial, why="")
    imported = _use_whole_answers(infer_initial_value(imported, file.test.initial), options)
    # Ignore the file's own setting of how many operations must succeed for a verdict.
    facts = {name: value for name, value in imported.facts.items() if name != MINIMUM_OK}
    reading = Reading(
        history=imported.history,
        facts=facts,
        recipes=imported.checkers,
        notes=imported.assumptions,
        misfit=None,
    )

    reading = _with_checkers(reading, file.test, options)
    if all(name in final_reads.CHECKERS for name, _ in reading.recipes):
        reading = _mark_final_reads(reading, file, options)
    if options.preloaded:
        note = "each key began with the value that was read but never written: writes were added"
        reading = replace(
            reading, history=prepend_initial_writes(reading.history), notes=(*reading.notes, note)
        )
    return reading


def _with_checkers(reading: Reading, test: JepsenTest, options: CheckOptions) -> Reading:
    """Return a reading with its checkers. So far it has only those of the file's header, if any."""
    if not reading.recipes:
        # This is done even with `--checker`, since it may find parameters for that checker.
        reading = _choose_checker(reading, test, options)
    if options.checkers:
        parameters_by_checker = dict(reading.recipes)
        recipes = [(name, parameters_by_checker.get(name, {})) for name in options.checkers]
        reading = replace(reading, recipes=recipes, misfit=None)
    # `--deleted found` says that each delete returns whether its key existed.
    if options.deleted == FOUND and options.model is None:
        reading = _with_model_of_deletes(reading)
    return reading


def _use_whole_answers(imported: Imported, options: CheckOptions) -> Imported:
    """Apply the options that turn the answers of writes, deletes and errors into observations."""
    history = imported.history
    notes = [*imported.assumptions]
    initial = Facts(imported.facts).initial
    if options.written == "swapped":
        # The importer sets aside the values that writes returned, if any differs from its argument.
        answers = imported.ignored.get(COMPLETED_VALUE, history.argument)
        history = with_previous_values(history, answers, initial)
        notes.append("writes returned the value that they replaced: read as compare-and-sets")
    if options.deleted is not None and options.deleted in DELETE_ANSWER_MEANINGS:
        history = with_delete_answers(history, options.deleted)
        shown_as = "" if options.deleted == FOUND else ", and the others as compare-and-sets"
        how = f"those that found nothing are shown as reads{shown_as}"
        notes.append(f"{DELETE_ANSWER_MEANINGS[options.deleted]}: {how}")
    if options.errors == "observed":
        history = with_observed_errors(history, initial)
        notes.append("errors about a missing key or a failed precondition count as observations")
    return replace(imported, history=history, assumptions=tuple(notes))


def _with_model_of_deletes(reading: Reading) -> Reading:
    """Return the reading with a model in which a delete can require that its key exists."""
    history = reading.history
    if not (history.is_f("delete") & mask_equal(history.result, True)).any():
        return reading
    model = {"model": "map-entry"}
    recipes = [
        (name, {**parameters, **model} if name == "linearizable" else parameters)
        for name, parameters in reading.recipes
    ]
    return replace(reading, recipes=recipes)


@dataclass(slots=True)
class _Choice:
    """The checker chosen so far. Each step of `_choose_checker` may revise it."""

    checker: str
    parameters: Mapping[str, Value]
    why: str
    notes: list[str] = field(default_factory=list)

    @property
    def recipe(self) -> Recipe:
        return self.checker, self.parameters


def _choose_checker(reading: Reading, test: JepsenTest, options: CheckOptions) -> Reading:
    """Return the reading with the checker of the test's workload if it fits, else with a guess."""
    (checker, parameters), description = guess_checker(reading.history, reading.facts)
    choice = _Choice(checker, parameters, why=f"these are {description}")
    _follow_test_workload(choice, test, reading)
    if options.model is not None:
        _follow_model_option(choice, options.model)
    elif Facts(reading.facts).has_checked_level:
        _follow_exported_level(choice, reading.facts)
    if choice.checker == "bank" and test.negative_balances:
        choice.parameters = {"negative_balances": True}
        choice.notes.append(f"{test.source} allows negative balances")

    recipes = [choice.recipe]
    if choice.checker in CHECKERS_WITH_CONSISTENCY:
        recipes = _choose_transaction_levels(choice, test, reading, options)

    misfit = None
    if not options.checkers:
        choice.notes.insert(0, f"judged by {choice.checker}: {choice.why}")
        if options.model is None:
            misfit = _check_fit(choice.recipe, reading)
    return replace(reading, recipes=recipes, notes=(*choice.notes, *reading.notes), misfit=misfit)


def _follow_test_workload(choice: _Choice, test: JepsenTest, reading: Reading) -> None:
    """Take the checker of the workload that the Jepsen test names, if the operations allow it.

    The name alone is not enough: a workload "append" may append to lists or to strings.
    """
    stated = WORKLOADS.get(test.workload or "")
    statement = f"{test.source} names the workload {test.workload}"
    if stated is not None and _may_replace_guess(stated, choice.checker, reading):
        stated_checker, stated_parameters = stated
        inherited = choice.parameters if stated_checker == choice.checker else {}
        choice.checker = stated_checker
        choice.parameters = {**inherited, **stated_parameters}
        choice.why = statement
    elif test.workload is not None and test.has_log:
        choice.notes.append(
            f"{statement}, which does not say how these operations are to be judged"
        )


def _follow_model_option(choice: _Choice, model: str) -> None:
    """Switch to `linearizable` if the chosen checker does not know the model of `--model`."""
    if resolve_model(choice.checker, model) is None:
        choice.checker = "linearizable"
        choice.parameters = {}
        choice.why = f"{model} is a model for that"


def _follow_exported_level(choice: _Choice, facts: Mapping[str, Value]) -> None:
    """Check a history that was exported from a run for the same level as that run."""
    from splitbrain.engine.verdicts.checked_level import apply_checked_level  # noqa: PLC0415 - slow to import

    choice.checker, choice.parameters = apply_checked_level(choice.recipe, facts)


def _choose_transaction_levels(
    choice: _Choice, test: JepsenTest, reading: Reading, options: CheckOptions
) -> list[Recipe]:
    """Return a recipe for each consistency level to check, and note where the levels came from."""
    if test.models and options.consistency is None:
        from splitbrain.formats.checking.stated_levels import find_nearest_levels  # noqa: PLC0415 - slow to import

        # The test may name a consistency model that the checker does not offer.
        # `find_nearest_levels` returns a stronger and a weaker level that it does offer. The
        # stronger one is tried first.
        brackets = (find_nearest_levels(model, choice.checker) for model in test.models)
        levels = dict.fromkeys(stronger for stronger, _ in brackets)
        choice.notes.append(
            f"checked for {', '.join(levels)}: {test.models_source} names {', '.join(test.models)}"
        )
        return [(choice.checker, {"consistency": level}) for level in levels]

    # The only parameter that a checker of transactions can have here is its level.
    is_level_guessed = bool(choice.parameters) and not Facts(reading.facts).has_checked_level
    has_user_chosen = options.consistency or options.checkers or options.parameters
    if is_level_guessed and not has_user_chosen:
        guessed_level = choice.parameters["consistency"]
        choice.notes.append(f"checked for {guessed_level} (else: --consistency LEVEL)")
    return [choice.recipe]


_ALIKE: Sequence[set[str]] = (
    {"set", "counter"},
    {"list-append", "rw-register", "long-fork"},
    {"linearizable", "comments"},
)
"""Groups of checkers that a guess can confuse, because their operations have the same names. For
example, both sets and counters have `add` and `read`."""


def _may_replace_guess(stated: Recipe, guessed_checker: str, reading: Reading) -> bool:
    """Return whether a test's checker is the guessed one, or a similar one that fits as well."""
    stated_checker, _ = stated
    if stated_checker == guessed_checker:
        return True
    is_alike = any({stated_checker, guessed_checker} <= names for names in _ALIKE)
    return is_alike and _check_fit(stated, reading) is None


def _check_fit(recipe: Recipe, reading: Reading) -> Misfit | None:
    return find_misfit(catalog.checker(*recipe), reading.history, Facts(reading.facts).initial)


def _mark_final_reads(reading: Reading, file: HistoryFile, options: CheckOptions) -> Reading:
    """Mark the final reads, if there are any, and then allow the other reads to be stale."""
    if options.final_reads == "none":
        # Without their parameters, the checkers demand that every read is up to date.
        return replace(reading, recipes=[(name, {}) for name, _ in reading.recipes])
    marks, how = _find_final_reads(reading, file, options)
    if marks is None:
        return reading

    is_level_stated = file.is_written_by_splitbrain or Facts(reading.facts).has_checked_level
    return replace(
        reading,
        history=mark_final_reads(reading.history, marks),
        facts={"settled": True, **reading.facts, FINAL_FACT: MARKED},
        recipes=[
            (name, parameters if is_level_stated else _EVENTUAL)
            for name, parameters in reading.recipes
        ],
        notes=(*reading.notes, f"{how}: the system counts as settled by then, and others may lag"),
    )


def _find_final_reads(
    reading: Reading, file: HistoryFile, options: CheckOptions
) -> tuple[Booleans | None, str]:
    """Return a mask of the final reads, and a note on how they were identified.

    The mask is None if nothing indicates that the history has final reads.
    """
    note_on_last_reads = "the reads with which processes end are final"
    if options.final_reads == "last" or Facts(reading.facts).last_reads_are_final:
        return final_reads.last_reads(reading.history), note_on_last_reads
    marks = final_reads.marked_reads(file.path, file.imported)
    if marks is not None:
        return marks, "reads are marked as final"
    # A Jepsen log cannot mark reads as final, but a history.edn next to it can.
    if file.imported.format == final_reads.JEPSEN_LOG_FORMAT:
        marks = final_reads.read_marks_from_sibling_edn(file.path, reading.history)
    if marks is not None and marks.any():
        return marks, "history.edn marks reads as final"
    # Maelstrom's eventually consistent workloads end with final reads, if the test got that far.
    is_eventual_workload = WORKLOADS.get(file.test.workload or "") == (reading.checker, _EVENTUAL)
    if is_eventual_workload and not final_reads.log_ends_before_final_reads(file.path):
        return final_reads.last_reads(reading.history), note_on_last_reads
    return None, ""
