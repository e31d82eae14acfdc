"""Test the record of the final phase."""

from splitbrain.analysis.recovery.record import FinalRecord


def test_a_record_stores_only_what_is_set():
    record = FinalRecord(unread_keys=(2, 5), last_reads_ns=0)
    assert record.to_facts() == {"unread_keys": [2, 5], "last_reads_ns": 0}
    assert FinalRecord.from_facts(record.to_facts()) == record


def test_a_users_fact_of_another_type_is_no_part_of_the_record():
    facts = {"draining": True, "last_reads_ns": 7}
    assert FinalRecord.from_facts(facts) == FinalRecord(last_reads_ns=7)
