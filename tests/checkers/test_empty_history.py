"""A run that could not start has an empty history."""

import pytest

from splitbrain import catalog, judge
from splitbrain.core.evidence import Need, from_history
from splitbrain.core.history import History
from splitbrain.core.verdict import Status


@pytest.mark.thorough(after=20)
@pytest.mark.parametrize("name", catalog.names("checker"))
def test_empty_history_is_unknown(name):
    assert judge(History.of(()), name).status is Status.UNKNOWN
    checker = catalog.checker(name, {})
    if checker.needs <= {Need.HISTORY}:  # `judge` would report a crash as unknown too
        assert checker.check(from_history(History.of(()))).status is Status.UNKNOWN
