"""Tells by experiment how a system is built, so that a hunt plans only situations that can exist.

A survey takes each node down in turn, and records what clients get meanwhile:

    what clients get                                         design
    writes stall for some node, and then all works again     an elected leader
    nothing is written without one particular node           a fixed primary
    requests keep failing for each of several nodes          shards, or no spare replica
    service goes on, whichever node is down                  no leader

A busy machine or a slow restart can spoil a survey, so the design is decided by a majority of the
latest surveys. Without a majority, the hunt plans as for an elected leader, which has the most
situations.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from enum import StrEnum

import msgspec

from splitbrain.analysis.coverage.summary import UNKNOWN_DESIGN
from splitbrain.core.scenario import Service

VOTING_SURVEYS = 3
"""The number of recent surveys that vote. Two good ones outweigh one that was spoiled."""
SECOND_VOTE_AFTER_RUNS = 12
"""The number of runs after which a survey that found an elected leader is repeated."""


class Leadership(StrEnum):
    """Who orders the writes of a system, or of one of its roles."""

    UNKNOWN = "unknown"
    ELECTED = "elected"
    FIXED = "fixed"
    SHARDS = "shards"
    NONE = "none"


class Design(msgspec.Struct, frozen=True):
    """The result of a survey."""

    leadership: Leadership = Leadership.UNKNOWN
    primary: str | None = None
    """The node that is always the primary, if the leadership is `FIXED`."""

    @property
    def may_have_leader(self) -> bool:
        return self.leadership not in (Leadership.SHARDS, Leadership.NONE)

    @property
    def may_fail_over(self) -> bool:
        return self.leadership in (Leadership.UNKNOWN, Leadership.ELECTED)

    @property
    def may_lag(self) -> bool:
        """Whether a node can miss writes, because the others go on without it."""
        return self.leadership is not Leadership.SHARDS

    def __str__(self) -> str:
        return {
            Leadership.UNKNOWN: UNKNOWN_DESIGN,
            Leadership.ELECTED: "an elected leader",
            Leadership.FIXED: f"the fixed primary {self.primary}",
            Leadership.SHARDS: "shards, or no spare replica",
            Leadership.NONE: "no leader",
        }[self.leadership]


def infer_design(service_without: Mapping[str, Service]) -> Design:
    """Infer the design from one survey: the service that clients got while each node was down."""
    services = set(service_without.values())
    # A node is needed if, without it, no write succeeds (`STOPS`) or some requests to other nodes
    # keep failing (`PARTIAL`). Below, `Design()` means that the survey is inconclusive.
    needed_nodes = [
        node
        for node, service in service_without.items()
        if service in (Service.STOPS, Service.PARTIAL)
    ]
    if len(needed_nodes) > 1:
        return Design(Leadership.SHARDS)
    if needed_nodes:
        return Design(Leadership.FIXED, needed_nodes[0]) if Service.STOPS in services else Design()
    if Service.FAILS_OVER in services:
        return Design(Leadership.ELECTED)
    return Design(Leadership.NONE) if services == {Service.GOES_ON} else Design()


def find_majority_design(surveys: Sequence[Design]) -> Design:
    """Return the design that most of the conclusive surveys show."""
    votes = Counter(design for design in surveys if design.leadership is not Leadership.UNKNOWN)
    for design, count in votes.items():
        if 2 * count > votes.total():
            return design
    return Design()


def is_confirmed(surveys: Sequence[Design]) -> bool:
    """Return whether at least two surveys show the design of the majority.

    One is not enough, because shards that fail over can look like one elected leader.
    """
    design = find_majority_design(surveys)
    return design.leadership is not Leadership.UNKNOWN and surveys.count(design) > 1


def is_survey_due(surveys: Sequence[Design], runs: int) -> bool:
    """Return whether another survey is needed now. runs: how many the hunt has had.

    If the surveys so far show an elected leader, the hunt plans all situations, and so misses none
    even if they are wrong. The confirming survey is then put off, so that the first runs can look
    for failures.
    """
    is_urgent = find_majority_design(surveys).leadership is not Leadership.ELECTED
    return not is_confirmed(surveys) and (is_urgent or runs >= SECOND_VOTE_AFTER_RUNS)
