"""Finds in a log where its daemon exited, and what it wrote last.

A log spans all restarts of a daemon, and splitbrain adds a line whenever it exits by itself. A
crash may be thousands of lines before that, since runtimes print every frame of every thread. So
the distance to an exit is counted in messages: lines that are no part of a stack.

The lines that splitbrain adds are called *marks*. A *status mark* gives the exit status. A *restart
mark* has no status, and is written when a daemon is restarted automatically. One exit may have
both, in this order.
"""

import re
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import islice

from splitbrain.checkers.every_run.crash_reports import FATAL_SIGNAL, Crash, read_crash
from splitbrain.checkers.every_run.log_messages import LINE_LIMIT, strip_prefix
from splitbrain.checkers.every_run.stack_frames import is_part_of_stack, parse_logged_stack
from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.rules import Rule, recorded_rules

LAST_MESSAGES = 5
"""A crash report among this many last messages of a process is taken to have ended it."""
_KEPT_LINES = 50_000
"""How many lines before an exit are examined: enough for the stacks of thousands of goroutines."""
_REPORT_LINES = 200
"""How many lines of a crash report are read: enough to reach the innermost stack frames."""
_HANDLER_LINES = 2_000
"""How many lines of diagnostics a signal handler may print after its stack."""
_SIGNALS = {4: "SIGILL", 6: "SIGABRT", 7: "SIGBUS", 8: "SIGFPE", 11: "SIGSEGV", 13: "SIGPIPE"}
"""The names of fatal signals, by their numbers on the nodes, which run Linux."""
_SIGNAL_BY_STATUS: dict[int | None, str] = {
    status: name for number, name in _SIGNALS.items() for status in (-number, 128 + number)
}
"""Death by signal N is the exit status -N, or 128 + N from shells and container engines."""

_MARK = re.compile(
    r"splitbrain: (?:it|the container) ended by itself(?! with status 1(?:37|43))"
    r"(?: with status (?P<status>-?\d{1,3}))?(?: at Unix time (?P<time>\d{1,11}\.\d+))?"
)
"""Matches both kinds of mark. The statuses 137 and 143 do not match, since they mean that
somebody sent SIGKILL or SIGTERM."""
_FATAL = re.compile(r"(?i:(?<!non-)\b(?:fatal|panic|critical)\b)|\[FTL\]|^F\d{4} ")
_ERROR = re.compile(r"(?i)error|fail|cannot|corrupt|invalid|assert|abort|unexpected|overflow")
_CRASH_DUMP = "Crash dump is being written to"
"""The last line that the runtime of Erlang writes."""
_FAREWELL = re.compile(
    r"(?i)\W*(?:\w+:? )?(?:exit(?:ing|ed)?|shut(?:ting)? ?down|stopp(?:ed|ing)|closing|bye)\b[^:]*$"
)
"""Matches last messages that give no reason, such as "shutting down"."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Exit:
    """The end of one process of a daemon."""

    line: int
    """The line number of the exit's mark. If the log ends without a mark, one past its last
    line."""
    last_messages_line: int
    """The number of the line at which its last messages begin."""
    status: int | None
    """The exit status, which is negative for a signal; None if no mark gives it."""
    wall_ns: int | None
    """When it happened, by the node's clock without the skew of faults."""
    last_words: Crash
    """Why it ended, for a process that wrote no report of a crash."""


def log_lines(log: Log) -> Iterator[str]:
    """Yield all lines of a log, however long it is."""
    unfinished_line = ""
    for piece in log.pieces():
        *lines, unfinished_line = (unfinished_line[:LINE_LIMIT] + piece).split("\n")
        yield from lines
    yield unfinished_line


def find_exits(log: Log, *, has_died: bool) -> Sequence[Exit]:
    """Return the exits in a log. has_died: the daemon did not run when the log was collected."""
    exits: list[Exit] = []
    output: deque[str] = deque(maxlen=_KEPT_LINES)  # the lines since the last exit
    line_number = 0
    last_mark = None  # its kind, "status" or "restart"
    for line_number, line in enumerate(log_lines(log), 1):
        mark = _MARK.search(line)
        if mark is None:
            output.append(line)
            continue

        kind = "restart" if mark["status"] is None else "status"
        if kind == "restart" and last_mark == "status":
            # This exit is already listed. A blank line keeps the line numbers right.
            output.append("")
        else:
            # If the daemon's last line lacks a newline, the mark continues that line.
            output.append(line[: mark.start()])
            exits.append(_build_exit([*output], line_number, mark))
            output.clear()
        last_mark = kind

    ends_with_mark = bool(exits) and not any(map(str.strip, output))
    if has_died and not ends_with_mark:
        unmarked_exit = _build_exit([*output, ""], line_number + 1, None)
        # In a crash loop, the log may end while the next process starts. So after a restart, only a
        # stack trace shows another exit.
        if last_mark != "restart" or unmarked_exit.last_words.frames:
            exits.append(unmarked_exit)
    return exits


def find_all_exits(log: Log, *, has_died: bool) -> Sequence[Exit]:
    """Return the exits of `find_exits`, and those that only the daemon's runtime has reported.

    A start script may hide an exit. That of RabbitMQ returns 0, and leaves a helper running.
    """
    exits = [*find_exits(log, has_died=has_died)]
    for number, line in enumerate(log_lines(log), 1):
        if not line.startswith(_CRASH_DUMP):
            continue
        if not any(ending.last_messages_line <= number <= ending.line for ending in exits):
            exits.append(
                Exit(
                    line=number,
                    last_messages_line=number - LAST_MESSAGES,
                    status=None,
                    wall_ns=None,
                    last_words=Crash(_CRASH_DUMP),
                )
            )
    return sorted(exits, key=lambda ending: ending.line)


