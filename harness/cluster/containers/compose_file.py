"""Reads a Docker Compose file, and adapts it to a run.

In a run, logs use `json-file`, and health checks that other services wait for run every 2 s.

`ComposeFile.read` lets `docker compose config` resolve variables and overrides, and then chooses
the services that are nodes. `adapt_for_run` makes a copy that can run beside the user's own
containers. `x-splitbrain` is the optional section in which a file names its nodes and roles.
"""

import functools
import ipaddress
import json
import math
import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from msgspec import structs

from splitbrain.cluster.agent.tool import errors_as
from splitbrain.cluster.containers.engine import RestartPolicy
from splitbrain.cluster.containers.services import (
    add_alias,
    container_name,
    split_replicas,
    usual_nodes,
)
from splitbrain.cluster.programs import run_program, run_tool, try_tool
from splitbrain.core.errors import DaemonStartError, SetupError, UsageError
from splitbrain.core.names import did_you_mean
from splitbrain.core.roles import Roles, roles_from
from splitbrain.util.text_files import read_settings

_PROGRAMS = (("docker", "compose"), ("docker-compose",), ("podman", "compose"))
_LIMIT_S = 60.0
_UP_LIMIT_S = 1800.0
"""Time limit for starting containers: their images may have to be downloaded or built."""
# The last byte of the first node's address.
_FIRST_NODE = 10
# The number of /24 subnets from 10.200.0.0 to 10.219.255.0.
_SUBNET_COUNT = 20 * 256
_DEFAULT_FILE_NAMES = [
    f"{name}.{end}" for name in ("compose", "docker-compose") for end in ("yml", "yaml")
]
_UNITS_S = {"h": 3600.0, "m": 60.0, "s": 1.0, "ms": 0.001}
_CHECK_EVERY_S = 2.0

_SHARING_SETTINGS: Mapping[str, str] = {"network_mode": "a network", "pid": "processes"}
"""Settings that can make a container share another's network or processes, which a node must not
do. The values are the words for the error message."""


def node_count(source: str) -> int:
    """Return the number of nodes in a file. Raises: as `ComposeFile.read`."""
    return len(ComposeFile.read(source).nodes)


@dataclass(frozen=True, slots=True, kw_only=True)
class ComposeFile:
    """A Compose file as the Compose program has resolved it."""

    path: Path
    further: tuple[Path, ...] = ()
    """The files that override it."""
    content: Mapping[str, Any]
    nodes: tuple[str, ...]
    """The services that are the nodes of the cluster."""
    roles: Roles = field(default_factory=dict)
    """The roles that `x-splitbrain` names, each with its nodes."""

    @property
    def project(self) -> str:
        """The project to which its containers belong when the user starts them."""
        return str(self.content["name"])

    @property
    def names_nodes(self) -> bool:
        """Whether the file says which services are nodes. Otherwise they were guessed."""
        return bool(_read_node_names(self.path.name, self.content))

    @classmethod
    def read(cls, source: str, limit: int | None = None) -> ComposeFile:
        """Read a file, or several with commas between them. limit: use only this many nodes.

        Raises: UsageError if it cannot be used, SetupError if there is no Compose program.
        """
        paths = _find_files(source)
        content = _resolve_with_needed_profiles(source, paths)

        services = content["services"]
        project = content["name"]
        node_services = _choose_node_services(source, content)
        for name in node_services:
            _require_separate(f"{source}: {name}", services[name])
        replicas_by_service = {
            name: split_replicas(name, project, services) for name in node_services
        }

        def expand_replicas(names: Sequence[str]) -> tuple[str, ...]:
            return tuple(node for name in names for node in replicas_by_service.get(name, (name,)))

        roles = {
            name: structs.replace(role, nodes=expand_replicas(role.nodes))
            for name, role in _read_roles(source, content).items()
        }
        nodes = expand_replicas(node_services)[:limit]
        return cls(path=paths[0], further=(*paths[1:],), content=content, nodes=nodes, roles=roles)


