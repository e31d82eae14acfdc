"""Optional members of clusters, facets and hosts are declared, and need not be inherited."""

import re
from dataclasses import dataclass, fields
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.core.cluster import Cluster, daemons_facet
from splitbrain.core.facets import Facets, Testbed
from splitbrain.engine.controller.faults.effect_recorder import EffectRecorder
from splitbrain.engine.controller.faults.testbed import make_testbed

ROOT = Path(__file__).parents[2]
FACETS = [item.name for item in fields(Facets)]
OWNERS = "|".join(["cluster", "testbed", "facet", "host", "daemons", *FACETS])
PROBE = re.compile(rf'\b(?:get|has)attr\(\s*[\w.]*(?:{OWNERS})(?:\([^()]*\))?,\s*"\w+"')
OLD_CLUSTER = """
from splitbrain.core.host import Topology

class Old:
    name, topology, daemons = "old", Topology(addresses={"n1": "127.0.0.1"}), object()
    network = property(lambda self: self.created_by_up)
    entered = up = down = host = start = stop = log_paths = lambda self, *given: None

    def __init__(self, node_count):
        pass
"""


@dataclass(frozen=True, slots=True)
class OldNetwork:
    def leak(self, layer):
        return f"{layer} leaked"


def test_no_member_is_probed_by_name():
    assert PROBE.search('getattr(self.testbed.network, "leak", None)')
    assert PROBE.search('hasattr(cluster.host(node), "session")')
    probes = [
        f"{path.relative_to(ROOT)}: {probe}"
        for folder in ("harness", "nemeses", "system_under_test")
        for path in (ROOT / folder).rglob("*.py")
        for probe in PROBE.findall(path.read_text())
    ]
    assert not probes, "declare these members with defaults; see core/optional_members.py"


def test_the_base_class_declares_every_facet_and_its_reason():
    assert {*FACETS, *(f"{name}_reason" for name in FACETS)} <= vars(Cluster).keys()


def test_a_facet_that_inherits_nothing_gets_only_the_optional_members_that_it_lacks():
    testbed = Testbed(nodes=("n1",), host=None, daemons=object(), network=OldNetwork())
    for seen in (testbed, EffectRecorder(testbed, (), ()).testbed):
        network = seen.network
        assert (network.leak("cut"), network.unwatched("cut")) == ("cut leaked", None)
        assert (network.hold, network.reject, network.hits_clients) == (None, None, False)
        assert (seen.daemons.starting(["n1"]), seen.daemons.why_over("kill")) == (None, {})
        with pytest.raises(AttributeError, match=r"OldNetwork.*cut"):
            network.cut("cut", {})


def test_a_cluster_that_inherits_nothing_may_create_its_facets_late(tmp_path):
    (tmp_path / "old_cluster.py").write_text(OLD_CLUSTER)
    cluster = catalog.cluster(f"{tmp_path}/old_cluster.py:Old", node_count=1)
    system = catalog.system("raft", {}, seed=0)
    assert (cluster.observe, cluster.threads, cluster.cannot_end_daemons()) == (None, None, None)
    assert daemons_facet(cluster).marks_exits
    assert make_testbed(system, cluster).network is None
    cluster.created_by_up = OldNetwork()
    assert make_testbed(system, cluster).network.leak("cut") == "cut leaked"
