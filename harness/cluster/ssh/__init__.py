"""SSH: connecting to hosts, running commands and copying files."""

import importlib
import sys
from types import ModuleType


def _import_paramiko() -> None:
    """Import paramiko, but put off its import of `invoke`, which would take a third of the time.

    It uses that library only for `Match exec` in SSH's configuration. It gets a stand-in, which
    imports the library at the first use.
    """
    if "invoke" in sys.modules:
        return
    stand_in = ModuleType("invoke")

    def withdraw() -> None:
        if sys.modules.get("invoke") is stand_in:
            del sys.modules["invoke"]

    def forward(name: str) -> object:
        withdraw()
        return getattr(importlib.import_module("invoke"), name)

    vars(stand_in)["__getattr__"] = forward
    sys.modules["invoke"] = stand_in
    try:
        importlib.import_module("paramiko")
    finally:
        withdraw()


_import_paramiko()
