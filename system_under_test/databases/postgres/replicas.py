"""What a server of PostgreSQL holds at its position in the WAL. Sequences may differ.

The WAL is PostgreSQL's write-ahead log. A position in it is an *LSN* (a byte offset) on a
*timeline*, whose number changes when a standby is promoted.

Replicas are compared at the end of a run. A `Replica` has a content and a position, and those at
the same position must have the same content. If the content is only a hash, the full data (its
`details`) is compared when hashes differ.
"""

import time

from splitbrain.core.host import Topology
from splitbrain.core.replica import Replica
from splitbrain.system_under_test.databases.postgres.client import connect
from splitbrain.system_under_test.databases.shared.sql import Rows, rows_by_key

LIMIT_S = 5.0
_TABLES = "select tablename from pg_tables where schemaname = 'public'"
_REPLAYED = "select (select received_tli from pg_stat_wal_receiver), pg_last_wal_replay_lsn()"
"""Asks a standby for its timeline and LSN."""
_WRITTEN = """select ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int,
    pg_current_wal_insert_lsn()"""
"""Asks a primary for the same. The timeline is the first 8 hex digits of the WAL file's name."""
_FLUSH = """select pg_logical_emit_message(true, 'splitbrain', '')
    where pg_current_wal_insert_lsn() > pg_current_wal_flush_lsn()"""
"""Commits an empty message if some WAL is not flushed yet. The commit flushes all WAL before it,
and standbys receive only what is flushed."""
_WAITING = "select from pg_stat_activity where wait_event = 'SyncRep'"
"""Returns a row for each commit that waits for a standby. Such a commit is in the WAL but not yet
visible, so the content would not match the position."""


def read_replica(topology: Topology, node: str) -> Replica:
    """Return a hash of each table, at a timeline and an LSN."""
    limit_s = LIMIT_S * topology.pace

    def ask(*statements: str) -> list[Rows]:
        """Run statements on one connection, and return the rows of each."""
        with connect(topology.addresses[node], limit_s, synchronous_commit="local") as server:
            server.deadline_s = time.monotonic() + limit_s
            return [server.execute(statement.encode()).fetchall() for statement in statements]

    recovery_rows, waiting_commits, table_rows = ask(
        "select pg_is_in_recovery()", _WAITING, _TABLES
    )
    is_standby = recovery_rows[0][0]
    if waiting_commits:
        raise TimeoutError("it hides a commit that waits for a standby")

    tables = [name for (name,) in table_rows]
    hash_columns = ", ".join(f"(select sum(hashtext(t::text)) from {name} t)" for name in tables)
    position_statements = [_REPLAYED] if is_standby else [_FLUSH, _WRITTEN]
    *_, position_rows, hash_rows = ask(*position_statements, f"select {hash_columns}")
    timeline, lsn = position_rows[0]
    table_hashes = hash_rows[0]
    return Replica(
        dict(zip(tables, table_hashes, strict=True)),
        f"{lsn} of timeline {timeline}",
        details=lambda: rows_by_key(tables, lambda statement: ask(statement)[0]),
    )
