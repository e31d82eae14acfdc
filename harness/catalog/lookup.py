"""Looks up systems, workloads, nemeses, checkers and clusters by name, and creates them.

Installed plug-ins come first, then built-ins; `package.module:Attribute` and
`path/to/file.py:Attribute` are imported. Built-ins are imported only when they are used. A built-in
checker keeps its name, since runs need it beside the user's: see `resolve_checker`.

A role is a kind of plug-in here, such as "system" or "checker". That is unrelated to
`System.roles`, which are groups of nodes. `_find` turns a name into a class, function or instance,
and `_instantiate` calls it. An adapter then checks a user's object (`user_code/adapter.py`).
"""

import contextlib
import functools
import importlib
import inspect
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, cast, get_type_hints

import msgspec

from splitbrain.catalog import contracts
from splitbrain.catalog.builtins import (
    CHECKERS,
    CLUSTERS,
    MAELSTROM_WORKLOADS,
    MODELS,
    NEMESES,
    PACKAGES,
    SYSTEMS,
    WORKLOADS,
)
from splitbrain.catalog.plugins import (
    find_installed,
    installed_names,
    load_installed,
    load_reference,
    looks_like_file,
    looks_like_reference,
    missing_extra,
    references_into,
)
from splitbrain.catalog.system_adapter import SystemAdapter
from splitbrain.checkers.shared.adapter import CheckerAdapter
from splitbrain.core.cluster_kind import ClusterKind
from splitbrain.core.errors import ContractError, HarnessError, UsageError
from splitbrain.core.fault import FORMER_KINDS
from splitbrain.core.names import did_you_mean
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.plugin import read_signature
from splitbrain.core.roles import split_aim
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker
from splitbrain.user_code.calls import call_plugin
from splitbrain.user_code.references import names_object
from splitbrain.user_code.role_systems import WithRoleSystems
from splitbrain.user_code.tracebacks import located_error
from splitbrain.util.concealed import require_revealed

if TYPE_CHECKING:
    from splitbrain.core.cluster import Cluster
    from splitbrain.core.system import System
    from splitbrain.workloads.shared.workload import Workload


FILE_NAMES = 4
"""How many classes an error suggests if the user named a file that defines several."""

_TABLES = {
    "system": SYSTEMS,
    "workload": WORKLOADS,
    "nemesis": NEMESES,
    "checker": CHECKERS,
    "cluster": CLUSTERS,
    "model": MODELS,
}

METHODS = {
    "system": ("client",),
    "workload": ("main", "final"),
    "nemesis": ("inject", "heal"),
    "checker": ("check",),
    "cluster": ("up", "down"),
    "model": ("step",),
}
"""The methods that identify the role of a class if only a file was named."""

LISTINGS = {
    "system": "systems",
    "workload": "workloads",
    "nemesis": "nemeses",
    "checker": "checkers",
    "cluster": "clusters",
    "model": "models",
}
"""The argument of `splitbrain list` for each role.

The entry points of plug-ins are in groups with the same names, such as `splitbrain.systems`.
"""


def _loading[**P, T](role: str) -> Callable[[Callable[P, T]], Callable[P, T]]:
    """Return a decorator for functions that load the plug-in which their first argument names.

    Loading a user's plug-in runs their code, so it gets a time limit and one-line errors.
    """

    def decorate(load: Callable[P, T]) -> Callable[P, T]:
        @functools.wraps(load)
        def guarded_load(*arguments: P.args, **named: P.kwargs) -> T:
            name = str(arguments[0] if arguments else named.get("name"))
            act = functools.partial(load, *arguments, **named)
            if is_builtin(role, name):
                return act()
            return call_plugin(f"loading the {role} {name!r}", act)

        return guarded_load

    return decorate


