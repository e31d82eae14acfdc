"""Shows the files of examples/ in the pages that link to them.

A link to such a file that stands alone in its paragraph is followed by the file's content. On a git
host it stays a link, so no page has a copy that could go out of date.
"""

from __future__ import annotations

import re

from pygments.lexers import find_lexer_class_for_filename

_LINK = re.compile(r"(?<=\n\n)\[`[^`]+`\]\(((?:\.\./)+examples/[^)]+)\)\n(?=\n|\Z)")


def with_example_files(page: str) -> str:
    """Return the page with a directive that includes each such file."""
    return _LINK.sub(_listing, page)


def _listing(link: re.Match[str]) -> str:
    path = link[1]
    lexer = find_lexer_class_for_filename(path)
    language = lexer.aliases[0] if lexer else "text"
    return f"{link[0]}\n```{{literalinclude}} {path}\n:language: {language}\n```\n"
