"""Sweeps whose clusters serve several trials. The processes are made up."""

from dataclasses import dataclass, field, replace
from unittest.mock import Mock

import pytest
from msgspec import structs

from splitbrain.engine.store.sweep_file import PASSED, Outcome, Point, Trial, Try
from splitbrain.search.sweep import job as jobs
from splitbrain.search.sweep import selection, sweeper, tries
from splitbrain.search.sweep.kind import Probe, Survey
from splitbrain.search.sweep.processes import Isolation
from splitbrain.search.sweep.reuse import Reuse, describe_cost

SURVIVED = Try(outcome=Outcome.SURVIVED)
WRONG = Try(outcome=Outcome.FAILED, symptom="assertion", text="paid twice", is_certain=True)
RECORDING, END = "-", "."


@dataclass
class Strike(Probe):
    point: str


class Kind:
    name, faults, slow_faults = "toy", ("cut",), ()
    recording_count, lets_tests_give_up, make_recorder = 1, True, Probe

    def __init__(self, readers):
        self.readers = readers

    def survey(self, recordings):
        points = [Point(kind="toy", name=name, text=name, source="test") for name in "abc"]
        trials = [Trial(fault="cut", point=name) for name in "abc"]
        readers = self.readers if recordings[-1].is_on_used_cluster else {}
        return Survey(points, trials, leftover_readers=readers)

    def perform(self, trial, bench):
        return bench.run_test(Strike(trial.point))

    def close(self):
        pass


@dataclass
class Process:
    """results: by all that a cluster has done, that of its last job."""

    results: dict
    done: str = ""
    is_up: bool = True
    folders: list = field(default_factory=list)

    def perform(self, job, folder, _is_stopped):
        assert self.is_up
        self.folders.append(folder)
        assert self.folders[0].exists(), "its run is stored there"
        self.done += END if job is None else getattr(job.probe, "point", RECORDING)
        result = self.results.get(self.done, SURVIVED)
        self.is_up = job is not None and job.keeps and result.outcome in PASSED
        result = structs.replace(result, run=str(self.folders[0]), output=str(folder))
        return jobs.Testimony(result, is_kept=self.is_up)


@pytest.fixture
def sweep(tmp_path, monkeypatch):
    """Returns the sweep, and what each of its clusters has done."""

    def perform(results=None, readers=None, isolation=Isolation.FORK, show=None, **changes):
        def start(_job):
            assert isolation is not Isolation.TURNS or not any(it.is_up for it in processes)
            processes.append(Process(results or {}))
            return processes[-1]

        processes = []
        kind = Kind(dict.fromkeys("abc", "") if readers is None else readers)
        monkeypatch.setattr(sweeper, "Processes", lambda *_: Mock(isolation=isolation, start=start))
        request = sweeper.SweepRequest(
            test="t.py::test_it",
            folder=tmp_path,
            selection=selection.Selection.parse(["all"], [lambda: kind]),
            isolations=[isolation],
            make_session=Mock(),
            make_command=lambda _has_other_id, trial: trial,
            plain_s=9.0,
            job_count=1,
        )
        listener = Mock(is_interrupted=bool, show=show or Mock())
        result = sweeper.Sweeper(replace(request, **changes), listener).sweep()
        assert not any(it.is_up for it in processes)
        return result, [it.done for it in processes]

    return perform


def test_trials_that_pass_share_the_cluster_of_a_recording_and_leave_no_files(sweep, tmp_path):
    result, clusters = sweep()
    assert (result.verdict, result.warnings, clusters) == ("valid", [], ["--abc."])
    assert not [*tmp_path.glob("*/*")]


def test_a_finding_shows_its_failure_on_a_new_cluster(sweep, tmp_path):
    result, clusters = sweep({"--ab": WRONG, "b": WRONG})
    assert clusters == ["--ab", "b", "b", "c."]
    (finding,) = result.findings
    assert (finding.rate, finding.failure.is_on_used_cluster) == ("3 of 3 times", False)
    assert (tmp_path / finding.failure.run).exists()


