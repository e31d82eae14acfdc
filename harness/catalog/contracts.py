"""Checks of clusters and systems before anything is started.

A cluster that lacks a method, has the wrong parameters or has no name is refused in one line,
instead of failing in the middle of a run.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from splitbrain.core.errors import ContractError, HarnessError, UsageError
from splitbrain.core.host import Topology
from splitbrain.core.plugin import implemented, read_signature
from splitbrain.core.system import System
from splitbrain.user_code.calls import as_plugin_error
from splitbrain.user_code.role_systems import own_system
from splitbrain.user_code.tracebacks import located_error
from splitbrain.util.plurals import count_text

_ATTRIBUTES = {"name": (str, "a string"), "topology": (Topology, "a Topology")}
"""The type of each attribute of a cluster, and its name in messages."""
_METHODS = {"entered": 0, "up": 0, "down": 0, "host": 1, "start": 1, "stop": 0, "log_paths": 2}
"""The number of arguments of each method, without self."""


def require_cluster(thing: object, name: str) -> None:
    """Check that an object has the attributes and methods of a cluster. name: as the user gave it.

    Raises: ContractError naming everything that is missing, or the first attribute of a wrong type.
    """
    missing = [item for item in (*_ATTRIBUTES, *_METHODS) if not hasattr(thing, item)]
    if missing:
        raise ContractError(f"{name} is not a cluster: it lacks {', '.join(missing)}")
    for attribute, (kind, kind_name) in _ATTRIBUTES.items():
        value = getattr(thing, attribute)
        if not isinstance(value, kind) or value == "":
            raise ContractError(f"{name}: {attribute!r} must be {kind_name}, not {value!r}")
    for method, count in _METHODS.items():
        _require_call(getattr(thing, method), f"{name}: {method}", count)


def require_daemons(system: System, name: str, *, is_attached: bool) -> None:
    """Check that a system has daemons for hosts. Raises: ContractError, UsageError."""
    if getattr(system, "only_connects", False) and not is_attached:
        message = f"{name} only connects to a server, and starts none"
        raise UsageError(message, advice="add --cluster compose.yaml, or --attach and your hosts")

    # A group of nodes that runs another system gets its daemons from that one.
    has_own_nodes = not system.roles or not all(role.system for role in system.roles.values())
    if has_own_nodes and not implemented(own_system(system).daemons):
        message = f"{name} has no `daemons`, so it runs only in containers"
        raise ContractError(message, advice="add --cluster compose.yaml")


@contextmanager
def plugin_code(source: str) -> Iterator[None]:
    """Name the plug-in whose code fails before the run; errors of the harness pass unchanged.

    Raises: ContractError in one line.
    """
    try:
        yield
    except HarnessError:
        raise
    except Exception as error:
        raise as_plugin_error(error) or ContractError(
            f"{source}: {located_error(error)}"
        ) from error


def _require_call(method: object, name: str, count: int) -> None:
    if not callable(method):
        raise ContractError(f"{name} must be a method, not {method!r}")
    try:
        read_signature(method).bind(*range(count))
    except TypeError as error:
        arguments_text = count_text(count, "argument")
        raise ContractError(
            f"{name} must take {arguments_text} in addition to self ({error})"
        ) from error
    except ValueError:
        return  # a builtin without a signature
