"""Lets crashes coincide with faults that make a system do something rare, such as a compaction.

Drawn independently, the two would seldom hit the same node at the same time. A nemesis asks for
this with the attribute `invites_crash`.

For example, such a fault lasts 4 s on n2, and the run also has the nemesis `kill`. Three times out
of four, n2 is then killed within the fault's first second, and stays down for 0.3 s.
"""

from collections.abc import Iterable, Iterator, Mapping

from msgspec import structs

from splitbrain.core.effects import BUILT_IN_FAULTS
from splitbrain.core.fault import After, DrawContext, Fault
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.plugin import implemented
from splitbrain.core.randomness import Keyed
from splitbrain.nemeses.schedules.varied_faults import only_ends_daemons

CRASHES = ("restart", "file-crash", "file-power", "failpoint")
"""The preferred kinds of crash, which are the most likely to interrupt the rare work: `restart`
crashes a node again and again, and the others wait for a file operation or a failpoint."""
BLIND_CRASHES = ("kill", "power")
"""The kinds that crash a node once, whatever it is doing. They are used if a run has none of
`CRASHES`. Both lists are fixed, so that a seed keeps its faults. A user's kind counts as one of
these if it only ends daemons."""
SHARE = 0.75
"""The share of faults with `invites_crash` that get a crash."""
LEAST_S = 3.0
"""The least length of a fault that a crash joins."""
# `Keyed` gives one fixed random number for each label, so independent draws need different labels.
_KIND_DRAW = 1
_DELAY_DRAW = 2
_DOWN_S = 0.3
"""For how long a crash holds its nodes down."""


def with_crashes(
    faults: Iterable[Fault], nemeses: Mapping[str, Nemesis], seed: int, context: DrawContext
) -> Iterator[Fault]:
    """Yield the faults, and after most that invite a crash, a crash of the same nodes."""
    crash_kinds = _list_crash_kinds(nemeses)
    for fault in faults:
        rng = Keyed.of(seed, "coincidence", fault.id)
        invites = nemeses[fault.kind].invites_crash
        if not (invites and crash_kinds and rng.uniform(0, 1) < SHARE):
            yield fault
            continue

        # Lengthen a short fault to leave room for the crash. One without a duration stays as it is.
        lasts_s = max(LEAST_S, fault.duration_s or 0.0)
        yield structs.replace(fault, duration_s=lasts_s) if fault.duration_s else fault

        kind = rng.choice(crash_kinds, _KIND_DRAW)
        # The crash starts in the first quarter of the fault. A `restart` goes on crashing the
        # nodes for three quarters of the fault's length.
        delay_s = rng.uniform(0, lasts_s / 4, _DELAY_DRAW)
        crash = Fault(
            id=f"{kind}-in-{fault.id}",
            kind=kind,
            start=After(fault.id, round(delay_s, 3)),
            duration_s=round(lasts_s * 3 / 4, 3) if kind == "restart" else _DOWN_S,
            target={"same": fault.id},
        )

        # With the optional method `varied`, the nemesis draws the parameters of its crash.
        nemesis = nemeses[kind]
        if implemented(nemesis.varied):
            crash = nemesis.varied(crash, rng.child("parameters"), context)
        yield crash


def _list_crash_kinds(nemeses: Mapping[str, Nemesis]) -> list[str]:
    """Return the run's kinds among `CRASHES`, or else its kinds that only end daemons."""
    preferred_kinds = [kind for kind in CRASHES if kind in nemeses]
    blind_kinds = [kind for kind in BLIND_CRASHES if kind in nemeses]
    user_kinds = sorted(nemeses.keys() - BUILT_IN_FAULTS.keys())
    blind_kinds += [kind for kind in user_kinds if only_ends_daemons(nemeses[kind])]
    return preferred_kinds or blind_kinds
