"""Draws faults that come one after the other, and mostly last until the system has failed over.

An *episode* is a quiet period and a *main* fault, with any faults that join it. The first episode
of each kind is *required*, and tests that kind alone with a mild fault. Later faults are sometimes
short or hit most nodes, and a second kind may overlap them. With two kinds, a run may begin so:

    kill          ======        ==          ==
    partition             =======                ======
               | required | required |  later episodes ...

A fault is *harsh* if it hits a majority, all nodes, or the only node of a role. Any other fault is
*mild*: it leaves nodes to which the system can fail over.

Each nemesis is asked for a long list of faults, called *samples*. The episodes take these in order,
keep their targets and parameters, and replace their times. *Spare* faults are extra ones, for a run
that goes on after its time limit.

Lengths are given in *failovers*, the time that the system needs to work again without a failed
node. A quiet period begins only when the daemons are ready again, so a slow restart postpones the
next fault. Without `--time-limit` the load takes 30 s, or as long as one fault of every kind needs.
With a shorter limit, all lengths shrink to fit.

An extra last argument of a random draw, such as the 2 in `rng.choice(items, 2)`, is not a bound or
a count. It labels the draw, so that draws from the same `rng` are independent.
"""

import itertools
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from msgspec import structs

from splitbrain.core.episode import Episode
from splitbrain.core.errors import ContractError
from splitbrain.core.fault import (
    FAULT_LIMIT,
    After,
    At,
    DrawContext,
    Fault,
    Schedule,
    parse_fault_reference,
    restrict_to_role,
    split_role,
)
from splitbrain.core.nemesis import Nemesis, by_kind
from splitbrain.core.randomness import Keyed
from splitbrain.nemeses.schedules.by_role import make_role_contexts
from splitbrain.nemeses.schedules.coincidence import with_crashes
from splitbrain.nemeses.schedules.valid_faults import draw_valid_faults

LONG = (1.2, 1.6)
"""The length of a long fault, in failovers."""
SHORT = (0.2, 0.8)
"""The length of a short fault, in failovers."""
QUIET = (0.5, 0.9)
"""The length of the quiet period before a fault, in failovers."""
SERVE_S = 2.0
"""Added to a long fault: clients that were waiting for a failed node must time out first."""
LEAD_IN_S = 2.0
"""The quiet period before the first fault."""
_SHORT_SHARE = 0.2
"""The share of later episodes in which even a mild fault is short."""
_OVERLAP_SHARE = 0.4
"""The share of later episodes that a second kind joins."""
_SPARE_FAILOVERS = 3.0
"""The length of the first spare fault, in failovers."""
_REQUIRED_SHARE = 0.9
"""The part of the time limit for the required episodes; injecting and healing take time too."""
_SAMPLES = 120
"""How many faults a nemesis is asked for; they are used again when they run out."""
_HARSH_TARGETS = ("majority", "all")
_MILD_TARGETS = ("one", "minority", "leader")


def compute_min_time_limit_s(kinds: int, failover_s: float) -> float:
    """Return the time limit in which every kind has a fault of the full length."""
    longest_episode_s = (max(LONG) + max(QUIET)) * failover_s + SERVE_S
    # The first episode has the lead-in in place of its quiet period.
    required_s = LEAD_IN_S + kinds * longest_episode_s - max(QUIET) * failover_s
    return required_s / _REQUIRED_SHARE