@_loading("system")
def system(name: str, options: Mapping[str, Value], *, seed: int) -> System:
    """Create a system.

    Raises: UsageError if the name is unknown, ContractError if it is not a system.
    """
    require_revealed({"options": dict(options)})  # also has them masked in the errors below
    built = SystemAdapter.of(_build("system", name, {"seed": seed, **options}), name)

    # A group of nodes may run another system, such as the etcd that this one relies on.
    role_systems = {
        group_name: system(str(group.system), group.options, seed=seed)
        for group_name, group in built.roles.items()
        if group.system
    }
    if role_systems:
        return WithRoleSystems(built, role_systems)
    return built


@_loading("system")
def system_factory(name: str) -> object:
    """Return what the name of a system stands for: a class, a function or an instance.

    Raises: UsageError if the name is unknown.
    """
    return _find("system", name)


@_loading("system")
def system_defaults(name: str) -> Mapping[str, object]:
    """Return the default values of a system's options, as far as its signature shows them.

    Raises: UsageError if the name is unknown.
    """
    parameters = _list_parameters(_find("system", name))
    return {item.name: item.default for item in parameters if item.default is not item.empty}


@_loading("system")
def is_subclass(name: str, base: str) -> bool:
    """Return whether a system is another one, or a subclass of it.

    Raises: UsageError if a name is unknown.
    """
    system_class = _find("system", name)
    base_class = _find("system", base)
    return (
        isinstance(system_class, type)
        and isinstance(base_class, type)
        and issubclass(system_class, base_class)
    )


@_loading("workload")
def workload(name: str) -> Workload:
    """Create a workload.

    Raises: UsageError if the name is unknown, ContractError if it is not a workload.
    """
    from splitbrain.workloads.shared.adapter import WorkloadAdapter  # noqa: PLC0415 - slow to import

    return WorkloadAdapter.of(_build("workload", name, {}), name)


@_loading("nemesis")
def nemesis(name: str) -> Nemesis:
    """Create a nemesis.

    Raises: UsageError if the name is unknown or that of a package, ContractError if it is not a
    nemesis.
    """
    if looks_like_file(name):
        # Turn "file.py" into "file.py:Class", since the fault's kind is named after the class.
        name = _reference_into("nemesis", name)
    if _is_group(name):
        message = f"{name!r} is a group of nemeses, not a single one: {', '.join(PACKAGES[name])}"
        raise UsageError(message)
    from splitbrain.nemeses.shared.adapter import NemesisAdapter  # noqa: PLC0415

    return NemesisAdapter.of(_build("nemesis", name, {}), name)


def expanded(requested: Iterable[str]) -> tuple[tuple[str, ...], frozenset[str]]:
    """Expand groups of nemeses; return the names of all nemeses, and of the optional ones.

    A group, such as "all", is an entry of `PACKAGES`. An optional nemesis may be left out if the
    cluster does not support it. A nemesis is optional if it was requested only through a group, or
    with a question mark, as in "power?".
    """
    all_nemeses: list[str] = []
    required: set[str] = set()
    for word in requested:
        name, _ = split_aim(word)  # drops the "@worker" of "kill@worker"
        # Stored runs may use an old name, such as "damage" for "corruption".
        name = FORMER_KINDS.get(name, name)
        if _is_group(name):
            all_nemeses += PACKAGES[name]
        elif name.endswith("?"):
            all_nemeses.append(name.removesuffix("?"))
        else:
            all_nemeses.append(name)
            required.add(name)
    return tuple(dict.fromkeys(all_nemeses)), frozenset(all_nemeses) - required


def _is_group(name: str) -> bool:
    return name in PACKAGES and not is_replaced("nemesis", name)


def resolve_checker(name: str) -> str:
    """Return the name by which to create a checker that the user asks for.

    It is the reference of an installed plug-in if that has the name of a built-in checker.
    """
    return (name in CHECKERS and find_installed("splitbrain.checkers", name)) or name


@_loading("checker")
def checker(name: str, parameters: Mapping[str, Value]) -> Checker:
    """Create a checker.

    Raises: UsageError if the name is unknown or a parameter of a built-in has the wrong type,
    ContractError if it is not a checker.
    """
    if is_builtin("checker", name):
        _require_types(name, parameters)
    built = _build("checker", name, parameters)
    return CheckerAdapter.of(built, name)


