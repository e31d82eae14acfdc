"""Answers a hunt's questions about leaders and failovers.

The answers combine four sources:

- The shape of the cluster: a single node or a group of stateless servers has no leader.
- The system's class, which may report its leader. Otherwise runs have to guess it.
- *Surveys*, which take each node of a role down in turn. They show its *design*: an elected leader,
  a fixed primary, shards or no leader. `Design()` is the unknown design, which rules nothing out.
- The failovers that scenarios have waited for.

The role None stands for a system without roles.
"""

from collections.abc import Sequence
from enum import Enum, auto

from splitbrain.analysis.can_exist import can_exist
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.search.planner.design import Design, Leadership, is_confirmed
from splitbrain.search.planner.experience import Experience
from splitbrain.search.planner.fault_kinds import LEADER, FaultKind
from splitbrain.user_code.role_systems import reports_leader


class FailsOver(Enum):
    """Whether another node takes over when a leader fails."""

    NO = auto()
    PERHAPS = auto()
    """Writes may stall after a fault of the guessed leader, but that need not be a failover."""
    YES = auto()


class LeaderGuess(Enum):
    """Which node runs take for the leader if none is reported. Reports show these values."""

    BY_TRAFFIC = "the node with most traffic"
    IN_TURN = "each node in turn"
    """No node stood out by its traffic, so each was taken for the leader in turn."""


class Leaders:
    """A read-only view of a hunt's experience. usual: the experiment as the user configured it."""

    def __init__(self, usual: Experiment, experience: Experience) -> None:
        self._usual = usual
        self._experience = experience
        self.is_reported = reports_leader(usual.system)

    def can_exist(self) -> bool:
        """Return whether the shape of the cluster allows a leader."""
        usual = self._usual
        return can_exist(usual.plan.node_count, usual.roles, self._find_stateless_roles()).leaders

    def decide_design(self, role: str | None) -> Design:
        """Return the design that surveys show for a role, corrected by the other sources."""
        if role in self._find_stateless_roles():
            return Design(Leadership.NONE)

        design = self._experience.decide_design(role)
        if design.leadership is Leadership.NONE and self._has_hit_reported_leader(role):
            # The survey saw no leader, yet the system has named one. Its failover may be too quick
            # to notice, so the design counts as unknown.
            return Design()
        return design

    def list_surveyed_roles(self) -> list[str | None]:
        return [role or None for role in self._experience.surveys]

    def is_design_a_guess(self, role: str | None) -> bool:
        """Return whether a role has a design that is not certain. Two surveys must agree on it."""
        leadership = self.decide_design(role).leadership
        if leadership is Leadership.UNKNOWN:
            return False
        if leadership is Leadership.ELECTED:
            return True  # shards that fail over separately look the same in a survey
        return not is_confirmed(self._experience.get_surveys(role))

    def designs_allow_failover(self) -> bool:
        """Return whether the design of any part of the system is an elected leader, or unknown."""
        replicated = [name for name, role in self._usual.roles.items() if role.count > 1]
        if not replicated:
            return self.decide_design(None).may_fail_over
        return any(self.decide_design(role).may_fail_over for role in replicated)

    def judge_failover(self) -> FailsOver:
        if not (self.can_exist() and self.designs_allow_failover()):
            return FailsOver.NO
        designs = map(self.decide_design, self.list_surveyed_roles())
        is_elected = any(design.leadership is Leadership.ELECTED for design in designs)
        return FailsOver.YES if is_elected or self.is_reported else FailsOver.PERHAPS

    @property
    def has_timed_failover(self) -> bool:
        return bool(self._experience.failovers_s)

    def has_awaited_failover_in_vain(self) -> bool:
        """Return whether scenarios have waited for a failover that could come, and timed none."""
        has_waited = bool(self._experience.no_failovers)
        could_come = self.judge_failover() is not FailsOver.NO
        return has_waited and could_come and not self.has_timed_failover

    def needs_surveys(self) -> bool:
        """Return whether surveys can tell more than ordinary faults do.

        If the system reports its leader, ordinary faults show whether it fails over. It needs a
        survey only if faults have taken hold and yet no failover was timed.
        """
        if not self.is_reported:
            return True
        return self._experience.has_tested_faults and not self.has_timed_failover

    def find_guess(self, kinds: Sequence[FaultKind]) -> LeaderGuess | None:
        """Return how runs guessed the leader for these kinds of fault; None if they did not."""
        observed = self._experience.observed
        # A fixed primary is known by name from a survey, and needs no guess.
        needs_guess = any(kind.can_find_leader and kind.design.primary is None for kind in kinds)
        if not (needs_guess and self.can_exist() and observed.guesses):
            return None
        return LeaderGuess.BY_TRAFFIC if observed.traffic_shows_leader else LeaderGuess.IN_TURN

    def _has_hit_reported_leader(self, role: str | None) -> bool:
        situations = self._experience.count_by_situation()
        return self.is_reported and any(
            situation.who == LEADER and situation.role == role for situation in situations
        )

    def _find_stateless_roles(self) -> Sequence[str]:
        """Return the roles that are taken for stateless servers in front of a database.

        The database is a role with a `system` of its own. Each other role counts as stateless,
        unless it declares a leader, or a survey has found a leader or shards in it.
        """
        # Use the declared roles, since `self._usual.roles` also sets `leader` where it is a guess.
        roles = self._usual.system.roles
        leaderless = (Leadership.UNKNOWN, Leadership.NONE)
        has_no_database = all(role.system is None for role in roles.values())
        if has_no_database or self.is_reported:
            return ()
        servers = (name for name, role in roles.items() if role.system is None and not role.leader)
        return [
            name
            for name in servers
            if self._experience.decide_design(name).leadership in leaderless
        ]
