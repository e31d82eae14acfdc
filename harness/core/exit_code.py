"""The exit codes of the commands, and which one wins if there are several."""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from splitbrain.core.run import RunResult

VALID = 0
INVALID = 1
UNKNOWN = 2
BAD_USAGE = 254
FAILED = 255

_WORST_FIRST = (FAILED, BAD_USAGE, INVALID, UNKNOWN, VALID)
_CODE_BY_STATUS = {"valid": VALID, "invalid": INVALID, "unknown": UNKNOWN}


def worst_code(codes: Iterable[int]) -> int:
    """Return the worst of several exit codes; UNKNOWN if there are none."""
    distinct_codes = set(codes)
    return next((code for code in _WORST_FIRST if code in distinct_codes), UNKNOWN)


def code_by_policy(codes: Sequence[int], required: str) -> int:
    """Return the exit code of several runs of which "all", "most" or "any" have to be valid.

    A failure of the harness or a usage error always decides, whatever the other runs returned.
    """
    worst = worst_code(codes)
    if required == "all" or worst in (FAILED, BAD_USAGE):
        return worst

    valid_count = codes.count(VALID)
    required_count = len(codes) // 2 + 1 if required == "most" else 1
    return VALID if valid_count >= required_count else worst


def code_after_mistake(results: Iterable[RunResult]) -> int:
    """Return the exit code of several runs that ended because the user's own code failed.

    That is a usage error, unless the harness failed too, or a run has found an anomaly.
    """
    codes = {choose_exit_code(result) for result in results}
    return next((code for code in (FAILED, INVALID) if code in codes), BAD_USAGE)


def choose_exit_code(result: RunResult) -> int:
    """Return the exit code of one run or history."""
    # `failure` is the error that stopped the run, and `refused` means that it was a usage error.
    if result.failure is not None and not result.refused:
        return FAILED
    # A usage error must not hide an anomaly that the run has found.
    if result.failure is not None and result.status != "invalid":
        return BAD_USAGE
    return _CODE_BY_STATUS[result.status]
