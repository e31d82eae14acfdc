"""What the screening of an image, its trial and the real fault add up to. No hosts are started."""

from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from made_recordings import record, survey, write

from splitbrain.core.crash_states import Recovery, Trouble
from splitbrain.core.file_operations import OUTSIDE, Unseen
from splitbrain.engine.store.sweep_file import Outcome, Trial, Try
from splitbrain.search.sweep import files
from splitbrain.search.sweep.image_probes import ImageTrial, Notes
from splitbrain.search.sweep.kind import Recording

LOSS = Recovery(trouble=Trouble(symptom="lost-write", text="gone", signature="wrong data"))
FAILED = Try(outcome=Outcome.FAILED, symptom="lost-write", text="lost-write: gone", is_final=True)
PASSED, MISSED = Try(outcome=Outcome.SURVIVED), Try(outcome=Outcome.NOT_REACHED)
ELSEWHERE = (Unseen(OUTSIDE, "/etc/state", 0, 500, is_made_up_for=True),)


@pytest.fixture
def sweep(monkeypatch, tmp_path):
    """Return a function that performs one trial on the only set of machines."""

    def perform(name, recovery, reruns=(), *, has_check=False, unseen=(), **arguments):
        calls = record(write(3000), write(4000, b"x" * 5000), unseen=unseen)
        found = survey(calls, **{"requests": [(2900, 3100)]} | arguments)
        monkeypatch.setattr(files, "survey_files", lambda *_, **_options: found)
        users, results = [], [*reruns]

        def screen(*_):
            users.append("screening")
            return recovery

        def run_test(probe):
            assert not users, "the machines are in use"
            return FAILED if isinstance(probe, ImageTrial) else results.pop(0)

        monkeypatch.setattr(files, "Screeners", lambda: Mock(screen=screen, release=users.clear))
        bench = SimpleNamespace(folder=tmp_path / "try", run_test=run_test, make_command=str)
        bench.open_another = lambda: bench
        kind = files.Files()
        gaps = kind.survey([Recording(Notes((), None, has_check), Path())]).gaps
        fault, point = name.split("@")
        result = kind.perform(Trial(fault=fault, point=point), bench)
        assert not results
        return result, gaps

    return perform


@pytest.mark.parametrize(
    ("name", "reruns", "outcome", "proof"),
    [
        ("kill@end", [PASSED] * 3, Outcome.UNKNOWN, ""),
        ("kill@end", [PASSED, MISSED], Outcome.UNKNOWN, ""),
        ("kill@end", [PASSED, FAILED], Outcome.FAILED, "confirmed"),
        ("kill@end", [MISSED], Outcome.FAILED, "only modelled"),
        ("kill@end", [Try(outcome=Outcome.UNKNOWN)], Outcome.FAILED, "only modelled"),
        ("data-lost@end", [PASSED], Outcome.FAILED, "only modelled"),
        ("torn-write@n1/write/log/2", [], Outcome.FAILED, "only modelled"),
    ],
)
def test_only_real_kills_that_pass_make_a_finding_unknown(sweep, name, reruns, outcome, proof):
    result, _ = sweep(name, LOSS, reruns)
    assert (result.outcome, result.confirmation.partition(":")[0]) == (outcome, proof)
    assert result.is_final


@pytest.mark.parametrize(("rerun", "outcome"), [(MISSED, "unknown"), (FAILED, "failed")])
def test_an_image_that_lacks_a_synced_file_accuses_only_with_a_real_fault(sweep, rerun, outcome):
    result, _ = sweep("data-lost@end", LOSS, [rerun], unseen=ELSEWHERE)
    assert result.outcome == outcome
    assert ("lacks /etc/state" in result.text) is (outcome == "unknown")


@pytest.mark.parametrize(
    ("name", "recovery", "has_check", "outcome"),
    [
        ("kill@end", Recovery(has_read=True), False, Outcome.SURVIVED),
        ("kill@end", Recovery(has_read=True, first_exit="bye"), False, Outcome.SECOND_ATTEMPT),
        ("kill@end", Recovery(), True, Outcome.SURVIVED),
        ("kill@end", Recovery(), False, Outcome.UNKNOWN),
        ("kill@n1/write/log/1", Recovery(), False, Outcome.SURVIVED),
    ],
)
def test_an_image_with_data_passes_only_if_that_was_judged(
    sweep, name, recovery, has_check, outcome
):
    result, gaps = sweep(name, recovery, has_check=has_check)
    assert (result.outcome, gaps) == (outcome, {})


def test_a_test_that_can_judge_no_data_has_one_gap_and_its_starts_are_still_checked(sweep):
    result, gaps = sweep("kill@end", Recovery(), requests=[])
    assert (result.outcome, [*gaps]) == (Outcome.SURVIVED, ["data"])
    assert sweep("kill@end", LOSS, [FAILED], requests=[])[0].outcome is Outcome.FAILED
