"""Reads what the SDKs of Antithesis write: one JSON object a line.

Programs that use these SDKs report assertions of three kinds. An `always` assertion fails if its
condition is ever false. A `sometimes` assertion should be true at least once. A `reachability`
assertion marks code that should be reached or, without `must_hit`, must never be. A record is a
*hit* if the program executed the assertion. The result "missed" only says that this record does not
satisfy the assertion; a later one may.
"""

import json
import time
from collections.abc import Iterator, Mapping

from splitbrain.core.host import SHARED, Host
from splitbrain.core.value import Value

FILE = "sdk.jsonl"
# The file on each host to which its daemons write their assertions.
OF_DAEMONS = f"{SHARED}/{FILE}"
DETAILS_LIMIT = 1000
_LINE_SHOWN = 200
_KINDS = ("always", "sometimes", "reachability")
_OVERLAP_BYTES = 4096
"""How many bytes are read a second time, to notice that the file was rewritten."""
_IGNORED_MESSAGE = "Go application under test compiled with CGO enabled"
"""Go's SDK reports a failed assertion with this message in every program that was built without
cgo. It says nothing about the system under test."""

Assertion = dict[str, Value]


def variables(folder: str) -> Mapping[str, str]:
    """Return the environment variables that make an SDK write its assertions into a folder.

    Both are set because some SDKs read only the first, and others only the second.
    """
    return {"ANTITHESIS_OUTPUT_DIR": folder, "ANTITHESIS_SDK_LOCAL_OUTPUT": f"{folder}/{FILE}"}


def assertions_in(data: bytes) -> Iterator[Assertion]:
    """Yield each assertion, with the result "failed", "reached", "missed" or "unreadable"."""
    for line in data.split(b"\n"):
        if b"antithesis_assert" not in line:
            continue
        try:
            record = json.loads(line.decode(errors="replace"), strict=False)["antithesis_assert"]
            kind = record["assert_type"]
            message = _text(record.get("message") or record["id"])
            place = record.get("location") or {}
            where = _text(f"{place['file']}:{place.get('begin_line')}" if place.get("file") else "")
            is_readable = kind in _KINDS and record.get("condition") in (True, False, None)
        except ValueError, KeyError, TypeError, AttributeError, RecursionError:
            is_readable = False

        if not is_readable:
            yield unreadable(line[:_LINE_SHOWN].decode(errors="replace"))
        elif message != _IGNORED_MESSAGE and (result := _judge(record)) is not None:
            assertion: Assertion = {"message": message, "result": result}
            if result == "failed":
                details = json.dumps(record["details"]) if record.get("details") else ""
                assertion["place"] = where
                assertion["details"] = details[:DETAILS_LIMIT]
            yield assertion


def _judge(record: Mapping[str, Value]) -> str | None:
    """Return "failed", "reached" or "missed"; None if it has not failed and need not be reached."""
    # A record without a hit only declares that the assertion exists.
    is_hit = record.get("hit", True)
    is_true = record.get("condition")

    if record["assert_type"] == "reachability":
        must_be_reached = record.get("must_hit", is_true)
        if must_be_reached:
            return "reached" if is_hit else "missed"
        return "failed" if is_hit else None

    if record["assert_type"] == "always" and is_hit and not is_true:
        return "failed"
    if not record.get("must_hit", True):
        return None
    return "reached" if is_hit and is_true else "missed"


def unreadable(why: object) -> Assertion:
    """Return a placeholder assertion which reports that some output could not be read."""
    return {"message": "", "result": "unreadable", "details": _text(why)}


def _text(value: object) -> str:
    return str(value)[:DETAILS_LIMIT].encode(errors="backslashreplace").decode()


class DaemonOutput:
    """Follows the file to which the daemons of a host write their assertions.

    Some SDKs empty the file whenever they start. To notice that, each read begins with the
    *overlap*: the last bytes that were read before, which start at `_offset`.
    """

    def __init__(self, host: Host) -> None:
        self.host = host
        self.is_set_up = False
        """Whether a daemon has said that testing may begin."""
        self._overlap = b""
        self._offset = 0
        self._last_read_s = time.monotonic()

    def news(self, *, is_last: bool = False) -> list[Assertion]:
        """Return the assertions since the last call. Raises: HarnessError.

        Records have no timestamps, so "age_s" is an upper bound: the time since the previous call.

        is_last: no further call will follow, so an unfinished last line is parsed too.
        """
        began_s = time.monotonic()
        data = self.host.get(OF_DAEMONS, offset=self._offset)
        was_rewritten = not data.startswith(self._overlap)
        if was_rewritten:
            self._overlap = b""
            self._offset = 0
            return self.news(is_last=is_last)

        lines = self._take_new_lines(data, is_last=is_last)
        age_s = round(time.monotonic() - self._last_read_s, 3)
        self._last_read_s = began_s
        self.is_set_up |= b'"antithesis_setup"' in lines
        return [{**assertion, "age_s": age_s} for assertion in assertions_in(lines)]

    def _take_new_lines(self, data: bytes, *, is_last: bool) -> bytes:
        """Return the lines after the overlap, and move past them.

        An unfinished line is left for the next read, unless this is the last.
        """
        new_lines = data.removeprefix(self._overlap)
        if not is_last:
            new_lines = new_lines[: new_lines.rfind(b"\n") + 1]

        consumed = self._overlap + new_lines
        self._overlap = consumed[-_OVERLAP_BYTES:]
        self._offset += len(consumed) - len(self._overlap)
        return new_lines
