"""The default report of hunts and series. The summaries are literal, so no random draw matters."""

import os
from pathlib import Path

import pytest
from msgspec.structs import replace

from splitbrain.analysis.coverage import summary as coverage
from splitbrain.core.effects import Effect
from splitbrain.core.findings import NeededFault, Needs, Tally
from splitbrain.core.verdict import Status
from splitbrain.engine.report.subject import subject_of
from splitbrain.engine.report.terminal.brief import rows_of
from splitbrain.engine.report.terminal.many_runs import show_many_runs
from splitbrain.engine.report.terminal.short_summary import Example, show_short_summary
from splitbrain.engine.store.summary_file import (
    NO_FAULTS,
    NO_SHRINK,
    CampaignSummary,
    FailureGroup,
    HuntedFailure,
    HuntSummary,
    UnknownGroup,
    WarningGroup,
)

GOLDEN = Path(__file__).parent / "golden"
FILE = Path("store/kv-hunt/seeds-20261123T190812-42.json")
STALE = HuntedFailure(
    name="stale-read",
    checker="linearizable",
    anomaly="stale-read",
    seeds=(3, 8),
    stored={3: "store/kv-register/3"},
    explanation="process 4's read of key 2 on n3 returned null, although process 1's write of 89 "
    "to key 2 on n1 had completed 18 ms before the read began",
    happened=(
        "1.4 s  n3 (leader) was cut off from n1 and n2",
        "1.9 s  n1 became leader",
        "4.3 s  n1 acknowledged the write of 89 to key 2",
        "4.4 s  n3 answered the read of key 2 with null",
    ),
    needs=Needs(
        (NeededFault("partition", Effect.CUTS_MESSAGES, 1, "the leader"),), Tally(4, 4), Tally(0, 4)
    ),
)
LOST = HuntedFailure(
    name="lost-element", checker="set", anomaly="lost-element", seeds=(5,), explanation="7 is gone"
)
SLOW = HuntedFailure(name="no-recovery", checker="recovery", seeds=(6,), accepted="ticket 12")


def situations(covered):
    cells = [coverage.Covered("crash", "leader", str(at), int(at < covered)) for at in range(40)]
    return coverage.Tested(
        situations=cells,
        may_have_leader=False,
        untested={"dns, clock, disk, power, reset": "no time"},
    )


VALID = HuntSummary(
    system="kv",
    version="1.2",
    counts={Status.VALID: 20},
    failures=(),
    ended="time is up",
    exit_code=0,
    elapsed_s=600.0,
    runs=20,
    operations=81_200,
    faults={"kill": 70, "partition": 52},
    passed={"linearizable": 12, "recovery": 20, "bank": 4},
    tested=situations(31),
)
INVALID = replace(
    VALID,
    counts={Status.VALID: 16, Status.INVALID: 4},
    failures=(STALE, LOST, SLOW),
    exit_code=1,
    warnings=[WarningGroup(rule="restarted-daemon", text="n2 had to be restarted", seeds=[9])],
)
WEAK = replace(VALID, counts={Status.VALID: 1}, runs=1, faults={"kill": 2}, tested=situations(2))
UNKNOWN = replace(
    WEAK,
    counts={Status.UNKNOWN: 1},
    faults={},
    passed={},
    exit_code=2,
    doubts=[NO_FAULTS],
    hunt_rules=["no-faults"],
    unknown_reasons=[UnknownGroup(checker="stats", reason="no write ever succeeded", seeds=[1])],
)
SERIES = CampaignSummary(
    counts={Status.VALID: 8, Status.INVALID: 2},
    failures=[
        FailureGroup(
            checker=STALE.checker,
            anomaly=STALE.anomaly,
            seeds=STALE.seeds,
            reasons={3: STALE.explanation},
            stored=STALE.stored,
        )
    ],
    seeds=(1, 10),
    elapsed_s=20.0,
    command="splitbrain run --cluster sim",
)


@pytest.fixture
def shown(samples):
    def show(summary, width=80, example=None):
        console = samples.plain_console(width)
        show_short_summary(console, summary, FILE, example)
        return samples.written(console)

    return show


@pytest.mark.parametrize("width", [80, 120])
def test_the_reports_match_the_golden_file(shown, width):
    """SPLITBRAIN_WRITE_GOLDEN=1 writes the file anew."""
    reports = (shown(summary, width) for summary in (INVALID, VALID, WEAK, UNKNOWN, SERIES))
    text, file = "\n-----\n".join(reports), GOLDEN / f"hunts-{width}.txt"
    if os.environ.get("SPLITBRAIN_WRITE_GOLDEN"):
        file.write_text(text, encoding="utf-8")
    assert text == file.read_text(encoding="utf-8")


