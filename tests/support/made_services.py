"""Small histories for the rules of recovery.

By default n1 is dead from 10 s to 20 s, the bound ends at 30 s, the final reads begin at 50 s, and
the retries at 60 s.
"""

from itertools import cycle

import msgspec
import numpy as np
from timed_runs import NODES, fault, op, timed_run

from splitbrain.analysis.recovery.model import Service
from splitbrain.core.meanings import declaration_facts
from splitbrain.core.script import TRANSCRIPT, Transcript
from splitbrain.user_code.tracebacks import BAD_REPLY

KILL = fault("kill", 10, 20)
PHASES = {"main": 0, "final": 50, "retry": 60}
BUG = f"{BAD_REPLY} None"
_FIELDS = {
    ".": {"outcome": "ok"},
    "-": {"outcome": "ok", "applied": False},
    "x": {"outcome": "fail"},
    "?": {"outcome": "info"},
}


def service_of(*operations, faults=(KILL,), phases=PHASES, facts=(), declared=(), **fields):
    facts = {"retries": True, **declaration_facts(declared), **dict(facts)}
    facts = {name: value for name, value in facts.items() if value is not None}
    run = timed_run(operations, faults, phases, facts=facts, **fields)
    return Service(run.history, run, 10)


def series(from_s, outcomes, *, step_s=0.1, nodes=NODES, **fields):
    """Return operations at the nodes in turn: "." is ok, "-" not applied, "x" fail, "?" info."""
    return [
        op(from_s + number * step_s, node=node, **_FIELDS[outcome], **fields)
        for number, (outcome, node) in enumerate(zip(outcomes, cycle(nodes)))
    ]


def list_starts(service, selected):
    """Return when the operations of a mask, or of some rows, began."""
    return (service.started_ns[selected] / 1e9).round(3).tolist()


def open_outage(service, kind=None, node=None, from_s=20, **fields):
    """Return what has not been served since a time, as an outage since the last healing."""
    failed = service.select(kind, node) & ~service.shows_service
    rows = np.flatnonzero(failed & (service.started_ns >= from_s * 1e9))
    period = service.quiet_periods[-1]
    return service.build_outage(kind, node, rows, period, period.from_ns, **{"chance": 0, **fields})


def stopped(*nodes):
    """Return the facts of a test of steps that has left these nodes stopped."""
    return {TRANSCRIPT: msgspec.to_builtins(Transcript(stopped_nodes=nodes))}
