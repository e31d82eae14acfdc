"""Runs checkers on the same evidence, within limits, so that one's crash does not stop others."""

import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial

from splitbrain.checkers.shared.adapter import adapt_checker
from splitbrain.checkers.shared.plain_values import plain_text, plain_value, plain_values
from splitbrain.checkers.shared.users_verdict import normalize_verdict
from splitbrain.core.errors import CheckerError, PluginError
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.rules import Rule
from splitbrain.core.script import read_history_resets
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker, Verdict, unknown, valid
from splitbrain.user_code.calls import (
    USUAL_S,
    Supervision,
    call_plugin,
    is_users,
    supervised,
)
from splitbrain.user_code.tracebacks import (
    definition_location,
    error_text,
    located_error,
    own_frames,
)
from splitbrain.util.resource_limits import Limits, within
from splitbrain.util.signals import is_interruption

logger = logging.getLogger(__name__)


def prepare_checks(
    checkers: Sequence[Checker], evidence: Evidence, crashes: list[BaseException] | None = None
) -> Iterator[tuple[str, Callable[[], Verdict]]]:
    """Yield the name of each checker's verdict, and a function that runs the checker."""
    for name, checker in name_verdicts(checkers).items():
        yield name, partial(run_checker, checker, evidence, crashes)


def name_verdicts(checkers: Sequence[Checker]) -> Mapping[str, Checker]:
    """Return checkers by the name of their verdict. A repeated name gets a number: "set#2"."""
    by_verdict_name = {}
    seen: dict[str, int] = {}
    for checker in checkers:
        name = str(checker.name)
        seen[name] = seen.get(name, 0) + 1
        unique = name if seen[name] == 1 else f"{name}#{seen[name]}"
        by_verdict_name[unique] = checker
    return by_verdict_name


def run_checker(
    checker: Checker, evidence: Evidence, crashes: list[BaseException] | None = None
) -> Verdict:
    """Run one checker. Missing evidence and a crash make its verdict unknown.

    crashes: a list to which the exception of a crash is added.
    """
    resets_ns = read_history_resets(evidence.facts) if evidence.phases else ()
    if resets_ns and evidence.history is not None:
        from splitbrain.checkers.shared import history_resets  # noqa: PLC0415 - slow to import

        adapted = unwrap_limited(adapt_checker(checker))
        if history_resets.judges_data(adapted):
            check = partial(_check_history, checker, crashes=crashes)
            needs_dumps = Need.DUMPS in adapted.needs
            return history_resets.check_each_history(
                check, evidence, resets_ns, needs_dumps=needs_dumps
            )
    return _check_history(checker, evidence, crashes)


def _check_history(
    checker: Checker, evidence: Evidence, crashes: list[BaseException] | None
) -> Verdict:
    """Run a checker on evidence that has a single history."""
    try:
        checker = adapt_checker(checker)
        # `NOT_CHECKED.apply` turns the empty verdict `valid()` into an unknown one.
        missing = evidence.missing(checker.needs)
        if missing:
            reasons = (f"there is no evidence of the kind {need.value!r}" for need in missing)
            return Rule.NOT_CHECKED.apply(valid(), *reasons)
        verdict: object = _call_checker(checker, _select_evidence(checker, evidence))
    except CheckerError as error:
        return Rule.NOT_CHECKED.apply(valid(), str(error))
    except BaseException as error:  # also sys.exit and pytest.fail: other checkers still run
        if is_interruption(error):
            raise KeyboardInterrupt from error

        # A PluginError with a cause wraps an exception from the user's code, which is reported as
        # the crash. One without a cause already says what went wrong.
        if isinstance(error, PluginError):
            if error.__cause__ is None:
                return _report_failure(checker, str(error))
            error = error.__cause__
        logger.info("a checker crashed", exc_info=error)  # for run.log
        if crashes is not None:
            crashes.append(error)
        calls = [f"{at.filename}:{at.lineno} in {at.name}: {at.line}" for at in own_frames(error)]
        return _report_failure(
            checker, f"the checker crashed: {located_error(error)}", *reversed(calls)
        )
    return _validate_verdict(checker, verdict, evidence)


