"""Adds to the statistics of a run what its other checkers cannot have seen.

A run can be valid only because it never looked: its writes were never read, its clients all went to
one node, or nobody watched whether a partition held. Errors that hint at a bug are added too, since
a failed operation violates no guarantee.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from splitbrain.checkers.every_run.damage_reports import find_damage_in_history
from splitbrain.checkers.every_run.rare_errors import rare_errors
from splitbrain.checkers.every_run.read_back import add_read_back
from splitbrain.checkers.every_run.unreached_nodes import warn_of_unreached_nodes
from splitbrain.core.columns import Booleans
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import FaultLife, fault_lives
from splitbrain.core.history import History
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import Verdict


def add_blind_spots(
    verdict: Verdict, history: History, evidence: Evidence, *, load: Booleans, during: Booleans
) -> Verdict:
    """Add suspicious errors, and the writes, nodes and partitions that nobody looked at.

    load: the operations of the main phase. during: those that ran while a fault was active.
    """
    if not load.any():  # a history file records neither faults nor phases
        return verdict

    lives = fault_lives(evidence.faults)
    if errors := rare_errors(history, evidence):
        verdict = replace(verdict, stats={**verdict.stats, "rare_errors": errors})

    verdict = verdict.with_rules(find_damage_in_history(history, lives))
    # `apply` records a rule in the verdict once for each text. Without a text it changes nothing.
    verdict = Rule.UNREACHED_NODE.apply(verdict, *warn_of_unreached_nodes(history, evidence, load))
    verdict = Rule.UNWATCHED_PARTITION.apply(verdict, *_describe_unwatched_partitions(lives))

    # This covers the writes that were never read.
    return add_read_back(verdict, history, evidence, load=load, during=during)


def _describe_unwatched_partitions(lives: Sequence[FaultLife]) -> Iterator[str]:
    """Yield a warning if some partitions were not watched for packets that got around them."""
    # `life.unwatched` is the reason why a partition was not watched, if it was not.
    unwatched = [life for life in lives if life.took_hold and life.unwatched]
    if unwatched:
        first = unwatched[0]
        subject = first.id if len(unwatched) == 1 else f"{len(unwatched)} partitions"
        yield f"packets that got around {subject} might not have been noticed: {first.unwatched}"
