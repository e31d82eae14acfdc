"""Finds out by experiment which faults a failure on real nodes needs.

A run takes ten seconds or more, and one that passes proves little. Delta debugging, which begins by
removing everything and believes each answer, would use up the time before it has learnt anything.
This search begins with the likeliest answer instead: the situation just before the anomaly, alone.
If that passes it adds earlier faults, or repeats them. The smallest candidate that has failed is
the best one. Smaller ones are derived from it, and each is run once before any is run again.
Pauses of threads are narrowed in the same way, to fewer *places* (source lines or system calls).

The last part of the time goes to the *experiment*. It compares runs of the best candidate with runs
of the same load without faults, to see whether the failure needs the faults at all.

A *candidate* is a subset of the stored run's faults. For example, take a run with a short pause,
then a partition, and a kill during that partition, just before the anomaly. All three are
*suspects*, and the kill and the partition form one *situation*, since they came together. The first
candidate has these two. If it fails, the kill alone and the partition alone are tried next.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from statistics import median
from typing import NamedTuple

from splitbrain.core.effects import LASTING_EFFECTS
from splitbrain.core.findings import Tally, is_decisive
from splitbrain.core.places import describe_place
from splitbrain.core.run import Plan
from splitbrain.parallel.clusters.pool import Run
from splitbrain.shrinking.attempt_outcome import Attempt, tally_of
from splitbrain.shrinking.attempts import Attempts
from splitbrain.shrinking.excerpts import (
    KILLS,
    Candidate,
    Excerpts,
    id_in_first_round,
    without_faults,
)
from splitbrain.shrinking.place_search import fewer_places, outdoes, rival_places
from splitbrain.util.plurals import count_text

EXPERIMENT_RUNS = 4
"""The number of runs with the faults, and again without them. By chance alone, 4 failures in 4 runs
against 0 in 4 happen once in 70 experiments."""
MOST_EXPERIMENT_RUNS = 12
"""The limit for a failure that is too rare for `EXPERIMENT_RUNS` runs to decide."""
DECIDING_RUNS = 6
"""The fewest runs that can decide the experiment: three with the faults, and three without. Time is
reserved for them."""
EXPERIMENT_SHARE = 0.4
"""The largest share of the time that is kept for the whole experiment."""
LEAST_TRIES = 2
"""How often a smaller candidate is run if the best one always fails."""
MOST_TRIES = 5
"""How often a smaller candidate is run if the best one seldom fails."""
OPENING_TRIES = 10
"""How often each candidate is run before a failure counts as one that does not repeat."""
ROUNDS = 3
"""How often the faults come in a candidate that repeats them."""
DAMAGING_SUSPECTS = 2
"""How many earlier faults that damaged stored data are each paired with the likeliest suspect. More
pairs would delay the larger candidates, which contain these faults too."""
SITUATIONS_TRIED_ALONE = 4
FAULTS_NAMED = 4
"""A line of progress names the faults of a candidate that has at most this many."""

NO_FAULTS = Candidate(frozenset())


class _Size(NamedTuple):
    """The key by which candidates are compared, with the most important field first."""

    injections: int
    """The number of faults times the candidate's `rounds`, which says how often they are
    repeated."""
    faults: int
    places: float
    """Infinite if threads may be paused anywhere."""
    restarts_machines: bool
    """False if the candidate's `only_kills` replaces all such faults by kills of the daemons."""
    starts_late: bool
    """Whether the faults start as late as in the stored run (`is_late`), instead of early."""


@dataclass(slots=True)
class Tried:
    """One run of a candidate."""

    candidate: Candidate
    plan: Plan
    attempt: Attempt | None = None
    """What the run has shown about the failure; None while it is under way."""


