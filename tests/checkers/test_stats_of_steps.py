"""A test that sends operations itself must change some data with them."""

from itertools import product

from timed_operations import at, evidence_of

from splitbrain.checkers.every_run.failing_operations import (
    CHANGED_NOTHING,
    find_failing_operations,
)
from splitbrain.core.operation import Outcome
from splitbrain.core.script import TRANSCRIPT, SourceLine, TakenStep, Transcript


def test_steps_have_changed_nothing_unless_a_write_succeeded():
    for read, write, sent in product(Outcome, Outcome, [(), (0,), (0, 2)]):
        rows = [at(0, 1, "read", outcome=read), at(2, 3, "write", 1, outcome=write)]
        line = SourceLine("test_it.py", 1, "")
        steps = [TakenStep(line=line, begin_ns=0, end_ns=1, invoke_index=it) for it in sent]
        evidence = evidence_of(rows, **{TRANSCRIPT: Transcript(steps=steps).to_value()})
        found = find_failing_operations(evidence.history, evidence, evidence.history.is_f("none"))
        blamed = [mask.tolist() for _, text, mask in found if text == CHANGED_NOTHING]
        assert blamed == [[True, 2 in sent]] * (bool(sent) and write is not Outcome.OK)
