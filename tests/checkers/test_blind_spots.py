"""A run says what it has not read, reached or watched, and which errors deserve a look."""

import random
from dataclasses import replace

import numpy as np
import pytest

from splitbrain.checkers.every_run.blind_spots import add_blind_spots
from splitbrain.checkers.every_run.damage_reports import reports_damage
from splitbrain.checkers.every_run.logs import Logs
from splitbrain.core.evidence import Evidence, ExpectedEvidence, Log
from splitbrain.core.history import History
from splitbrain.core.journal import FaultEvent, FaultState, Phase
from splitbrain.core.observed import REACHED_BY_CLIENTS_FACT
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import Status, figures

CRC = "invalid crc, the data may be corrupted"


def op(f, key=None, outcome=Outcome.OK, **more):
    return Operation(process=0, session=0, f=f, key=key, outcome=outcome, invoke_index=0, **more)


def failed(error):
    return op("read", 1, Outcome.FAIL, error=error)


def fault(kind, index=0, state=FaultState.ACTIVE, **more):
    resolved = {"nodes": ["n1"]}
    return index, FaultEvent(
        fault="f", kind=kind, state=state, time_ns=1, resolved=resolved, **more
    )


def judged(load, final=(), checker="linearizable", **more):
    history = History.of(
        replace(one, invoke_index=2 * at + 1, complete_index=2 * at + 2)
        for at, one in enumerate([*load, *final])
    )
    evidence = Evidence(expected=ExpectedEvidence(checkers=(checker,)), **more)
    rows = np.arange(len(history)) < len(load)
    return add_blind_spots(figures(), history, evidence, load=rows, during=rows)


def rules(verdict):
    return [record.rule for record in verdict.rules]


def random_operations(rng, *, are_transactions):
    times = rng.sample(range(60), 60)
    for process in range(30):
        outcome, f = rng.choice([Outcome.OK, *Outcome]), rng.choice(["read", "write", "cas"])
        is_refused = f == "cas" and outcome is Outcome.OK and rng.random() < 0.5
        one = op(f, rng.randrange(4), outcome, applied=not is_refused)
        if are_transactions:
            steps = [[rng.choice("rw"), rng.randrange(6), 1] for _ in range(rng.randint(1, 3))]
            one = op("txn", None, outcome, argument=steps)
        start, end = sorted(times[2 * process : 2 * process + 2])
        yield replace(one, process=process, session=process, invoke_index=start, complete_index=end)


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("are_transactions", [False, True])
def test_the_figures_agree_with_brute_force(are_transactions):
    for seed in range(100):
        history = History.of(
            random_operations(random.Random(seed), are_transactions=are_transactions)
        )
        uses = [
            (f, key, one)
            for one in history
            for f, key, _ in one.argument or [(one.f, one.key, None)]
            if one.outcome is Outcome.OK
        ]
        reads = [(key, one) for f, key, one in uses if f in ("r", "read", "cas")]
        ends = {}
        for f, key, one in uses:
            if f in ("w", "write", "cas") and one.applied:
                ends.setdefault(key, []).append(one.complete_index)
        later = [(k, r, [end < r.invoke_index for end in ends[k]]) for k, r in reads if k in ends]
        rows = {"load": history.process >= 0, "during": history.process < 15}
        assert add_blind_spots(figures(), history, Evidence(), **rows).stats == {
            "keys_written": len(ends),
            "keys_read_back": len({key for key, _, after in later if all(after)}),
            "reads_of_writes_during_faults": sum(any(a) for _, r, a in later if r.process < 15),
        }


WRITES = [op("write", "c", argument=1)] * 20
APART = [["w", 1, 5], ["r", 2, None]]


@pytest.mark.parametrize(
    ("load", "final"),
    [
        (WRITES, []),
        (WRITES, [op("read", "a")]),
        (WRITES + [op("read", "a")] * 20, [op("read", "c", result=1)]),
        (WRITES + [op("read", "a")] * 21, [op("read", "c", result=1)]),
        ([op("txn", argument=APART, result=APART)] * 20, []),
    ],
)
def test_a_load_that_does_not_read_its_writes_is_not_valid(load, final):
    verdict = judged(load, final)
    assert (verdict.status, rules(verdict)) == (Status.UNKNOWN, ["unread-writes"])
    by_dumps = judged(load, final, checker="convergence")
    assert (by_dumps.status, by_dumps.warnings) == (Status.VALID, verdict.reasons)


REASONABLE = {
    "final reads": (WRITES, [op("read", "c")]),
    "a scan": (WRITES, [op("read", "all", result=[1])]),
    "own names": (WRITES, [op("audit")]),
    "only cas": ([op("cas", "c")] * 20, []),
    "only reads": ([op("read", "c")] * 20, []),
    "writes that answer": ([op("increment", "c", result=n) for n in range(20)], []),
    "a shrunk run": (WRITES[:3], []),
}


@pytest.mark.parametrize("case", REASONABLE)
def test_other_ways_to_see_writes_are_not_doubted(case):
    assert rules(judged(*REASONABLE[case])) == []