def _find_files(source: str) -> Sequence[Path]:
    """Return the paths in `source`, which is one file or several with commas between them.

    For a single file with a default name such as `compose.yml`, this adds `compose.override.yml` or
    its equivalent if one exists, as Compose does.
    """
    names = [source] if Path(source).exists() else source.split(",")
    paths = [Path(os.path.abspath(name)) for name in names]  # noqa: PTH100 - Compose keeps links
    _require_services(paths[0], names[0])
    if len(paths) > 1 or paths[0].name not in _DEFAULT_FILE_NAMES:
        return paths
    overrides = [
        paths[0].with_name(name.replace(".", ".override.")) for name in _DEFAULT_FILE_NAMES
    ]
    existing_overrides = [path for path in overrides if path.exists()]
    return paths + existing_overrides[:1]


def _resolve_with_needed_profiles(source: str, paths: Sequence[Path]) -> dict[str, Any]:
    """Resolve the files so that the result has all services that `x-splitbrain` names.

    Compose omits services whose profile is not active. If a node is among them, this activates the
    first profile of each service that is needed.
    """
    content = _resolve_with_compose(source, paths)
    omitted_nodes = {*_read_node_names(source, content)} - {*content["services"]}
    if not omitted_nodes:
        return content

    all_services = _resolve_with_compose(source, paths, profiles=["*"])["services"]
    profiles: set[str] = set()
    for name in (*omitted_nodes, *content["services"]):
        if name in all_services:
            profiles.update(all_services[name].get("profiles", ())[:1])
    return _resolve_with_compose(source, paths, sorted(profiles))


def _resolve_with_compose(
    source: str, paths: Sequence[Path], profiles: Sequence[str] = ()
) -> dict[str, Any]:
    options = [*(f"--file={path}" for path in paths), *(f"--profile={name}" for name in profiles)]
    done = run_tool((*compose_program(), *options, "config", "--format", "json"), limit_s=_LIMIT_S)
    try:
        return {"services": {}, **json.loads(done.stdout)}
    except (ValueError, TypeError, RecursionError) as error:
        reason = done.stderr.strip().splitlines() or ["Compose 2 is needed"]
        raise UsageError(f"{source}: {reason[-1]}") from error


def _require_services(path: Path, source: str) -> None:
    with errors_as(UsageError, source, advice="name a Docker Compose file"):
        lines = read_settings(path).decode(errors="replace").splitlines()
    if not any(line.startswith(("services:", "include:", "{")) for line in lines):
        raise UsageError(f"{source} is not a Docker Compose file: it has no `services:`")


def _read_node_names(source: str, content: Mapping[str, Any]) -> Sequence[str]:
    """Return the services that `x-splitbrain` names."""
    extension = content.get("x-splitbrain") or {}
    named = extension.get("nodes", []) if isinstance(extension, dict) else None
    if not isinstance(named, list) or not all(isinstance(name, str) for name in named):
        examples = ", ".join([*content["services"]][:3])
        raise UsageError(f"{source}: x-splitbrain must be like {{nodes: [{examples}]}}")
    return named or [name for role in _read_roles(source, content).values() for name in role.nodes]


def _read_roles(source: str, content: Mapping[str, Any]) -> Roles:
    return roles_from((content.get("x-splitbrain") or {}).get("roles", {}), source)


def _choose_node_services(source: str, content: Mapping[str, Any]) -> tuple[str, ...]:
    services = [*content["services"]]
    named = _read_node_names(source, content) or usual_nodes(content["services"])
    if not named:
        advice = "set COMPOSE_PROFILES, or name them as in `x-splitbrain: {nodes: [db1, db2]}`"
        raise UsageError(f"{source} starts no services that could be nodes", advice=advice)
    unknown = [name for name in named if name not in services]
    if unknown:
        message = f"{source}: x-splitbrain names {unknown[0]!r}, which is not a service"
        raise UsageError(message, advice=did_you_mean(unknown[0], services))
    return tuple(dict.fromkeys(named))


def _require_separate(name: str, service: Mapping[str, Any]) -> None:
    """Check that a service has a network and processes of its own."""
    for setting, what in _SHARING_SETTINGS.items():
        if service.get(setting) not in (None, "", "bridge", "private"):
            message = f"{name} has `{setting}: {service[setting]}`, and a node needs {what} alone"
            advice = "remove that, or name other nodes in x-splitbrain"
            raise UsageError(message, advice=advice)


