"""All preferences of the planner, in one value, so that each can be switched off and measured.

There are three groups of numbers:

- Weights and factors say how often a hunt tries a situation, relative to a plain fault on a serving
  node, which weighs 1. A situation of weight 2 gets twice as many scenarios.
- Fields that end in `_share` are fractions of runs, from 0 to 1.
- Fields that end in `_runs` say how often each profile is used, relative to the others.

A *rule* here is one preference, named in `RULES`. benchmarks/planner.md says how to measure one.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace

GUESSED_CHAIN_SHARE = 1 / 3
"""The most that `chain_share` can be if the leader has to be guessed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Weights:
    """How a hunt divides its time."""

    # Situations.
    failover: float = 2.0
    """A factor for faults that depose a leader: most known bugs of replication need that."""
    many_shapes: float = 2.0
    """The weight of packet, disk and request faults. Each of them has many shapes, which act like
    very different faults."""
    only_slows: float = 0.2
    """For stress and DNS faults, which rarely change what a system does."""
    sequence: float = 1.0
    """The weight of a fault that hits while the system is recovering from another fault."""
    crash_in_recovery: float = 2.5
    """A factor for crashes in an election or a catch-up, when nodes write their rarest files."""
    pair: float = 0.4
    """The weight of two faults on one node. It is low because there are many such pairs, and in
    most of them the second fault ends the effect of the first."""
    pair_on_living_leader: float = 4.0
    """A factor for pairs on a leader that keeps its memory, and so may trust an expired lease."""
    partial_delivery: float = 1.5
    """For loss, reordering, one-way cuts and bridges. Only they let replicas see different parts
    of one write, which is how systems without a leader go wrong."""
    repeated_crashes: float = 1.0
    """The weight of several crashes in quick succession, which interrupt half-finished work."""
    overlapping: float = 2.0
    """For a burst of random faults, which reaches the states that no scenario was written for."""
    other_role_away: float = 1.0
    """For a fault while the nodes of another role, such as a coordinator, cannot help."""
    crash_after_decision: float = 5.0
    """The weight of crashing a node, such as a coordinator, just after it may have decided to
    replace a node of another role. A coordinator stores little besides such decisions, so only at
    this moment can a crash make it forget something."""
    needs_heavy_load: float = 8.0
    """A factor, under a heavy load, for the situations that a light one hardly reaches."""
    beside_storage: float = 1.0
    """A factor for situations that include a fault that does not test storage, such as a partition.
    Disk faults, crashes and thread pauses count as testing storage."""

    # Runs.
    sweep_share: float = 0.2
    """The share of the clusters' time for the sweep of file operations."""
    chain_share: float = 0.5
    """The share of runs that have only chains, in which several leaders fail in a row. It applies
    if the system may elect leaders."""
    few_clients_share: float = 0.0
    """The share of runs with only a few clients. With many, another client soon overwrites what a
    race has left, or all queue up behind a paused thread."""
    slow_share: float = 0.6
    """The share of light loads with slow links or disks throughout. Without those, the window of a
    race lasts a millisecond."""
    paused_share: float = 0.2
    """The share of ordinary runs with short pauses of threads throughout. Unlike in the runs for
    races, these pauses reach code that runs only during other faults."""
    last_crash_share: float = 0.7
    """The share of runs that end with a crash of all nodes, so that final reads show what is on the
    disks. In the other runs they show what is only in memory."""
    power_cut_share: float = 0.65
    """The share of runs that may have power cuts, and likewise the share that may have wrong
    clocks. The other runs go without, because the damage from these faults can hide other bugs."""
    damage_share: float = 0.45
    """The share of runs with disk faults, member changes or lost disks, which take longer."""
    corruption_share: float = 0.4
    """The share of runs with corrupted files, among those whose workload can detect that an old
    write was lost."""
    avoided_share: float = 0.8
    """Once a hunt has a finding, the share of runs that avoid the faults that cause it. The other
    runs keep these faults, since a second bug may need them too."""

    # How many of every 24 runs use each profile of `profiles.py`.
    light_runs: float = 6
    writing_runs: float = 5
    single_node_runs: float = 4
    heavy_runs: float = 4
    far_behind_runs: float = 3
    transaction_runs: float = 2
    idle_runs: float = 0
    race_runs: float = 6
    """Runs that look for races between threads. They are added to the 24 if threads can be
    paused."""

    def for_one_node(self) -> Weights:
        """Return the weights for a system without peers: its bugs are in its files and threads."""
        return replace(
            self,
            beside_storage=0.2,
            sweep_share=0.3,
            damage_share=0.9,
            few_clients_share=0.4,
            light_runs=2,
            writing_runs=2,
            single_node_runs=0,
            heavy_runs=8,
            far_behind_runs=0,
            transaction_runs=1,
            idle_runs=2,
            race_runs=2 * self.race_runs,
        )

    def for_guessed_leader(self) -> Weights:
        """Return the weights for a system that does not report its leader: fewer chains.

        It may have no leader at all, and a chain that guesses wrong deposes nobody. Long chains
        would then only delay the wrong clocks, slow links and disk faults of the other runs.
        """
        return replace(self, chain_share=min(self.chain_share, GUESSED_CHAIN_SHARE))

    def without(self, rule: str) -> Weights:
        """Return these weights with one of `RULES` switched off."""
        return replace(self, **RULES[rule])


USUAL_WEIGHTS = Weights()

RULES: Mapping[str, Mapping[str, float]] = {
    "failovers": {"failover": 1},
    "chains": {"chain_share": 0},
    "sequences": {"sequence": 0},
    "pairs": {"pair": 0},
    "partial-delivery": {"partial_delivery": 0},
    "repeated-crashes": {"repeated_crashes": 0},
    "overlapping": {"overlapping": 0},
    "slow-links": {"slow_share": 0},
    "last-crash": {"last_crash_share": 0},
    "rationed-damage": {"power_cut_share": 1, "damage_share": 1},
    "single-node": {"single_node_runs": 0},
    "heavy-loads": {"heavy_runs": 0, "far_behind_runs": 0, "transaction_runs": 0},
}
"""The rules that act in the simulator, each with the weights that switch it off."""
