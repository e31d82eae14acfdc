"""Forward former modules and names to where they are now.

Code that was written for an earlier release keeps working, and gets a warning. For example,
`splitbrain.checkers.bank` no longer exists. When it is imported, `ModuleFinder` makes up an empty
module, which looks up each attribute in `splitbrain.checkers.transactions.bank`.

Three tables say what went where:

    MODULES  a former module -> the modules that have its names now
    MOVED    a module or package that moved with all that it holds -> its new name
    NAMES    a module -> each name that it has lost -> "module:name" of the replacement

Every program imports this module, so it does without `importlib.abc`, which is slow to import.
"""

import functools
import importlib
import sys
from collections.abc import Callable, Sequence
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import cast

from splitbrain.core.former_names import RENAMED, load, warn_once
from splitbrain.deprecated.names import MODULES, MOVED, NAMES


def former_argument[F: Callable[..., object]](former: str, now: str) -> Callable[[F], F]:
    """Return a decorator that lets a function take an argument by its former name."""

    def decorate(function: F) -> F:
        @functools.wraps(function)
        def forward(*given: object, **named: object) -> object:
            if former in named:
                warn_once(f"the argument {former} of {function.__name__}", now)
                named[now] = named.pop(former)
            return function(*given, **named)

        return cast("F", forward)

    return decorate


def install() -> None:
    """Make former modules and names importable; calling it again changes nothing."""
    # A module that still exists forwards its lost names itself, and finds them in `RENAMED`.
    RENAMED.update(NAMES)
    if not any(isinstance(finder, ModuleFinder) for finder in sys.meta_path):
        sys.meta_path.append(ModuleFinder())


class ModuleFinder:
    """Finds modules by their former names, after all other finders have given up."""

    def find_spec(
        self,
        fullname: str,
        path: Sequence[str] | None,
        target: ModuleType | None = None,
    ) -> ModuleSpec | None:
        targets = MODULES.get(fullname) or _find_moved_module(fullname)
        if not targets:
            return None
        # As a package, the made-up module lets Python go on to import its former submodules.
        return ModuleSpec(fullname, _FormerModule(targets), is_package=True)  # type: ignore[arg-type]


def _find_moved_module(former: str) -> tuple[str, ...]:
    """Return where a module is whose package moved; nothing for a name that never was."""
    package = next((name for name in MOVED if f"{former}.".startswith(f"{name}.")), None)
    if package is None:
        return ()
    from importlib.util import find_spec  # noqa: PLC0415 - only old programs need it

    now = MOVED[package] + former.removeprefix(package)
    return (now,) if find_spec(now) is not None else ()


class _FormerModule:
    """The loader of a former module, which gives it a `__getattr__` that searches `targets`."""

    def __init__(self, targets: Sequence[str]) -> None:
        self._targets = targets

    def create_module(self, spec: ModuleSpec) -> None:
        return None  # Python then creates an ordinary empty module

    def exec_module(self, module: ModuleType) -> None:
        former = module.__name__
        targets = self._targets
        renamed = NAMES.get(former, {})

        def forward(name: str) -> object:
            if name == "__all__":  # for `from former import *`
                return [*renamed, *_public_names(targets)]
            if name in renamed:
                return load(renamed[name])
            # Attributes such as `__file__` describe a module itself, and are not forwarded.
            if not name.startswith("__"):
                for target in targets:
                    new_module = importlib.import_module(target)
                    if hasattr(new_module, name):
                        return getattr(new_module, name)
            raise AttributeError(f"module {former!r} has no attribute {name!r}")

        warn_once(former, " and ".join(targets))
        module.__getattr__ = forward  # type: ignore[method-assign]


def _public_names(targets: Sequence[str]) -> list[str]:
    modules = [importlib.import_module(target) for target in targets]
    return [name for module in modules for name in vars(module) if not name.startswith("_")]
