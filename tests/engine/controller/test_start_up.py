"""Daemons start in their order, and steps after the start are repeated until they succeed."""

import shlex
from functools import partial
from types import SimpleNamespace

import pytest

from splitbrain import DaemonSpec, Role
from splitbrain.catalog.system_adapter import SystemAdapter
from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.host import Topology
from splitbrain.core.roles import assign_nodes_to_roles
from splitbrain.core.system import System
from splitbrain.engine.controller.control import Control
from splitbrain.engine.controller.start_up import StartUp, start_order
from splitbrain.user_code.role_systems import WithRoleSystems

ADDRESSES = {"n1": "127.0.0.1", "n2": "127.0.0.2", "n3": "127.0.0.3"}


def spec(name: str, after=()) -> DaemonSpec:
    return DaemonSpec(name=name, argv=("/bin/true",), after=after)


class Impatient(Control):
    def wait(self, timeout_s):
        return False


def start(system, events: list, roles=None, limit_s: float = 60.0) -> list[str]:
    """Start a system on hosts that record which daemons run; return what was waited for."""
    topology = Topology(
        addresses=ADDRESSES, roles=assign_nodes_to_roles(roles or {}, {}, [*ADDRESSES])
    )
    cluster = SimpleNamespace(topology=topology, is_attached=False)
    hosts = SimpleNamespace(start=lambda due: events.append([n for n in due if due[n]]))
    specs = {node: system.daemons(node, topology) for node in ADDRESSES}
    shown: list[str] = []
    StartUp(cluster, hosts, Impatient(), limit_s, shown.append).perform(system, specs)
    return shown


def plain(**members) -> System:
    members.setdefault("daemons", lambda node, topology: [spec("own")])
    return SystemAdapter(SimpleNamespace(**members), "own")


def test_a_daemon_starts_after_all_of_a_name_and_after_its_like_on_earlier_nodes() -> None:
    gateway = spec("gateway", ("master", "gateway"))
    specs = {"n1": [gateway, spec("master")], "n2": [gateway], "n3": [spec("volume", "master")]}
    assert [*start_order(specs)] == [
        [("n1", "master")],
        [("n1", "gateway"), ("n3", "volume")],
        [("n2", "gateway")],
    ]


def test_an_impossible_order_is_refused() -> None:
    with pytest.raises(UsageError, match="a starts after 'c', which no node has"):
        [*start_order({"n1": [spec("a", "c")]})]
    with pytest.raises(UsageError, match="a starts after b starts after a"):
        [*start_order({"n1": [spec("a", "b")], "n2": [spec("b", "a")]})]


def test_after_start_is_repeated_and_the_reason_is_shown() -> None:
    errors = [OSError("status 503"), OSError("refused")]

    def after_start(topology):
        if errors:
            raise errors.pop()
        return "ignored"

    shown = start(plain(after_start=after_start), [])
    assert not errors
    assert shown[-1].startswith("after_start: OSError: status 503")


def test_a_daemon_with_the_name_of_its_node_is_named_once() -> None:
    system = plain(daemons=lambda node, topology: [spec("n1")])
    assert start(system, [])[0] == "n1, n1 on n2, n1 on n3"


def test_after_start_that_never_succeeds_ends_the_run_with_its_error() -> None:
    with pytest.raises(SetupError, match="for after_start: ZeroDivisionError"):
        start(plain(after_start=lambda topology: 1 / 0), [], limit_s=0.0)


def test_the_reason_names_a_line_of_the_user_but_none_of_a_library() -> None:
    with pytest.raises(SetupError, match=r"\(test_start_up.py, line \d+\)$"):
        start(plain(after_start=lambda topology: shlex.split("'")), [], limit_s=0.0)
    of_library = partial(shlex.split, "'")  # as with a protocol, no code of the user is involved
    with pytest.raises(SetupError, match=r"No closing quotation$"):
        start(plain(after_start=of_library), [], limit_s=0.0)


def test_a_mistake_in_after_start_is_not_repeated() -> None:
    with pytest.raises(AttributeError):
        start(plain(after_start=lambda topology: topology.adresses), [])


def test_the_system_of_a_role_is_set_up_and_settled_before_other_daemons_start() -> None:
    events, reasons = [], [None, "no leader"]
    part = plain(
        facts={},
        daemons=lambda node, topology: [spec("store")],
        after_start=lambda topology: events.append(topology.nodes),
        unsettled=lambda topology: reasons.pop(),
    )
    roles = {"gateway": Role(1), "store": Role(2, system="part")}
    shown = start(WithRoleSystems(plain(roles=roles), {"store": part}), events, roles)
    assert events == [["n2", "n3"], ("n2", "n3"), ["n1", "n2", "n3"]]
    assert shown.index("store: no leader") < shown.index("own on n1")
