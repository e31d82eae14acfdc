"""The notes in which the journal records which errors a client has declared to be redirects.

A redirect only sends a client to another node, so reports do not present it as a problem. Errors
are recorded by their form: the text with each word that contains a digit replaced by 0.
"""

import re
from collections.abc import Iterable

from splitbrain.core.journal import Note

FORMS_LIMIT = 20
"""The most forms that one client records, since its errors may quote random text."""
TEXT_LIMIT = 200

_REDIRECT = "redirect"
_WORD_WITH_DIGIT = re.compile(r"\b[^\W\d]*\d\w*")


def error_form(error: str) -> str:
    """Return an error without its numbers and ids, such as the address of the leader."""
    return _WORD_WITH_DIGIT.sub("0", error[:TEXT_LIMIT]).encode(errors="replace").decode()


def redirect_note(form: str, time_ns: int) -> Note:
    """Return the record which says that the errors of a form are redirects."""
    return Note(text="a client was redirected", time_ns=time_ns, data={_REDIRECT: form})


def redirect_forms(notes: Iterable[tuple[int, Note]]) -> frozenset[str]:
    """Return the forms of the declared redirects. notes: with their indexes."""
    payloads = (note.data for _, note in notes if isinstance(note.data, dict))
    return frozenset(str(payload[_REDIRECT]) for payload in payloads if _REDIRECT in payload)
