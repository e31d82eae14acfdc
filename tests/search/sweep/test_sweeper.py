"""A whole sweep without processes or hosts: its repeats, its files, and when it must not pass."""

import shutil
import threading
from dataclasses import replace
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from splitbrain.cli.accept import accept
from splitbrain.core.errors import UsageError
from splitbrain.core.findings import Trigger
from splitbrain.engine.findings.accepted import AcceptedFinding, read_accepted
from splitbrain.engine.report.sweep_text import describe_sweep, explain_doubt, summarize_sweep
from splitbrain.engine.store.sweep_file import Outcome, Point, Trial, Try, read_sweep
from splitbrain.search.sweep import job as sweep_job
from splitbrain.search.sweep import selection, sweeper
from splitbrain.search.sweep import tries as sweep_tries
from splitbrain.search.sweep.kind import Probe, Survey
from splitbrain.search.sweep.processes import Isolation
from splitbrain.search.sweep.reuse import Reuse
from splitbrain.util.masking import add_secrets
from splitbrain.util.polling import tries

SURVIVED = Try(outcome=Outcome.SURVIVED)
FAILED = Try(outcome=Outcome.FAILED, symptom="timeout", text="no job", line="t.py:9")
UNKNOWN = Try(outcome=Outcome.UNKNOWN, text="no proof")
NOT_REACHED = Try(outcome=Outcome.NOT_REACHED)


def make_point(name):
    return Point(kind="toy", name=name, text=name, source="test", target="n1")


class Kind:
    """Each try at a point has the result that is given for that point."""

    name = "toy"
    faults = ("cut",)
    slow_faults = ()
    recording_count = 2
    lets_tests_give_up = True
    make_recorder = Probe

    def __init__(self, results):
        self.results = results
        self.tried = []

    def survey(self, recordings):
        assert [recording.value for recording in recordings] == ["recorded"] * 2
        trials = [Trial(fault="cut", point=name) for name in self.results]
        return Survey([*map(make_point, self.results)], trials)

    def describe_point(self, fault, name):
        return make_point(name)

    def perform(self, trial, bench):
        self.tried.append(trial.point)
        output = bench.folder / "output"
        output.write_text(trial.point)
        result = self.results.get(trial.point, NOT_REACHED)
        return Try(
            outcome=result.outcome, symptom=result.symptom, text=result.text, output=str(output)
        )

    def close(self):
        pass


@pytest.fixture
def sweep(tmp_path, monkeypatch):
    """Sweeps a kind. without_fault: gives the result of a plain run, by its job and isolation."""

    def perform(
        kind, selector="all", without_fault=lambda *_: SURVIVED, stop_after=None, **changes
    ):
        def make_processes(_session, isolation):
            def run(job, _folder, _is_stopped):
                return sweep_job.Testimony(without_fault(job, isolation), recording="recorded")

            return Mock(isolation=isolation, start=lambda _job: Mock(perform=run))

        monkeypatch.setattr(sweeper, "Processes", make_processes)
        request = sweeper.SweepRequest(
            test="t.py::test_it",
            folder=tmp_path,
            selection=selection.Selection.parse([selector], [lambda: kind]),
            isolations=(Isolation.FORK, Isolation.TURNS),
            make_session=Mock(),
            make_command=lambda _has_other_id, trial: trial,
            plain_s=1.0,
            job_count=1,
            reuse=Reuse.NEW,  # test_kept_clusters.py has the others
        )
        listener = Mock(is_interrupted=lambda: stop_after in kind.tried)
        return sweeper.Sweeper(replace(request, **changes), listener).sweep()

    return perform


def test_a_failure_is_repeated_at_once_and_only_its_first_try_keeps_files(sweep, tmp_path):
    kind = Kind({"a": SURVIVED, "b": FAILED, "c": SURVIVED})
    result = sweep(kind)

    assert kind.tried == [*"abbbc"]
    assert (result.problem, result.warnings, result.not_swept) == (None, [], [])
    (finding,) = result.findings
    assert finding.trials == ["cut@b"]
    assert [*tmp_path.glob("tries/*/output")] == [tmp_path / finding.failure.output]
    assert not (tmp_path / "recordings").exists()


def test_a_mark_or_an_acceptance_with_a_password_is_explained_without_it(sweep, tmp_path):
    add_secrets(["Walnut7-quay"])
    kind, trial = Kind({"clients/n1/AUTH": FAILED}), "cut@clients/n1/AUTH.Walnut7.quay"
    entry = AcceptedFinding(
        name="a",
        reason="known",
        system="t.py::*",
        anomalies=("sweep: timeout",),
        triggers=(Trigger.ANY,),
        signatures=(trial,),
    )
    assert "names a point by a password" in sweep(kind, trial).problem
    assert not kind.tried
    assert "Walnut7" not in (tmp_path / "sweep.json").read_text()

    (warning,) = sweep(kind, accepted=[entry]).warnings
    assert "accept the finding again" in warning
    assert "Walnut7" not in (tmp_path / "sweep.json").read_text()


