"""Which operations, faults and log lines are those of one test of a shared cluster."""

from dataclasses import replace
from unittest.mock import Mock

import pytest
from timed_runs import fault, ns, op, timed_run

from splitbrain.core.evidence import Log
from splitbrain.core.history import History
from splitbrain.core.meanings import Meanings
from splitbrain.core.script import HISTORY_RESETS, CheckpointResult, SourceLine
from splitbrain.engine.controller.script import part_reader
from splitbrain.engine.controller.script.part_list import PartList
from splitbrain.engine.controller.script.part_reader import PartReader

LINE = SourceLine("test_it.py", 1, "")


def make_reader(evidence=None):
    return PartReader(Mock(read=Mock(return_value=evidence)), Mock(return_value=[]), Meanings())


def write(at_s, outcome="ok", key="k", **fields):
    return op(at_s, outcome, f="write", key=key, **fields)


def read(at_s, outcome="ok", key="k"):
    return op(at_s, outcome, key=key)


def cas(at_s, outcome="ok", **fields):
    return op(at_s, outcome, f="cas", key="k", argument=[0, 1], **fields)


def find_context(*operations, reset_s=None):
    """Return the seconds of the operations that go with a read of "k". A test ends each 100 s."""
    whole = timed_run([*operations, read(999)])
    reader = make_reader()
    for begin_s in (0, 100):
        part = [it for it in whole.history if ns(begin_s) <= it.start_ns < ns(begin_s + 100)]
        reader.journal.read.return_value = replace(whole, history=History.of(part))
        reader.read({HISTORY_RESETS: [ns(101), ns(reset_s)]} if reset_s and begin_s else {})
        reader.begin_next(ns(begin_s + 100))
    history = reader.add_context(History.of([*whole.history][-1:]))
    return history and [it.start_ns / ns(1) for it in history][:-1]


@pytest.mark.parametrize(
    ("operations", "context_s"),
    [
        ([write(1, key="other"), op(2)], []),
        ([write(1), read(2), write(3), read(4), cas(105)], [3, 4, 105]),
        ([read(1), cas(2)], [1, 2]),
        ([read(1), read(2), read(3)], [1, 2, 3]),
        (
            [write(1), write(2, "fail"), read(3, "fail"), read(4, "info"), cas(5, applied=False)],
            [1],
        ),
        ([write(1, "info"), write(2), write(3), write(4, "info")], [1, 3, 4]),
        ([write(1, took_s=5), write(2), write(3)], [1, 2, 3]),
        ([write(1), write(2, "fail", took_s=5), write(3)], [3]),
        ([write(1), write(2, "info", took_s=5), write(3)], [2, 3]),
        ([write(1), *map(read, range(2, 10))], [1, 5, 6, 7, 8, 9]),
    ],
)
def test_a_key_keeps_what_may_have_given_it_its_value_and_its_last_reads(operations, context_s):
    assert find_context(*operations) == context_s


def test_a_new_history_has_no_context_from_before_it():
    assert find_context(write(1), cas(102), cas(103), cas(104), reset_s=103) == [104]


@pytest.mark.parametrize(("count", "is_kept"), [(2, True), (3, True), (4, False)])
def test_a_key_with_too_many_changes_needs_the_whole_run_from_then_on(monkeypatch, count, is_kept):
    monkeypatch.setattr(part_reader, "CONTEXT_LIMIT", 3)
    assert find_context(*map(cas, range(count)), write(101)) == ([101] if is_kept else None)


def test_a_part_looks_like_a_run_whose_load_began_with_it():
    phases = {"setup": 0, "main": 1, "final": 50}
    reader = make_reader(timed_run([], [fault("kill", 2, 3)], phases))
    assert reader.begin_next(ns(4)) is None
    first = reader.read({})
    assert (first.phase_start_ns("main"), len(first.faults)) == (ns(1), 2)
    assert reader.begin_next(ns(5)) is first
    assert reader.begin_next(ns(6)) is None

    for at_s in (7, 8):
        faults = [fault("kill", it, 9) for it in (2, 7, 8) if it <= at_s]
        reader.journal.read.return_value = timed_run([], faults, phases)
        part = reader.read({})
        assert {event.fault for _, event in part.faults} == {f"kill-{at_s}"}
        assert [it.time_ns for _, it in part.phases] == [0, reader.begin_ns, ns(50)]
        reader.begin_next(ns(at_s))


def test_a_part_has_only_its_own_log_lines_at_their_numbers():
    reader = make_reader(timed_run())
    texts = ("one\n", "two\n", "three\n")
    reader.read_new_logs.side_effect = [[Log(node="n1", daemon="db", text=it)] for it in texts]
    reader.read({})
    assert reader.read({}).logs[0].text == "one\ntwo\n"
    reader.begin_next(1)
    assert reader.read({}).logs[0].text == "\n\nthree\n"


def test_a_part_ends_with_its_checkpoint_or_the_next_test_unless_it_is_suspected():
    parts = PartList()
    assert parts.note_checkpoint(CheckpointResult(), 0) is None
    doubtful = CheckpointResult(doubts={"a": "few", "b": "few"}, warnings=["odd"])
    results = [doubtful, CheckpointResult(), None, CheckpointResult(suspicion="bad")]
    for position, result in enumerate(results):
        parts.begin("it", LINE, 10 * position, 2 * position)
        if result is not None:
            assert parts.note_checkpoint(result, 10 * position + 5) == position
    listed = parts.list_parts([None, "a", None, None, "b", "c", "d"])
    assert [(it.end_ns, it.first_step) for it in listed] == [(5, 0), (15, 1), (30, 1), (None, 3)]
    assert (listed[0].doubts, listed[0].warnings) == (["few"], ["odd"])


def test_each_test_gets_each_guard_once():
    parts = PartList()
    for _ in range(2):
        parts.begin("it", LINE, 0, 0)
        assert parts.select_new_guards(["a"]) == ["a"]
        assert parts.select_new_guards(["a", "b"]) == ["b"]
