"""Any server that speaks the protocol of MongoDB.

The clients are those of the included database. The base class `KnownProtocol` points them at the
user's server, and documents the methods here. Where a workload's consistency level is None, nothing
is promised to it.
"""

from collections.abc import Mapping
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Any, ClassVar

import pymongo
from pymongo.errors import CollectionInvalid

from splitbrain.core.host import Topology
from splitbrain.core.operation import OPENING_BALANCES
from splitbrain.system_under_test.databases.mongodb import client
from splitbrain.system_under_test.databases.mongodb.client import Connection
from splitbrain.system_under_test.databases.mongodb.system import MongoDb
from splitbrain.system_under_test.protocols.protocol import (
    ANSWER_LIMIT_S,
    SET_UP_LIMIT_S,
    KnownProtocol,
    Port,
)


@dataclass(kw_only=True, eq=False)
class MongoDbProtocol(KnownProtocol):
    """Our clients of MongoDB: `client = MongoDbProtocol(port=27017)`."""

    port: Port = client.PORT

    name = "mongodb-protocol"
    clients = client.DATA_TYPES
    stores_texts = MongoDb.stores_texts
    levels: ClassVar = {"queue": "fifo-queue", "list-append": "snapshot-isolation"}

    def driver_settings(self) -> Mapping[str, Any]:
        login = {"username": self.user, "password": self.password} if self.user else {}
        tls = {"tls": True, "tlsInsecure": True} if self.tls else {}
        return {"port": self.port, "w": "majority", "journal": True, **login, **tls}

    def connect(self, address: str, timeout_s: float) -> Connection:
        """Connect with linearizable reads, except to a standalone server, which refuses them."""
        # `client.connections` takes a topology, so wrap the address in one whose node is named "".
        single_node = Topology(addresses={"": address})
        with closing(client.connections(single_node)[""]) as hello_connection:
            answer = client.hello(hello_connection, timeout_s)
        # A member of a replica set reports its "setName". The router of a sharded cluster, mongos,
        # reports "isdbgrid".
        is_replicated = "setName" in answer or answer.get("msg") == "isdbgrid"
        level = "linearizable" if is_replicated else None
        return client.connections(single_node, readConcernLevel=level)[""]

    def start_session(self, connection: Connection) -> bool:
        """Return whether the node accepts writes."""
        return bool(client.hello(connection, ANSWER_LIMIT_S).get("isWritablePrimary"))

    def set_up(self, connection: Connection) -> None:
        database = connection[client.DATABASE]
        with pymongo.timeout(SET_UP_LIMIT_S):
            for name in client.COLLECTIONS:
                # This error means that the collection exists already.
                with suppress(CollectionInvalid):
                    database.create_collection(name)
            for name, value in OPENING_BALANCES.items():
                opening = {"$setOnInsert": {"value": value}}
                database["account"].update_one({"_id": name}, opening, upsert=True)

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        # Clients require shared connections as an argument, but here they use `connect` instead.
        return {"shared": {}}
