"""Guesses whether a log line is an error or a warning. Reports colour and choose lines by that.

A line that names its level is believed. Any other is judged by its words.
"""

import re
from typing import Literal

Level = Literal["", "warning", "error"]

LEVEL_WITHIN = 60
"""A line names its level within this many characters."""
WORDS_WITHIN = 300

_NAMED_LEVEL = re.compile(
    r"\b(TRACE|DEBUG|DBG|INFO|INF|NOTICE|LOG|WARN|WARNING|WRN|ERROR|ERR|SEVERE|CRITICAL|FATAL|PANIC)\b"
    r"|(?i:(?:^|\[|level=)(debug|info|note|notice|warn|warning|error|fatal|panic)(?:[:\] ]))"
    r"|^([DINWEC]) \| "
)
_WARNING_LEVELS = ("W",)
_ERROR_LEVELS = ("E", "SEVERE", "C", "FATAL", "PANIC")
"""These two have the beginnings of names, since some logs have only a letter."""
_ERROR_WORDS = re.compile(
    r"(?i)\b(?:errors?|fail(?:s|ed|ure)?|fatal|panic(?:ked)?|crash(?:ed)?|cannot|can't|could not"
    r"|unable|denied|corrupt(?:ed|ion)?|invalid|assertion|segmentation|out of memory|no space"
    r"|end(?:s|ed) by itself)\b|(?-i:\w(?:Error|Exception)\b|^Traceback )"
)
_WARNING_WORDS = re.compile(
    r"(?i)\b(?:warning|lost|refus(?:ed|ing)|reject(?:ed|ing)|timed? ?out|exceed(?:s|ed)|unreachable"
    r"|ignor(?:ed|ing)|dropp(?:ed|ing)|mismatch)\b"
)


def guess_level(text: str) -> Level:
    """Return the level of a line without its timestamp; empty for an ordinary one."""
    if named := _NAMED_LEVEL.search(text, 0, LEVEL_WITHIN):
        name = named[named.lastindex or 0].upper()
        if name.startswith(_ERROR_LEVELS):
            return "error"
        return "warning" if name.startswith(_WARNING_LEVELS) else ""
    if _ERROR_WORDS.search(text, 0, WORDS_WITHIN):
        return "error"
    return "warning" if _WARNING_WORDS.search(text, 0, WORDS_WITHIN) else ""
