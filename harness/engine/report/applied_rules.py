"""Names the rules that applied to a result or to many runs, for all reports."""

from collections.abc import Iterator, Mapping, Sequence

from splitbrain.core.rules import AppliedRule
from splitbrain.core.run import RunResult
from splitbrain.util.plurals import count_text

_NAMES = "rules that applied"


def rule_lines(result: RunResult) -> Iterator[str]:
    """Yield a line for each rule that excused something, and one with the names of the others.

    A text that reports show anyway, as a warning or a reason, is not repeated. The lines need
    escaping.
    """
    shown_elsewhere = {*result.warnings, *result.notes}
    shown_elsewhere.update(text for verdict in result.verdicts.values() for text in verdict.reasons)
    by_rule: dict[str, list[AppliedRule]] = {}
    for record in result.rules:
        by_rule.setdefault(record.rule, []).append(record)
    rules_without_details = []
    for rule, records in by_rule.items():
        excused = ", ".join(dict.fromkeys(record.excused for record in records if record.excused))

        # The distinct texts, in order, that checkers recorded for this rule.
        texts = [
            *{
                record.text: None
                for record in records
                if record.checker and record.text not in shown_elsewhere
            }
        ]
        line = f"rule {rule} excused {excused}" if excused else f"rule {rule}"
        if len(texts) > 1:
            yield f"{line} ({len(texts):,} times), first: {texts[0]}"
        elif texts or excused:
            yield ": ".join([line, *texts])
        else:
            rules_without_details.append(rule)
    if rules_without_details:
        yield _names_line(rules_without_details)


def excuse_lines(result: RunResult) -> Sequence[str]:
    """Return the `rule_lines` that say more than the names of rules."""
    return [line for line in rule_lines(result) if not line.startswith(_NAMES)]


def summary_rule_lines(counts: Mapping[str, int], of_hunt: Sequence[str] = ()) -> Iterator[str]:
    """Yield a line with the rules that applied to a hunt and to its runs, if any did."""
    names = [*of_hunt]
    for rule, runs in counts.items():
        names.append(f"{rule} in {count_text(runs, 'run')}")
    if names:
        yield _names_line(names)


def _names_line(names: Sequence[str]) -> str:
    return f"{_NAMES}: {', '.join(names)} (see `splitbrain manual rules`)"
