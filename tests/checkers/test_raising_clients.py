"""A client's exceptions deserve a warning only if no fault explains them."""

import msgspec
import pytest
from timed_runs import fault, op, timed_run

from splitbrain.analysis.recovery.raising_clients import (
    faults_explain_exceptions,
    find_mostly_raising,
)
from splitbrain.user_code.client_exceptions import BACKGROUND, FACT, ExceptionKind

BEFORE, DURING, RECOVERING, AFTER = 1, 11, 14, 20


def run_of(at_s, *, raised=3, succeeded=2, f="read", name="Odd"):
    kind = ExceptionKind(f, name, location=None, is_expected=False)
    operations = [op(at_s, "info", error=f"{name}: no")] * raised + [op(at_s)] * succeeded
    facts = {FACT: [msgspec.to_builtins(kind)], "recovery_bound_s": 5}
    return timed_run(operations, [fault("kill", 10, 12)], facts=facts)


def warnings_of(run):
    return [text for text, _ in find_mostly_raising(run.history, run)]


@pytest.mark.parametrize("at_s", [BEFORE, AFTER])
def test_exceptions_without_a_fault_are_counted(at_s):
    (warning,) = warnings_of(run_of(at_s))
    assert warning.startswith("3 of 5 read operations raised an exception without any fault: Odd")
    assert not faults_explain_exceptions(run_of(at_s))


@pytest.mark.parametrize("at_s", [DURING, RECOVERING])
def test_a_fault_explains_exceptions_until_the_recovery_bound(at_s):
    assert not warnings_of(run_of(at_s))
    assert faults_explain_exceptions(run_of(at_s))


@pytest.mark.parametrize(("raised", "succeeded"), [(2, 0), (3, 3)])
def test_few_exceptions_are_no_warning(raised, succeeded):
    assert not warnings_of(run_of(BEFORE, raised=raised, succeeded=succeeded))


@pytest.mark.parametrize("kind", [{"f": BACKGROUND}, {"name": "AssertionError"}])
def test_no_fault_explains_an_assertion_or_an_exception_in_the_background(kind):
    assert not faults_explain_exceptions(run_of(DURING, **kind))
