"""Creates the checkers for a check of a stored run or a history file.

A run stores a recipe for each of its checkers: the name and the parameters. The user's options
override these. For example, take the recipe ("list-append", {"consistency": "serializable"}):

- Without options, that checker is created as it was, and so are the run's other checkers.
- With `--checker list-append`, only that one is created, still for "serializable".
- With `--consistency read-committed`, it gets this level instead.

A stored run may come from anybody, so code that only its recipes name is not *trusted*, and is not
imported. The user must name it, as in `--checker file.py:Name`. Its stored parameters are then
restored as far as possible.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import Any, cast

from splitbrain import catalog
from splitbrain.checkers.shared.compose import Limited
from splitbrain.core.errors import UsageError
from splitbrain.core.names import did_you_mean
from splitbrain.core.plugin import implemented, unwrapped
from splitbrain.core.rules import Rule
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker, Verdict, valid
from splitbrain.engine.verdicts.options import CHECKERS_WITH_CONSISTENCY, CheckOptions, Recipes
from splitbrain.formats.checking.chosen_model import is_user_defined, resolve_model
from splitbrain.util.resource_limits import PARAMETERS
from splitbrain.util.untrusted_files import named

USERS_PREFIX = "user:"
"""Precedes the name in the recipe of a user's checker, if a built-in one has that name too."""


def build_checkers(
    recipes: Recipes, options: CheckOptions, path: Path
) -> tuple[list[Checker], dict[str, Verdict]]:
    """Return the checkers to run, and an unknown verdict for each that is not trusted.

    The checkers are those that the options name, or else the `recipes` of a run or a file. A recipe
    is not trusted if its checker or its model is not built in.
    """
    with named(path):  # adds the path to the message of any UsageError
        if options.checkers:
            checkers = [
                build_checker(name, _choose_parameters(name, recipes, options), options)
                for name in options.checkers
            ]
            _require_known(options.parameters, checkers)
            return checkers, {}

        checkers = []
        untrusted_verdicts: dict[str, Verdict] = {}
        for name, parameters in recipes:
            if why := _explain_distrust(name, parameters, options):
                # Applying this rule turns the empty, valid verdict into an unknown one.
                verdict = Rule.FOREIGN_CHECKER.apply(valid(), why)
                untrusted_verdicts[name.removeprefix(USERS_PREFIX)] = verdict
                continue

            is_users = name.startswith(USERS_PREFIX)
            source = catalog.resolve_checker(name.removeprefix(USERS_PREFIX)) if is_users else name
            checker = build_checker(source, parameters, options)
            if checker.name in untrusted_verdicts:  # the user's checker of this name came first
                checker.name += "#2"
            checkers.append(checker)
        _require_known(options.parameters, checkers)
    return checkers, untrusted_verdicts


def _choose_parameters(name: str, recipes: Recipes, options: CheckOptions) -> Mapping[str, Value]:
    """Return the parameters with which a requested checker judged the run, if it did.

    A run stores them under the name of the checker's verdict, not under `file.py:Name`. Suppose
    that a user's checker has the defaults a=1, b=1, c=1, and the run stored a=1, b=2, c=2. With
    `--parameter c=3`, the result is b=2, c=3.

    Raises: UsageError if they do not create the same checker again.
    """
    stored_by_name = dict(recipes)
    if catalog.is_builtin("checker", name):
        return stored_by_name.get(name, {})

    constructor = catalog.checker_constructor(name)
    overrides = _select(options.parameters, constructor.parameters)
    verdict_name = constructor.verdict_name or name
    # Only an instance reveals the checker's actual name and default parameters. So create one now,
    # provided that the options supply all required arguments.
    defaults: Mapping[str, Value] = {}
    if constructor.required <= overrides.keys():
        default_checker = catalog.checker(name, overrides)
        verdict_name = default_checker.name
        defaults = default_checker.parameters()

    # Pass on only the stored values that differ from the defaults, and that no option overrides.
    stored = stored_by_name.get(USERS_PREFIX + verdict_name, stored_by_name.get(verdict_name, {}))
    restorable_names = {*constructor.parameters, *defaults} - set(overrides)
    restored = {
        key: value
        for key, value in _select(stored, restorable_names).items()
        if key not in defaults or defaults[key] != value
    }
    parameters = {**restored, **overrides}
    _require_unchanged(name, restored, catalog.checker(name, parameters))
    return parameters


