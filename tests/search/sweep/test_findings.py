"""From tries to outcomes, windows and accepted findings."""

import re
from dataclasses import replace

import msgspec
import pytest
from click.testing import CliRunner

from splitbrain.cli.accept import accept
from splitbrain.core.errors import UsageError
from splitbrain.core.verdict import Status
from splitbrain.engine.findings.accepted import read_accepted
from splitbrain.engine.report.sweep_text import describe_sweep
from splitbrain.engine.store.sweep_file import Outcome, Point, Sweep, Trial, Try
from splitbrain.search.sweep import job as sweep_job
from splitbrain.search.sweep.earlier_sweeps import EarlierSweeps
from splitbrain.search.sweep.files import Files
from splitbrain.search.sweep.kind import Probe, Survey
from splitbrain.search.sweep.messages import Messages
from splitbrain.search.sweep.omissions import list_omissions
from splitbrain.search.sweep.recordings import record_baseline
from splitbrain.search.sweep.repeats import add_up, count_further_tries
from splitbrain.search.sweep.selection import Selection
from splitbrain.search.sweep.windows import list_findings

TEST = "test_pay.py::test_pay[card]"
TRIES = {
    "s": Try(outcome=Outcome.SURVIVED),
    "g": Try(outcome=Outcome.GAVE_UP),
    "n": Try(outcome=Outcome.NOT_REACHED),
    "u": Try(outcome=Outcome.UNKNOWN),
    "F": Try(outcome=Outcome.FAILED, symptom="timeout", text="no job after 30 s", line="t.py:9"),
    "E": Try(outcome=Outcome.FAILED, symptom="KeyError", text="KeyError: 7", line="t.py:9"),
    "O": Try(outcome=Outcome.FAILED, symptom="timeout", was_overloaded=True),
    "a": Try(outcome=Outcome.FAILED, symptom="no-recovery", cause="reply-lost@w/c"),
    "b": Try(outcome=Outcome.FAILED, symptom="no-recovery", cause="reply-lost@w/b"),
    "A": Try(outcome=Outcome.FAILED, symptom="assertion", statement="assert paid == 1"),
    "B": Try(outcome=Outcome.FAILED, symptom="assertion", statement="assert others"),
    "C": Try(outcome=Outcome.FAILED, symptom="lost-write", is_certain=True),
}


@pytest.mark.parametrize(
    ("letters", "further", "outcome"),
    [
        ("s", 0, Outcome.SURVIVED),
        ("ng", 0, Outcome.GAVE_UP),
        ("n", 1, Outcome.NOT_REACHED),
        ("nnn", 0, Outcome.NOT_REACHED),
        ("nun", 0, Outcome.UNKNOWN),
        ("F", 2, Outcome.FAILED),
        ("FFn", 1, Outcome.FAILED),
        ("Fs", 1, Outcome.FLAKY),
        ("Fnnn", 0, Outcome.FAILED),
        ("nnnn", 0, Outcome.NOT_REACHED),
        ("OOO", 0, Outcome.FAILED),
        ("FsFF", 0, Outcome.FAILED),
        ("sg", 0, Outcome.GAVE_UP),
        ("FFF", 0, Outcome.FAILED),
        ("FsF", 0, Outcome.FAILED),
        ("Css", 0, Outcome.FAILED),
        ("Fss", 3, Outcome.FLAKY),
        ("OsO", 3, Outcome.FLAKY),
        ("Fsssss", 0, Outcome.FLAKY),
        ("FssssF", 0, Outcome.FAILED),
    ],
)
def test_tries_add_up(letters, further, outcome):
    tries = [TRIES[letter] for letter in letters]
    assert (count_further_tries(tries), add_up(tries)) == (further, outcome)


def test_a_trial_without_a_try_has_not_survived():
    assert add_up([]) is Outcome.NOT_TRIED


def make_sweep(*rows, accepted=()):
    """Each row has the name of a point, which begins with its sender, and letters of tries."""
    points, trials = [], []
    for name, letters, *fault in map(str.split, rows):
        count = 9 if "poll" in name else 1
        source = name.partition("/")[0]
        points.append(
            Point(kind="k", name=name, text=name, source=source, target="db", count=count)
        )
        tries = [TRIES[letter] for letter in letters]
        fault = "".join(fault) or "reply-lost"
        trials.append(Trial(fault=fault, point=name, outcome=add_up(tries), tries=tries))
    findings = list_findings(TEST, points, trials, accepted, lambda name: f"pytest {name}")
    omissions = list_omissions(TEST, trials, {}, accepted)
    return Sweep(test=TEST, points=points, trials=trials, findings=findings, omissions=omissions)


