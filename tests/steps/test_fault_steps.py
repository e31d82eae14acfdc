"""What a test is told of armed faults and of daemons that do not come back, on made-up hosts."""

import math
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from made_hosts import Clock, Daemons, finish

from splitbrain.core.effects import KILL
from splitbrain.core.journal import FaultState
from splitbrain.core.operating import AwaitArmed
from splitbrain.core.scenario import AwaitFault, Heal, Inject
from splitbrain.core.script import SourceLine, StepStatus
from splitbrain.engine.controller.script.fault_steps import FaultSteps

LINE = SourceLine("test_it.py", 7, "")


class Run:
    """Has one fault, "f", which kills n1 and n2 once the test lets it fire."""

    def __init__(self, *, damaged=(), stops_on_corruption=False):
        self.clock = Clock()
        self.daemons = Daemons(("n1", "n2"), self.clock)
        self.daemons.is_launching = lambda _nodes: False
        self.daemons.retry_start = self._retry_start
        self.entry = Mock(
            fault=SimpleNamespace(id="f"),
            nodes=("n1", "n2"),
            state=FaultState.INJECTING,
            is_armed=True,
            waits_for="no sync yet",
            injection=None,
            took_hold_s=None,
            heal_error=None,
            recorder=SimpleNamespace(effects=lambda: {*KILL}, list_nodes=lambda _effect: damaged),
        )
        self.scheduler = self.clock.scheduler
        self.scheduler.get_entry.return_value = self.entry
        self.scheduler.testbed.daemons = self.daemons
        self.scheduler.describe_active_faults.return_value = []
        self.scheduler.events = [Mock(fault="f", error=it) for it in ("old", "no sync", None)]
        self.scheduler.events += [Mock(fault=it, error="of another") for it in "ag"]
        self.steps = FaultSteps(
            pacer=self.clock,
            player=SimpleNamespace(take_step=self._take_step),
            cluster=Mock(),
            find_nemesis=Mock(),
            on_new_nemesis=Mock(),
            on_repair=Mock(),
            stops_on_corruption=stops_on_corruption,
        )
        finish(self.steps.inject(Inject("f", "file-crash")))

    def _take_step(self, step):
        if isinstance(step, Heal) and self.entry.state is FaultState.ACTIVE:
            self.daemons.start_held(self.entry.nodes)
            yield from self.clock.wait_until(lambda: not self.daemons.starting(("n1", "n2")), 60)
            self.entry.state = FaultState.HEALED
        return self.entry.state is FaultState.ACTIVE

    def _retry_start(self, node):
        if self.daemons.why_not_started(node):
            self.daemons.kill("", [node])
            self.daemons.start_held([node])

    def fire(self, _fault=None):
        self.entry.configure_mock(state=FaultState.ACTIVE, took_hold_s=1, injection=Mock(proof=7))
        self.daemons.kill("f", self.entry.nodes)

    def arm(self):
        return finish(self.steps.await_armed(AwaitArmed("f", 5), LINE))

    def heal(self, within_s=20):
        return finish(self.steps.heal(Heal("f", within_s)))


def test_an_armed_fault_waits_without_a_limit_and_is_reported_if_it_never_fires():
    run = Run()
    assert (run.arm().nodes, run.entry.retry_until_s) == (("n1", "n2"), math.inf)
    assert run.steps.describe_unfired_faults() == [
        "test_it.py:7: f was armed, but never fired (no sync yet)"
    ]
    run.scheduler.retry_now = run.fire  # at the last look
    assert run.steps.describe_unfired_faults() == []


def test_a_fault_that_fires_while_it_is_armed_has_its_proof_at_once():
    run = Run()
    run.fire()
    assert run.arm().value == 7


def test_a_fault_that_cannot_be_armed_in_time_is_cancelled():
    run = Run()
    run.entry.is_armed = False
    answer = run.arm()
    assert (answer.status, answer.text) == (StepStatus.FAILED, "f did not take hold: no sync")
    assert run.clock.at_s == pytest.approx(105, abs=0.1)
    run.scheduler.heal_now.assert_called_once_with("f")


