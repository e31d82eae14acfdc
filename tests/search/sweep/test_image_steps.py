"""What the plan of a run on crash images holds."""

from dataclasses import replace

import pytest
from made_recordings import INITIAL, PLAN, fault, record, survey, sync, write

from splitbrain.core.crash_states import Recover, RestoreImage, unpack
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import from_journal
from splitbrain.core.file_operations import FileOperation, InitialFile
from splitbrain.core.scenario import Inject, Scenario
from splitbrain.core.script import End, Script
from splitbrain.search.sweep.image_plans import (
    make_restore_step,
    plan_real_kill,
    plan_screening,
    plan_trial,
)

CALLS = record(write(3000, b"one"), sync(4000), write(5000, b"two", name="table"))
REQUESTS = [(2100, 2200), (2900, 4100), (4900, 5100), (5200, 5300)]


def restore(name, calls=CALLS, **arguments):
    found = survey(calls, requests=REQUESTS, **arguments)
    return make_restore_step(found, found.all_crashes[name])


def list_outcomes(step):
    return [operation.outcome.value for operation in from_journal(step.history).history]


def list_contents(step):
    contents = step.images["n1"].contents.values()
    return sorted(b"".join(data for _, data in unpack(packed)) for packed in contents)


@pytest.mark.parametrize(
    ("name", "words", "is_power_cut"),
    [
        ("kill@n1/sync/log/1", "a kill before the write of /data/table on n1", False),
        ("kill@end", "a kill before the end of the test", False),
        ("data-lost@end", "a power cut that loses unsynced data, before the end of the test", True),
    ],
)
def test_a_step_names_the_last_crash_that_leaves_its_files(name, words, is_power_cut):
    step = restore(name)
    assert (step.crash, step.is_power_cut) == (words, is_power_cut)


def test_the_history_reaches_from_the_last_reset_to_that_crash():
    assert list_outcomes(restore("kill@n1/sync/log/1")) == ["ok", "ok", "info"]
    assert list_outcomes(restore("kill@n1/sync/log/1", resets_ns=[2500])) == ["ok", "info"]


def test_a_reply_within_the_error_of_a_nodes_clock_is_not_relied_on():
    step = restore("kill@n1/sync/log/1", replace(CALLS, clock_error_ns=1000))
    assert list_outcomes(step) == ["ok", "info", "info", "info"]


def test_a_crash_before_a_reset_is_only_checked_for_its_start():
    step = restore("kill@n1/write/log/1", resets_ns=[3500])
    assert (step.checks_data, step.history) == (False, ())
    assert restore("kill@end", resets_ns=[3500]).checks_data


def test_an_image_has_folders_and_links_and_each_content_once():
    links = (InitialFile("/data/new", 2, "file"), InitialFile("/data/to", 4, "symlink", target="x"))
    step = restore("kill@end", replace(CALLS, initial=(*INITIAL, *links)))
    assert [(it.path, it.size, it.same_as, it.target) for it in step.images["n1"].files] == [
        ("/data", 0, None, ""),
        ("/data/log", 3, None, ""),
        ("/data/new", 3, "/data/log", ""),
        ("/data/table", 3, None, ""),
        ("/data/to", 0, None, "x"),
    ]
    assert list_contents(step) == [b"one", b"two"]


def test_an_image_has_the_attributes_and_times_of_the_end_of_its_history():
    label = FileOperation("attributes", 2, xattrs=(("user.a", b"1"),))
    writes = (replace(write(ns, b"same"), times=((2, 1, ns),)) for ns in (3000, 4000))
    log = (
        restore("kill@n1/sync/log/1", record(label, next(writes), sync(3500), *writes))
        .images["n1"]
        .files[1]
    )
    assert (log.xattrs, log.times_ns) == (label.xattrs, (1, 4000))


def test_a_step_says_if_the_usual_ext4_may_prevent_its_loss():
    calls = record(FileOperation("truncate", 2), write(3000))
    assert "/data/log may need the option noauto_da_alloc" in restore("data-lost@end", calls).crash
    assert "ext4" not in restore("kill@end", calls).crash


def test_a_real_kill_is_armed_before_the_first_start_or_in_its_scenario():
    second = replace(write(5000), point=replace(write(5000).point, nth=2))
    faults = fault("kill", Effect.ENDS_PROCESS, 4000, 4500)
    found = survey(record(write(3000), second), faults=faults)
    scenarios = [Scenario("", (Inject(name, "kill"),)) for name in ("kill-1", "kill-2")]
    found.plan = replace(PLAN, scenarios=scenarios)
    first, later, end = (plan_real_kill(found, crash) for crash in found.crashes[:3])
    (scenario,) = later.scenarios
    assert first.script.stopped == ("all",)
    assert first.script.injects[0].params == {"point": "db: write log #1"}
    assert scenario.steps[0].params == {"point": "db: write log #1"}
    assert [it.injects[0].id for it in end.scenarios] == ["kill-1", "kill-2", "real-kill"]


def test_a_node_without_data_folders_gets_no_image():
    found = survey(CALLS, record(node="n2", folders=(), initial=()))
    assert [*make_restore_step(found, found.crashes[0]).images] == ["n1"]


def test_a_screening_sends_only_the_contents_that_the_previous_image_lacks():
    found = survey(CALLS)
    first, second, third = found.crashes
    calls = plan_screening(found, [third, second, first, third], patience_s=7).script.calls
    steps = [call.step for call in calls if isinstance(call.step, RestoreImage)]
    assert [*map(list_contents, steps)] == [[b"one", b"two"], [b""], [], [b"one", b"two"]]
    assert {step.patience_s for step in steps} == {7}


@pytest.mark.parametrize("script", [None, Script(test="t.py::it", records_files=True, subnet=5)])
def test_a_trial_starts_twice_with_full_patience_and_without_load_faults_or_tracer(script):
    found = survey(CALLS)
    found.plan = replace(PLAN, script=script, records_files=True)
    plan = plan_trial(found, found.crashes[0])

    calls = plan.script.calls
    assert [type(call.step) for call in calls] == [RestoreImage, Recover, Recover, End]
    assert [call.id for call in calls] == [1, 2, 3, 4]
    assert calls[0].step.patience_s is None
    assert (plan.script.has_load, plan.nemeses) == (False, ())
    assert (plan.records_files, plan.script.records_files) == (False, False)
    assert plan.script.subnet == (5 if script else 0)
