"""The output of `run --debug`: a line for each operation, fault and phase.

Lines are written at once and never redrawn, so that they stay in order with the user's own `print`
calls and leave a debugger's prompt alone.
"""

import sys
from contextlib import suppress
from pathlib import Path

from splitbrain.core.journal import (
    Complete,
    FaultEvent,
    FaultState,
    Header,
    Invoke,
    Observe,
    Phase,
    Record,
)
from splitbrain.core.run import Plan, Progress
from splitbrain.core.value import Value, quoted, quoted_value
from splitbrain.util.masking import mask_text

VALUE_SHOWN = 200
LINE_SHOWN = 2000


def print_lines(*lines: str) -> None:
    """Write to standard error, with control characters escaped; a closed pipe is ignored."""
    with suppress(OSError):
        sys.stderr.write("".join(f"{quoted(mask_text(line), LINE_SHOWN)}\n" for line in lines))
        sys.stderr.flush()


class DebugLog:
    """The monitor of a run that is being debugged."""

    def __init__(self) -> None:
        self._began_ns = 0
        self._open: dict[int, Invoke] = {}
        """The operations that have not completed yet, by the journal index of their invocation."""

    def started(self, plan: Plan, path: Path) -> None:
        print_lines(f"debugging seed {plan.seed} in {path}")

    def progress(self, moment: Progress) -> None:
        """Show nothing: it would overwrite what the user types."""

    def message(self, text: str) -> None:
        print_lines(text)

    def show_record(self, index: int, record: Record) -> None:
        if isinstance(record, Header):
            self._began_ns = record.time_ns
        elif text := self._text(index, record):
            print_lines(f"{(record.time_ns - self._began_ns) / 1e9:8.3f}  {text}")

    def _text(self, index: int, record: Record) -> str | None:
        match record:
            case Invoke():
                self._open[index] = record
                return _operation(record, "invoke")
            case Complete():
                return _operation(self._open.pop(record.invoke), record.outcome) + _ending(record)
            case Observe():
                return f"p{record.session} received {_call(record.f, record.key, record.value)}"
            case FaultEvent() if record.state != FaultState.PLANNED:
                nodes = record.resolved.get("nodes", ()) if record.resolved else ()
                text = " ".join(("fault", record.fault, record.state, *nodes))
                return f"{text}: {record.error}" if record.error else text
            case Phase():
                return f"phase {record.name}"
        return None


def _operation(invoke: Invoke, event: str) -> str:
    call = _call(invoke.f, invoke.key, invoke.argument)
    return f"p{invoke.process} {invoke.node} {event:<6} {call}"


def _call(f: str, *values: Value) -> str:
    shown = (quoted_value(value, VALUE_SHOWN) for value in values if value is not None)
    return f"{f}({', '.join(shown)})"


def _ending(complete: Complete) -> str:
    if complete.outcome != "ok":
        return f": {complete.error}"
    result = f" -> {quoted_value(complete.result, VALUE_SHOWN)}"
    return result if complete.applied else f"{result}, not applied"
