"""splitbrain: break a cluster on purpose, and prove what it promised.

The public names are loaded on first use, so that ``import splitbrain`` stays cheap.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING

from splitbrain.core.former_names import former_names
from splitbrain.deprecated.forwarding import install
from splitbrain.version import __version__

_PUBLIC = {
    name: module
    for module, names in {
        "splitbrain.core.client": "AsyncClient Client Fail Info Ok",
        "splitbrain.core.errors": "HarnessError",
        "splitbrain.core.evidence": "Evidence",
        "splitbrain.core.facets": "Testbed",
        "splitbrain.core.fault": "At Fault Injection Nemesis Schedule",
        "splitbrain.core.guarantee": "Guarantee",
        "splitbrain.core.history": "History",
        "splitbrain.core.operation": "Operation Outcome Vocabulary",
        "splitbrain.core.replica": "Replica",
        "splitbrain.core.roles": "Role",
        "splitbrain.core.system": "DaemonSpec LogLines System",
        "splitbrain.core.verdict": "Anomaly Checker Status Verdict",
        "splitbrain.core.workload": "Floor Load",
        "splitbrain.generators.processes": "Completion Process",
        "splitbrain.workloads.workload": "Workload",
        "splitbrain.recorder": "Recorder",
        "splitbrain.checking.check": "judge",
        "splitbrain.system_under_test.client.connected_client": "ConnectedClient Meaning",
        "splitbrain.system_under_test.client.every_node": "ask_every_node no_common_leader",
        "splitbrain.system_under_test.client.http_connection": "HTTPConnection",
        "splitbrain.system_under_test.client.program": "Program",
    }.items()
    for name in names.split()
}
"""The module of each public name."""
_PUBLIC |= {  # not in `__all__`, since `import *` must work without the libraries that they need
    f"{name}Protocol": f"splitbrain.system_under_test.protocols.{name.lower()}"
    for name in ("Postgres", "MySql", "Redis", "Etcd", "MongoDb", "Kafka")
}

__all__ = [
    "Anomaly",
    "AsyncClient",
    "At",
    "Checker",
    "Client",
    "Completion",
    "ConnectedClient",
    "DaemonSpec",
    "Evidence",
    "Fail",
    "Fault",
    "Floor",
    "Guarantee",
    "HTTPConnection",
    "HarnessError",
    "History",
    "Info",
    "Injection",
    "Load",
    "LogLines",
    "Meaning",
    "Nemesis",
    "Ok",
    "Operation",
    "Outcome",
    "Process",
    "Program",
    "Recorder",
    "Replica",
    "Role",
    "Schedule",
    "Status",
    "System",
    "Testbed",
    "Verdict",
    "Vocabulary",
    "Workload",
    "__version__",
    "ask_every_node",
    "judge",
    "no_common_leader",
]

if TYPE_CHECKING:
    from splitbrain.checking.check import judge
    from splitbrain.core.client import AsyncClient, Client, Fail, Info, Ok
    from splitbrain.core.errors import HarnessError
    from splitbrain.core.evidence import Evidence
    from splitbrain.core.facets import Testbed
    from splitbrain.core.fault import At, Fault, Injection, Nemesis, Schedule
    from splitbrain.core.guarantee import Guarantee
    from splitbrain.core.history import History
    from splitbrain.core.operation import Operation, Outcome, Vocabulary
    from splitbrain.core.replica import Replica
    from splitbrain.core.roles import Role
    from splitbrain.core.system import DaemonSpec, LogLines, System
    from splitbrain.core.verdict import Anomaly, Checker, Status, Verdict
    from splitbrain.core.workload import Floor, Load
    from splitbrain.generators.processes import Completion, Process
    from splitbrain.recorder import Recorder
    from splitbrain.system_under_test.client.connected_client import ConnectedClient, Meaning
    from splitbrain.system_under_test.client.every_node import ask_every_node, no_common_leader
    from splitbrain.system_under_test.client.http_connection import HTTPConnection
    from splitbrain.system_under_test.client.program import Program
    from splitbrain.system_under_test.protocols.etcd import EtcdProtocol as EtcdProtocol
    from splitbrain.system_under_test.protocols.kafka import KafkaProtocol as KafkaProtocol
    from splitbrain.system_under_test.protocols.mongodb import MongoDbProtocol as MongoDbProtocol
    from splitbrain.system_under_test.protocols.mysql import MySqlProtocol as MySqlProtocol
    from splitbrain.system_under_test.protocols.postgres import PostgresProtocol as PostgresProtocol
    from splitbrain.system_under_test.protocols.redis import RedisProtocol as RedisProtocol
    from splitbrain.workloads.workload import Workload


def __getattr__(name: str) -> object:
    module = _PUBLIC.get(name)
    if module is None:
        return former_names(__name__)(name)
    return getattr(importlib.import_module(module), name)


install()
