"""Test shrinking and rechecking on real nodes, with scripted runs in virtual time."""

import itertools
import math
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.core.effects import Effect
from splitbrain.core.evidence import from_journal
from splitbrain.core.fault import After, At, Fault, Schedule
from splitbrain.core.findings import NeededFault, Needs, Symptom, Tally, Trigger, is_decisive
from splitbrain.core.journal import FaultEvent, FaultState, Phase
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.scenario import (
    PLAYED_SCENARIOS_FACT,
    AwaitFailover,
    AwaitFault,
    AwaitWrites,
    Heal,
    Inject,
    Played,
    Scenario,
    Sleep,
)
from splitbrain.core.verdict import Anomaly, Status, Verdict, unknown, valid
from splitbrain.engine.findings.incidents import Incident
from splitbrain.parallel.clusters.pool import Run
from splitbrain.shrinking.attempt_outcome import Attempt, attempt_of
from splitbrain.shrinking.attempts import Attempts
from splitbrain.shrinking.excerpts import Candidate, excerpts_of
from splitbrain.shrinking.fault_search import NO_FAULTS, FaultSearch, Tried
from splitbrain.shrinking.other_failures import OtherFailures
from splitbrain.shrinking.recheck import MISS_CHANCE, Presence, repeat, required_runs

LOST = Symptom("linearizable", "lost-write")
OVERHEAD_S = 4.0
RACE = "store.go:141 in flush"
PASSED, FAILED = Attempt(path=Path("passed")), Attempt(path=Path("failed"), shown=LOST)
MISSED = Attempt(why_not_counted="kill-1 did not take hold")


def injected(fault, target="leader"):
    return Inject(fault, fault.partition("-")[0], target), AwaitFault(fault, 3.0)


ELECTED = Scenario(
    "power cut: leader, just elected",
    (
        *injected("partition-20"),
        AwaitFailover("partition-20", 5.0, 1.0),
        AwaitWrites(500, 9.0),
        *injected("power-21", {"same": "partition-20"}),
    ),
    needs_failover=True,
)
HUNTED = Plan(
    system="raft",
    workload="register",
    nemeses=("pause?", "partition?", "power?"),
    scenarios=(*(Scenario("pause", injected(f"pause-{n}")) for n in range(20)), ELECTED),
    time_limit_s=50.0,
)


def injects(plan):
    return [step for scenario in plan.scenarios for step in scenario.injects]


def ids(plan):
    return [step.id for step in injects(plan)]


def run_of(plan, *, missed=(), starts_s=None, **verdicts):
    """Return a run in which the faults of a plan lasted a second each."""
    faults = [*(plan.schedule or [step.fault() for step in injects(plan)])]
    records = [Phase(name="main", time_ns=0)]
    for fault, start_s in zip(faults, starts_s or itertools.count(2, 2), strict=False):
        outcome = FaultState.MISSED if fault.id in missed else FaultState.ACTIVE
        for state, after_s in ((FaultState.INJECTING, 0), (outcome, 0), (FaultState.HEALED, 1)):
            at_ns = (start_s + after_s) * 10**9
            records.append(
                FaultEvent(
                    fault=fault.id,
                    kind=fault.kind,
                    state=state,
                    time_ns=at_ns,
                    resolved={"nodes": ["n1"]},
                )
            )
    played = Played(took_hold=dict.fromkeys(range(len(plan.scenarios)), "failover" not in missed))
    return RunResult(
        label="scripted",
        path=Path("run"),
        status=Status.UNKNOWN,
        verdicts={"linearizable": valid(), **verdicts},
        evidence=replace(from_journal(records), facts={PLAYED_SCENARIOS_FACT: played.to_value()}),
        plan=plan,
        schedule=Schedule(tuple(faults)),
    )


