"""Foreign histories: of Jepsen, Knossos and Porcupine, JSON Lines, Parquet and others.

Each function is imported on first use: reading a history needs no writer. Readers raise
MalformedHistoryError for invalid content; it names the file and the line.
"""

from importlib import import_module
from typing import Any

_MODULES = {
    "FORMATS": "read",
    "WRITERS": "export",
    "Header": "header",
    "Imported": "imported",
    "history_in": "recognize",
    "history_of_key": "export",
    "read_history": "read",
    "read_logs_of_clients": "read",
    "require_writable": "export",
    "write_history": "export",
    "write_judged": "export",
}
"""The module of each public name."""


def __getattr__(name: str) -> Any:  # noqa: ANN401 - any of the above
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.{_MODULES[name]}"), name)
