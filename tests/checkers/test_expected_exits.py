"""Only the lines between a test's action and the exit that it expected are hidden."""

import pytest

from splitbrain.checkers.every_run.expected_exits import blank_expected_exits
from splitbrain.checkers.every_run.log_patterns import DEFECT_EXIT_MARKS
from splitbrain.core.evidence import Log
from splitbrain.core.log_marks import ACTION_MARK, EXPECTED_EXIT_MARK

LINES = {"[": ACTION_MARK, "]": EXPECTED_EXIT_MARK, "!": DEFECT_EXIT_MARKS[-11], "x": "panic"}


@pytest.mark.parametrize(
    ("written", "searched"),
    [
        ("x[x", "x[x"),
        ("[x]x", "___x"),
        ("xxx[xx]xx", "xxx____xx"),
        ("xx[x[xxx]x", "xx[x_____x"),
        ("x[]x]x[x]x", "x__x]x___x"),
        ("x[x!]x", "x[x!]x"),
    ],
)
def test_hidden_lines_become_empty_and_all_others_stay(written, searched):
    log = Log(node="n1", daemon="db", text="\n".join(LINES[sign] for sign in written))
    assert blank_expected_exits(log).text.split("\n") == [LINES.get(sign, "") for sign in searched]
