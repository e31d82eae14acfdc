"""Packs this package into one file that runs on any host with Python 3.11."""

from __future__ import annotations

import functools
import io
import zipfile
from pathlib import Path

NAME = "splitbrain-node.pyz"
"""The name of the file on a node."""

PACKAGE = "splitbrain_node"
"""The name of this package inside the file."""

_MAIN = f"""\
import sys

from {PACKAGE}.main import main

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
"""

_USE_CACHE = f"""\
import sys
from pathlib import Path

from {PACKAGE} import bytecode_cache

paths = Path(sys.argv[0]), Path({{cache!r}})
if sys.argv[1:] == [bytecode_cache.FILL]:
    sys.exit(bytecode_cache.fill(*paths))
bytecode_cache.use(*paths)
"""

_DATE = (1980, 1, 1, 0, 0, 0)


@functools.cache
def build(cache: str | None = None) -> bytes:
    """Return the zipapp; equal sources give equal bytes (fixed dates, sorted, uncompressed).

    cache: the path on a node at which the program keeps its bytecode; see `bytecode_cache`.
    """
    root = Path(__file__).resolve().parent
    sources = {
        f"{PACKAGE}/{path.relative_to(root).as_posix()}": path.read_bytes()
        for path in root.rglob("*.py")
    }
    prelude = _USE_CACHE.format(cache=cache) if cache else ""
    sources["__main__.py"] = (prelude + _MAIN).encode()

    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_STORED) as archive:
        for name, source in sorted(sources.items()):
            member = zipfile.ZipInfo(name, _DATE)
            member.external_attr = 0o100644 << 16  # a regular file with the mode rw-r--r--
            member.create_system = 3  # Unix, wherever it is built
            archive.writestr(member, source)
    return packed.getvalue()
