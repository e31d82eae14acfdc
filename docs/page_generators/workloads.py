"""The page of the workloads; the tables of their parameters are generated."""

from __future__ import annotations

import inspect
import json
from itertools import groupby
from operator import itemgetter

from page_generators.field_docs import described
from page_generators.markers import filled
from splitbrain import catalog
from splitbrain.workloads.keyed import KeyedWorkload


def page() -> str:
    """Return the page in Markdown."""
    summaries = ["| workload | what clients do |", "|---|---|"]
    rows = ["| workload | parameter and default | meaning |", "|---|---|---|"]
    described_at: dict[tuple[str, str], str] = {}
    for name in catalog.names("workload"):
        workload = catalog.workload(name)
        assert isinstance(workload, KeyedWorkload)
        summary = (inspect.getdoc(type(workload)) or "").splitlines()[0]
        summaries.append(f"| `{name}` | {summary} |")
        fields = inspect.signature(workload.parameters).parameters
        meanings = described(workload.parameters)
        shown = f"`{name}`"
        pairs = [(meanings.get(field, ""), field) for field in fields]
        cells: list[tuple[list[str], str]] = []
        for meaning, found in groupby(pairs, itemgetter(0)):
            together = [field for _, field in found]
            defaults = [f"`{field}={json.dumps(fields[field].default)}`" for field in together]
            first = described_at.setdefault((" ".join(together), meaning), name)
            text = meaning if first == name else f"As for `{first}`."
            if cells and cells[-1][1] == text:
                cells[-1][0].extend(defaults)
            else:
                cells.append((defaults, text))
        for defaults, text in cells:
            rows.append(f"| {shown} | {', '.join(defaults)} | {text} |")
            shown = ""
    return filled(
        "reference/workloads.md", summaries="\n".join(summaries), parameters="\n".join(rows)
    )
