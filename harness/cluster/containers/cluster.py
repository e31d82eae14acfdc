"""The containers of a Docker Compose file: started for a run, or those that run already.

The agent runs beside each container, see `host`. A container that starts again has a new network,
which counts as a reboot of the node: all active faults are injected there again.

There are two modes. By default, `up` starts an adapted copy of the file as a Compose project of its
own, and `down` removes that project. With `attach`, `up` finds the user's running containers and
turns off their automatic restarts, and `down` heals the faults and restores the restarts.

The *engine* is Docker or Podman. A *sidecar* is a container that shares the network of a node, and
a *job* is a service that is meant to end, such as a migration.
"""

import contextlib
import logging
import os
import secrets
import threading
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, override

from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.agent_cluster import AgentCluster
from splitbrain.cluster.clock_libraries import clock_libraries
from splitbrain.cluster.clocks import PROBE, PreloadClocks
from splitbrain.cluster.containers.compose_file import (
    ComposeFile,
    adapt_for_run,
    free_subnets,
    mount,
    require_free_subnets,
    restart_policy,
    routed_subnets,
)
from splitbrain.cluster.containers.daemons import PROJECT, ContainerDaemons
from splitbrain.cluster.containers.engine import Container, Engine, EngineError
from splitbrain.cluster.containers.host import OUTPUT, ContainerHost
from splitbrain.cluster.containers.kind import KIND
from splitbrain.cluster.containers.names import ClientNames, names_of
from splitbrain.cluster.containers.own_data import COPIES, is_data_folder, mount_copies
from splitbrain.cluster.containers.preflight import find_engine, require_nft
from splitbrain.cluster.containers.readiness import await_service, require_sound
from splitbrain.cluster.containers.run_folder import RunFolder, sweep
from splitbrain.cluster.containers.taps import ContainerTaps
from splitbrain.cluster.lease import LEASE_S
from splitbrain.cluster.network import AgentNetwork
from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.programs import run_tool
from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.host import SHARED, Completed, Topology
from splitbrain.core.system import DaemonSpec

logger = logging.getLogger(__name__)
progress = logging.getLogger("splitbrain.progress")

_HEAL_LIMIT_S = 90.0


