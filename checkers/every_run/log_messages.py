"""The message in a line of a log, without what differs between nodes and runs.

Loggers and supervisors put times, levels and process ids before a line, and the message itself has
counts, addresses and file names. All of these are removed so that two crashes can be compared.
The rules are heuristics: an id that consists only of letters looks like a word, and stays.
"""

import json
import re
from collections.abc import Mapping, Sequence
from functools import lru_cache

LINE_LIMIT = 2_000
"""Number of characters of a line that are searched."""

_COLOUR = re.compile(r"\x1b\[[0-?]*[ -/]*[@-~]")
_MONTH = r"(?:Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)"
_TIME = (
    r"(?:(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun),? )?"
    rf"(?:\d{{4}}[-/]\d\d[-/]\d\d[ T]|\d\d?[ -]{_MONTH}[ -]\d{{4}}[ :]+|{_MONTH} +\d\d? )?"
    r"\d\d?:\d\d:\d\d(?:[.,]\d+)?(?:Z| ?[+-]\d\d:?\d\d| UTC)?"
)
_PREFIX_PARTS = (
    rf"{_TIME}:?",
    r"\d+\.\d{3,}",  # seconds
    r"\[(?!signal |Errno )[^\]]{0,100}\]+:?",
    r"(?:TRACE|DEBUG|INFO|WARN|WARNING|ERROR|FATAL|CRITICAL)(?: -)?",
    r"[\w.-]{1,60} +\|",  # Compose
    r"(?:[\w.-]{1,60} )?[\w.-]{1,60}\[\d+\]:",  # syslog
    r"std(?:err|out)(?: [FP]|:)",  # Kubernetes
    r"[IWEF]\d{4} [\d:.]+(?: +\d+)? [\w.-]+:\d+\]",  # glog
    r"\d+:[CMSX]",  # Redis
    r"(?:time|ts|level)=(?:\"[^\"]*\"|\S+)",  # logfmt
)
_PART = rf"(?:{'|'.join(_PREFIX_PARTS)})(?:\s|$)"
_PREFIX = re.compile(rf"(?:{_PART}(?: {{0,2}}{_PART}){{0,8}})?")
# Matches the first words of a runtime's crash report, such as a Go panic or a Python traceback.
_REPORT_START = re.compile(
    r"(?<![^\s\]])(?:panic: |fatal error: |thread '|terminate called "
    r"|Exception in thread (?!Thread\[)"
    r"|(?:  \+ Exception Group )?Traceback \(most|Fatal Python error|==\d+==|SIG[A-Z]{3,4}: )"
)

_PATH = re.compile(r"(?<![\w/.@+~-])(?:(?:[\w.@+~-]*/){2,}|\.?/)([\w.@+~-]+)")
_FILE_NAME = re.compile(r"(?<![\w.-])[\w.-]+\.(?:tmp|temp|part)\b|\.?\btmp[\w.]{6,}")
_VARYING = re.compile(
    rf"{_TIME}|\b[0-9a-fA-F]{{8}}(?:-[0-9a-fA-F]{{4}}){{3}}-[0-9a-fA-F]{{12}}\b"
    r"|\b0x[0-9a-fA-F]+|\b(?:\d+(?:\.\d+)?(?:[nuµm]?s|m|h| ?[kKMG]i?B)){1,3}\b"
    r"|\bb'[^']*'|\bb\"[^\"]*\""
)
"""Matches times, UUIDs, addresses, durations, sizes and byte strings."""
_WORD = re.compile(r"(?i:\b(?:signal|errno|os error|status):? \d{1,3}\b)|[A-Za-z0-9]+")
"""Matches a word, or a phrase such as "signal 11", whose number is to be kept."""
_NAME_WITH_WIDTH = re.compile(r"(?i:u?int|float|[uif]|utf|crc|sha|base)(?:8|16|32|64|128|256)")
"""Matches names such as "uint64" or "sha256", whose digits are the same in every run."""
_HEXADECIMAL = re.compile(r"[0-9a-fA-F]+")
_NUMBERS = re.compile(r"(?:(?<!\w)-)?\bN(?:[-.:, /]{1,3}N\b)*\b")
"""Matches what is left of a list or an address, such as N.N.N.N:N, which becomes a single N."""
_ID_LENGTH = 8
"""A word of at least this length with only the letters a to f is taken for a hexadecimal id, since
no English word of that length consists of them."""


@lru_cache(1024)  # the lines after one report are read again for the next
def strip_prefix(line: str) -> str:
    """Return a line without colours and the prefixes of common loggers; its indentation stays."""
    return _PREFIX.sub("", _strip_colours(line), count=1)


def strip_report_prefixes(lines: Sequence[str]) -> list[str]:
    """Return the lines of a crash report as the language's runtime wrote them.

    Any text before the start of the report, such as "panic: ", counts as a logger's prefix. This
    also removes prefixes in formats that `strip_prefix` does not know.
    """
    first = _strip_colours(lines[0])
    start = None if parse_json_fields(lines[0]) else _REPORT_START.search(first)
    if start is None or start.start() == 0:
        return [strip_prefix(line) for line in lines]

    # Later lines probably have the same prefix, with other numbers in it.
    prefix = first[: start.start()]
    escaped_prefix = re.escape(prefix.removesuffix(" "))
    same_prefix = re.compile(re.sub(r"\d+", r"\\d+", escaped_prefix) + " ?")
    stripped = [first[start.start() :]]
    for line in map(_strip_colours, lines[1:]):
        repeated = same_prefix.match(line)
        stripped.append(line[repeated.end() :] if repeated else strip_prefix(line))
    return stripped


def parse_json_fields(line: str) -> Mapping[str, object]:
    """Return the fields of a line of a structured log; none if it is plain text."""
    if not line.startswith('{"'):
        return {}
    try:
        fields: dict[str, object] = json.loads(line)
    except ValueError, RecursionError:
        return {}
    return fields


def normalise_message(message: str) -> str:
    """Return a message with N for each number, time and id, and with paths cut to file names.

    For example, "cannot read /data/n1/wal at offset 4096" becomes "cannot read wal at offset N".
    """
    text = _VARYING.sub("N", message[:LINE_LIMIT])
    text = _PATH.sub(lambda path: _normalise_file_name(path[1]), text)
    text = _FILE_NAME.sub("N.tmp", text)
    text = _WORD.sub(lambda word: _normalise_word(word[0]), text)
    return " ".join(_NUMBERS.sub("N", text).split())


def _normalise_word(word: str) -> str:
    if " " in word or _NAME_WITH_WIDTH.fullmatch(word):
        return word  # the number of a signal or an error says what happened
    if word.isalpha():
        return "N" if len(word) >= _ID_LENGTH and _HEXADECIMAL.fullmatch(word) else word
    return word if word.endswith(("Error", "Exception")) else "N"


def _normalise_file_name(name: str) -> str:
    """Replace the parts in mixed case, which is how `mkstemp` and its like fill in a name."""

    def replace_random_part(part: re.Match[str]) -> str:
        is_word = part[0].islower() or part[0].isupper() or part[0].istitle()
        return part[0] if is_word or part[0].startswith("tmp") else "N"

    return re.sub(r"[A-Za-z0-9]+", replace_random_part, name)


def _strip_colours(line: str) -> str:
    return _COLOUR.sub("", line[:LINE_LIMIT]).rstrip("\r")
