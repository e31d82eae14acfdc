"""The table of rules is complete, and every output names the rules that applied."""

import json
import random
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from same_verdicts import is_untouched, require_same_verdicts
from timed_runs import fault, op, timed_run

from splitbrain.analysis.controller_pause import overload_note
from splitbrain.cli.main import run_command
from splitbrain.core.anomalies import ANOMALIES
from splitbrain.core.evidence import DISTURBED_FACT, LEFTOVER_FACT, Evidence, Need
from splitbrain.core.guarantee import UNPROMISED_CHECKERS_FACT
from splitbrain.core.rules import Action, Rule, Stage
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Anomaly, figures, invalid, unknown, valid
from splitbrain.engine.report.applied_rules import rule_lines
from splitbrain.engine.report.exports.as_json import result_as_json
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.report.page.document import page
from splitbrain.engine.store.result_file import result_from_value, result_to_value
from splitbrain.engine.verdicts.case import Case
from splitbrain.engine.verdicts.judge import judge_all, judge_run
from splitbrain.engine.verdicts.rule_steps import RUN_STEPS, VERDICT_STEPS
from splitbrain.formats.checking.check import CheckOptions, check_path, show_path
from splitbrain.runs.execute import execute
from splitbrain.search.hunt.branches import Branches
from splitbrain.search.hunt.hunt import Hunt
from splitbrain.search.hunt.trial import summarize_trial


def fixed(verdict, name="mine"):
    return SimpleNamespace(name=name, needs={Need.OBSERVATIONS}, check=lambda _: verdict)


def found(*names, **fields):
    return invalid(Anomaly(name=name, explanation="so", **fields) for name in names)


def judged(verdict, evidence=None, **fields):
    evidence = replace(evidence or timed_run([op(1)]), observations=())
    return judge_run(
        Case(label="", path=Path("run"), evidence=evidence, **fields), [fixed(verdict)]
    )


def test_the_rows_are_in_the_order_in_which_they_apply():
    assert [*Rule] == [rule for stage in Stage for rule in Rule.of(stage)]
    assert [*VERDICT_STEPS, *RUN_STEPS] == [*Rule.of(Stage.VERDICT), *Rule.of(Stage.RUN)]


def test_anomalies_are_excused_only_by_rules_that_withdraw():
    rules = {kind.excused_by for kind in ANOMALIES.values()} - {None}
    assert {rule.value.action for rule in rules} == {Action.WITHDRAW}


@pytest.mark.thorough
def test_no_anomaly_vanishes_and_no_result_is_unknown_without_a_rule():
    rng = random.Random(1)
    late, lost = {"no-recovery", "unanswered-ask", "missing-replica"}, {"lost-write"}
    every = late | lost | {"stale-read", "own"}
    notes = [
        (overload_note(0, 10**12), late),
        (Rule.LOST_OBSERVATION.record("large").to_note(0), lost),
        (Rule.LOST_LOG.record("gone").to_note(0), set()),
        (Rule.FAILED_PLUGIN.record("raised").to_note(0), set()),
    ]
    facts = {
        DISTURBED_FACT: "traced",
        LEFTOVER_FACT: "/data",
        UNPROMISED_CHECKERS_FACT: {"mine": "no"},
    }
    for _ in range(300):
        names = set(rng.sample(sorted(every), rng.randrange(4)))
        verdict = found(*names) if names else rng.choice([valid(), figures(), unknown("hard")])
        noted = [pair for pair in notes if rng.random() < 0.3]
        known = {name: value for name, value in facts.items() if rng.random() < 0.1}
        evidence = timed_run([op(1)], notes=[note for note, _ in noted], facts=known)
        result = judged(verdict, evidence, interrupted=rng.random() < 0.1)
        excused = names if known else {name for _, some in noted for name in some & names}
        assert {one.name for one in result.verdicts["mine"].anomalies} == names - excused
        assert {record.excused for record in result.rules} - {None} == excused
        expected = "invalid" if names - excused else "unknown" if result.rules else "valid"
        assert result.status == expected


def test_the_excuse_of_a_checker_is_in_every_output():
    result = judged(Rule.EVIDENT_READING.apply(valid(), "<b>n1", "n2", excused="crash-in-log"))
    assert result.valid
    line = "rule evident-reading (2 times), first: "
    assert [*rule_lines(result)] == [f"{line}<b>n1"]
    assert f"{line}&lt;b&gt;n1" in page(result)
    record = {"rule": "evident-reading", "text": "n2", "excused": None, "checker": "mine"}
    assert result_as_json(result)["rules"][1] == record | {"node": None, "daemon": None}
    assert result_from_value(result_to_value(result)).rules == result.rules


