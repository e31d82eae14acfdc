"""How much the final phase sends, and to what, with clients that only take note."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from made_services import KILL, series, service_of, stopped
from timed_runs import NODES, ns, op

from splitbrain.analysis.recovery.checklist import Checklist
from splitbrain.analysis.recovery.probes import Probe
from splitbrain.core.generator import Context, Event, Invocation
from splitbrain.core.meanings import BUILT_IN_MEANINGS
from splitbrain.core.operation import Outcome
from splitbrain.engine.controller.clients.event_interpreter import UnfinishedPhase
from splitbrain.engine.controller.final.prober import Prober
from splitbrain.engine.controller.final.reader import Reader
from splitbrain.engine.controller.final.sampler import Sampler
from splitbrain.engine.controller.final.service_check import ServiceCheck


class FailingClients:
    """Fails each operation of n1 in a prober's rounds. A round takes one second."""

    def __init__(self, *, nodes=NODES, pace=1, steps=lambda *_: None):
        self.rounds, self.limits_s = [], []
        experiment = Mock(workload=Mock(retry_steps=steps), system=SimpleNamespace(dump=None))
        experiment.cluster.topology.pace = pace
        workers = Mock(
            unfinished=UnfinishedPhase(),
            meanings=BUILT_IN_MEANINGS,
            count_outcomes=lambda: {"ok": 70},
        )
        load = Mock(nodes=nodes, concurrency=9)
        self.prober = Prober(experiment, load, workers, self._run, lambda: ns(5 + len(self.rounds)))

    def _run(self, generator, limit_s):
        context, sent = Context(ns(0.4), 0, 0, 9, 0), []
        while isinstance(step := generator.step(context)[0], Invocation):
            sent.append(step)
            generator.update(context, Event(0, 0, step.f, step.key, None, Outcome.FAIL))
        self.rounds.append(sent)
        self.limits_s.append(limit_s)


def probe(f="read", keys=range(20)):
    return Probe(f, [Invocation(f, key) for key in keys], "n1")


@pytest.mark.parametrize(("nodes", "tries"), [(3, 5), (7, 8), (12, 10)])
def test_later_rounds_try_more_often_and_with_other_examples(nodes, tries):
    clients = FailingClients(nodes=[f"n{1 + n}" for n in range(nodes)])
    for _ in range(3):
        clients.prober.perform([probe()], 60)
    keys = [[it.key for it in sent] for sent in clients.rounds]
    assert keys == [[0, 1], [*range(5, 5 + tries)], [*range(10, 10 + tries)]]
    assert clients.prober.direct_kinds == set()


def test_what_only_the_load_can_send_comes_first_and_gets_half_a_second_at_the_runs_pace():
    clients = FailingClients(pace=3)
    clients.prober.perform([probe(), probe("write")], 60)
    assert clients.limits_s == [1.5, 60]


def test_retried_writes_get_values_that_the_load_cannot_reach():
    clients = FailingClients(
        steps=lambda _, example, number: [Invocation("write", example.key, number)]
    )
    clients.prober.perform([probe("write")], 60)
    assert [it.argument for it in clients.rounds[0]] == [10_000_140, 10_000_142]
    assert clients.prober.direct_kinds == {"write"}


@pytest.mark.parametrize(
    ("limit_s", "sizes"),
    [
        (9, [100, 100, 50]),
        (2.5, [100, 100, 50]),
        (2.3, [100, 100, 0]),
        (2, [100, 100]),
        (0.5, [100]),
    ],
)
def test_a_sample_is_sent_in_batches_until_its_time_is_up(limit_s, sizes):
    clients = FailingClients()
    clients.prober.attempt_once([probe(keys=[key]) for key in range(250)], limit_s, 0)
    assert [[it.key for it in sent] for sent in clients.rounds] == [
        [*range(100 * n, 100 * n + size)] for n, size in enumerate(sizes)
    ]


def test_no_write_is_retried_while_a_node_may_still_return():
    load = [
        *series(1, "." * 30),
        *series(5, "." * 30, f="write"),
        *series(21, "..?" * 4),
        *series(50, "..?"),
    ]
    prober = FailingClients().prober
    assert {it.kind for it in prober.choose_probes(Checklist(service_of(*load)))} == {"read"}
    assert prober.first_writing_round is None
    returned = Checklist(service_of(*load, op(55, node="n3")))
    assert "write" in {it.kind for it in prober.choose_probes(returned)}
    assert prober.first_writing_round == 0


def make_reader(asked):
    workload = Mock(final=lambda _, keys: asked.append(keys))
    return Reader(Mock(workload=workload), Mock(), Mock(), Mock())


@pytest.mark.parametrize(("repeated_s", "keys"), [(49, ["a"]), (50, ["a"]), (50.5, [])])
def test_all_keys_are_read_again_if_the_workload_skipped_one_that_it_was_given(repeated_s, keys):
    service = service_of(
        op(1, f="write", key="a"),
        op(2, key="a"),
        op(45, "fail", key="a"),
        op(49.5, "fail", key="a"),
        op(50, "fail", key="a"),
        phases={"main": 0, "final": 45},
    )
    reader = make_reader([])
    assert not reader.has_repeated
    reader.last_repeat_s = repeated_s
    assert reader.has_repeated
    assert [*reader.choose_failed_keys(Checklist(service))] == keys


