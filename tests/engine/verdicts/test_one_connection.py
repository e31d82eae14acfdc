"""Test that missed data says so if only one connection missed it."""

import pytest

from splitbrain import catalog
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.engine.verdicts.judge import judge_all

KINDS = {"set": ("add", [7], []), "linearizable": ("write", 7, None)}


def explanation(checker: str, *reads: tuple[int, bool]) -> str:
    """Judge a write and these reads, each by its process and whether it finds the value."""
    f, found, missed = KINDS[checker]
    steps = [(0, f, 7, None), *((at, "read", None, found if has else missed) for at, has in reads)]
    history = History.of(
        Operation(
            process=process, session=process, f=name, key="k",
            node=f"n{process % 2}", argument=argument, result=result,
            outcome=Outcome.OK, invoke_index=2 * at + 2, complete_index=2 * at + 3,
            start_ns=2 * at, end_ns=2 * at + 1,
        )
        for at, (process, name, argument, result) in enumerate(steps)
    )  # fmt: skip
    phases = ((0, Phase(name="main", time_ns=0)), (1, Phase(name="final", time_ns=0, settled=True)))
    evidence = Evidence(history=history, phases=phases, facts={"initial": None})
    return judge_all([catalog.checker(checker, {})], evidence)[checker].anomalies[0].explanation


@pytest.mark.parametrize("checker", KINDS)
def test_only_repeated_misses_of_a_single_process_are_pointed_out(checker):
    alone = explanation(checker, (1, True), (2, True), (3, False), (3, False))
    assert alone.endswith("process 3, in 2 reads, and none of the 2 reads of other clients")
    assert "only one" not in explanation(checker, (1, True), (3, False), (2, False), (3, False))
    assert "only one" not in explanation(checker, (1, True), (3, False))


@pytest.mark.parametrize("checker", KINDS)
def test_the_only_reader_of_a_stale_node_is_not_blamed(checker):
    misses = (3, False), (3, False)
    assert "only one" not in explanation(checker, (2, True), *misses, (2, True))
    assert "only one" in explanation(checker, (1, True), *misses, (2, True))
