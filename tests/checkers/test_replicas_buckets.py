"""Buckets return each record once, with the others of its name and in their order."""

import pytest

from splitbrain.checkers.replicas import buckets
from splitbrain.checkers.replicas.buckets import Buckets, choose_bucket


@pytest.mark.parametrize("count", [1, 2, 5])
@pytest.mark.parametrize("waiting", [3, 1000])
def test_records_come_back_from_memory_and_from_disk(monkeypatch, tmp_path, count, waiting):
    monkeypatch.setattr(buckets, "WAITING", waiting)
    records = [(f"key {number % 23}", number) for number in range(50)]
    kept = Buckets(count, tmp_path)
    for record in records:
        kept.add(record[0], record)
    found = [list(kept.records(bucket)) for bucket in range(count)]
    assert all(found)
    assert sum(map(len, found)) == len(records)
    assert found == [
        [it for it in records if choose_bucket(it[0], count) == bucket] for bucket in range(count)
    ]