@pytest.mark.parametrize(("failed", "asked"), [(["a"], [["c"]]), (["c"], []), ([], [])])
def test_the_last_key_that_was_read_is_the_control_for_those_that_fail(failed, asked):
    service = service_of(op(1, key="z"), op(50, key="b"), op(51, key="c"), op(52, "fail", key="a"))
    make_reader(found := []).read_control(service, failed)
    assert found == asked


def make_sampler(*operations, is_in_hunt=False, script=None, rate_hz=None, **options):
    experiment = Mock(patience_s=1 if is_in_hunt else None, workload_with_clients=None)
    experiment.plan = Mock(operations=None, script=script, rate_hz=rate_hz)
    service = service_of(*operations, **options)
    prober = Mock(can_resume=False, plan_sample=Mock(return_value=[]))
    return Sampler(
        experiment=experiment,
        prober=prober,
        build_service=lambda: service,
        now_ns=lambda: ns(40),
        record=Mock(),
        renew_clients=Mock(),
        must_end=lambda: False,
    )


@pytest.mark.parametrize(
    ("outcomes", "options", "size"),
    [
        ("." * 70, {}, 66),
        ("." * 30, {}, 30),
        ("." * 5, {}, 22),
        ("." * 30, {"is_in_hunt": True}, 22),
        ("." * 5, {"is_in_hunt": True}, 7),
        ("." * 76, {"facts": stopped()}, 26),
        ("." * 5, {"facts": stopped()}, 22),
        ("." * 30, {"faults": []}, None),
        (".x", {"faults": []}, 22),
        ("." * 18 + "x", {"faults": [], "facts": stopped()}, None),
        ("." * 19 + "x", {"faults": [], "facts": stopped()}, 22),
        ("." * 20 + "x", {"faults": [], "facts": stopped()}, 22),
    ],
)
def test_a_sample_is_as_large_as_the_load_within_limits(outcomes, options, size):
    sampler = make_sampler(*series(1, outcomes), **options)
    assert sampler.keeps_clients == (options.get("faults", [KILL]) == [KILL])
    assert sampler.sample_rest(nullcontext)
    assert sampler.prober.plan_sample.call_args.args[1].get("read") == size


@pytest.mark.parametrize(("count", "may_precede"), [(19, False), (20, True), (21, True)])
def test_the_load_goes_on_before_the_reads_only_if_it_has_written_much_since_healing(
    count, may_precede
):
    others = [op(19, f="write"), op(25), op(26, "fail", f="write")]
    assert (
        make_sampler(*series(20, "." * count, f="write"), *others).may_precede_reads == may_precede
    )


@pytest.mark.parametrize(
    ("count", "has_load", "rate_hz", "interval_s"),
    [
        (19, True, 5, 1.8 / 19),
        (19, False, None, 0.01),
        (19, False, 40, 0.025),
        (20, False, 40, 1.9 / 20),
        (21, False, 40, 2 / 21),
    ],
)
def test_unhurried_operations_keep_the_rate_of_the_load_or_of_enough_steps(
    count, has_load, rate_hz, interval_s
):
    sampler = make_sampler(*series(1, "." * count), script=Mock(has_load=has_load), rate_hz=rate_hz)
    assert sampler._choose_interval_ns(sampler.build_service()) / 1e9 == pytest.approx(interval_s)


def test_the_deciding_sample_is_recorded():
    sampler = make_sampler(
        *series(1, "." * 30), *series(30, "." * 99, took_s=0.09, step_s=0.01), phases={"main": 9}
    )
    sampler.sample_load(nullcontext)
    (record,) = sampler.record.call_args.args
    assert (record.first_sample_ns, record.last_sample_ns) == (ns(40), (ns(30), ns(40)))
    assert not sampler.keeps_clients


@pytest.mark.parametrize("pace", [1, 2])
def test_a_request_that_hangs_is_awaited_ever_longer_until_the_bound_has_passed(pace):
    waits_s = []

    def wait_until(_condition, limit_s):
        waits_s.append(limit_s)
        yield

    answers = Mock(missing={("write", "n1")}, failures={("write", "n1"): 0})
    answers.find_failing.return_value = set()
    pacer = Mock(
        pace=pace,
        outage_proof_s=5 * pace,
        wait_until=wait_until,
        has_down_daemon=bool,
        recovery_bound_s=4,
    )
    pacer.now_s = lambda: 7 + pace * sum(waits_s)
    pacer.scheduler.now_ns = lambda: ns(9)
    pacer.service = Mock(
        begin_tracking_answers=lambda: answers, open_requests=lambda: answers.missing
    )
    pacer.has_outage = False

    def healing():
        yield
        return True

    for _ in ServiceCheck(pacer, lambda _: ([], 0), dict).perform(healing()):
        pass
    assert waits_s == pytest.approx([0.4, 0.4, 0.8, 1.6, 1.8])
    assert not pacer.has_outage
    answers.find_failing.assert_called_with(ns(9 - pace))
