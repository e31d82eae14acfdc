"""Plug-ins that inherit get working defaults and typed promises."""

import pickle
import re
import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain import (
    Anomaly,
    At,
    Checker,
    ConnectedClient,
    Evidence,
    Fault,
    History,
    Need,
    Nemesis,
    Ok,
    Schedule,
    Status,
    System,
    Topology,
    Verdict,
    judge,
    override,
)
from splitbrain.catalog.system_adapter import SystemAdapter
from splitbrain.checkers.shared.adapter import adapt_checker
from splitbrain.core.errors import ContractError
from splitbrain.core.operation import REGISTER
from splitbrain.core.plugin import implemented
from splitbrain.core.run import Plan
from splitbrain.runs.simulate import simulate
from splitbrain.system_under_test.databases.etcd.system import Etcd
from splitbrain.system_under_test.protocols.etcd import EtcdProtocol
from splitbrain.system_under_test.reference.raft.system import RaftSystem
from splitbrain.user_code.adapter import warnings_of
from splitbrain.user_code.references import passing

LEASE = {"lock_lease_s": 2.0}
ETCD = {"recovery_bound_s": 15.0, "stops_on_corruption": True, **LEASE}
TOPOLOGY = Topology(addresses={"n1": "127.0.0.1"})


def loaded(*bases, **members):
    return SystemAdapter.of(type("MyDb", bases, {"daemons": lambda *_: [], **members})(), "my.py")


class Client(ConnectedClient):
    def connect(self, timeout_s):
        return self.address

    def read(self, connection, key, argument):
        return Ok(connection)


class CutAll(Nemesis):
    @override
    def inject(self, testbed, resolved):
        drops = {node: frozenset(testbed.nodes) - {node} for node in testbed.nodes}
        return testbed.network.cut(resolved.fault.id, drops)


class NotEmpty(Checker):
    def check(self, evidence):
        anomalies = [] if len(evidence.history) else [Anomaly(name="empty", explanation="it is")]
        return Verdict.of(anomalies, operations=len(evidence.history))


def cut_for_a_while(tested, nemesis=CutAll, checker=NotEmpty):
    cut = Fault(id="cut", kind="CutAll", start=At(1.0), duration_s=3.0)
    with passing(to_children=False) as name_of:
        plan = Plan(
            system=name_of(tested),
            workload="register",
            nemeses=(name_of(nemesis),),
            checkers=(name_of(checker),),
            schedule=Schedule((cut,)),
            cluster="sim",
            node_count=3,
            time_limit_s=6.0,
            rate_hz=20.0,
        )
        return simulate(plan)


def test_a_client_class_gives_clients_and_operations():
    tested = loaded(System, client_class=Client)
    assert (tested.name, tested.functions, tested.facts) == ("mydb", {"read"}, {})
    client = tested.client(REGISTER, TOPOLOGY)()
    client.open("n1", 0)
    assert client.invoke("read", 1, None, 1.0) == Ok("127.0.0.1")
    assert implemented(tested.primaries) is None


def test_a_protocol_replaces_only_defaults():
    protocol = EtcdProtocol()
    protocol.default_workload = "set"
    assert loaded(System, client=protocol).default_workload == "set"
    assert (
        loaded(System, client=protocol, default_workload="register").default_workload == "register"
    )


@pytest.mark.thorough
def test_the_default_heal_undoes_what_facets_did():
    result = cut_for_a_while("raft")
    assert result.verdicts["recovery"].valid
    assert result.verdicts["not-empty"].valid


@pytest.mark.thorough
def test_a_promised_availability_is_checked():
    result = cut_for_a_while(type("Promising", (RaftSystem,), {"availability": 0.99}))
    assert result.verdicts["availability"].status is Status.INVALID


