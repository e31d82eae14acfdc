"""PostgreSQL's maintenance, for the fault `admin`."""

from collections.abc import Mapping
from functools import partial

from splitbrain.core.host import Topology
from splitbrain.core.system import AdminCommand
from splitbrain.system_under_test.databases.postgres.client import connect
from splitbrain.system_under_test.databases.shared.admin import LIMIT_S, at_primary


def _run(statement: str, topology: Topology, node: str) -> object:
    limit_ms = round(1000 * LIMIT_S * topology.pace)
    with connect(topology.addresses[node], topology.pace, statement_timeout=limit_ms) as connection:
        return connection.execute(statement.encode()).statusmessage


COMMANDS: Mapping[str, AdminCommand] = {
    "checkpoint": partial(_run, "checkpoint"),
    "vacuum": at_primary(partial(_run, "vacuum (freeze, analyze)")),
    "vacuum-full": at_primary(partial(_run, "vacuum full register, element, entry, account")),
}