def test_a_sweep_that_could_not_look_does_not_say_that_nothing_happens(sweep):
    kind = Kind({})
    assert "nobody talks" in sweep(kind).problem
    kind.survey = lambda _: Survey([], [], ["no daemon declares `data_dirs`"])
    assert sweep(kind).problem == "the test has no point to sweep; see what was not swept"


@pytest.mark.parametrize(
    ("results", "selector", "problem"),
    [
        ({}, "all", "has no point to sweep"),
        ({"a": SURVIVED}, "cut@b*", "no trial matches the selection"),
        ({"a": SURVIVED, "b": UNKNOWN}, "all", "not checked: cut@b"),
        ({"a": NOT_REACHED}, "all", "no trial was checked"),
        ({"a": SURVIVED}, "cut@a,cut@b", "not checked: cut@b"),
        ({"a": SURVIVED, "b": NOT_REACHED}, "all", "not checked: cut@b"),
        ({"a": SURVIVED, "b": Try(outcome=Outcome.SKIPPED)}, "all", "not checked: cut@b"),
    ],
)
def test_a_sweep_that_could_not_have_failed_does_not_pass(sweep, results, selector, problem):
    result = sweep(Kind(results), selector)
    assert result.verdict == "unknown"
    assert problem in explain_doubt(result)
    assert result.is_empty == (not result.trials)


def test_a_timeout_that_comes_once_is_no_pass(sweep):
    class Racy(Kind):
        def perform(self, trial, bench):
            result = super().perform(trial, bench)
            return result if self.tried.count("b") < 2 else SURVIVED

    result = sweep(Racy({"a": SURVIVED, "b": FAILED}))
    (omission,) = result.omissions
    assert (result.verdict, omission.symptom) == ("unknown", "flaky")
    assert omission.text.startswith("failed 1 of 6 times")
    assert omission.output is not None


def test_a_gap_and_an_unchecked_trial_can_each_be_accepted(sweep, tmp_path):
    class Gappy(Kind):
        def survey(self, recordings):
            return replace(super().survey(recordings), gaps={"n1/io_uring": "n1 uses io_uring"})

    folder, file = tmp_path / "sweeps" / "it", tmp_path / "accepted.toml"
    folder.mkdir(parents=True)

    def sweep_again(**results):
        shutil.rmtree(folder / "tries", ignore_errors=True)
        accepted = read_accepted(file) if file.exists() else ()
        return sweep(Gappy({"a": SURVIVED, **results}), folder=folder, accepted=accepted)

    for symptom in ("gap", "not reached"):
        result = sweep_again(b=NOT_REACHED)
        omission = next(it for it in result.omissions if it.accepted is None)
        assert (result.verdict, omission.symptom) == ("unknown", symptom)
        assert any(f"accept {omission.name} " in line for line in describe_sweep(result, folder))
        words = [omission.name, "--reason", "known", "--store", tmp_path, "--accepted", file]
        assert CliRunner().invoke(accept, [*map(str, words)]).exit_code == 0

    assert sweep_again(b=NOT_REACHED).verdict == "valid"
    assert sweep_again(b=UNKNOWN).verdict == "unknown"
    assert sweep_again(c=NOT_REACHED).verdict == "unknown"
    assert sweep_again(a=NOT_REACHED).verdict == "unknown"


def test_a_gap_is_not_nothing_to_sweep(sweep):
    kind = Kind({})
    kind.survey = lambda _: Survey([], [], gaps={"n1/io_uring": "n1 uses io_uring"})
    assert not sweep(kind).is_empty


def test_what_is_stored_meanwhile_has_the_findings_and_never_passes(sweep, tmp_path):
    class Watched(Kind):
        def perform(self, trial, bench):
            if self.tried and trial.point not in self.tried:
                stored.append((read_sweep(tmp_path).verdict, (tmp_path / "report.html").exists()))
            return super().perform(trial, bench)

    stored = []
    sweep(Watched({"a": SURVIVED, "b": FAILED, "c": SURVIVED}))
    assert stored == [("unknown", False), ("invalid", True)]


