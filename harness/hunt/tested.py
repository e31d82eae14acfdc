"""Says what a hunt has observed and tested, and what the rest would need."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from statistics import median

from splitbrain import catalog
from splitbrain.core.abilities import abilities_of
from splitbrain.core.operation import CAS, WRITE
from splitbrain.coverage.summary import Covered, Tested
from splitbrain.hunt.experience import Experience
from splitbrain.hunt.fault_kinds import FaultKind
from splitbrain.hunt.situations import Situation, situations_of
from splitbrain.runtime.experiment import Experiment

_LONGER = "hunt for longer; with the same --store it goes on from here"
_BY_NAME = "hunt for longer, or name them with --workload"
_MEMBERS = (
    ("unsettled", "whether every node catches up", "def unsettled(self, topology)"),
    ("read_replica", "whether replicas agree", "def read_replica(self, topology, node)"),
    (
        "change_members",
        "member changes",
        "def members(self, topology)` and `def change_members(self, topology, wish, node)",
    ),
    ("admin_commands", "admin commands", 'admin_commands = {"compact": "COMMAND"}'),
    ("survives_wipe", "lost disks", "def survives_wipe(self, topology)"),
)
"""Optional members of a system, each with what it lets a hunt test, and how it is written."""


def tested(
    usual: Experiment,
    kinds: Sequence[FaultKind],
    known: Experience,
    left_out: Mapping[str, str],
    waiting: Sequence[str],
    *,
    earlier: int,
    unfit: Mapping[str, str],
) -> Tested:
    """Return the account. waiting: workloads without a verdict. earlier: as in `Tested`.

    unfit: the workloads that the client does not fit, each with the reason.
    """
    usable = [kind for kind in kinds if kind.name not in left_out]
    possible = situations_of(usable, known.observed.file_operations)
    counts = {situation.name: 0 for situation in possible} | known.situations
    waiting = [name for name in waiting if name not in unfit]
    untested = [(f"workload {name}", reason) for name, reason in unfit.items()]
    untested += _of_faults(usual, kinds, known, left_out)
    untested += [(f"workloads {', '.join(waiting)}", _BY_NAME)] * bool(waiting)
    if not catalog.is_builtin("system", usual.plan.system):
        untested += _of_members(usual, known)
    return Tested(
        observed=dict(_observed(usual, known)),
        situations=[Covered(*Situation.parts_of(name), count) for name, count in counts.items()],
        failovers=known.failovers,
        earlier=earlier,
        untested=dict(untested),
    )


def _observed(usual: Experiment, known: Experience) -> Iterator[tuple[str, str]]:
    observed = known.observed
    if abilities_of(usual.system).primaries:
        yield "leader", "as the system reports it"
    elif observed.guesses:
        yield "leader", "the node with most traffic" if observed.stood_out else "each node in turn"
    for name, times_s in (("failover", known.failovers_s), ("restart", known.restarts_s)):
        if times_s:
            yield name, f"{median(times_s):.1f} s"
    if paths := sorted({path for paths in observed.data_dirs.values() for path in paths}):
        yield "data", ", ".join(paths)
    if observed.file_operations:
        yield "file operations", str(len(observed.file_operations))


def _of_faults(
    usual: Experiment, kinds: Sequence[FaultKind], known: Experience, left_out: Mapping[str, str]
) -> Iterator[tuple[str, str]]:
    if known.no_failovers and not known.failovers_s:
        yield "failovers", "no other node took over from the leader, or clients use only the leader"
    by_reason: dict[str, list[str]] = {}
    for kind in {kind.name: kind for kind in kinds if not known.kinds.get(kind.name)}.values():
        reason = (
            left_out.get(kind.name)
            or kind.lacks_files(known.observed)
            or f"none took hold in a run with a verdict: {_LONGER}"
        )
        by_reason.setdefault(reason, []).append(kind.name)
    for name in usual.nemeses:
        if forbidden := usual.cluster.forbidden(name):
            by_reason.setdefault(forbidden, []).append(name)
    yield from ((", ".join(names), reason) for reason, names in by_reason.items())


def _of_members(usual: Experiment, known: Experience) -> Iterator[tuple[str, str]]:
    abilities = abilities_of(usual.system)
    if known.observed.guesses and not known.observed.stood_out:
        yield "faults aimed at a leader", "if there is one, add `def primaries(self, topology)`"
    if {WRITE.name, CAS.name}.intersection(abilities.functions or ()) == {WRITE.name}:
        yield (
            "compare-and-set",
            'add "cas" to `functions`, and `def cas(self, connection, key, pair)`',
        )
    for member, what, line in _MEMBERS:
        if not getattr(abilities, member):
            yield what, f"add `{line}`"
