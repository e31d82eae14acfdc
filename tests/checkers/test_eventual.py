"""The checker `eventual`: a specimen of each case, comparison with the definition, and runs."""

from dataclasses import replace
from random import Random

import pytest
import sickly_store
from timed_runs import promised_wipe

from splitbrain import catalog
from splitbrain.checkers.registers.eventual import Eventual
from splitbrain.core.evidence import Evidence, from_history
from splitbrain.core.history import History
from splitbrain.core.journal import FaultEvent, FaultState, Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.run import Plan
from splitbrain.runs.simulate import simulate
from splitbrain.workloads.register import Register

SECOND, FINAL, BOUND = 10**9, 19, 20


def at(begin, f, value=None, node="n1", outcome="ok", key="x", length=1) -> Operation:
    """Return an operation whose times in seconds are also its indexes."""
    return Operation(
        process=begin,
        session=begin,
        f=f,
        key=key,
        node=node,
        argument=None if f == "read" else value,
        result=value if f == "read" and outcome == "ok" else None,
        outcome=Outcome(outcome),
        invoke_index=begin,
        complete_index=begin + length,
        start_ns=begin * SECOND,
        end_ns=(begin + length) * SECOND,
    )


def reads(begin, *values) -> list[Operation]:
    return [at(begin + 2 * n, "read", value, f"n{n + 1}") for n, value in enumerate(values)]


def run_of(operations, **facts) -> Evidence:
    final = Phase(name="final", time_ns=FINAL * SECOND, settled=True)
    facts = {"recovery_bound_s": BOUND, **facts}
    return Evidence(history=History.of(operations), phases=((FINAL, final),), facts=facts)


def found(evidence: Evidence) -> str:
    verdict = Eventual().check(evidence)
    return ", ".join(item.name for item in verdict.anomalies) or str(verdict.status)


WRITES = [at(2, "write", 1), at(4, "write", 2)]
UNKNOWN = at(6, "write", 3, outcome="info")
SPECIMENS = {
    "a node stays behind": (reads(50, 2, 1), "diverged-replicas"),
    "a node stays empty": (reads(50, 2, None), "diverged-replicas"),
    "all is forgotten": (reads(50, None, None), "lost-write"),
    "a node catches up": ([*reads(30, 2, 1), *reads(50, 2, 2)], "valid"),
    "the older write wins": (reads(50, 1, 1), "valid"),
    "an older delete wins": ([at(0, "delete"), *reads(50, None, None)], "valid"),
    "a failed delete": ([at(6, "delete", outcome="fail"), *reads(50, None)], "lost-write"),
    "within the bound": (reads(20, 2, 1), "unknown"),
    "written between reads": ([*reads(30, 2, 2), at(40, "write", 3), *reads(70, 3)], "valid"),
    "written a moment ago": ([at(46, "write", 3), *reads(50, 3, 2)], "unknown"),
    "an unknown write lands": ([UNKNOWN, *reads(50, 2, 3)], "unknown"),
    "it landed long ago": ([UNKNOWN, *reads(8, 3), *reads(50, 2, 3)], "diverged-replicas"),
    "siblings": (reads(50, [1, 2], [2, 1]), "unknown"),
    "no final read": (reads(8, 2, 2), "unknown"),
}


@pytest.mark.parametrize("name", SPECIMENS)
def test_specimens(name):
    operations, expected = SPECIMENS[name]
    assert found(run_of([*WRITES, *operations])) == expected


@pytest.mark.parametrize(
    ("fact", "values", "expected"),
    [
        ("keeps_writes", (None, None), "valid"),
        ("keeps_writes", (1, 2), "diverged-replicas"),
        ("mends", (1, 2), "valid"),
    ],
)
def test_only_promises_are_checked(fact, values, expected):
    evidence = run_of([*WRITES, *reads(50, *values)], **{fact: False})
    assert found(evidence) == expected
    assert (fact in str(Eventual().check(evidence).warnings)) == (expected == "valid")
    assert Eventual().keys_to_read_again(evidence) == ([] if expected == "valid" else ["x"])


@pytest.mark.parametrize(
    ("system", "options"), [("mongodb", {"w": 1}), ("cassandra", {"commitlog_sync": "periodic"})]
)
def test_databases_say_when_they_may_lose_writes(system, options):
    assert catalog.system(system, {}, seed=0).facts["keeps_writes"] is True
    assert catalog.system(system, options, seed=0).facts["keeps_writes"] is False


@pytest.mark.parametrize(
    ("effect", "second", "expected"),
    [
        ("loses-all-data", 8, "valid"),
        ("loses-all-data", 1, "lost-write"),
        ("loses-unsynced", 8, "lost-write"),
        ("loses-unsynced", 18, "unknown"),
    ],
)
def test_faults_erase_earlier_writes_and_restart_the_bound(effect, second, expected):
    fault = {"fault": "f", "kind": "own", "effects": {effect: ["n1"]}, "time_ns": second * SECOND}
    states = (FaultState.INJECTING, FaultState.ACTIVE, FaultState.HEALED)
    faults = tuple((second, FaultEvent(state=state, **fault)) for state in states)
    assert found(replace(run_of([*WRITES, *reads(30, None)]), faults=faults)) == expected


@pytest.mark.parametrize(("from_s", "expected"), [(7, "lost-write"), (0, "valid")])
def test_a_promised_wipe_excuses_only_the_writes_that_it_overlaps(from_s, expected):
    faults = tuple(enumerate(promised_wipe(from_s, 8)))
    assert found(replace(run_of([*WRITES, *reads(30, None)]), faults=faults)) == expected