class CheckerConstructor(NamedTuple):
    """What is known about a checker before it is created."""

    verdict_name: str | None
    """The name under which its verdict is reported; None if only an instance has that."""
    parameters: frozenset[str]
    required: frozenset[str]


@_loading("checker")
def checker_constructor(name: str) -> CheckerConstructor:
    """Return the arguments that a checker takes. Raises: UsageError if the name is unknown."""
    factory = _find("checker", name)
    parameters = [
        parameter
        for parameter in _list_parameters(factory)
        if parameter.kind in (parameter.POSITIONAL_OR_KEYWORD, parameter.KEYWORD_ONLY)
    ]
    verdict_name = getattr(factory, "name", None)
    return CheckerConstructor(
        verdict_name=verdict_name if isinstance(verdict_name, str) else None,
        parameters=frozenset(item.name for item in parameters),
        required=frozenset(item.name for item in parameters if item.default is item.empty),
    )


@_loading("model")
def model(name: str) -> object:
    """Create a user-defined model; `linearizable` refuses objects that are not models.

    Raises: UsageError if the name is unknown.
    """
    return _build("model", name, {})


def cluster_kinds() -> Mapping[str, ClusterKind]:
    """Return the installed kinds of cluster that can be imported, and then the built-in ones."""
    kinds = {}
    for name in (*installed_names("splitbrain.clusters"), *CLUSTERS):
        with contextlib.suppress(UsageError):  # a broken plug-in matters only if it is chosen
            kinds[name] = _to_cluster_kind(_find("cluster", name))
    return kinds


def cluster_kind(name: str) -> ClusterKind:
    """Return the kind of cluster that a value of `--cluster` means.

    Raises: UsageError if the name is unknown.
    """
    if name not in CLUSTERS:
        # The name may match one of a kind's glob patterns, as "hosts.toml" matches "*.toml".
        for kind in cluster_kinds().values():
            if kind.matches(name):
                return kind
    return _to_cluster_kind(_find("cluster", name))


def _to_cluster_kind(plugin: Any) -> ClusterKind:  # noqa: ANN401 - a kind, a class, or a cluster
    """Return the `ClusterKind` of a plug-in, with the plug-in as the factory of its clusters.

    A plug-in either is a `ClusterKind` itself, or may describe itself in a `cluster_kind`
    attribute.
    """
    if isinstance(plugin, ClusterKind):
        return plugin
    kind = getattr(plugin, "cluster_kind", ClusterKind())

    # A kind that has a factory already is inherited from a base class. Its list of options is
    # dropped, since the subclass may have more.
    is_inherited = kind.create is not None
    return replace(kind, create=plugin, options=None if is_inherited else kind.options)


def cluster(name: str, *, node_count: int, options: Mapping[str, Value] | None = None) -> Cluster:
    """Create a cluster without bringing it up.

    Raises: UsageError if the name is unknown, ContractError if it is not a cluster.
    """
    kind = cluster_kind(name)
    source = {"source": name} if kind.matches(name) else {}
    arguments = {"node_count": node_count, **(options or {}), **source}
    built: Any = _instantiate("cluster", name, kind.create, arguments)
    contracts.require_cluster(built, name)
    _add_cluster_defaults(built)
    built.cluster_kind = kind
    return cast("Cluster", built)


def _add_cluster_defaults(plugin: object) -> None:
    """Add the public members of `Cluster` that a plug-in lacks, since it need not inherit them."""
    from splitbrain.core.cluster import Cluster  # noqa: PLC0415 - slow to import

    for name, default in vars(Cluster).items():
        if name.startswith("_"):
            continue

        # Ask the class first. Asking the instance evaluates a property, which may work only once
        # the cluster is up.
        if hasattr(type(plugin), name) or hasattr(plugin, name):
            continue
        if callable(default):
            bound_method = default.__get__(plugin)
            setattr(plugin, name, bound_method)
        else:
            setattr(plugin, name, default)


