"""splitbrain: break a cluster on purpose, and prove what it promised.

The public names are loaded on first use, so that ``import splitbrain`` stays cheap.
"""

import importlib
from typing import TYPE_CHECKING

from splitbrain.version import __version__

_PUBLIC = {
    name: module
    for module, names in {
        "splitbrain.core.client": "AsyncClient Client ClientFactory Fail Info Ok Reply",
        "splitbrain.core.errors": "HarnessError NotHealedYetError NotInjectedYetError "
        "GuardWarning NotReadyYetError StepError UsageError WaitTimeoutError",
        "splitbrain.core.evidence": "Evidence Log Need Trace",
        "splitbrain.core.facets": "DiskFault DnsFault FileCorruption PacketFault Skew "
        "StressLoad Testbed",
        "splitbrain.core.fault": "After At ClusterView Condition DrawContext Fault Injection "
        "ResolvedFault Schedule When",
        "splitbrain.core.guarantee": "Guarantee",
        "splitbrain.core.history": "History",
        "splitbrain.core.operation": "Function Operation Outcome Vocabulary",
        "splitbrain.core.replica": "Replica",
        "splitbrain.core.roles": "Role",
        "splitbrain.core.system": "DaemonSpec LogLines System",
        "splitbrain.core.verdict": "Anomaly Checker Status Timing Verdict",
        "splitbrain.core.objectives": "Objectives",
        "splitbrain.core.workload": "Floor Load",
        "splitbrain.generators.processes": "Completion Process",
        "splitbrain.workloads.shared.workload": "Workload",
        "splitbrain.checkers.registers.linearizable": "Linearizable",
        "splitbrain.checkers.every_run.stats": "Stats",
        "splitbrain.formats.recorder": "Recorder",
        "splitbrain.formats.checking.check": "judge load_evidence",
        "splitbrain.core.literal_history": "op",
        "splitbrain.system_under_test.client.connected_client": "ConnectedClient Meaning",
        "splitbrain.system_under_test.client.every_node": "ask_every_node no_common_leader",
        "splitbrain.system_under_test.client.http_connection": "HTTPConnection",
        "splitbrain.system_under_test.client.program": "Program",
        "splitbrain.core.nemesis": "Nemesis Proof",
        "typing": "override",
        "splitbrain.core.host": "Host Topology",
        "splitbrain.core.effects": "Effect",
        "splitbrain.core.fault_history": "FaultLife FaultWindow fault_lives",
        "splitbrain.core.fault_operations": "during_faults",
        "splitbrain.core.journal": "FaultEvent FaultState",
        "splitbrain.core.randomness": "Keyed",
        "splitbrain.core.value": "Value",
        "splitbrain.releases.conda": "CondaPackage",
        "splitbrain.system_under_test.client.home": "program",
        "splitbrain.nemeses.shared.node_fault": "require_ready",
    }.items()
    for name in names.split()
}
"""The module of each public name."""
_PUBLIC |= {  # not in `__all__`, since `import *` must work without the libraries that they need
    f"{name}Protocol": f"splitbrain.system_under_test.protocols.{name.lower()}"
    for name in ("Postgres", "MySql", "Redis", "Etcd", "MongoDb", "Kafka")
}
_PUBLIC |= {  # nor these, which need pytest
    "ActiveFault": "splitbrain.pytest_plugin.steps.faults",
    "ArmedFault": "splitbrain.pytest_plugin.steps.faults",
    "AsyncCluster": "splitbrain.pytest_plugin.steps.aio_types",
    "Attempt": "splitbrain.pytest_plugin.steps.attempt",
    "LiveHost": "splitbrain.pytest_plugin.steps.hosts",
    "RunningCommand": "splitbrain.pytest_plugin.steps.hosts",
    "LiveClient": "splitbrain.pytest_plugin.steps.client",
    "LiveCluster": "splitbrain.pytest_plugin.steps.cluster",
    "PendingOperation": "splitbrain.pytest_plugin.steps.client",
}

__all__ = [
    "After",
    "Anomaly",
    "AsyncClient",
    "At",
    "Checker",
    "Client",
    "ClientFactory",
    "ClusterView",
    "Completion",
    "CondaPackage",
    "Condition",
    "ConnectedClient",
    "DaemonSpec",
    "DiskFault",
    "DnsFault",
    "DrawContext",
    "Effect",
    "Evidence",
    "Fail",
    "Fault",
    "FaultEvent",
    "FaultLife",
    "FaultState",
    "FaultWindow",
    "FileCorruption",
    "Floor",
    "Function",
    "Guarantee",
    "GuardWarning",
    "HTTPConnection",
    "HarnessError",
    "History",
    "Host",
    "Info",
    "Injection",
    "Keyed",
    "Linearizable",
    "Load",
    "Log",
    "LogLines",
    "Meaning",
    "Need",
    "Nemesis",
    "NotHealedYetError",
    "NotInjectedYetError",
    "NotReadyYetError",
    "Objectives",
    "Ok",
    "Operation",
    "Outcome",
    "PacketFault",
    "Process",
    "Program",
    "Proof",
    "Recorder",
    "Replica",
    "Reply",
    "ResolvedFault",
    "Role",
    "Schedule",
    "Skew",
    "Stats",
    "Status",
    "StepError",
    "StressLoad",
    "System",
    "Testbed",
    "Timing",
    "Topology",
    "Trace",
    "UsageError",
    "Value",
    "Verdict",
    "Vocabulary",
    "WaitTimeoutError",
    "When",
    "Workload",
    "__version__",
    "ask_every_node",
    "during_faults",
    "fault_lives",
    "judge",
    "load_evidence",
    "no_common_leader",
    "op",
    "override",
    "program",
    "require_ready",
]

