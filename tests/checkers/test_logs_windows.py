"""A log that is read in pieces gives each matching line once, with the lines around it."""

import pytest
import re2

from splitbrain.checkers.every_run import log_search
from splitbrain.checkers.every_run.log_search import search_log
from splitbrain.core.evidence import Log

LINES = [f"line {number} ends" for number in range(1, 15)]


@pytest.mark.parametrize("following", [1, 3, 4])
def test_the_size_of_the_pieces_changes_no_hit(monkeypatch, following):
    monkeypatch.setattr(log_search, "TRACEBACK_LINES", following)
    text, patterns = "\n".join(LINES), [re2.compile(b"line"), re2.compile(b"ends")]
    expected = [
        (at + 1, ["", *LINES][at], LINES[at : at + 1 + following]) for at in range(len(LINES))
    ]
    for size in (1, 5, 12, 13, 40, 75, len(text)):
        pieces = [text[at : at + size] for at in range(0, len(text), size)]
        hits = search_log(Log(node="n1", daemon="db", text="", whole=pieces), patterns)
        assert [(it.line_number, it.previous_line, it.raw_lines) for it in hits] == expected, size