def node_count_of(cluster_name: str) -> int | None:
    """Return the number of nodes that a cluster determines itself; None if the user chooses it.

    Raises: UsageError for an inventory or a Compose file that cannot be read.
    """
    return cluster_kind(cluster_name).node_count(cluster_name)


def usual_faults(
    cluster_name: str, options: Mapping[str, Value], node_count: int | None
) -> tuple[str, ...]:
    """Return the default kinds of fault; for an attached system, those that its owner allows.

    Raises: UsageError for an inventory that cannot be read.
    """
    list_allowed_faults = cluster_kind(cluster_name).attached_faults
    if list_allowed_faults is not None and options.get("attach"):
        return list_allowed_faults(cluster_name)
    return ("kill",) if node_count == 1 else ("partition", "kill")


def rate_of(cluster_name: str) -> float | None:
    """Return the default operations per second on a cluster; None for the workload's own."""
    return cluster_kind(cluster_name).rate_hz


def is_builtin(role: str, name: str) -> bool:
    """Return whether a name is a built-in, so that creating it imports no code of plug-ins."""
    return name in _TABLES[role] and (role == "checker" or not is_replaced(role, name))


def is_replaced(role: str, name: str) -> bool:
    """Return whether an installed plug-in has taken the name of a built-in."""
    is_taken = name in _TABLES[role] or (role == "nemesis" and name in PACKAGES)
    return is_taken and find_installed(f"splitbrain.{LISTINGS[role]}", name) is not None


def names(role: str) -> Mapping[str, str]:
    """Return the names of a role with a one-line description each, plug-ins included."""
    table = _TABLES[role]
    group = f"splitbrain.{LISTINGS[role]}"
    listed = {name: entry.summary for name, entry in table.items()}
    if role == "nemesis":
        listed |= {name: f"group: {', '.join(kinds)}" for name, kinds in PACKAGES.items()}
    return listed | dict.fromkeys(installed_names(group), "an installed plug-in")


def _build(role: str, name: str, arguments: Mapping[str, object]) -> object:
    return _instantiate(role, name, _find(role, name), arguments)


def _instantiate(role: str, name: str, plugin: object, arguments: Mapping[str, object]) -> object:
    """Call a class or function with the arguments that it takes; return an instance as it is."""
    if not callable(plugin):
        unused = sorted(arguments.keys() - {"seed", "node_count"})
        # An object that was passed from Python code has a name that cannot be imported.
        is_from_python = names_object(name)
        if is_from_python and unused:
            message = (
                f"the {role} {type(plugin).__name__} is an instance, and takes no {unused[0]!r}"
            )
            raise UsageError(message, advice="give that to its constructor, or pass its class")
        return plugin
    factory = cast("Callable[..., object]", plugin)
    accepted = _select_arguments(role, name, factory, arguments)
    try:
        return factory(**accepted)
    except HarnessError:
        raise
    except (Exception, SystemExit) as error:
        message = f"the {role} {name!r} cannot be created: {located_error(error)}"
        raise UsageError(message) from error


def _require_types(name: str, parameters: Mapping[str, Value]) -> None:
    """Check the types of a checker's parameters: a stored run may contain any value."""
    factory: Any = _find("checker", name)
    types = get_type_hints(factory.__init__)
    for parameter, value in parameters.items():
        try:
            msgspec.convert(value, type=types.get(parameter, Any))
        except msgspec.ValidationError as error:
            message = f"the parameter {parameter!r} of the checker {name!r}: {error}"
            raise UsageError(message) from error


def _find(role: str, name: str) -> object:
    """Return the class, function or instance that a name stands for. Raises: UsageError."""
    table = _TABLES[role]
    group = f"splitbrain.{LISTINGS[role]}"
    if is_builtin(role, name):
        return load_builtin(table[name].reference)
    if looks_like_reference(name):  # "module:Attribute" or "file.py:Attribute"
        return load_reference(name)
    if looks_like_file(name):  # only "file.py"
        return load_reference(_reference_into(role, name))
    plugin = load_installed(group, name)
    if plugin is not None:
        return plugin
    if role == "workload" and name in MAELSTROM_WORKLOADS:
        return load_builtin(f"splitbrain.workloads.{MAELSTROM_WORKLOADS[name]}")
    raise UsageError(f"there is no {role} {name!r}; {_suggest_name(role, name)}")


