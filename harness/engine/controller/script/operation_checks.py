"""Refuses an operation that a test asks for, if it does not fit the run's workload.

A test's operations join the history, and the workload's checkers judge them. A mistake in the test
could thus look like an anomaly of the system, so it raises UsageError before anything is sent.

A workload's *opaque values* are the parts of an argument that the system only stores, such as the
value of a write. They are integers in the history. A run may send a generated text in place of
each, in order to test values of many sizes.
"""

from splitbrain.core.errors import UsageError
from splitbrain.core.names import did_you_mean
from splitbrain.core.operation import Kind
from splitbrain.core.script import Send
from splitbrain.core.value import Value
from splitbrain.core.value_sizes.shapes import ARGUMENT, LISTS, walks
from splitbrain.engine.controller.experiment import Experiment


def require_valid_operation(experiment: Experiment, step: Send) -> None:
    """Refuse an operation whose name, key or argument the workload cannot use."""
    require_function(experiment, step.f)
    _require_argument(experiment, step)
    _require_integer_values(experiment, step)


def require_function(experiment: Experiment, f: str) -> None:
    """Refuse the name of an operation that is not in the workload's vocabulary."""
    functions = experiment.vocabulary.functions
    if functions and f not in functions:
        workload = experiment.workload.name
        hint = did_you_mean(f, sorted(functions))
        raise UsageError(f"the workload {workload} has no operation {f!r} here; {hint}")


def _require_argument(experiment: Experiment, step: Send) -> None:
    """Refuse a call with a key that the workload does not use, or without a needed argument.

    Both happen when a test passes the argument in the position of the key.
    """
    vocabulary = experiment.vocabulary
    if step.key is not None and not vocabulary.keyed:
        advice = f'write call("{step.f}", None, argument)'
        raise UsageError("the operations of this workload have no key", advice=advice)

    # None is a valid argument if the operation takes none, or any JSON value (`Kind.VALUE`). The
    # exception is an operation that stores opaque values from its argument, as a write does.
    function = vocabulary.functions.get(step.f)
    needs_specific_type = function is not None and function.argument not in (Kind.NONE, Kind.VALUE)
    stores_value = ARGUMENT in experiment.workload.opaque_values.get(step.f, {})
    if step.argument is None and (needs_specific_type or stores_value):
        advice = f'write call("{step.f}", key, argument)'
        raise UsageError(f"{step.f} needs an argument", advice=advice)


def _require_integer_values(experiment: Experiment, step: Send) -> None:
    """Refuse values other than integers, if this run sends values as generated texts.

    Such a run verifies every text that is read, and would report any other value as corrupt.
    """
    settings = experiment.values
    if settings is None:  # the run sends plain integers
        return
    # A walk calls `_refuse_non_integers` for each value in the argument that is sent as a text.
    walk = walks(settings.opaque, ARGUMENT, _refuse_non_integers).get(step.f)
    if walk is not None:
        walk(step.key, step.argument, None)


def _refuse_non_integers(kind: str, key: Value, value: object, state: None) -> None:
    """Refuse a value, or any in a list, that is neither an integer nor None.

    kind: the word for the value in the message. Walks also pass `key` and `state`, unused here.
    """
    if isinstance(value, LISTS):
        for item in value:
            _refuse_non_integers(kind, key, item, state)
    elif value is not None and type(value) is not int:
        raise UsageError(f"this workload cannot check the {kind} {value!r}", advice="use integers")
