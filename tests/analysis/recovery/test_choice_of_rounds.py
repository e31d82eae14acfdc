"""The waits of the final phase, with a made-up history and a clock that only they advance."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import Mock, patch

import pytest
from made_services import series, service_of
from timed_runs import ns, op

from splitbrain.engine.controller.final import final_phase
from splitbrain.engine.controller.final.settler import SettleOutcome

HEALTHY = [op(1, f="write", key="a"), op(2, key="a"), op(21, key="a")]


class Phase(final_phase.FinalPhase):
    """A final phase at 50 s, whose helpers are mocks. Its bound of 10 s began at 45 s."""

    def __init__(self, *operations, dump=None, time_limit_s=60):
        self.clock_s, self.waits_s = 50, []
        self._service = service_of(*operations)
        run = Mock(healed_s=45, now_s=lambda: self.clock_s, wait=self._wait, cannot_settle=bool)
        run.recovery_bound_s.return_value = 10
        run.timing.now_ns = lambda: ns(self.clock_s)
        run.control.stopped = False
        run.experiment = Mock(workload_with_clients=None, missing_data=None, patience_s=None)
        run.experiment.system = SimpleNamespace(dump=dump, trace_path=None)
        run.experiment.plan = Mock(operations=None, operation_timeout_s=2)
        run.experiment.cluster.topology.pace = 3
        helpers = dict.fromkeys(
            ("Settler", "EvidenceSoFar", "Reader", "Prober", "Sampler"), lambda *_, **__: Mock()
        )
        with patch.multiple(final_phase, reports_settling=lambda _: False, **helpers):
            super().__init__(run, Mock(time_limit_s=time_limit_s), Mock())
        self._reader.configure_mock(
            has_read=True, has_lost_key=False, has_repeated=False, has_unread_writes=False
        )
        self._sampler.keeps_clients = self.workers.has_lost_key = False
        self._prober.choose_probes.return_value = []

    def _wait(self, seconds):
        self.waits_s.append(seconds)
        self.clock_s += seconds

    def _build_service(self):
        return self._service


@pytest.mark.parametrize(
    ("final", "has_lost_key", "now_s", "chosen"),
    [
        ("?", False, 54, "_await_answer"),
        (".", True, 54, "_await_answer"),
        (".", True, 55, None),
        (".", False, 54, "_sample"),
        ("?", False, 55, "_await_keys"),
    ],
)
def test_a_system_that_is_silent_or_denies_a_key_gets_a_bound_to_answer(
    final, has_lost_key, now_s, chosen
):
    phase = Phase(*HEALTHY, *series(50, final, key="a"))
    phase._reader.has_lost_key, phase.clock_s = has_lost_key, now_s
    chosen_round = phase._choose_round()
    assert getattr(getattr(chosen_round, "func", chosen_round), "__name__", None) == chosen
    assert phase._serves_again() == (chosen == "_sample")


@pytest.mark.parametrize("is_as_before", [True, False])
def test_a_system_whose_sample_is_worse_is_not_fit_for_another_run(is_as_before):
    phase = Phase(*HEALTHY, op(50, key="a"))
    phase._sampler.sample_rest.return_value = is_as_before
    phase._choose_round()()
    assert phase._choose_round() is None
    assert phase._serves_again() == is_as_before


@pytest.mark.parametrize(
    ("dump", "has_retried", "is_fit"),
    [(None, True, True), (lambda: 0, False, True), (lambda: 0, True, False)],
)
def test_retries_must_settle_only_if_the_replicas_are_inspected(dump, has_retried, is_fit):
    phase = Phase(dump=dump)
    phase._settler.settle.return_value = SettleOutcome(has_settled=False, reason="busy")
    if has_retried:
        phase._begin_retries()
    assert phase._settle_for_dumps() == is_fit


@pytest.mark.parametrize(("time_limit_s", "limit_s"), [(60, 60), (3000, 100)])
def test_the_reads_of_a_long_run_may_take_a_thirtieth_of_its_time(time_limit_s, limit_s):
    phase = Phase(time_limit_s=time_limit_s)
    phase._run_generator(Mock())
    assert phase.run.timing.run_phase.call_args.args[2] == pytest.approx(limit_s)


def test_a_round_is_futile_once_a_daemon_is_down_and_nothing_has_succeeded_for_a_while():
    phase = Phase()
    phase.run.cannot_settle = lambda: True
    phase._run_generator(Mock())
    is_futile, answers = phase.run.timing.run_phase.call_args.args[3], []
    for phase.clock_s, outcomes in (
        (50, {}),
        (59, {}),
        (60, {}),
        (61, {"ok": 1}),
        (70, {"ok": 1}),
        (70.5, {"ok": 1}),
    ):
        phase.workers.count_outcomes.return_value = outcomes
        answers.append(is_futile())
    assert answers == [False, False, True, False, False, True]


@pytest.mark.parametrize(("stopped_s", "waits_s"), [(99, [1, 1, 0.5]), (51, [1])])
def test_a_pause_looks_each_second_whether_the_run_was_stopped(stopped_s, waits_s):
    phase = Phase()
    phase._must_end = lambda: phase.clock_s >= stopped_s
    assert phase._pause("something", 2.5) == phase.workers.renew_clients.called == (stopped_s == 99)
    assert phase.waits_s == waits_s


@pytest.mark.parametrize(("start_s", "waits_s"), [(49, []), (50, []), (52.5, [2.5]), (170, [120])])
def test_the_reads_wait_until_the_last_daemon_runs(start_s, waits_s):
    phase = Phase()
    with patch.object(
        final_phase, "daemons_facet", lambda _: Mock(last_start_ns=lambda: ns(start_s))
    ):
        phase._await_daemons()
    assert phase.waits_s == waits_s


@pytest.mark.parametrize(
    ("rounds", "first", "pauses"),
    [(1, None, False), (2, None, True), (4, 3, False), (5, 3, True), (6, 3, True)],
)
def test_the_first_two_rounds_of_new_probes_need_no_pause_and_get_a_new_bound(
    rounds, first, pauses
):
    phase = Phase()
    phase._prober.configure_mock(rounds=rounds, first_writing_round=first, direct_kinds=set())
    phase.workers.collecting_written_keys = lambda: nullcontext([])
    phase._retry([], phase._build_service())
    assert (bool(phase.waits_s), phase._service_deadline.at_s) == (pauses, 55 if pauses else 60)
    assert phase._postpones_writes == (first is None)


@pytest.mark.parametrize(("read_s", "may_arrive"), [(94, True), (95, True), (96, False)])
def test_a_shrinking_backlog_gets_four_further_bounds(read_s, may_arrive):
    phase = Phase()
    phase._reader.last_repeat_s = read_s
    with patch.object(final_phase, "compares_replicas", lambda *_: False):
        assert phase._may_data_arrive(Mock(anomalies=3), phase._build_service()) == may_arrive
    assert phase.record.called != may_arrive
