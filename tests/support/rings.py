"""The rings of the source, as the import contract in pyproject.toml defines them."""

import runpy
import tomllib
from pathlib import Path

_REPOSITORY = Path(__file__).parents[2]
_TOOL = runpy.run_path(str(_REPOSITORY / "tools/import_rings.py"))
_SETTINGS = tomllib.loads((_REPOSITORY / "pyproject.toml").read_text())["tool"]["importlinter"]
(_CONTRACT,) = (contract for contract in _SETTINGS["contracts"] if contract["id"] == "rings")

MEMBERS: dict[str, list[str]] = {ring: _CONTRACT[ring] for ring in _TOOL["RINGS"]}
"""For each ring, the packages that the contract lists."""


def ring_of(module: str) -> str | None:
    return _TOOL["find_ring"](module, MEMBERS)