def test_gaps_that_an_earlier_release_stored_are_rules():
    down = {"kind": "down-daemon", "text": "down", "node": "n1", "daemon": "db"}
    lost = {"kind": "lost-observation", "text": "large", "node": None, "daemon": None}
    rules = [
        {"rule": "since-removed", "text": "so"},
        {"rule": "lost-observation", "text": "large", "excused": "lost-write"},
    ]
    verdict = {"status": "unknown", "reasons": ["down"], "gaps": [lost, down], "rules": rules}
    stored = result_from_value({"status": "unknown", "verdicts": {"mine": verdict}})
    result = judge_run(Case(label="", path=Path("run"), verdicts=stored.verdicts))
    assert result.status == "unknown"
    assert [it.rule for it in result.rules] == ["since-removed", "lost-observation", "down-daemon"]
    assert result.rules[-1].daemon == "db"
    assert "gaps" not in result_to_value(result)["verdicts"]["mine"]


def test_a_rule_whose_text_is_shown_anyway_is_only_named():
    result = judged(Rule.ENDED_DAEMON.apply(unknown("hard"), "n1 ended"), failure="full")
    [line] = rule_lines(result)
    assert line.startswith("rules that applied: ended-daemon, undecided, ended-early (")
    assert result.warnings == ("n1 ended",)


def test_whoever_judges_a_daemon_that_stays_down_gets_the_signature_of_its_crash():
    where = ({"node": "n1", "daemon": "db", "stays_down": True},)
    logs = fixed(found("crash-in-log", evidence=where, signature="BOOT FAILED"), "logs")
    recovery = fixed(found("daemon-down", evidence=where, signature="last line"), "recovery")
    verdicts = judge_all([logs, recovery], Evidence(observations=()))
    assert verdicts["recovery"].anomalies[0].signature == "BOOT FAILED"


def test_a_history_file_names_its_rule(tmp_path):
    events = [
        ("invoke", "write", 1),
        ("fail", "write", 1),
        ("invoke", "read", None),
        ("ok", "read", None),
    ]
    lines = [json.dumps({"process": 0, "type": t, "f": f, "value": v}) for t, f, v in events]
    (tmp_path / "h.jsonl").write_text("\n".join(lines))
    result = check_path(tmp_path / "h.jsonl", CheckOptions())
    assert (result.status, [one.rule for one in result.rules]) == ("unknown", ["nothing-changed"])


@pytest.mark.parametrize(
    ("system", "anomaly", "fault_s", "is_hinted"),
    [
        ("mine.py", "out-of-bounds", 1, True),
        ("mine.py", "out-of-bounds", 6, False),
        ("mine.py", "lost-element", 1, False),
        ("etcd", "out-of-bounds", 1, False),
    ],
)
def test_retries_of_a_users_client_are_named_if_they_fit(system, anomaly, fault_s, is_hinted):
    evidence = timed_run([op(5)], [fault("reset", fault_s, fault_s + 1)])
    verdict = found(anomaly, operations=tuple(evidence.history))
    result = judged(verdict, evidence, plan=Plan(system=system, workload="counter"))
    assert result.status == "invalid"
    assert any("retries" in line for line in result.warnings) == is_hinted


@pytest.mark.thorough
def test_the_comparison_of_stored_runs_notices_a_difference(tmp_path):
    plan = Plan(system="raft", workload="register", cluster="sim", node_count=3, time_limit_s=2)
    result = execute(plan, store=tmp_path, monitor=NullMonitor())
    shown = show_path(result.path)
    assert (shown.status, shown.rules) == ("valid", result.rules)
    assert is_untouched(result.path)
    require_same_verdicts(result.path)
    file = result.path / "result.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"status": "unknown"}))
    assert show_path(result.path).status == "unknown"
    with pytest.raises(AssertionError, match="check and run differ"):
        require_same_verdicts(result.path)
    file.unlink()


@pytest.mark.thorough
def test_the_summary_of_many_runs_names_their_rules(tmp_path, capsys):
    command = "run --test-count 2 --system raft --cluster sim --workers 1 --seed 1 --time-limit 2"
    run_command([*command.split(), "--rate", "1", "--verbose", "--store", str(tmp_path)])
    assert "too-little-load in 2 runs" in " ".join(capsys.readouterr().out.split())


def test_a_hunt_names_its_own_rules_and_those_of_its_runs(tmp_path):
    plan = Plan(system="raft", workload="register", cluster="sim", nemeses=())
    hunt = Hunt(chooser=Branches(lambda _: plan), first_seed=1, store=tmp_path)
    hunt.record_run(summarize_trial(plan, judged(unknown("hard"))))
    summary = hunt.summary()
    assert (summary.hunt_rules, summary.rules) == (["few-verdicts"], {"undecided": 1})
    assert summary.exit_code == 2
