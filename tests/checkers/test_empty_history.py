"""A run that could not start has an empty history. `check` is called directly, so crashes show."""

from __future__ import annotations

import pytest

from splitbrain import catalog
from splitbrain.core.evidence import Need, from_history
from splitbrain.core.history import History
from splitbrain.core.verdict import Status

CHECKERS = [catalog.checker(name, {}) for name in catalog.names("checker")]


@pytest.mark.parametrize(
    "checker", [one for one in CHECKERS if one.needs <= {Need.HISTORY}], ids=lambda one: one.name
)
def test_empty_history_is_unknown(checker):
    assert checker.check(from_history(History.of(()))).status is Status.UNKNOWN
