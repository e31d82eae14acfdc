"""Recognises the format of a history by the file's name or its content."""

import codecs
import re
from itertools import islice
from pathlib import Path

from splitbrain.core.errors import MalformedHistoryError, UsageError
from splitbrain.formats import known_formats as known
from splitbrain.formats.field_names import find_known_columns, has_operation_columns
from splitbrain.formats.header import START as HEADER
from splitbrain.formats.known_formats import Format
from splitbrain.formats.lines import blocks, lines

_LINES_LOOKED_AT = 50
_BEGINNING_BYTES = 64 * 1024

_ARRAY = re.compile(rb"\[\s*\{")
_ETCD = rb'\{\s*"ClientId"\s*:(?![^{}]*\{[^{}]*"Op")'
"""etcd's reports begin with "ClientId". So do Porcupine's own, but their input has an "Op"."""
# Matches a history of the checker dbcop: nested arrays of transactions that name a "variable".
_DBCOP = rb'(?s)(?:\{.*?"data"\s*:\s*)?\[[\s\[\],]*\{\s*"(?:events|committed)".*?"variable"'
_FIELD = re.compile(rb'"([^"\\]{1,40})"\s*:')
_INVOCATION = re.compile(rb'"type"\s*:\s*"(?:\s|\\[tnr])*:?(?i:invoke)(?:\s|\\[tnr])*"')

_JEPSEN_HISTORIES = ("history.edn", "history.txt", "jepsen.log")
_JEPSEN_STORES = ("test.jepsen", "test.fressian")
_JEPSEN_STORE_MAGIC = b"JEPSEN"

_LOGGED = re.compile(r"\b(?:INFO|WARN|ERROR|DEBUG)\b.{0,200}\bjepsen\b")
"""Matches a line logged by Jepsen."""

_EDN = re.compile(r"[\[(,\s]*(?:\{\s*:|#(?:[a-zA-Z:]|_\s*\{)|\^[:{])")
"""Matches a map of EDN, also after a tag, metadata or `#_`, and in a vector or a list."""


def detect_format(path: Path) -> Format:
    """Return the format of a file.

    The suffix usually decides, except that the content tells the kinds of JSON apart. Otherwise the
    first bytes and lines are examined, and finally the whole file is searched for Jepsen's log.
    Raises: UsageError if neither its name nor its content shows it, MalformedHistoryError if it is
    not text.
    """
    suffix = path.suffix.lower()
    file_format = next((item for item in known.KNOWN if suffix in item.suffixes), None)
    first_bytes = _read_beginning(path) if path.is_file() else b""
    if file_format in (None, known.JSON_LINES):
        file_format = _detect_json_format(first_bytes, path) or file_format
    if file_format is not None and first_bytes:
        return file_format
    _require_text(path, first_bytes)
    if first_bytes.startswith(b"PK"):  # a workbook is a ZIP file
        return known.EXCEL
    return _detect_text_format(path, first_bytes)


def _detect_text_format(path: Path, first_bytes: bytes) -> Format:
    """Return the format of a text by its lines. Raises: UsageError if it has no known format."""
    from splitbrain.formats.readers.jepsen_log import OPERATION  # noqa: PLC0415 - slow to import
    from splitbrain.formats.readers.spreadsheet import is_table  # noqa: PLC0415

    file_format = known.CSV if is_table(first_bytes) else _by_first_lines(path)
    if path.suffix.lower() == ".edn":
        return known.JEPSEN_LOG if file_format is known.JEPSEN_LOG else known.EDN
    if file_format is None and any(OPERATION.search(block) for _, block in blocks(path)):
        file_format = known.JEPSEN_LOG
    if file_format is None:
        names = ", ".join(item.name for item in known.KNOWN)
        raise UsageError(f"{path} has no known history format; known: {names}")
    return file_format


def history_in(folder: Path) -> Path:
    """Return the history in the directory of a Jepsen test, such as store/TEST/latest.

    Raises: UsageError when there is none.
    """
    for name in _JEPSEN_HISTORIES:
        if (folder / name).is_file():
            return folder / name
    message = f"{folder} is not a run directory: its journal is missing"
    if (folder / "latest").is_dir():
        message = f"{folder} contains several runs: name one, such as {folder / 'latest'}"
    elif any((folder / name).exists() for name in _JEPSEN_STORES):
        message = f"{folder}: history.edn is missing; Jepsen writes it at the end of a test"
    raise UsageError(message)


