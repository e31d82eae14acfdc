"""Searches the runs of a store by words, columns of their table, and what happened in them.

raft partition                               both words, in any column
verdict:invalid                              in this column
saw:"trace lead" not:"client write ok"       a behaviour that a run showed, and one that it did not
saw:"trace lead under kill"                  while such a fault was active
"""

import re
from collections.abc import Callable, Mapping

from splitbrain.analysis.coverage.behaviour import masked
from splitbrain.analysis.coverage.coverage import RunCoverage

COLUMNS = (
    *("verdict", "system", "workload", "faults", "bug", "found", "cluster", "seed", "began"),
    *("family", "name", "label", "test", "options"),
)

Matcher = Callable[[Mapping[str, object], RunCoverage], bool | None]
"""Returns whether a row of the table matches, None if that is not known."""

_TERM = re.compile(r'(?:(\w+):)?(?:"([^"]*)"?|(\S+))')
_TIME = re.compile(r"(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)")
_DATE = r"\1-\2-\3 \4:\5:\6"


def matcher(search: str) -> Matcher:
    """Return a function that tells which runs match all terms of a search."""
    terms = [_term(column, quoted or word) for column, quoted, word in _TERM.findall(search)]

    def matches(row: Mapping[str, object], coverage: RunCoverage) -> bool | None:
        answers = {term(row, coverage) for term in terms}

        # One term that fails decides the matter. Otherwise one unknown answer makes it unknown.
        if False in answers:
            return False
        return None if None in answers else True

    return matches


def quoted(term: str) -> str:
    """Return a term as it is typed in the browser: a shell removes the quotes of saw:"a b"."""
    column, colon, text = term.partition(":")
    return f'{column}:"{text}"' if colon and " " in text and '"' not in text else term


def _term(column: str, text: str) -> Matcher:
    """Return the matcher for one term. column: the word before its colon; empty if it has none."""
    text = text.lower()
    if column in ("saw", "not"):
        return _match_behaviour(text, must_occur=column == "saw")
    return _match_text(column, text)


def _match_behaviour(text: str, *, must_occur: bool) -> Matcher:
    behaviour, _, faults = text.partition(" under ")
    behaviour = masked(behaviour).lower()

    def matches(row: Mapping[str, object], coverage: RunCoverage) -> bool | None:
        has_occurred = coverage.saw(behaviour, faults)
        if row["kind"] != "run":
            return False
        if has_occurred is None:
            return None
        return has_occurred if must_occur else not has_occurred

    return matches


def _match_text(column: str, text: str) -> Matcher:
    def matches(row: Mapping[str, object], _coverage: object) -> bool:
        # These two match both as the user gave them, and as reports name them in the label.
        if column in ("system", "workload"):
            system, _, workload = _text(row.get("label", "")).rpartition(" ")
            reported_name = system if column == "system" else workload
            return text in _text(row[column]) or text in reported_name
        if column in row:
            return text in _text(row[column])

        # If the word before the colon is no column, it is part of the text to search for.
        whole = f"{column}:{text}".lower() if column else text
        return any(whole in _text(row.get(name, "")) for name in COLUMNS)

    return matches


def _text(value: object) -> str:
    """Return the text of a cell in lower case; a time also as a date."""
    text = ", ".join(value) if isinstance(value, list) else str(value)
    return f"{text} {_TIME.sub(_DATE, text)}".lower() if _TIME.match(text) else text.lower()
