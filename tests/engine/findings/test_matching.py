"""The rule for "the same", in hunts and in experiments. Nothing may vanish by it."""

import pickle
import re
from dataclasses import replace
from pathlib import Path

import pytest
from failing_runs import (
    ALL,
    BAD_CATCH_UP,
    LOCAL_READS,
    PLAN,
    POWER,
    crash,
    hunted,
    missed,
    outage,
    run,
)

from splitbrain.core.effects import Effect
from splitbrain.core.findings import FORMER_SIGNATURE, NeededFault, Needs, Symptom, Tally, Trigger
from splitbrain.engine.findings.earlier import read_earlier_findings
from splitbrain.engine.findings.grouping import Findings, Occurrence
from splitbrain.engine.findings.incidents import Incident, split_into_incidents
from splitbrain.engine.findings.matching import find_recurring_symptom, has_frames, is_same_finding
from splitbrain.engine.findings.stored_failure import StoredFailure
from splitbrain.engine.report.safe_text import escape_markdown
from splitbrain.search.hunt.experiments import Experiments
from splitbrain.shrinking.attempt_outcome import attempt_of
from splitbrain.shrinking.possible_causes import triggers_in

SYMPTOMS = {
    "lost": Symptom("linearizable", "lost-write"),
    "stale": Symptom("linearizable", "stale-read"),
    "vote": Symptom("raft", "double-vote"),
    "lock": Symptom("mutex", "mutual-exclusion-violation"),
    "own-vote": Symptom("mine", "double-vote"),
    "own-a": Symptom("mine", "odd", "a"),
    "own-b": Symptom("mine", "odd", "b"),
    "stuck": Symptom("recovery", "no-recovery"),
    "leaderless": Symptom("recovery", "no-leader"),
    "f": Symptom("logs", "crash-in-log", "panic, in f"),
    "f-down": Symptom("recovery", "daemon-down", "panic, in f"),
    "g": Symptom("logs", "crash-in-log", "panic, in g"),
    "bare": Symptom("logs", "crash-in-log", "killed by SIGSEGV"),
    "bare-down": Symptom("recovery", "daemon-down", "killed by SIGSEGV"),
}
LOST = SYMPTOMS["lost"]


def incident(text):
    """Return an incident for a text such as "lost stale / power-cut outage"."""
    names, triggers = (part.split() for part in text.split("/"))
    return Incident(
        symptoms=tuple(SYMPTOMS[name] for name in names),
        triggers=tuple(map(Trigger, triggers)),
        explanation=text,
    )


def grouped(*texts):
    findings = Findings()
    for seed, text in enumerate(texts):
        findings.add(Occurrence(incident(text), replace(PLAN, seed=seed), Path(str(seed))))
    return findings


def shrunk(text):
    needs = Needs((), Tally(4, 4))
    return StoredFailure(plan=PLAN, path=Path("small"), needs=needs, incident=incident(text))


SINGLE_SYMPTOMS = [
    ("f / wipe", "f-down / clock", True),
    ("f / wipe", "g / wipe", False),
    ("own-a / wipe", "own-a / clock", True),
    ("own-a / wipe", "own-b / wipe", False),
    ("f / wipe", "stuck / wipe", False),
    ("bare / wipe", "bare-down / wipe", True),
    ("bare / wipe", "bare / clock", False),
    ("bare / any", "bare-down / clock", True),
    ("vote / wipe", "own-vote / clock", True),
    ("lost / any", "lost / wipe", True),
    ("lost / any", "stale / wipe", False),
    ("lost / any", "stale / any", False),
    ("lost / wipe", "stale / wipe", True),
    ("lost / wipe", "vote / clock", False),
    ("lost / power-cut", "lost / full-crash", False),
    ("lost / outage", "stale / lagging-node", False),
    ("lost / outage", "lost / isolated-read", False),
    ("lost / lagging-node", "lost / interrupted-request", False),
    ("lost / wipe", "stuck / wipe", False),
    ("stuck / wipe", "leaderless / wipe", True),
    ("stuck / wipe", "stuck / clock", False),
    ("lost / clock outage", "lost / outage", True),
    ("lost / clock slowness", "lost / outage slowness", False),
]


@pytest.mark.parametrize(("left", "right", "expected"), SINGLE_SYMPTOMS)
def test_hunts_and_experiments_agree_on_what_is_the_same(left, right, expected):
    for one, other in ((left, right), (right, left)):
        assert len(grouped(one, other)) == (1 if expected else 2)
        sought, seen = incident(one), incident(other)
        assert (
            find_recurring_symptom(sought.symptoms[0], sought.triggers, seen) is not None
        ) == expected


