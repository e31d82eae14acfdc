"""What a member of etcd holds at its applied index."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from contextlib import closing
from typing import Any

from splitbrain.core.host import Topology
from splitbrain.core.replica import Replica
from splitbrain.core.value import Value
from splitbrain.system_under_test.databases.etcd.client import RANGE, Gateway, revision
from splitbrain.system_under_test.databases.shared.long_values import shortened

LIMIT_S = 5.0
KEYS_AT_ONCE = 64
_FIRST_PAGE = {"key": "AA==", "range_end": "AA==", "serializable": True, "limit": KEYS_AT_ONCE}


def read_replica(topology: Topology, node: str) -> Replica:
    """Return the revision and the hash; hashes may differ by compaction, so the keys decide."""

    def post(path: str, body: Mapping[str, Any]) -> dict[str, Any]:
        with closing(Gateway(topology.addresses[node], LIMIT_S * topology.pace)) as gateway:
            return gateway.post(path, body)

    def keys() -> Mapping[str, Value]:
        page = post(RANGE, _FIRST_PAGE)
        read_at = revision(page)
        found: dict[str, Value] = {"the revision": read_at}
        while True:
            for item in page.get("kvs", ()):
                value = f"{_text(item.get('value', ''))} (revision {item['mod_revision']})"
                found[f"key {_text(item['key'])}"] = f"{value}, version {item['version']}"
            if not page.get("more"):
                return found
            following = base64.b64encode(base64.b64decode(page["kvs"][-1]["key"]) + b"\0")
            page = post(RANGE, {**_FIRST_PAGE, "key": following.decode(), "revision": read_at})

    applied = int(post("/v3/maintenance/status", {})["raftAppliedIndex"])
    hashed = post("/v3/maintenance/hash", {})
    return Replica({"revision": revision(hashed), "hash": hashed["hash"]}, applied, details=keys)


def _text(encoded: str) -> str:
    return shortened(base64.b64decode(encoded)).decode(errors="backslashreplace")