class FailoverEpisodes:
    """The episodes of one seed, in the order in which they are run."""

    def __init__(self, nemeses: Sequence[Nemesis], seed: int, context: DrawContext) -> None:
        """Raises: UsageError when two nemeses are of one kind."""
        self._nemeses = dict(sorted(by_kind(nemeses).items()))
        self._seed = seed
        self._context = context
        self._rng = Keyed.of(seed, "failover")

    def __iter__(self) -> Iterator[Episode]:
        """Yield episodes. Raises: ContractError when a nemesis draws no usable fault."""
        faults_by_kind = {kind: self._cycle_faults(kind) for kind in self._nemeses}
        # Half as many episodes as faults are allowed, since a second fault may join an episode.
        for number, kind in enumerate(itertools.islice(self._cycle_kinds(), FAULT_LIMIT // 2)):
            yield self._draw_episode(number, kind, faults_by_kind)

    def _draw_episode(
        self, number: int, kind: str, faults_by_kind: Mapping[str, Iterator[Fault]]
    ) -> Episode:
        """Draw the episode with this number. Its times count from the start of its main fault."""
        rng = self._rng.child("episode", number)
        is_required = self._is_required(number)
        scale = self._compute_time_scale()
        failover_s = self._context.failover_s * scale
        quiet_s = LEAD_IN_S * scale if number == 0 else rng.uniform(*QUIET, 5) * failover_s

        sample = next(faults_by_kind[kind])
        if self._is_short(sample, rng) and not is_required:
            lasts_s = rng.uniform(*SHORT, 1) * failover_s
        else:
            lasts_s = rng.uniform(*LONG, 1) * failover_s + SERVE_S * scale
        main_fault = _set_times(sample, At(0.0), lasts_s)
        # Some kinds, such as admin commands, are accompanied by a crash.
        faults = list(with_crashes([main_fault], self._nemeses, self._seed, self._context))

        if self._has_second_kind(number, rng):
            second_kind = rng.child("other").choice(
                [name for name in self._nemeses if name != kind]
            )
            # A required fault is joined only near its end, so that it is first tested alone.
            earliest_share, latest_share = (0.8, 0.95) if is_required else (0.0, 0.9)
            delay_s = rng.uniform(earliest_share, latest_share, 3) * lasts_s
            start = After(main_fault.id, round(delay_s, 3))
            short_s = rng.uniform(*SHORT, 4) * failover_s
            faults.append(_set_times(next(faults_by_kind[second_kind]), start, short_s))
        return Episode(quiet_s=quiet_s, faults=tuple(faults), is_required=is_required)

    def _compute_time_scale(self) -> float:
        """Return the factor for all lengths: a short limit lowers it, a slow cluster raises it."""
        context = self._context
        needed_s = compute_min_time_limit_s(len(self._nemeses), context.failover_s)
        return min(1.0, context.time_limit_s / needed_s) * context.pace

    def _is_required(self, number: int) -> bool:
        return number < len(self._nemeses)

    def _is_short(self, fault: Fault, rng: Keyed) -> bool:
        # The system cannot fail over during a harsh fault, so there is no reason to make it long.
        return self._is_harsh(fault) or rng.uniform(0, 1) < _SHORT_SHARE

    def _has_second_kind(self, number: int, rng: Keyed) -> bool:
        """Return whether a second kind joins an episode: the last required one, and some later."""
        if len(self._nemeses) < 2:
            return False
        if self._is_required(number):
            return number == len(self._nemeses) - 1
        return rng.uniform(0, 1, 2) < _OVERLAP_SHARE

    def draw_extra_episode(self, number: int, kind: str | None) -> Episode | None:
        """Return an extra episode with a mild fault, on a follower if possible.

        number: which spare episode of the run this is, from 1 on; later ones last longer.
        kind: the kind of fault. With None it is `kill`, which cuts off few clients; a run without
            `kill` uses its kinds in turn.
        The result is None if the run lacks the kind, or if its nemesis draws no usable fault.
        """
        if kind is None:
            kinds = ["kill"] if "kill" in self._nemeses else [*self._nemeses]
            kind = kinds[number % len(kinds)] if kinds else None
        if kind not in self._nemeses:
            return None

        try:
            samples = self._draw_samples(kind)
        except ContractError:
            return None

        mild = [fault for fault in samples if not self._is_harsh(fault)] or samples
        fault = structs.replace(mild[number % len(mild)], id=f"{kind}-spare-{number}")
        fault = self._aim_at_follower(fault)

        failover_s = self._context.failover_s * self._context.pace
        lasts_s = _SPARE_FAILOVERS * number * failover_s + SERVE_S * self._context.pace
        spare = _set_times(fault, At(0.0), lasts_s)
        return Episode(quiet_s=min(QUIET) * failover_s, faults=(spare,))

    def _aim_at_follower(self, fault: Fault) -> Fault:
        """Narrow a mild target to one follower, or to any one node if there are no followers."""
        role, target = split_role(fault.target)
        if target not in _MILD_TARGETS:
            return fault

        context = (
            self._context if role is None else make_role_contexts(fault.kind, self._context)[role]
        )
        # Followers can be targeted only if the system can report its leaders ("primaries").
        has_followers = "primaries" in context.powers and len(context.nodes) > 1
        target = restrict_to_role(role, "one-follower" if has_followers else "one")
        return structs.replace(fault, target=target)

    def _is_harsh(self, fault: Fault) -> bool:
        """Return whether a fault takes a majority away, or the only node of a role."""
        role, target = split_role(fault.target)
        return target in _HARSH_TARGETS or (
            role is not None and self._context.roles[role].count == 1
        )

    def _cycle_kinds(self) -> Iterator[str]:
        if not self._nemeses:
            return
        for number in itertools.count():
            yield from self._rng.child("round", number).shuffled([*self._nemeses])

    def _cycle_faults(self, kind: str) -> Iterator[Fault]:
        for number, fault in enumerate(itertools.cycle(self._draw_samples(kind)), start=1):
            yield structs.replace(fault, id=f"{kind}-{number}")

    def _draw_samples(self, kind: str) -> Sequence[Fault]:
        """Return the faults that a nemesis draws for a long run, and that depend on no other."""
        context = replace(self._context, time_limit_s=_SAMPLES * self._context.interval_s)
        drawn = draw_valid_faults(self._nemeses[kind], Keyed.of(self._seed, "draw", kind), context)
        independent = [fault for fault in drawn if _is_independent(fault)]
        if not independent:
            message = f"the nemesis {kind!r} drew no fault for {', '.join(context.nodes)}"
            raise ContractError(
                message, advice="add nodes, or change the strategy: use --drawing even"
            )
        return independent


def draws_timetable(nemesis: Nemesis, context: DrawContext) -> bool:
    """Return whether a nemesis draws a fixed timetable, whose faults must not be given new times.

    That is assumed if some faults wait for an event or refer to another fault, or if the nemesis
    draws no more faults for a run that is ten times as long.

    Raises: ContractError for an invalid fault.
    """
    long_s = _SAMPLES * context.interval_s
    rng = Keyed.of(0)
    in_short_run = draw_valid_faults(nemesis, rng, replace(context, time_limit_s=long_s / 10))
    in_long_run = draw_valid_faults(nemesis, rng, replace(context, time_limit_s=long_s))
    has_fixed_count = len(in_long_run) <= len(in_short_run)
    return has_fixed_count or not all(map(_is_independent, in_long_run))


def _is_independent(fault: Fault) -> bool:
    """Return whether a fault has a fixed start, and a target that refers to no other fault."""
    return isinstance(fault.start, At) and parse_fault_reference(fault.target) is None


def _set_times(fault: Fault, start: At | After, duration_s: float) -> Fault:
    return structs.replace(fault, start=start, duration_s=round(duration_s, 3))


def draw_for_failover(nemeses: Sequence[Nemesis], seed: int, context: DrawContext) -> Schedule:
    """Return the episodes that fit in the time limit if injecting and healing take no time."""
    faults: list[Fault] = []
    at_s = 0.0
    limit_s = context.time_limit_s
    for episode in FailoverEpisodes(nemeses, seed, replace(context, pace=1.0)):
        at_s += episode.quiet_s
        is_mostly_too_late = at_s + episode.length_s / 2 > limit_s
        if is_mostly_too_late and not episode.is_required:
            break
        faults += episode.at(at_s, limit_s)
        at_s += episode.length_s
    return Schedule(tuple(faults))
