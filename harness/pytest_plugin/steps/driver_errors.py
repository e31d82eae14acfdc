"""The exceptions of a test's own code, such as its driver: the classes that it may name."""

from splitbrain.core.errors import UsageError

__tracebackhide__ = True

type Errors = type[Exception] | tuple[type[Exception], ...]
"""One class of exceptions or several, as after `except`."""


def list_error_classes(errors: object, argument: str) -> tuple[type[Exception], ...]:
    """Return the classes that the argument of this name has. Raises: UsageError for others."""
    classes = tuple(errors) if isinstance(errors, tuple | list) else (errors,)
    for item in classes:
        if not (isinstance(item, type) and issubclass(item, Exception)):
            message = f"{argument}= takes classes of exceptions, not {item!r:.60}"
            raise UsageError(message, advice=f"write {argument}=(OSError, YourDriversError)")
    return classes
