"""The maintenance of MariaDB and MySQL, for the fault `admin`; `local` keeps it to one node."""

from functools import partial

import pymysql

from splitbrain.core.host import Topology
from splitbrain.system_under_test.databases.galera.client import PORT, USER
from splitbrain.system_under_test.databases.shared.admin import LIMIT_S, Command, at_primary


def commands(user: str) -> dict[str, Command]:
    """Return the commands, which are run as this user."""

    def run(statement: str, topology: Topology, node: str) -> object:
        address = topology.addresses[node]
        limit_s = LIMIT_S * topology.pace
        with pymysql.connect(
            host=address,
            port=PORT,
            user=user,
            database=USER,
            read_timeout=limit_s,
            ssl_disabled=True,
        ) as server:
            return f"{server.cursor().execute(statement)} rows"

    return {
        "flush-tables": partial(run, "flush local tables"),
        "flush-logs": partial(run, "flush local logs"),
        "optimize": at_primary(partial(run, "optimize table register, element, entry, account")),
    }
