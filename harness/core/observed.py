"""What a run has found out by watching its system: the data directories and the leader.

Hunts use these observations to aim faults at a system that declares little. They are guesses, so
no checker may rely on them. If a daemon does not declare its data directories, they are *inferred*
from the files that it writes. A hunt combines the observations of all its runs with
`Observed.merged`.
"""

from collections import Counter
from collections.abc import Mapping
from pathlib import PurePosixPath

import msgspec

from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import read_record

REACHED_BY_CLIENTS_FACT = "reached_by_clients"
"""The name of the fact that says for each node whether it sent the clients any packet."""
OBSERVED_FACT = "observed"
"""The name of the fact that holds `Observed`."""


class Observed(msgspec.Struct, frozen=True, kw_only=True):
    """The observations of one run, or of several."""

    data_dirs: Mapping[str, tuple[str, ...]] = {}
    """The inferred data directories by daemon, as in `Plan`; none if a daemon wrote no data."""
    guesses: Mapping[str, int] = {}
    """How often the leader was guessed in each way: from the traffic of "peers", from that of
    "clients", or, if no node stood out, by taking the nodes in "turn"."""
    reason: str | None = None
    """What could not be observed, and why."""
    declared: tuple[str, ...] = ()
    """The daemons that declared their data directories in the latest run."""
    on_lasting_hosts: bool = False
    """Whether the hosts outlive runs; `data_dirs` then has only what daemons have created."""
    daemons: Mapping[str, tuple[str, ...]] = {}
    """The names of each role's daemons."""

    @property
    def traffic_shows_leader(self) -> bool:
        """Whether most guesses of the leader came from traffic, not from taking nodes in turn."""
        in_turn = self.guesses.get("turn", 0)
        from_traffic = sum(self.guesses.values()) - in_turn
        return from_traffic > in_turn

    @property
    def knows_leader(self) -> bool:
        """Whether the system reported its leader, or traffic showed it."""
        # No guesses are made for a system that reports its leader.
        return not self.guesses or self.traffic_shows_leader

    @property
    def has_files(self) -> bool:
        """Whether any daemon is known to keep data in files."""
        return bool(self.declared) or any(self.data_dirs.values())

    @property
    def has_directory(self) -> bool:
        """Whether there is a whole directory that the fault `disk` may act on."""
        if self.declared:
            return True
        # On hosts that outlive the run, an inferred directory may be shared with other programs.
        if self.on_lasting_hosts:
            return False
        # A path with "*" selects only some files of a shared directory.
        return any("*" not in path for paths in self.data_dirs.values() for path in paths)

    def of_role(self, role: str | None) -> Observed:
        """Return the observations, restricted to the files of one role's daemons.

        If no role is given, or its daemons are not known yet, return all observations.
        """
        if role is None or role not in self.daemons:
            return self
        role_daemons = self.daemons[role]
        return msgspec.structs.replace(
            self,
            data_dirs={
                name: paths for name, paths in self.data_dirs.items() if name in role_daemons
            },
            declared=tuple(name for name in self.declared if name in role_daemons),
        )

    def merged(self, other: Observed) -> Observed:
        """Return the observations of both; `other` has the later ones.

        The guesses are added up. Inferred data directories are united, except for daemons that now
        declare their own.
        """
        if other.on_lasting_hosts and not self.on_lasting_hosts:
            # Discard the earlier observations. Release 0.4.0 did not set this flag, and on such
            # hosts it mistook the files of other programs for the system's data.
            return other

        return Observed(
            data_dirs=_merge_data_dirs(self, other),
            guesses=dict(Counter(self.guesses) + Counter(other.guesses)),
            reason=other.reason or self.reason,
            declared=other.declared,
            on_lasting_hosts=self.on_lasting_hosts,
            daemons={**self.daemons, **other.daemons},
        )


def read_observed(evidence: Evidence) -> Observed:
    """Return the observations of a run. They are empty unless `Plan.observes` was set."""
    return read_record(evidence.facts, OBSERVED_FACT, Observed, default={})


def _merge_data_dirs(earlier: Observed, later: Observed) -> dict[str, tuple[str, ...]]:
    """Return the inferred directories of both, for the daemons that still declare none."""
    daemons = {*earlier.data_dirs, *later.data_dirs} - set(later.declared)
    data_dirs = {}
    for daemon in sorted(daemons):
        paths = {*earlier.data_dirs.get(daemon, ()), *later.data_dirs.get(daemon, ())}
        data_dirs[daemon] = _drop_nested_paths(paths)
    return data_dirs


def _drop_nested_paths(paths: set[str]) -> tuple[str, ...]:
    """Return the paths that do not lie inside another one, sorted."""
    return tuple(
        sorted(path for path in paths if paths.isdisjoint(map(str, PurePosixPath(path).parents)))
    )
