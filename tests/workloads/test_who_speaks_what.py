"""A workload that a system would fail by its nature is refused, with the one that suits it."""

import pytest

from splitbrain.core.errors import UsageError
from splitbrain.core.run import Plan
from splitbrain.runs.preparation.prepare import prepare


@pytest.mark.parametrize(
    ("system", "workload", "instead"),
    [("store", "set", "cart"), ("actors", "bank", "accounts")],
)
def test_systems_refuse_what_only_looks_like_theirs(system, workload, instead):
    with pytest.raises(UsageError, match=f"use the workload {instead}"):
        prepare(Plan(system=system, workload=workload, cluster="sim"))
    prepare(Plan(system=system, workload=instead, cluster="sim"))
