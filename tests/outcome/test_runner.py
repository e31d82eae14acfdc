"""What the fixture's methods return to a test, and when they fail it instead."""

import threading
from dataclasses import replace
from pathlib import Path

import pytest
from fake_runs import BAD, make_result
from timed_runs import op, timed_run

from splitbrain.cli import from_python
from splitbrain.cli.output import Collected
from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.evidence import Evidence
from splitbrain.core.exit_code import BAD_USAGE, FAILED, INVALID, UNKNOWN, VALID
from splitbrain.core.rules import Rule
from splitbrain.core.run import Plan
from splitbrain.core.script import TRANSCRIPT, Transcript
from splitbrain.core.verdict import Status, unknown, valid
from splitbrain.engine.report.suite import SuiteEntry
from splitbrain.engine.store.summary_file import HuntedFailure, HuntSummary
from splitbrain.pytest_plugin import Checked, Hunted
from splitbrain.pytest_plugin import runner as runner_module
from splitbrain.pytest_plugin.recording import Recording
from splitbrain.pytest_plugin.results import MARGIN
from splitbrain.pytest_plugin.steps.outcomes import CommandResult
from splitbrain.pytest_plugin.unfinished import Unfinished
from splitbrain.runs import deadline
from splitbrain.shrinking.recheck import Presence, Recheck, Tally

Failed = pytest.fail.Exception


@pytest.fixture
def run_series(runner, monkeypatch):
    def run(code, *results):
        monkeypatch.setattr(from_python, "run_with", lambda *_: (code, Collected(results)))
        return runner.run()

    return run


def make_summary(*failures, ended="time", exit_code=VALID):
    return HuntSummary(counts={}, failures=failures, ended=ended, exit_code=exit_code)


def test_a_series_has_the_verdict_of_its_exit_code_with_a_run_that_can_explain_it(run_series):
    good, undecided = make_result(valid()), make_result(unknown("why"))
    dropped, also_dropped = (make_result(BAD, evidence=Evidence()) for _ in range(2))
    stored = make_result(BAD)
    assert run_series(VALID, stored, undecided, good).result is good
    assert run_series(INVALID, good, undecided, dropped, stored).result is stored
    assert run_series(INVALID, good, dropped, also_dropped).result is dropped
    assert run_series(UNKNOWN, good, undecided).results == (good, undecided)
    with pytest.raises(Failed, match="the runs ended early with code 2"):
        run_series(UNKNOWN, good)


@pytest.mark.parametrize(("refused", "text"), [(True, "no"), (False, "the harness failed: no")])
def test_a_failure_of_one_run_fails_the_test_whatever_the_others_say(run_series, refused, text):
    broken = make_result(valid(), failure="no", refused=refused)
    with pytest.raises(Failed, match=f"^{text}$") as raised:
        run_series(VALID, make_result(valid()), broken)
    assert not raised.value.pytrace


def test_an_error_of_the_harness_is_a_failure_that_no_thread_can_swallow(runner, monkeypatch):
    def refuse(*_):
        raise SetupError("no hosts")

    monkeypatch.setattr(from_python, "run_with", refuse)
    with pytest.raises(Failed, match="no hosts") as raised:
        runner.run()
    (verdict,) = runner.recording.take_verdicts()
    assert (verdict.error, verdict.is_trial) == (raised.value, False)
    with pytest.raises(Failed, match="no hosts"), runner.start():
        pass


def test_a_block_whose_run_ends_before_the_first_step_fails(runner, monkeypatch):
    results = Collected([make_result(valid())])
    monkeypatch.setattr(from_python, "run_with", lambda *_: (VALID, results))
    with pytest.raises(Failed, match="ended before the first step"), runner.start():
        pass


def test_ctrl_c_in_a_run_ends_the_session_but_a_block_gets_its_result(runner, runs):
    runs.verdict, runs.fields = BAD, {"interrupted": True}
    with pytest.raises(KeyboardInterrupt):
        runner.run()
    with runner.start(expect="stale-read") as cluster:
        pass
    assert cluster.result.result.interrupted


def test_a_replay_is_not_trusted_and_keeps_its_own_cluster_and_seed(runner, runs):
    runner.run(seed=None, nodes=5)
    runner.run(replay="run")
    own, replay = (run.options for run in runs)
    assert replay == {"store": runner.store, "attach": False, "debug": False, "replay": "run"}
    assert own.items() >= {"cluster": "sim", "seed": 1, "trust": True, "nodes": 5}.items()


def test_a_runner_keeps_its_last_three_results_to_explain_a_failure(runner):
    results = [runner.run() for _ in range(4)]
    assert [*map(id, runner.outcomes)] == [*map(id, results[:0:-1])]


