"""Says how the operations of an outage failed, and whether the system may only have been slow.

A starved machine makes answers late. It does not make a system answer hundreds of requests at once
with an error, until the end of the run. So the anomaly of an outage counts such refusals, and
overload does not excuse one that has them.

Each function takes the failed operations of one outage as `rows` of the history. The `Service` has
that history, and arrays by row with the times and outcomes of all operations.
"""

import re

from splitbrain.analysis.failures import typical_failures
from splitbrain.analysis.recovery.model import Service, select_errors
from splitbrain.analysis.recovery.operation_errors import describe_top_error
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import nodes_hit
from splitbrain.core.history import History
from splitbrain.core.load_meter import NS
from splitbrain.core.operation import Operation
from splitbrain.core.rules import Rule

_TIMEOUT = re.compile(r"timed?[ _-]?out|deadline|no reply", re.IGNORECASE)
"""A short timeout is prompt too, but it is no answer."""
_NOT_LISTENING = re.compile(r"connection ?refused|no connection|cannot open", re.IGNORECASE)
"""The kernel answers so for a daemon that is still starting, however long that takes."""


def select_timeouts(history: History) -> Booleans:
    """Return the operations whose errors speak of a timeout."""
    return select_errors(history, _TIMEOUT.search)


def count_prompt_refusals(service: Service, rows: Integers) -> int:
    """Count the operations that were refused at once; 0 unless they are many, and nearly all.

    rows: the failures of an outage that the system did not overcome by itself.
    """
    # The rule under which overload excuses an outage also holds the thresholds of this exception.
    rule = Rule.OVERLOAD_IN_RECOVERY
    longest_prompt_ns = rule["prompt_s"] * NS
    required_count = max(rule["refusals"], rule["refused_share"] * len(rows))

    is_prompt = service.ended_ns[rows] - service.started_ns[rows] <= longest_prompt_ns
    is_prompt &= ~select_timeouts(service.history)[rows]
    may_be_starting = bool(nodes_hit(service.faults, Effect.ENDS_PROCESS))
    if may_be_starting:
        is_prompt &= ~select_errors(service.history, _NOT_LISTENING.search)[rows]
    count = int(is_prompt.sum())
    return count if count >= required_count else 0


def choose_examples(service: Service, rows: Integers) -> tuple[Operation, ...]:
    """Return the first failure of an outage, one with its most frequent error, and the last."""
    typical = typical_failures(service.history, rows, service.evidence)
    between = typical[(typical != rows[0]) & (typical != rows[-1])]
    middle = between[len(between) // 2] if len(between) else rows[len(rows) // 2]
    return tuple(service.history[int(row)] for row in (rows[0], middle, rows[-1]))


def describe_errors(service: Service, rows: Integers) -> str:
    """Return a clause with the most frequent error of these operations, if they have any."""
    # A lock that is not granted has the outcome ok, and is normal if somebody else holds it. But
    # refusing a lock that nobody has used shows an outage. No other ok operation does.
    if service.is_ok[rows[-1]] and service.shows_outage[rows[-1]]:
        return "; it was refused although nobody could hold it"

    # `typical_failures` passes over redirects to another node, unless nearly all errors are such.
    typical = typical_failures(service.history, rows, service.evidence)
    return describe_top_error(service.history, typical)
