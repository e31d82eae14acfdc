"""A backlog is draining while anything about it changes, whatever the shape or wording."""

import pytest
from analysis.recovery.defective_store import BOUND_S
from analysis.recovery.late_stores import make_plan
from analysis.recovery.order_store import plan_for

from splitbrain.analysis.recovery.progress import Progress, normalize_answer
from splitbrain.engine.controller.final.final_phase import FinalPhase
from splitbrain.runs.simulate import simulate

NOW_S = 1_800_000_000


@pytest.mark.parametrize(
    ("earlier", "later", "is_draining"),
    [
        ("81 are waiting, 43 are done", "80 are waiting, 44 are done", True),
        ("lag 81ms", "lag 80ms", True),
        ("0.5 s behind", "0.25 s behind", True),
        ("1,000 jobs", "999 jobs", True),
        ("n1 lacks 5, n2 lacks 7", "n2 lacks 7", True),
        ("81 are waiting", "81 are waiting", False),
        ("2,999 jobs", "3,000 jobs", False),
        ("n12 is behind", "n11 is behind", False),
        ("no leader for 1.9 s", "no leader for 2.0 s", False),
        ("2027-01-02 10:00:59 no leader", "2027-01-02 10:01:00 no leader", False),
    ],
)
def test_a_report_shows_progress_if_a_number_falls(earlier, later, is_draining):
    progress = Progress(patience_s=5)
    progress.note_report(earlier, at_s=0)
    progress.note_report(later, at_s=1)
    assert progress.is_draining(2) == is_draining
    assert not progress.is_draining(6)


def test_a_number_that_only_swings_is_no_progress():
    progress = Progress(patience_s=5)
    for at_s in range(10):
        progress.note_report(f"{at_s % 2 + 7} jobs", at_s)
    assert not progress.is_draining(10)


@pytest.mark.parametrize(
    ("earlier", "later", "is_new"),
    [
        (57, 58, True),
        ({"count": 57}, {"count": 58}, True),
        ({"output": "57 orders"}, {"output": "58 orders"}, True),
        ({"sold": 1, "left": 2}, {"sold": 2, "left": 1}, True),
        (["open", "open", "paid"], ["open", "paid", "paid"], True),
        ({"applied_until": NOW_S - 900}, {"applied_until": NOW_S - 800}, True),
        (NOW_S, NOW_S + 1, True),
        ({"items": [1, 2]}, {"items": [2, 1]}, False),
        ({"at": NOW_S + 0.5}, {"at": NOW_S + 1.5}, False),
        ({"at": "2027-01-02T10:00:59.1Z"}, {"at": "2027-01-02T10:01:00Z"}, False),
    ],
)
def test_an_answer_is_new_unless_only_its_order_or_time_differs(earlier, later, is_new):
    assert (normalize_answer(earlier, NOW_S) != normalize_answer(later, NOW_S)) == is_new


@pytest.mark.thorough
def test_the_time_in_an_answer_hides_no_loss():
    assert simulate(make_plan("ForgetfulWithClock", "Orders")).verdicts["audited"].anomalies


@pytest.mark.parametrize(("store", "status"), [("Backlog", "unknown"), ("Forgetful", "invalid")])
def test_a_run_that_ends_early_accuses_no_draining_backlog(store, status, monkeypatch):
    def must_end(phase):
        return phase.run.now_s() > phase.run.healed_s + BOUND_S - 0.5

    monkeypatch.setattr(FinalPhase, "_must_end", must_end)
    run = simulate(plan_for(store, "Orders", {"amount": 3 * BOUND_S}))
    assert run.verdicts["audited"].status == status