def test_runners_that_differ_only_in_what_they_have_done_are_equal(runner):
    other = replace(
        runner,
        outcomes=[None],
        config=object(),
        recording=Recording(warnings=["it"]),
        unfinished=Unfinished(),
        started_clusters=["sim"],
    )
    assert (other, hash(other)) == (runner, hash(runner))


@pytest.mark.parametrize("arguments", [{"configure": 1}, {"after_crash": 1}, {"test_count": 2}])
def test_start_refuses_arguments_that_it_would_ignore(runner, arguments):
    with pytest.raises(Failed, match=next(iter(arguments))):
        runner.start(**arguments)


def test_start_passes_on_what_the_test_has_asked_for(runner):
    plain = runner.start()._script
    assert (plain.starts_load, plain.stopped, plain.changes) == (True, (), {})
    script = runner.start(stopped="n1", configure=print, after_crash=print, cluster="own")._script
    assert (script.stopped, script.changes) == (("n1",), None)
    assert runner.start(stopped=["n1", "n2"], attach=True)._script.stopped == ("n1", "n2")
    assert runner.started_clusters == ["sim", "own", "an attached system"]


@pytest.mark.parametrize(
    ("expect", "verdict", "error"),
    [
        (None, valid(), None),
        (None, unknown("why"), AssertionError),
        (None, BAD, AssertionError),
        ("stale-read", BAD, None),
        (["stale-read"], BAD, None),
        ("stale-read", valid(), Failed),
        ("stale-read", unknown("why"), Failed),
        (["stale-read", "lost-write"], BAD, Failed),
    ],
)
def test_a_block_needs_a_valid_run_or_all_expected_anomalies(runner, runs, expect, verdict, error):
    runs.verdict = verdict
    block = runner.start(expect=expect)
    if error is None:
        with block:
            pass
        assert block.raised_verdict is None
    else:
        with pytest.raises(error) as raised, block:
            pass
        assert block.raised_verdict is raised.value
        assert not getattr(raised.value, "pytrace", False)


def test_a_run_is_set_aside_by_any_equal_path_and_no_other_run_with_it(runner):
    for _ in range(3):
        runner.run()
    runner.recording.set_aside(Path(runner.recording.entries[1].path, "."))
    assert [entry.is_set_aside for entry in runner.recording.entries] == [False, True, False]


def test_the_run_of_a_test_that_has_failed_by_itself_is_set_aside(runner):
    runner.run()
    with pytest.raises(KeyError), runner.start():
        raise KeyError
    runner.run()
    assert [entry.is_set_aside for entry in runner.recording.entries] == [False, True, False]


def test_a_guard_of_a_run_is_given_once_and_is_not_also_a_warning(runner, runs, monkeypatch):
    deferred = []
    monkeypatch.setattr(runner_module, "defer_guards", deferred.extend)
    verdict = Rule.PROBABLE_MISTAKE.apply(valid(), "of a checker", "of a step")
    others = [rule.record("other") for rule in (Rule.LOST_LOG, Rule.UNDECIDED)]
    facts = {TRANSCRIPT: Transcript(warnings=["of a step", "of the player"]).to_value()}
    runs.fields = {
        "rules": (*verdict.rules, *others),
        "warnings": ("of a checker", "of a step", "of the player", "plain"),
        "evidence": timed_run([op(1)], facts=facts),
    }
    with runner.start():
        pass
    assert deferred == ["of a checker"]
    assert [it.split()[-1] for it in runner.recording.entries[0].warnings] == ["plain"]
    runner.run()
    assert deferred[1:] == ["of a checker", "of a step"]


@pytest.mark.parametrize(
    ("ended", "code", "error"),
    [
        ("time", VALID, None),
        ("first finding", INVALID, None),
        ("time", UNKNOWN, None),
        ("time", BAD_USAGE, Failed),
        ("time", FAILED, Failed),
        ("interrupted", VALID, KeyboardInterrupt),
    ],
)
def test_a_hunt_returns_only_verdicts(runner, monkeypatch, ended, code, error):
    def hunt_with(options, *_):
        assert (options["for"], options["seed"], options["cluster"]) == ("5m", 7, "sim")
        return make_summary(ended=ended, exit_code=code), None

    monkeypatch.setattr(from_python, "hunt_with", hunt_with)
    if error is None:
        assert runner.hunt(duration="5m", seed=7, cluster=None).valid is (code == VALID)
    else:
        with pytest.raises(error):
            runner.hunt(duration="5m", seed=7)
    assert len(runner.recording.entries) == 1


