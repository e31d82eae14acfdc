"""Generates what the manual takes from the code: `make docs`."""

from collections.abc import Callable, Mapping
from functools import partial

from page_generators import databases, fault_matrix, limits, members, rules

PAGES: Mapping[str, Callable[[], str]] = {
    "reference/fault-matrix.md": fault_matrix.page,
    "reference/rules.md": rules.page,
    "reference/limits.md": limits.page,
    **{name: partial(members.page, name) for name in members.BASES},
    **{f"databases/{name}.md": partial(databases.page, name) for name in databases.NAMES},
}
"""The text of each generated page, by its file in docs."""