class ScriptedPool:
    """Stands in for a `Pool`: a function of the plan gives the outcome of each run."""

    def __init__(self, outcome_of, width=1, limit_s=math.inf):
        self.outcome_of, self.width = outcome_of, width
        self.now_s, self.ends_s, self.most_at_once = 0.0, {}, 0
        self.attempts = Attempts(
            symptom=LOST, store=Path(), pool=self, left_s=lambda: limit_s - self.now_s
        )

    def submit(self, call):
        run = Run(call)
        self.ends_s[run] = self.now_s + call.plan.time_limit_s + OVERHEAD_S
        return run

    def poll(self):
        self.now_s += 1
        running = [run for run in self.ends_s if run.outcome is None]
        self.most_at_once = max(self.most_at_once, len(running))
        for run in running:
            if run.is_stopped:
                run.outcome = Attempt(why_not_counted="it was stopped", interrupted=True)
            elif self.ends_s[run] <= self.now_s:
                plan = run.call.plan
                outcome = self.outcome_of(plan)
                run.outcome = replace(outcome, suspects=ids(plan)[::-1], overhead_s=OVERHEAD_S)


def searched(fails, plan=HUNTED, places=(), **options):
    def outcome_of(plan):
        # The anomaly of a run with fewer places shows the right one better.
        shown = sorted(places, key=lambda place: place != RACE)
        return replace(FAILED, places=shown) if fails(plan) else PASSED

    pool = ScriptedPool(outcome_of, **options)
    search = FaultSearch(
        excerpts=excerpts_of(plan, run_of(plan)),
        suspects=ids(plan)[::-1],
        places=places,
        attempts=pool.attempts,
    )
    search.run()
    return search, pool


def cuts_power(plan):
    return "power" in plan.nemeses


@pytest.mark.parametrize("rank", [0, 4, 20, 60])
def test_pauses_of_threads_are_narrowed_to_the_place_of_the_race(rank):
    def has_race(plan):
        wanted = [step.params.get("at", RACE) for step in injects(plan)]
        return any(at == RACE or RACE in at for at in wanted)

    pauses = (Inject("thread-pause-1", "thread-pause", "all"), Sleep(20.0))
    plan = replace(
        HUNTED, nemeses=("thread-pause",), scenarios=(Scenario("", pauses, "throughout"),)
    )
    places = [f"store.go:{line} in get" for line in range(80)]
    places.insert(rank, RACE)
    search, _ = searched(has_race, plan, places)
    assert [step.params for step in injects(search.best.plan)] == [{"at": RACE}]
    assert search.best.plan.scenarios[0].steps[-1].s < 20
    assert (search.tally(search.best.candidate), search.tally(NO_FAULTS)) == (
        Tally(4, 4),
        Tally(0, 4),
    )


def searched_pauses(outcome_of, places, width=1):
    """Return the finished search of a run whose only fault pauses threads at these places."""
    pauses = (Inject("thread-pause-1", "thread-pause", "all"), Sleep(20.0))
    plan = replace(
        HUNTED, nemeses=("thread-pause",), scenarios=(Scenario("", pauses, "throughout"),)
    )
    search = FaultSearch(
        excerpts=excerpts_of(plan, run_of(plan)),
        suspects=ids(plan),
        places=places,
        attempts=ScriptedPool(outcome_of, width).attempts,
    )
    search.run()
    return search


def test_the_race_is_found_beside_places_that_only_make_it_likelier():
    """A thread that is paused with the lock lines others up, which then meet in the race."""
    function = RACE.partition(" in ")[2]
    with_lock = [f"store.go:1 in {function}", "log.go:1 in add"]

    def outcome_of(plan):
        at = next((step.params.get("at", [RACE]) for step in injects(plan)), [])
        at = [at] if isinstance(at, str) else at
        if RACE in at:
            return replace(FAILED, places=[*with_lock, RACE] if len(at) > 1 else [RACE])
        return replace(FAILED, places=with_lock) if set(with_lock) <= set(at) else PASSED

    others = [f"other.go:{line} in serve{line}" for line in range(80)]
    places = [*with_lock, *others, RACE]
    search = searched_pauses(outcome_of, places)
    assert [step.params for step in injects(search.best.plan)] == [{"at": RACE}]


