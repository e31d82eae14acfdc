"""Long dumps of replicas, which stay encoded: objects need ten times the memory."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

import msgspec

from splitbrain.core.value import Value


@dataclass(frozen=True, eq=False)
class EncodedDumps(Mapping[str, Value]):
    """Dumps by node, each of which is decoded whenever it is used."""

    encoded: Mapping[str, msgspec.Raw]
    """The JSON of each dump."""

    def __getitem__(self, node: str) -> Value:
        dump: Value = msgspec.json.decode(self.encoded[node])
        return dump

    def __iter__(self) -> Iterator[str]:
        return iter(self.encoded)

    def __len__(self) -> int:
        return len(self.encoded)
