from __future__ import annotations

import pytest

from splitbrain.core.errors import ContractError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import (
    At,
    ClusterView,
    DeclaresParams,
    DrawContext,
    Fault,
    Injection,
    ResolvedFault,
)
from splitbrain.core.randomness import Keyed
from splitbrain.nemeses.adapter import complete
from splitbrain.nemeses.even_schedule import draw_schedule
from splitbrain.nemeses.partition import Partition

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
    assert complete(nemesis, "partition") is nemesis


@pytest.mark.parametrize("thing", [Dns, Dns()])
def test_a_simple_one_gets_all_it_lacks(thing):
    nemesis = complete(thing, "plugins/dns.py:Dns")
    assert nemesis.kind == "Dns"
    assert not isinstance(nemesis, DeclaresParams)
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
    nemesis = complete(fancy, "x:Fancy")
    assert nemesis is fancy
    del Fancy.draw
    nemesis = complete(fancy, "x:Fancy")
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
        complete(NoHeal, "x")
    with pytest.raises(ContractError, match="lacks inject and heal"):
        complete(42, "x")
    with pytest.raises(ContractError, match="x: inject must take 2 arguments"):
        complete(Narrow, "x")
    with pytest.raises(ContractError, match=r"without arguments.*address"):
        complete(Needy, "x")
    with pytest.raises(ContractError, match="kind of a nemesis is a name"):
        complete(Numbered, "x")


def test_a_proof_that_is_no_json_leaves_the_fault_unproved():
    class Odd(Dns):
        def inject(self, testbed, resolved):
            return object()

    nemesis = complete(Odd, "odd")
    resolved = ResolvedFault(fault=Fault(id="odd-1", kind="odd", start=At(1.0)), nodes=("n1",))
    reason = nemesis.inject(BED, resolved).proof["unproved"]
    assert "proof in JSON" in reason
    assert "(test_complete.py, line " in reason
