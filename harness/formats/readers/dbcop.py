"""Reads DBCop's JSON: sessions, each a list of transactions, without times.

A transaction is `{"events": [{"Write": {"variable": 0, "version": 1}}, ...], "committed": true}`.
The version is the value, and null that of a variable that was never written. `dbcop generate` puts
the sessions into the field `data` of an object.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Literal

import msgspec

from splitbrain.core.value import Value, quoted
from splitbrain.formats.event import Event, EventType
from splitbrain.formats.field_names import ReaderState
from splitbrain.formats.lines import lines, raise_malformed
from splitbrain.formats.transactions import TRANSACTION


class _Access(msgspec.Struct):
    variable: int | str
    version: int | None


class _Transaction(msgspec.Struct):
    events: list[dict[Literal["Read", "Write"], _Access]]
    committed: bool


class _Generated(msgspec.Struct):
    data: list[list[_Transaction]]


_decode = msgspec.json.Decoder(_Generated | list[list[_Transaction]]).decode


def dbcop_events(path: Path, _: ReaderState) -> Iterator[Event]:
    """Yield the completion of each transaction, one session after the other."""
    try:
        whole = _decode("\n".join(text for _, text in lines(path)))
    except (msgspec.MsgspecError, RecursionError) as error:
        raise_malformed(f"invalid history of DBCop: {quoted(str(error), 120)}", path)
    for process, session in enumerate(whole.data if isinstance(whole, _Generated) else whole):
        for transaction in session:
            micro: list[Value] = [
                ["r" if f == "Read" else "w", access.variable, access.version]
                for event in transaction.events
                for f, access in event.items()
            ]
            if micro:
                kind = EventType.OK if transaction.committed else EventType.FAIL
                yield Event(line=1, process=process, type=kind, f=TRANSACTION, value=micro)