@pytest.mark.parametrize(
    ("left", "right", "expected"),
    [
        ("lost f / wipe", "lost g / wipe", False),
        ("lost f / wipe", "lost / wipe", True),
        ("lost vote / wipe", "stuck vote / clock", True),
        ("lost stale / wipe", "stale / any", True),
        ("lost stale / wipe", "stuck stale / any", False),
    ],
)
def test_failures_with_several_symptoms(left, right, expected):
    assert is_same_finding(incident(left), incident(right)) == expected
    assert is_same_finding(incident(right), incident(left)) == expected


def test_a_crash_that_another_process_reports_is_the_same():
    crash = incident("f / clock")
    assert is_same_finding(crash, pickle.loads(pickle.dumps(crash)))


@pytest.mark.parametrize("exact", ["lagging-node", "interrupted-request"])
def test_an_experiment_may_show_an_outage_more_exactly_or_less(exact):
    assert (
        find_recurring_symptom(LOST, [Trigger.OUTAGE], incident(f"lost / {exact} slowness")) == LOST
    )
    assert (
        find_recurring_symptom(LOST, [Trigger(exact), Trigger.SLOWNESS], incident("lost / outage"))
        == LOST
    )


def test_without_triggers_each_similar_symptom_counts_and_the_same_name_comes_first():
    assert find_recurring_symptom(LOST, (), incident("stale lost / clock")) == LOST
    assert find_recurring_symptom(LOST, (), incident("stuck stale / clock")) == SYMPTOMS["stale"]
    assert find_recurring_symptom(LOST, (), incident("stuck f / clock")) is None


@pytest.mark.parametrize(
    ("signature", "expected"),
    [
        ("killed by SIGSEGV", False),
        ("killed by SIGSEGV, in kv+0x11a0", True),
        ("panic: no, in src/log.rs", False),
        ("panic: no, in <kv::Log as kv::Store>::load", True),
        ("panic: no, in <kv::Log as kv::Store>::load < kv::main", True),
        ("cannot start, in the middle of a snapshot", False),
    ],
)
def test_a_file_or_a_phrase_is_no_frame(signature, expected):
    assert has_frames(signature) == expected


def test_a_finding_keeps_only_the_triggers_that_its_runs_share():
    findings = grouped("lost / clock outage", "lost / outage", "lost / clock")
    assert [(it.variant_name, it.seeds) for it in findings] == [
        ("lost-write-outage", [0, 1]),
        ("lost-write-clock", [2]),
    ]


def test_a_run_without_faults_shows_that_a_finding_needs_none():
    for texts in (("lost / wipe", "lost / any"), ("lost / any", "lost / wipe")):
        [entry] = grouped(*texts).summaries()
        assert (entry.name, entry.triggers) == ("lost-write", ["any"])


def test_a_run_joins_the_finding_for_which_there_is_most_evidence():
    by_trigger = grouped("lost / outage", "lost / clock", "lost / clock outage")
    assert [finding.seeds for finding in by_trigger] == [[0], [1, 2]]
    by_symptom = grouped("lost f / clock", "lost vote g / outage", "lost vote / clock")
    assert sorted(finding.seeds for finding in by_symptom) == [[0], [1, 2]]


def test_accepting_lists_a_trigger_of_each_run():
    [entry] = grouped("vote / wipe", "vote / clock wipe", "vote / outage admin").summaries()
    assert entry.triggers == ["wipe", "outage"]


def test_crashes_are_named_and_split_by_their_signature_alone():
    bare, framed = grouped("bare / wipe", "bare / clock", "f / wipe").summaries()
    assert (bare.seeds, framed.seeds) == ([0, 1], [2])
    assert [it.name for it in bare.variants] == [f"{bare.name}-wipe", f"{bare.name}-clock"]
    assert re.fullmatch("crash-in-log-[0-9a-f]{6}", bare.name)
    assert not framed.name.startswith(bare.name)


@pytest.mark.parametrize(
    ("milder", "worse", "is_one_entry"),
    [
        ("stale / admin", "lost stale / disk-error", True),
        ("stale / admin", "lost / disk-error", False),
        ("stale / isolated-read", "lost stale / disk-error", False),
        ("stuck / admin", "lost stuck / disk-error", False),
    ],
)
def test_a_run_with_only_some_symptoms_of_a_finding_is_its_variant(milder, worse, is_one_entry):
    for texts in ((milder, worse), (worse, milder)):
        first, *others = grouped(*texts).summaries()
        assert first.name == "lost-write"
        assert len(others) == (0 if is_one_entry else 1)