@functools.cache
def compose_program() -> tuple[str, ...]:
    """Return the command of Docker Compose. Raises: SetupError if it is not installed.

    `podman compose` may start podman-compose instead, which cannot resolve a file as JSON.
    """
    for argv in _PROGRAMS:
        done = try_tool((*argv, "version"), limit_s=_LIMIT_S)
        is_podman_compose = done is not None and "podman-compose" in done.stdout + done.stderr
        if done is not None and done.returncode == 0 and not is_podman_compose:
            return argv
    message = "Docker Compose is not installed"
    raise SetupError(message, advice="install docker-compose-plugin or docker-compose-v2")


def run_compose(socket: str, *arguments: str) -> None:
    """Run Docker Compose with the engine that has this socket.

    Raises: DaemonStartError if it fails, InterruptedRunError if the run is stopped.
    """
    environment = {**os.environ, "DOCKER_HOST": f"unix://{socket}"}
    argv = (*compose_program(), *arguments)
    lines = [""]
    try:
        run_program(argv, limit_s=_UP_LIMIT_S, environment=environment, on_line=lines.append)
    except SetupError as error:
        raise DaemonStartError(f"Docker Compose failed: {lines[-1] or error}") from error


def restart_policy(service: Mapping[str, Any]) -> RestartPolicy:
    """Return when the engine would restart a container of this service."""
    policy = (service.get("deploy") or {}).get("restart_policy")
    if policy is not None:
        name = policy.get("condition", "any")
        return RestartPolicy("no" if name == "none" else name, policy.get("max_attempts", 0))
    name, _, max_restarts = str(service.get("restart", "no")).partition(":")
    return RestartPolicy(name, int(max_restarts or 0))


def adapt_for_run(
    file: ComposeFile, folders: Mapping[str, Path], subnets: Iterator[ipaddress.IPv4Network]
) -> Mapping[str, Any]:
    """Return the content of a Compose file for a project that exists for one run.

    Its networks, volumes and ports are not those of the user's own containers. Nodes keep their
    addresses when they restart, and only the harness restarts them.

    folders: by node, the agent's folder, which the container can read at the same path.
    subnets: address ranges that are free.
    """
    content: dict[str, Any] = json.loads(json.dumps(file.content))
    services: dict[str, dict[str, Any]] = content["services"]
    _remove_clashes(services, file.project)
    _remove_resource_names(content)

    for node, folder in folders.items():
        service = services[node]
        service["restart"] = "no"
        (service.get("deploy") or {}).pop("restart_policy", None)
        mount(service, folder, str(folder), read_only=True)

    nodes = [services[node] for node in folders]
    for name, network in (content.get("networks") or {}).items():
        if _can_assign_addresses(network):
            members = [node for node in nodes if name in (node.get("networks") or ())]
            _assign_addresses(name, network, members, next(subnets))
    return content


def _remove_resource_names(content: Mapping[str, Any]) -> None:
    """Remove the names of networks and volumes, so that Compose derives them from the project.

    Each run is a separate project, so it gets its own. External ones keep their names.
    """
    for kind in ("networks", "volumes"):
        for resource in (content.get(kind) or {}).values():
            if resource and not resource.get("external"):
                resource.pop("name", None)


def _can_assign_addresses(network: Mapping[str, Any]) -> bool:
    """Return whether Compose creates a network as a bridge whose addresses the user has not set."""
    if network.get("external") or _list_address_ranges(network):
        return False
    return bool(network.get("driver", "bridge") == "bridge")


def _list_address_ranges(network: Mapping[str, Any]) -> Sequence[Mapping[str, Any]]:
    return (network.get("ipam") or {}).get("config") or ()


def _remove_clashes(services: Mapping[str, dict[str, Any]], project: str) -> None:
    """Remove settings that would clash with the user's own containers, or hinder a run.

    Container names and published ports can exist only once on a machine. The old name stays as a
    network alias, since other services may connect to it.
    """
    service_by_network_mode = {
        f"container:{settings.get('container_name')}": name for name, settings in services.items()
    }
    for name, service in services.items():
        add_alias(service, container_name(name, service, project))
        service.pop("container_name", None)
        # A sidecar cannot refer to the removed container name any more.
        if network_owner := service_by_network_mode.get(service.get("network_mode", "")):
            service["network_mode"] = f"service:{network_owner}"
        service.pop("ports", None)
        service.pop("profiles", None)
        # With this driver the container's output can be read back, and none of it is discarded.
        service["logging"] = {"driver": "json-file"}
        _speed_up_awaited_checks(service, services)
        # Name a built image after the user's project instead of the run's, so that runs share it.
        if "build" in service:
            service.setdefault("image", f"{project}-{name}")