class Compose(AgentCluster[ContainerHost]):
    """The `Cluster` of the containers of a Compose file.

    source: the file. attach: its containers run already, and stay after the run.

    The containers are the daemons, so a system needs neither `install` nor `daemons`. Its clients
    find the containers' addresses in `topology.addresses`, by the names of the services.
    """

    name = "compose"
    # This is true in both modes, whatever `attach` is. It only means that the nodes come with the
    # system, so that the harness does not install it.
    is_attached = True
    cluster_kind = KIND
    daemons: ContainerDaemons

    def __init__(
        self, source: str = "", node_count: int | None = None, *, attach: bool = False
    ) -> None:
        if not source:
            message = "containers are listed in a Docker Compose file"
            raise UsageError(message, advice="name it as in --cluster compose.yaml")
        self._file = ComposeFile.read(source, node_count)
        self.roles = self._file.roles
        self._attach = attach
        self._addresses = dict.fromkeys(self._file.nodes, "")
        self._hosts: Mapping[str, ContainerHost] = {}
        self._other_hosts: Mapping[str, ContainerHost] = {}
        """The containers that are not nodes."""
        self._folder: RunFolder | None = None
        self._engine_restarted_nodes: list[str] = []
        """The nodes whose automatic restarts could not be turned off."""
        self._down = threading.Event()
        self._client_names = ClientNames()
        # A placeholder, so that the facets exist. `up` finds the real engine.
        self._use_engine(Engine(""))

    def _use_engine(self, engine: Engine) -> None:
        """Create every facet anew, for an engine."""
        self._engine = engine
        addresses = self._addresses
        self._create_facets(Topology(addresses=addresses), real_clock=False)
        self.network = AgentNetwork(self.host, addresses, is_up=lambda n: self.host(n).is_up())
        self.clocks = ContainerClocks(self.host, addresses)
        self.daemons = ContainerDaemons(self.host, addresses, engine, self._start_container)
        self.taps = ContainerTaps(self.host, addresses, self._file)

    def _get_hosts(self) -> Mapping[str, ContainerHost]:
        return self._hosts

    @override
    def cannot_end_daemons(self) -> str | None:
        if self._engine_restarted_nodes:
            names = ", ".join(self._engine_restarted_nodes)
            return f'the engine restarts {names} at once: say `restart: "no"` in the Compose file'
        return None

    def forbidden(self, kind: str) -> str | None:
        if kind in ("clock", "corruption") and self._attach:
            return "only containers that splitbrain starts can have it: leave out --attach"
        return super().forbidden(kind)

    def daemons_of(self, node: str) -> Sequence[DaemonSpec]:
        """Return the only daemon of a node: its container."""
        return [DaemonSpec(name=node, argv=("container",))]

    def set_environment(self, variables: Mapping[str, str]) -> bool:
        """Set variables for all containers; return False if they run already and get none."""
        super().set_environment(variables)
        return not self._attach

    @override
    def run_for_test(
        self,
        node: str,
        argv: Sequence[str],
        *,
        timeout_s: float,
        check: bool,
        stdin: bytes = b"",
        is_background: bool = False,
    ) -> Completed:
        """A test cannot know when a fault at a message kills a container, so allow for that."""
        if self.taps is not None and self.taps.is_running() and not check:
            return self.host(node).run_between_kills(argv, stdin, timeout_s)
        return super().run_for_test(node, argv, stdin=stdin, timeout_s=timeout_s, check=check)

    def containers(self) -> Mapping[str, ContainerHost]:
        return {**self._other_hosts, **self._hosts}

    def entered(self) -> contextlib.AbstractContextManager[None]:
        return self._client_names.entered()

    def up(self) -> None:
        """Start the containers unless they run already, and an agent beside each.

        Raises: SetupError with what is missing; `down` then removes what was started.
        """
        self._use_engine(find_engine())
        # Clean up after earlier runs whose controller has died.
        for line in sweep():
            logger.info("%s", line)
        libraries = self._drop_unsupported_facets()

        self._report_nodes()

        containers = self._attach_to_containers() if self._attach else self._start_project()
        assert self._folder is not None
        self._folder.renew_leases()
        hosts = {name: self._make_host(name, containers) for name in containers}
        self._hosts = {node: hosts.pop(node) for node in self._addresses}
        self._other_hosts = hosts

        def set_up_agent(node: str) -> None:
            self._hosts[node].install(libraries)
            self._start_agent(node)

        on_nodes(self._addresses, set_up_agent)
        self._publish_names()

        self._down.clear()
        watch = self.daemons.restart_crashed
        threading.Thread(target=watch, args=(self._down,), name="containers", daemon=True).start()

    def _report_nodes(self) -> None:
        """Show the user which services are nodes, and which get no faults."""
        files = " with ".join(path.name for path in (self._file.path, *self._file.further))
        others = ", ".join(
            name for name in self._file.content["services"] if name not in self._addresses
        )
        others_note = f"; no faults for {others} (`x-splitbrain` chooses)" if others else ""
        progress.info("%s: the nodes are %s%s", files, ", ".join(self._addresses), others_note)

    def _make_host(self, name: str, containers: Mapping[str, Container]) -> ContainerHost:
        assert self._folder is not None
        container = containers[name]
        service = self._file.content["services"].get(name, {})
        policy = container.host_config.restart_policy if self._attach else restart_policy(service)
        folder = self._folder.path / name
        # Leave out what the user's own containers logged before the run.
        since_s = time.time() if self._attach else 0.0
        host = ContainerHost(name, self._engine, container, folder, policy=policy, since_s=since_s)
        sidecar_mode = f"container:{container.id}"
        host.sidecars = [
            c.id for c in containers.values() if c.host_config.network_mode == sidecar_mode
        ]
        return host

    def _start_project(self) -> Mapping[str, Container]:
        """Start all services as a project of this run alone; return their containers."""
        require_free_subnets(self._file, self._engine.subnets())
        project = f"{PROJECT}{secrets.token_hex(4)}"
        self._folder = folder = RunFolder.create(self._engine.path, self._file.path, project)
        folders = {node: folder.path / node for node in self._addresses}
        for path in folders.values():
            path.mkdir()

        taken = [*self._engine.subnets(), *routed_subnets()]
        # The random end of the project's name makes parallel runs try different subnets first.
        subnets = free_subnets(taken, int(project[-4:], 16))
        content = adapt_for_run(self._file, folders, subnets)
        mount_copies(content, folder.path / COPIES)
        if self._variables:
            for name, service in content["services"].items():
                self._pass_environment(service, folder.path / name / "shared")
        try:
            folder.start_compose(content)
        except SetupError:
            # Compose does not say why a container failed. For a container that has failed or is
            # unhealthy, `require_sound` raises a better error, which quotes its log.
            for container in self._engine.containers(project):
                require_sound(self._engine, container)
            raise
        return self._index_by_name(self._engine.containers(project))

    def _pass_environment(self, service: dict[str, Any], shared_folder: Path) -> None:
        """Add the variables of `set_environment` to a service, and a folder of this machine."""
        shared_folder.mkdir(parents=True)
        shared_folder.chmod(0o1777)
        mount(service, shared_folder, SHARED, read_only=False)
        service["environment"] = {**(service.get("environment") or {}), **self._variables}

    def _attach_to_containers(self) -> Mapping[str, Container]:
        """Return the user's containers; only the harness restarts the nodes from now on."""
        containers = self._index_by_name(self._find_user_containers())
        self._folder = RunFolder.create(self._engine.path, self._file.path, None)
        for node in self._addresses:
            try:
                self._folder.keep_down(self._engine, containers[node])
            except EngineError:  # Podman before 5 cannot change a restart policy
                self._engine_restarted_nodes.append(node)
        return containers

    def _find_user_containers(self) -> Sequence[Container]:
        """Return the running containers of the file's project, whatever `-p` has named it."""
        running = [container for container in self._engine.containers() if container.state.pid]
        projects = {
            container.label("project")
            for container in running
            if str(self._file.path) in container.label("project.config_files").split(",")
        }
        # Prefer the file's default project to others that were started from the same file.
        running_projects = {container.label("project") for container in running}
        if not projects or self._file.project in running_projects:
            projects = {self._file.project}
        if len(projects) > 1:
            message = f"{self._file.path.name} runs as the projects {', '.join(sorted(projects))}"
            raise UsageError(message, advice="choose one with COMPOSE_PROJECT_NAME")
        return [container for container in running if container.label("project") in projects]

    def _index_by_name(self, listed: Sequence[Container]) -> Mapping[str, Container]:
        """Return containers by service or node. Raises: SetupError if a node has none."""
        containers = {}
        for container in listed:
            # The first container of a listed service gets the name of that service. Any other gets
            # a numbered name such as `db-2`. If the replicas of `db` are nodes, `ComposeFile` has
            # split the service up, so `db` is not listed and even its first container is `db-1`.
            replica_name = f"{container.service}-{container.label('container-number')}"
            is_listed = container.service in self._file.content["services"]
            is_first = replica_name.endswith("-1")
            name = container.service if is_listed and is_first else replica_name
            containers[name] = container
        for node in self._addresses:
            if node not in containers:
                message = f"{self._file.path.name}: no container of {node} runs"
                advice = "start it with `docker compose up -d`, or leave out --attach"
                raise SetupError(message, advice=advice)
        return containers

    def _start_agent(self, node: str) -> None:
        """Start the agent beside a container that has just started."""
        host = self.host(node)
        host.enter()
        if host.is_up():
            self._addresses[node] = self._choose_address(host.container)
        ask(host, "prepare", {"lease_s": LEASE_S})
        self.daemons.adopt(node)

    def _choose_address(self, container: Container) -> str:
        """Return the address in the first network that all nodes have."""
        shared = set.intersection(*(set(host.container.networks) for host in self._hosts.values()))
        for name in sorted(shared or container.networks):
            if address := container.networks[name].ipv4 or container.networks[name].ipv6:
                return address
        raise SetupError(f"the container of {container.service} has no network")

    def _start_container(self, node: str) -> bool:
        """Start a node's container and inject the active faults again; False if it runs already."""
        host = self.host(node)
        if host.is_up():
            return False
        host.await_end()
        self._engine.start(host.container.id)
        old_address = self._addresses[node]
        self._start_agent(node)
        self._inject_again(node)
        # Sidecars are still in the old container's network, until they restart.
        if host.is_up():
            for sidecar in host.sidecars:
                self._engine.restart(sidecar)
        if self._addresses[node] != old_address:
            self._publish_names()
            if self.network is not None:
                # The rules of active network faults still name the old address.
                for other in self._addresses:
                    self.network.apply_again(other)
        return True

    def _publish_names(self) -> None:
        """Let clients resolve the names of all containers to their present addresses."""
        file = self._file
        address_by_name = dict[str, str]()
        for name, host in self.containers().items():
            first_address = next(
                (endpoint.ipv4 for endpoint in host.container.networks.values()), ""
            )
            names = names_of(name, file.content["services"].get(name, {}), file.project)
            address_by_name |= dict.fromkeys(names, self._addresses.get(name, first_address))
        self._client_names.publish(address_by_name)

    def start(self, specs: Mapping[str, Sequence[DaemonSpec]]) -> None:
        """Wait until all containers are ready, and all jobs have ended."""
        others = [] if self._attach else [host.container for host in self._other_hosts.values()]
        try:
            self.daemons.start(specs)
        except SetupError:  # a job that has failed may be the cause
            for container in others:
                require_sound(self._engine, self._engine.inspect(container.id))
            raise
        for container in others:
            await_service(self._engine, container, self._file.content["services"])

    def log_paths(self, node: str, spec: DaemonSpec) -> Sequence[str]:
        del spec
        driver = (self._file.content["services"][node].get("logging") or {}).get("driver")
        return () if self._attach and driver == "none" else (OUTPUT,)

    def data_paths(self, node: str) -> Sequence[str]:
        """Return where a node's container has the volumes and folders that it can write to."""
        mounts = self.host(node).container.mounts
        folders = [item for item in mounts if item.is_writable and is_data_folder(item.source)]
        return sorted({item.destination for item in folders} - {SHARED})

    def down(self) -> None:
        """Undo all faults; remove the containers, unless they ran before; idempotent."""
        self._down.set()
        hosts = self._hosts
        self._hosts = {}
        folder = self._folder
        self._folder = None
        if folder is None:
            return
        with contextlib.ExitStack() as stack:
            stack.callback(folder.remove)
            for host in hosts.values():
                stack.callback(host.close)
            if self._attach:
                on_nodes(hosts, lambda node: ask(hosts[node], "heal", {}, timeout_s=_HEAL_LIMIT_S))

    def _drop_unsupported_facets(self) -> Mapping[str, bytes]:
        """Drop facets that this machine does not support; return the clock libraries."""
        self.network_reason = self.clocks_reason = None
        try:
            require_nft()
        except SetupError as error:
            self.network = None
            self.network_reason = str(error)
        if self._attach:
            self.clocks = None
            return {}
        try:
            return clock_libraries()
        except SetupError as error:
            self.clocks = None
            self.clocks_reason = str(error)
            return {}


class ContainerClocks(PreloadClocks):
    """Clocks of programs in containers, which can read the agent's files."""

    def _read_ns(self, node: str) -> int:
        """Read a node's clock by running `date` on this machine with the node's skew."""
        host = self._host(node)
        assert isinstance(host, ContainerHost)
        preload = {
            "LD_PRELOAD": f"{host.agent}/clock_preload.so",
            "SPLITBRAIN_SKEW_FILE": f"{host.folder}/run/splitbrain/skew",
            **PROBE,
        }
        return int(run_tool(("date", "+%s%N"), environment={**os.environ, **preload}).stdout)
