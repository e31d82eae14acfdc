"""Tells whether a daemon's crash only means that it has given up cleanly.

Many workers let a connection error end their process, and rely on being started again. The checker
`logs` calls that a crash. But the rule for tests holds for them too: the error that has ended the
process must be that of the connection, or be raised from it. Here only its traceback is known.
"""

import re
from collections.abc import Sequence

from splitbrain.checkers.every_run.daemon_exits import find_exits, log_lines
from splitbrain.core.evidence import Evidence
from splitbrain.core.verdict import Anomaly
from splitbrain.search.sweep.giving_up import is_name_of_mistake, is_text_of_connection_error

_TRACEBACK = "Traceback (most recent call last)"
_RAISED_FROM = "was the direct cause of the following exception"
_MARGIN_OF_GROUP = re.compile(r"^\s*\| ")
_STATUSES_OF_ERRORS = range(1, 128)
"""The others mean success or a signal."""


def has_daemon_given_up(anomaly: Anomaly, evidence: Evidence, nodes: Sequence[str]) -> bool:
    """Return whether an anomaly is such an ending, after which the daemon was started again.

    nodes: those whose connections the fault may have broken.
    """
    details = anomaly.evidence[0] if anomaly.name == "crash-in-log" and anomaly.evidence else None
    if not isinstance(details, dict) or details.get("stays_down") or details["node"] not in nodes:
        return False
    daemon = (details["node"], details["daemon"])
    log = next((it for it in evidence.logs or () if (it.node, it.daemon) == daemon), None)
    if log is None:
        return False

    # One anomaly stands for all crashes that begin alike, so each exit is examined.
    lines = [*log_lines(log)]
    exits = find_exits(log, has_died=False)
    first_line = 0
    for ending in exits:
        output = lines[first_line : ending.line]
        first_line = ending.line
        if ending.status not in _STATUSES_OF_ERRORS:
            return False
        if any(_TRACEBACK in line for line in output):
            if not _ends_with_connection_error(output):
                return False
        elif not is_text_of_connection_error(ending.last_words.description):
            return False
    is_python = _TRACEBACK in str(details["text"])
    return bool(exits) and (is_python or is_text_of_connection_error(anomaly.signature or ""))


def _ends_with_connection_error(output: Sequence[str]) -> bool:
    """Return whether the last traceback of Python in some lines is that of a connection error."""
    is_clean = is_raised_from_last = is_in_traceback = False
    for line in (_MARGIN_OF_GROUP.sub("", line) for line in output):
        if _TRACEBACK in line:
            is_in_traceback = True
        elif _RAISED_FROM in line:
            is_raised_from_last = True
        elif is_in_traceback and line[:1].strip():  # the frames are indented, the exception is not
            is_wrapper = is_raised_from_last and is_clean
            is_mistake = is_name_of_mistake(line.partition(":")[0])
            is_clean = not is_mistake and (is_wrapper or is_text_of_connection_error(line))
            is_raised_from_last = is_in_traceback = False
    return is_clean