def mount(service: dict[str, Any], source: Path, target: str, *, read_only: bool) -> None:
    """Mount a folder of this machine in a service."""
    volume = {"type": "bind", "source": str(source), "target": target, "read_only": read_only}
    volume["bind"] = {"selinux": "z"}  # without this label, SELinux denies the container access
    service["volumes"] = [*(service.get("volumes") or ()), volume]


def _speed_up_awaited_checks(
    service: Mapping[str, Any], services: Mapping[str, dict[str, Any]]
) -> None:
    """Shorten the intervals of the health checks that a service waits for before it starts."""
    for name, dependency in (service.get("depends_on") or {}).items():
        if dependency.get("condition") == "service_healthy" and name in services:
            _check_often(services[name].setdefault("healthcheck", {}))


def _check_often(check: dict[str, Any]) -> None:
    """Shorten the interval of a health check, but not the time until it gives up."""
    # An interval looks like "1m30s". Docker's defaults are 30 s and 3 retries.
    parts = re.findall(r"([\d.]+)(ms|[hms])", check.get("interval", "30s"))
    speedup = sum(float(number) * _UNITS_S[unit] for number, unit in parts) / _CHECK_EVERY_S
    if speedup > 1:
        check["interval"] = f"{_CHECK_EVERY_S:g}s"
        check["retries"] = math.ceil(check.get("retries", 3) * speedup)


def require_free_subnets(file: ComposeFile, taken: Sequence[str]) -> None:
    """Raise UsageError if the file sets an address range that another network has."""
    networks = (file.content.get("networks") or {}).values()
    configs = (config for network in networks for config in _list_address_ranges(network))
    for config in configs:
        if "subnet" in config and _overlaps(config["subnet"], taken):
            message = f"{file.path.name} sets the subnet {config['subnet']}, which is in use"
            raise UsageError(message, advice="add --attach, or run `docker compose down` first")


def _overlaps(subnet: str, others: Iterable[str]) -> bool:
    wanted, *used = (ipaddress.ip_network(network, strict=False) for network in (subnet, *others))
    return any(network.version == wanted.version and wanted.overlaps(network) for network in used)


def _assign_addresses(
    name: str,
    network: dict[str, Any],
    services: Iterable[dict[str, Any]],
    subnet: ipaddress.IPv4Network,
) -> None:
    """Assign a subnet to the network `name`, and a fixed address in it to each of `services`.

    The engine allocates the addresses of all other services from the subnet's upper half.
    """
    _, upper = subnet.subnets()
    network["ipam"] = {"config": [{"subnet": str(subnet), "ip_range": str(upper)}]}
    for number, service in enumerate(services, start=_FIRST_NODE):
        endpoint = service["networks"][name] or {}
        service["networks"][name] = {"ipv4_address": str(subnet[number]), **endpoint}


def free_subnets(taken: Sequence[str], first: int) -> Iterator[ipaddress.IPv4Network]:
    """Yield the /24 subnets that overlap none of `taken`.

    first: the index of the subnet at which the search starts. Parallel runs pass different indexes,
    so that they do not choose the same subnet.
    """
    for number in range(first, first + _SUBNET_COUNT):
        high, low = divmod(number % _SUBNET_COUNT, 256)
        subnet = ipaddress.IPv4Network(f"10.{200 + high}.{low}.0/24")
        if not _overlaps(str(subnet), taken):
            yield subnet
    raise SetupError("no range of addresses from 10.200.0.0 to 10.219.255.255 is free")


def routed_subnets() -> Iterator[str]:
    """Yield the address ranges to which this machine has a route, without the default one."""
    for line in Path("/proc/net/route").read_text(encoding="ascii").splitlines()[1:]:
        fields = line.split()
        # Columns 1 and 7 hold the destination and the mask, in little-endian hexadecimal.
        address, mask = (int.from_bytes(bytes.fromhex(fields[n]), "little") for n in (1, 7))
        if mask:
            yield f"{ipaddress.IPv4Address(address)}/{mask.bit_count()}"