@pytest.mark.thorough
def test_a_run_warns_of_near_misses_in_every_kind_of_plugin():
    result = cut_for_a_while(
        type("Promising", (RaftSystem,), {"facts": {"availabilty": 0.99, "shards": 3}}),
        type("CutAll", (CutAll,), {"effect": ["cuts-messages"]}),
        type("NotEmpty", (NotEmpty,), {"need": ()}),
    )
    meant = re.findall(r"did you mean '(\w+)'", "".join(result.warnings))
    assert meant == ["availability", "effects", "needs"]


def test_a_method_that_the_class_calls_is_no_near_miss():
    tested = loaded(System, leader=lambda self: "n1", after_start=lambda self, _: self.leader())
    assert warnings_of(tested) == ()


def test_a_near_miss_in_the_client_is_named():
    client = type("Own", (ConnectedClient,), {"error": {}, "closed": False})
    (warning,) = warnings_of(loaded(System, client_class=client))
    assert warning == "the system's client has 'error': did you mean 'errors'?"


def test_log_files_belong_to_a_daemon():
    assert "DaemonSpec(logs=" in warnings_of(loaded(System, log_files=["/log"]))[0]
    assert not warnings_of(loaded(System, log_files=[], after_start=lambda self, _: self.log_files))


def test_a_checker_needs_a_history_by_default():
    assert judge(Evidence(), NotEmpty()).reasons == ("there is no evidence of the kind 'history'",)
    assert adapt_checker(type("Own", (NotEmpty,), {"needs": [Need.LOGS]})()).needs == {Need.LOGS}
    copy = pickle.loads(pickle.dumps(adapt_checker(NotEmpty())))
    assert copy.check(Evidence(history=History.of([]))).status is Status.INVALID


@pytest.mark.parametrize(
    ("base", "members", "facts"),
    [
        (System, {"initial": 0, "facts": {"own": 1}}, {"initial": 0, "own": 1}),
        (System, {"consistency_levels": {"set": "eventual"}}, {"set": "eventual"}),
        (System, {"__init__": lambda self: setattr(self, "failover_s", 2)}, {"failover_s": 2}),
        (System, {"__init__": lambda self: setattr(self, "facts", {"own": 1})}, {"own": 1}),
        (Etcd, {"failover_s": 2}, {**ETCD, "failover_s": 2}),
        (Etcd, {"facts": {**Etcd.facts, "own": 1}}, {**ETCD, "own": 1}),
        (Etcd, {"facts": {}}, LEASE),
        (Etcd, {"facts": {}, "client": lambda *_: None}, {}),
        (object, {"facts": {}, "initial": 100, "availability": "high"}, {}),
    ],
)
def test_promises_are_stored_as_facts(base, members, facts):
    assert loaded(base, **members).facts == facts


def test_a_promise_that_does_not_count_is_named():
    assert "inherits from splitbrain.System" in warnings_of(loaded(object, failover_s=2))[0]
    assert "has 3 instead" in warnings_of(loaded(System, failover_s=2, facts={"failover_s": 3}))[0]


@pytest.mark.parametrize(
    ("name", "value"), [("availability", 99), ("recovery_bound_s", "15"), ("failover_s", 0)]
)
def test_an_impossible_promise_is_refused(name, value):
    with pytest.raises(ContractError, match=f"my.py: '{name}' must be"):
        loaded(System, **{name: value})


@pytest.mark.parametrize("value", ["libaio1", b"", ["libaio1", 1], 1])
def test_only_a_collection_of_strings_passes_for_a_list_of_strings(value):
    tested = loaded(System, packages_with_home=value)
    assert tested.packages_with_home == ()
    (warning,) = warnings_of(tested)
    assert "'packages_with_home' is ignored: it is not a list of strings" in warning


