"""What is done piece by piece for long runs gives what is done at once for short ones."""

import errno
import os
import pickle
import random
import tracemalloc
from collections import Counter
from dataclasses import replace

import msgspec
import numpy as np
import pytest
from page_runs import busy
from scaling import scaled

from splitbrain import catalog
from splitbrain.analysis.coverage import behaviour
from splitbrain.analysis.coverage.goals import Goal, reached
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.checkers.registers.regular import Regular
from splitbrain.checkers.replicas import buckets, trace
from splitbrain.checkers.replicas.convergence import Convergence
from splitbrain.checkers.replicas.dump import Dumps
from splitbrain.checkers.shared import key_batches
from splitbrain.core import history as history_module
from splitbrain.core.encoded_dumps import EncodedDumps
from splitbrain.core.errors import MalformedHistoryError, UsageError
from splitbrain.core.evidence import Evidence, from_history
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.history import History, build_history_parts
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Anomaly, Status
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.node_records import NodeRecords
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.report.page import excerpt
from splitbrain.engine.report.page.document import page
from splitbrain.engine.report.page.events import events
from splitbrain.engine.store import dump_file, long_history, parquet, trace_file
from splitbrain.engine.store.history_cache import read_columns
from splitbrain.engine.store.run_directory import RunDirectory, load_run
from splitbrain.engine.verdicts.judge import judge_all
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.simulate import simulate
from splitbrain.system_under_test.reference.node.store import core as store_core
from splitbrain.system_under_test.reference.store.system import StoreSystem
from splitbrain.util.resource_limits import TIME_S, Limits

SIMULATED = Plan(system="raft", workload="register", cluster="sim", time_limit_s=2.0, seed=1)
STORE = replace(SIMULATED, system="store", workload="quorum-register", rate_hz=50.0)


@pytest.fixture
def make_pieces_small(monkeypatch):
    def make():
        monkeypatch.setattr(history_module, "_OPERATIONS_AT_ONCE", 7)
        monkeypatch.setattr(long_history, "IN_MEMORY", 10)
        monkeypatch.setattr(parquet, "_ROWS_IN_PART", 23)
        monkeypatch.setattr(key_batches, "OPERATIONS", 5)
        monkeypatch.setattr(trace, "RECORDS_IN_BUCKET", 100)
        monkeypatch.setattr(trace, "_last", [])
        monkeypatch.setattr(buckets, "WAITING", 30)
        monkeypatch.setattr(behaviour, "AT_ONCE", 11)
        monkeypatch.setattr(trace_file, "BLOCK_BYTES", 2000)

    return make


# The history.


@pytest.mark.thorough
@pytest.mark.parametrize("workload", ["register", "set", "list-append"])
def test_a_mapped_history_has_the_same_operations(tmp_path, make_pieces_small, workload):
    plan = replace(SIMULATED, workload=workload, time_limit_s=1.0, rate_hz=100.0)
    result = execute(plan, store=tmp_path, monitor=NullMonitor())
    plain = result.evidence.history
    make_pieces_small()
    run = RunDirectory(result.path)
    from_journal = run.read_evidence()
    run.write_evidence(from_journal)
    for evidence in (from_journal, read_columns(result.path)):
        assert not evidence.history.outcome.flags.writeable
        assert [*evidence.history] == [*plain]
    mapped = replace(result.evidence, history=from_journal.history)
    assert all(v.valid for v in judge_all(prepare(plan).checkers, mapped).values())


def test_a_long_history_stays_in_memory_if_the_disk_is_full(
    tmp_path, make_pieces_small, monkeypatch
):
    plain, write, left = registers(random.Random(1), wrong=0), os.pwrite, iter(range(20))

    def pwrite(*arguments):
        if next(left, None) is None:
            raise OSError(errno.ENOSPC, "full")
        return write(*arguments)

    make_pieces_small()
    monkeypatch.setattr(os, "pwrite", pwrite)
    assert [*long_history.history_of(build_history_parts(plain), tmp_path)] == [*plain]


def test_a_long_history_is_validated_across_its_parts(tmp_path, make_pieces_small):
    first, *others = registers(random.Random(1), wrong=0)
    make_pieces_small()
    parts = build_history_parts([replace(first, outcome=Outcome.INFO), *others])
    with pytest.raises(MalformedHistoryError, match="retired"):
        long_history.history_of(parts, tmp_path)


def test_the_usual_time_limit_grows_with_a_run_but_a_given_one_does_not():
    assert Limits().for_run(10**6).usual_time_s == TIME_S
    assert Limits().for_run(5 * 10**9).usual_time_s == 5 * TIME_S
    assert Limits(time_s=3).for_run(5 * 10**9).parameters() == {"time_limit_s": 3}


# Checkers.


