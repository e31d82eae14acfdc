"""Findings of earlier hunts are found again in the store, and runs are grouped by their reasons."""

import json
from dataclasses import replace

import pytest
from failing_runs import BAD_CATCH_UP, PLAN, POWER, crash, hunted, missed, run

from splitbrain.core.errors import UsageError
from splitbrain.core.findings import Needs, Symptom, Tally, Trigger
from splitbrain.core.verdict import Failure, Status, unknown, valid
from splitbrain.engine.findings.by_name import run_of_finding
from splitbrain.engine.findings.earlier import (
    EarlierFinding,
    locate_finding_file,
    read_earlier_findings,
    write_earlier_finding,
)
from splitbrain.engine.findings.failures import (
    NOT_RUN,
    UnknownReason,
    explain_failures,
    find_unknown_reason,
    group_seeds_by_reason,
    list_failures,
)
from splitbrain.engine.findings.quoted import quoted_anomaly
from splitbrain.engine.store.summary_file import SummaryFile

STALE = Failure("linearizable", "stale-read")


def remembered(store, plan=PLAN, tag=""):
    earlier = EarlierFinding(
        file=locate_finding_file(store, STALE, plan, tag),
        symptom=Symptom(*STALE, "a signature"),
        plan=plan,
        triggers=(Trigger.OUTAGE,),
        needs=Needs((), Tally(1, 2)),
        consequences=(Symptom("recovery", "no-recovery"),),
    )
    write_earlier_finding(earlier)
    return earlier


def test_a_finding_is_read_as_it_was_stored_and_only_for_its_system(tmp_path):
    own = [remembered(tmp_path, tag=tag) for tag in ("a", "b/../" + "c" * 300)]
    for other in ("a.py", "z.py"):
        remembered(tmp_path, replace(PLAN, system=other))
    assert read_earlier_findings(tmp_path, PLAN.system) == own


@pytest.mark.parametrize(
    ("change", "error"),
    [
        (lambda value: [value], "is not a known failure"),
        (lambda value: {name: value[name] for name in ("checker", "plan")}, "is not a known"),
        (lambda value: value | {"triggers": ["moon"]}, "is damaged"),
    ],
)
def test_a_damaged_file_of_a_finding_is_named(tmp_path, change, error):
    file = remembered(tmp_path).file
    file.write_text(json.dumps(change(json.loads(file.read_text()))))
    with pytest.raises(UsageError, match=f"{file.name} {error}"):
        read_earlier_findings(tmp_path, PLAN.system)


def test_a_file_of_an_earlier_release_needs_no_details(tmp_path):
    file = remembered(tmp_path).file
    value = json.loads(file.read_text())
    file.write_text(json.dumps({name: value[name] for name in ("checker", "anomaly", "plan")}))
    assert read_earlier_findings(tmp_path, PLAN.system)[0].symptom == Symptom(*STALE)


def test_a_name_leads_to_the_run_of_the_latest_hunt_that_still_has_one(tmp_path):
    (tmp_path / "hunts").mkdir()
    for number, runs in (
        (1, [BAD_CATCH_UP]),
        (2, [replace(BAD_CATCH_UP, verdicts={"a": valid()}, status=Status.VALID), BAD_CATCH_UP]),
    ):
        hunt = hunted(runs, tmp_path / "moved" / str(number))
        SummaryFile(tmp_path / str(number), hunt.plan_for_summary).write(hunt.summary())
        (written,) = (tmp_path / str(number)).glob("*/seeds-*.json")
        written.rename(tmp_path / f"hunts/seeds-{number}.json")
    (tmp_path / "hunts/seeds-3.json").write_text("damaged")
    name = hunt.failures[0].name
    for other in ("another-finding", "unheard-of"):
        assert run_of_finding(tmp_path, other) is None
    with pytest.raises(UsageError, match="no run of the finding"):
        run_of_finding(tmp_path, name)
    for seed in ("0", "1"):
        (tmp_path / "runs" / seed).mkdir(parents=True)
        assert run_of_finding(tmp_path, name) == tmp_path / "runs" / seed


def test_reports_quote_the_anomaly_with_the_same_text_or_else_the_earliest():
    first, second, third = (missed("stale-read", 10, at) for at in (20, 30, 40))
    result = run(POWER, third, first, second, missed("lost-write", 5, 6), crash("a", 1))
    assert quoted_anomaly(result, STALE, second.explanation) is second
    assert quoted_anomaly(result, STALE, "of another run") is first
    assert quoted_anomaly(result, Failure("set", "stale-read"), "") is None


def test_each_kind_of_failure_is_explained_by_its_first_anomaly_and_its_suspects():
    first = missed("stale-read", 10, 22)
    (text,) = explain_failures(run(POWER, first, missed("stale-read", 10, 30))).values()
    assert text.startswith(f"{first.explanation}; suspected")
    assert explain_failures(run([], first)) == {STALE: first.explanation}
    assert explain_failures(run(POWER)) == {}


@pytest.mark.parametrize(
    ("refused", "mistake", "failure"),
    [
        (False, None, Failure("", "the harness failed: no room")),
        (False, "a typo", Failure("", "the harness failed: no room")),
        (True, None, Failure("", f"{NOT_RUN}: no room")),
        (True, "a typo", STALE),
    ],
)
def test_a_run_is_itself_the_failure_unless_code_of_the_user_ended_it(refused, mistake, failure):
    ended = replace(BAD_CATCH_UP, failure="no room\nat all", refused=refused, mistake=mistake)
    assert list_failures(ended) == (failure,)


def test_an_unknown_run_is_explained_by_its_outage_or_else_by_the_first_checker_that_judges():
    verdicts = {
        "faults": replace(valid(), reasons=("one was missed",)),
        "figures": replace(unknown("no figures"), judges=False),
        "set": unknown("no final read", "more"),
        "recovery": unknown("too few", recovery_s=0.0),
    }
    result = replace(BAD_CATCH_UP, status=Status.UNKNOWN, verdicts=verdicts)
    assert find_unknown_reason(result) == UnknownReason("set", "no final read")
    down = verdicts | {"recovery": unknown("too few", recovery_s=None)}
    assert find_unknown_reason(replace(result, verdicts=down)).checker == "recovery"
    assert find_unknown_reason(replace(result, failure="no room")) is None
    for status in (Status.VALID, Status.INVALID):
        assert find_unknown_reason(replace(result, status=status)) is None


def test_reasons_that_differ_in_numbers_are_one_group_and_the_largest_comes_first():
    groups = group_seeds_by_reason(
        {
            UnknownReason("stats", "only 3 in 1.5 s"): [2, 7],
            UnknownReason("set", "only 3 in 1.5 s"): [1, 9],
            UnknownReason("stats", "only 40 in 2 s"): [5],
            UnknownReason("set", "a read failed"): [3, 4],
        }
    )
    assert [(group.checker, group.reason, group.seeds) for group in groups] == [
        ("stats", "only 3 in 1.5 s", [2, 5, 7]),
        ("set", "only 3 in 1.5 s", [1, 9]),
        ("set", "a read failed", [3, 4]),
    ]


def test_a_finding_that_an_earlier_release_stored_keeps_its_name(tmp_path):
    file = remembered(tmp_path).file
    stored = json.loads(file.read_text())
    del stored["has_former_name"]
    file.write_text(json.dumps(stored))
    (earlier,) = read_earlier_findings(tmp_path, PLAN.system)
    (finding,) = hunted([run(POWER, crash("panic", 21))]).findings
    assert not finding.name.endswith("-power-cut")
    finding.has_former_name = earlier.has_former_name
    assert finding.name.endswith("-power-cut")