def _suggest_name(role: str, unknown_name: str) -> str:
    if Path(f"{unknown_name}.py").is_file():
        return f"did you mean {unknown_name}.py?"
    listing = f"splitbrain list {LISTINGS[role]}"
    also = ", or name a file of your own as file.py"
    return did_you_mean(unknown_name, sorted(names(role)), listing=listing, also=also)


def _reference_into(role: str, file: str) -> str:
    """Return the reference to the only object of a role that a file defines.

    If the file defines a single object, that is used, and later checks report what it lacks.
    Raises: UsageError if there is none, or several.
    """
    defined = references_into(file)
    methods = METHODS[role]
    complete = [
        reference
        for reference in defined
        if all(hasattr(load_reference(reference), method) for method in methods)
    ]
    candidates = complete or defined
    if len(candidates) == 1:
        return candidates[0]
    if not complete:
        raise UsageError(f"{file} defines no {role}, which has {', '.join(methods)}")
    message = f"{file} defines several {LISTINGS[role]}"
    raise UsageError(message, advice=f"name one: {' or '.join(candidates[:FILE_NAMES])}")


def load_builtin(reference: str) -> object:
    """Import a built-in. Raises: UsageError if it needs a library of an optional extra."""
    module, _, attribute = reference.partition(":")
    try:
        builtin: object = getattr(importlib.import_module(module), attribute)
    except ModuleNotFoundError as error:
        if str(error.name).startswith("splitbrain"):
            raise

        # Name the built-in in the message: a protocol by its class, a database by its package.
        name = attribute if ".protocols." in module else module.split(".")[-2]
        raise missing_extra(name, error) from error
    return builtin


def _signature(factory: Callable[..., object]) -> inspect.Signature | None:
    if isinstance(factory, type) and _has_no_constructor(factory):
        return inspect.Signature()  # to find that out, inspect would copy all of sys.modules
    try:
        return read_signature(factory)
    except TypeError, ValueError:
        return None  # a builtin without a signature


def _list_parameters(plugin: object) -> Iterable[inspect.Parameter]:
    signature = _signature(plugin) if callable(plugin) else None
    return () if signature is None else signature.parameters.values()


def _has_no_constructor(kind: type) -> bool:
    bases = kind.__mro__[:-1]  # all but `object`
    return not any(name in vars(base) for base in bases for name in ("__init__", "__new__"))


def _select_arguments(
    role: str, name: str, factory: Callable[..., object], arguments: Mapping[str, object]
) -> Mapping[str, object]:
    """Return the arguments that a factory accepts: the seed is dropped if it has no such parameter.

    Raises: UsageError for an option that it does not have, ContractError if it requires arguments
    that are not given.
    """
    signature = _signature(factory)
    if signature is None:
        return arguments
    kinds = {item.kind for item in signature.parameters.values()}
    takes_seed = "seed" in signature.parameters or inspect.Parameter.VAR_KEYWORD in kinds
    accepted = {item: value for item, value in arguments.items() if item != "seed" or takes_seed}
    try:
        signature.bind(**accepted)
    except TypeError as error:
        unknown = sorted(set(accepted) - set(signature.parameters))
        if unknown:
            option_names = [item for item in signature.parameters if item != "seed"]
            listed = did_you_mean(unknown[0], option_names) if option_names else "it has no options"
            message = f"the {role} {name!r} has no option {unknown[0]!r}; {listed}"
            raise UsageError(message) from error
        call_description = f"with {', '.join(accepted)} only" if accepted else "without arguments"
        raise ContractError(
            f"the {role} {name!r} cannot be created {call_description}: {error}"
        ) from error
    return accepted
