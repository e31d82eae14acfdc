"""What the block of a shared cluster says after each test, without a pytest around it."""

import pytest

from splitbrain.core.script import SourceLine, read_transcript

pytestmark = pytest.mark.thorough

LINE = SourceLine("test_it.py", 1, "def test_it(cluster):")


def test_a_checkpoint_heals_what_a_test_has_left_and_suspects_stopped_nodes(start):
    block = start(load=False)
    with block as cluster:
        block.begin_sharing("first", LINE)
        assert cluster.client().write("k", 1)
        cluster.kill("n1")
        first = block.check_test(LINE, allows_stopped=False)
        assert (first.suspicion, first.healed, first.faults) == (None, ["kill-1"], ["kill"])
        assert ([*block.fault_ids], block.has_drivers, block.result) == (["kill-1"], False, None)

        count = block.step_count
        block.begin_test("second", LINE, is_used=False)
        assert block.step_count == count
        cluster.stop("n2", for_good=True)
        second = block.check_test(LINE, allows_stopped=False)
        assert (second.part, second.suspicion) == (1, "it left n2 stopped")

        cluster.finish()
        assert "has called finish()" in block.check_test(LINE, allows_stopped=True).suspicion
        assert (block.takes_steps, block.was_ended_by_test) == (True, False)

    transcript = read_transcript(block.result.result.evidence.facts)
    assert [part.test for part in transcript.parts] == ["first", "second"]
    assert transcript.is_partial
    assert not block.is_complaint_of_too_little(AssertionError())
