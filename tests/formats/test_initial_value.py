"""What registers held before the first operation: an option says it, or the first reads."""

import json
from pathlib import Path

import pytest

from splitbrain import History, judge
from splitbrain.core.errors import UsageError
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status
from splitbrain.core.workload import merge_facts
from splitbrain.formats.checking.check import CheckOptions, check_path, require_options
from splitbrain.workloads.register import Register

Step = tuple[str, Value, Value]

REGISTER_CHECKERS = (
    "linearizable",
    "sequential",
    "causal",
    "read-your-writes",
    "monotonic-reads",
    "monotonic-writes",
    "writes-follow-reads",
    "regular",
)


def _file(path: Path, *steps: Step) -> Path:
    events = []
    for f, argument, result in steps:
        events.append({"process": 0, "type": "invoke", "f": f, "key": "x", "value": argument})
        value = result if f == "read" else argument
        events.append({"process": 0, "type": "ok", "f": f, "key": "x", "value": value})
    path.write_text("".join(f"{json.dumps(event)}\n" for event in events))
    return path


def _history(*steps: Step) -> History:
    return History.of(
        Operation(
            process=0,
            session=0,
            f=f,
            outcome=Outcome.OK,
            argument=argument,
            result=result,
            invoke_index=2 * place,
            complete_index=2 * place + 1,
        )
        for place, (f, argument, result) in enumerate(steps)
    )


@pytest.mark.thorough(after=23)
@pytest.mark.parametrize("checker", REGISTER_CHECKERS)
@pytest.mark.parametrize("initial", [7, "a", [1], 2.5, True])
def test_every_register_checker_takes_the_initial_value(checker: str, initial: Value) -> None:
    history = _history(("read", None, initial), ("write", 1, None), ("read", None, 1))
    assert judge(history, checker, initial=initial).status is Status.VALID
    assert judge(history, checker).status is Status.INVALID
    stale = _history(("write", 1, None), ("read", None, 1), ("read", None, initial))
    found = judge(stale, checker, initial=initial)
    assert "thin-air-read" not in {anomaly.name for anomaly in found.anomalies}


@pytest.mark.parametrize("model", ["register", "cas-register", "keyed-store"])
def test_every_model_takes_the_initial_value(model: str, tmp_path: Path) -> None:
    path = _file(tmp_path / "history.jsonl", ("read", None, 7), ("write", 1, None))
    told = CheckOptions(model=model, facts={"initial": 7})
    assert check_path(path, told).status is Status.VALID
    assert check_path(path, CheckOptions(model=model)).status is Status.INVALID


def test_an_initial_value_that_is_none_is_refused() -> None:
    with pytest.raises(UsageError, match="initial"):
        judge(_history(("read", None, 1)), "linearizable", initial=float("nan"))


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("empty", [0, "", False, []])
def test_the_first_reads_show_that_registers_begin_empty(empty: Value, tmp_path: Path) -> None:
    path = _file(
        tmp_path / "history.jsonl", ("read", None, empty), ("write", 1, None), ("read", None, 1)
    )
    result = check_path(path, CheckOptions())
    assert result.status is Status.VALID
    assert any(f"holds {json.dumps(empty)}, as the first reads show" in n for n in result.notes)
    assert check_path(path, CheckOptions(facts={"initial": None})).status is Status.INVALID
    gone = _file(tmp_path / "gone.jsonl", ("read", None, empty), ("write", 1, None),
                 ("read", None, empty))  # fmt: skip
    assert check_path(gone, CheckOptions()).status is Status.INVALID


def test_another_first_value_names_the_option(tmp_path: Path) -> None:
    path = _file(
        tmp_path / "history.jsonl", ("read", None, 42), ("write", 1, None), ("read", None, 1)
    )
    result = check_path(path, CheckOptions())
    assert result.status is Status.UNKNOWN
    assert (
        "add --initial 42, otherwise --initial null" in result.verdicts["linearizable"].reasons[0]
    )
    assert check_path(path, CheckOptions(facts={"initial": None})).status is Status.INVALID


