"""Linearizability of registers with unique values, compared with Porcupine."""

from checker_rows.registers import register_history
from checker_rows.row import Case, Row
from splitbrain.checkers.registers.linearizability.encoding import Encoder
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.checkers.registers.models import model_named
from splitbrain.checkers.registers.porcupine.process import Request, ask_porcupine
from splitbrain.core.evidence import Evidence, from_history
from splitbrain.core.history import History

PORCUPINE_LIMIT_S = 20.0
PORCUPINE_MEMORY_MB = 4096


def _make(case: Case) -> Evidence:
    return from_history(register_history(case), initial=None)


def _make_cas(case: Case) -> Evidence:
    return from_history(register_history(case, cas_share=0.3), initial=None)


def porcupine_request(history: History, limit_s: float, memory_mb: int) -> Request:
    """Return the request that makes Porcupine judge a history of registers."""
    encoder = Encoder(model_named("cas-register", history))
    return Request(
        time_limit_ms=int(limit_s * 1000),
        memory_limit_bytes=memory_mb * 1024 * 1024,
        partitions=[encoder.encode(key, part, None).partition for key, part in history.by_key()],
    )


def _porcupine(evidence: Evidence) -> tuple[float, str]:
    """Return the time of the search alone, and its answer."""
    assert evidence.history is not None
    answers = ask_porcupine(
        porcupine_request(evidence.history, PORCUPINE_LIMIT_S, PORCUPINE_MEMORY_MB)
    )
    kinds = {answer.answer for answer in answers.partitions}
    worst = next(kind for kind in ("illegal", "unknown", "ok") if kind in kinds)
    reasons = sorted({answer.reason for answer in answers.partitions if answer.reason})
    return answers.seconds, " ".join([worst, *reasons])


ROWS = (
    Row(
        "linearizable",
        Linearizable(),
        _make,
        (
            Case(1_000, 10, compared=True),
            Case(10_000, 10, compared=True),
            Case(10_000, 50, 0.05, compared=True),
            Case(100_000, 50, 0.05, compared=True),
            Case(1_000_000, 5, 0.05),
            Case(1_000_000, 50, 0.0),
            Case(1_000_000, 50, 0.05),
            Case(1_000_000, 500, 0.05),
            Case(10_000_000, 50, 0.05),
        ),
        _porcupine,
    ),
    Row(
        "linearizable-keyed",
        Linearizable(),
        _make,
        (
            Case(10_000, 50, 0.05, keys=100, compared=True),
            Case(100_000, 50, 0.05, keys=1000, compared=True),
            Case(1_000_000, 50, 0.05, keys=10_000),
            Case(10_000_000, 50, 0.05, keys=100_000),
        ),
        _porcupine,
    ),
    Row(
        "linearizable-cas",
        Linearizable(),
        _make_cas,
        (
            Case(10_000, 10, 0.05, compared=True),
            Case(100_000, 10, 0.05),
            Case(1_000_000, 10, 0.05),
        ),
        _porcupine,
    ),
)
