"""The profiles that the runs of a hunt take turns with.

A *profile* says how fast and what the clients of a run send, and which faults are allowed. The
constants below are the profiles, each with the reason why it finds bugs. A *chain* is a scenario in
which several leaders fail in a row. `ACCUMULATING_WORKLOADS`, such as a set, show every
lost write. `CATCH_UP_WORKLOADS` have cheap writes, of which a node can miss thousands.

`choose_by_share` rotates through the general profiles. Other modules of the planner decide when a
run gets one of those for chains or for filling.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace

from splitbrain.search.planner.fault_kinds import (
    ADMIN,
    CRASH,
    MEMBERS,
    PACKETS,
    PARTITION,
    PAUSE,
    POWER_CUT,
    REQUESTS,
    STRESS,
    THREAD_PAUSE,
    FaultKind,
)
from splitbrain.search.planner.weights import Weights
from splitbrain.search.planner.workload_turns import (
    ACCUMULATING_WORKLOADS,
    CATCH_UP_WORKLOADS,
    REGISTER,
    TRANSACTIONS,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Profile:
    """What the clients of a run do, and which faults go with that."""

    effects: tuple[str, ...] | None = None
    """The effects of the faults that it allows; None for all."""
    fixed: tuple[str, ...] = ()
    """The fields of the plan that are not varied."""
    mostly_writes: bool = False
    only_writes: bool = False
    """There are no reads before the final ones, if the workload can do without."""
    is_heavy: bool = False
    """Whether clients send at the cluster's full rate."""
    has_one_key: bool = False
    """All clients use the same key at a time."""
    has_many_keys: bool = False
    """Several keys are in use at a time, and each is soon replaced by a new one."""
    has_many_clients: bool = False
    has_chains: bool = False
    """Whether the faults are chains of failovers; see `chain_writer.py`."""
    rate_share: float = 1.0
    """A factor for the rate of a light load."""
    leaves_follower_far_behind: bool = False
    """Whether a follower stays away for thousands of writes."""
    idles: bool = False
    """Whether the clients are cut off for a long time before a crash."""
    uses_one_node: bool = False
    """Whether a system that usually has several nodes runs on one."""
    pauses_threads: bool = False
    """Threads pause throughout, and other faults come only with a paused thread."""
    fills: bool = False
    """Most values are large; see `filling.py`."""
    fills_first: bool = False
    """Faults wait until most of the data is written."""
    workloads: tuple[str, ...] = ()
    """The workloads that it prefers."""

    @property
    def operation_weights(self) -> Sequence[tuple[str, int]]:
        """The workload parameters that set how often each operation comes, with their values.

        If a parameter is listed twice, the first value that the workload supports is used.
        """
        weights = [("reads", 0)] if self.only_writes else []
        if self.mostly_writes:
            weights += [("reads", 1), ("sends", 5)]  # `sends` are the writes of a log
        if self.fills:
            # A refused compare-and-set would use up bytes that are never stored.
            weights += [("writes", 10), ("cas", 0)]
        return weights

    @property
    def allows_survey(self) -> bool:
        """Whether the load is plain and light enough for a survey.

        A *survey* measures how the absence of each node affects the clients.
        """
        return not (self.is_heavy or self.fills or self.has_chains)

    def allows(self, kind: FaultKind) -> bool:
        """Return whether a run with this profile may use a kind of fault.

        Chains also allow the user's own nemeses, so that a hunt tries them in its first run.
        """
        is_listed = self.effects is None or kind.effect in self.effects
        return is_listed or (self.has_chains and not kind.is_built_in)


_EFFECTS_OF_ALL_CHAINS = (PAUSE, PARTITION, PACKETS, MEMBERS, ADMIN)
_WITH_CRASHES = (*_EFFECTS_OF_ALL_CHAINS, CRASH)
_WITHOUT_CRASHES = (*_EFFECTS_OF_ALL_CHAINS, THREAD_PAUSE)