def registers(rng, wrong):
    """Return operations one after another. wrong: the chance that a read returns an older value."""
    written, operations = {}, []
    for number in range(60):
        key = rng.choice([None, "a", "b", "c", "d", "e", "f"])
        values = written.setdefault(key, [None])
        if rng.random() < 0.5:
            values.append(number)
            fields = {"f": "write", "argument": number}
        else:
            seen = rng.choice([*values, -1]) if rng.random() < wrong else values[-1]
            fields = {"f": "read", "result": seen}
        times = {"invoke_index": 2 * number, "complete_index": 2 * number + 1, "start_ns": number}
        operations.append(
            Operation(process=0, session=0, key=key, outcome=Outcome.OK, **fields, **times)
        )
    return History.of(operations)


def gist(verdict):
    """Return what must be equal: which few anomalies of a name are shown may differ."""
    return verdict.status, verdict.stats, Counter(item.name for item in verdict.anomalies)


@pytest.mark.thorough
@pytest.mark.parametrize("checker", [Linearizable(), Regular()], ids=lambda one: one.name)
def test_batches_of_keys_give_the_same_verdict(make_pieces_small, checker):
    histories = [registers(random.Random(seed), seed % 3 / 20) for seed in range(scaled(200))]
    plain = [checker.check(from_history(history)) for history in histories]
    assert {verdict.status for verdict in plain} == {Status.VALID, Status.INVALID}
    make_pieces_small()
    for history, expected in zip(histories, plain, strict=True):
        batches = [*key_batches.key_batches(history)]
        assert len(batches) > 1
        assert sum(len([*batch.by_key()]) for batch in batches) == len([*history.by_key()])
        verdict = checker.check(from_history(history))
        assert gist(verdict) == gist(expected)
        assert checker.name == "regular" or verdict == expected


def test_batches_without_reads_are_unknown_only_if_all_are(make_pieces_small):
    history = registers(random.Random(1), wrong=0)
    writes, last_read = history.is_f("write"), np.flatnonzero(history.is_f("read"))[-1]
    one_read = writes | (np.arange(len(history)) == last_read)
    make_pieces_small()
    for checker in (Linearizable(), Regular()):
        assert checker.check(from_history(history.take(writes))).status is Status.UNKNOWN
        assert checker.check(from_history(history.take(one_read))).status is Status.VALID


def encoded(dumps):
    encode = msgspec.json.encode
    return EncodedDumps({node: msgspec.Raw(encode(dump)) for node, dump in dumps.items()})


IN_BUCKETS = ("convergence", "durability", "quorum", "ring", "siblings", "vector-clocks")
STORE_BUGS = [bug for bug in catalog.bugs() if bug.checker in IN_BUCKETS]


@pytest.mark.thorough
@pytest.mark.parametrize(
    "bug",
    [
        pytest.param(bug, id=bug.name, marks=[pytest.mark.thorough] * (at % 5 > 0))
        for at, bug in enumerate(STORE_BUGS)
    ],
)
def test_buckets_give_the_same_verdicts_on_planted_bugs(make_pieces_small, bug):
    plan = catalog.plan_of_bug(bug, seed=1, cluster="sim")
    result = simulate(plan)
    make_pieces_small()
    checkers = [checker for checker in prepare(plan).checkers if checker.name in IN_BUCKETS]
    for dumps in (result.evidence.dumps, encoded(result.evidence.dumps)):
        for name, verdict in judge_all(checkers, replace(result.evidence, dumps=dumps)).items():
            assert gist(verdict) == gist(result.verdicts[name])
    assert trace.Traces.read_cached(result.evidence.traces.values()).bucket_count > 1


# Traces in reports and coverage.


@pytest.mark.thorough
def test_stored_traces_in_pieces_show_the_same(tmp_path, make_pieces_small):
    plan = replace(SIMULATED, nemeses=("kill", "clock"), time_limit_s=10.0, rate_hz=20.0)
    result = execute(plan, store=tmp_path, monitor=NullMonitor())
    traces = {n: replace(t, records=(*t.records,)) for n, t in result.evidence.traces.items()}
    goals = [*prepare(plan).goals, Goal.from_value({"match": {"seq": 3}, "count": 5})]

    def shown(evidence):
        faults = fault_lives(evidence.faults)
        records = NodeRecords(evidence, faults)
        return (
            behaviour.behaviours_of(evidence),
            reached(goals, evidence),
            events(Account.of(evidence)),
            Account.of(evidence).terms,
            [records.span_of(record) for record in traces["n1"].records[::7]],
        )

    plain = shown(replace(result.evidence, traces=traces))
    assert all(plain)
    assert None not in plain[-1]
    make_pieces_small()
    assert shown(load_run(result.path).evidence) == plain


