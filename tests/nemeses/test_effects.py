"""Faults are judged by what they do, whatever their name."""

import threading
import time
from contextlib import nullcontext
from dataclasses import fields, replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from deployments import make_deployment
from msgspec import structs

from splitbrain import catalog
from splitbrain.catalog.builtins import NEMESES
from splitbrain.checkers.every_run.logs import Logs
from splitbrain.checkers.protocols.members.outages import Outages
from splitbrain.core.effects import BUILT_IN_FAULTS, Effect, declared_effects
from splitbrain.core.errors import ContractError, HarnessError
from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.facets import Facets, Testbed
from splitbrain.core.fault import ResolvedFault
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.tcp_messages import Hit, Message
from splitbrain.engine.controller.faults.fault_scheduler import ActiveSchedule
from splitbrain.nemeses.schedules.varied_faults import only_ends_daemons
from splitbrain.nemeses.shared.adapter import NemesisAdapter
from splitbrain.pytest_plugin import Runner
from splitbrain.system_under_test.schedules import fault, schedule

NODES = ("n1", "n2", "n3")
PARAMS = {
    "packets": {"shape": "delay", "delay_ms": 5},
    "clock": {"shape": "jump", "offset_s": 5},
    "upgrade": {"release": "2"},
    "stress": {"cpu": 1},
    "restart": {"down_s": 0.1},
}
FULL = "panic: no space left on device"
DAMAGED = 'Traceback (most recent call last):\n  File "db.py", line 1\nOSError: bad checksum\n'


def willing_testbed() -> Testbed:
    """Return a testbed on which every fault takes hold at once."""
    facets = {item.name: Mock() for item in fields(Facets)}
    facets["resets"].reset.return_value = {"n2": {"resets": 1}}
    facets["taps"].arm.return_value = ("n2", 1)
    message = Message(
        client="n1", server="n2", client_port=1, server_port=2, is_reply=True, text=""
    )
    facets["taps"].strike.return_value = Hit(message=message, struck_ns=0)
    facets["data_files"].trap.return_value = {"n2": {"call": "write"}}
    facets["threads"].pause.return_value = {"n2": {"at": "before send"}}
    facets["pods"] = SimpleNamespace(
        remove=lambda node, **_: {"pod": node}, is_ending=lambda _: False
    )
    daemons = Mock(spec=["kill", "terminate", "pause", "heal", "running"])
    daemons.running.return_value = {"server": False}
    for act in (daemons.kill, daemons.terminate, daemons.pause, facets["disks"].corrupt):
        act.return_value = {"n2": {"done": True}}
    members = {*NODES}
    return Testbed(
        nodes=NODES,
        host=Mock(),
        daemons=daemons,
        members=SimpleNamespace(
            current=lambda: tuple(members),
            change=lambda wish, node: getattr(members, wish)(node),
        ),
        later=Mock(),
        upgrade=Mock(),
        admin={"compact": Mock()},
        kept_by_wipe=(),
        failpoints=dict.fromkeys(NODES, ("127.0.0.1", 0)),
        cancels=Mock(),
        pace=0.001,
        **facets,
    )


def evidence_of(nemesis, **params) -> Evidence:
    """Inject a fault on n2, and heal it."""
    records = []
    scheduler = ActiveSchedule(
        testbed=willing_testbed(),
        nemeses={nemesis.kind: nemesis},
        schedule=schedule(fault("f", nemesis.kind, 0.0, None, ["n2"], **params)),
        journal=SimpleNamespace(lock=threading.Lock(), append=records.append),
        seed=1,
        make_watch=None,
    )
    scheduler.begin()
    # The scheduler has a deadline, after which it is missed.
    while not scheduler.describe_active_faults():
        time.sleep(scheduler.advance())
        assert records[-1].error is None
    assert not scheduler.heal_all()
    events = [(at, structs.replace(event, time_ns=at)) for at, event in enumerate(records)]
    return Evidence(faults=tuple(events))


def excused(evidence: Evidence) -> set[tuple[str, str]]:
    """Return the panics that are no crash, each with its node."""
    logs = [Log(node=node, daemon="d", text=text) for node in NODES for text in (FULL, DAMAGED)]
    return {
        (log.node, log.text) for log in logs if Logs().check(replace(evidence, logs=(log,))).valid
    }


