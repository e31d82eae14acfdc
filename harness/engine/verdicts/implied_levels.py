"""What a weak promise to one built-in workload means for the others of the same data type.

Several workloads use the same operations of a client, each with a default level of its own. If a
system says that its registers are only eventually consistent, none of them may demand fresh reads.

For example, `IMPLIED_LEVELS["register"]["sequential"]` is for a system that promises `sequential`
to the workload `register`. Then `quorum-register` is checked only for `eventual`, and nothing is
promised to `deletions`. The level None means that nothing is promised.
"""

from collections.abc import Mapping

Levels = Mapping[str, str | None]
"""Levels by workload; None: the workload has no level that is weak enough."""

_IF_READS_LAG: Levels = {"register": "eventual", "quorum-register": "eventual", "deletions": None}
_IF_READS_UNORDERED: Levels = {"sessions": None, "causal-chains": None}

IMPLIED_LEVELS: Mapping[str, Mapping[str | None, Levels]] = {
    "register": {
        "ordered-sequential": _IF_READS_LAG,
        "sequential": _IF_READS_LAG,
        "regular": _IF_READS_UNORDERED,
        "linearizable-writes": {**_IF_READS_LAG, **_IF_READS_UNORDERED},
        "eventual": {**_IF_READS_LAG, **_IF_READS_UNORDERED},
        None: dict.fromkeys((*_IF_READS_LAG, *_IF_READS_UNORDERED)),
    },
    "sessions": {"causal": _IF_READS_LAG},
    "quorum-register": {"eventual": {**_IF_READS_LAG, **_IF_READS_UNORDERED}},
    "counter": {"eventual": {"monotonic": None}, None: {"monotonic": None}},
}
"""`IMPLIED_LEVELS[workload][level]`: if a system promises only this level to this workload, the
levels at which related workloads are checked instead of their stricter defaults."""

_REGISTERS = ("register", "sessions", "quorum-register")
RELATED_WORKLOADS: Mapping[str, tuple[str, ...]] = {
    **dict.fromkeys((*_IF_READS_LAG, *_IF_READS_UNORDERED), _REGISTERS),
    "monotonic": ("counter",),
}
"""For a workload without a promise of its own, the workloads to look up in `IMPLIED_LEVELS`. The
first of them that has a promise decides."""
