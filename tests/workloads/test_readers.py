"""Clients that only read, and clients that outwait a fault."""

from collections import Counter
from dataclasses import replace

import pytest

from splitbrain.core.operation import QUEUE, REGISTER
from splitbrain.core.run import Plan, planned_of
from splitbrain.runs.simulate import simulate
from splitbrain.workloads.keyed import gets_short_turns
from splitbrain.workloads.register import Register
from splitbrain.workloads.shared.readers import choose_worker_timeouts, reader_count

PLAN = Plan(
    system="raft",
    workload="register",
    cluster="sim",
    node_count=3,
    concurrency=9,
    time_limit_s=3,
    reader_timeout_s=0.5,
    patient_timeout_s=20,
)


def test_each_node_has_a_reader_a_patient_client_and_an_ordinary_one() -> None:
    assert choose_worker_timeouts(PLAN, 3, 3) == {0: 20, 4: 20, 2: 20, 6: 0.5, 7: 0.5, 8: 0.5}
    assert (reader_count(PLAN, REGISTER, 3), reader_count(PLAN, QUEUE, 3)) == (3, 0)
    few = replace(PLAN, concurrency=5)
    assert (reader_count(few, REGISTER, 3), choose_worker_timeouts(few, 0, 3)) == (0, {})


@pytest.mark.thorough
def test_readers_follow_the_writers_and_all_keys_are_read_everywhere_in_the_end(monkeypatch):
    monkeypatch.setattr(Register, "read_everywhere", 20)
    result = simulate(replace(PLAN, parameters={"ops_per_key": 4}))
    assert result.valid
    done = planned_of(result.evidence, PLAN.concurrency)
    used, ages = Counter(), []
    for item in (item for item in done if item.phase == "main"):
        if item.worker < 6:
            used[item.key] += 1
        else:
            assert item.f == "read"
            ages.append(max(used) - item.key)
    assert sorted(ages)[len(ages) // 2] < 20 < max(ages)
    # The readers take nothing from a key's first turn, which is three operations if it is short.
    complete = sum(count >= (3 if gets_short_turns(key) else 4) for key, count in used.items())
    assert complete >= len(used) - 2 > Register.read_everywhere
    final = {(item.key, item.worker % 3) for item in done if item.phase == "final"}
    assert len(final) == 3 * len(used)