@pytest.mark.parametrize(
    ("summary", "is_weak"),
    [
        (VALID, False),
        (replace(VALID, faults={"kill": 9}), True),
        (replace(VALID, tested=situations(3)), True),
        (replace(VALID, runs=1), False),
        (replace(VALID, faults={}), False),
        (replace(VALID, faults={}, runs=3, counts={Status.VALID: 2, Status.UNKNOWN: 1}), True),
        (replace(WEAK, failures=[SLOW]), True),
        (replace(WEAK, failures=[STALE]), False),
    ],
)
def test_the_verdict_line_says_if_hardly_anything_was_tested(shown, summary, is_weak):
    assert ("hardly anything was tested" in shown(summary).splitlines()[1]) == is_weak


def test_a_finding_that_was_not_shrunk_has_the_command_for_that(shown):
    text = shown(replace(INVALID, failures=[replace(STALE, needs=None, why_not_shrunk=NO_SHRINK)]))
    assert text.endswith("next  splitbrain shrink stale-read\n")
    assert NO_SHRINK not in text


def test_the_stored_run_adds_the_picture(shown, samples):
    run = samples.found_invalid()
    text = shown(replace(INVALID, failures=[STALE]), example=Example(run, subject_of(run)))
    assert "├" in text
    assert rows_of(text.splitlines(), 80) <= 32


def test_much_hostile_text_fits_the_screen_and_hides_neither_story_nor_warning(shown):
    hostile = "[red]\x1b[2J\n" * 200
    others = [replace(LOST, name=f"lost-{number}\x1b") for number in range(40)]
    findings = [replace(STALE, explanation=hostile), *others]
    text = shown(replace(INVALID, failures=findings, version=hostile))
    assert rows_of(text.splitlines(), 80) <= 32
    assert "\x1b" not in text
    for part in ("[red]", "n1 became leader", "had to be restarted", "findings not shown"):
        assert part in text


def test_the_error_that_ended_a_hunt_is_shown_whole(shown):
    error = "the daemon said: " + "no " * 900 + "; add a port"
    assert error in shown(replace(UNKNOWN, ended=error))


def test_a_series_with_missing_seeds_is_not_valid():
    series = replace(SERIES, failures=(), counts={Status.VALID: 9})
    assert (series.status, replace(series, seeds=(1, 9)).status) == (Status.UNKNOWN, Status.VALID)


def test_the_full_report_explains_each_finding_once(samples):
    console = samples.plain_console(400)
    show_many_runs(console, INVALID, FILE)
    for part in (STALE.explanation, LOST.explanation, "ticket 12", "no time", "70 kill"):
        assert samples.written(console).count(part) == 1


@pytest.mark.parametrize(("runs", "caveat"), [(9, ""), (8, ", but 2 of 8 runs were unknown")])
def test_the_verdict_line_says_if_a_quarter_of_the_runs_were_unknown(shown, runs, caveat):
    summary = replace(VALID, runs=runs, counts={Status.VALID: runs - 2, Status.UNKNOWN: 2})
    assert shown(summary).splitlines()[1].endswith(f"no findings{caveat}")


def test_the_finding_and_its_story_come_before_any_doubt(shown):
    text = shown(replace(INVALID, doubts=["an outage is still open " * 20]))
    assert text.splitlines()[3].startswith("stale-read: in 2")
    assert text.index("n1 became leader") < text.index("an outage is still open")


def test_a_rule_is_named_only_with_what_happened(shown):
    rules = {"outage-at-end": 2, "undecided": 1}
    examples = {"outage-at-end": "no write succeeded for 20.7 s"}
    text = shown(replace(VALID, rules=rules, rule_examples=examples))
    assert "outage-at-end in 2 runs: no write succeeded for 20.7 s" in text
    assert "undecided" not in text


def test_further_crashes_are_listed_with_their_messages(shown):
    crash = replace(LOST, name="crash-in-log-5e1f", anomaly="crash-in-log", signatures=["no term"])
    assert "5e1f: in 1 of 20 runs: no term" in shown(replace(INVALID, failures=[STALE, crash]))


def test_overload_and_set_up_are_mentioned(shown):
    text = shown(replace(WEAK, overloaded=1, setup_s=82.0))
    assert "this machine was overloaded in 1 run" in text
    assert "1 min 22 s of that for set-up" in text
