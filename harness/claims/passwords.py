"""Masks the passwords of a plan in a copy of its run, which is to be sent to others.

Every password is masked where it follows a name such as `password`, or stands in a URL. A
*distinct* password, one that is unlikely to occur with another meaning, is masked everywhere.
"""

import json
import mmap
import os
import re
import shutil
import zlib
from collections.abc import Collection
from pathlib import Path
from urllib.parse import quote, unquote

from splitbrain.core.journal import FRAME, MAGIC, MARK
from splitbrain.store import history_cache
from splitbrain.util.passwords import NAME, passwords_in

_PASSWORD_PREFIX = rf"""(?:://[^/\s:]{{0,99}}:|(?i:{NAME})[\\"'\s=:,]{{1,40}})"""
_MATCHES_NOTHING = "(?!)"
DISTINCT = 6
"""A shorter password may be any word of a log, so it is masked only after its name or in a URL."""


def mask_passwords(folder: Path, run: Path) -> bool:
    """Mask the run's passwords in all files of a folder; return whether there are any.

    The nodes' data, the compressed history and the coverage cannot be searched, and are removed.
    """
    plan = json.loads((run / "plan.json").read_bytes())
    passwords = {*passwords_in([plan, {"password": os.environ.get("SPLITBRAIN_PASSWORD")}])}
    if not passwords:
        return False
    shutil.rmtree(run / "data", ignore_errors=True)
    for name in (history_cache.NAME, "coverage.json"):
        (run / name).unlink(missing_ok=True)

    pattern = _pattern(passwords, _select_distinct(passwords, json.dumps(plan)))
    for path in folder.rglob("*"):
        if path.is_file() and path.stat().st_size:
            with path.open("r+b") as file, mmap.mmap(file.fileno(), 0) as data:
                _mask(data, pattern)
    return True


def _select_distinct(passwords: Collection[str], plan_text: str) -> list[str]:
    """Return the passwords that are long, are not numbers, and have no other use in the plan.

    For example, "postgres" may be both a password and the name of the system.
    """
    after_prefix = _pattern(passwords, distinct=())
    rest_of_plan = after_prefix.sub(b" password ", plan_text.encode()).decode()
    return [
        password
        for password in passwords
        if len(password) >= DISTINCT and not password.isdigit() and password not in rest_of_plan
    ]


def _pattern(passwords: Collection[str], distinct: Collection[str]) -> re.Pattern[bytes]:
    """Return a pattern in which the one group that matches is the text to mask."""
    after_prefix = rf"{_PASSWORD_PREFIX}({_match_any_spelling(passwords)})(?!\w)"
    anywhere = f"({_match_any_spelling(distinct)})"
    return re.compile(os.fsencode(f"{after_prefix}|{anywhere}"))


def _match_any_spelling(words: Collection[str]) -> str:
    """Return a pattern for the words, also as URLs and JSON escape them."""
    spellings: set[str] = set()
    for word in words:
        for form in (word, unquote(word), quote(word, safe="")):
            spellings.add(form)
            spellings.add(json.dumps(form)[1:-1])
            spellings.add(json.dumps(form, ensure_ascii=False)[1:-1])

    longest_first = sorted(spellings, key=len, reverse=True)
    return "|".join(map(_allow_backslashes, longest_first)) or _MATCHES_NOTHING


def _allow_backslashes(text: str) -> str:
    """Return a pattern for a text whose punctuation Markdown or nested JSON may have escaped."""
    return "".join(char if char.isalnum() else r"\\{0,3}" + re.escape(char) for char in text)


def _mask(data: mmap.mmap, pattern: re.Pattern[bytes]) -> None:
    """Overwrite passwords. Sizes stay as the run recorded them, and numbers stay numbers."""
    spans = [match.span(match.lastindex or 0) for match in pattern.finditer(data)]
    for start, end in spans:
        data[start:end] = (b"9" if data[start:end].isdigit() else b"x") * (end - start)

    is_journal = data[: len(MAGIC)] == MAGIC
    if spans and is_journal:
        _repair_checksums(data)


def _repair_checksums(data: mmap.mmap) -> None:
    """Recompute the checksum in each frame of a changed journal, or it would read as damaged."""
    offset = len(MAGIC)
    while data[offset : offset + len(MARK)] == MARK:
        begin = offset + FRAME.size
        _mark, length, _old_checksum = FRAME.unpack_from(data, offset)
        FRAME.pack_into(data, offset, MARK, length, zlib.crc32(data[begin : begin + length]))
        offset = begin + length
