"""What the model of a run's service concludes from small histories."""

import numpy as np
import pytest
from timed_runs import fault, op, timed_run

from splitbrain.analysis.recovery.keys import find_key_outages
from splitbrain.analysis.recovery.model import Service
from splitbrain.analysis.recovery.reads import count_unread_keys
from splitbrain.checkers.every_run.refusals import choose_examples
from splitbrain.core.evidence import RETRIES_FACT

KILLED, HEALED, FINAL, RETRY = 5, 6, 20, 30


def service_of(*operations):
    phases = {"main": 0, "final": FINAL, "retry": RETRY}
    run = timed_run(operations, [fault("kill", KILLED, HEALED)], phases, facts={RETRIES_FACT: True})
    return Service(run.history, run, 10)


@pytest.mark.parametrize(("at_s", "has_served"), [(HEALED - 1, False), (HEALED, True)])
def test_only_an_operation_that_began_after_healing_shows_service(at_s, has_served):
    assert service_of(op(at_s, took_s=2), op(9, "fail")).has_served_again == has_served


def test_a_kind_has_failed_at_the_end_from_its_first_try_to_the_end_of_its_last():
    failures = [op(at_s, "fail", f="write") for at_s in range(7, 14)]
    assert (
        service_of(op(0, f="write"), *failures, op(15)).measure_failing_at_end_s()["write"] == 6.001
    )


def test_only_written_keys_can_be_unread():
    writes = [op(1, f="write", key=key) for key in "abc"]
    reads = [op(2, key="b"), op(FINAL, key="a"), op(FINAL, key="never written")]
    assert count_unread_keys(service_of(*writes, *reads)) == (2, 3)


@pytest.mark.parametrize(("last_s", "is_final"), [(RETRY - 1, True), (RETRY + 1, False)])
def test_an_outage_that_lasts_into_the_retries_is_not_one_of_the_final_reads(last_s, is_final):
    failures = [op(at_s, "fail", key="a") for at_s in (FINAL, last_s)]
    service = service_of(op(1, f="write", key="a"), op(2, key="a"), *failures)
    (outage,) = find_key_outages(service)
    assert service.is_final_read_outage(outage) == is_final


def test_each_failure_of_a_key_makes_chance_less_likely():
    load = [op(2, outcome, key="a") for outcome in ("ok", "fail") * 50]
    failures = [op(FINAL + n, "fail", key="a") for n in range(3)]
    (outage,) = find_key_outages(service_of(op(1, f="write", key="a"), *load, *failures))
    assert outage.chance == pytest.approx(51 / 102 * 52 / 103 * 53 / 104)


def test_a_failing_key_is_unusual_without_a_baseline():
    failures = [op(RETRY + n, "fail", f="write", key="a") for n in range(3)]
    (outage,) = find_key_outages(service_of(op(KILLED + 0.5, f="write", key="a"), *failures))
    assert outage.is_unusual


@pytest.mark.parametrize(("first", "is_unserved"), [("acquire", True), ("write", False)])
def test_an_unused_lock_must_be_granted_unless_it_has_to_be_created(first, is_unserved):
    second = "release" if first == "acquire" else "acquire"
    load = [op(key + n, f=f, key=key) for key in (0, 2) for n, f in enumerate((first, second))]
    refusal = op(FINAL, f="acquire", key=9, applied=False)
    assert service_of(*load, refusal).shows_outage[-1] == is_unserved


def test_the_examples_of_an_outage_are_three_different_operations():
    errors = ("full", "odd", "full")
    service = service_of(*(op(7 + n, "fail", error=error) for n, error in enumerate(errors)))
    assert tuple(one.error for one in choose_examples(service, np.arange(3))) == errors
