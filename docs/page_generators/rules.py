"""Generates the tables of docs/reference/rules.md from the table of rules."""

from page_generators.markers import filled
from splitbrain.core.anomalies import ANOMALIES
from splitbrain.core.rules import Rule, Stage


def page() -> str:
    """Return the page, with a table for each stage."""
    return filled("reference/rules.md", rules="\n\n".join(map(_section, Stage)))


def _section(stage: Stage) -> str:
    head = [f"## {stage.value}", "", "| rule | effect | when |", "|---|---|---|"]
    return "\n".join([*head, *map(_row, Rule.of(stage))])


def _row(rule: Rule) -> str:
    names = [f"`{name}`" for name, kind in ANOMALIES.items() if kind.excused_by is rule]
    only = f" It withdraws only {', '.join(names)}." if names else ""
    return f"| `{rule}` | {rule.value.action.value} | {rule.value.reason}{only} |"