@pytest.mark.thorough
def test_long_dumps_stay_encoded_and_are_judged_alike(tmp_path, monkeypatch):
    plain = simulate(STORE)
    monkeypatch.setattr(dump_file, "SHORT_BYTES", 10)
    result = execute(STORE, store=tmp_path, monitor=NullMonitor())
    assert result.verdicts == plain.verdicts
    for evidence in (result.evidence, load_run(result.path).evidence):
        assert isinstance(evidence.dumps, EncodedDumps)
        assert evidence.dumps == plain.evidence.dumps
        assert pickle.loads(pickle.dumps(evidence.dumps)) == plain.evidence.dumps


@pytest.mark.thorough
@pytest.mark.parametrize("dump", [b"[" * 2000 + b"]" * 2000, b'{"cells": [["\xff"]]}', b'{"a": [1'])
def test_malformed_long_dumps_are_refused(tmp_path, monkeypatch, dump):
    monkeypatch.setattr(dump_file, "SHORT_BYTES", 10)
    path = execute(STORE, store=tmp_path, monitor=NullMonitor()).path
    (path / "dumps.json").write_bytes(b'{"n1": %b}' % dump)
    with pytest.raises(UsageError, match=r"dumps\.json is not JSON"):
        load_run(path)


@pytest.mark.thorough
@pytest.mark.parametrize("junk", [None, [], {"cells": [{"key": 1}], "hints": [], "members": []}])
def test_long_dump_in_unknown_format_is_unknown(junk):
    evidence = simulate(STORE).evidence
    verdict = Convergence().check(replace(evidence, dumps=encoded({**evidence.dumps, "n1": junk})))
    assert verdict.status is Status.UNKNOWN
    assert "n1" in verdict.reasons[0]


@pytest.mark.thorough
@pytest.mark.parametrize("level", ["strong", "causal"])
def test_store_sends_many_cells_in_parts(monkeypatch, level):
    def in_order(dump):
        return {**dump, "cells": sorted(dump["cells"], key=lambda cell: cell["key"])}

    plan = replace(STORE, workload="sessions", parameters={"level": level})
    plain = simulate(plan)
    monkeypatch.setattr(store_core, "CELLS_IN_DUMP", 1)
    result = simulate(plan)
    assert isinstance(result.evidence.dumps, EncodedDumps)
    assert result.verdicts == plain.verdicts
    for node, dump in plain.evidence.dumps.items():
        assert in_order(result.evidence.dumps[node]) == in_order(dump)


@pytest.mark.thorough
def test_dump_that_lacks_a_part_is_missing(monkeypatch):
    ask_all = StoreSystem.ask_all

    def without_n1(self, topology, question, **more):
        answers = ask_all(self, topology, question, **more)
        return {n: answer for n, answer in answers.items() if (n, question) != ("n1", "cells 3")}

    monkeypatch.setattr(store_core, "CELLS_IN_DUMP", 0)
    monkeypatch.setattr(StoreSystem, "ask_all", without_n1)
    result = simulate(STORE)
    assert result.status is Status.UNKNOWN
    assert "n1 left no dump" in result.verdicts["convergence"].reasons


@pytest.mark.thorough
def test_cells_of_long_dumps_are_not_held_as_objects():
    dumps = simulate(STORE).evidence.dumps
    dump = next(dump for dump in dumps.values() if dump["cells"])
    cells = [{**dump["cells"][0], "key": key} for key in range(5000)]
    long = encoded({node: {**dump, "cells": cells} for node in dumps})
    tracemalloc.start()
    try:
        assert len(Dumps.parse(long).cells) == len(cells)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < sum(map(len, long.encoded.values()))


@pytest.mark.thorough
def test_goals_keep_no_records(tmp_path):
    records = ({"event": "commit", "index": number} for number in range(50_000))
    stored = RunDirectory(tmp_path).keep_trace("n1", records)
    goals = [Goal.from_value({"event": "commit", "index": -1})]
    tracemalloc.start()
    try:
        assert reached(goals, Evidence(traces={"n1": stored})) == ()
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 8_000_000


# The page.


def test_the_page_of_a_long_run_draws_the_anomalies_and_says_what_it_leaves_out(monkeypatch):
    result = busy(500)
    history = result.evidence.history
    assert "operations are drawn" not in page(result)
    monkeypatch.setattr(excerpt, "WHOLE_LIMIT", 100)
    monkeypatch.setattr(excerpt, "STRETCH", 20)
    assert f"of {len(history)} operations are drawn" in page(result)
    assert [*excerpt.excerpt(history, ())[0]] == [*history][-20:]
    anomalies = [
        Anomaly(name="stale-read", explanation="", operations=tuple(history[row] for row in rows))
        for rows in ((3, 200), (400,))
    ]
    drawn, _ = excerpt.excerpt(history, anomalies)
    assert [*drawn] == [history[row] for row in (3, *range(190, 210), 400)]
