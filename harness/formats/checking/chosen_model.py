"""Validates the option `--model`, and decides which checkers get it.

A *model* says how a correct object behaves. The user names one, but each checker knows its own:
"cas-register" and "mutex" are for `linearizable`, and "ccv" (causal convergence) is for `causal`.
`queue` has models too. Only `linearizable` also accepts a model that the user has written.
"""

from collections.abc import Collection

from splitbrain import catalog
from splitbrain.core.errors import UsageError


def is_user_defined(model: str) -> bool:
    """Return whether a model is user-defined: `file.py:Name`, `file.py`, or `module:Name`."""
    return ":" in model or model.endswith(".py")


def has_own_state(model: str) -> bool:
    """Return whether a model defines its own initial state: a user's model, a mutex or a queue."""
    return is_user_defined(model) or model == "mutex" or model in _list_models("queue")


def _list_models(checker: str) -> Collection[str]:
    """Return the models that a checker knows by name, importing only that checker."""
    if checker == "linearizable":
        from splitbrain.checkers.registers.models import MODELS, SPECIFICATIONS  # noqa: PLC0415

        return (*MODELS, *SPECIFICATIONS)
    if checker == "causal":
        from splitbrain.checkers.registers.models import CAUSAL_MODELS  # noqa: PLC0415

        return CAUSAL_MODELS
    if checker == "queue":
        from splitbrain.checkers.data_types.queue import MODELS as QUEUE_MODELS  # noqa: PLC0415

        return QUEUE_MODELS
    return ()


def require_model(model: str, checkers: Collection[str]) -> None:
    """Check that a model exists. checkers: the requested ones, if any.

    Raises: UsageError if it does not exist or cannot be imported.
    """
    if is_user_defined(model):
        catalog.model(model)  # raises if it cannot be imported
        return

    # If no requested checker takes a model, accept those of `linearizable` and `queue`.
    relevant = [name for name in checkers if _list_models(name)] or ["linearizable", "queue"]
    model_names = dict.fromkeys(name for checker in relevant for name in _list_models(checker))
    if model not in model_names:
        message = (
            f"there is no model {model!r}; there are {', '.join(model_names)}, or file.py:Name"
        )
        raise UsageError(message)


def resolve_model(checker: str, model: str | None) -> object | None:
    """Return the model in the form that a checker takes, None if it is not for this checker."""
    if model is None:
        return None
    if checker == "linearizable" and is_user_defined(model):
        return catalog.model(model)
    return model if model in _list_models(checker) else None
