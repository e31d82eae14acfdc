"""Shows on the site what `--help`, `splitbrain list` and the JSON Schema say, for its search.

A page names the command, and has a comment such as `<!-- site: options -->` where the table
belongs. So no page keeps a copy of what the code says.
"""

import re
from collections.abc import Callable, Iterable, Mapping

from page_generators.tables import markdown_table

from site_builder import commands, json_fields
from splitbrain import catalog
from splitbrain.catalog.options import Option, system_options, workload_parameters

_MARKER = re.compile(r"^<!-- site: (\w+) -->$", re.MULTILINE)


def with_listings(page: str, text: str) -> str:
    """Return the text of a page with the tables that it asks for."""
    system = page.rpartition("/")[2]  # a database's page has the name of its system
    listings: Mapping[str, Callable[[], str]] = {
        "commands": commands.sections,
        "workloads": lambda: markdown_table(("workload", "what clients do"), _workloads()),
        "parameters": _parameters,
        "options": lambda: _options("option", system_options(system)),
        "findings": lambda: markdown_table(("finding", "what happens"), _findings(system)),
        "bugs": lambda: markdown_table(("checker", "bugs"), _bugs()),
        "fields": _json_fields,
    }
    return _MARKER.sub(lambda marker: listings[marker[1]](), text)


def _workloads() -> list[tuple[str, str]]:
    return [(f"`{name}`", summary) for name, summary in catalog.names("workload").items()]


def _parameters() -> str:
    return "\n\n".join(
        f"### `{name}`\n\n{_options('parameter', parameters)}"
        for name in catalog.WORKLOADS
        if (parameters := workload_parameters(name))
    )


def _options(heading: str, options: Iterable[Option]) -> str:
    rows = [
        (f"`{it.name}`", "required" if it.default is None else f"`{it.default}`", it.meaning)
        for it in options
    ]
    return markdown_table((heading, "default", "meaning"), rows)


def _findings(system: str) -> list[tuple[str, str]]:
    """Return the known findings of a system, without the controls."""
    return [
        (f"`{finding.name}`", f"{finding.summary} ([source]({finding.source}))")
        for finding in catalog.findings()
        if finding.system == system and finding.checker is not None
    ]


def _bugs() -> list[tuple[str, str]]:
    by_checker: dict[str, list[str]] = {}
    for bug in catalog.bugs():
        by_checker.setdefault(bug.checker, []).append(f"`{bug.name}`")
    return [(f"`{checker}`", ", ".join(names)) for checker, names in by_checker.items()]


def _json_fields() -> str:
    return "\n\n".join(
        f"### {name}\n\n{description}\n\n{markdown_table(('field', 'type', 'content'), fields)}"
        for name, description, fields in json_fields.objects()
    )
