"""What the final phase has measured beyond the journal, for those who judge the run.

The final phase follows the healing of all faults, and has four stages:

1. *Samples*. The load goes on, until its share of failures can be compared with the usual one. If
   its writes could hide a loss, that comes last instead, as does a sample of its older keys.
2. *Settling*. The run polls `System.unsettled`, which reports pending work in a text such as "81
   jobs are waiting". While such a backlog shrinks, it is *draining*, and gets extra time.
3. *Final reads*. Clients read all keys, and *repeat* the reads that failed or missed data.
4. *Retries*. Clients send whatever has not worked since healing, including writes, in rounds.

Each field is stored as a fact of the same name, so renaming one would break stored runs.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import msgspec

from splitbrain.core.value import Value


class FinalRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The measurements of the final phase, and of the checks during the load.

    None means that the event did not happen.
    """

    # Settling.
    last_start_ns: int | None = None
    """When the last daemon began to run, on a cluster whose healing does not wait for that."""
    draining: str | None = None
    """A text about a backlog that was still shrinking when the run stopped waiting for it."""
    shortened_wait_s: tuple[float, float] | None = None
    """If a hunt cut settling short: how long it waited, and the limit that the system declares."""

    # Final reads.
    last_reads_ns: int | None = None
    """When the last repetition of final reads began, not counting those after stage 4 began."""
    unread_keys: tuple[int, int] | None = None
    """How many keys the final reads had no time for, and how many keys were written."""
    unread_servers: tuple[str, ...] | None = None
    """The servers behind a load balancer that the final reads of some key could not reach."""

    # Retries.
    last_retries_ns: int | None = None
    """When the last round of retries began."""
    sure_retries: tuple[str, ...] | None = None
    """The operations, such as "write", whose retries were built so that a healthy system accepts
    them. Others are retried by resuming the load, whose requests may rightly be refused."""

    # Samples.
    first_sample_ns: int | None = None
    """When the search for a good sample began. It gets one recovery bound from then."""
    last_sample_ns: tuple[int, int] | None = None
    """The beginning and the end of the sample that decides."""
    slow_sample_ns: tuple[int, int] | None = None
    """The same for a sample that was still slow after the recovery bound."""
    older_keys_ns: int | None = None
    """When the sample of the keys began that the load had not used since healing."""
    new_clients_ns: int | None = None
    """When the load's clients were replaced, because they had failed beyond the recovery bound."""

    # During the load.
    clients_held_until_ns: tuple[int, ...] = ()
    """The end of each pause of the clients. A test may pause them, as does comparing replicas."""
    compared_in_load_ns: int | None = None
    """When a comparison of replicas found an anomaly. The dumps of the run are from that time."""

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
