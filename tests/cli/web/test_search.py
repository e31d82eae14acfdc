"""Searches over all runs of a store."""

import pytest

from splitbrain.analysis.coverage.coverage import RunCoverage
from splitbrain.cli.web.search import COLUMNS, matcher, quoted

ROW = dict.fromkeys(COLUMNS, "") | {
    "kind": "run",
    "verdict": "invalid",
    "system": "raft",
    "found": ["linearizable: stale-read"],
    "began": "20261224T181640",
}
SHOWN = {
    "trace lead": ("partition elsewhere",),
    "log etcd # became leader at term #": ("no fault",),
    "client write info timeout": ("no fault",),
}


@pytest.mark.parametrize(
    ("search", "answer", "without_all"),
    [
        ("", True, True),
        ("RAFT stale", True, True),
        ("raft redis", False, False),
        ("verdict:invalid system:raft", True, True),
        ("verdict:raft", False, False),
        ("2026-12-24", True, True),
        ('saw:"trace lead" not:"client write ok"', True, None),
        ('saw:"trace lead under partition"', True, True),
        ('saw:"trace lead under kill"', False, None),
        ('saw:"became leader at term 17"', True, True),
        ('saw:"goal snapshot taken"', True, True),
        ("not:lead", False, False),
        ('not:"client write ok', True, None),
        ('not:"client write ok" redis', False, False),
    ],
)
def test_what_matches(search: str, answer: bool, without_all: bool | None) -> None:
    """without_all: the answer for a run of which some behaviours are not known."""
    match = matcher(search)
    assert match(ROW, RunCoverage(SHOWN, ("snapshot taken",), complete=True)) is answer
    assert match(ROW, RunCoverage(SHOWN, ("snapshot taken",))) is without_all


def test_campaigns_match_no_question() -> None:
    assert matcher("not:lead")({**ROW, "kind": "campaign"}, RunCoverage()) is False


def test_a_shell_may_remove_the_quotes() -> None:
    assert quoted("saw:trace lead") == 'saw:"trace lead"'
    assert quoted('saw:"a b" not:c') == 'saw:"a b" not:c'
