"""Reads bugs.toml, the table of libraries and of their released bugs."""

import re
import tomllib
from collections.abc import Collection
from pathlib import Path

import msgspec

TABLE = Path(__file__).with_name("bugs.toml")


class Library(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """How to build a library, and what its documentation promises."""

    package: str
    """Its Go module or crate."""
    adapter: str
    """Its file in adapters/. One in Rust can tell releases apart by `cfg(major = "2")`."""
    current: str
    pins: dict[str, dict[str, str]] = {}
    """For a release, the versions of further packages. Cargo would take the newest of each."""
    options: dict[str, bool | int] = {}
    """For system.py."""


class Sign(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """How a bug shows in a finding. Each field is a regular expression."""

    text: str
    """For the finding's anomalies, explanations and crash signatures."""
    after: str = ""
    """For the effects of the faults that one of its runs had, such as "denies-writes"."""
    without: str = ""
    """For effects that this run must lack, since another bug would then look the same."""

    def matches(self, text: str, effects: Collection[str]) -> bool:
        had = " ".join(effects)
        if self.without and re.search(self.without, had):
            return False
        return bool(re.search(self.text, text, re.DOTALL) and re.search(self.after, had))


class Bug(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A released bug."""

    library: str
    faulty: str
    repaired: str | None = None
    description: str
    source: str
    counts: list[Sign]
    """A finding is this bug if it has one of these signs."""


class Table(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Libraries and bugs by their names."""

    libraries: dict[str, Library]
    bugs: dict[str, Bug]


def read_table() -> Table:
    """Return the table. Raises: ValidationError, which names a wrong field."""
    return msgspec.convert(tomllib.loads(TABLE.read_text()), Table)
