"""What a server of MariaDB or MySQL holds after the transactions that it has applied.

Replicas are compared at the end of a run. A `Replica` has a content and a position, and those at
the same position must have the same content. If the content is only a hash, the full data (its
`details`) is compared when hashes differ.
"""

from contextlib import closing

from splitbrain.core.host import Topology
from splitbrain.core.replica import Replica
from splitbrain.system_under_test.databases.galera.client import Connection
from splitbrain.system_under_test.databases.shared.sql import Rows, rows_by_key

LIMIT_S = 5.0


def replica_of(topology: Topology, node: str, applied: str, **settings: str | int) -> Replica:
    """Return the checksum of each table on one node.

    applied: a query whose last column says which transactions the node has applied.
    settings: session variables that let reads proceed without waiting for other nodes.
    """

    def ask(statement: str) -> Rows:
        address = topology.addresses[node]
        limit_s = LIMIT_S * topology.pace
        with closing(Connection(address, limit_s, **settings)) as connection:
            return connection.run(statement)[1]

    tables = [name for (name,) in ask("show tables")]
    position = ":".join(row[-1] for row in ask(applied))
    checksums = dict(ask(f"checksum table {', '.join(tables)}")) if tables else {}
    return Replica(checksums, position, details=lambda: rows_by_key(tables, ask))