@pytest.mark.parametrize(
    ("daemons", "command_count", "has_killed"),
    [
        ({}, 0, False),
        ({"n2": {"server": []}}, 0, False),
        ({"n2": {"server": [7], "unproved": "another process serves its port"}}, 0, False),
        ({"n2": {"server": [7]}}, 0, True),
        ({}, 1, True),
    ],
)
def test_a_kill_at_a_message_must_end_a_process(daemons, command_count, has_killed):
    testbed = willing_testbed()
    testbed.daemons.kill.return_value = daemons
    testbed.taps.kill_commands.return_value = command_count
    wanted = fault("f", "message", 0.0, None, ["n2"], shape="server-killed")
    with nullcontext() if has_killed else pytest.raises(HarnessError, match="process"):
        catalog.nemesis("message").inject(testbed, ResolvedFault(fault=wanted, nodes=("n2",)))
    assert testbed.taps.strike.called == has_killed


def own(**members):
    return NemesisAdapter.of(SimpleNamespace(**{"heal": Mock(), **members}), "own")


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("kind", [kind for kind in NEMESES if kind not in ("branch", "signal")])
def test_a_built_in_nemesis_is_judged_alike_under_another_name(kind, monkeypatch):
    monkeypatch.setattr("splitbrain.nemeses.failpoint._Server.advance", lambda *_: {"point": 1})
    built_in, other = catalog.nemesis(kind), catalog.nemesis(kind)
    built_in.deployment = other.deployment = make_deployment()
    renamed = own(resolve=other.resolve, inject=other.inject, heal=other.heal)
    expected, found = (evidence_of(one, **PARAMS.get(kind, {})) for one in (built_in, renamed))
    effects = fault_lives(found.faults)[0].effects
    assert effects == fault_lives(expected.faults)[0].effects
    assert effects.keys() <= declared_effects(built_in)
    assert effects.keys() & {*BUILT_IN_FAULTS[kind]}
    lines = {"disk": FULL, "fsync": FULL, "file-error": FULL, "corruption": DAMAGED}
    panics = {("n2", lines[kind])} if kind in lines else set()
    assert excused(found) == excused(expected) == panics
    assert Outages.of(found.faults, 100) == Outages.of(expected.faults, 100)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "kind",
    [
        "kill",
        "power",
        "partition",
        *(
            pytest.param(kind, marks=pytest.mark.slow("CI renames three other kinds"))
            for kind in ("pause", "restart")
        ),
    ],
)
def test_a_run_keeps_its_verdicts_when_its_nemesis_is_renamed(kind, tmp_path):
    (tmp_path / "own.py").write_text(
        f"from splitbrain import catalog\nIT = catalog.nemesis({kind!r})\n"
        "class Own:\n    resolve, inject, heal = IT.resolve, IT.inject, IT.heal\n"
    )
    target = ["n2"] if kind == "partition" else "all"
    runs = [
        Runner(cluster="sim", store=tmp_path, seed=1).run(
            schedule=schedule(fault("f", name, 2.0, 2.0, target)), nodes=3, time_limit_s=6
        )
        for name in (kind, f"{tmp_path}/own.py:Own")
    ]
    assert [run.valid for run in runs] == [True, True], runs[1].explanation
    assert runs[0].result.verdicts["stats"] == runs[1].result.verdicts["stats"]
    (life,) = fault_lives(runs[1].result.evidence.faults)
    assert (Effect.HOLDS_DOWN in life.effects) == (kind in ("kill", "pause"))


def test_commands_count_for_what_their_nemesis_declares():
    def inject(testbed, resolved):
        testbed.host("n2").run(["fallocate"])

    assert excused(evidence_of(own(inject=inject, effects=["denies-writes"]))) == {("n2", FULL)}
    undeclared = evidence_of(own(inject=inject, kind="disk"))
    assert fault_lives(undeclared.faults)[0].effects == {Effect.UNKNOWN: ["n2"]}
    assert not excused(undeclared)


def test_effects_are_those_of_the_calls_not_of_the_target():
    def inject(testbed, resolved):
        testbed.disks.corrupt(corruptions={"n3": None})

    assert excused(evidence_of(own(inject=inject))) == {("n3", DAMAGED)}
    assert not excused(evidence_of(catalog.nemesis("disk"), shape="slow", slow_ms=5))


@pytest.mark.parametrize("effects", ["ends-process", ["kills"], 3])
def test_wrong_effects_are_refused_with_the_right_ones(effects):
    with pytest.raises(ContractError, match="'effects' must be a list of some of ends-process"):
        own(inject=Mock(), effects=effects)


def test_kinds_that_only_end_daemons_are_drawn_as_one():
    found = {kind for kind in NEMESES if only_ends_daemons(catalog.nemesis(kind))}
    assert found - {"rolling-restart"} == {"kill", "stop", "restart", "reboot", "power"}
    assert only_ends_daemons(own(inject=Mock(), effects=["ends-process"]))