def list_windows(*rows):
    findings = make_sweep(*rows).findings
    return [[name.rpartition("/")[2] for name in finding.trials] for finding in findings]


def test_neighbours_are_one_finding_until_a_point_passes():
    assert list_windows("w/a F", "w/b F", "w/c s", "w/d F") == [["a", "b"], ["d"]]


@pytest.mark.parametrize("between", ["test/x s", "w/poll s", "w/x nnn", "w/x s request-lost"])
def test_a_point_that_says_nothing_separates_nothing(between):
    assert list_windows("w/a F", between, "w/b F") == [["a", "b"]]


def test_other_symptoms_and_parties_are_other_findings():
    assert list_windows("w/a F", "w/b E", "test/c F", "w/d Fss") == [["a"], ["b"], ["c"]]


def test_failures_with_one_cause_are_one_finding_whose_example_has_proved_it():
    rows = ("w/a a", "w/b b", "w/x s", "w/c a", "test/d a")
    assert list_windows(*rows) == [["a", "c", "d"], ["b"]]
    assert make_sweep(*rows).findings[0].example == "reply-lost@w/c"


@pytest.mark.parametrize(
    ("rows", "example"),
    [
        (("w/a FFF", "w/b FFF", "w/c FFF"), "w/a"),
        (("w/a FssssF", "w/b FsF", "w/c FssF"), "w/b"),
        (("w/a FsFF", "w/b F"), "w/b"),
    ],
)
def test_the_example_is_the_first_of_the_trials_that_fail_most_often(rows, example):
    assert make_sweep(*rows).findings[0].example == f"reply-lost@{example}"


def test_a_finding_keeps_its_name_while_its_window_begins_at_the_same_trial():
    def name(*rows):
        return make_sweep(*rows).findings[0].name

    assert re.fullmatch("key-error-[0-9a-f]{4}", name("w/a E"))
    assert name("w/a F") == name("w/a FsF", "w/b FFF") != name("w/b F")


def test_the_report_has_the_window_and_its_most_reliable_trial(tmp_path):
    sweep = make_sweep("w/a FsF", "w/b FFF request-lost", "w/c g", "w/d nnn", "w/e\x1b Fss")
    lines = describe_sweep(sweep, tmp_path / "sweeps" / "it")
    counts = "1 gives up cleanly, 2 fail in 1 window, 1 flaky, 1 not reached"
    assert lines[:6] == [
        f"invalid: 5 points, 5 trials: {counts}",
        "",
        "no job after 30 s (t.py:9), 3 of 3 times",
        "  from   w -> db  w/a: reply lost",
        "  until  w -> db  w/b: request lost",
        "  repeat pytest request-lost@w/b",
    ]
    assert any(line.startswith("not reached: reply-lost@w/d: the point") for line in lines)
    assert "\x1b" not in "".join(lines)


def accept_first_finding(sweep, tmp_path):
    (tmp_path / "sweeps" / "it").mkdir(parents=True)
    (tmp_path / "sweeps" / "it" / "sweep.json").write_bytes(msgspec.json.encode(sweep))
    file = tmp_path / "accepted.toml"
    words = [sweep.findings[0].name, "--reason", "known", "--store", tmp_path, "--accepted", file]
    assert CliRunner().invoke(accept, [*map(str, words)]).exit_code == 0
    return read_accepted(file)


@pytest.mark.parametrize(
    ("letters", "verdict"), [("AAA", "valid"), ("B", "invalid"), ("AAB", "invalid")]
)
def test_accepting_covers_only_that_assertion(tmp_path, letters, verdict):
    accepted = accept_first_finding(make_sweep("w/a A"), tmp_path)
    assert make_sweep(f"w/a {letters}", accepted=accepted).verdict == verdict