def _require_unchanged(name: str, restored: Mapping[str, Value], checker: Checker) -> None:
    """Raise UsageError if a checker reports other values than the stored ones that it was given.

    A constructor may convert an argument, say from seconds to milliseconds. The run has then stored
    the converted value, which would be converted a second time.
    """
    reported = checker.parameters()
    for key, value in restored.items():
        if reported.get(key, value) != value:
            message = f"{name} changes its argument {key}, so the run's value is not known"
            raise UsageError(message, advice=f"add --parameter {key}=VALUE")


def _select(parameters: Mapping[str, Value], names: Collection[str]) -> Mapping[str, Value]:
    return {name: value for name, value in parameters.items() if name in names}


def _explain_distrust(
    name: str, parameters: Mapping[str, Value], options: CheckOptions
) -> str | None:
    """Return a message if creating a checker would import code that only a run names."""
    verdict_name = name.removeprefix(USERS_PREFIX)
    can_be_found = name == verdict_name or catalog.is_replaced("checker", verdict_name)
    if options.trusts_run and can_be_found:
        return None

    problem = "is not built in, and a run's own code is never imported"
    if not catalog.is_builtin("checker", name):
        return f"{verdict_name!r} {problem}: name it with --checker file.py:Name"

    model = parameters.get("model")
    if options.model is None and isinstance(model, str) and is_user_defined(model):
        return f"the model {model!r} {problem}: name it with --model file.py:Name"
    return None


def _require_known(parameters: Mapping[str, Value], checkers: Sequence[Checker]) -> None:
    """Check that each parameter belongs to one of the checkers.

    Raises: UsageError listing the known ones.
    """
    accepted = {name for checker in checkers for name in checker.parameters()}
    for name in parameters:
        if name not in accepted:
            names = ", ".join(str(checker.name) for checker in checkers)
            raise UsageError(
                f"{names}: no parameter {name!r}; {did_you_mean(name, sorted(accepted))}"
            )


def build_checker(name: str, parameters: Mapping[str, Value], options: CheckOptions) -> Checker:
    """Create a checker; the options override its parameters."""
    # `PARAMETERS` are the names of resource limits, such as `time_limit_s`. Their stored values are
    # dropped, because the options set the limits. A user's checker keeps its values, since it may
    # use these names for something else, and `Limited` enforces the limits on it anyway.
    ignored = PARAMETERS if catalog.is_builtin("checker", name) else ()
    requested: dict[str, Any] = {
        key: value for key, value in parameters.items() if key not in ignored
    }
    model = resolve_model(name, options.model)
    if model is not None:
        requested["model"] = model
    if options.consistency is not None and name in CHECKERS_WITH_CONSISTENCY:
        requested["consistency"] = options.consistency

    # Only an instance tells which parameters it has, so the checker may be created twice.
    checker = catalog.checker(name, requested)
    accepted = checker.parameters()
    limits = options.limits.parameters() if _implements_parameters(checker) else {}
    overrides = _select({**options.parameters, **limits}, accepted)
    if overrides:
        checker = catalog.checker(name, {**requested, **overrides})
    return Limited(checker, options.limits)


def _implements_parameters(checker: Checker) -> bool:
    """Return whether a checker has a method `parameters` of its own."""
    method = getattr(unwrapped(checker), "parameters", None)
    return implemented(cast("Callable[[], object]", method)) is not None
