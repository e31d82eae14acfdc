"""Test in which clusters reports may speak of leaders and partitions."""

from splitbrain.analysis.can_exist import can_exist
from splitbrain.core.roles import Role


def test_one_node_has_neither_leader_nor_partition():
    assert can_exist(1, {})[:2] == (False, False)
    assert can_exist(2, {})[:2] == (True, True)


def test_a_lone_database_behind_stateless_servers_has_no_leader():
    roles = {"db": Role(1, system="postgres", nodes=("n1",)), "api": Role(2, nodes=("n2", "n3"))}
    assert can_exist(3, roles) == (True, True, {"n1"})
    assert can_exist(3, roles, ["api"]) == (False, True, {"n1", "n2", "n3"})


def test_own_roles_of_one_node_each_can_have_a_leader():
    assert can_exist(2, {"primary": Role(1), "standby": Role(1)}).leaders