@pytest.mark.parametrize(
    "text",
    [
        CRC,
        "Corruption: block checksum mismatch",
        "database disk image is malformed",
        "org.apache.kafka.common.errors.CorruptRecordException",
        "Storage(InvalidChecksum((1, 2)))",
        "the checksum of entry 7 is wrong",
        "invalid page in block 3 of relation base/1/2",
    ],
)
def test_reports_of_damage_are_recognised(text):
    assert reports_damage(text)


@pytest.mark.parametrize(
    "text",
    [
        '{"initial-corrupt-check":false,"corrupt-check-time-interval":"0s"}',
        '{"caller":"etcdserver/corrupt.go:9","msg":"starting initial corruption check"}',
        "initial corruption checking passed; no corruption",
        "InnoDB: Using crc32 + pclmulqdq instructions",
        "Data page checksums are disabled.",
        "corrupted_tombstone_strategy=disabled",
        "scrub done, checksum errors: 0",
        "fsync is off, which can cause data corruption",
        "The data directory might become corrupt if the operating system crashes.",
        "unexpected EOF",
        "truncated the log at index 7",
    ],
)
def test_settings_advice_and_routine_are_no_damage(text):
    assert not reports_damage(text)


@pytest.mark.parametrize(
    ("kind", "index", "warns"),
    [("kill", 0, True), ("power", 0, True), ("corruption", 0, False), ("corruption", 9, True)],
)
def test_only_earlier_damage_explains_what_clients_meet(kind, index, warns):
    verdict = judged([failed(CRC)] * 2, faults=(fault(kind, index),))
    assert verdict.valid
    assert [f"2 operations ended with: {CRC}" in it for it in verdict.warnings] == [True] * warns
    assert rules(verdict) == ["reported-damage" if warns else "explained-damage"]


def logged(text, kind="kill", node="n1", checker=None, **more):
    logs = (Log(node=node, daemon="kv", text=f"up\n{text}\n"),)
    return (checker or Logs()).check(Evidence(logs=logs, faults=(fault(kind),), **more))


def test_damage_in_a_log_needs_a_fault_that_can_cause_it():
    torn = "bad checksum in the last record, truncating"
    for verdict in (logged(CRC), logged(CRC, "power", "n2"), logged(torn, "pause")):
        assert (verdict.status, rules(verdict)) == (Status.VALID, ["reported-damage"])
    assert f"kv on n1 wrote in line 2 of its log: {CRC}" in logged(CRC).warnings[0]
    for verdict in (logged(torn), logged(CRC, "power"), logged(CRC, "corruption", "n2")):
        assert not verdict.warnings
        assert (verdict.status, rules(verdict)) == (Status.VALID, ["explained-damage"])
    assert rules(logged(f"{torn}\n{torn}\n{CRC}")) == ["explained-damage", "reported-damage"]
    assert not logged(CRC, checker=Logs(ordinary=["invalid crc"])).warnings


def test_a_crash_that_is_forgiven_is_recorded():
    crash = "panic: no space left on device"
    assert rules(logged(crash, "disk")) == ["explained-crash"]
    assert rules(logged(crash, checker=Logs(ordinary=["no space"]))) == ["ordinary-line"]


def test_a_failed_start_that_a_later_fault_made_up_for_is_reported():
    text = "cannot open the log\nsplitbrain: it ended by itself with status 1\nup"
    phases = ((5, Phase(name="final", time_ns=5)),)
    [warning] = logged(text, phases=phases).warnings
    assert warning.endswith("exited by itself, and ran again later: cannot open the log")
    note = Rule.RESTARTED_DAEMON.record("it was started again", node="n1", daemon="kv").to_note(4)
    assert not logged(text, phases=phases, notes=((4, note),)).warnings


def test_rare_errors_are_listed_without_frequent_and_expected_ones():
    errors = [f"busy {n}" for n in range(50)] + ["slot 1 is gone", "slot 22 is gone", "timed out"]
    errors.append("server closed the connection unexpectedly")
    verdict = judged([*map(failed, errors), failed("what?")])
    assert [*verdict.stats["rare_errors"].items()] == [("what?", 1), ("slot 1 is gone", 2)]


def test_an_error_of_one_operation_in_a_hundred_is_rare():
    verdict = judged([*[op("read")] * 489, *[failed("odd")] * 5, *[failed("busy")] * 6])
    assert verdict.stats["rare_errors"] == {"odd": 5}


@pytest.mark.parametrize(
    ("credited", "reached", "warns"),
    [("n1 n2", "n1", True), ("n1 n2", "n1 n2", False), ("n1", "n1", False), ("n1 n2", "", False)],
)
def test_a_node_that_is_credited_with_answers_must_have_sent_some(credited, reached, warns):
    load = [op("read", node=node) for node in credited.split()] * 10
    load += [op("read", None, Outcome.FAIL, node="n2")] * 10
    verdict = judged(
        load, facts={REACHED_BY_CLIENTS_FACT: {node: node in reached for node in ("n1", "n2")}}
    )
    assert [it.startswith("no client reached n2:") for it in verdict.warnings] == [True] * warns


def test_a_partition_that_was_not_watched_is_a_warning():
    healed = fault("partition", 9, FaultState.HEALED, proof={"unwatched": "nft is old"})
    verdict = judged([op("read")], faults=(fault("partition"), healed))
    assert (verdict.status, rules(verdict)) == (Status.VALID, ["unwatched-partition"])
    assert verdict.warnings[0].endswith("nft is old")
