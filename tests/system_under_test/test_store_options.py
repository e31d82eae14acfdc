"""Options of the reference store are checked when it is made, before any host is there."""

from dataclasses import replace
from typing import Any

import pytest

from splitbrain.core.errors import UsageError
from splitbrain.core.host import Topology
from splitbrain.system_under_test.reference.node.store.config import Level
from splitbrain.system_under_test.reference.raft.system import RaftSystem
from splitbrain.system_under_test.reference.store.client import choose_level
from splitbrain.system_under_test.reference.store.system import StoreSystem


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"bugs": 1}, "bugs must be a list of names"),
        ({"bugs": ["x"]}, "store has no bug 'x'; there are absent-entries, "),
        ({"nodes": 3}, "the option nodes must be an object, each an object, not 3"),
        ({"nodes": {"n1": 5}}, "the option nodes must be an object, each an object, not {'n1': 5}"),
        ({"nodes": {"n1": {"speed": 5}}}, "n1: store has no option 'speed'"),
        ({"speed": 5}, "store has no option 'speed'"),
        (
            {"level": "weak"},
            "level must be one of strong, sequential, causal, eventual, not 'weak'",
        ),
        ({"sessions": 1}, "sessions must be one of stay, move"),
        ({"n": 0}, "n must be an integer, 1 or more"),
        ({"w": 4}, "w must be at most n, which is 3"),
        ({"replication": "all"}, "replication must be one of simple, ring, quorum"),
        ({"ring_bits": 64}, "ring_bits must be an integer from 4 to 32"),
        ({"anti_entropy_ms": 0}, "anti_entropy_ms must be an integer, 1 or more, or null"),
        ({"election_ms": [5]}, "election_ms must be [least, greatest]"),
        ({"sloppy": 1}, "sloppy must be true or false"),
    ],
)
def test_invalid_options_are_one_line_errors(options: dict[str, Any], message: str) -> None:
    with pytest.raises(UsageError) as raised:
        StoreSystem(**options)
    assert message in str(raised.value)
    assert "\n" not in str(raised.value)


def test_facts_contain_the_guarantees() -> None:
    facts = StoreSystem(replication="simple", n=5).facts
    assert (facts["n"], facts["r"], facts["w"]) == (5, 1, 5)
    facts = StoreSystem(replication="ring", n=5).facts
    assert (facts["r"], facts["w"]) == (3, 3)
    assert StoreSystem(write_availability="any").facts["w"] == 1


def test_a_key_prefix_sets_the_level() -> None:
    found = [
        choose_level(key, Level.STRONG) for key in ("causal/1", "lww/x", "other/1", "causal", 7)
    ]
    assert found == ["causal", "eventual", "strong", "strong", "strong"]


@pytest.mark.parametrize("made", [StoreSystem, RaftSystem])
def test_traces_are_synced_where_power_cuts_lose_unsynced_data(made: type[Any]) -> None:
    plain = Topology(addresses={"n1": "10.0.0.1"})
    assert made().configuration("n1", plain)["sync_trace"] is False
    mortal = replace(plain, loses_unsynced=True)
    assert made().configuration("n1", mortal)["sync_trace"] is True
