"""A controller that was paused: noticed, recorded, and no run that was hardly tested is valid."""

import itertools
import threading

import pytest

from splitbrain.analysis.controller_pause import pause_note
from splitbrain.checkers.every_run.stats import Stats
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status
from splitbrain.engine.controller.evidence.stall_detector import detecting_pauses
from splitbrain.engine.verdicts.warnings import list_warnings

S = 1_000_000_000


def evidence(*pauses: tuple[float, float], load_s: float = 30.0) -> Evidence:
    done = Operation(
        process=0, session=0, f="read", outcome=Outcome.OK, invoke_index=1, complete_index=2,
        start_ns=1, end_ns=2,
    )  # fmt: skip
    return Evidence(
        history=History.of([done]),
        phases=(
            (0, Phase(name="main", time_ns=0)),
            (9, Phase(name="heal", time_ns=int(load_s * S))),
        ),
        notes=tuple(
            (3 + at, pause_note(int(a * S), int(b * S))) for at, (a, b) in enumerate(pauses)
        ),
    )


@pytest.mark.parametrize(
    ("found", "status"),
    [
        (evidence(), Status.VALID),
        (evidence((5, 66), load_s=66), Status.UNKNOWN),
        (evidence((1, 10), (12, 20)), Status.UNKNOWN),
        (evidence((5, 10)), Status.VALID),
        (evidence((31, 90)), Status.VALID),  # after the load
        (evidence((0.5, 3.0), load_s=4.0), Status.VALID),  # as on a busy machine
    ],
)
def test_a_run_with_hardly_any_load_is_unknown(found: Evidence, status: Status) -> None:
    verdict = Stats(floor_after=0).check(found)
    assert verdict.status is status, verdict.reasons
    if status is Status.UNKNOWN:
        assert "the controller was paused" in verdict.reasons[0]


def test_shorter_pauses_are_a_warning() -> None:
    assert list_warnings(evidence()) == ()
    (warning,) = list_warnings(evidence((5, 10)))
    assert warning == "the controller was paused for 5.0 s of the load of 30.0 s"


@pytest.mark.thorough
def test_a_gap_between_ticks_is_reported() -> None:
    times = itertools.chain([0, S // 4, 60 * S], itertools.count(60 * S + 1))
    found: list[tuple[int, int]] = []
    is_noticed = threading.Event()

    def report(*pause: int) -> None:
        found.append((pause[0], pause[1]))
        is_noticed.set()

    with detecting_pauses(report, now_ns=lambda: next(times)):
        assert is_noticed.wait(60)
    assert found == [(S // 4, 60 * S)]


def test_system_that_did_not_settle_is_a_warning():
    final = Phase(name="final", time_ns=0, settled=False, reason="n3 lacks some messages")
    (warning,) = list_warnings(Evidence(phases=((1, final),)))
    assert warning == "the system did not settle after healing: n3 lacks some messages"
