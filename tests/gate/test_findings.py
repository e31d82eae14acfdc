"""The measured part of benchmarks/findings.md, and when a finding counts as reproduced."""

from dataclasses import replace

import pytest

from splitbrain import catalog
from splitbrain.core.errors import StoreError, UsageError
from splitbrain.gate import findings
from splitbrain.gate.findings import (
    BEGIN,
    END,
    as_expected,
    described,
    entry,
    main,
    result_of,
    update,
)
from splitbrain.gate.outcome import Outcome
from splitbrain.runs.preparation.plan import PlanOptions, make_plan

LOST = catalog.finding("redis-lost-writes")
CONTROL = catalog.finding("redis-control")
ROWS = (LOST, CONTROL)
VALID = Outcome(status="valid")


def invalid(checker: str, *anomalies: str) -> Outcome:
    return Outcome(status="invalid", anomalies=tuple((checker, name) for name in anomalies))


def test_earlier_results_are_kept(tmp_path):
    page = tmp_path / "findings.md"
    page.write_text(f"before\n{BEGIN}\n{END}\nafter\n")
    update(page, ROWS, {LOST.name: "Redis 7, 2 of 3: a / b / valid"}, 0)
    first = page.read_text()
    assert first.startswith("before\n")
    assert first.endswith("after\n")
    assert "| Redis 7, 2 of 3: a / b / valid | not run |" in first
    assert CONTROL.name not in first
    update(page, ROWS, {CONTROL.name: "Redis 8, 3 of 3: valid"}, 1)
    update(page, ROWS, {LOST.name: "Redis 8, 3 of 3: a"}, 1)
    second = page.read_text()
    assert "| Redis 7, 2 of 3: a / b / valid | Redis 8, 3 of 3: a |" in second
    assert "| not run | Redis 8, 3 of 3: valid |" in second
    update(page, ROWS, {}, 0)
    assert page.read_text() == second


def test_a_result_counts_what_was_expected_and_names_each_outcome_once():
    lost = replace(invalid("set", "lost-element", "a|b"), version="Redis 8")
    valid = replace(VALID, version="Redis 8")
    measured = result_of(LOST, [lost, valid, lost])
    assert measured == "Redis 8, 2 of 3: invalid; set: lost-element, a/b / valid"


def test_unknown_outcomes_are_left_out():
    unclear = Outcome(status="unknown", version="Redis 8")
    assert result_of(CONTROL, [unclear, VALID]) == "unknown version, 1 of 1"
    assert result_of(CONTROL, [unclear]) is None


@pytest.mark.thorough
def test_unknown_runs_are_repeated_on_the_given_release(tmp_path, monkeypatch):
    runs = []

    def run(plan, seed, store):
        assert store is None
        runs.append((plan.release, seed))
        status = "unknown" if len(runs) == 1 else "valid"
        return Outcome(status=status, version=f"Redis {plan.release}")

    monkeypatch.setattr(findings, "run_once", run)
    monkeypatch.setattr(findings, "with_fetched_release", lambda plan, *_: plan)
    page = tmp_path / "findings.md"
    page.write_text(f"{BEGIN}\n{END}\n")
    chosen = ["--only", CONTROL.name, "--release", "8.8.0", "--seeds", "2", "--page", str(page)]
    assert main(chosen) == 0
    assert runs == [("8.8.0", 1), ("8.8.0", 1), ("8.8.0", 2)]
    assert "| not run | Redis 8.8.0, 2 of 2 |" in page.read_text()


@pytest.mark.thorough
def test_a_release_that_lacks_what_a_finding_needs_is_named_in_the_page(tmp_path, monkeypatch):
    reason = "RabbitMQ 4.2.5 has no mirrored queues; leave out --option queue=mirrored"
    seeds = []

    def run(plan, seed, store):
        seeds.append(seed)
        return Outcome(status="unknown", reasons=(reason,), refused=True)

    monkeypatch.setattr(findings, "run_once", run)
    monkeypatch.setattr(findings, "with_fetched_release", lambda plan, *_: plan)
    page = tmp_path / "findings.md"
    page.write_text(f"{BEGIN}\n{END}\n")
    chosen = ["--only", "rabbitmq-mirrored-queues", "--page", str(page)]
    assert main([*chosen, "--release", "4.2.5"]) == 0
    assert seeds == [1]
    assert "| not run | not applicable: RabbitMQ 4.2.5 has no mirrored queues |" in page.read_text()
    assert main(chosen) == 1


def test_a_release_that_does_not_exist_is_not_a_missing_run(tmp_path):
    page = tmp_path / "findings.md"
    page.write_text(f"{BEGIN}\n{END}\n")
    rows = [catalog.finding(name) for name in ("kafka-acks-1", "galera-bank")]
    update(page, rows, {"kafka-acks-1": "a"}, 1)
    update(page, rows, {"galera-bank": "b"}, 0)
    assert "| not packaged | a |" in page.read_text()
    assert "| b | cannot be fetched |" in page.read_text()


def test_a_release_belongs_to_one_database():
    with pytest.raises(UsageError, match="a single database"):
        main(["--release", "8.8.0"])


def test_a_page_without_the_markers_is_not_changed(tmp_path):
    page = tmp_path / "findings.md"
    page.write_text("mine")
    with pytest.raises(StoreError, match="no lines"):
        update(page, ROWS, {}, 0)
    assert page.read_text() == "mine"


def test_a_finding_is_identified_by_its_checker_and_name():
    assert as_expected(LOST, invalid("set", "lost-element"))
    assert not as_expected(LOST, invalid("set", "phantom-element"))
    assert not as_expected(LOST, invalid("linearizable", "lost-element"))
    assert not as_expected(LOST, VALID)
    assert described(invalid("set", "lost-element")) == "invalid; set: lost-element"


def test_a_control_must_be_valid_and_unknown_is_not():
    assert as_expected(CONTROL, VALID)
    assert not as_expected(CONTROL, Outcome(status="unknown", reasons=("set: too little",)))


def test_every_finding_names_what_exists_and_has_a_valid_plan():
    names = [item.name for item in catalog.findings()]
    assert len(names) == len(set(names))
    for item in catalog.findings():
        assert catalog.is_builtin("system", item.system)
        assert item.workload in catalog.names("workload")
        assert (item.checker is None) == (not item.anomalies)
        assert item.checker in (None, *catalog.names("checker"))
        assert item.source.startswith("https://")
        plan = make_plan(PlanOptions(cluster="embedded", seed=5), catalog.plan_of_finding(item))
        assert (plan.seed, plan.system) == (5, item.system)


def test_a_finding_cannot_run_on_another_system():
    plan = catalog.plan_of_finding(LOST)
    with pytest.raises(UsageError, match="leave out --system"):
        make_plan(PlanOptions(cluster="embedded", system="raft"), plan)


def test_an_unknown_name_is_an_error(capsys):
    with pytest.raises(UsageError, match="redis-lost-writes"):
        main(["--only", "redis-lost-write"])
    assert entry(["--only", "nonsense"]) == 254
    assert "no finding 'nonsense'" in capsys.readouterr().err