def test_the_only_read_of_a_history_suggests_no_initial_value(tmp_path: Path) -> None:
    path = _file(tmp_path / "history.jsonl", ("read", None, 7), ("write", 1, None))
    result = check_path(path, CheckOptions())
    assert result.status is Status.INVALID
    assert any("--initial" in note for note in result.notes)


def test_first_reads_that_disagree_show_nothing(tmp_path: Path) -> None:
    path = _file(tmp_path / "history.jsonl", ("read", None, 0), ("read", None, None))
    result = check_path(path, CheckOptions())
    assert result.status is Status.INVALID
    assert any(note.endswith("every key holds null") for note in result.notes)


def test_a_model_with_a_state_of_its_own_refuses_the_option() -> None:
    for model in ("mutex", "fifo-queue"):
        with pytest.raises(UsageError, match="--initial is for registers"):
            require_options(CheckOptions(model=model, facts={"initial": 0}))


def test_a_system_says_what_its_registers_begin_with() -> None:
    workload = Register().facts
    assert merge_facts({"initial": 0}, workload)["initial"] == 0
    assert merge_facts({}, workload)["initial"] is None
    assert merge_facts({"initial": None}, {"initial": 5})["initial"] == 5


Micro = tuple[str, str, Value]


def _transactions(path: Path, *transactions: tuple[Micro, ...]) -> Path:
    """Write transactions of separate processes, one after the other."""
    events = []
    for process, micro in enumerate(transactions):
        asked = [[f, key, None if f == "r" else value] for f, key, value in micro]
        event = {"process": process, "f": "txn"}
        events.append({**event, "type": "invoke", "value": asked})
        events.append({**event, "type": "ok", "value": micro})
    path.write_text("".join(f"{json.dumps(event)}\n" for event in events))
    return path


def test_first_reads_show_that_registers_of_transactions_begin_with_0(tmp_path: Path) -> None:
    first = (("r", "x", 0), ("r", "y", 0)), (("w", "x", 1),), (("r", "x", 1), ("r", "y", 0))
    path = _transactions(tmp_path / "history.jsonl", *first)
    result = check_path(path, CheckOptions())
    assert result.status is Status.VALID, result.verdicts
    assert any("holds 0, as the first reads show" in note for note in result.notes)
    assert check_path(path, CheckOptions(facts={"initial": None})).status is Status.INVALID
    stale = _transactions(tmp_path / "stale.jsonl", *first, (("r", "x", 0),))
    assert check_path(stale, CheckOptions()).status is Status.INVALID


@pytest.mark.parametrize(
    "transactions",
    [
        ((("w", "x", 1),), (("r", "x", 0),)),  # the write may have been lost
        ((("r", "x", 0),), (("w", "x", 1),), (("w", "y", 1),), (("r", "y", 0),)),
    ],
)
def test_a_value_from_nowhere_is_only_explained_where_that_hides_nothing(
    transactions: tuple[tuple[Micro, ...], ...], tmp_path: Path
) -> None:
    result = check_path(_transactions(tmp_path / "history.jsonl", *transactions), CheckOptions())
    assert result.status is Status.INVALID


def test_an_initial_value_may_also_be_written(tmp_path: Path) -> None:
    path = _transactions(tmp_path / "h.jsonl", (("r", "x", 0),), (("w", "y", 0),), (("r", "y", 0),))
    assert check_path(path, CheckOptions()).status is Status.VALID


def test_transactions_that_read_null_begin_with_null(tmp_path: Path) -> None:
    reads = (("r", "x", 0),), (("r", "y", None),)
    path = _transactions(tmp_path / "history.jsonl", *reads, (("w", "z", 1),))
    result = check_path(path, CheckOptions())
    assert result.status is Status.INVALID
    assert any("every key holds null" in note for note in result.notes)
