"""How each member of a system combines with those of the systems that are its roles."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from splitbrain import DaemonSpec, System
from splitbrain.core.plugin import implemented, members_of
from splitbrain.core.system import LogLines
from splitbrain.user_code.role_systems import WithRoleSystems, reports_settling

OF_STORE = SimpleNamespace(nodes=("n2",))
TOPOLOGY = SimpleNamespace(role_of={"n1": "api", "n2": "store"}.get, of={"store": OF_STORE}.get)
LISTS = ("packages", "mounts", "code_packages", "kept_by_wipe")
COMBINED = {
    *LISTS,
    *("packages_with_home", "log_lines", "refuses_root", "needed_memory_mb"),
    *("facts", "recovery_bound_s", "settle_limit_s"),
    *("install", "daemons", "to_restart", "primaries", "unsettled", "after_end"),
}


def system(members):
    made = System()
    vars(made).update(members)
    return made


def whole(own, part):
    return WithRoleSystems(system(own), {"store": system(part)})


def test_members_that_are_not_combined_are_the_users_own():
    for name in members_of(System).keys() - COMBINED:
        mine, theirs = Mock(), Mock()
        assert getattr(whole({name: mine}, {name: theirs}), name) is mine, name
        assert getattr(whole({}, {name: theirs}), name, None) is not theirs, name


def test_an_idle_role_adds_no_method_and_no_promise():
    both = whole({}, {})
    methods = [name for name, item in members_of(System).items() if item.parameters is not None]
    assert isinstance(both, System)
    assert [name for name in methods if implemented(getattr(both, name))] == []
    assert both.facts == {}
    assert not hasattr(both, "home")


@pytest.mark.parametrize("name", LISTS)
def test_lists_are_joined(name):
    assert [*getattr(whole({name: ["a"]}, {name: ["b"]}), name)] == ["a", "b"]


def test_a_home_is_only_for_the_users_system():
    part = {"packages": ["server"], "packages_with_home": ["java"], "home": None}
    both = whole({"packages_with_home": ["a"], "home": None}, part)
    both.home = "/opt/mine"
    assert [one.home for one in both.systems] == ["/opt/mine", None]
    assert both.packages_with_home == ("a", "server")
    assert whole({}, {**part, "default_release": "1"}).packages == ("java",)


@pytest.mark.parametrize(
    ("name", "own", "part", "expected"),
    [
        ("needed_memory_mb", 100, 700, 700),
        ("needed_memory_mb", 700, 100, 700),
        ("refuses_root", False, True, True),
        ("recovery_bound_s", None, 60, 60),
        ("recovery_bound_s", None, 5, None),
        ("recovery_bound_s", 4, 60, 4),
        ("settle_limit_s", None, 120, 120),
        ("settle_limit_s", None, 5, None),
        ("settle_limit_s", 4, 120, 4),
        (
            "log_lines",
            LogLines(alarming=("a",)),
            LogLines(alarming=("b",), ordinary=("c",)),
            LogLines(alarming=("a", "b"), ordinary=("c",)),
        ),
    ],
)
def test_values_are_combined(name, own, part, expected):
    assert getattr(whole({name: own}, {name: part}), name) == expected


def test_facts_that_are_learned_later_count():
    both = whole({}, {"facts": {"queue": "fifo-queue"}})
    both.systems[0].facts = {"persisted": True}
    assert both.facts == {"persisted": True}


def test_each_node_belongs_to_one_system():
    own, part = (
        {
            "install": Mock(),
            "daemons": Mock(return_value=[DaemonSpec(name=name, argv=())]),
            "to_restart": Mock(return_value=[name]),
            "primaries": Mock(return_value=[node]),
        }
        for name, node in (("api", "n1"), ("store", "n2"))
    )
    both, host = whole(own, part), Mock(node="n2")
    both.install(host, TOPOLOGY)
    part["install"].assert_called_once_with(host, OF_STORE)
    own["install"].assert_not_called()
    assert [both.daemons(node, TOPOLOGY)[0].after for node in ("n1", "n2")] == [("store",), ()]
    assert [both.to_restart(TOPOLOGY, node) for node in ("n1", "n2")] == [["api"], ["store"]]
    assert both.primaries(TOPOLOGY) == ("n1", "n2")


def test_a_role_can_delay_settling_but_not_vouch_for_it():
    lagging = {"unsettled": lambda topology: "it lags"}
    assert whole({}, lagging).unsettled(TOPOLOGY) == "store: it lags"
    assert whole(lagging, {}).unsettled(TOPOLOGY) == "it lags"
    assert not reports_settling(whole({}, lagging))
    assert reports_settling(whole(lagging, {}))


def test_a_role_is_ended_even_if_the_users_system_raises():
    end = Mock()
    with pytest.raises(KeyError):
        whole({"after_end": Mock(side_effect=KeyError)}, {"after_end": end}).after_end(TOPOLOGY)
    end.assert_called_once_with(OF_STORE)
