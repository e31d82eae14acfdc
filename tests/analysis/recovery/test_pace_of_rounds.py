"""When the final phase sends what: its deadline, brake, retries, resumed load and samples."""

from unittest.mock import Mock

import pytest
from made_services import series, service_of
from timed_runs import NODES, ns

from splitbrain.analysis.recovery.probes import Probe
from splitbrain.core.generator import PENDING, Context, Event, Invocation, Pending
from splitbrain.core.meanings import BUILT_IN_MEANINGS
from splitbrain.core.operation import Outcome
from splitbrain.engine.controller.clients.event_interpreter import UnfinishedPhase
from splitbrain.engine.controller.final.brake import Brake
from splitbrain.engine.controller.final.deadline import Deadline
from splitbrain.engine.controller.final.resumed_load import ResumedLoad
from splitbrain.engine.controller.final.retries import Retries
from splitbrain.engine.controller.final.sample_search import Effort, SampleSearch
from splitbrain.generators.limits import TimeLimit
from splitbrain.generators.timing import Spaced


def at(time_ns, worker=0):
    return Context(time_ns, worker, worker, 6, 0)


def ended(worker, outcome, f="write", *, applied=True):
    return Event(worker, worker, f, None, None, Outcome(outcome), applied=applied)


class Endless:
    """A generator that always gives the same step, and notes the times at which it is called."""

    def __init__(self, step=Invocation("write")):  # noqa: B008 - it is frozen
        self._step, self.steps_ns, self.updates_ns = step, [], []

    def step(self, context):
        self.steps_ns.append(context.time_ns)
        return self._step, self

    def update(self, context, event):
        self.updates_ns.append(context.time_ns)
        return self


def test_three_rounds_must_begin_after_the_deadline():
    deadline, exhausted = Deadline(5, 10), []
    for now_s in (14, 15, 16, 17, 18):
        deadline.count_round(now_s)
        exhausted.append(deadline.is_exhausted)
    assert exhausted == [False, False, False, True, True]


@pytest.mark.parametrize(("bound_s", "pauses_s"), [(20, [0.5, 1, 2, 2.5, 2.5]), (3, [0.5] * 5)])
def test_pauses_double_up_to_an_eighth_of_the_bound(bound_s, pauses_s):
    deadline = Deadline(100, bound_s)
    assert [deadline.take_pause_s(100, 0) for _ in pauses_s] == pauses_s


@pytest.mark.parametrize(
    ("now_s", "data_due_s", "pause_s"),
    [
        (14.5, 0, 0.25),
        (14.75, 20, 0.125),
        (14.85, 0, 0.25),
        (15, 15, 0.1),
        (16, 0, 0.1),
        (15, 15.5, 0.25),
        (6, 6.5, 0.25),
        (6, 6, 0.5),
    ],
)
def test_pauses_halve_towards_a_deadline_and_then_step_over_it(now_s, data_due_s, pause_s):
    assert Deadline(5, 10).take_pause_s(now_s, data_due_s) == pytest.approx(pause_s)


@pytest.mark.parametrize(
    ("events", "is_engaged"),
    [
        ([(1, "ok"), (4, "fail")], True),
        ([(1, "ok"), (2, "fail")], False),
        ([(1, "ok"), (1, "info")], False),
        ([(1, "fail"), (1, "ok")], False),
        ([(1, "ok"), (1, "fail"), (2, "fail")], True),
    ],
)
def test_a_refusal_from_a_node_that_has_answered_engages_the_brake(events, is_engaged):
    brake = Brake(70, 3)
    brake.apply(Endless())
    for worker, outcome in events:
        brake.update(at(0), ended(worker, outcome))
    starts_ns = [brake.step(at(now_ns))[0].at_ns for now_ns in (0, 5, 6, 300, 301)]
    assert starts_ns == ([0, 70, 140, 300, 370] if is_engaged else [0] * 5)


@pytest.mark.parametrize(("last_s", "is_slow"), [(2, True), (2.5, True), (2.6, False)])
def test_the_brake_lets_go_for_a_round_whose_refusals_go_on(last_s, is_slow):
    brake = Brake(70, 3)
    brake.apply(Endless())
    for now_s, outcome in ((0, "ok"), (1, "fail"), (1.2, "fail"), (last_s, "fail")):
        brake.update(at(ns(now_s)), ended(0, outcome))
    assert brake.step(at(9))[0].at_ns == (9 if is_slow else 0)
    assert brake.apply(Endless()).step(at(9))[0].at_ns == 9


