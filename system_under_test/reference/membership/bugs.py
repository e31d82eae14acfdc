"""Planted bugs of the reference membership, each with the schedule that triggers it."""

from collections.abc import Mapping
from functools import partial

from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.planted_bug import planted_bug
from splitbrain.system_under_test.schedules import fault, schedule

_NO_LEAVES: Mapping[str, Value] = {"moves": 0}
"""A member that left is not monitored, so its crash would go unnoticed."""

_ONLY_READS: Mapping[str, Value] = {"moves": 0, "updates": 0}
"""Only refutations raise incarnations."""

_KILLED_BRIEFLY = schedule(fault("n3-kill", "kill", 1.5, 0.5, ["n3"]))
_KILLED = schedule(fault("n3-kill", "kill", 1.5, 1.5, ["n3"]))
_PARTITIONED = schedule(fault("n3-partition", "partition", 1.5, 3.0, ["n3"]))

_bug = partial(
    planted_bug, system="membership", workload="membership", parameters=_NO_LEAVES, time_limit_s=4.0
)

BUGS = (
    _bug(
        "phi-on-heartbeat",
        "a silent member is suspected",
        "phi is computed only when a heartbeat arrives",
        "membership: undetected-crash",
        schedule(fault("n3-kill", "kill", 1.5, 5.0, ["n3"])),
        time_limit_s=7.0,
    ),
    _bug(
        "tenfold-phi",
        "at a phi threshold of p, one suspicion in 10^p is a mistake",
        "phi is ten times too large, as if it were in decibels",
        "membership: wrong-phi",
        _KILLED,
    ),
    _bug(
        "raised-by-suspicion",
        "only a member raises its own incarnation",
        "a node that suspects a member raises that member's incarnation",
        "membership: foreign-incarnation",
        # After a restart or an update n3 might adopt the incarnation.
        schedule(fault("n3-partition", "partition", 1.5, 1.5, ["n3"])),
        parameters=_ONLY_READS,
        time_limit_s=5.0,
    ),
    _bug(
        "equal-revival",
        "a dead member returns only with a greater incarnation",
        "a dead member is alive again with an equal incarnation",
        "membership: revived-member",
        _PARTITIONED,
        parameters=_ONLY_READS,
        time_limit_s=6.0,
    ),
    _bug(
        "join-at-first",
        "a member that rejoins has a greater incarnation than before",
        "a member that rejoins starts with the first incarnation",
        "membership: reused-incarnation",
        _KILLED_BRIEFLY,
    ),
    _bug(
        "forgotten-metadata",
        "a member keeps its metadata until they are changed",
        "metadata are only in memory, and lost in a restart",
        "membership: lost-metadata",
        _KILLED_BRIEFLY,
        parameters={"moves": 0, "updates": 40},
    ),
    _bug(
        "hasty-death",
        "a suspected member has time to refute before it is declared dead",
        "a suspected member is declared dead at once (SWIM without suspicion, section 4.2)",
        "membership: hasty-death",
        _KILLED,
    ),
    _bug(
        "lone-suspicion",
        "one bad link does not make a member suspected",
        "no other member probes before a suspicion (SWIM without indirect probes, section 3.1)",
        "membership: lone-suspicion",
        schedule(fault("n3-partition", "partition", 1.5, 2.0, grudge={"n1": ["n3"], "n3": ["n1"]})),
        time_limit_s=5.0,
    ),
    _bug(
        "no-refutation",
        "all views agree once all faults are healed",
        "a member that is declared dead does not refute it",
        "membership: diverged-views",
        _PARTITIONED,
        parameters=_ONLY_READS,
        time_limit_s=6.0,
    ),
)
