"""Lets a module answer to names that it had in earlier releases."""

from __future__ import annotations

import importlib
import warnings
from collections.abc import Callable, Mapping

RENAMED: dict[str, Mapping[str, str]] = {}
"""`NAMES` of `deprecated/names.py`; `import splitbrain` fills it in."""
_warned: set[str] = set()


def warn_once(former: str, now: str) -> None:
    """Warn that a former name was used; only the first use of each name warns."""
    if former not in _warned:
        _warned.add(former)
        warnings.warn(f"{former} is now {now}", DeprecationWarning, stacklevel=3)


def former_names(module: str) -> Callable[[str], object]:
    """Return a module's `__getattr__` that knows the names which the module used to have."""
    renamed = RENAMED[module]

    def forward(name: str) -> object:
        if name not in renamed:
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        now = renamed[name]
        warn_once(f"{module}.{name}", now.replace(":", "."))
        return load(now)

    return forward


def load(reference: str) -> object:
    """Import `module:name`."""
    module, _, name = reference.partition(":")
    return getattr(importlib.import_module(module), name)