def make_retries(*probes, retry=lambda example: [example], **options):
    options = {"nodes": NODES, "tries": 2, "limit_s": 2, **options}
    return Retries(probes, retry, BUILT_IN_MEANINGS, **options)


def writes(keys, node=None):
    return Probe("write", [Invocation("write", key) for key in keys], node)


def fail_all(retries, workers):
    """Let each worker in turn fail what it gets; return these workers and their keys."""
    sent = []
    for worker in workers:
        if isinstance(step := retries.step(at(0, worker))[0], Invocation):
            sent.append(f"{worker}{step.key}")
            retries.update(at(0, worker), ended(worker, "fail"))
    return " ".join(sent)


def test_a_probe_at_a_node_takes_its_examples_in_turn_until_its_tries_are_used():
    retries = make_retries(writes("abcde", "n2"), tries=3, first_example=3)
    assert fail_all(retries, [0, 1, 2, 4, 1, 1]) == "1d 4e 1a"
    assert retries.step(at(0))[0] is None


@pytest.mark.parametrize(("tries", "sent"), [(2, "0a 1a 2a"), (7, "0a 1a 2a 0a 1a 2a 0a")])
def test_a_probe_for_any_node_gives_each_its_turn(tries, sent):
    assert fail_all(make_retries(writes("a"), tries=tries), [0, 3, 1, 0, 2] * 4) == sent


def test_attempts_on_one_key_wait_for_each_other_and_all_keep_the_interval():
    retries = make_retries(writes("a"), writes("a"), writes("b"), interval_ns=7)
    steps = [retries.step(at(now_ns, worker))[0] for worker, now_ns in enumerate((5, 6, 7))]
    assert steps == [Invocation("write", "a", at_ns=5), Invocation("write", "b", at_ns=12), PENDING]


@pytest.mark.parametrize(("now_s", "begins"), [(1.9, True), (2, False), (3, False)])
def test_no_attempt_begins_after_the_time_limit(now_s, begins):
    assert (make_retries(writes("a")).step(at(ns(now_s)))[0] is not None) == begins


@pytest.mark.parametrize(
    ("f", "applied", "sent"), [("cas", True, "ab"), ("cas", False, "aa"), ("read", False, "ab")]
)
def test_an_attempt_goes_on_only_after_a_step_that_was_applied_or_only_reads(f, applied, sent):
    retries = make_retries(
        writes("x", "n1"), retry=lambda _: [Invocation(f, "a"), Invocation(f, "b")]
    )
    keys = ""
    while step := retries.step(at(0))[0]:
        keys += step.key
        retries.update(at(0), ended(0, "ok", f, applied=applied))
    assert keys == sent


def test_a_probe_without_steps_is_dropped():
    assert make_retries(writes("a"), retry=lambda _: []).step(at(0))[0] is None


def test_a_resumed_load_keeps_its_own_clock_across_rounds():
    inner = Endless(Pending(1000))
    load = ResumedLoad(
        UnfinishedPhase(inner, 100, [(at(1), ended(0, "ok")), (at(2), ended(1, "ok"))])
    )
    load.begin(1, 150, is_hurried=False)
    assert load.step(at(7))[0] == Pending(950)
    load.update(at(23), ended(0, "ok"))
    load.end(
        UnfinishedPhase(
            events=[(at(30), ended(0, "ok"))], unsent={0: Invocation("write", at_ns=54)}
        )
    )
    load.begin(1, 170, is_hurried=False)
    assert [load.step(at(0))[0] for _ in range(2)] == [Invocation("write", at_ns=34), None]
    assert (inner.steps_ns, inner.updates_ns, load.is_exhausted) == ([57], [1, 2, 73, 80], False)


@pytest.mark.parametrize(
    ("own_ns", "is_hurried", "interval_ns"),
    [(10**7, False, 10**7), (10**7, True, 500_000), (70, True, 70)],
)
def test_a_hurry_raises_only_a_slow_rate_and_only_for_its_round(own_ns, is_hurried, interval_ns):
    spaced = Spaced(Endless(), own_ns, next_ns=10**9)
    load = ResumedLoad(UnfinishedPhase(TimeLimit(TimeLimit(spaced, 10**12), 1)))
    load.begin(9, 0, is_hurried=True)
    load.begin(9, 0, is_hurried=is_hurried)
    assert load.step(at(0))[0] == Invocation("write")
    assert load.step(at(0))[0].until_ns == interval_ns