@pytest.mark.parametrize(
    ("needed", "is_used"),
    [({"unsettled": lambda *_: None}, True), ({"unsettled": lambda _: None}, False), ({}, False)],
    ids=["usable", "wrong signature", "missing"],
)
def test_a_method_is_used_only_if_the_one_that_it_needs_is_usable(needed, is_used):
    tested = loaded(System, survives_wipe=lambda *_: True, **needed)
    assert (implemented(tested.survives_wipe) is not None) == is_used
    is_warned = "'survives_wipe' is not used without 'unsettled'" in "".join(warnings_of(tested))
    assert is_warned != is_used


TYPED = """
from splitbrain import Checker, Evidence, Nemesis, Program, RedisProtocol, ResolvedFault, System
from splitbrain import Testbed, Topology, Verdict, override
from splitbrain import Sytem  # wrong

class Db(System):
    recovery_bound_s = 15
    failover_s = "5"  # wrong
    client_class = int  # wrong
    def __init__(self) -> None:
        self.name = "db"
    @override
    def primary(self, topology: Topology) -> tuple[str, ...]: return ()  # wrong
    def unsettled(self, topology: Topology) -> bool: return False  # wrong

class Known(System):
    client = RedisProtocol(port=1)

class Foreign(System):
    client = Program("./client")

class Cut(Nemesis):
    effects = ("cuts-messages",)
    runs_alone = "yes"  # wrong
    @override
    def inject(self, testbed: Testbed, fault: ResolvedFault) -> dict[str, int]: return {}
    @override
    def heel(self) -> None: ...  # wrong

class Books(Checker):
    needs = ["history"]  # wrong
    @override
    def check(self, evidence: Evidence) -> Verdict:
        evidence.history.frames()  # wrong
        return Verdict.of([], operations=len(evidence.history))

import asyncio
import numpy as np
from splitbrain import ConnectedClient, Ok, Role, Workload, judge
from splitbrain.pytest_plugin import Runner

class Connected(ConnectedClient[asyncio.StreamWriter]):
    async def connect(self, timeout_s: float) -> asyncio.StreamWriter:
        return (await asyncio.open_connection(self.address, 1))[1]
    async def disconnect(self, connection: asyncio.StreamWriter) -> None: ...

class Mistaken(ConnectedClient[int]):
    async def connect(self, timeout_s: float) -> str: return ""  # wrong

class Plain:
    async def open(self, node: str, session: int) -> None: ...
    async def invoke(self, f: str, key: object, argument: object, timeout_s: float) -> Ok:
        return Ok()
    def close(self) -> None: ...

class App(System):
    client_class, default_workload, checkers = Connected, Workload, [Books(), "stats"]
    roles = {"db": Role(1, system=Db)}

class Other(System):
    client_class = Plain
    default_workload = 3  # wrong

def test(splitbrain: Runner) -> None:
    run = splitbrain.run(system=App, nemesis=["kill", Cut], checker=Books(), options={"size": 1})
    splitbrain.hunt(duration="1m", system=App(), nemesis={Cut: "db"})
    judge(run.history, Books)
    Verdict.of([], total=np.int64(1))
    from splitbrain import Ok, op
    jobs, balances = [1, 2], {"ann": [1.5]}
    Ok(jobs), Ok(balances), Verdict.of([], jobs=jobs), judge([op("paid", result=jobs)], Books)
    sum(job + read.argument["fee"] for read in run.history for job in read.result)
    Ok({1, 2})  # wrong
    Ok(b"1")  # wrong
    splitbrain.run(sytem=3)  # wrong
    splitbrain.run(system=3)  # wrong
"""


@pytest.mark.thorough
def test_mypy_reports_wrong_types_and_misspelt_overrides(repository: Path, tmp_path: Path):
    (file := tmp_path / "typed.py").write_text(TYPED)
    command = [sys.executable, "-m", "mypy", "--strict", str(file)]
    output = subprocess.run(command, cwd=repository, capture_output=True, text=True).stdout
    reported = {int(line) for line in re.findall(r"typed.py:(\d+): error", output)}
    wrong = {number for number, line in enumerate(TYPED.splitlines(), 1) if "# wrong" in line}
    assert reported == wrong, output