if TYPE_CHECKING:
    from typing import override

    from splitbrain.checkers.every_run.stats import Stats
    from splitbrain.checkers.registers.linearizable import Linearizable
    from splitbrain.core.client import AsyncClient, Client, ClientFactory, Fail, Info, Ok, Reply
    from splitbrain.core.effects import Effect
    from splitbrain.core.errors import (
        GuardWarning,
        HarnessError,
        NotHealedYetError,
        NotInjectedYetError,
        NotReadyYetError,
        StepError,
        UsageError,
        WaitTimeoutError,
    )
    from splitbrain.core.evidence import Evidence, Log, Need, Trace
    from splitbrain.core.facets import (
        DiskFault,
        DnsFault,
        FileCorruption,
        PacketFault,
        Skew,
        StressLoad,
        Testbed,
    )
    from splitbrain.core.fault import (
        After,
        At,
        ClusterView,
        Condition,
        DrawContext,
        Fault,
        Injection,
        ResolvedFault,
        Schedule,
        When,
    )
    from splitbrain.core.fault_history import FaultLife, FaultWindow, fault_lives
    from splitbrain.core.fault_operations import during_faults
    from splitbrain.core.guarantee import Guarantee
    from splitbrain.core.history import History
    from splitbrain.core.host import Host, Topology
    from splitbrain.core.journal import FaultEvent, FaultState
    from splitbrain.core.literal_history import op
    from splitbrain.core.nemesis import Nemesis, Proof
    from splitbrain.core.objectives import Objectives
    from splitbrain.core.operation import Function, Operation, Outcome, Vocabulary
    from splitbrain.core.randomness import Keyed
    from splitbrain.core.replica import Replica
    from splitbrain.core.roles import Role
    from splitbrain.core.system import DaemonSpec, LogLines, System
    from splitbrain.core.value import Value
    from splitbrain.core.verdict import Anomaly, Checker, Status, Timing, Verdict
    from splitbrain.core.workload import Floor, Load
    from splitbrain.formats.checking.check import judge, load_evidence
    from splitbrain.formats.recorder import Recorder
    from splitbrain.generators.processes import Completion, Process
    from splitbrain.nemeses.shared.node_fault import require_ready
    from splitbrain.pytest_plugin.steps.aio_types import AsyncCluster as AsyncCluster
    from splitbrain.pytest_plugin.steps.attempt import Attempt as Attempt
    from splitbrain.pytest_plugin.steps.client import (
        LiveClient as LiveClient,
    )
    from splitbrain.pytest_plugin.steps.client import (
        PendingOperation as PendingOperation,
    )
    from splitbrain.pytest_plugin.steps.cluster import LiveCluster as LiveCluster
    from splitbrain.pytest_plugin.steps.faults import ActiveFault as ActiveFault
    from splitbrain.pytest_plugin.steps.faults import ArmedFault as ArmedFault
    from splitbrain.pytest_plugin.steps.hosts import LiveHost as LiveHost
    from splitbrain.pytest_plugin.steps.hosts import RunningCommand as RunningCommand
    from splitbrain.releases.conda import CondaPackage
    from splitbrain.system_under_test.client.connected_client import ConnectedClient, Meaning
    from splitbrain.system_under_test.client.every_node import ask_every_node, no_common_leader
    from splitbrain.system_under_test.client.home import program
    from splitbrain.system_under_test.client.http_connection import HTTPConnection
    from splitbrain.system_under_test.client.program import Program
    from splitbrain.system_under_test.protocols.etcd import EtcdProtocol as EtcdProtocol
    from splitbrain.system_under_test.protocols.kafka import KafkaProtocol as KafkaProtocol
    from splitbrain.system_under_test.protocols.mongodb import MongoDbProtocol as MongoDbProtocol
    from splitbrain.system_under_test.protocols.mysql import MySqlProtocol as MySqlProtocol
    from splitbrain.system_under_test.protocols.postgres import PostgresProtocol as PostgresProtocol
    from splitbrain.system_under_test.protocols.redis import RedisProtocol as RedisProtocol
    from splitbrain.workloads.shared.workload import Workload


def _load_public_name(name: str) -> object:
    module = _PUBLIC.get(name)
    if module is None:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(module), name)


if not TYPE_CHECKING:  # a type checker that saw this would accept any name
    __getattr__ = _load_public_name
