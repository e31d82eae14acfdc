"""Picks rows of a history by name or by value. The rules for runs and those for files share it."""

import numpy as np

from splitbrain.checkers.shared.shapes import EVERY_OPERATION
from splitbrain.core.columns import Booleans
from splitbrain.core.history import History

READ_STEP_NAMES = ("r", "read")
"""How histories name the reads within a transaction."""


def select_named(history: History, *names: str) -> Booleans:
    """Return which operations have one of these names. The name `EVERY_OPERATION` selects all."""
    selected: Booleans = np.full(len(history), EVERY_OPERATION in names)
    for name in names:
        selected |= history.is_f(name)
    return selected
