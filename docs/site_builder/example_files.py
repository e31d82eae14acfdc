"""Shows the files of examples/ in the pages that link to them.

A link to such a file that stands alone in its paragraph is followed by the file's content. On a git
host it stays a link, so no page has a copy that could go out of date.
"""

import re
from pathlib import Path

from pygments.lexers import find_lexer_class_for_filename

_LINK = re.compile(r"(?<=\n\n)\[`[^`]+`\]\(((?:\.\./)+examples/[^)]+)\)\n(?=\n|\Z)")


def with_example_files(page: str) -> str:
    """Return the page with a directive that includes each such file."""
    return _LINK.sub(lambda link: link[0] + _listing(link[1]), page)


def files_named_in(readme: Path) -> str:
    """Return a section for each file of an example that its README names."""
    names = dict.fromkeys(re.findall(r"`([\w.][\w./-]*)`", readme.read_text()))
    return "".join(
        f"\n## `{name}`\n{_listing(name)}" for name in names if (readme.parent / name).is_file()
    )


def _listing(path: str) -> str:
    lexer = find_lexer_class_for_filename(path)
    language = lexer.aliases[0] if lexer else "text"
    return f"\n```{{literalinclude}} {path}\n:language: {language}\n```\n"
