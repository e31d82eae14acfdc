"""Keeps the names of earlier releases importable from a module, with a deprecation warning."""

import importlib
import warnings
from collections.abc import Callable, Mapping

RENAMED: dict[str, Mapping[str, str]] = {}
"""By module, each former name with its current "module:name". `import splitbrain` fills this in
from `deprecated/names.py`."""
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
        current = renamed[name]
        warn_once(f"{module}.{name}", current.replace(":", "."))
        return load(current)

    return forward


def load(reference: str) -> object:
    """Import `module:name`."""
    module, _, name = reference.partition(":")
    return getattr(importlib.import_module(module), name)
