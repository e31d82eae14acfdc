"""The points and the images of a recorded run, and what a sweep says that it has left out."""

from dataclasses import replace

import pytest
from made_recordings import END_NS, MAIN_NS, SETUP_NS, fault, record, survey, sync, write

from splitbrain.core.crash_states import Layout
from splitbrain.core.effects import Effect
from splitbrain.core.file_operations import OUTSIDE, Unseen

LARGE = b"x" * 5000
THREE_CALLS = record(write(3000), sync(4000), write(5000, name="table"))


def list_omissions(found):
    return [text for text in found.not_swept if not text.startswith("torn writes")]


def count_calls(found):
    return {point.name: point.count for point in found.points}


def list_times(found):
    return [moment.at_ns for moment in found.moments.values()]


def list_crashes(found):
    return [crash.name for crash in found.crashes]


def test_calls_that_are_alike_are_one_point_at_the_first_of_them():
    found = survey(record(write(3000), sync(3100), write(3200), write(3300), sync(3400)))
    assert count_calls(found) == {"n1/write/log/1": 3, "n1/sync/log/1": 2, "end": 1}
    assert list_times(found) == [3000, 3100, END_NS]
    assert list_omissions(found) == ["3 file operations like an earlier one at the same line"]


def test_a_call_after_an_early_reply_is_a_further_point_that_takes_no_number():
    calls = record(write(3000), sync(3100), write(3200), sync(3400), write(3500), sync(3600))
    found = survey(calls, requests=[(3150, 3300)])
    assert count_calls(found) == {
        "n1/write/log/1": 3,
        "n1/sync/log/1": 2,
        "n1/sync/log/1-early": 1,
        "end": 1,
    }
    early = [(it.name, it.last_moment.at_ns) for it in found.crashes if it.follows_early_reply]
    assert ("data-lost@n1/sync/log/1-early", 3400) in early


def test_each_line_of_the_test_has_its_own_points():
    lines = [(3100, "t.py:1"), (3300, "t.py:2"), (3500, "t.py:3"), (3600, "t.py:1")]
    found = survey(record(*map(write, range(3000, 3700, 100))), lines=lines)
    assert [(it.name, it.line, it.count) for it in found.points] == [
        ("n1/write/log/1", "", 1),
        ("n1/write/log/2", "t.py:1", 3),
        ("n1/write/log/3", "t.py:2", 2),
        ("n1/write/log/4", "t.py:3", 1),
        ("end", "", 1),
    ]


def test_the_load_a_fault_and_its_healing_each_begin_new_points():
    writes = record(*map(write, (500, 1500, 2500, 3500, 3600, 4500)))
    found = survey(writes, faults=fault("kill", Effect.ENDS_PROCESS, 3000, 4000))
    assert list_times(found) == [500, 2500, 3500, 4500, END_NS]


def test_a_write_that_can_be_torn_is_a_point_of_its_own_and_tears_only_at_its_node():
    other = record(write(5000, LARGE), node="n2")
    found = survey(record(write(3000), write(4000, LARGE)), other)
    torn = [crash for crash in found.crashes if crash.name.startswith("torn-write")]
    sizes = {
        it.point.name: [image.list_files()[1].inode.content.size for image in it.images]
        for it in torn
    }
    assert sizes == {"n1/write/log/2": [4096, 0], "n2/write/log/1": [5000, 4096]}
    assert [point.source for point in found.points] == ["n1", "n1", "n2", "n1"]


@pytest.mark.parametrize(
    ("pattern", "name"), [("a b,#@/*.wal", "n1/write/a_b___/N.wal/1"), (".", "n1/write/1")]
)
def test_the_name_of_a_point_has_no_character_of_a_selection(pattern, name):
    point, end = survey(record(write(3000, pattern=pattern))).points
    assert (point.name, point.text, end.text) == (name, f"write {pattern}", "the end of the test")


def test_equal_files_are_tried_once_with_the_longest_history_that_they_must_hold():
    found = survey(THREE_CALLS)
    assert list_crashes(found) == ["kill@n1/write/log/1", "kill@n1/sync/log/1", "kill@end"]
    assert [crash.last_moment.at_ns for crash in found.crashes] == [3000, 5000, END_NS]
    assert "data-lost@end" in found.all_crashes
    assert list_omissions(found) == []


@pytest.mark.parametrize("promises", [True, False])
def test_old_files_are_tried_again_if_a_power_cut_brings_them_back_after_a_reply(promises):
    found = survey(record(write(3000)), requests=[(2900, 3100)], survives_power_cut=promises)
    power_cuts = ["data-lost@n1/write/log/1"] if promises else []
    assert list_crashes(found) == ["kill@n1/write/log/1", "kill@end", *power_cuts]
    assert ("promises no durability" in "".join(found.not_swept)) is not promises


def test_equal_files_are_another_image_under_another_layout():
    layouts = (Layout(), Layout(at_ns=4500, stopped=("n2",)))
    found = survey(THREE_CALLS, layouts=layouts, survives_power_cut=False)
    assert [it.layout.stopped for it in found.crashes] == [(), (), ("n2",), ("n2",)]


def test_a_system_that_crashes_before_the_phase_setup_must_be_set_up_again():
    found = survey(record(write(SETUP_NS - 1), sync(SETUP_NS + 1)), survives_power_cut=False)
    assert [crash.layout.is_set_up for crash in found.crashes] == [False, True]