@pytest.mark.parametrize(("first", "last"), [(UNKNOWN, "c"), (SURVIVED, "e")])
def test_a_sweep_ends_early_only_if_its_first_three_trials_are_unknown(sweep, first, last):
    kind = Kind({"a": first, **dict.fromkeys("bcd", UNKNOWN), "e": SURVIVED})
    sweep(kind)
    assert kind.tried[-1] == last


def test_a_try_that_was_interrupted_says_nothing(sweep):
    result = sweep(Kind({"a": SURVIVED, "b": FAILED, "c": FAILED}), stop_after="b")
    outcomes = [trial.outcome for trial in result.trials]
    assert outcomes == [Outcome.SURVIVED, Outcome.NOT_TRIED, Outcome.NOT_TRIED]
    assert (result.findings, result.problem) == ([], "the sweep was interrupted")


def test_an_interruption_does_not_wait_for_the_points_to_be_found(sweep):
    kind, is_over = Kind({"a": SURVIVED}), threading.Event()
    kind.survey = lambda _: (kind.tried.append("survey"), is_over.wait())
    assert sweep(kind, stop_after="survey").problem == "the sweep was interrupted"
    is_over.set()


def test_no_trial_begins_after_the_time_budget(sweep):
    kind = Kind({"a": SURVIVED})
    assert "the time was over" in sweep(kind, budget_s=-1.0).problem
    assert not kind.tried


def test_a_test_that_fails_without_a_fault_is_not_swept(sweep):
    kind = Kind({"a": FAILED})
    result = sweep(kind, without_fault=lambda *_: FAILED)
    assert "does not always pass without a fault: no job" in result.problem
    assert not kind.tried


def test_a_test_that_passes_only_alone_takes_turns(sweep, monkeypatch):
    counts = []

    class CountedLanes(sweep_tries.Lanes):
        def __class_getitem__(cls, _item):
            return cls

        def __init__(self, fixed_count):
            counts.append(fixed_count)
            super().__init__(fixed_count)

    def pass_alone(_job, isolation):
        return SURVIVED if isolation is Isolation.TURNS else FAILED

    monkeypatch.setattr(sweep_tries, "Lanes", CountedLanes)
    result = sweep(Kind({"a": SURVIVED}), without_fault=pass_alone, job_count=4)
    assert counts == [4, 1, 1, 1]  # both recordings, the second round, and then the trials
    assert result.problem is None
    assert "the trials take turns" in result.warnings[0]


@pytest.mark.parametrize("outcome", [Outcome.FAILED, Outcome.UNKNOWN])
def test_a_test_that_cannot_pass_twice_is_swept_with_a_note(sweep, outcome):
    def pass_once(job, _isolation):
        return Try(outcome=outcome, text="no job", line="t.py:9") if job.runs_again else SURVIVED

    result = sweep(Kind({"a": SURVIVED}), without_fault=pass_once)
    assert result.problem is None
    assert "cannot pass twice on one cluster at t.py:9: no job" in result.not_swept[0]


def test_a_slow_test_gets_more_time_than_it_took_before_it_counts_as_hung(sweep):
    def take_an_hour(job, _isolation):
        return SURVIVED if job.patience_s > 2 * 3600 else FAILED

    assert sweep(Kind({"a": SURVIVED}), without_fault=take_an_hour, plain_s=3600.0).problem is None


def test_recorders_that_alone_fail_are_an_error(sweep):
    def fail_to_record(job, _isolation):
        return UNKNOWN if job.keeps else SURVIVED

    with pytest.raises(UsageError, match="no proof"):
        sweep(Kind({"a": SURVIVED}), without_fault=fail_to_record, reuse=Reuse.AUTO)


def test_a_quick_test_gets_two_minutes_before_it_counts_as_hung(sweep):
    def check_patience(job, _isolation):
        return SURVIVED if 120 <= job.patience_s < 180 else FAILED

    assert sweep(Kind({"a": SURVIVED}), without_fault=check_patience).problem is None


def test_a_trial_that_its_kind_puts_off_comes_after_the_others(sweep, tmp_path):
    class Hesitant(Kind):
        def perform(self, trial, bench):
            is_early = trial.point == "a" and "c" not in self.tried
            return None if is_early else super().perform(trial, bench)

    kind = Hesitant(dict.fromkeys("abc", SURVIVED))
    assert sweep(kind).counts == {Outcome.SURVIVED: 3}
    assert kind.tried == [*"bca"]
    assert not [*tmp_path.glob("tries/*")]


def test_the_first_unknown_try_keeps_its_files_where_only_the_user_can_read_them(sweep, tmp_path):
    first, *others = sweep(Kind({"a": UNKNOWN})).trials[0].tries
    assert (tmp_path / first.output).parent.stat().st_mode & 0o777 == 0o700
    assert [it.output for it in others] == [None, None]
    assert (tmp_path / "tries").stat().st_mode & 0o777 == 0o700