def test_accepting_covers_only_that_symptom_at_those_points(tmp_path):
    accepted = accept_first_finding(make_sweep("w/a F", "w/b F"), tmp_path)
    assert make_sweep("w/a F", "w/b F", accepted=accepted).status is Status.VALID
    assert make_sweep("w/a F", "w/c F", accepted=accepted).status is Status.INVALID
    assert make_sweep("w/a E", accepted=accepted).status is Status.INVALID
    mixed = make_sweep("w/a F", "w/c F", accepted=accepted).findings
    assert [finding.accepted for finding in mixed] == [None, "known"]
    of_other_test = [msgspec.structs.replace(accepted[0], system="test_pay.py::test_payc")]
    assert make_sweep("w/a F", accepted=of_other_test).status is Status.INVALID


@pytest.mark.parametrize(
    ("selector", "names"),
    [
        ("all", ["reply-lost@w/db/GET", "request-lost@w/db/GET", "reply-lost@x/db/SET"]),
        ("request-lost", ["request-lost@w/db/GET"]),
        ("*@w/db/GET", ["reply-lost@w/db/GET", "request-lost@w/db/GET"]),
        ("messages@x/*,request-lost", ["request-lost@w/db/GET", "reply-lost@x/db/SET"]),
        ("reply-lost@w/db/DEL", ["reply-lost@w/db/DEL"]),
    ],
)
def test_selectors(selector, names):
    trials = [
        Trial(fault="reply-lost", point="w/db/GET#reply"),
        Trial(fault="request-lost", point="w/db/GET"),
        Trial(fault="reply-lost", point="x/db/SET#reply"),
    ]
    survey = Selection.parse([selector]).narrow(Messages(), Survey([], trials))
    assert [trial.name for trial in survey.trials] == names


@pytest.mark.parametrize(
    ("selector", "error"), [("reply-lots", "reply-lost"), ("reply-lost@GET", "CLIENT/SERVER")]
)
def test_a_wrong_selector_is_refused(selector, error):
    with pytest.raises(UsageError, match=error):
        Selection.parse([selector])


TEMPLATE = sweep_job.Job(Probe(), patience_s=1, keeps=True)


def test_a_cluster_that_cannot_record_is_refused_at_once():
    def run_jobs(jobs):
        refused = sweep_job.Testimony(Try(outcome=Outcome.UNKNOWN, text="Failed: no /dev/net/tun"))
        return [refused if job.keeps else sweep_job.Testimony(TRIES["s"]) for job in jobs]

    with pytest.raises(UsageError, match=r"^no /dev/net/tun"):
        record_baseline([Messages()], TEMPLATE, run_jobs, lambda _job: None)


def record_with(**fields):
    """Record a test whose runs all pass, and whose first has these fields in its testimony."""

    def run_jobs(jobs):
        first, *others = (sweep_job.Testimony(TRIES["s"], number) for number in range(len(jobs)))
        return [replace(first, **fields), *others]

    return record_baseline([Messages(), Files()], TEMPLATE, run_jobs, lambda _job: None)


def test_each_kind_gets_its_own_recordings_and_trials_get_a_fault():
    baseline = record_with(cluster_count=1, has_attempt=True)
    assert [[it.value for it in of_kind] for of_kind in baseline.recordings] == [[1, 2, 3], [0]]
    job = baseline.job
    assert (job.has_fault, job.has_attempt, job.runs_again) == (True, True, True)
    assert baseline.not_swept == []


def test_further_clusters_of_a_test_are_named_as_not_swept():
    assert record_with(cluster_count=2).not_swept == ["the test's clusters after its first"]


def test_one_recording_that_has_not_passed_is_no_baseline():
    assert record_with(result=TRIES["u"]) == TRIES["u"]
    with pytest.raises(UsageError, match="no tracer"):
        record_with(refusal="no tracer")


@pytest.mark.parametrize("text", ["an earlier text", "your new text"])
def test_a_trial_whose_point_has_changed_goes_before_one_that_has_passed(text):
    earlier = make_sweep("w/a s", "w/b s")
    stored = msgspec.json.decode(msgspec.json.encode(earlier), type=Sweep)
    first, second = earlier.points
    points = [first, msgspec.structs.replace(second, text=text)]
    assert EarlierSweeps([stored]).order(earlier.trials, points) == [1, 0]


@pytest.mark.parametrize(("before", "now"), ["AA", "AB", "BA", "sA"])
def test_a_finding_is_known_only_if_the_same_assertion_has_failed(before, now):
    (finding,) = make_sweep(f"w/a {now}").findings
    assert EarlierSweeps([make_sweep(f"w/a {before}")]).mark(finding).is_known is (before == now)
    assert EarlierSweeps([]).mark(finding).is_known is None
