"""The layers of one kind of fault on this node; a reboot clears them."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

from . import paths
from .tool import RefusedError, nft

_LARGE_PRIME = 0x9E3779B97F4A7C55


class Layers:
    """The layers of one kind, by name, the oldest first.

    From before the first layer until after the last, a marker on disk (see `paths.intend`) says
    that the node must be healed of this kind of fault.

    apply: applies exactly these layers to the node.
    """

    def __init__(self, kind: str, apply: Callable[[dict[str, Any]], None]) -> None:
        self._kind = kind
        self._apply = apply

    @property
    def _path(self) -> Path:
        return paths.VOLATILE / f"{self._kind}-layers.json"

    def all(self) -> dict[str, Any]:
        return paths.read_json(self._path) or {}

    def add(self, layer: str, fault: Any) -> dict[str, Any]:  # noqa: ANN401 - any JSON value
        """Add or replace a layer; return all layers."""
        layers = {**self.all(), layer: fault}
        paths.intend(self._kind)
        paths.write_whole(self._path, json.dumps(layers))
        self._apply(layers)
        return layers

    def heal(self, layer: str | None) -> list[str]:
        """Remove a layer, or all for None; return the kind if there was any."""
        active = self.all()
        remaining = {name: fault for name, fault in active.items() if layer not in (None, name)}
        self._apply(remaining)
        if remaining:
            paths.write_whole(self._path, json.dumps(remaining))
        else:
            self._path.unlink(missing_ok=True)
            paths.forget(self._kind)
        return [self._kind] if active else []


class TableLayers(Layers):
    """Layers that each have an nftables table, which healing deletes. prefix: for its name."""

    def __init__(self, kind: str, prefix: str) -> None:
        super().__init__(kind, self._delete_ended_tables)
        self._prefix = prefix

    def name_table(self, layer: str) -> str:
        return f"inet splitbrain_{self._prefix}_{short_name(layer)}"

    def _delete_ended_tables(self, remaining_layers: dict[str, Any]) -> None:
        """Delete the tables of the layers that are still recorded, but are not to remain."""
        for layer in self.all().keys() - remaining_layers.keys():
            with contextlib.suppress(RefusedError):  # it is gone, or adding it has failed
                nft(f"delete table {self.name_table(layer)}")


def short_name(layer: str) -> str:
    """Return a name of letters and digits, for chains and files: layers may have any name."""
    # A remainder serves as the hash: hashlib loads OpenSSL, which would slow down every later fork.
    return f"layer_{int.from_bytes(layer.encode(), 'big') % _LARGE_PRIME:016x}"
