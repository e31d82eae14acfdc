"""result.json: how a run ended, and how it was judged."""

from dataclasses import replace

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


class _Gap(msgspec.Struct, frozen=True):
    """An `AppliedRule` as releases up to 0.11.0 listed it under `gaps`. kind: the rule's name."""

    kind: str
    text: str
    node: str | None = None
    daemon: str | None = None


class _VerdictGaps(msgspec.Struct, frozen=True):
    gaps: tuple[_Gap, ...] = ()


class _ResultGaps(msgspec.Struct, frozen=True):
    verdicts: dict[str, _VerdictGaps]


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
        result = msgspec.convert(value, StoredResult)
        listed = msgspec.convert(value, _ResultGaps).verdicts
    except msgspec.ValidationError as error:
        raise UsageError(f"this is not the result of a run: {error}") from error
    verdicts = {name: _add_gaps(it, listed[name].gaps) for name, it in result.verdicts.items()}
    return msgspec.structs.replace(result, verdicts=verdicts)


def _add_gaps(verdict: Verdict, gaps: tuple[_Gap, ...]) -> Verdict:
    """Return a stored verdict with the rules that its release recorded only as gaps."""
    recorded = {_Gap(it.rule, it.text, it.node, it.daemon) for it in verdict.rules}
    added = [
        AppliedRule(rule=gap.kind, text=gap.text, node=gap.node, daemon=gap.daemon)
        for gap in dict.fromkeys(gaps)
        if gap not in recorded
    ]
    return replace(verdict, rules=(*verdict.rules, *added))


def result_if_readable(value: Value) -> StoredResult | None:
    """Read the content of result.json, for commands that can do without it."""
    try:
        return result_from_value(value)
    except UsageError:
        return None
