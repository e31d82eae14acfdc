"""What experiments show about the faults that a finding needs."""

from itertools import combinations, product

import msgspec
import pytest

from splitbrain.core.effects import Effect
from splitbrain.core.findings import NeededFault, Needs, Tally, describe_needed_faults, is_decisive

KILL = NeededFault("kill", Effect.ENDS_PROCESS, 1, "one node")
PAUSE = NeededFault("pause", Effect.PAUSES_PROCESS, 1, "the leader")
KILL_TWO = NeededFault("kill", Effect.ENDS_PROCESS, 2, "2 nodes")
HALVES = NeededFault("partition", Effect.CUTS_MESSAGES, 5)


def test_runs_decide_if_failures_would_seldom_fall_on_those_with_faults_by_chance():
    for runs, controls in product(range(6), repeat=2):
        for failed in range(runs + 1):
            ways = [*combinations(range(runs + controls), failed)]
            alike = sum(all(run < runs for run in way) for way in ways)
            expected = 20 * alike <= len(ways)
            assert is_decisive(Tally(failed, runs), Tally(0, controls)) == expected
            assert is_decisive(Tally(failed, runs), Tally(1, controls + 1))


@pytest.mark.parametrize(
    ("needs", "beginning"),
    [
        (Needs((), Tally(1, 1)), "needs no fault: 1 of 1 run "),
        (Needs((), Tally(1, 2)), "needs no fault: 1 of 2 runs "),
        (Needs((KILL,), Tally(3, 3), Tally(0, 3)), f"needs {KILL}: 3 of 3 runs with it, 0 of 3"),
        (
            Needs((KILL, PAUSE), Tally(3, 3), Tally(0, 3)),
            f"needs {KILL} and {PAUSE}: 3 of 3 runs with them",
        ),
        (Needs((KILL,), Tally(3, 3), Tally(0, 3), is_minimal=False), "needs at most"),
        (Needs((KILL_TWO,), Tally(3, 3), Tally(0, 3)), "needs at most a crash of 2 nodes"),
        (Needs((HALVES,), Tally(3, 3), Tally(0, 3)), "needs a partition"),
        (Needs((KILL,), Tally(3, 3), Tally(1, 3)), "does not need"),
        (Needs((KILL,), Tally(1, 1), Tally(0, 1), is_exact=True), f"needs {KILL}"),
        (Needs((KILL,), Tally(1, 1), Tally(0, 1)), "occurs with"),
        (Needs((KILL,), Tally(3, 3)), f"occurs with {KILL}: 3 of 3 runs; not tested"),
        (Needs((KILL,), Tally(0, 3), Tally(0, 3)), "occurred with"),
    ],
)
def test_a_finding_is_said_to_need_no_more_than_the_runs_show(needs, beginning):
    assert str(needs).startswith(beginning)


def test_what_an_earlier_release_stored_is_written_again_unchanged():
    stored = {
        "faults": [{"kind": "kill", "effect": "ends-process", "nodes": 1, "target": "the leader"}],
        "with_faults": {"failed": 1, "runs": 1},
        "without_faults": {"failed": 0, "runs": 1},
        "is_minimal": True,
    }
    assert msgspec.json.decode(msgspec.json.encode(msgspec.convert(stored, Needs))) == stored


def test_faults_are_listed_once_with_their_number_and_a_users_fault_by_its_name():
    own = NeededFault("drop-link", Effect.CUTS_MESSAGES)
    assert (
        describe_needed_faults([KILL, PAUSE, KILL, own])
        == f"{KILL} (2 times), {PAUSE} and the fault drop-link"
    )
    assert str(KILL).endswith(" of one node")
