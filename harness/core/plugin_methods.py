"""The methods of users' systems, nemeses, workloads and checkers, and what each must return.

The checks of results are lenient: they refuse only what the harness could not use.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from msgspec import json

from splitbrain.core.fault import Fault, ResolvedFault
from splitbrain.core.plugin import Duration
from splitbrain.core.system import DaemonSpec


@dataclass(frozen=True, slots=True)
class Method:
    """What the harness expects of a method. returns: `fits` in words."""

    returns: str = "anything"
    fits: Callable[[Any], bool] = lambda _: True
    duration: Duration = Duration.USUAL
    may_raise: bool = False
    """Whether callers may expect exceptions, and so get them as they are."""
    is_list: bool = False
    """Whether an iterator is read to its end within the call."""
    undoes_faults: bool = False
    """Whether it gets its time even when the run is stopped."""


def _is(*types: type, or_none: bool = False) -> Callable[[object], bool]:
    return lambda result: isinstance(result, types) or (or_none and result is None)


def _has(*names: str, or_none: bool = False) -> Callable[[object], bool]:
    def fits(result: object) -> bool:
        return or_none if result is None else all(hasattr(result, name) for name in names)

    return fits


def _list_of(what: str, kind: type, *, or_none: bool = False) -> Method:
    def fits(result: object) -> bool:
        if not isinstance(result, Collection) or isinstance(result, (str, bytes)):
            return or_none and result is None
        return all(isinstance(item, kind) for item in result)

    return Method(f"a list of {what}", fits, is_list=True)


def _are_choices(result: object) -> bool:
    return isinstance(result, Mapping) and all(map(_is(Collection), result.values()))


def _is_dump(result: object) -> bool:
    """Encode one node at a time, since a dump may be large."""
    try:
        return isinstance(result, Mapping) and all(
            isinstance(node, str) and json.encode(content) for node, content in result.items()
        )
    except (TypeError, ValueError, RecursionError):
        return False


_ANYTHING = Method()
_REASON = Method("a string or None", _is(Collection, Exception, or_none=True))
_NODES = replace(_list_of("node names", str, or_none=True), may_raise=True)
_PARAMS = Method("a mapping of parameters, or None", _is(Mapping, or_none=True))
_FACTORY = Method("a function that creates a client", callable, may_raise=True)
_PHASE = Method("a generator of splitbrain, or None", _has("step", "update", or_none=True))

METHODS: Mapping[str, Mapping[str, Method]] = {
    "system": {
        "install": Method(duration=Duration.LONG),
        "daemons": replace(_list_of("DaemonSpec", DaemonSpec), may_raise=True),
        "client": _FACTORY,
        "client_core": _FACTORY,
        "version": Method(may_raise=True),
        "supports_upgrade": _ANYTHING,
        "clients_share": _ANYTHING,
        "after_start": Method(may_raise=True),
        "after_end": _ANYTHING,
        "judged_by": _list_of("names of checkers", str),
        "guarantee": Method("a Guarantee or None", _has("level", "setting", or_none=True)),
        "drawable_options": Method("a mapping of options to lists of values", _are_choices),
        "primaries": _NODES,
        "members": _NODES,
        "change_members": replace(_REASON, may_raise=True),
        "can_change_members": _ANYTHING,
        "to_restart": replace(_list_of("names of daemons", str, or_none=True), may_raise=True),
        "unsettled": replace(_REASON, may_raise=True),
        "survives_wipe": _ANYTHING,
        "survives_corruption": _ANYTHING,
        "dump": Method("a mapping of JSON values by node", _is_dump, Duration.WHILE_COMPUTING),
        "read_replica": Method(
            "a Replica or a list of them",
            lambda found: all(
                map(_has("content"), found if isinstance(found, Iterable) else [found])
            ),
            Duration.WHILE_COMPUTING,
            may_raise=True,
            is_list=True,
        ),
        "trace_path": Method("a path as a string", _is(str)),
        "read_trace": Method("a Trace", _has("records", "gaps"), Duration.WHILE_COMPUTING),
        "read_trace_pieces": Method("records", _is(Iterable), Duration.WHILE_COMPUTING),
    },
    "nemesis": {
        "inject": _ANYTHING,  # a proof that is not JSON leaves the fault unproved
        "heal": Method(may_raise=True, undoes_faults=True),
        "unavailable": _REASON,
        "prepare": Method(duration=Duration.LONG),
        "draw": _list_of("Fault", object),  # each is checked when the schedule is drawn
        "resolve": Method("a ResolvedFault", _is(ResolvedFault)),
        "refused": _REASON,
        "varied": Method("a Fault", _is(Fault)),
        "aimed": _PARAMS,
        "mild": _PARAMS,
        "partial": _PARAMS,
    },
    "workload": {
        "setup": _PHASE,
        "main": Method("a generator of splitbrain", _has("step", "update")),
        "final": _PHASE,
        "checkers": _list_of("checkers", object),  # each is checked against its contract
        "level": Method("a string or None", _is(str, or_none=True)),
        "precheck": _ANYTHING,
        "before_up": Method(duration=Duration.LONG),
        "clients": Method("a context manager", _has("__enter__", "__exit__")),
    },
    "checker": {
        "check": Method(duration=Duration.WHILE_COMPUTING, may_raise=True),  # see `judge_one`
        "parameters": Method("a mapping", _is(Mapping)),
    },
}
"""By the kind of plug-in, and the method's name."""