LIGHT = Profile()
"""Most bugs need few operations, and a light load leaves room for more clusters."""
MANY_CLIENTS = Profile(has_many_clients=True, fixed=("parameters",), workloads=(REGISTER,))
"""If there are few clients, all of them soon block during a stall, which takes the load off the
system. Many clients go on sending, as real users do, and so sustain a retry storm. The workload's
parameters stay at their defaults, with which only a few clients share each key."""
WRITING = Profile(mostly_writes=True)
"""With mostly writes, a fault is more likely to interrupt one that is half done."""
_READING_CHAINS = Profile(
    has_chains=True, effects=_WITH_CRASHES, rate_share=0.5, workloads=(REGISTER,)
)
"""Chains mostly wait for elections. A low rate leaves the processors to the other runs."""
CRASH_CHAINS = replace(_READING_CHAINS, mostly_writes=True, workloads=ACCUMULATING_WORKLOADS)
_MEMORY_CHAINS = replace(
    CRASH_CHAINS,
    effects=_WITHOUT_CRASHES,
    only_writes=True,
    rate_share=0.25,
    fixed=("options", "rate_hz"),
)
"""Chains without crashes, so that a node that returns acts on the old state in its memory. If it
mishandles a write, the damage stays visible until a snapshot replaces its data. The rate is low and
the system's options are not varied, because that keeps snapshots rare."""
CHAIN_PROFILES = (
    CRASH_CHAINS,
    replace(_READING_CHAINS, effects=_WITHOUT_CRASHES),
    CRASH_CHAINS,
    _MEMORY_CHAINS,
    _MEMORY_CHAINS,
    _READING_CHAINS,
    _MEMORY_CHAINS,
    _MEMORY_CHAINS,
)
"""Runs with chains take turns with these. Most look for lost writes, the others for stale reads."""
HEAVY = Profile(mostly_writes=True, is_heavy=True)
"""Logs grow quickly, so that there are snapshots and compactions."""
FAR_BEHIND = Profile(
    mostly_writes=True, is_heavy=True, leaves_follower_far_behind=True, workloads=CATCH_UP_WORKLOADS
)
"""A follower misses most of the load, and then needs a snapshot."""
IDLING = Profile(mostly_writes=True, idles=True, workloads=ACCUMULATING_WORKLOADS)
"""The clients are cut off for a long time before a crash. This can find the system with an empty
log, which never happens under a steady load."""
SINGLE_NODE = Profile(
    mostly_writes=True, is_heavy=True, uses_one_node=True, workloads=ACCUMULATING_WORKLOADS
)
"""No other node repairs what this one loses."""
RACING_TRANSACTIONS = Profile(
    is_heavy=True,
    effects=(REQUESTS, ADMIN, STRESS),
    fixed=("options", "parameters"),
    workloads=(TRANSACTIONS,),
)
"""Races between transactions need many operations, and no outage."""
ONE_KEY = Profile(is_heavy=True, has_one_key=True)
"""The first profile for a system with a slow failover. Such a system serves few operations under
faults, so this profile looks for races between many operations on one key."""
_RACING = Profile(
    is_heavy=True, pauses_threads=True, effects=(THREAD_PAUSE, CRASH, POWER_CUT, PARTITION)
)
RACING_ON_ONE_KEY = replace(_RACING, has_one_key=True, workloads=(REGISTER,))
"""A pause shows a race only if other requests come meanwhile, mostly for the same key."""
RACING_ON_MANY_KEYS = replace(_RACING, has_many_keys=True)
"""A race during a flush to disk damages data that was written earlier. With only one key, the next
write would soon replace that data and hide the damage."""
FILLING = Profile(mostly_writes=True, fills=True, has_many_keys=True, workloads=(REGISTER,))
"""Faults interrupt large writes, which bypass buffers, and the rotation of small log segments."""
FILLING_FIRST = replace(FILLING, is_heavy=True, fills_first=True, effects=(CRASH, ADMIN))
"""The system gets so much data that it rotates log segments and merges tables even with its default
thresholds. Crashes interrupt the merges, and admin commands start them. Power cuts are left out
because they need a disk that is small, and disk faults because they need one that is slow."""

LIGHT_RATE_HZ = 150.0
"""At this rate a fault usually meets an operation, and several clusters fit on a core."""
FEW_CLIENTS = 12
"""The number of clients to which a light load is limited. It also limits a load on one key, since
with more clients the check for linearizability takes minutes."""
SLOW_FAILOVER_S = 5.0
"""With a slower failover, most of a run with faults is an outage."""
MANY_CLIENTS_USES = (2, 5)
"""In each round of `choose_by_share`, the 2nd and 5th light runs get `MANY_CLIENTS` instead."""
FIRST_FAR_RUN = 10
"""The earliest run with `FAR_BEHIND`. It spends most of a minute on one fault, so the quick
situations come first."""


def choose_by_share(number: int, failover_s: float, weights: Weights) -> Profile:
    """Return the profile of a run, counted from 1: the one that is furthest behind its share.

    A share is a number of runs in each round. If A has the share 2 and B has 1, a round is A, B, A.
    """
    if failover_s > SLOW_FAILOVER_S and number == 1:
        return ONE_KEY

    shares = {
        LIGHT: weights.light_runs,
        WRITING: weights.writing_runs,
        SINGLE_NODE: weights.single_node_runs,
        HEAVY: weights.heavy_runs,
        FAR_BEHIND: weights.far_behind_runs,
        IDLING: weights.idle_runs,
        RACING_TRANSACTIONS: weights.transaction_runs,
        RACING_ON_ONE_KEY: weights.race_runs / 2,
        RACING_ON_MANY_KEYS: weights.race_runs / 2,
    }
    uses: Counter[Profile] = Counter()
    chosen = LIGHT
    # The order repeats in rounds. Replay the choices of the current round up to this run.
    round_length = round(sum(shares.values()))
    position_in_round = (number - 1) % round_length + 1
    for position in range(1, position_in_round + 1):
        allowed = [
            profile for profile in shares if shares[profile] > 0 and _may_come_at(profile, position)
        ]
        # Adding half a use makes the profile with the largest share win if all counts are 0.
        chosen = min(allowed, key=lambda profile: (uses[profile] + 0.5) / shares[profile])
        uses[chosen] += 1

    if chosen is LIGHT and uses[LIGHT] in MANY_CLIENTS_USES:
        return MANY_CLIENTS
    return chosen


def _may_come_at(profile: Profile, position: int) -> bool:
    """Return whether a profile may have this position in a round, counted from 1."""
    if profile.leaves_follower_far_behind and position < FIRST_FAR_RUN:
        return False
    # The first run traces the daemons to find their data directories. Thread pauses need the same
    # tracer, so they have to wait.
    return not (profile.pauses_threads and position == 1)