def describe_unnoticed_exits(logs: Sequence[Log], evidence: Evidence) -> Iterator[str]:
    """Yield a warning for each daemon that exited by itself without the run noticing.

    This happens when the healing of a later fault starts the daemon again. Daemons that were still
    down after the load, or were restarted automatically, are left to the checker `recovery`.
    """
    if evidence.phase_start_ns("final") is None:
        return
    rules = (Rule.RESTARTED_DAEMON, Rule.ENDED_DAEMON, Rule.DOWN_DAEMON)
    noticed = {(record.node, record.daemon) for record in recorded_rules(evidence.notes, *rules)}

    for log in logs:
        marks = (mark for piece in log.pieces() for mark in _MARK.finditer(piece))
        statuses = {mark["status"] for mark in marks}
        has_restart_mark = None in statuses
        if statuses and not has_restart_mark and (log.node, log.daemon) not in noticed:
            what = f"the daemon {log.daemon} on {log.node} exited by itself, and ran again later"
            for first_exit in find_exits(log, has_died=False)[:1]:
                yield f"{what}: {first_exit.last_words.description}"


def _build_exit(output: Sequence[str], line: int, mark: re.Match[str] | None) -> Exit:
    """Return the exit after a process's output, whose last line has this number."""
    message_indexes = _find_last_messages(output)
    # The indexes are ordered latest first. If there are fewer than `LAST_MESSAGES`, the whole
    # output counts as the last messages.
    first_message_index = message_indexes[-1] if len(message_indexes) == LAST_MESSAGES else 0
    first_output_line = line - len(output) + 1
    status = int(mark["status"]) if mark and mark["status"] else None
    return Exit(
        line=line,
        last_messages_line=first_output_line + first_message_index,
        status=status,
        wall_ns=int(float(mark["time"]) * 1e9) if mark and mark["time"] else None,
        last_words=_find_last_words(output, message_indexes, status),
    )


def _find_last_messages(output: Sequence[str]) -> list[int]:
    """Return the indexes of the last few lines that are no part of a stack, the latest first."""
    message_indexes = (
        index
        for index in reversed(range(_find_end_before_usage(output)))
        if not is_part_of_stack(strip_prefix(output[index]).removeprefix("# "))
    )
    return [*islice(message_indexes, LAST_MESSAGES)]


def _find_end_before_usage(output: Sequence[str]) -> int:
    """Return the index at which a trailing help text begins, or else the length of the output.

    Many programs print "Usage: ..." and their options after an error. Those lines must not count as
    the last messages, or they would hide the error.
    """
    for index in reversed(range(max(1, len(output) - _REPORT_LINES), len(output))):
        line = output[index].rstrip()
        if line.lower().startswith("usage"):
            return index if _ERROR.search(output[index - 1][:LINE_LIMIT]) else len(output)
        if line and not (line[0].isspace() or line.endswith(":")):  # neither option nor heading
            break
    return len(output)


def _find_last_words(
    output: Sequence[str], message_indexes: Sequence[int], status: int | None
) -> Crash:
    """Return why a process ended, judging by its last messages and its exit status."""
    if signal := _SIGNAL_BY_STATUS.get(status):
        crash = _explain_signal(signal, output, message_indexes)
        return crash.with_fallback_frames(_find_frames_at_signal(output))
    if message_indexes:
        return _read_best_message(output, message_indexes)
    return Crash("exit without output" if status is None else f"exit with status {status}")


def _explain_signal(signal: str, output: Sequence[str], message_indexes: Sequence[int]) -> Crash:
    """Return a last message if it looks like the cause of a signal, or else only the signal.

    A signal can strike at any time, so the last messages may be unrelated to it.
    """
    if message_indexes:
        crash = _read_best_message(output, message_indexes)
        has_fatal_message = any(_is_fatal(output[index]) for index in message_indexes)
        explains_abort = signal == "SIGABRT" and _ERROR.search(crash.message)
        if has_fatal_message or crash.frames or explains_abort:
            return crash
    return Crash(f"killed by {signal}")


def _read_best_message(output: Sequence[str], message_indexes: Sequence[int]) -> Crash:
    """Read the latest fatal message, or else the latest that is no farewell, or else the latest."""
    fatal = [index for index in message_indexes if _is_fatal(output[index])]
    informative = [
        index for index in message_indexes if not _FAREWELL.match(strip_prefix(output[index]))
    ]
    start = (fatal or informative or message_indexes)[0]

    # Leave out a stack that splitbrain has logged. Only one that the program wrote itself shows
    # that the message is about the crash.
    message, *following = output[start : start + _REPORT_LINES]
    return read_crash([message, *(line for line in following if not parse_logged_stack(line))])


def _is_fatal(message: str) -> bool:
    return _FATAL.search(message[:LINE_LIMIT]) is not None


def _find_frames_at_signal(output: Sequence[str]) -> tuple[str, ...]:
    """Return the stack that splitbrain logged at the end, or else that of the program's handler."""
    for line in reversed(output[-_REPORT_LINES:]):
        if frames := parse_logged_stack(line):
            return frames
    for index in reversed(range(max(0, len(output) - _HANDLER_LINES), len(output))):
        if FATAL_SIGNAL.search(output[index][:LINE_LIMIT]):
            frames = read_crash(output[index : index + _REPORT_LINES]).frames
            if frames:
                return frames
    return ()
