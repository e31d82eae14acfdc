"""What a member of etcd holds at its applied index.

Replicas are compared at the end of a run. A `Replica` has a content and a position, and those at
the same position must have the same content. If the content is only a hash, the full data (its
`details`) is compared when hashes differ.
"""

import base64
from collections.abc import Mapping
from contextlib import closing
from typing import Any

from splitbrain.core.host import Topology
from splitbrain.core.replica import Replica
from splitbrain.core.value import Value
from splitbrain.system_under_test.databases.etcd.client import RANGE, Gateway, revision
from splitbrain.system_under_test.databases.shared.long_values import shorten_value

LIMIT_S = 5.0
KEYS_AT_ONCE = 64
_FIRST_PAGE = {"key": "AA==", "range_end": "AA==", "serializable": True, "limit": KEYS_AT_ONCE}
"""A read from the member's own state. "AA==" is a zero byte, which at both ends means all keys."""


def read_replica(topology: Topology, node: str) -> Replica:
    """Return a member's revision and the hash of its database, at its applied Raft index.

    Compaction can make the hashes of equal replicas differ. Then the keys themselves decide.
    """

    def post(path: str, body: Mapping[str, Any]) -> dict[str, Any]:
        with closing(Gateway(topology.addresses[node], LIMIT_S * topology.pace)) as gateway:
            return gateway.post(path, body)

    def keys() -> Mapping[str, Value]:
        """Read all keys page by page, at the revision of the first page."""
        page = post(RANGE, _FIRST_PAGE)
        read_at = revision(page)
        contents: dict[str, Value] = {"the revision": read_at}
        while True:
            for pair in page.get("kvs", ()):
                value = f"{_text(pair.get('value', ''))} (revision {pair['mod_revision']})"
                contents[f"key {_text(pair['key'])}"] = f"{value}, version {pair['version']}"
            if not page.get("more"):
                return contents
            # Appending a zero byte gives the smallest key after the page's last one.
            next_key = base64.b64encode(base64.b64decode(page["kvs"][-1]["key"]) + b"\0")
            page = post(RANGE, {**_FIRST_PAGE, "key": next_key.decode(), "revision": read_at})

    applied = int(post("/v3/maintenance/status", {})["raftAppliedIndex"])
    hashed = post("/v3/maintenance/hash", {})
    return Replica({"revision": revision(hashed), "hash": hashed["hash"]}, applied, details=keys)


def _text(encoded: str) -> str:
    return shorten_value(base64.b64decode(encoded)).decode(errors="backslashreplace")