@pytest.mark.parametrize(
    ("arguments", "begins_ns"),
    [({}, 0), ({"has_setup": True}, MAIN_NS), ({"has_setup": True, "resets_ns": [2500]}, 2500)],
)
def test_data_is_known_only_after_the_workloads_setup_and_the_last_reset(arguments, begins_ns):
    found = survey(record(write(1500), sync(3000)), **arguments)
    assert found.history_begins_ns == begins_ns


def test_there_is_data_from_a_reply_to_a_write_until_the_next_reset():
    found = survey(THREE_CALLS, requests=[(1100, 1200), (2900, 3100)], resets_ns=[4500])
    assert [*filter(found.has_data_at, (2500, 3000, 3200, 4400, 4600))] == [3200, 4400]


def test_the_files_are_named_to_which_no_write_can_be_torn():
    (text,) = survey(record(write(3000, LARGE), write(4000, name="table"))).not_swept
    assert text.startswith("torn writes to table, since none crosses a page")
    assert not survey(record(write(3000, LARGE))).not_swept


def test_equal_files_are_tried_again_once_their_data_can_be_checked():
    assert "kill@n1/write/table/1" in list_crashes(survey(THREE_CALLS, resets_ns=[4500]))


def test_only_the_span_of_an_attempt_is_swept():
    assert list_times(survey(THREE_CALLS, span_ns=(3500, 4500))) == [4000]
    assert list_times(survey(THREE_CALLS, span_ns=(4000, 5000))) == [4000, 5000]


def test_nothing_is_swept_after_a_fault_that_an_image_cannot_stand_for():
    faults = fault("wipe", Effect.LOSES_ALL_DATA, 4500, 4600)
    faults += fault("upgrade", Effect.UPGRADES, 6000, 6100)
    found = survey(THREE_CALLS, faults=faults)
    assert list_times(found) == [3000, 4000]
    assert list_omissions(found) == ["file operations after the fault wipe-1"]
    assert not list_omissions(survey(THREE_CALLS, faults=faults, span_ns=(0, 4200)))


def test_nothing_is_swept_while_the_system_need_not_serve():
    layouts = (Layout(), Layout(at_ns=3500, is_restorable=False), Layout(at_ns=4500))
    found = survey(THREE_CALLS, layouts=layouts)
    assert list_times(found) == [3000, 5000, END_NS]
    assert ["keeps needed nodes stopped" in text for text in list_omissions(found)] == [True]


def test_calls_whose_order_among_nodes_is_unknown_are_counted_as_left_out():
    found = survey(THREE_CALLS, record(write(4001), node="n2", clock_error_ns=5))
    assert list_times(found) == [3000, 5000, END_NS]
    assert list_omissions(found) == [
        "2 file operations at which the files of another node are not known"
    ]


def test_one_call_beside_changes_of_a_mapped_file_is_counted_too():
    mapped = replace(write(3500), call="mmap", point=None)
    found = survey(THREE_CALLS, record(mapped, node="n2"))
    assert list_omissions(found) == [
        "1 file operation at which the files of another node are not known"
    ]


def test_writes_that_the_tracer_has_not_seen_are_named():
    mapped = Unseen("mmap", "/data/table", 0, 2500, is_made_up_for=True)
    unseen = (mapped, replace(mapped, path="/data/log"), Unseen("AIO", "", 2, 4500))
    found = survey(replace(THREE_CALLS, unseen=unseen))
    assert list_times(found) == [3000, 4000]
    assert list_omissions(found) == ["writes through mmap, as to /data/table"]
    assert [*found.gaps] == ["n1/AIO"]
    assert "AIO, and all file operations after the first of them; configure" in found.gaps["n1/AIO"]
    assert not survey(replace(THREE_CALLS, unseen=unseen), span_ns=(0, 4200)).gaps


@pytest.mark.parametrize(("last_ns", "gaps"), [(MAIN_NS - 1, []), (MAIN_NS + 1, ["n1/outside"])])
def test_a_sync_elsewhere_ends_no_record_and_is_a_gap_only_during_the_test(last_ns, gaps):
    unseen = [Unseen(OUTSIDE, "/etc/it", 1, ns, is_made_up_for=True) for ns in (600, last_ns)]
    found = survey(record(write(500), write(3000), unseen=tuple(unseen)), survives_power_cut=False)
    assert [crash.lacks for crash in found.crashes] == [None, "/etc/it", "/etc/it"]
    assert [*found.gaps] == gaps


def test_a_run_without_file_operations_has_no_point_not_even_its_end():
    found = survey(record(), survives_power_cut=False)
    assert (found.points, found.crashes, found.not_swept) == ([], [], [])


def test_a_run_without_a_recording_says_why():
    assert survey(problem="no tracer").not_swept == ["file operations: no tracer"]
    assert not survey(problem="no tracer").gaps
    assert "too much" in survey(problem="too much", is_lost=True).gaps["files"]
    assert "the run has ended early" in survey().gaps["files"]


def test_a_role_with_an_included_system_has_no_points_unless_it_is_asked_for():
    roles = {"db": {"system": "postgres", "nodes": ["n1"]}, "api": {"nodes": ["n2"]}}
    unseen = (Unseen("io_uring", "", position=1, at_ns=END_NS - 1),)
    database, own = record(write(3000), unseen=unseen), record(write(4000), node="n2")

    found = survey(database, own, roles=roles)
    assert [point.source for point in found.points if point.name != "end"] == ["n2"]
    assert "the files of postgres itself: select files" in found.not_swept
    assert found.gaps, "the images of n2 need the files of n1 too"
    assert {point.source for point in survey(database, own).points} == {"n1", "n2"}

    found = survey(database, roles=roles)
    assert (found.points, found.gaps) == ([], {})
