"""Actors on a network that drops, doubles and mixes up messages, while nodes crash."""

import random
from itertools import permutations

import pytest
from actor_nodes import Nodes

from splitbrain.checkers.protocols.actors import Actors
from splitbrain.core.evidence import Evidence
from splitbrain.core.journal import Phase
from splitbrain.system_under_test.reference.node.actors.account import OPENING_BALANCE
from splitbrain.system_under_test.reference.node.actors.bugs import BUGS

ACCOUNTS = [f"account/{number}" for number in range(4)]
WORK = [
    *(("family/a", "increment", None), ("family/a", "read", None), ("family/a", "stop", None)),
    *(("family/a", "fail", kind) for kind in ("resume", "restart", "stop", "escalate")),
    *(("counter/a", "increment", None), *[("chain/a", "ping", 7)] * 4),
    *((one, "transfer", [other, 30]) for one, other in permutations(ACCOUNTS, 2)),
]


def survive(seed: int, **options: object) -> tuple[Nodes, Evidence]:
    """Let three nodes go through much, and come to rest."""
    rng = random.Random(seed)
    nodes = Nodes(3, rng=rng, mailbox=2, timeout_ns=200_000_000, compact_records=30, **options)
    for _ in range(150):
        draw = rng.random()
        node = rng.choice(nodes.members)
        if draw < 0.05:
            if node in nodes.cores:
                nodes.crash(node)
            else:
                nodes.boot(node)
        elif draw < 0.1:
            nodes.cut = {(node, other) for other in nodes.members} if not nodes.cut else set()
        elif draw < 0.3:
            nodes.wait(rng.choice((1, 30, 300)))
        else:
            path, f, argument = rng.choice(WORK)
            nodes.request(path, f, argument, via=node)
    nodes.rng, nodes.cut = None, set()
    for node in nodes.members:
        if node not in nodes.cores:
            nodes.boot(node)
    nodes.wait(3000)
    final = Phase(name="final", time_ns=0, settled=True)
    return nodes, Evidence(traces=nodes.evidence(), phases=((0, final),))


@pytest.mark.thorough(after=11)
@pytest.mark.parametrize("seed", range(30))
def test_random_runs_break_no_guarantee(seed: int) -> None:
    nodes, evidence = survive(seed)
    verdict = Actors().check(evidence)
    assert verdict.valid, verdict
    assert all(core.status()["busy"] == 0 for core in nodes.cores.values())
    balances = [nodes.value(account) for account in ACCOUNTS]
    assert min(balances) >= 0
    assert sum(balances) == OPENING_BALANCE * len(ACCOUNTS)
    # Supervision takes any error of an actor; those here fail on purpose alone.
    kinds = {record["failure"] for record in nodes.events("failed")}
    assert kinds <= {"resume", "restart", "stop", "escalate", "escalated"}


# The others need messages that arrive together, or clients that look.
BY_TRACES = {
    "dies-on-error": "wrong-directive",
    "unbounded-mailbox": "mailbox-overflow",
    "replaced-actor": "two-under-one-name",
    "overlapping-handling": "overlapping-handling",
    "resent-ask": "handled-twice",
    "endless-ask": "unanswered-ask",
    "parent-first": "parent-stopped-first",
    "repeated-notice": "notified-twice",
}


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize("bug", BY_TRACES)
def test_random_runs_notice_a_broken_rule(bug: str) -> None:
    assert bug in BUGS
    found: set[str] = set()
    for seed in range(40):
        found |= {a.name for a in Actors().check(survive(seed, bugs=(bug,))[1]).anomalies}
        if BY_TRACES[bug] in found:
            return
    pytest.fail(f"never found: {found}")