def test_a_failure_of_only_a_used_cluster_neither_accuses_nor_passes(sweep, tmp_path):
    result, clusters = sweep({"--ab": WRONG})
    assert (result.verdict, result.findings, clusters.count("b")) == ("unknown", [], 5)
    (omission,) = result.omissions
    assert "only on a cluster that earlier trials had used: paid twice" in omission.text
    assert (tmp_path / omission.output).exists()
    assert (tmp_path / result.trials[1].tries[0].run).exists()


@pytest.mark.parametrize("outcome", [Outcome.NOT_REACHED, Outcome.UNKNOWN])
def test_a_new_cluster_decides_what_a_used_one_has_not_checked(sweep, tmp_path, outcome):
    result, clusters = sweep({"--ab": Try(outcome=outcome, is_final=True)})
    assert (result.verdict, clusters) == ("valid", ["--ab", "b", "c."])
    assert not [*tmp_path.glob("*/*")]


@pytest.mark.parametrize("outcome", [Outcome.FAILED, Outcome.UNKNOWN])
def test_what_shows_only_at_the_end_of_a_kept_cluster_is_no_pass(sweep, tmp_path, outcome):
    result, _ = sweep({"--abc.": Try(outcome=outcome, text="lost-write")})
    (omission,) = result.omissions
    assert result.verdict == "unknown"
    assert "lost-write" in omission.text
    assert (tmp_path / omission.text.rpartition(" ")[2]).exists()


def test_trials_that_may_read_leftovers_get_new_clusters_and_the_user_is_told(sweep):
    result, clusters = sweep(readers={"a": "t.py:9 is old", "c": ""})
    assert (result.verdict, clusters) == ("valid", ["--c.", "a", "b"])
    (warning,) = result.warnings
    assert warning.startswith("2 trials of 9 s each need a new cluster, since t.py:9 is old")


@pytest.mark.parametrize(
    ("reuse", "expected"), [(Reuse.KEPT, ["--ac.", "b"]), (Reuse.NEW, [*"--abc"])]
)
def test_the_user_can_decide(sweep, reuse, expected):
    result, clusters = sweep(readers={"a": "t.py:9 is old", "c": ""}, reuse=reuse)
    assert (result.warnings, clusters) == ([], expected)


def test_a_test_that_cannot_pass_twice_gets_a_new_cluster_for_each_trial(sweep):
    result, clusters = sweep({"--": WRONG}, reuse=Reuse.KEPT)
    assert (result.verdict, clusters) == ("valid", ["--", *"abc"])
    assert result.warnings[0].endswith("since the test cannot pass twice on one cluster")


def test_hosts_that_exist_once_are_freed_for_a_new_cluster(sweep):
    _, clusters = sweep(readers={"a": "", "c": ""}, isolation=Isolation.TURNS)
    assert clusters == ["--a.", "b", "c."]


def test_the_time_left_allows_for_the_trials_that_need_a_new_cluster(sweep, monkeypatch):
    def take_time(process, job, *arguments):
        clock.now_s += 1 if process.done else 100
        return perform(process, job, *arguments)

    clock, perform = Mock(now_s=0.0, monotonic=lambda: clock.now_s), Process.perform
    monkeypatch.setattr(Process, "perform", take_time)
    for module in (sweeper, tries):
        monkeypatch.setattr(module, "time", clock)
    shown = []
    sweep(readers={"a": "", "c": ""}, show=lambda it, left_s=0: shown.append((it.counts, left_s)))
    assert next(left_s for counts, left_s in shown if counts.get(Outcome.SURVIVED) == 1) == 101


@pytest.mark.parametrize(
    ("on_new", "on_used", "is_told"), [(1, 0, False), (2, 1, True), (5, 5, False), (6, 5, True)]
)
def test_the_cost_is_told_if_several_trials_and_most_need_a_new_cluster(on_new, on_used, is_told):
    is_reusing = [False] * on_new + [True] * on_used
    trials = [Trial(fault="cut", point="a")] * len(is_reusing)
    text = f"{on_new} trials of 1 s each need a new cluster, since it is so"
    assert describe_cost(trials, is_reusing, {}, "it is so", 0.1) == [text] * is_told