def test_a_recheck_that_was_interrupted_has_no_result(runner, monkeypatch):
    result = Recheck(presence=Presence.GONE, tally=Tally(0, 4), required=4)
    results, requests = [replace(result, interrupted=True), result], []
    monkeypatch.setattr(
        from_python, "recheck_with", lambda it: requests.append(it) or results.pop()
    )
    plan = Plan(system="raft", workload="register", cluster="sim")
    assert runner.recheck(plan, None) is result
    assert requests[0].workers == 1
    with pytest.raises(KeyboardInterrupt):
        runner.recheck(plan, None)
    with pytest.raises(Failed, match=r"does not apply to recheck\(\)") as raised:
        replace(runner, debug=True).recheck(plan, None)
    assert not raised.value.pytrace


def test_a_result_begins_its_texts_with_its_verdict():
    good, bad = Checked(make_result(valid())), Checked(make_result(BAD))
    assert (repr(good), good.anomalies) == ("<Checked valid>", ())
    assert (bad.status, bad.anomalies, len(bad.history)) == ("invalid", ("stale-read",), 1)
    for text in (bad.explanation, bad.report, repr(bad).removeprefix("<Checked ")):
        assert text.startswith("invalid: ")
        assert "stale-read" in text.splitlines()[0]


def test_the_findings_of_a_hunt_are_those_that_nobody_has_accepted():
    fields = {"checker": "it", "seeds": (1,)}
    new = HuntedFailure(anomaly="stale-read", **fields)
    named = HuntedFailure(anomaly="crash", name="crash in apply", **fields)
    accepted = HuntedFailure(anomaly="lost-write", accepted="known", **fields)
    hunted = Hunted(make_summary(new, accepted, named, exit_code=INVALID))
    assert hunted.findings == (new, named)
    assert repr(hunted).startswith("<Hunted found stale-read, crash in apply")
    calm = Hunted(make_summary(accepted))
    assert calm.report.startswith("no findings")


@pytest.mark.parametrize(
    ("anomalies", "kept"),
    [("", "ad"), ("d", "ad"), ("bc", "acd"), ("abcd", "ad"), ("a", "ad"), ("b", "abd")],
)
def test_of_trials_the_last_stays_and_the_last_with_an_anomaly(tmp_path, anomalies, kept):
    recording = Recording()
    for name in "abcd":
        (tmp_path / name).mkdir()
        found = ["stale-read"] * (name in anomalies)
        entry = SuiteEntry(
            status=Status.VALID, counts={}, anomalies=found, path=f"{tmp_path}/{name}"
        )
        recording.add([entry], **({} if name == "a" else {"is_trial": True}))
    if "b" not in kept:
        (tmp_path / "b").rmdir()  # the user may have removed it
    recording.delete_trials()
    assert [Path(entry.path).name for entry in recording.entries] == [*kept]
    assert sorted(path.name for path in tmp_path.iterdir()) == [*kept]


def test_a_run_that_outlives_its_test_is_stopped_and_awaited(monkeypatch):
    class Interrupting:
        def __init__(self, is_due):
            conditions.append(is_due)

        def __enter__(self):
            has_begun.set()

        def __exit__(self, *_):
            ends.append(conditions[-1]())

    def run():
        with unfinished.running():
            may_end.wait(60)

    conditions, ends, has_begun, may_end = [], [], threading.Event(), threading.Event()
    monkeypatch.setattr(deadline, "interrupting_runs_when", Interrupting)
    unfinished = Unfinished()
    with unfinished.running():
        has_begun.clear()
    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    assert has_begun.wait(60)
    unfinished.open_blocks.append(type("Block", (), {"line": 7, "stop": lambda _: may_end.set()})())
    assert "never left" in unfinished.stop_all()
    assert ends == [False, True]
    thread.join()
    unfinished.open_blocks.clear()
    assert unfinished.stop_all() is None


def test_a_report_fits_a_usual_terminal_beside_pytests_margin():
    assert Checked(make_result(BAD)).width + MARGIN == 80


def test_pytest_shows_the_line_of_the_test_and_none_of_the_plug_in(runner, runs):
    runs.verdict = BAD
    with pytest.raises(Failed) as refused:
        runner.start(configure=1)
    with pytest.raises(AssertionError) as judged, runner.start() as cluster:  # noqa: PT012
        with pytest.raises(UsageError) as compared:
            assert CommandResult([], 0) == 0
        with pytest.raises(UsageError) as waited:
            cluster.wait_until(None)
    for raised in (refused, judged, compared, waited):
        assert {entry.path.name for entry in raised.traceback.filter(raised)} == {"test_runner.py"}
