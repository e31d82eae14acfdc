"""Turns what was seen in one run of a test into the outcome of that try.

The problem: a test can end without a failure, and yet have proved nothing. Its fault may have
missed, or a connection error may have skipped its assertions.

The method: a pass is never what remains when nothing has failed. It needs each of these:

    the hit           the fault has struck
    the first round   the test has run to its end, or has given up on that very fault
    the second round  it has then passed on what was left; needed if it has given up, or if the
                      fault was at a node, whose worker may have stopped after its last job
    the run           the checkers have found nothing, and have no doubt

Each is one observation, which is None until it has been made. So less evidence never gives a pass.
`pytest_plugin/sweeping/witness.py` makes the observations.
"""

from dataclasses import dataclass
from enum import Enum, auto

from msgspec import structs

from splitbrain.engine.store.sweep_file import Outcome, Try
from splitbrain.search.sweep.kind import Hit

UNUSABLE = "unusable"
_USE_NEW_KEYS = "use new keys, or clean up first"


class Ending(Enum):
    """How a round has ended, if it has not failed."""

    PASSED = auto()
    RECOVERED = auto()
    """It has passed, although the fault's error has ended its `attempt` block or a teardown."""
    GAVE_UP = auto()
    """The fault's error has skipped the rest of the test."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Failure:
    """An exception of the test, or an anomaly of its run."""

    symptom: str
    text: str
    line: str = ""
    statement: str = ""
    doubt: str = ""
    """Why it proves nothing, and what to do: the sweep's fault has kept the test from its work."""


@dataclass(frozen=True, slots=True)
class RunVerdict:
    """What the checkers say about the cluster's run."""

    anomaly: Failure | None = None
    doubt: str | None = None
    """Why the run is unknown, or the harness has failed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Seen:
    """All that is known about one try."""

    hit: Hit | None = None
    first: Ending | Failure | None = None
    second: Ending | Failure | None = None
    run: RunVerdict | None = None


def wants_second_round(seen: Seen) -> bool:
    """Return whether a test that can pass twice must now run again on its cluster."""
    if not isinstance(seen.first, Ending):
        return False
    return seen.first is not Ending.PASSED or seen.hit is None or seen.hit.is_at_node


def judge_trial(seen: Seen, *, can_pass_twice: bool, is_on_used_cluster: bool = False) -> Try:
    """Return the result of a try with a fault."""
    if seen.hit is None:
        if (failure := _find_failure(seen)) is None:
            return Try(outcome=Outcome.NOT_REACHED)
        text = f"it has failed before its fault: {failure.text}"
        if is_on_used_cluster:  # the fault of an earlier trial may be the cause
            return structs.replace(_report(failure), text=text)
        return _doubt(text, line=failure.line)

    if isinstance(seen.second, Failure) and _find_failure(seen) is seen.second:
        was = "passed" if seen.first is Ending.PASSED else "gave up"
        text = f"the test {was}, and then failed on what was left: {seen.second.text}"
        if seen.first is Ending.GAVE_UP:
            text += f"; if only its own remains are in the way, {_USE_NEW_KEYS}"
        return structs.replace(_report(seen.second), symptom=UNUSABLE, text=text)
    if seen.first is Ending.GAVE_UP and not can_pass_twice and _find_failure(seen) is None:
        why = "the test has given up, and cannot pass twice to show that the system still works"
        return _doubt(f"{why}: {_USE_NEW_KEYS}, or assert after cluster.attempt()", is_final=True)
    return judge_rounds(seen, has_two=can_pass_twice and wants_second_round(seen))


def judge_rounds(seen: Seen, *, has_two: bool) -> Try:
    """Return the result of a try whose fault has struck, or that has none."""
    if (failure := _find_failure(seen)) is not None:
        return _report(failure)
    if seen.run is None:
        return _doubt("its cluster was not judged")
    if seen.run.doubt is not None:
        return _doubt(seen.run.doubt)
    if seen.first is None:
        return _doubt("the test has not run to its end")
    if has_two and seen.second is not Ending.PASSED:
        return _doubt("the test needs the end of its cluster")
    return Try(outcome=Outcome.SURVIVED if seen.first is Ending.PASSED else Outcome.GAVE_UP)


def _find_failure(seen: Seen) -> Failure | None:
    """Return the one that says most. An anomaly may be the cause of the test's exception."""
    found = (seen.run and seen.run.anomaly, seen.first, seen.second)
    return next((it for it in found if isinstance(it, Failure)), None)


def _report(failure: Failure) -> Try:
    if failure.doubt:
        return _doubt(failure.doubt, line=failure.line, is_final=True)
    return Try(
        outcome=Outcome.FAILED,
        symptom=failure.symptom,
        text=failure.text,
        line=failure.line,
        statement=failure.statement,
        is_certain=failure.symptom != "timeout",
    )


def _doubt(text: str, *, line: str = "", is_final: bool = False) -> Try:
    return Try(outcome=Outcome.UNKNOWN, text=text, line=line, is_final=is_final)
