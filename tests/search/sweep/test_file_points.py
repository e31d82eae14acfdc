"""Where nodes crash at once, what the history then holds, and which suspects share a trial."""

from types import SimpleNamespace

import pytest
from msgspec import structs

from splitbrain.core.crash_states import Trouble
from splitbrain.core.evidence import from_journal
from splitbrain.core.file_operations import FileOperation, FilePoint, FileRecord, Unseen
from splitbrain.core.journal import Complete, Invoke, Note, Observe
from splitbrain.engine.store.sweep_file import Outcome, Trial, Try
from splitbrain.search.sweep.causes import Causes
from splitbrain.search.sweep.crash_images import Crash
from splitbrain.search.sweep.crash_moments import cut_history, list_moments
from splitbrain.search.sweep.files import Files
from splitbrain.search.sweep.kind import Survey
from splitbrain.search.sweep.repeats import TrialQueue
from splitbrain.search.sweep.selection import Selection

HANG = Trouble(symptom="no-recovery", text="", signature="hangs", is_hang=True, is_outage=True)
EXIT = Trouble(symptom="no-recovery", text="", signature="exits", is_outage=True)


def make_record(node, times_ns, mapped_ns=(), **fields):
    operations = [
        FileOperation("write", at_ns=at_ns, call="mmap")
        if at_ns in mapped_ns
        else FileOperation("write", at_ns=at_ns, point=FilePoint("db", "write", "log", at_ns))
        for at_ns in times_ns
    ]
    return FileRecord(node, ("/data",), (), tuple(operations), ended_ns=99, **fields)


@pytest.mark.parametrize(
    ("other", "cuts"),
    [
        (make_record("n2", [20]), [(0, 0), (1, 0), (1, 1), (2, 1)]),
        (make_record("n2", [20], mapped_ns=[20]), [(1, 1), (2, 1)]),
        (make_record("n2", [12], clock_error_ns=2), [(1, 1), (2, 1)]),
        (make_record("n2", [13], clock_error_ns=2), [(1, 1), (2, 1)]),
        (make_record("n2", [15], clock_error_ns=2), [(0, 0), (1, 0), (1, 1), (2, 1)]),
        (make_record("n2", [20], unseen=(Unseen("AIO", "", 1, 25),)), [(0, 0), (1, 0)]),
        (make_record("n2", [20], unseen=(Unseen("AIO", "", 1, 30),)), [(0, 0), (1, 0)]),
        (make_record("n2", [20, 21], unseen=(Unseen("AIO", "", 0, 25),)), [(0, 0), (1, 0)]),
    ],
)
def test_nodes_crash_only_where_all_their_files_are_known(other, cuts):
    assert [it.counts for it in list_moments([make_record("n1", [10, 30]), other])] == cuts


def make_journal():
    journal = [Note(text="", time_ns=0)]
    for value, at_ns in enumerate((10, 30, 50)):
        journal.append(Invoke(process=0, session=0, f="write", argument=value, time_ns=at_ns))
        journal.append(Complete(invoke=len(journal) - 1, outcome="ok", time_ns=at_ns + 10))
    return journal


@pytest.mark.parametrize(
    ("crash_ns", "error_ns", "outcomes"),
    [(5, 0, ""), (35, 0, "ok info"), (45, 0, "ok ok"), (45, 6, "ok info info")],
)
def test_operations_that_are_open_at_the_crash_become_unknown(crash_ns, error_ns, outcomes):
    history = from_journal(cut_history(make_journal(), 0, crash_ns, error_ns)).history
    assert [operation.outcome.value for operation in history] == outcomes.split()


def test_the_times_of_a_cut_history_count_from_the_crash_and_never_pass_it():
    assert [it.time_ns for it in cut_history(make_journal(), 0, 47, 5)] == [-37, -27, -17, -7, 0, 0]


@pytest.mark.parametrize(("since_ns", "values"), [(9, [0, 1, 2]), (10, [1, 2]), (35, [2])])
def test_an_operation_that_began_before_a_reset_is_left_out_with_its_reply(since_ns, values):
    history = from_journal(cut_history(make_journal(), since_ns, 99, 0)).history
    assert [operation.argument for operation in history] == values


