"""Tells the services of a Compose file apart: nodes, jobs, and auxiliary services.

Unless the file names its nodes, they are guessed from names and images. The guess leaves out jobs,
sidecars, proxies, user interfaces, clients, and a single server beside a cluster.
"""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

type Services = Mapping[str, Mapping[str, Any]]

_JOB = re.compile(r"(\b|db)(init|setup|migrat|seeder|create)|\b(flyway|liquibase|job)\b")
_TOOL = re.compile(
    r"\b(adminer|pgadmin|phpmyadmin|express|[a-z]*insight|kafdrop|akhq|kibana|grafana|prometheus"
    r"|exporter|console|dashboard|ui|(ha)?proxy|nginx|traefik|envoy|caddy|lb|client|cli)\b"
)
_IDLE = re.compile(r"sleep inf|tail -[fF] /dev/null")


def usual_nodes(services: Services) -> Sequence[str]:
    """Return the nodes of a file that names none: its servers, or those that share an image.

    The candidates are narrowed in three steps: drop jobs, idle services and sidecars; drop what is
    named like a tool; keep only services whose image runs in several containers, as a cluster's
    does. Either of the last two steps is skipped if it would leave nothing.
    """
    servers = [name for name in services if _is_server(name, services)]
    non_tools = [name for name in servers if not _TOOL.search(_words(name, services[name]))]
    candidates = non_tools or servers
    return _select_replicated(candidates, services) or candidates


def _is_server(name: str, services: Services) -> bool:
    service = services[name]
    if not replicas(service) or is_job(name, services) or is_idle(service):
        return False
    is_sidecar = str(service.get("network_mode")).startswith(("service:", "container:"))
    return not is_sidecar


def _select_replicated(names: Sequence[str], services: Services) -> list[str]:
    """Return those of the named services whose image, or build, runs in several containers."""
    images = {name: _image(services[name]) or str(services[name].get("build")) for name in names}
    container_counts = Counter[str]()
    for name in names:
        container_counts[images[name]] += replicas(services[name])
    return [name for name in names if container_counts[images[name]] > 1]


def is_job(name: str, services: Services) -> bool:
    """Return whether a service is a job, which runs once and exits.

    It is one if another service waits for its completion. A name or image such as "init" or
    "migrate" also marks a job, unless the service publishes ports or is always restarted.
    """
    dependencies = ((other.get("depends_on") or {}).get(name, {}) for other in services.values())
    if any(
        dependency.get("condition") == "service_completed_successfully"
        for dependency in dependencies
    ):
        return True
    is_long_running = is_kept_running(services[name]) or services[name].get("ports")
    return not is_long_running and bool(_JOB.search(_words(name, services[name])))


def is_idle(service: Mapping[str, Any]) -> bool:
    """Return whether a service only stays alive, so that programs can be run in it."""
    words = [*(service.get("entrypoint") or ()), *(service.get("command") or ())]
    # Skip a leading `sh -c`.
    return bool(_IDLE.match(" ".join(words[2:] if words[1:2] == ["-c"] else words)))


def is_kept_running(service: Mapping[str, Any]) -> bool:
    """Return whether a service is restarted even after it has ended well."""
    return service.get("restart") in ("always", "unless-stopped")


def replicas(service: Mapping[str, Any]) -> int:
    """Return the number of a service's containers."""
    return int(service.get("scale", (service.get("deploy") or {}).get("replicas", 1)))


def split_replicas(name: str, project: str, services: dict[str, Any]) -> Sequence[str]:
    """Replace a service of several containers with one service for each; return their names."""
    count = replicas(services[name])
    if count == 1:
        return [name]
    service = services.pop(name)
    names = [f"{name}-{n}" for n in range(1, count + 1)]
    service.setdefault("image", f"{project}-{name}")
    for replica in names:
        services[replica] = {**service, "scale": 1, "container_name": f"{project}-{replica}"}
        services[replica]["deploy"] = {**(service.get("deploy") or {}), "replicas": 1}
        add_alias(services[replica], name)
        # Only the first replica keeps "build". The others use the image that it builds locally.
        if service.pop("build", None):
            service["pull_policy"] = "never"

    for other in services.values():
        dependencies = other.get("depends_on") or {}
        if name in dependencies:
            condition = dependencies.pop(name)
            dependencies.update(dict.fromkeys(names, condition))
    return names


def container_name(name: str, service: Mapping[str, Any], project: str) -> str:
    """Return the name that Compose gives the container of a service."""
    return str(service.get("container_name", f"{project}-{name}-1"))


def add_alias(service: dict[str, Any], alias: str) -> None:
    """Let others find a service by a further name, in all its networks."""
    networks = {name: endpoint or {} for name, endpoint in (service.get("networks") or {}).items()}
    service["networks"] = {
        name: {**endpoint, "aliases": [*endpoint.get("aliases", ()), alias]}
        for name, endpoint in networks.items()
    }


def _image(service: Mapping[str, Any]) -> str:
    """Return the name of a service's image, without its registry and version."""
    return re.split("[:@]", str(service.get("image", "")).rpartition("/")[2])[0]


def _words(name: str, service: Mapping[str, Any]) -> str:
    """Return the names of a service and its image as lower-case words, for the patterns."""
    return re.sub("[^a-z]", " ", f"{name} {_image(service)}".lower())
