"""Causality, session guarantees, sequential order, regularity and staleness."""

from checker_rows.registers import register_history
from checker_rows.replicas import replicated_history
from checker_rows.row import Case, Row, sizes
from splitbrain.checkers.registers.causal import Causal
from splitbrain.checkers.registers.regular import Regular
from splitbrain.checkers.registers.sequential import Sequential
from splitbrain.checkers.registers.session_guarantees import (
    MonotonicReads,
    MonotonicWrites,
    ReadYourWrites,
    WritesFollowReads,
)
from splitbrain.checkers.registers.staleness import Staleness
from splitbrain.core.evidence import Evidence, from_history


def _replicated(case: Case) -> Evidence:
    return from_history(replicated_history(case), initial=None)


def _with_new_sessions(case: Case) -> Evidence:
    return from_history(replicated_history(case, is_session_kept=False), initial=None)


def _linearizable(case: Case) -> Evidence:
    return from_history(register_history(case), initial=None)


_KEYED = sizes(keys=1000)
_TIMEOUTS = tuple(Case(size, 10, 0.1, keys=100) for size in (100_000, 1_000_000))
_OF_SESSIONS = (
    Causal(),
    ReadYourWrites(),
    MonotonicReads(),
    MonotonicWrites(),
    WritesFollowReads(),
)

ROWS = (
    Row(
        "causal",
        Causal(),
        _replicated,
        (*_KEYED, Case(1_000_000, 50, keys=1000), Case(1_000_000, 10, 0.05, keys=1000)),
    ),
    Row("causal-cc", Causal(model="cc"), _replicated, _KEYED),
    Row("causal-cm", Causal(model="cm"), _replicated, _KEYED[:2]),
    Row("sequential", Sequential(), _linearizable, _KEYED),
    Row(
        "sequential-replicas",
        Sequential(),
        _replicated,
        (*_KEYED, Case(100_000, 10, keys=10), Case(100_000, 10, 0.05, keys=1000)),
    ),
    Row("sequential-broken", Sequential(), _replicated, sizes(keys=1000, broken=True)),
    Row("read-your-writes", ReadYourWrites(), _replicated, _KEYED),
    Row("monotonic-reads", MonotonicReads(), _replicated, _KEYED),
    Row("monotonic-writes", MonotonicWrites(), _replicated, _KEYED),
    Row("writes-follow-reads", WritesFollowReads(), _replicated, _KEYED),
    *(Row(f"{one.name}-timeouts", one, _with_new_sessions, _TIMEOUTS) for one in _OF_SESSIONS),
    Row("regular", Regular(), _linearizable, _KEYED),
    Row("staleness", Staleness(k=10**6), _replicated, _KEYED),
)