def test_a_file_must_say_that_the_system_had_settled():
    history = History.of([*WRITES, *reads(8, 1, 2)])
    assert found(from_history(history)) == "unknown"
    assert found(from_history(history, settled=True)) == "diverged-replicas"


def written(item: Operation):
    return item.argument[1] if item.f == "cas" else item.argument


def is_replaced(write, acknowledged) -> bool:
    is_followed = any(write.complete_index < other.invoke_index for other in acknowledged)
    return write.took_effect and is_followed


def by_definition(operations, initial, checker) -> str:
    """Return how one key ends."""
    empty = {None, initial}
    writes = [item for item in operations if item.f != "read" and item.may_take_effect]
    seen = [item for item in operations if item.f == "read" and item.took_effect]
    changes = [0, *(item.complete_index for item in writes)]
    last = {item.node: item for item in seen if item.invoke_index > max(FINAL, *changes)}
    for read in last.values():
        sources = [item for item in writes if written(item) == read.result]
        if any(item.outcome is Outcome.INFO for item in sources):
            changes.append(next(item for item in seen if item.result == read.result).complete_index)
            if len(sources) > 1 or read.result in empty:
                changes.append(read.complete_index)
    values = {item.result for item in last.values()}
    due = {item.result for item in last.values() if item.invoke_index >= max(changes) + BOUND}
    acknowledged = [item for item in writes if item.took_effect]
    winners = writes
    if checker.linearizable_writes:
        winners = [item for item in writes if not is_replaced(item, acknowledged)]
    allowed = {*map(written, winners)}
    if allowed & empty:
        allowed |= empty
    outdated = {*empty, *map(written, writes)} - allowed
    if values and values <= outdated and acknowledged:
        return "lost-write" if due else "unproved"
    if checker.partial_writes:
        partial = {written(item) for item in writes if item.outcome is Outcome.INFO}
        values -= partial
        due -= partial
    if len(values) > 1:
        return "diverged-replicas" if len(due) > 1 else "unproved"
    return "right" if last else "unread"


def random_operation(rng: Random, begin: int) -> Operation:
    is_write = rng.random() < (0.7 if begin < FINAL else 0.08)
    f = rng.choice(["write", "write", "write", "cas", "delete"]) if is_write else "read"
    value = rng.choice([0, 1, 2, "2"])
    values = {"read": rng.choice([None, value]), "write": value, "cas": [1, value], "delete": None}
    node, outcome = rng.choice(["n1", "n2", None]), rng.choice(["ok", "ok", "ok", "info", "fail"])
    return at(begin, f, values[f], node, outcome, rng.choice([0, 1, "1"]), length=5)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "checker", [Eventual(), Eventual(linearizable_writes=True), Eventual(partial_writes=True)]
)
def test_agrees_with_the_definition(checker):
    covered = set()
    for seed in range(200):
        rng = Random(seed)
        operations = [random_operation(rng, begin) for begin in range(0, 80, 2)]
        initial = rng.choice([None, 0])
        evidence = run_of(operations, initial=initial)
        ends = {
            key: by_definition([*own], initial, checker) for key, own in evidence.history.by_key()
        }
        wrong = {key: end for key, end in ends.items() if end not in ("right", "unread")}
        verdict = checker.check(evidence)
        accused = {item.operations[0].key: item.name for item in verdict.anomalies}
        assert accused == {key: end for key, end in wrong.items() if end != "unproved"}, seed
        assert verdict.valid == (not wrong and "right" in ends.values()), seed
        assert {*checker.keys_to_read_again(evidence)} == {*wrong}, seed
        assert verdict.stats.get("keys", 0) == sum(end != "unread" for end in ends.values()), seed
        unproved = [*wrong.values()].count("unproved")
        assert (f"the last reads of {unproved} key" in str(verdict.reasons)) == bool(unproved), seed
        for item in verdict.anomalies:
            own = [it for it in operations if it.key == item.operations[0].key]
            last_write = [it for it in own if it.f != "read" and it.took_effect][-1:]
            shown = [it for it in item.operations if it.f != "read"]
            assert shown == last_write * (item.name == "lost-write"), seed
            assert all(it in own for it in item.operations), seed
            is_excluded = "nothing deleted the key" in item.explanation
            assert is_excluded == (bool(shown) and not checker.linearizable_writes), seed
        covered.update(ends.values())
    assert len(covered) == 5


@pytest.mark.parametrize(("early_ns", "expected"), [(1, "unknown"), (0, "lost-write")])
def test_an_answer_is_due_exactly_the_bound_after_the_last_write(early_ns, expected):
    read = at(5 + BOUND, "read")
    assert found(run_of([*WRITES, replace(read, start_ns=read.start_ns - early_ns)])) == expected


def test_new_runs_compare_every_key_at_every_node(monkeypatch):
    monkeypatch.setattr(Register, "read_everywhere", 1)
    plan = Plan(
        system=f"{sickly_store.__file__}:SicklyStore",
        workload="register",
        parameters={"consistency": "eventual", "ops_per_key": 10},
        node_count=2,
        time_limit_s=1.0,
        rate_hz=100.0,
    )
    result = simulate(plan)
    assert result.valid
    assert "eventual" in result.verdicts
    final_ns = result.evidence.phase_start_ns("final")
    asked = {(item.key, item.node) for item in result.evidence.history if item.start_ns >= final_ns}
    assert len(asked) == 2 * len({key for key, _ in asked})