@dataclass(kw_only=True)
class FaultSearch:
    """The search for one failure. Call `run`, and then read `best` and the tallies."""

    excerpts: Excerpts
    """Turns candidates into plans. Its `lives` are the faults of the stored run, by id."""
    suspects: Sequence[str]
    """The ids of the faults before the anomaly, the likeliest first."""
    places: Sequence[str] = ()
    """The places at which threads were paused before the anomaly, the likeliest first."""
    attempts: Attempts
    """Performs the runs, up to `width` at a time, and keeps the time limit."""
    say: Callable[[str], None] = lambda _: None
    discard: Callable[[Attempt], None] = lambda _: None
    """Gets each run whose files are not needed."""
    best: Tried | None = None
    """The smallest run that has failed."""
    _tried: dict[Run, Tried] = field(default_factory=dict)
    _plans: dict[Candidate, Plan] = field(default_factory=dict)
    _earlier_places: Sequence[str] = ()
    """The places of larger runs that have failed, which the best one may lack."""

    def run(self) -> None:
        """Search until nothing is left to try, or time is up."""
        attempts = self.attempts
        limit_s = attempts.left_s()
        while not attempts.is_over():
            while (
                attempts.has_room
                and (candidate := self._choose_next_candidate(limit_s)) is not None
            ):
                plan = self._get_plan(candidate)
                self._tried[attempts.start(plan)] = Tried(candidate, plan)
            if not attempts.under_way:
                return
            for run, attempt in attempts.wait():
                self._learn(run, attempt)

    @property
    def ended(self) -> Sequence[Attempt]:
        return [tried.attempt for tried in self._tried.values() if tried.attempt is not None]

    def tally(self, candidate: Candidate) -> Tally:
        """Count the runs of a candidate that have a verdict, and how many of them failed."""
        return tally_of([tried.attempt for tried in self._get_runs(candidate) if tried.attempt])

    def has_ruled_out_less(self, runs: int) -> bool:
        """Return whether each slightly smaller variant of the best candidate has had enough runs.

        A variant lacks one fault, or kills daemons instead of restarting machines. Its runs have
        all passed, or it would be the best candidate now.

        runs: how many are enough if the best candidate always fails. A pass says less about a rare
        failure, so this number is divided by the failure rate.
        """
        assert self.best is not None
        best = self.best.candidate
        tally = self.tally(best)
        runs = min(MOST_TRIES, math.ceil(runs * max(1, tally.runs) / max(1, tally.failed)))
        variants = [replace(best, faults=best.faults - {fault}) for fault in best.faults]
        variants.append(replace(best, only_kills=True))
        return all(
            self.tally(candidate).runs >= runs for candidate in self._smaller_among(variants)
        )

    # -- what to run next

    def _choose_next_candidate(self, limit_s: float) -> Candidate | None:
        """Return the candidate to run next; None if none is worth starting now.

        Once the failure has been reproduced, the priorities are:

        1. Smaller candidates, unless the remaining time is reserved for the experiment.
        2. Each *rival* once, on the same condition. A rival is the best candidate with its threads
           paused at other places, which may show the race more often.
        3. The experiment.
        4. Smaller candidates again, the more often the rarer the failure is.
        5. The best candidate, if its failure rate is uncertain.
        6. More of the experiment, one run at a time, until it is decisive.

        limit_s: the time limit of the whole search.
        """
        if self.best is None:
            return self._next_opener()
        best = self.best.candidate
        may_search = self._has_time_to_search(best, limit_s)
        smaller = self._smaller_among([*self._derived_from(best)]) if may_search else []
        tally = self.tally(best)
        tries_if_rare = min(MOST_TRIES, math.ceil(LEAST_TRIES * tally.runs / max(1, tally.failed)))
        return (
            self._least_tried(smaller, LEAST_TRIES)
            or self._least_tried(self._find_rivals(best) if may_search else (), tries=1)
            or self._least_tried([best, NO_FAULTS], EXPERIMENT_RUNS)
            or self._least_tried(smaller, tries_if_rare)
            or self._choose_to_measure_rate(best)
            or self._choose_to_decide_experiment(best)
        )

    def _has_time_to_search(self, best: Candidate, limit_s: float) -> bool:
        """Return whether another candidate can be tried, and still leave time for the experiment.

        A smaller candidate that failed at the last moment could not be measured any more.
        """
        left_s = self.attempts.left_s()
        run_s = self._estimate_run_s(best)
        runs_at_once = self.attempts.width
        full_experiment_s = math.ceil(2 * EXPERIMENT_RUNS / runs_at_once) * run_s
        shortest_experiment_s = math.ceil(DECIDING_RUNS / runs_at_once) * run_s
        reserved_s = min(full_experiment_s, EXPERIMENT_SHARE * limit_s)

        # Reserve at least the shortest experiment, unless even that does not fit into the limit.
        if shortest_experiment_s + run_s < limit_s:
            reserved_s = max(reserved_s, shortest_experiment_s)

        # The run may reach into the reserved time by half of its duration.
        return left_s - run_s / 2 > reserved_s

    def _choose_to_measure_rate(self, best: Candidate) -> Candidate | None:
        """Return the best candidate if more runs are needed to measure how often it fails.

        With an uncertain failure rate, it takes longer to recheck the finding later.
        """
        tally = self.tally(best)
        always_fails = tally.runs >= EXPERIMENT_RUNS and tally.failed == tally.runs
        is_running = any(tried.attempt is None for tried in self._get_runs(best))
        if always_fails or is_running:
            return None
        return self._least_tried([best], 2 * EXPERIMENT_RUNS)

    def _choose_to_decide_experiment(self, best: Candidate) -> Candidate | None:
        """Return the next side of an undecided experiment, once all other runs have ended."""
        if not best.faults or self.attempts.under_way:
            return None
        if is_decisive(self.tally(best), self.tally(NO_FAULTS)):
            return None
        return self._least_tried([best, NO_FAULTS], MOST_EXPERIMENT_RUNS)

    def _next_opener(self) -> Candidate | None:
        """Choose an *opener*: a candidate to try while the failure has not been reproduced yet.

        Begin with the likeliest, and then give each about the same time.
        """
        openers = [*self._openers()]
        if not self._tried:
            return openers[0]

        def halfway_s(candidate: Candidate) -> float:
            """Return a candidate's total running time, up to the middle of its next run."""
            return (len(self._get_runs(candidate)) + 0.5) * self._estimate_run_s(candidate)

        return min(self._select_runnable(openers, OPENING_TRIES), key=halfway_s, default=None)

    def _least_tried(self, candidates: Sequence[Candidate], tries: int) -> Candidate | None:
        runnable = self._select_runnable(candidates, tries)
        return min(runnable, key=lambda candidate: len(self._get_runs(candidate)), default=None)

    def _select_runnable(self, candidates: Sequence[Candidate], tries: int) -> Sequence[Candidate]:
        """Return the candidates with fewer than `tries` runs whose next run would end in time."""
        return [
            candidate
            for candidate in candidates
            if len(self._get_runs(candidate)) < tries
            and self._estimate_run_s(candidate) < self.attempts.left_s()
        ]

    def _openers(self) -> Iterator[Candidate]:
        """Yield the candidates that may repeat the stored failure; first the likeliest."""
        all_faults = frozenset(self.excerpts.lives)
        growing = [*_growing_unions(self._situations(all_faults))] or [frozenset()]
        likeliest = growing[0]
        if self.suspects and self.excerpts.pauses_repeatedly(self.suspects[0]):
            # With fewer places, each place gets more of the pauses. A race at one of them then
            # shows more often than in the stored run.
            yield from self._with_fewer_places(Candidate(likeliest))
        yield from map(Candidate, (*growing, *self._with_earlier_damage(all_faults)))

        # Repeat the likeliest situation only if it is a single fault, or if all rounds together
        # have no more faults than the stored run.
        is_worth_repeating = 0 < ROUNDS * len(likeliest) <= max(ROUNDS, len(all_faults))
        if is_worth_repeating and self.excerpts.has_rounds:
            yield Candidate(likeliest, rounds=ROUNDS)
        # Finally, start the faults as late as the stored run did. Some bugs need a long log.
        yield Candidate(all_faults, is_late=True)

    def _derived_from(self, best: Candidate) -> Iterator[Candidate]:
        """Yield variants of the best candidate, the most promising first."""
        yield from self._with_fewer_places(best)
        situations = self._situations(best.faults)
        suspects = [fault for fault in self.suspects if fault in best.faults]

        # First the large steps, which keep only the likeliest faults.
        for faults in (*_growing_unions(situations), *self._with_earlier_damage(best.faults)):
            yield replace(best, faults=faults)
        for faults in (*situations[:SITUATIONS_TRIED_ALONE], frozenset(suspects[:1])):
            yield replace(best, faults=faults)

        # Then the small steps: milder faults, or all but one situation or fault. The least likely
        # cause is removed first.
        yield replace(best, only_kills=True)
        for faults in reversed(situations):
            yield replace(best, faults=best.faults - faults)
        for fault in (*sorted(best.faults.difference(suspects)), *reversed(suspects)):
            yield replace(best, faults=best.faults - {fault})
        yield replace(best, rounds=1)
        yield replace(best, is_late=False)

    def _has_places_to_narrow(self, candidate: Candidate) -> bool:
        """Return whether one of a candidate's faults paused threads at several places."""
        return any(map(self.excerpts.pauses_repeatedly, candidate.faults))

    def _with_fewer_places(self, candidate: Candidate) -> Iterator[Candidate]:
        if self.places and self._has_places_to_narrow(candidate):
            for places in fewer_places(self.places, self._earlier_places, candidate.places):
                yield replace(candidate, places=places)

    def _find_rivals(self, best: Candidate) -> Sequence[Candidate]:
        """Return the rivals of the best candidate. It has none unless it has exactly one place."""
        if len(best.places) != 1 or not self._has_places_to_narrow(best):
            return ()
        rivals = rival_places(
            best.places[0],
            (*self.places, *self._earlier_places),
            lambda places: self._mean_anomalies(replace(best, places=places)),
        )
        return [replace(best, places=places) for places in rivals]

    def _mean_anomalies(self, candidate: Candidate) -> float:
        """Return how many anomalies an average run of a candidate has had; 0 before the first."""
        ended = [tried.attempt for tried in self._get_runs(candidate) if tried.attempt]
        return sum(attempt.anomalies for attempt in ended) / max(1, len(ended))

    def _outdoes_best(self, candidate: Candidate) -> bool:
        """Return whether a candidate is a rival with clearly more anomalies than the best one."""
        assert self.best is not None
        best = self.best.candidate
        is_rival = len(candidate.places) == 1 and replace(candidate, places=best.places) == best
        return is_rival and outdoes(self._mean_anomalies(candidate), self._mean_anomalies(best))

    def _with_earlier_damage(self, faults: frozenset[str]) -> Sequence[frozenset[str]]:
        """Pair the likeliest fault with each of a few that changed what a node has stored.

        Such damage often shows only much later, when a restart reads the files again.
        """
        suspects = [fault for fault in self.suspects if fault in faults]
        lasting = [
            fault for fault in suspects[1:] if self.excerpts.lives[fault].hit(*LASTING_EFFECTS)
        ]
        return [frozenset({suspects[0], fault}) for fault in lasting[:DAMAGING_SUSPECTS]]

    def _situations(self, faults: frozenset[str]) -> Sequence[frozenset[str]]:
        """Return the suspects among some faults in groups that came together, likeliest first."""
        suspects = [fault for fault in self.suspects if fault in faults]
        return [*dict.fromkeys(self.excerpts.companions(fault) & faults for fault in suspects)]

    def _smaller_among(self, candidates: Sequence[Candidate]) -> Sequence[Candidate]:
        """Return the distinct candidates that are smaller than the best one.

        A candidate without faults is left out, since the experiment runs that.
        """
        return [
            item
            for item in dict.fromkeys(candidates)
            if item.faults and self._is_smaller_than_best(item)
        ]

    def _is_smaller_than_best(self, candidate: Candidate) -> bool:
        return self.best is None or self._size(candidate) < self._size(self.best.candidate)

    def _size(self, candidate: Candidate) -> _Size:
        fault_count = len(candidate.faults)
        # The keys of `KILLS` are the faults that restart machines, such as "power". With
        # `only_kills`, each is replaced by its value, which only kills the daemons.
        reboots = any(self.excerpts.lives[fault].kind in KILLS for fault in candidate.faults)
        place_count: float = 0
        if self._has_places_to_narrow(candidate):
            place_count = len(candidate.places) if candidate.places else math.inf
        return _Size(
            injections=fault_count * candidate.rounds,
            faults=fault_count,
            places=place_count,
            restarts_machines=reboots and not candidate.only_kills,
            starts_late=candidate.is_late and fault_count > 0,
        )

    def _get_plan(self, candidate: Candidate) -> Plan:
        if self.best is not None and not candidate.faults:
            return without_faults(self.best.plan)
        if candidate not in self._plans:
            self._plans[candidate] = self.excerpts.plan_of(candidate)
        return self._plans[candidate]

    def _estimate_run_s(self, candidate: Candidate) -> float:
        overheads_s = [attempt.overhead_s for attempt in self.ended] or [0.0]
        return self._get_plan(candidate).time_limit_s + median(overheads_s)

    def _get_runs(self, candidate: Candidate) -> Sequence[Tried]:
        """Return the runs of a candidate, including those under way.

        The plan of `NO_FAULTS` changes with the best candidate. Earlier runs without faults still
        count for it if their load lasted at least as long as that of its present plan.
        """
        if candidate.faults:
            return [tried for tried in self._tried.values() if tried.candidate == candidate]
        load_s = self._get_plan(candidate).time_limit_s
        return [
            tried
            for tried in self._tried.values()
            if not tried.candidate.faults and tried.plan.time_limit_s >= load_s
        ]

    # -- what a run has shown

    def _learn(self, run: Run, attempt: Attempt) -> None:
        """Record the outcome of a run, and make it the best one if it failed and is better."""
        tried = self._tried[run]
        if attempt.interrupted:
            del self._tried[run]
            self.discard(attempt)
            return
        tried.attempt = attempt
        outcome = attempt.text(self.attempts.symptom)
        self.say(f"candidate {len(self.ended)}: {self._describe_run(tried)}: {outcome}")
        is_better = self._is_smaller_than_best(tried.candidate) or self._outdoes_best(
            tried.candidate
        )
        # `shown` is None if the failure did not occur in this run.
        if attempt.shown is None or not is_better:
            self.discard(attempt)
            return
        self._adopt_as_best(tried, attempt)

    def _adopt_as_best(self, tried: Tried, attempt: Attempt) -> None:
        """Continue the search from a failing run, with the suspects and places of that run."""
        self._earlier_places = (*self.places, *self._earlier_places)
        self.best = tried
        self.suspects = attempt.suspects
        self.places = attempt.places
        if tried.candidate.rounds > 1:
            # A repeated fault has a new id in each round, but candidates use the original ids.
            self.suspects = [*dict.fromkeys(map(id_in_first_round, attempt.suspects))]

        # Stop the runs of other candidates that are no smaller than the new best one.
        for other in self.attempts.under_way:
            candidate = self._tried[other].candidate
            if candidate != tried.candidate and not self._is_smaller_than_best(candidate):
                other.is_stopped = True

    def _describe_run(self, tried: Tried) -> str:
        candidate = tried.candidate
        kinds = [life.kind for life in self.excerpts.lives.values() if life.id in candidate.faults]
        if candidate.only_kills:
            kinds = [KILLS.get(kind, kind) for kind in kinds]
        text = count_text(len(kinds), "fault")
        pauses = self._has_places_to_narrow(candidate)
        if 0 < len(kinds) <= FAULTS_NAMED:
            text += f" ({', '.join(kinds)})"
        if len(candidate.places) == 1 and pauses:
            text += f" {describe_place(candidate.places[0])}"
        elif candidate.places and pauses:
            text += f" at {len(candidate.places)} pause points"
        if candidate.rounds > 1:
            text += f" in {candidate.rounds} rounds"
        return f"{text}, {tried.plan.time_limit_s:.0f} s of load"


def _growing_unions(situations: Sequence[frozenset[str]]) -> Iterator[frozenset[str]]:
    """Yield the faults of the first situation, of the first two, the first four, and so on."""
    count = 1
    while count < 2 * len(situations):
        yield frozenset().union(*situations[:count])
        count *= 2