def test_a_pushed_message_counts_only_if_it_certainly_came_before_the_crash():
    journal = [Observe(session=0, f="watch", value=ns, time_ns=ns) for ns in (44, 45, 50, 60)]
    assert [(it.value, it.time_ns) for it in cut_history(journal, 0, 50, 5)] == [(44, -6)]


def test_a_client_whose_reply_was_cut_off_goes_on_as_a_process_that_nobody_else_is():
    journal = [Invoke(process=it, session=it, f="read", time_ns=1) for it in (1, 2, 3)]
    journal += [*make_journal()[1:2], Complete(invoke=3, outcome="ok", time_ns=20)]
    for at_ns in (21, 23):
        journal.append(Invoke(process=0, session=0, f="read", time_ns=at_ns))
        journal.append(Complete(invoke=len(journal) - 1, outcome="ok", time_ns=at_ns + 1))
    processes = [it.process for it in cut_history(journal, 0, 22, 5) if isinstance(it, Invoke)]
    assert processes[:4] == [1, 2, 3, 0]
    assert len(set(processes)) == 6
    assert min(processes[4:]) > 1000  # the most clients that a run can have


def crash_at(at_ns, crash=Crash.KILL):
    return SimpleNamespace(crash=crash, moment=SimpleNamespace(at_ns=at_ns))


@pytest.mark.parametrize(("trouble", "is_shared"), [(HANG, False), (EXIT, True)])
def test_only_the_same_last_words_join_suspects_across_a_pass(trouble, is_shared):
    causes = Causes()
    first = causes.assign(crash_at(1), trouble)
    assert causes.assign(crash_at(2), trouble) is first
    causes.note_pass(crash_at(3))
    assert (causes.assign(crash_at(4), trouble) is first) is is_shared


def test_a_kill_does_not_share_the_verdict_of_a_power_cut():
    causes = Causes()
    power_cut = causes.assign(crash_at(1, Crash.DATA_LOST), EXIT)
    assert causes.assign(crash_at(2), EXIT) is not power_cut


def test_a_power_cut_shares_the_verdict_of_a_kill_or_of_another_power_cut():
    for first in (Crash.KILL, Crash.NAMES_LOST):
        causes = Causes()
        cause = causes.assign(crash_at(1, first), EXIT)
        assert causes.assign(crash_at(2, Crash.DATA_LOST), EXIT) is cause


def test_suspects_with_other_last_words_or_after_a_refuted_one_get_their_own_trial():
    causes = Causes()
    first = causes.assign(crash_at(1), EXIT)
    for words in ("bad header", "no space"):
        assert causes.assign(crash_at(2), structs.replace(EXIT, signature=words)) is not first
    causes.drop(first)
    assert causes.assign(crash_at(3), EXIT) is not first


@pytest.mark.parametrize("times_ns", [(10, 20, 30), (30, 20, 10)])
@pytest.mark.parametrize(
    ("suspect", "passed", "separates"),
    [
        (Crash.KILL, Crash.KILL, True),
        (Crash.TORN_WRITE, Crash.KILL, True),
        (Crash.DATA_LOST, Crash.KILL, False),
        (Crash.KILL, Crash.TORN_WRITE, False),
    ],
)
def test_wrong_data_has_two_causes_if_a_like_crash_passes_between(
    times_ns, suspect, passed, separates
):
    causes, loss = Causes(), Trouble(symptom="lost-write", text="", signature="wrong data")
    first = causes.assign(crash_at(times_ns[0], suspect), loss)
    causes.note_pass(crash_at(times_ns[1], passed))
    assert (causes.assign(crash_at(times_ns[2], suspect), loss) is not first) is separates


@pytest.mark.parametrize("trouble", [HANG, EXIT])
def test_only_images_between_hangs_are_spared(trouble):
    causes = Causes()
    for at_ns in (10, 20, 30):
        causes.assign(crash_at(at_ns), trouble)
    spared = [ns for ns in (5, 10, 15, 30, 35) if causes.find_surrounding(crash_at(ns))]
    assert spared == ([10, 15, 30] if trouble.is_hang else [])
    assert causes.should_put_off(crash_at(35)) is trouble.is_hang