@pytest.mark.parametrize("was_armed", [True, False])
def test_a_test_that_waits_in_vain_for_a_trigger_is_told_once(was_armed):
    run = Run()
    if was_armed:
        run.arm()
    answer = finish(run.steps.await_fault(AwaitFault("f", 1)))
    assert answer.text.endswith("pass wait=False") is not was_armed
    assert not run.steps.describe_unfired_faults()


def test_a_test_that_looks_for_the_last_time_needs_no_report():
    run = Run()
    run.arm()
    assert run.steps.look_for_proof("f", is_last_time=False) is None
    assert run.steps.describe_unfired_faults()
    run.steps.look_for_proof("f", is_last_time=True)
    assert not run.steps.describe_unfired_faults()
    run.scheduler.retry_now = run.fire
    assert run.steps.look_for_proof("f", is_last_time=False) == 7


@pytest.mark.parametrize(("fate", "reason"), [("exits", "is gone"), ("hangs", "is not ready")])
def test_a_healing_fails_until_its_daemons_are_up_and_says_whether_one_has_exited(fate, reason):
    run = Run()
    run.fire()
    run.daemons.fates["n2"] = [fate]
    answer = run.heal()
    assert answer.text.startswith(f"a daemon did not come up after f: n2: db {reason}")
    assert (answer.status, answer.has_daemon_exited) == (StepStatus.TIMED_OUT, fate == "exits")
    assert run.steps.list_unhealed() == ["f"]

    assert run.heal().text == "f was healed"
    assert (run.daemons.started, run.steps.list_unhealed()) == (["n1", "n2", "n2"], [])
    run.steps.on_repair.assert_called_once()


def test_a_second_start_that_takes_too_long_quotes_only_the_daemons_that_are_not_ready():
    run = Run()
    run.fire()
    run.daemons.fates["n2"] = ["exits", "hangs"]
    run.heal()
    answer = run.heal()
    assert answer.text.endswith("of n1, n2 were not ready; db on n2 said: bad header")
    assert not answer.has_daemon_exited


@pytest.mark.parametrize(
    ("damaged", "may_stop", "status"),
    [
        ("n2", True, StepStatus.DONE),
        ("n2", False, StepStatus.TIMED_OUT),
        ("n1", True, StepStatus.TIMED_OUT),
    ],
)
def test_only_a_node_with_damaged_files_may_refuse_to_start(damaged, may_stop, status):
    run = Run(damaged=[damaged], stops_on_corruption=may_stop)
    run.fire()
    run.daemons.fates["n2"] = ["exits"]
    answer = run.heal()
    assert answer.status is status
    assert ("n2 did not start with damaged files" in answer.text) is (status is StepStatus.DONE)


def test_a_healing_without_waiting_does_not_judge_the_daemons():
    run = Run()
    run.fire()
    run.daemons.fates["n2"] = ["exits"]
    assert run.heal(0).status is StepStatus.DONE
    assert run.heal().status is StepStatus.TIMED_OUT
    run.daemons.fates["n2"] = ["exits", "exits"]
    assert finish(run.steps.heal_all(20)).status is StepStatus.TIMED_OUT


@pytest.mark.parametrize("others", [[], ["a partition"]])
def test_a_healing_that_waits_for_daemons_times_out_and_names_other_faults(others):
    run = Run()
    run.clock.pace = 3.0
    run.entry.configure_mock(state=FaultState.HEALING, awaits_daemons=True)
    run.scheduler.describe_active_faults.return_value = others
    answer = run.heal()
    assert answer.text.startswith("f was not healed within 60 s: the daemons of n1, n2 were not")
    assert answer.text.endswith("use heal(wait=False)") is bool(others)
    assert answer.status is StepStatus.TIMED_OUT


def test_a_kill_is_over_once_the_test_has_started_all_its_nodes():
    run = Run()
    run.fire()
    assert run.steps.list_active() == ["f"]
    for node in ("n3", "n1", "n1"):
        run.steps.heal_restarted(node)
    run.scheduler.heal_now.assert_not_called()
    run.steps.heal_restarted("n2")
    run.scheduler.heal_now.assert_called_once_with("f")