@pytest.mark.parametrize("width", [1, 2])
@pytest.mark.parametrize(
    ("in_race", "lines", "expected"), [(9, 1, RACE), (9, 12, RACE), (2, 1, "log.go:1 in add")]
)
def test_a_place_in_another_function_wins_only_with_clearly_more_anomalies(
    width, in_race, lines, expected
):
    with_lock, function = "log.go:1 in add", RACE.partition(" in ")[2]

    def outcome_of(plan):
        at = next((step.params.get("at", [with_lock]) for step in injects(plan)), [])
        at = [at] if isinstance(at, str) else at
        if RACE in at:
            return replace(FAILED, places=at, anomalies=in_race if len(at) == 1 else 2)
        return replace(FAILED, places=at, anomalies=1) if with_lock in at else PASSED

    others = [f"other.go:{line} in serve{line % 8}" for line in range(40)]
    beside = [f"store.go:{line + 1} in {function}" for line in range(lines)]
    places = [with_lock, *others, *beside, RACE]
    search = searched_pauses(outcome_of, places, width)
    assert [step.params for step in injects(search.best.plan)] == [{"at": expected}]
    assert search.tally(search.best.candidate).runs >= 4


def test_the_first_run_is_the_likeliest_situation_with_what_it_waited_for():
    _, pool = searched(cuts_power)
    first = next(iter(pool.ends_s)).call.plan
    assert [scenario.steps for scenario in first.scenarios] == [ELECTED.steps]
    assert first.time_limit_s < HUNTED.time_limit_s / 5


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize("width", [1, 4])
@pytest.mark.parametrize(
    "needed", [{"power-21"}, {"pause-3"}, {"pause-18", "partition-20"}, {"pause-0", "pause-19"}]
)
def test_exactly_the_needed_faults_are_left(needed, width):
    search, pool = searched(lambda plan: needed <= {*ids(plan)}, width=width)
    assert {*ids(search.best.plan)} == needed
    assert search.tally(search.best.candidate) == Tally(4, 4)
    assert search.tally(NO_FAULTS) == Tally(0, 4)
    assert search.has_ruled_out_less(runs=2)
    assert pool.most_at_once == width


@pytest.mark.parametrize(
    ("fails", "kind"), [(cuts_power, "power"), (lambda plan: "power-21" in ids(plan), "kill")]
)
def test_one_worker_tells_a_power_cut_from_a_kill_in_a_hunts_share(fails, kind):
    search, pool = searched(fails, limit_s=50)
    assert injects(search.best.plan) == [Inject("power-21", kind, "leader")]
    assert isinstance(search.best.plan.scenarios[0].steps[-1], Heal) == (kind == "kill")
    assert search.has_ruled_out_less(runs=1)
    assert search.tally(NO_FAULTS).runs > 0
    assert pool.now_s <= 50


@pytest.mark.parametrize("limit_s", [85, 95, 120])
def test_the_experiment_is_finished_before_smaller_candidates_get_the_time(limit_s):
    search, _ = searched(lambda plan: {"partition-20", "power-21"} <= {*ids(plan)}, limit_s=limit_s)
    assert is_decisive(search.tally(search.best.candidate), search.tally(NO_FAULTS))


def test_a_rare_failure_gets_runs_until_they_decide():
    cuts = itertools.count()
    search, _ = searched(lambda plan: cuts_power(plan) and next(cuts) % 2 == 0)
    with_faults, without = search.tally(search.best.candidate), search.tally(NO_FAULTS)
    assert is_decisive(with_faults, without)
    assert not is_decisive(with_faults, Tally(0, 4))


@pytest.mark.parametrize(
    ("with_faults", "without", "begins"),
    [
        (Tally(1, 1), Tally(0, 1), "occurs with a crash: 1 of 1 run with it, 0 of 1 without; too"),
        (Tally(2, 8), Tally(0, 4), "occurs with"),
        (Tally(3, 3), Tally(0, 3), "needs a crash"),
        (Tally(1, 1), Tally(1, 1), "does not need"),
    ],
)
def test_only_enough_runs_say_that_a_fault_is_needed(with_faults, without, begins):
    crash = (NeededFault("kill", Effect.ENDS_PROCESS),)
    assert str(Needs(crash, with_faults, without)).startswith(begins)
    assert "too few" not in str(Needs(crash, with_faults, without, is_exact=True))