def test_few_images_of_a_hanging_window_are_tried_and_all_beyond_it():
    causes, tried, put_off = Causes(), [], []
    for at_ns in range(1, 31):
        if causes.should_put_off(crash_at(at_ns)):
            put_off.append(at_ns)
            continue
        tried.append(at_ns)
        if at_ns <= 20:
            causes.assign(crash_at(at_ns), HANG)
        else:
            causes.note_pass(crash_at(at_ns))
    tried += [at_ns for at_ns in put_off if not causes.find_surrounding(crash_at(at_ns))]
    assert sorted(tried) == [1, 2, 6, 10, 14, *range(18, 31)]


def test_a_trial_that_was_put_off_waits_for_another_to_end():
    queue = TrialQueue(range(2))
    queue.waiting.clear()
    queue.put_off(1)
    queue.resume(is_idle=False)
    assert not queue.waiting
    assert queue.end_try(0, [Try(outcome=Outcome.FAILED, is_final=True)])
    queue.resume(is_idle=False)
    assert [*queue.waiting] == [1]


def test_trials_that_were_put_off_come_last_in_their_order_and_once_for_each_ending():
    queue = TrialQueue(range(3))
    queue.put_off(queue.waiting.pop())
    queue.put_off(queue.waiting.pop())
    queue.resume(is_idle=True)
    assert queue.waiting.popleft() == 0
    assert not queue.waiting

    queue.resume(is_idle=True)
    assert [*queue.waiting] == [1, 2]
    queue.waiting.clear()
    queue.put_off(2)
    queue.resume(is_idle=False)
    assert not queue.waiting


def test_a_trial_is_over_only_when_all_its_repeats_have_ended():
    queue, failed = TrialQueue(range(2)), Try(outcome=Outcome.FAILED)
    assert not queue.end_try(queue.waiting.popleft(), [failed])
    assert [*queue.waiting] == [0, 0, 1]
    assert not queue.end_try(queue.waiting.popleft(), [failed] * 2)
    assert ([*queue.waiting], queue.list_open()) == ([0, 1], [0, 1])
    assert queue.end_try(queue.waiting.popleft(), [failed] * 3)
    assert queue.list_open() == [1]


def test_reruns_with_real_faults_must_be_named():
    assert "kill@*" in Selection.parse(["all"]).patterns
    assert "io-error@*" not in Selection.parse(["all", "files"]).patterns
    assert Selection.parse(["io-error"]).patterns == ["io-error@*"]


@pytest.mark.parametrize(
    ("selector", "notes"),
    [
        ("files,io-error", []),
        ("files", []),
        ("kill,io-error@a", ["1 trial outside of the selection"]),
        ("io-error", ["2 trials outside of the selection"]),
    ],
)
def test_a_sweep_says_what_its_selection_leaves_out(selector, notes):
    trials = [Trial(fault=fault, point=point) for fault in ("kill", "io-error") for point in "ab"]
    survey = Selection.parse([selector]).narrow(Files(), Survey([], trials, ["mmap"]))
    assert survey.not_swept == ["mmap", *notes]


@pytest.mark.parametrize(
    ("selector", "kinds"),
    [("all", "messages files"), ("kill", "files"), ("messages", "messages")],
)
def test_only_the_selected_kinds_are_recorded(selector, kinds):
    assert [kind.name for kind in Selection.parse([selector]).create_kinds()] == kinds.split()


def test_a_point_that_is_named_twice_and_was_not_recorded_is_listed_once():
    selection = Selection.parse(["kill@b, data-lost@b", "kill@a,kill@c,reply-lost@w/db/GET"])
    known = Survey([Files().describe_point("kill", "b")], [Trial(fault="kill", point="b")])
    survey = selection.narrow(Files(), known)
    assert [point.name for point in survey.points] == ["b", "a", "c"]
    assert [trial.name for trial in survey.trials] == ["kill@b", "data-lost@b", "kill@a", "kill@c"]