def _select_evidence(checker: Checker, evidence: Evidence) -> Evidence:
    """Return the part of the evidence that a checker is to judge.

    For most checkers, this leaves out the operations that follow the final reads. `final_view.py`
    explains why.
    """
    if not evidence.phases:  # a history file
        return evidence
    from splitbrain.checkers.shared.final_view import select_evidence  # noqa: PLC0415 - slow to import

    return select_evidence(unwrap_limited(checker), evidence)


def _validate_verdict(checker: Checker, verdict: object, evidence: Evidence) -> Verdict:
    """Convert a checker's result to a storable verdict. Return unknown if it is malformed."""
    unwrapped = unwrap_limited(checker)
    problem = f"{type(verdict).__name__} instead of a verdict"
    if isinstance(verdict, Verdict):
        try:
            storable = _make_storable(verdict)
            return (
                normalize_verdict(storable, evidence.history) if is_users(unwrapped) else storable
            )
        except Exception as error:  # noqa: BLE001 - its parts may be any objects
            problem = f"a malformed verdict: {plain_text(error_text(error))}"
    return _report_failure(
        checker, f"the checker returned {problem} ({definition_location(unwrapped.check)})"
    )


def _call_checker(checker: Checker, evidence: Evidence) -> Verdict:
    """Call a checker; with a time limit if it is a user's, or has a user's model."""
    # The adapter of a user's checker already limits its time. A built-in checker needs a limit here
    # if it calls a model that the user wrote.
    model = None if is_users(checker) else getattr(checker, "model", None)
    if hasattr(model, "step") and is_users(model):
        what = f"{type(model).__name__}.step"
        return call_plugin(what, partial(checker.check, evidence), may_compute=True)
    return checker.check(evidence)


def _report_failure(checker: Checker, reason: str, *details: str) -> Verdict:
    """Return the verdict for a checker that failed. A user's checker counts as a failed plug-in."""
    rule = Rule.FAILED_PLUGIN if is_users(unwrap_limited(checker)) else Rule.NOT_CHECKED
    return rule.apply(unknown(reason, *details), reason)


def unwrap_limited(checker: Checker) -> Checker:
    """Return the checker that a `Limited` wraps, or the checker itself if it is not wrapped."""
    return checker.checker if isinstance(checker, Limited) else checker


def _make_storable(verdict: Verdict) -> Verdict:
    """Convert values that cannot be stored to text, so that the verdict is kept."""
    stats: dict[str, Value] = {str(name): plain_value(item) for name, item in verdict.stats.items()}
    return replace(
        verdict,
        stats=stats,
        rules=tuple(replace(record, text=plain_text(record.text)) for record in verdict.rules),
        reasons=tuple(plain_text(reason) for reason in verdict.reasons),
        anomalies=tuple(
            replace(
                anomaly,
                name=plain_text(anomaly.name),
                explanation=plain_text(anomaly.explanation),
                evidence=plain_values(anomaly.evidence),
            )
            for anomaly in verdict.anomalies
        ),
    )


class Limited(Checker):
    """Runs a checker, and raises LimitError if it exceeds the limits."""

    def __init__(self, checker: Checker, limits: Limits) -> None:
        self.checker = adapt_checker(checker)
        self.limits = limits
        self.name = self.checker.name
        self.needs = self.checker.needs
        self.relies_on_final_reads = self.checker.relies_on_final_reads

    def parameters(self) -> Mapping[str, Value]:
        return self.checker.parameters()

    def check(self, evidence: Evidence) -> Verdict:
        timeout_s = max(USUAL_S, self.limits.time_s or 0.0)
        limited = Supervision(timeout_s=timeout_s, option="--time-limit")
        with within(self.limits), supervised(limited):
            return _call_checker(self.checker, evidence)