def test_untried_faults_are_not_called_needed():
    search, _ = searched(cuts_power, limit_s=12)
    assert ids(search.best.plan) == ["partition-20", "power-21"]
    assert not search.has_ruled_out_less(runs=1)
    assert search.tally(NO_FAULTS) == Tally()


def test_a_few_passes_rule_nothing_out_if_the_failure_is_rare():
    cuts = itertools.count()
    search, _ = searched(lambda plan: cuts_power(plan) and next(cuts) < 2, limit_s=90)
    assert ids(search.best.plan) == ["power-21"]
    assert search.tally(replace(search.best.candidate, only_kills=True)) == Tally(0, 2)
    assert not search.has_ruled_out_less(runs=1)


def test_a_run_under_way_is_stopped_at_the_time_limit():
    search, pool = searched(cuts_power, limit_s=3)
    pool.attempts.stop()
    assert search.best is None
    assert [run.outcome.interrupted for run in pool.ends_s] == [True]


def test_a_failure_that_needs_no_fault_keeps_none():
    search, _ = searched(lambda _: True)
    assert search.best.plan.nemeses == search.best.plan.scenarios == ()
    assert search.tally(NO_FAULTS) == Tally(4, 4)


def test_a_race_gets_several_rounds():
    search, _ = searched(lambda plan: sum(step.kind == "partition" for step in injects(plan)) > 2)
    assert ids(search.best.plan) == ["partition-20", "partition-20-round2", "partition-20-round3"]


def test_the_search_for_a_failure_that_never_returns_ends():
    search, pool = searched(lambda _: False)
    assert search.best is None
    assert ids(HUNTED) in [ids(run.call.plan) for run in pool.ends_s]


def test_scheduled_faults_move_early_and_keep_their_order():
    first = Fault(id="first", kind="pause", start=At(20), duration_s=1)
    second = Fault(id="second", kind="kill", start=After("first", 5), duration_s=1)
    plan = Plan(system="raft", workload="register", schedule=Schedule((first, second)))
    excerpts = excerpts_of(plan, run_of(plan, starts_s=(20, 25)))
    both = excerpts.plan_of(Candidate(frozenset({"first", "second"})))
    assert [fault.start for fault in both.schedule] == [At(2), second.start]
    assert both.time_limit_s == 10
    assert both.overtime, "or its load would end before an outage is proved"
    alone = excerpts.plan_of(Candidate(frozenset({"second"})))
    assert ([fault.start for fault in alone.schedule], alone.nemeses) == ([At(2)], ("kill",))


def test_earlier_damage_is_soon_tried_with_the_restart_that_shows_it():
    damage = Scenario("disk fault", injected("disk-0"))
    plan = replace(HUNTED, scenarios=(damage, *HUNTED.scenarios))
    search, _ = searched(lambda plan: {"disk", "power"} <= {*plan.nemeses}, plan, limit_s=50)
    assert ids(search.best.plan) == ["disk-0", "power-21"]


def showing(name, signature=None):
    anomaly = Anomaly(name=name, explanation="seen", signature=signature)
    return Verdict(status=Status.INVALID, anomalies=(anomaly,))


@pytest.mark.parametrize(("sought", "is_shown"), [("torn", True), ("nil", False), (None, True)])
def test_crashes_are_told_apart_if_the_stored_one_has_a_signature(sought, is_shown):
    run = run_of(HUNTED, logs=showing("crash-in-log", "torn"))
    attempt = attempt_of(Symptom("logs", "crash-in-log", sought), run)
    assert (attempt.shown is not None) == (attempt.why_not_counted is None) == is_shown


def test_another_name_of_the_finding_counts_but_an_outage_does_not():
    renamed = attempt_of(LOST, run_of(HUNTED, linearizable=showing("stale-read")))
    assert (renamed.shown.anomaly, renamed.others) == ("stale-read", ())
    outage = attempt_of(LOST, run_of(HUNTED, recovery=showing("no-recovery")))
    assert outage.shown is None
    assert [other.symptoms for other in outage.others] == [(Symptom("recovery", "no-recovery"),)]


