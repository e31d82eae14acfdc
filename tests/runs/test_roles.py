"""Plans of systems with roles, before there are hosts."""

import pytest

from splitbrain import At, ConnectedClient, DaemonSpec, Fault, Ok, Role, Schedule, System
from splitbrain.core.errors import ContractError, UsageError
from splitbrain.core.roles import assign_nodes_to_roles, recorded_roles, roles_from
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.search.hunt.plans import choose_plan_for_seed, make_base_plans
from splitbrain.user_code.adapter import warnings_of


class Layered:
    name, functions = "layered", frozenset({"read", "write"})

    def __init__(self, *, gateways=2):
        self.facts = {}
        self.roles = {
            "store": Role(3, system="etcd", options={"election_ms": 500}),
            "gateway": Role(gateways),
            "balancer": Role(spared=True, clients=True),
        }

    def drawable_options(self, workload):
        return {"gateways": (1, 3)}

    def install(self, host, topology):
        pass

    def daemons(self, node, topology):
        return [DaemonSpec(name=topology.role_of(node), argv=("/bin/true",))]

    def client(self, vocabulary, topology):
        return topology.addresses_of("balancer").copy


def options(**given) -> PlanOptions:
    return PlanOptions(cluster="embedded", system=f"{__file__}:Layered", seed=1, **given)


def test_roles_determine_the_nodes_and_where_clients_connect() -> None:
    experiment = prepare(make_plan(options(options={"gateways": 3}))).experiment
    assert experiment.load.nodes == ("n7",)
    assert recorded_roles(experiment.facts)["gateway"].nodes == ("n4", "n5", "n6")
    assert [name for name, role in experiment.roles.items() if role.leader] == ["store"]


def test_a_database_as_a_role_sees_its_own_nodes_and_brings_its_packages() -> None:
    experiment = prepare(make_plan(options())).experiment
    (etcd,) = experiment.system.daemons("n2", experiment.cluster.topology)
    assert "--election-timeout=500" in etcd.argv
    assert "n3=" in " ".join(etcd.argv)
    assert "n4=" not in " ".join(etcd.argv)
    system = experiment.system
    assert (system.packages, warnings_of(system)) == (("etcd-server",), ())


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"node_count": 5}, r"need 6 nodes \(3 store, 2 gateway, 1 balancer\), not 5"),
        ({"options": {"gateways": 0}}, "the role 'gateway' needs"),
        ({"nemeses": ("kill@gatway",)}, "there is no role 'gatway'.*gateway"),
    ],
)
def test_what_does_not_fit_the_roles_is_refused(given: dict, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        prepare(make_plan(options(**given)))


def test_a_schedule_may_name_a_daemon_that_only_one_role_has() -> None:
    pause = Fault(id="p", kind="pause", start=At(1), target="all", params={"daemon": "gateway"})
    assert prepare(make_plan(options(schedule=Schedule((pause,))))).experiment.schedule.faults


def test_a_package_of_kinds_can_aim_at_a_role() -> None:
    schedule = prepare(make_plan(options(nemeses=("process@gateway",)))).experiment.schedule
    assert {fault.target["role"] for fault in schedule} == {"gateway"}


@pytest.mark.thorough
def test_a_hunt_has_as_many_nodes_as_the_roles_of_each_run_need() -> None:
    plans = make_base_plans(options())
    varied = [choose_plan_for_seed(plans, seed) for seed in range(0, 100, 5)]
    assert {plan.node_count - plan.options.get("gateways", 2) for plan in varied} == {4}
    assert {plan.node_count for plan in varied} == {5, 6, 7}


def test_a_cluster_names_the_nodes_of_roles() -> None:
    carried = roles_from({"db": ["b", "c"], "web": {"nodes": ["a"], "spared": True}}, "file")
    roles = assign_nodes_to_roles({"db": Role(5, leader=True)}, carried, ["a", "b", "c"])
    assert roles == {
        "db": Role(2, leader=True, nodes=("b", "c")),
        "web": Role(1, spared=True, nodes=("a",)),
    }
    with pytest.raises(UsageError, match="the node d has 0 roles"):
        assign_nodes_to_roles({}, carried, ["a", "b", "c", "d"])


class ByRole(ConnectedClient):
    def connect(self, timeout_s):
        return self.addresses_of("store")

    def read(self, connection, key, argument):
        return Ok(connection)

    write = read


class ByNode(ByRole):
    def connect(self, timeout_s):
        return self.address


class OnlyBuiltIn(System):
    roles = {"other": Role(system="etcd"), "store": Role(system="etcd")}  # noqa: RUF012
    client_class = ByRole


class WithoutDaemons(OnlyBuiltIn):
    roles = {"store": Role(system="etcd"), "worker": Role(), "api": Role()}  # noqa: RUF012


class Workers(WithoutDaemons):
    def __init__(self, *, port=0, by_node=False):
        self._port, self.client_class = port or None, ByNode if by_node else ByRole

    def daemons(self, node, topology):
        port = self._port if topology.role_of(node) == "api" else None
        return [DaemonSpec(name="app", argv=("/bin/true",), ready_port=port)]


def prepared(name, **given):
    return prepare(make_plan(PlanOptions(cluster="embedded", system=f"{__file__}:{name}", **given)))


def test_built_in_roles_need_no_daemons_and_clients_find_them_by_role() -> None:
    experiment = prepared("OnlyBuiltIn").experiment
    topology = experiment.cluster.topology
    client = experiment.system.client(experiment.vocabulary, topology)()
    assert client.invoke("read", 0, None, 1) == Ok([topology.addresses["n2"]])
    with pytest.raises(ContractError, match="has no `daemons`"):
        prepared("WithoutDaemons")


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize(
    ("given", "nodes", "warns"),
    [
        ({}, ("n1",), False),
        ({"options": {"port": 80, "by_node": True}}, ("n3",), False),
        ({"options": {"by_node": True}}, ("n2", "n3"), True),  # the port may just be undeclared
    ],
)
def test_clients_avoid_nodes_without_a_port(given, nodes, warns) -> None:
    ready = prepared("Workers", **given)
    assert ready.experiment.load.nodes == nodes
    assert any("clients=True" in warning for warning in ready.warnings) is warns
