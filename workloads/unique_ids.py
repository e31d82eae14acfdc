"""Identifiers that all clients request; none may be returned twice."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.operation import IDS
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Load
from splitbrain.generators import once, repeat
from splitbrain.workloads.final_reads import final_reads
from splitbrain.workloads.keyed import KeyedWorkload, at_rate


class UniqueIdsParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the unique ids workload."""

    timestamps: bool = False
    """Whether each identifier must also be greater than all that were returned before."""


class UniqueIds(KeyedWorkload[UniqueIdsParameters]):
    """Requests one identifier after another at all nodes, also after restarts."""

    name = "unique-ids"
    vocabulary = IDS
    parameters = UniqueIdsParameters

    def operations(self, load: Load, parameters: UniqueIdsParameters, rng: Keyed) -> Generator:
        return at_rate(repeat(once("generate")), load, rng)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        return final_reads(load, (Invocation("generate") for _ in load.nodes))

    def judges(self, parameters: UniqueIdsParameters) -> Sequence[Checker]:
        from splitbrain.checkers.data_types.monotonic import Monotonic  # noqa: PLC0415 - slow import
        from splitbrain.checkers.data_types.unique_ids import UniqueIds as Judge  # noqa: PLC0415

        return [Judge(), *([Monotonic()] if parameters.timestamps else [])]

    def retry_steps(
        self, load: Load, operation: Invocation, number: int
    ) -> Sequence[Invocation] | None:
        return [operation]
