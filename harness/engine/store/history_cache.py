"""The columns of a run's history in a file beside its journal, which is faster to read.

The file contains the length and checksum of its journal. If they do not match, or if there is no
file because the run died, the history is read from the journal.
"""

import mmap
import secrets
import zlib
from dataclasses import replace
from pathlib import Path

from splitbrain.core.errors import StoreError, UsageError
from splitbrain.core.evidence import Evidence, from_columns
from splitbrain.core.history import OPEN, History
from splitbrain.core.journal import decode_except_operations
from splitbrain.core.value import Value
from splitbrain.engine.store.journal_file import mapped_journal
from splitbrain.engine.store.long_history import history_of
from splitbrain.engine.store.parquet import read_parquet_parts, write_parquet_parts

NAME = "history.parquet"
_PIECE_BYTES = 1 << 20


def write_columns(run: Path, history: History) -> None:
    """Write the columns of a run with a finished journal, atomically.

    Raises: StoreError when they cannot be written.
    """
    try:
        with mapped_journal(run / "journal") as (data, size):
            identity = _identify_journal(data, size)
    except StoreError:
        return  # readers of the journal will report what is wrong with it
    temporary = run / f".{NAME}.{secrets.token_hex(4)}"
    try:
        write_parquet_parts(history, temporary, identity)
        temporary.replace(run / NAME)
    except OSError as error:
        message = f"cannot write {run / NAME}: {error.strerror}"
        raise StoreError(message, advice="choose another directory with --store") from error
    finally:
        temporary.unlink(missing_ok=True)


def read_columns(run: Path) -> Evidence | None:
    """Return the evidence in journal and columns; None if the journal has to be read alone."""
    if not (run / NAME).is_file():
        return None
    try:
        identity, count, parts = read_parquet_parts(run / NAME)
        with mapped_journal(run / "journal") as (data, size):
            journal = (
                decode_except_operations(data)
                if identity == _identify_journal(data, size)
                else None
            )
        if journal is None or journal.invokes != count:
            return None
        history = history_of(parts, run)
    except StoreError, UsageError:
        return None
    if len(history) != count:
        return None
    if journal.completes != int((history.complete_index != OPEN).sum()):
        return None
    return replace(from_columns(history, journal.records), knows_servers=journal.knows_servers)


def _identify_journal(journal: bytes | mmap.mmap, size: int) -> dict[str, Value]:
    """Return the size and checksum of a journal, which tie the cached columns to it."""
    crc = 0
    for begin in range(0, len(journal), _PIECE_BYTES):
        crc = zlib.crc32(journal[begin : begin + _PIECE_BYTES], crc)
        if isinstance(journal, mmap.mmap):  # or all of it would count as memory in use
            journal.madvise(mmap.MADV_DONTNEED, begin, _PIECE_BYTES)
    return {"journal_bytes": size, "journal_crc32": crc}