def _require_text(path: Path, first_bytes: bytes) -> None:
    """Refuse Jepsen's binary stores and empty files."""
    if first_bytes.startswith(_JEPSEN_STORE_MAGIC) or path.suffix == ".fressian":
        raise UsageError(f"{path} is Jepsen's binary store: use history.edn in the same directory")
    if path.is_file() and not first_bytes.strip():
        raise MalformedHistoryError("the file is empty", path=path)


def _read_beginning(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(_BEGINNING_BYTES).removeprefix(codecs.BOM_UTF8)


def _detect_json_format(first_bytes: bytes, path: Path) -> Format | None:
    """Return the format of a text that begins with JSON; None for other texts.

    Raises: MalformedHistoryError for a printed Python dict.
    """
    text = first_bytes.lstrip()
    if re.match(_ETCD, text):
        return known.ETCD
    if re.match(_DBCOP, text):
        return known.DBCOP
    if re.match(rb"\{\s*'", text):
        message = "this is a printed Python dict, not JSON: write it with json.dumps(event)"
        raise MalformedHistoryError(message, path=path, line=1)
    if not re.match(rb'(?:\[\s*)?\{\s*"', text):
        return None
    if not _INVOCATION.search(text) and _has_operations(text):
        return known.JSON_OPERATIONS
    return known.JSON_LINES if _has_one_object_per_line(text) else known.JSON


def _has_operations(text: bytes) -> bool:
    """Return whether the field names suggest one object for each whole operation.

    The alternative is two events for each operation: its invocation and its completion.
    """
    names = {name.decode(errors="replace") for name in _FIELD.findall(text)}
    return has_operation_columns(find_known_columns(sorted(names)))


def _has_one_object_per_line(text: bytes) -> bool:
    """Return whether the beginning of a file looks like JSON Lines, and not one document."""
    first, newline, rest = text.partition(b"\n")
    if text.startswith(b"["):
        return False
    if not rest.strip() and _ARRAY.search(first) and not first.startswith(HEADER.encode()):
        return False  # all events are in an array within one object

    # A first line that is too long to see its end is assumed to hold one object.
    has_whole_line = newline or len(text) < _BEGINNING_BYTES // 2
    return not has_whole_line or first.rstrip().endswith(b"}")


def _by_first_lines(path: Path) -> Format | None:
    """Return the format of the first lines; EDN maps count only if no other text precedes them.

    Jepsen's log prints the whole test as an EDN map before the first operation, and must not be
    mistaken for an EDN history because of that.
    """
    follows_text = False
    for _, text in islice(lines(path), _LINES_LOOKED_AT):
        file_format = _detect_line_format(text.strip())
        is_edn = file_format in (known.EDN, known.PORCUPINE_KV)
        if file_format is not None and not (is_edn and follows_text):
            return file_format
        follows_text = follows_text or _has_content(text)
    return None


def _has_content(line: str) -> bool:
    """Return whether a line has more than blanks, opening brackets and an EDN comment."""
    before_comment, _, _ = line.strip("[(, \t\r").partition(";")
    return bool(before_comment.strip())


def _detect_line_format(text: str) -> Format | None:
    from splitbrain.formats.readers.awdit import MICRO_OPERATION, PLUME  # noqa: PLC0415
    from splitbrain.formats.readers.jepsen_log import OPERATION  # noqa: PLC0415

    # An event of EDN may have the type :INFO, and mention Jepsen.
    if (_LOGGED.search(text) and not _EDN.match(text)) or OPERATION.match(text.encode()):
        return known.JEPSEN_LOG
    if MICRO_OPERATION.fullmatch(text):
        return known.AWDIT
    if PLUME.fullmatch(text):
        return known.PLUME
    if text.startswith('{"'):
        return known.JSON_LINES
    if _EDN.match(text):
        return known.PORCUPINE_KV if _is_porcupine_kv_event(text) else known.EDN
    return None


def _is_porcupine_kv_event(text: str) -> bool:
    return ":key" in text and any(f":f :{name}" in text for name in ("get", "put", "append"))