@pytest.mark.parametrize(
    ("run", "why"),
    [
        (run_of(HUNTED, missed=["power-21"]), "power-21 did not take hold"),
        (run_of(HUNTED, missed=["failover"]), "did not come about"),
        (run_of(HUNTED, stats=unknown("no write succeeded")), "no write succeeded"),
        (replace(run_of(HUNTED), verdicts={}), "did not judge"),
        (replace(run_of(HUNTED), failure="n1 did not start"), "n1 did not start"),
    ],
)
def test_runs_that_tested_too_little_do_not_count(run, why):
    assert attempt_of(LOST, run_of(HUNTED)).why_not_counted is None
    assert why in attempt_of(LOST, run).why_not_counted


@pytest.mark.slow("other cases in CI take all its branches", but=["measured2"])
@pytest.mark.parametrize("measured", [Tally(4, 4), Tally(1, 1), Tally(4, 8), Tally(1, 8)])
def test_required_runs_are_the_fewest_that_make_a_miss_unlikely(measured):
    def chance_of_no_failure(runs):
        """By the beta-binomial distribution."""
        passed = measured.runs - measured.failed
        return math.comb(passed + runs, runs) / math.comb(measured.runs + 1 + runs, runs)

    runs = required_runs(HUNTED, measured)
    assert chance_of_no_failure(runs) <= MISS_CHANCE < chance_of_no_failure(runs - 1)


def rechecked(outcomes, **options):
    ahead = itertools.cycle(outcomes)
    return repeat(HUNTED, 3, ScriptedPool(lambda _: next(ahead), **options).attempts, print)


@pytest.mark.parametrize("width", [1, 2, 8])
def test_recheck_counts_only_runs_whose_faults_took_hold(width):
    gone = rechecked([MISSED, PASSED], width=width)
    assert (gone.passed, str(gone)) == (True, "gone: not seen in 3 runs")
    there = rechecked([PASSED, MISSED, PASSED, FAILED], width=width)
    assert (there.passed, there.presence, there.path) == (False, Presence.STILL_THERE, FAILED.path)


def test_an_undecided_recheck_does_not_pass():
    missed, late = rechecked([MISSED]), rechecked([PASSED], limit_s=60)
    assert (missed.passed, late.passed) == (False, False)
    assert MISSED.why_not_counted in missed.explanation
    assert str(late) == "undecided after 1 of 3 runs: time is up"


def test_another_failure_does_not_pass_a_recheck():
    crashed = Attempt(
        path=Path("crashed"), others=(Incident(symptoms=(Symptom("logs", "crash-in-log"),)),)
    )
    result = rechecked([PASSED, crashed, PASSED])
    assert (result.presence, result.passed) == (Presence.GONE, False)
    assert result.other_failures == (crashed.path,)


def test_a_larger_candidate_that_fails_later_does_not_replace_the_best():
    search, pool = searched(cuts_power)
    best, everything = search.best, Candidate(frozenset(ids(HUNTED)))
    run = pool.attempts.start(HUNTED)
    search._tried[run] = Tried(everything, HUNTED)
    search._learn(run, FAILED)
    assert search.best is best


def test_the_first_run_of_each_other_finding_is_kept(tmp_path, monkeypatch):
    def failing(name, trigger):
        other = Incident(symptoms=(LOST,), triggers=(trigger,))
        return Attempt(path=Path(name), others=(other,))

    copy = SimpleNamespace(of=lambda path: SimpleNamespace(write_to=lambda store: store / path))
    monkeypatch.setattr("splitbrain.shrinking.other_failures.RunCopy", copy)
    kept = []
    others = OtherFailures(
        seen=[*failing("stored", Trigger.CLOCK).others], store=tmp_path, report=kept.append
    )
    for name, trigger in zip(
        "abcd", (Trigger.CLOCK, Trigger.WIPE, Trigger.WIPE, Trigger.ADMIN), strict=True
    ):
        others.keep(failing(name, trigger))
    others.keep(PASSED)
    assert kept == [tmp_path / "b", tmp_path / "d"]
