"""MongoDB's maintenance, for the fault `admin`."""

from collections.abc import Mapping
from functools import partial

import pymongo

from splitbrain.core.host import Topology
from splitbrain.core.system import AdminCommand
from splitbrain.system_under_test.databases.mongodb import client
from splitbrain.system_under_test.databases.shared.admin import LIMIT_S, at_primary


def _run(database: str, commands: list[client.Document], topology: Topology, node: str) -> object:
    with client.connections(topology)[node] as server, pymongo.timeout(LIMIT_S * topology.pace):
        return [server[database].command(command)["ok"] for command in commands]


_COMPACT = [{"compact": name, "force": True} for name in client.COLLECTIONS]
_STEP_DOWN = {"replSetStepDown": 2, "secondaryCatchUpPeriodSecs": 1}
COMMANDS: Mapping[str, AdminCommand] = {
    "checkpoint": partial(_run, "admin", [{"fsync": 1}]),
    "compact": partial(_run, client.DATABASE, _COMPACT),
    "step-down": at_primary(partial(_run, "admin", [_STEP_DOWN])),
}
