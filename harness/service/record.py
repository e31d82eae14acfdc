"""What the final phase has measured beyond the journal, for those who judge the run.

Each field is stored as a fact of the same name, so renaming one would break stored runs.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import msgspec

from splitbrain.core.value import Value


class FinalRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The measurements of the final phase, and of the checks during the load.

    None means that the event did not happen.
    """

    last_start_ns: int | None = None
    """When the last daemon began to run, on a cluster whose healing does not wait for that."""
    drained: str | None = None
    """The last report of `unsettled`, if the system settled late because of a backlog."""
    draining: str | None = None
    """What showed that a backlog was still draining when the run stopped waiting."""
    shortened_wait_s: tuple[float, float] | None = None
    """After how long a hunt stopped waiting for `unsettled`, and how long the system may take."""
    last_reads_ns: int | None = None
    """When the final reads were last repeated, before any retry."""
    unread_keys: tuple[int, int] | None = None
    """How many keys the final reads had no time for, and how many keys were written."""
    unread_servers: tuple[str, ...] | None = None
    """The servers behind a load balancer that the final reads of some key could not reach."""
    last_retries_ns: int | None = None
    """When the last round of retries began."""
    sure_retries: tuple[str, ...] | None = None
    """The kinds of operation whose retries a healthy system has no reason to refuse."""
    clients_held_until_ns: tuple[int, ...] = ()
    """When each pause ended in which the clients were held: to compare replicas, or by a test."""
    compared_in_load_ns: int | None = None
    """When the dumps of the run were read, if that was during the load."""

    @classmethod
    def from_facts(cls, facts: Mapping[str, Value]) -> FinalRecord:
        """Read the record of a run. A fact of another type is a user's own, and is ignored."""
        values: dict[str, Any] = {}
        for field in _FIELDS:
            if field.name in facts:
                with suppress(msgspec.ValidationError):
                    values[field.name] = msgspec.convert(facts[field.name], field.type)
        return cls(**values)

    def to_facts(self) -> dict[str, Value]:
        """Return the fields that are set, to be added to the facts of the run."""
        facts: dict[str, Value] = msgspec.json.decode(msgspec.json.encode(self))
        return facts


_FIELDS = msgspec.structs.fields(FinalRecord)