def test_a_run_in_a_store_of_the_tests_own_keeps_its_path(sweep):
    class Storing(Kind):
        def perform(self, trial, bench):
            return Try(outcome=Outcome.FAILED, run="/store/run", is_final=True)

    assert sweep(Storing({"a": FAILED})).findings[0].failure.run == "/store/run"


@pytest.fixture
def make_slow(monkeypatch):
    """Makes a kind whose tries take ten seconds. That at the point "hangs" waits to be stopped."""

    class Slow(Kind):
        def perform(self, trial, bench):
            clock.now_s += 10
            while trial.point == "hangs" and not bench.is_stopped():
                clock.now_s += 1
            return super().perform(trial, bench)

    clock = Mock(now_s=1000.0, monotonic=lambda: clock.now_s)
    monkeypatch.setattr(sweeper, "time", clock)
    monkeypatch.setattr(sweep_tries, "time", clock)
    return Slow


def test_a_sweep_that_its_budget_ends_is_partial_everywhere(sweep, make_slow, tmp_path):
    result = sweep(make_slow(dict.fromkeys("abc", SURVIVED)), budget_s=15.0)
    assert describe_sweep(result, tmp_path)[:2] == [
        "partial: the time was over with 1 of 3 trials left",
        "3 points, 3 trials: 2 survive, 1 not tried",
    ]
    entry = summarize_sweep(result, tmp_path)
    assert (entry.verdict, entry.is_as_expected) == ("partial", False)
    assert '<p class="badge">partial</p>' in (tmp_path / "report.html").read_text()


def test_a_try_that_hangs_when_the_budget_ends_is_unknown(sweep, make_slow, tmp_path):
    result = sweep(make_slow(dict.fromkeys(("a", "hangs", "c"), SURVIVED)), budget_s=60.0)
    (omission,) = result.omissions
    assert (result.verdict, omission.subjects) == ("unknown", ["cut@hangs"])
    assert (tmp_path / omission.output).read_text() == "hangs"


def test_sweeps_with_a_budget_go_on_from_each_other(sweep, make_slow, tmp_path):
    earlier = []

    def go_on(budget_s=15.0, **changes):
        kind = make_slow(dict.fromkeys("abcde", SURVIVED) | changes)
        shutil.rmtree(tmp_path / "tries", ignore_errors=True)
        earlier.insert(0, sweep(kind, budget_s=budget_s, earlier=[*earlier]))
        return "".join(kind.tried), [it.is_known for it in earlier[0].findings], earlier[0].gone

    assert go_on() == ("ab", [], [])
    assert go_on() == ("cd", [], [])
    assert go_on(e=FAILED) == ("ee", [False], [])
    assert go_on(e=FAILED) == ("ee", [True], [])
    assert go_on(budget_s=35.0) == ("eabc", [], [f"{earlier[1].findings[0].name}: no job"])
    assert go_on(new=SURVIVED) == ("newd", [], [])


def test_times_count_from_the_start_and_the_budget_ends_the_trials(sweep, make_slow):
    result = sweep(make_slow({"a": SURVIVED, "b": FAILED, "c": SURVIVED}), budget_s=25.0)

    first, second, third = result.trials
    assert (first.tries[0].duration_s, first.ended_after_s, result.duration_s) == (10, 10, 30)
    assert (second.outcome, second.rate) == (Outcome.FAILED, "2 of 2 times")
    assert (third.outcome, result.problem) == (Outcome.NOT_TRIED, None)


def test_an_error_of_a_kind_ends_the_sweep_after_its_other_tries(sweep):
    class Broken(Kind):
        close = Mock()

        def perform(self, trial, bench):
            if trial.point == "b":
                raise OSError("no space")
            assert any(bench.is_stopped() for _ in tries(60))
            return super().perform(trial, bench)

    kind = Broken(dict.fromkeys("abc", SURVIVED))
    with pytest.raises(OSError, match="no space"):
        sweep(kind, job_count=2)
    assert kind.tried == ["a"]
    kind.close.assert_called_once()


def test_a_test_that_fails_only_in_a_fork_is_swept_in_new_processes_without_a_warning(sweep):
    def fail_in_fork(_job, isolation):
        return FAILED if isolation is Isolation.FORK else SURVIVED

    result = sweep(Kind({"a": SURVIVED}), without_fault=fail_in_fork, isolations=[*Isolation])
    assert (result.problem, result.warnings) == (None, [])
