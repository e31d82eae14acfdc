"""Planted bugs of the actor system, each with the schedule that triggers it.

The positional arguments of a bug are its name, the promise that it breaks, the defect, the expected
"checker: anomaly", and the schedule. Those of a `fault` are its name, kind, start and duration in
seconds, and target nodes. An *ask* is a message whose sender waits for an answer.
"""

from collections.abc import Mapping
from functools import partial

from splitbrain.core.fault import Schedule
from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.planted_bug import planted_bug
from splitbrain.system_under_test.schedules import fault, schedule

_ALL: Value = ["n1", "n2", "n3", "n4", "n5"]

_ONE_CHAIN: Mapping[str, Value] = {"concurrent_chains": 1, "ops_per_chain": 5000}
"""All workers ping one chain, so that its actors are busy when the next message arrives."""

_MANY_FAILURES: Mapping[str, Value] = {"failures": 16}
"""Raises the relative weight of the operations that make an actor fail, from its default of 4."""

_NO_FAULTS = schedule()
"""For bugs that need no faults, because the workload itself makes actors fail or stop."""

_ALL_PAUSE = schedule(*(fault(f"pause-{n}", "pause", 0.7 * n, 0.4, _ALL) for n in range(1, 7)))
"""Messages that arrive during a pause are delivered together afterwards, and fill mailboxes."""


def _delay_all_packets(delay_ms: float) -> Schedule:
    """Return a schedule that delays the packets between all nodes for two seconds."""
    return schedule(
        fault("all-are-far", "packets", 1.0, 2.0, _ALL, shape="delay", delay_ms=delay_ms)
    )


_supervision = partial(
    planted_bug, system="actors", workload="supervision", time_limit_s=4.0, rate_hz=100.0
)
_ping = partial(
    planted_bug, system="actors", workload="ping-chains", time_limit_s=4.0, rate_hz=100.0
)

BUGS = (
    _supervision(
        "dies-on-error",
        "the supervisor's strategy decides what happens to a failed actor",
        "an actor is stopped by its first failure",
        "actors: wrong-directive",
        _NO_FAULTS,
        time_limit_s=3.0,
    ),
    _ping(
        "unbounded-mailbox",
        "a mailbox never holds more messages than its limit",
        "mailboxes have no limit",
        "actors: mailbox-overflow",
        _delay_all_packets(10.0),
        # Ten workers cannot fill a mailbox of a hundred messages. One of six or fewer is filled by
        # their bursts even without the delay, so that the correct system keeps refusing.
        options={"mailbox": 8},
        parameters=_ONE_CHAIN,
        rate_hz=150.0,
    ),
    _supervision(
        "replaced-actor",
        "a path belongs to one living actor",
        "a new actor takes the name of a living one, which continues without a name",
        "actors: two-under-one-name",
        _NO_FAULTS,
        parameters=_MANY_FAILURES,
    ),
    _supervision(
        "endless-restarts",
        "an actor that fails too often is stopped",
        "a supervisor ignores its restart limit",
        "actors: restart-limit-ignored",
        _NO_FAULTS,
        # A low limit is exceeded sooner. An actor rarely reaches four restarts in a row, because
        # other failures stop it first.
        options={"restart_limit": 1},
        parameters=_MANY_FAILURES,
        rate_hz=150.0,
    ),
    _ping(
        "overlapping-handling",
        "an actor handles one message at a time",
        "an actor that waits for an answer handles the next message meanwhile",
        "actors: overlapping-handling",
        _delay_all_packets(50.0),
        parameters=_ONE_CHAIN,
    ),
    _ping(
        "asks-first",
        "an actor handles the messages of one sender in their order",
        "asks overtake other messages in the mailbox",
        "actors: reordered",
        _ALL_PAUSE,
        time_limit_s=5.0,
    ),
    _ping(
        "resent-ask",
        "a message is handled at most once",
        "an unanswered ask is sent again, and the receiver does not deduplicate",
        "actors: handled-twice",
        _delay_all_packets(80.0),
    ),
    _ping(
        "reused-ask-number",
        "an ask receives only its own answer",
        "a new ask reuses the number of one that timed out, and receives its late answer",
        "echo: foreign-answer",
        # Asks time out while a node is paused; when it resumes, it answers them all.
        schedule(*(fault(f"sleep-{n}", "pause", 0.9 * n, 0.5, [f"n{n}"]) for n in range(1, 6))),
        options={"timeout_ms": 300},
        time_limit_s=6.0,
        rate_hz=150.0,
    ),
    _ping(
        "endless-ask",
        "an ask is answered or times out",
        "an ask whose answer is lost has no timeout",
        "actors: unanswered-ask",
        schedule(fault("n3-away", "kill", 1.0, 0.5, ["n3"])),
        time_limit_s=5.0,
        parameters={"concurrent_chains": 5},  # so that some chain avoids the fault
    ),
    _supervision(
        "parent-first",
        "children are stopped before their parents",
        "an actor is stopped before its children",
        "actors: parent-stopped-first",
        _NO_FAULTS,
        parameters={"stops": 4},
        time_limit_s=3.0,
    ),
    _supervision(
        "handled-after-stop",
        "a stopped actor handles no more messages",
        "a stopped actor still handles the messages in its mailbox",
        "actors: handled-after-stop",
        _ALL_PAUSE,
        parameters={"stops": 8, "concurrent_families": 1},
        time_limit_s=5.0,
        rate_hz=150.0,
    ),
    _supervision(
        "silence-is-death",
        "watchers are notified only of actors that have terminated",
        "the actors of a node that does not answer count as terminated",
        "actors: false-notice",
        schedule(fault("two-sides", "partition", 1.5, 1.5, ["n1", "n2"])),
        # Many actors that never stop: some are watched from the other side of the partition.
        parameters={"failures": 0, "stops": 0, "ops_per_family": 5},
    ),
    _supervision(
        "repeated-notice",
        "a watcher is notified once of a termination",
        "a watch continues after its notification",
        "actors: notified-twice",
        _NO_FAULTS,
        time_limit_s=3.0,
    ),
    planted_bug(
        "unsaved-state",
        "persistent actors keep their state in a crash",
        "state is kept only in memory",
        "counter: out-of-bounds",
        schedule(fault("most-forget", "kill", 2.0, 0.5, ["n1", "n2", "n3", "n4"])),
        system="actors",
        parameters={"ops_per_key": 20, "decrements": 0},  # many counters that only grow
        time_limit_s=4.0,
        rate_hz=100.0,
    ),
    planted_bug(
        "repeated-credit",
        "transfers neither lose nor create money",
        "a transfer that is sent again is credited again",
        "accounts: wrong-total",
        _delay_all_packets(150.0),
        system="actors",
        time_limit_s=4.0,
        rate_hz=100.0,
    ),
)