def test_only_experiments_let_a_trigger_name_and_split_findings():
    texts = ("stale / power-cut", "stale / full-crash")
    findings, names = grouped(*texts), []
    for finding, text in zip(findings, texts, strict=True):
        names.append([entry.name for entry in findings.summaries()])
        findings.add_shrunk(finding, finding.example, shrunk(text))
    assert names == [["stale-read"], ["stale-read-power-cut"]]
    assert [it.name for it in findings.summaries()] == [*names[1], "stale-read-full-crash"]


@pytest.mark.parametrize("without", [Tally(), Tally(0, 1), Tally(1, 4)])
def test_an_experiment_that_confirms_nothing_names_nothing(without):
    [finding] = grouped("lost / wipe")
    needs = Needs((NeededFault("wipe", Effect.LOSES_ALL_DATA),), Tally(4, 4), without)
    finding.shrink_result = replace(shrunk("lost / wipe"), needs=needs)
    assert finding.name == "lost-write"


@pytest.mark.parametrize("other", ["vote / wipe", "lock / wipe"])
def test_only_experiments_let_a_trigger_join_unrelated_anomalies(other):
    findings = grouped("lost / wipe", other)
    for finding in findings:
        assert len(findings.summaries()) == 2
        findings.add_shrunk(finding, finding.example, shrunk(finding.reported_incident.explanation))
    assert len(findings.summaries()) == 1


def test_a_finding_is_named_and_ranked_by_its_worst_symptom():
    first, second = grouped("stale / clock", "lost stuck / wipe").summaries()
    assert (first.name, first.anomaly, first.also) == (
        "lost-write",
        "lost-write",
        ["recovery: no-recovery"],
    )
    assert second.name == "stale-read"


def test_simulated_runs_are_counted_by_their_seeds():
    findings = Findings()
    for seed in (1, 2):
        findings.add(Occurrence(incident("lost / wipe"), replace(PLAN, seed=seed)))
    [entry] = findings.summaries()
    assert (entry.run_count, entry.stored, entry.claim) == (2, {}, None)


def test_a_finding_quotes_the_run_that_it_replays():
    findings = grouped("stale / wipe", "lost / wipe", "stale / wipe")
    [entry], [finding] = findings.summaries(), findings
    assert (entry.explanation, entry.stored, entry.run_count) == ("lost / wipe", {1: "1"}, 3)
    assert findings.add_shrunk(finding, finding.example, shrunk("vote / wipe")) is finding
    [entry] = findings.summaries()
    assert (entry.anomaly, entry.explanation) == ("double-vote", "vote / wipe")
    assert [*entry.stored.values()] == ["small"]
    assert entry.also == ["linearizable: lost-write", "linearizable: stale-read"]
    assert finding.shrunk_symptom == SYMPTOMS["vote"]


def test_a_smaller_run_with_another_trigger_is_a_second_variant():
    findings = grouped("lost / power-cut")
    [first] = findings
    assert findings.add_shrunk(first, first.example, shrunk("lost / full-crash")) is not first
    [entry] = findings.summaries()
    second, first = entry.variants
    assert (first.name, first.triggers, first.needs) == (
        "lost-write-power-cut",
        ["power-cut"],
        None,
    )
    assert (second.name, second.triggers) == ("lost-write-full-crash", ["full-crash"])
    assert ([*first.stored.values()], [*second.stored.values()]) == (["0"], ["small"])
    assert second.name in first.why_not_shrunk


def test_shrinking_makes_triggers_more_exact_and_so_joins_findings():
    findings = grouped("lost / outage slowness", "lost / clock slowness")
    _, second = findings
    findings.add_shrunk(second, second.example, shrunk("lost / slowness"))
    [entry] = findings.summaries()
    assert (entry.name, entry.seeds, entry.stored) == ("lost-write-slowness", [0, 1], {1: "small"})


def test_a_candidate_that_fails_in_another_way_is_neither_a_failure_nor_a_pass():
    triggers = triggers_in(run(POWER, missed("lost-write", 10, 22)), LOST)
    killed = run([("kill", ALL, 12, 20)], missed("lost-write", 10, 22))
    invented = run([("pause", "n2", 12, 20)], missed("thin-air-read", 10, 22))
    for other in (killed, invented, LOCAL_READS[0], BAD_CATCH_UP):
        attempt = attempt_of(LOST, other, triggers)
        assert (attempt.shown, attempt.others) == (None, split_into_incidents(other))
        assert attempt.why_not_counted is not None
    assert attempt_of(LOST, killed, triggers).text(LOST).endswith("lost-write (full-crash)")
    again = attempt_of(LOST, run(POWER, missed("stale-read", 10, 22), outage(21)), triggers)
    assert (again.shown, again.others) == (SYMPTOMS["stale"], ())