def search(load, stretches, *, size=60, stretch_s=1.0, pace=1, **options):
    """Return the planned stretches and the search. stretches: their outcomes; the last repeats."""
    operations = [*series(1, "." * 60), *load]
    planned = []

    def now_s():
        return 22 + len(planned) * stretch_s

    options = {"effort": Effort(20, patience_s=2), "may_hurry": True, **options}
    searcher = SampleSearch(
        build_service=lambda: service_of(*operations, phases={"main": 0}, facts={"pace": pace}),
        now_ns=lambda: ns(now_s()),
        **options,
    )
    for stretch in searcher.plan(size, 0):
        outcomes = stretches[min(len(planned), len(stretches) - 1)]
        fields = {"took_s": 0.1} if outcomes.startswith("slow") else {}
        operations += series(now_s(), outcomes.removeprefix("slow"), step_s=0.005, **fields)
        planned.append(stretch)
    return planned, searcher


def test_a_good_sample_is_completed_in_a_hurry_with_ever_longer_stretches():
    planned, searcher = search(series(20, "." * 7), ["." * 9, "." * 50], pace=3)
    assert planned == [(53, pytest.approx(0.3), True), (44, pytest.approx(0.8), True)]
    assert len(searcher.sample.rows) == 60
    assert search(series(20, "." * 60, step_s=0.01), [])[0] == []


@pytest.mark.parametrize(("each", "pace", "count"), [(10, 1, 2), (7, 1, 3), (4, 1, 5), (4, 3, 6)])
def test_twenty_good_operations_are_enough_once_the_patience_has_run_out(each, pace, count):
    assert len(search([], ["." * each], pace=pace)[0]) == count


@pytest.mark.parametrize("options", [{"may_hurry": False}, {"brake": Mock(is_engaged=True)}])
def test_a_sample_is_not_hurried_against_the_brake(options):
    assert search([], ["." * 60], **options)[0] == [(60, 0.1, False)]


def test_failures_in_a_hurry_are_no_evidence_and_end_all_haste():
    planned, searcher = search([], ["x." * 30, "." * 25])
    assert [(it.operations, it.is_hurried) for it in planned] == [
        (60, True),
        (60, False),
        (35, False),
        (10, False),
    ]
    assert (searcher.sample.is_good, searcher.brake.is_engaged) == (True, True)


def test_a_bad_sample_is_replaced_by_a_complete_new_one():
    planned, searcher = search(series(20, "...xxxxxx"), ["." * 21], may_hurry=False)
    assert [it.operations for it in planned] == [60, 39, 18]
    assert not searcher.sample.is_worse


def test_a_worse_sample_decides_only_if_it_began_after_the_bound():
    planned, searcher = search(series(20, "...xxx"), ["x." * 30], stretch_s=5)
    assert [(it.limit_s, it.is_hurried) for it in planned] == [(0.1, False), (2, False), (2, False)]
    assert searcher.sample.is_worse


def test_a_late_sample_that_proves_nothing_grows_to_four_times_its_size():
    planned, searcher = search(series(20, "...xxx"), ["." * 29 + "x"], size=30, stretch_s=5)
    assert (len(planned), len(searcher.sample.rows)) == (6, 120)


@pytest.mark.parametrize(("awaits_speed", "count"), [(True, 3), (False, 1)])
def test_a_slow_system_gets_the_bound_to_speed_up(awaits_speed, count):
    effort = Effort(20, 2, awaits_speed)
    planned, searcher = search([], ["slow" + "." * 60], stretch_s=5, effort=effort, may_hurry=False)
    assert (len(planned), searcher.sample.is_slow, searcher.sample.is_worse) == (
        count,
        awaits_speed,
        False,
    )


@pytest.mark.parametrize(("pace", "count"), [(1, 4), (2, 7)])
def test_a_sample_that_does_not_grow_is_given_up_some_time_after_the_bound(pace, count):
    planned, _ = search([], [""], size=30, stretch_s=10, pace=pace)
    assert [it.operations for it in planned] == [30] + [66] * (count - 1)
