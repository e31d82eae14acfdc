"""What `cluster.start` does with daemons that come up, hang or exit, on hosts that are made up."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from made_hosts import SPEC, START_S, Clock, finish, make_cluster, tolerate_one

from splitbrain import StepError, System, UsageError
from splitbrain.core.log_marks import ACTION_MARK, EXPECTED_EXIT_MARK
from splitbrain.core.operating import KeepDown, Parcel, PutFile, SpecChange, StartNodes
from splitbrain.core.quorum import Quorum
from splitbrain.core.script import Script, StepStatus
from splitbrain.engine.controller.script.daemon_steps import DaemonSteps, KeptDown
from splitbrain.engine.controller.script.node_setup import NodeSetup

NODES = ("n1", "n2", "n3")
FAST = SpecChange("db", ("db",), ("db", "--fast"))


class WithSetUp(System):
    def after_start(self, topology):
        pass


class Run:
    """Has three nodes, of which its system can do without one."""

    def __init__(self, *stopped, system=System, has_workload=True, changes=None):
        self.clock = Clock()
        cluster = make_cluster(3, self.clock)
        self.daemons = cluster.daemons
        self.setup = NodeSetup(stopped={*stopped}, never_started={*stopped})
        self.faults = set()
        """The ids of those that tell the checkers of a node that is down."""
        self.clock.scheduler.inject_now = self._inject
        self.clock.scheduler.heal_now = self.faults.remove
        self.steps = DaemonSteps(
            pacer=self.clock,
            experiment=SimpleNamespace(
                cluster=cluster,
                system=system(),
                has_workload=has_workload,
                facts=tolerate_one(NODES),
                plan=SimpleNamespace(script=Script(test="it", changes=changes or {})),
            ),
            setup=self.setup,
            specs=dict(self.daemons.specs),
            heal_faults=Mock(),
            on_start=Mock(),
        )
        self.steps.begin()

    def _inject(self, fault):
        assert fault.id not in self.faults
        self.faults.add(fault.id)
        resolved = SimpleNamespace(nodes=fault.target, fault=fault)
        KeptDown().inject(SimpleNamespace(daemons=self.daemons), resolved)

    def start(self, *nodes, changes=(), waits=True):
        return finish(self.steps.take(StartNodes(dict.fromkeys(nodes, changes), waits)))

    def record_layouts(self):
        self.setup.note_layout(self.daemons.specs, Quorum.of(tolerate_one(NODES)))


def test_a_start_ends_the_outage_of_only_its_nodes():
    run = Run("n1", "n2")
    answer = run.start("n1", "n3")
    assert (answer.status, answer.value, run.daemons.started) == (StepStatus.DONE, True, ["n1"])
    assert run.setup.stopped == run.setup.never_started == {"n2"}
    assert [name[:2] for name in run.faults] == ["n2"]
    assert run.daemons.marks == {"n1": [ACTION_MARK]}
    run.steps.on_start.assert_called_once()


def test_a_start_of_running_daemons_says_that_it_did_nothing():
    run = Run()
    answer = run.start("n1")
    assert (answer.text, answer.value, run.daemons.started) == ("n1 ran already", False, [])
    assert run.setup.edits == 0


def test_a_daemon_that_was_just_exiting_is_started_after_all():
    run = Run()
    run.daemons.exit_soon("n1")
    assert run.start("n1").value
    assert run.daemons.running("n1") == {"db": True}
    assert not run.faults


def test_a_change_restarts_a_running_daemon_and_lasts():
    run = Run()
    assert run.start("n1", changes=(FAST,)).text == "started n1 (db with --fast)"
    assert (run.daemons.started, run.daemons.specs["n1"][0].argv) == (["n1"], ("db", "--fast"))
    assert (run.setup.changes, run.setup.edits) == ({"n1": (FAST,)}, 1)


@pytest.mark.parametrize("fate", ["exits", "exits-late", "refused"])
@pytest.mark.parametrize("stopped", [(), ("n1",)])
def test_a_node_whose_daemon_exits_stays_stopped_and_loses_the_change(fate, stopped):
    run = Run(*stopped)
    run.daemons.fates["n1"] = [fate]
    answer = run.start("n1", "n2", changes=(FAST,))
    assert answer.status is StepStatus.FAILED
    assert answer.text.count("bad header") == 1
    assert run.setup.stopped == run.daemons.held == {"n1"}
    assert (run.daemons.specs["n1"], [*run.setup.changes]) == ((SPEC,), ["n2"])
    assert run.daemons.marks["n1"] == [ACTION_MARK, EXPECTED_EXIT_MARK]
    run.steps.on_start.assert_not_called()


def test_the_error_ends_with_the_last_words_of_this_start():
    run = Run("n1")
    run.daemons.fates["n1"] = ["exits", "exits"]
    run.daemons.log = f"{ACTION_MARK}\nfirst\n{'x' * 300} the cause\n\nsplitbrain: it ended\n"
    assert run.start("n1").text == f"n1: db is gone: bad header ... {'x' * 190} the cause"
    run.daemons.log = f"of an earlier start\n{ACTION_MARK}\n"
    assert run.start("n1").text == "n1: db is gone: bad header"


def test_a_daemon_that_hangs_times_out_and_stays_up():
    run = Run("n1")
    run.daemons.fates["n1"] = ["hangs"]
    answer = run.start("n1")
    assert (answer.status, answer.text) == (StepStatus.TIMED_OUT, "n1: db is not ready")
    assert not run.setup.stopped


def test_an_exit_is_reported_without_waiting_for_the_nodes_that_need_it():
    run = Run("n1", "n2")
    run.daemons.fates.update(n1=["exits"], n2=["hangs"])
    assert run.start("n1", "n2").status is StepStatus.FAILED
    assert run.daemons.starting(["n2"])


@pytest.mark.parametrize(("is_idle", "watched_s"), [(True, 0), (False, 0.5)])
def test_a_started_daemon_is_watched_for_a_moment_unless_it_is_idle(is_idle, watched_s):
    run = Run("n1")
    run.daemons.is_idle = is_idle
    run.clock.at_s = 0.05
    run.start("n1")
    assert run.setup.slowest_start_s == pytest.approx(START_S + watched_s, abs=0.1)


def test_a_start_without_waiting_leaves_the_result_to_the_next_one():
    run = Run("n1")
    run.daemons.fates["n1"] = ["exits"]
    assert run.start("n1", waits=False).status is StepStatus.DONE
    assert run.daemons.starting(["n1"])
    assert run.start("n1").status is StepStatus.FAILED


@pytest.mark.parametrize(
    ("system", "has_workload", "waits"),
    [(WithSetUp, True, True), (WithSetUp, False, False), (System, True, False)],
)
def test_a_system_is_set_up_once_enough_nodes_are_ready(system, has_workload, waits):
    run = Run(*NODES, system=system, has_workload=has_workload)
    set_up = run.setup.postponed_set_up = Mock()
    run.start("n1")
    assert set_up.call_count == 0
    run.start("n2", waits=False)
    assert set_up.call_count == waits  # only a workload cannot do without it
    run.start("n2")
    run.start("n3")
    assert set_up.call_count == 1


def test_a_start_that_a_fault_has_hit_is_set_up_after_the_healing():
    run = Run("n1", "n2")
    set_up = run.setup.postponed_set_up = Mock()
    run.daemons.fates["n1"] = ["struck"]
    assert run.start("n1").status is StepStatus.DONE
    run.steps.heal_faults.assert_not_called()
    finish(run.steps.finish_struck_start())
    run.daemons.start_held(["n1"])
    finish(run.steps.finish_struck_start())
    assert set_up.call_count == 0

    run.clock.advance(1)
    finish(run.steps.finish_struck_start())
    assert set_up.call_count == 1


def test_wrong_starts_are_refused():
    run = Run("n1")
    with pytest.raises(UsageError, match="there is no node 'n4'"):
        run.start("n4")
    with pytest.raises(UsageError, match="`logs` are fixed"):
        run.start("n1", changes=(SpecChange("db", fields={"logs": ["/log"]}),))
    starting = run.steps.take(StartNodes({"n1": ()}))
    next(starting)
    with pytest.raises(UsageError, match="another thread is starting n1"):
        run.start("n2", "n1")
    assert finish(starting).status is StepStatus.DONE


def test_a_node_that_cannot_be_kept_down_fails_the_step():
    run = Run()
    run.clock.scheduler.get_entry.return_value.took_hold_s = None
    run.clock.scheduler.events = [Mock(error=it) for it in (None, None, "no route")]
    with pytest.raises(StepError, match="n1 cannot be kept down: no route"):
        finish(run.steps.take(KeepDown(("n1",))))


def test_a_recorded_run_notes_when_another_could_serve_with_its_nodes():
    run = Run("n1", "n2")
    run.record_layouts()
    run.start("n1", changes=(FAST,))
    finish(run.steps.take(KeepDown(("n3",))))
    assert [(it.stopped, it.changes, it.is_restorable) for it in run.setup.layouts] == [
        (("n1", "n2"), {}, False),
        *[(("n2",), {"n1": (FAST,)}, True)] * 2,
        (("n2", "n3"), {"n1": (FAST,)}, False),
    ]
    assert [layout.is_set_up for layout in run.setup.layouts] == [False, True, True, True]


def test_a_layout_is_not_restorable_without_a_large_file_or_a_daemon_that_all_need(tmp_path):
    run = Run()
    run.record_layouts()
    for size in (1, 1 << 24):
        run.steps.note_file(PutFile("n1", "/file", Parcel.pack(bytes(size), tmp_path)))
    layouts = run.setup.layouts
    assert [(len(it.files), it.is_restorable) for it in layouts] == [(0, 1), (1, 1), (2, 0)]
    assert run.setup.edits == 2

    run = Run("n1")
    run.daemons.specs["n1"] = (replace(SPEC, serves_all_nodes=True),)
    run.record_layouts()
    assert not run.setup.layouts[0].is_restorable


def test_another_run_adopts_a_layout_without_repeating_its_first_changes():
    later = SpecChange("db", env={"MODE": "late"})
    recorded = Run("n2")
    recorded.setup.changes["n1"] = (FAST, later)
    recorded.record_layouts()

    run = Run("n3", changes={"n1": (FAST,)})
    run.setup.postponed_set_up = Mock()
    run.steps.adopt(recorded.setup.layouts[0])
    assert run.daemons.specs["n1"] == (replace(SPEC, env={"MODE": "late"}),)
    assert (run.setup.stopped, run.setup.postponed_set_up, run.setup.edits) == ({"n2"}, None, 1)


@pytest.mark.parametrize(("names", "stopped"), [(["n2"], {"n2"}), (["all"], {*NODES})])
def test_stopped_keeps_the_named_nodes_from_starting(names, stopped):
    cluster, setup = make_cluster(3, Clock()), NodeSetup()
    cluster.daemons.withhold = lambda node, _specs: cluster.daemons.held.add(node)
    setup.withhold(cluster, cluster.daemons.specs, names)
    assert setup.stopped == setup.never_started == cluster.daemons.held == stopped
    with pytest.raises(UsageError, match="names 'n4', but the nodes are n1, n2, n3"):
        setup.withhold(cluster, cluster.daemons.specs, ["n4"])
