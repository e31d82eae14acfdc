"""Transactions come out of every format as they went in, by whatever route they are read."""

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from splitbrain.core.columns import RaggedColumn, TransactionColumn
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.formats.export import write_history
from splitbrain.formats.read import read_history
from splitbrain.formats.transactions import normalize_transaction_fields


@pytest.mark.parametrize("key", [7, "x"])
@pytest.mark.parametrize("suffix", [".jsonl", ".edn", ".parquet"])
def test_written_transactions_are_read_back(tmp_path, suffix, key):
    history = History.of(
        [
            _operation(0, Outcome.OK, [["append", key, 1], ["r", key, [1]]]),
            _operation(1, Outcome.INFO, [["append", key, 2], ["r", key, None]]),
            _operation(2, Outcome.FAIL, [["append", 8, 3]]),
            _operation(3, Outcome.OK, [["r", key, []], ["r", 8, [1, 2]]]),
        ]
    )
    path = tmp_path / f"history{suffix}"
    assert write_history(history, path, {}) == ()
    again = read_history(path).history
    assert isinstance(again.result, TransactionColumn)
    assert [_told(item) for item in again] == [_told(item) for item in history]


def test_parquet_has_lists_of_64_bits_however_small_their_items(tmp_path):
    lines, path = tmp_path / "history.jsonl", tmp_path / "history.parquet"
    lines.write_text(
        '{"process":0,"type":"invoke","f":"txn","value":[["r",1,null],["append",1,3]]}\n'
        '{"process":0,"type":"ok","f":"txn","value":[["r",1,[1,2]],["append",1,3]]}\n'
    )
    write_history(read_history(lines).history, path, {})
    micro = pq.read_schema(path).field("result").type.value_type
    assert micro.field("listed").type.value_type == pa.int64()
    result = read_history(path).history.result
    assert isinstance(result, TransactionColumn)
    assert isinstance(result.listed, RaggedColumn)


def _operation(number: int, outcome: Outcome, micro: list[list[object]]) -> Operation:
    return Operation(
        process=number,
        session=number,
        f="txn",
        outcome=outcome,
        invoke_index=2 * number,
        complete_index=None if outcome is Outcome.INFO else 2 * number + 1,
        argument=[[f, key, None if f == "r" else value] for f, key, value in micro],
        result=micro if outcome is Outcome.OK else None,
    )


def _told(item: Operation) -> tuple[object, ...]:
    return item.process, item.f, item.outcome, item.argument, item.result


def test_edn_without_f_and_process_is_read(tmp_path):
    path = tmp_path / "history.edn"
    path.write_text(
        "{:type :invoke, :value [[:append 1 1] [:r 1 nil]]}\n"
        "{:type :ok, :value [[:append 1 1] [:r 1 [1]]]}\n"
    )
    (operation,) = read_history(path).history
    assert (operation.f, operation.result) == ("txn", [["append", 1, 1], ["r", 1, [1]]])


def test_events_of_the_nemesis_do_not_make_objects_of_the_rest(tmp_path):
    path = tmp_path / "history.jsonl"
    path.write_text(
        '{"process":0,"type":"invoke","f":"txn","value":[["r",1,null]]}\n'
        '{"process":"nemesis","type":"info","f":"start","value":{"n1":["n2"]}}\n'
        '{"process":0,"type":"ok","f":"txn","value":[["r",1,[]]]}\n'
    )
    imported = read_history(path)
    assert isinstance(imported.history.argument, TransactionColumn)
    assert "1 event of the nemesis ignored" in imported.assumptions


SHORT_READS = {
    "h.edn": "{:process 0 :type :invoke :f :txn :value [[:r 1] [:append 1 2]]}\n"
    "{:process 0 :type :ok :f :txn :value [[:r 1 [7]] [:append 1 2]]}\n",
    "h.jsonl": '{"process":0,"type":"invoke","f":"txn","value":[["r",1],["append",1,2]]}\n'
    '{"process":0,"type":"ok","f":"txn","value":[["r",1,[7]],["append",1,2]]}\n',
    "h.csv": 'process,type,f,value\n0,invoke,txn,"[[""r"",1],[""append"",1,2]]"\n'
    '0,ok,txn,"[[""r"",1,[7]],[""append"",1,2]]"\n',
    "h.txt": "0\t:invoke\t:txn\t[[:r 1] [:append 1 2]]\n0\t:ok\t:txn\t[[:r 1 [7]] [:append 1 2]]\n",
}


@pytest.mark.parametrize("name", SHORT_READS)
def test_a_read_may_be_invoked_without_a_null(tmp_path, name):
    (tmp_path / name).write_text(SHORT_READS[name])
    (operation,) = read_history(tmp_path / name).history
    assert operation.argument == [["r", 1, None], ["append", 1, 2]]
    assert operation.result == [["r", 1, [7]], ["append", 1, 2]]


def test_a_missing_result_is_not_taken_for_null():
    assert normalize_transaction_fields({"type": "ok", "f": "txn", "value": [["r", 1]]})[
        "value"
    ] == [["r", 1]]