def test_a_written_test_of_an_earlier_release_finds_its_crash_now_that_it_has_frames():
    found = crash("killed by SIGSEGV, in f", 21)
    found = replace(found, evidence=({FORMER_SIGNATURE: "killed by SIGSEGV"},))
    assert attempt_of(SYMPTOMS["bare"], run(POWER, found)).shown.signature == found.signature
    assert attempt_of(SYMPTOMS["g"], run(POWER, found)).shown is None


def test_findings_come_worst_first_and_a_crash_before_an_outage():
    runs = [run(POWER, outage(22)), run(POWER, crash("a, in f", 21)), BAD_CATCH_UP]
    assert [finding.seeds for finding in hunted(runs).findings] == [[2], [1], [0]]


def test_a_summary_for_github_has_no_formula_strikethrough_or_mention():
    assert escape_markdown("$x$ ~~y~~ @z") == r"\$x\$ \~\~y\~\~ \@z"


def test_a_hunt_reports_and_remembers_what_it_finds_while_shrinking(tmp_path, monkeypatch):
    killed = run([("kill", ALL, 12, 20)], missed("lost-write", 10, 22))
    kept = replace(shrunk("lost / power-cut"), other_failures=(Path("killed"),))
    monkeypatch.setattr("splitbrain.search.hunt.experiments.shrink_stored", lambda *_: kept)
    monkeypatch.setattr("splitbrain.search.hunt.hunt.show_path", {Path("killed"): killed}.get)
    hunt = hunted([run(POWER, missed("lost-write", 10, 22))], tmp_path)
    Experiments(hunt).shrink_worst()
    assert {
        entry.name: [*entry.stored.values()] for entry in hunt.summary().failures[0].variants
    } == {
        "lost-write-power-cut": ["small"],
        "lost-write-full-crash": ["killed"],
    }
    remembered = {earlier.triggers for earlier in read_earlier_findings(tmp_path, PLAN.system)}
    assert remembered == {(Trigger.POWER_CUT,), (Trigger.FULL_CRASH,)}


def test_of_two_shrunk_findings_the_one_with_fewer_faults_is_kept():
    def finding(seed, faults):
        [one] = grouped("lost / wipe")
        needs = Needs((NeededFault("wipe", Effect.LOSES_ALL_DATA),) * faults, Tally(1, 1))
        one.shrink_result = replace(shrunk("lost / wipe"), path=Path(str(seed)), needs=needs)
        return one

    for first, second, kept in ((2, 1, "1"), (1, 1, "0"), (1, 2, "0")):
        older = finding(0, first)
        older.absorb(finding(1, second))
        assert older.shrink_result.path == Path(kept)


@pytest.mark.parametrize("first", [False, True])
@pytest.mark.parametrize("second", [False, True])
def test_a_joined_finding_was_known_if_either_was(first, second):
    [older], [younger] = grouped("lost / wipe"), grouped("lost / wipe")
    older.is_from_earlier_hunt, younger.is_from_earlier_hunt = first, second
    older.absorb(younger)
    assert older.summary("").known == (first or second)


def test_findings_with_one_name_are_numbered_from_the_second():
    findings = Findings()
    for text in ("no room", "no room!", "no room?"):
        findings.add(Occurrence(Incident(symptoms=(Symptom("", text),)), PLAN))
    assert [entry.name for entry in findings.summaries()] == ["no-room", "no-room-2", "no-room-3"]


def test_the_suspects_that_most_runs_have_come_first():
    kill, wipe, cut, pause = (
        NeededFault("", effect)
        for effect in (
            Effect.ENDS_PROCESS,
            Effect.LOSES_ALL_DATA,
            Effect.CUTS_MESSAGES,
            Effect.PAUSES_PROCESS,
        )
    )
    findings = Findings()
    for suspects in ((kill, wipe, cut, pause), (pause, cut), (pause,)):
        finding = findings.add(
            Occurrence(Incident(symptoms=(SYMPTOMS["vote"],), suspects=suspects), PLAN)
        )
    assert finding.suspects() == [pause, cut, kill]


def test_a_finding_that_was_joined_leads_to_the_one_that_has_its_runs():
    findings = grouped("lost / outage slowness", "lost / clock slowness")
    first, second = findings
    findings.add_shrunk(second, second.example, shrunk("lost / slowness"))
    assert (findings.follow_merges(second), findings.absorbed, len(findings)) == (
        first,
        [second],
        1,
    )
