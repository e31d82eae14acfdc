import pytest

from splitbrain import catalog
from splitbrain.core.errors import ContractError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import (
    At,
    ClusterView,
    DrawContext,
    Fault,
    Injection,
    ResolvedFault,
)
from splitbrain.core.randomness import Keyed
from splitbrain.nemeses.partition import Partition
from splitbrain.nemeses.schedules.even_schedule import draw_schedule
from splitbrain.nemeses.shared.adapter import NemesisAdapter
from splitbrain.user_code.references import passing

NODES = ("n1", "n2", "n3")
BED = Testbed(nodes=NODES, host=lambda node: None, daemons=None)


class Dns:
    """All that a nemesis of a few lines has."""

    def __init__(self):
        self.broken = []

    def inject(self, testbed, resolved):
        self.broken.extend(resolved.nodes)
        return {"broken": list(resolved.nodes)}

    def heal(self, testbed, injection):
        self.broken.clear()


def test_a_whole_nemesis_is_left_alone():
    nemesis = Partition()
    assert NemesisAdapter.of(nemesis, "partition") is nemesis


def test_a_simple_one_gets_all_it_lacks():
    nemesis = NemesisAdapter.of(Dns(), "plugins/dns.py:Dns")
    assert nemesis.kind == "Dns"
    assert nemesis.params is None
    assert nemesis.unavailable(BED) is None
    schedule = draw_schedule([nemesis], 7, DrawContext(nodes=NODES, time_limit_s=30.0))
    assert schedule.kinds == ("Dns",)
    first = schedule.faults[0]
    resolved = nemesis.resolve(first, ClusterView(nodes=NODES, primaries=(), rng=Keyed.of(1)))
    assert len(resolved.nodes) == 1
    injection = nemesis.inject(BED, resolved)
    assert injection == Injection(resolved=resolved, proof={"broken": list(resolved.nodes)})
    nemesis.heal(BED, injection)
    nemesis.heal(BED, injection)


def test_what_it_has_is_used():
    class Fancy(Dns):
        kind = "fancy"
        params = frozenset({"zone"})

        def unavailable(self, testbed):
            return "not today"

        def draw(self, rng, shape):
            return [Fault(id="fancy-1", kind="fancy", start=At(1.0))]

        def resolve(self, fault, view):
            return ResolvedFault(fault=fault, nodes=("n2",), detail="mine")

        def inject(self, testbed, resolved):
            return Injection(resolved=resolved, proof=1, undo="secret")

    fancy = Fancy()
    nemesis = NemesisAdapter.of(fancy, "x:Fancy")
    assert nemesis.draw(None, None)[0].start == At(1.0)
    del Fancy.draw
    nemesis = NemesisAdapter.of(fancy, "x:Fancy")
    assert nemesis.kind == "fancy"
    assert nemesis.params == {"zone"}
    assert nemesis.unavailable(BED) == "not today"
    fault = nemesis.draw(Keyed.of(1), DrawContext(nodes=NODES, time_limit_s=30.0))[0]
    resolved = nemesis.resolve(fault, ClusterView(nodes=NODES, primaries=(), rng=Keyed.of(1)))
    assert resolved.detail == "mine"
    assert nemesis.inject(BED, resolved).undo == "secret"


def test_a_broken_contract_is_named():
    class NoHeal:
        def inject(self, testbed, resolved): ...

    class Narrow(Dns):
        def inject(self, testbed): ...

    class Needy(Dns):
        def __init__(self, address):
            self.address = address

    class Numbered(Dns):
        kind = 7

    with pytest.raises(ContractError, match="x is not a nemesis: it lacks heal"):
        NemesisAdapter.of(NoHeal(), "x")
    with pytest.raises(ContractError, match="lacks inject, heal"):
        NemesisAdapter.of(42, "x")
    with pytest.raises(
        ContractError, match=r"x: 'inject' must be a method that takes \(testbed, res"
    ):
        NemesisAdapter.of(Narrow(), "x")
    with (
        passing(to_children=False) as name_of,
        pytest.raises(ContractError, match=r"without arguments.*address"),
    ):
        catalog.nemesis(name_of(Needy))
    with pytest.raises(ContractError, match="'kind' must be a string, not 7"):
        NemesisAdapter.of(Numbered(), "x")


def test_a_proof_that_is_no_json_leaves_the_fault_unproved():
    class Odd(Dns):
        def inject(self, testbed, resolved):
            return object()

    nemesis = NemesisAdapter.of(Odd(), "odd")
    resolved = ResolvedFault(fault=Fault(id="odd-1", kind="odd", start=At(1.0)), nodes=("n1",))
    reason = nemesis.inject(BED, resolved).proof["unproved"]
    assert "proof in JSON" in reason
    assert "(test_complete.py, line " in reason
