"""Translates the consistency models that a Jepsen test names into the levels of our checkers.

Elle, Jepsen's checker of transactions, knows more models than our checkers have levels. A model
that we lack is placed between two levels. A history that is valid at the stronger one satisfies the
model. If it is invalid there, the weaker one is proposed. For example, `prefix` lies between
`snapshot-isolation` and `read-atomic`.
"""

from collections.abc import Mapping

from splitbrain.checkers.transactions.levels import DEFAULT_LEVEL, LEVELS, REGISTER_LEVELS

_SYNONYMS: Mapping[str, str] = {
    "strong-serializable": "strict-serializable",
    "conflict-serializable": "serializable",
    "PL-1": "read-uncommitted",
    "PL-2": "read-committed",
    "PL-2L": "monotonic-view",
    "PL-2+": "consistent-view",
    "PL-2.99": "repeatable-read",
    "PL-3": "serializable",
    "PL-SI": "snapshot-isolation",
    "PL-SS": "strict-serializable",
}
"""Other names of models. Those with "PL" are from Adya's thesis (1999)."""

_SNAPSHOT = "snapshot-isolation"
_COMMITTED = "read-committed"
_STRONGER_AND_WEAKER: Mapping[str, tuple[str, str]] = {
    "repeatable-read": ("serializable", "serializable"),  # they differ only in predicates
    "update-serializable": ("serializable", "consistent-view"),
    "forward-consistent-view": (_SNAPSHOT, "consistent-view"),
    **dict.fromkeys(("cursor-stability", "monotonic-view"), ("consistent-view", _COMMITTED)),
    "monotonic-atomic-view": ("read-atomic", _COMMITTED),
    "monotonic-snapshot-read": (_SNAPSHOT, _COMMITTED),
    **dict.fromkeys(
        ("causal-cerone", "parallel-snapshot-isolation", "prefix", "ROLA"),
        (_SNAPSHOT, "read-atomic"),
    ),
    **dict.fromkeys(
        ("strong-read-committed", "strong-session-read-committed"), (DEFAULT_LEVEL, _COMMITTED)
    ),
}
"""For models that a checker may lack: a level that implies it, and one that it implies."""

ANOMALIES_ONLY_ELLE_ALLOWS = frozenset({"non-monotonic-read", "G1c-process"})
"""What `rw-register` forbids from read committed on, and Elle does not."""


def find_nearest_levels(model: str, checker: str) -> tuple[str, str]:
    """Return a checker's nearest levels to a model: a stronger one, and a weaker one.

    Both are the model itself if the checker has that level.
    """
    levels = REGISTER_LEVELS if checker == "rw-register" else LEVELS
    model = _SYNONYMS.get(model, model)
    if model in levels:
        return model, model

    # An unknown model may lie anywhere. The default level is the strongest, strict serializability.
    weakest_level = next(iter(levels))
    return _STRONGER_AND_WEAKER.get(model, (DEFAULT_LEVEL, weakest_level))
