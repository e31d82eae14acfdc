"""result.json: how a run ended, and how it was judged."""

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.rules import AppliedRule
from splitbrain.core.run import RunResult
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status, Verdict
from splitbrain.version import __version__

RESULT = "result.json"


class StoredResult(msgspec.Struct, frozen=True, kw_only=True):
    """The content of result.json. The fields are as in `RunResult`; older releases lack some."""

    version: str = ""
    """The version of the release that wrote the file."""
    label: str = ""
    status: Status
    failure: str | None = None
    refused: bool = False
    interrupted: bool = False
    trace_hash: str | None = None
    repetitions: tuple[str, ...] = ()
    goals: dict[str, bool] = {}
    rules: tuple[AppliedRule, ...] = ()
    verdicts: dict[str, Verdict]


def result_to_value(result: RunResult) -> Value:
    """Return the content of result.json as JSON."""
    stored = StoredResult(
        version=__version__,
        label=result.label,
        status=result.status,
        failure=result.failure,
        refused=result.refused,
        interrupted=result.interrupted,
        trace_hash=result.trace_hash,
        repetitions=result.repetitions,
        goals=dict(result.goals),
        rules=result.rules,
        verdicts=dict(result.verdicts),
    )
    value: Value = msgspec.to_builtins(stored)
    return value


def result_from_value(value: Value) -> StoredResult:
    """Read the content of result.json. Raises: UsageError when it is something else."""
    try:
        return msgspec.convert(value, StoredResult)
    except msgspec.ValidationError as error:
        raise UsageError(f"this is not the result of a run: {error}") from error


def result_if_readable(value: Value) -> StoredResult | None:
    """Read the content of result.json, for commands that can do without it."""
    try:
        return result_from_value(value)
    except UsageError:
        return None
