"""Tells whether a run is only a *trial*: one of the many examples that Hypothesis tries.

Hypothesis searches and shrinks with trials, and ends by repeating the smallest example that fails.
That repetition is no trial, and neither is an explicit `@example`.
"""

import sys


def is_trial() -> bool:
    """Return whether Hypothesis is trying an example in this thread."""
    if "hypothesis" not in sys.modules:
        return False
    from hypothesis import control  # noqa: PLC0415 - it may not be installed

    return control.currently_in_test_context() and not control.current_build_context().is_final


def discard_trial() -> None:
    """Make Hypothesis try another example in place of this one. It fails if too few are left."""
    from hypothesis import reject  # noqa: PLC0415 - it may not be installed

    reject()
