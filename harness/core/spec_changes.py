"""Carries daemons' specifications to a test, and its changes to them back and into a script.

The problem: a test changes a `DaemonSpec` with a function of its own, which neither the run's
process nor a replay can call. And a replay or an upgrade may begin with another specification, for
example with other addresses or another program.

The method: the run sends each specification as JSON. The test calls its function, and sends back
only what differs, as a `SpecChange`. That is stored, and can be applied to a similar specification.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import fields, replace
from typing import Any, get_type_hints

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.host import Host
from splitbrain.core.operating import SpecChange
from splitbrain.core.system import DaemonSpec

Configure = Callable[[str, DaemonSpec], DaemonSpec]
"""Takes a node and one of its daemons, and returns the daemon to run there instead."""

_TYPES = get_type_hints(DaemonSpec)
_PLAIN_FIELDS = [
    field.name for field in fields(DaemonSpec) if field.name not in ("name", "argv", "env", "ready")
]


def _check_in_run(_host: Host) -> bool:
    """Stand in, on the test's side, for the `ready` of a system."""
    raise UsageError("only the run can call a daemon's `ready`", advice="use cluster.start(node)")


def encode_spec(spec: DaemonSpec) -> dict[str, Any]:
    """Return a specification as JSON, in which `ready` only says whether there is one."""
    values = {field.name: getattr(spec, field.name) for field in fields(spec)}
    values |= {"env": dict(spec.env), "ready": spec.ready is not None}
    encoded: dict[str, Any] = msgspec.to_builtins(values, enc_hook=str)
    return encoded


def decode_spec(encoded: Mapping[str, Any]) -> DaemonSpec:
    """Return the specification that a test sees."""
    values: dict[str, Any] = {
        name: tuple(value) if isinstance(value, list) else value for name, value in encoded.items()
    }
    values["ready"] = _check_in_run if encoded["ready"] else None
    return DaemonSpec(**values)


def collect_changes(
    configure: Configure, node: str, encoded_specs: Iterable[Mapping[str, Any]]
) -> tuple[SpecChange, ...]:
    """Call a test's function for each daemon of a node. Raises: UsageError for a wrong result."""
    changes = []
    for encoded in encoded_specs:
        # The function gets a copy of its own, since it may change the environment in place.
        given = decode_spec({**encoded, "env": dict(encoded["env"])})
        change = _find_change(decode_spec(encoded), configure(node, given))
        if change != SpecChange(change.daemon):
            changes.append(change)
    return tuple(changes)


def describe_idle_configure(encoded_specs: Mapping[str, Iterable[Mapping[str, Any]]]) -> str:
    """Return the guard for a function that has changed none of these nodes' daemons."""
    names = sorted({spec["name"] for specs in encoded_specs.values() for spec in specs})
    return (
        f"`configure` changed nothing; it got the nodes {', '.join(encoded_specs)} "
        f"and the daemons {', '.join(names)}: return another DaemonSpec for one of them"
    )


def _find_change(old: DaemonSpec, new: object) -> SpecChange:
    if not isinstance(new, DaemonSpec):
        message = f"`configure` returned {new!r:.40} for the daemon {old.name}"
        raise UsageError(message, advice="return a DaemonSpec, also if it is unchanged")
    if new.name != old.name or new.ready not in (None, old.ready):
        message = "`configure` cannot give a daemon another `name` or `ready`"
        raise UsageError(message, advice="use ready_port or ready_line, or write a subclass")
    argv = _convert(old.name, "argv", new.argv)
    if not argv:
        raise UsageError(f"`configure` left the daemon {old.name} without a program in `argv`")
    env = _convert(old.name, "env", new.env)

    changed = {
        name: _convert(old.name, name, getattr(new, name))
        for name in _PLAIN_FIELDS
        if getattr(new, name) != getattr(old, name)
    }
    if new.ready is not old.ready:
        changed["ready"] = None
    return SpecChange(
        old.name,
        old_argv=() if argv == old.argv else old.argv,
        new_argv=() if argv == old.argv else argv,
        env={
            name: env.get(name) for name in {**old.env, **env} if env.get(name) != old.env.get(name)
        },
        fields=changed,
    )


def _convert(daemon: str, field: str, value: object) -> Any:  # noqa: ANN401 - the field's type
    try:
        return msgspec.convert(value, _TYPES[field])
    except msgspec.ValidationError as error:
        raise UsageError(f"`{field}` of the daemon {daemon} is wrong: {error}") from None


def apply_changes(specs: Sequence[DaemonSpec], changes: Iterable[SpecChange]) -> list[DaemonSpec]:
    """Return a node's daemons after some changes. Raises: UsageError if one does not fit."""
    by_name = {spec.name: spec for spec in specs}
    for change in changes:
        if change.daemon not in by_name:
            raise UsageError(f"the test has changed a daemon {change.daemon!r}, but there is none")
        by_name[change.daemon] = _apply_change(by_name[change.daemon], change)
    return list(by_name.values())


def _apply_change(spec: DaemonSpec, change: SpecChange) -> DaemonSpec:
    values = {
        name: _convert(spec.name, name, change.fields[name])
        for name in _PLAIN_FIELDS
        if name in change.fields
    }
    if "ready" in change.fields:
        values["ready"] = None
    env = {name: value for name, value in {**spec.env, **change.env}.items() if value is not None}
    return replace(spec, argv=_change_argv(spec, change), env=env, **values)


def _change_argv(spec: DaemonSpec, change: SpecChange) -> tuple[str, ...]:
    """Return the new command. Words that the test has kept are taken from the present command."""
    old, new = change.old_argv, change.new_argv
    if new[: len(old)] == old:  # words were only appended
        return (*spec.argv, *new[len(old) :])
    if tuple(spec.argv) == old:
        return new

    # The words correspond by position, unless one word of the old command has two counterparts.
    counterparts = dict(zip(old, spec.argv, strict=False))
    if tuple(counterparts.get(word) for word in old) != tuple(spec.argv):
        message = (
            f"the test's change to the command of {spec.name} does not fit its present command"
        )
        raise UsageError(message, advice="only append words, with `with_arguments`")
    return tuple(counterparts.get(word, word) for word in new)


def describe_changes(changes: Iterable[SpecChange]) -> str:
    """Return a text such as "redis with --maxmemory 1mb". Values of variables are left out."""
    parts = []
    for change in changes:
        added = " ".join(word for word in change.new_argv if word not in change.old_argv)
        is_only_rearranged = bool(change.new_argv) and not added
        names = [*(["argv"] if is_only_rearranged else []), *change.env, *change.fields]
        details = filter(None, [added, *(f"another {name}" for name in names)])
        parts.append(f"{change.daemon} with {', '.join(details)}")
    return "; ".join(parts)
