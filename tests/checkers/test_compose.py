import msgspec
import numpy as np
import pytest

from splitbrain.checkers.shared.compose import prepare_checks
from splitbrain.core.errors import CheckerError
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.value import canonical, from_canonical
from splitbrain.core.verdict import (
    Anomaly,
    Status,
    Verdict,
    find_worst_status,
    invalid,
    valid,
)
from splitbrain.engine.store.result_file import result_from_value


class Fixed:
    def __init__(self, name, result, needs=()):
        self.name, self.result, self.needs = name, result, frozenset(needs)

    def parameters(self):
        return {}

    def check(self, evidence):
        if isinstance(self.result, BaseException):
            raise self.result
        return self.result


def judge(checkers, evidence):
    return {name: decide() for name, decide in prepare_checks(checkers, evidence)}


BAD = invalid([Anomaly(name="lost", explanation="it is gone")])


def test_crashed_checker_is_unknown_and_others_still_run():
    verdicts = judge(
        [Fixed("a", valid()), Fixed("b", ZeroDivisionError("ouch")), Fixed("c", BAD)], Evidence()
    )
    assert [verdict.status for verdict in verdicts.values()] == ["valid", "unknown", "invalid"]
    reasons = verdicts["b"].reasons
    assert reasons[0].startswith("the checker crashed: ZeroDivisionError: ouch (test_compose.py, ")
    assert reasons[1].startswith(f"{__file__}:")
    assert reasons[1].endswith(" in check: raise self.result")
    assert find_worst_status(verdicts.values()) is Status.INVALID


def test_checker_error_is_one_line():
    assert judge([Fixed("a", CheckerError("no go"))], Evidence())["a"].reasons == ("no go",)


def test_missing_evidence_is_reported_without_calling_the_checker():
    checker = Fixed("a", AssertionError(), needs={Need.TRACES, Need.DUMPS})
    verdict = judge([checker], Evidence(dumps={}))["a"]
    assert verdict.status is Status.UNKNOWN
    assert verdict.reasons == ("there is no evidence of the kind 'traces'",)


def test_duplicate_names_are_numbered():
    verdicts = judge([Fixed("a", valid()), Fixed("a", BAD), Fixed("a", valid())], Evidence())
    assert {name: verdict.status.value for name, verdict in verdicts.items()} == {
        "a": "valid",
        "a#2": "invalid",
        "a#3": "valid",
    }


def test_checker_without_needs_or_with_a_wrong_result():
    class Plain:
        name = "plain"

        def check(self, evidence):
            return True

    verdict = judge([Plain()], Evidence())["plain"]
    assert verdict.status is Status.UNKNOWN
    assert "returned bool instead of a verdict" in verdict.reasons[0]


def test_system_exit_ends_only_one_checker():
    ends = [SystemExit(3), pytest.fail.Exception("no"), GeneratorExit(), MemoryError()]
    checkers = [Fixed(f"c{number}", error) for number, error in enumerate(ends)]
    verdicts = judge([*checkers, Fixed("bad", BAD)], Evidence())
    assert [verdict.status.value for verdict in verdicts.values()] == ["unknown"] * 4 + ["invalid"]
    assert verdicts["c0"].reasons[0].startswith("the checker crashed: SystemExit: 3 (")


def test_ctrl_c_is_not_a_crash():
    with pytest.raises(KeyboardInterrupt):
        judge([Fixed("a", KeyboardInterrupt())], Evidence())
    made_of_it = SystemError("returned a result with an exception set")
    made_of_it.__cause__ = KeyboardInterrupt()
    with pytest.raises(KeyboardInterrupt):
        judge([Fixed("a", made_of_it)], Evidence())


def test_unstorable_values_are_converted_to_text():
    anomaly = Anomaly(name="lost", explanation="gone \udcff", evidence=({1, 2}, {"n": 1}))
    odd = invalid(
        [anomaly], count=np.int64(7), rate=np.float64(0.5), none=float("nan"), what={3}, ok=[1]
    )
    verdict = judge([Fixed("a", odd)], Evidence())["a"]
    assert verdict.status is Status.INVALID
    assert verdict.stats == {"count": 7, "rate": 0.5, "none": "nan", "what": "{3}", "ok": [1]}
    assert verdict.anomalies[0].explanation == "gone \\udcff"
    assert verdict.anomalies[0].evidence == ("{1, 2}", {"n": 1})
    stored = from_canonical(canonical(msgspec.to_builtins(verdict)))
    assert (
        result_from_value({"status": "invalid", "verdicts": {"a": stored}}).verdicts["a"] == verdict
    )


@pytest.mark.parametrize("status", ["invalid", "green", None, True])
def test_status_of_another_type_is_rejected(status):
    with pytest.raises(TypeError, match="the status of a verdict"):
        Verdict(status=status, reasons=("so",), anomalies=BAD.anomalies)


def test_operations_are_checked_in_order():
    lazily = prepare_checks([Fixed("a", BAD), Fixed("b", KeyboardInterrupt())], Evidence())
    name, decide = next(lazily)
    assert (name, decide()) == ("a", BAD)
    with pytest.raises(KeyboardInterrupt):
        next(lazily)[1]()
