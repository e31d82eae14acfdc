"""What a member of a replica set holds at its last applied operation.

Replicas are compared at the end of a run. A `Replica` has a content and a position, and those at
the same position must have the same content. If the content is only a hash, the full data (its
`details`) is compared when hashes differ.
"""

from collections.abc import Mapping

import pymongo

from splitbrain.core.replica import Replica
from splitbrain.system_under_test.databases.mongodb.client import DATABASE, Connection, hello
from splitbrain.system_under_test.databases.shared.long_values import shortened_text

LIMIT_S = 5.0


def replica_of(member: Connection, pace: float) -> Replica:
    """Return the hashes of the collections, as `dbHash` computes them."""
    database = member[DATABASE]

    def documents() -> Mapping[str, str]:
        with pymongo.timeout(LIMIT_S * pace):
            return {
                f"{name} {document.pop('_id')}": shortened_text(
                    repr(dict(sorted(document.items())))
                )
                for name in database.list_collection_names()
                for document in database[name].find()
            }

    applied = hello(member, LIMIT_S * pace)["lastWrite"]["opTime"]
    with pymongo.timeout(LIMIT_S * pace):
        hashes = database.command("dbHash")["collections"]
    position = f"term {applied['t']}, time {applied['ts'].time}.{applied['ts'].inc}"
    return Replica(hashes, position, details=documents)
