"""A container engine, Docker or Podman, by the Docker API over its Unix socket.

The structs mirror those parts of the API's JSON answers that splitbrain reads. `Engine` opens one
connection for each request.
"""

import contextlib
import functools
import hashlib
import http.client
import io
import json
import os
import posixpath
import signal
import socket
import tarfile
import threading
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from types import MappingProxyType
from urllib.parse import urlencode

import msgspec

from splitbrain.cluster.agent.paths import read_json
from splitbrain.cluster.agent.processes import Daemon, kill_all
from splitbrain.core.errors import HarnessError, SetupError
from splitbrain.core.value import Value
from splitbrain.util.polling import tries

_LIMIT_S = 60.0
_UNIX = "unix://"
_STDOUT_STREAM = 1
_STDERR_STREAM = 2
_SYMLINK_LIMIT = 8
_LABEL = "com.docker.compose."


class EngineError(HarnessError):
    """The engine does not answer, or refuses a request."""


class Health(msgspec.Struct, rename="pascal"):
    """The result of a container's health check."""

    status: str = ""


class State(msgspec.Struct, rename="pascal"):
    """Whether a container runs; `pid` is its first process, 0 if there is none."""

    pid: int = 0
    exit_code: int = 0
    restarting: bool = False
    health: Health | None = None


class Endpoint(msgspec.Struct, rename="pascal"):
    """The addresses of a container in one network; empty while it does not run."""

    ipv4: str = msgspec.field(name="IPAddress", default="")
    ipv6: str = msgspec.field(name="GlobalIPv6Address", default="")


class _Settings(msgspec.Struct, rename="pascal"):
    networks: dict[str, Endpoint] | None = None


class HealthCheck(msgspec.Struct, rename="pascal"):
    """The health check of a container; times are in nanoseconds, and 0 means the default."""

    test: list[str] | None = None
    interval: int = 0
    timeout: int = 0
    start_period: int = 0
    retries: int = 0

    @property
    def argv(self) -> Sequence[str]:
        kind, *words = self.test or ["NONE"]
        return {"CMD": words, "CMD-SHELL": ["/bin/sh", "-c", " ".join(words)]}.get(kind, ())

    @property
    def limit_s(self) -> float:
        return self.timeout / 1e9 or 30.0

    @property
    def patience_s(self) -> float:
        """How long a new container may keep failing this check before it counts as unhealthy."""
        # Docker's defaults are an interval of 30 s and 3 retries.
        return (self.start_period + (self.interval or 30e9) * (self.retries or 3)) / 1e9


class _Configuration(msgspec.Struct, rename="pascal"):
    labels: dict[str, str] | None = None
    healthcheck: HealthCheck | None = None
    stop_signal: str | int = ""
    stop_timeout: int | None = None
    tty: bool = False


class RestartPolicy(msgspec.Struct, rename="pascal"):
    """When the engine itself restarts a container: "no", "always", "on-failure", ..."""

    name: str = ""
    maximum_retry_count: int = 0

    def applies(self, status: int, restarts: int) -> bool:
        """Return whether this policy restarts a container that has ended.

        status: the container's exit status. restarts: how often it was restarted before.
        """
        if self.name == "on-failure":
            has_limit = self.maximum_retry_count > 0
            is_exhausted = has_limit and restarts >= self.maximum_retry_count
            return status != 0 and not is_exhausted
        return self.name not in ("", "no")


class Mount(msgspec.Struct, rename="pascal"):
    """A directory that a container has from this machine: "bind", "volume", ..."""

    type: str = ""
    name: str = ""
    source: str = ""
    """The mount's path on this machine."""
    destination: str = ""
    is_writable: bool = msgspec.field(name="RW", default=False)


class _HostConfiguration(msgspec.Struct, rename="pascal"):
    network_mode: str = ""
    restart_policy: RestartPolicy = msgspec.field(default_factory=RestartPolicy)


class Container(msgspec.Struct, rename="pascal"):
    """What the engine reports about a container."""

    id: str
    state: State
    config: _Configuration
    host_config: _HostConfiguration
    network_settings: _Settings
    mounts: list[Mount] = []
    hosts_path: str = ""
    """Where the engine keeps its /etc/hosts on this machine."""
    resolv_conf_path: str = ""

    def label(self, name: str) -> str:
        """Return a label that Compose has given it, such as "project"; empty if there is none."""
        return (self.config.labels or {}).get(f"{_LABEL}{name}", "")

    @property
    def service(self) -> str:
        """The service of the Compose file."""
        return self.label("service")

    @property
    def health_check(self) -> HealthCheck | None:
        check = self.config.healthcheck
        return check if check is not None and check.argv else None

    @property
    def stop(self) -> tuple[int, float]:
        """The signal with which the engine stops it, and after how many seconds it is killed."""
        name = str(self.config.stop_signal).removeprefix("SIG")
        number = int(name) if name.isdigit() else getattr(signal, f"SIG{name}", signal.SIGTERM)
        return int(number), 10.0 if self.config.stop_timeout is None else self.config.stop_timeout

    @property
    def restarts(self) -> bool:
        """Whether the engine restarts it when it crashes."""
        return self.host_config.restart_policy.name not in ("", "no")

    @property
    def networks(self) -> Mapping[str, Endpoint]:
        """The container's addresses in each network."""
        return self.network_settings.networks or {}


class About(msgspec.Struct, rename="pascal"):
    """What the engine reports about itself."""

    operating_system: str = ""
    kernel_version: str = ""
    security_options: list[str] | None = None

    def unreachable(self) -> str | None:
        """Return why this machine cannot reach the engine's containers, or None if it can."""
        is_elsewhere = self.kernel_version != os.uname().release
        if "Docker Desktop" in self.operating_system and is_elsewhere:
            return "Docker Desktop runs its containers in a virtual machine"
        if any("rootless" in option for option in self.security_options or ()):
            return "the containers of a rootless engine are in a network of their own"
        return None


class _Item(msgspec.Struct, rename="pascal"):
    id: str


class _ExecState(msgspec.Struct, rename="pascal"):
    exit_code: int | None = None
    running: bool = False
    pid: int = 0


class _Range(msgspec.Struct, rename="pascal"):
    subnet: str = ""


class _Addressing(msgspec.Struct, rename="pascal"):
    config: list[_Range] | None = None


class Volume(msgspec.Struct, rename="pascal"):
    """Where the files of a volume are stored."""

    driver: str = "local"
    options: dict[str, str] | None = None


class _Network(msgspec.Struct, rename="pascal"):
    ipam: _Addressing | None = msgspec.field(name="IPAM", default=None)


def socket_path(environment: Mapping[str, str] = os.environ) -> str:
    """Return the path of the engine's socket.

    DOCKER_HOST or the current Docker context decides. Without either, the usual paths of Docker and
    Podman are tried in turn.

    Raises: SetupError if there is no socket on this machine.
    """
    docker_host = environment.get("DOCKER_HOST") or _host_of_context(environment)
    if docker_host:
        if docker_host.startswith(_UNIX):
            return docker_host.removeprefix(_UNIX)
        message = f"Docker's host is {docker_host}, and faults need the engine of this machine"
        raise SetupError(message, advice="run splitbrain on that machine")
    folders = ["/var/run", "/run/podman", environment.get("XDG_RUNTIME_DIR", "/run/user/0")]
    usual = [f"{folder}/{name}.sock" for folder in folders for name in ("docker", "podman")]
    for path in (*usual, f"{folders[-1]}/podman/podman.sock"):
        if Path(path).is_socket():
            return path
    message = "no container engine runs: neither Docker nor Podman has a socket"
    raise SetupError(message, advice="systemctl start docker, or podman.socket")


def _host_of_context(environment: Mapping[str, str]) -> str | None:
    """Return the engine of the context that `docker context use` has chosen, if any."""
    folder = Path(environment.get("DOCKER_CONFIG") or f"{environment.get('HOME')}/.docker")
    with contextlib.suppress(KeyError, TypeError):
        name = (
            environment.get("DOCKER_CONTEXT") or read_json(folder / "config.json")["currentContext"]
        )
        about = folder / "contexts/meta" / hashlib.sha256(name.encode()).hexdigest() / "meta.json"
        return str(read_json(about)["Endpoints"]["docker"]["Host"])
    return None


class Engine:
    """Sends requests to the engine. Every method raises EngineError when it refuses."""

    def __init__(self, path: str) -> None:
        self.path = path

    def about(self) -> About:
        return self._get("/info", About)

    def containers(self, project: str | None = None) -> Sequence[Container]:
        """Return the containers of the services of a Compose project, or of all; running or not."""
        label = f"{_LABEL}project" if project is None else f"{_LABEL}project={project}"
        filters = json.dumps({"label": [label]})
        items = self._get("/containers/json", list[_Item], all="1", filters=filters)
        containers = [self.inspect(item.id) for item in items]
        # Leave out the one-off containers that `docker compose run` creates.
        return [item for item in containers if item.label("oneoff") != "True"]

    def inspect(self, container: str) -> Container:
        return self._get(f"/containers/{container}/json", Container)

    def volume(self, name: str) -> Volume:
        return self._get(f"/volumes/{name}", Volume)

    def subnets(self) -> Sequence[str]:
        """Return the address ranges of all networks, such as 172.17.0.0/16."""
        networks = self._get("/networks", list[_Network])
        ranges = [
            item for network in networks if network.ipam for item in network.ipam.config or ()
        ]
        return [item.subnet for item in ranges if item.subnet]

    def start(self, container: str) -> None:
        self._send("POST", f"/containers/{container}/start")

    def restart(self, container: str) -> None:
        self._send("POST", f"/containers/{container}/restart", query={"t": "0"})

    def set_restart(self, container: str, policy: RestartPolicy) -> None:
        """Change when the engine restarts a container by itself."""
        change = msgspec.json.encode({"RestartPolicy": policy})
        self._send("POST", f"/containers/{container}/update", change)

    def logs(
        self, container: Container, since_s: float = 0.0, notes: Sequence[tuple[float, bytes]] = ()
    ) -> bytes:
        """Return what a container wrote to its standard streams.

        notes: pairs of a Unix time and a line to merge into the log, the oldest first.
        """
        query = {"stdout": "1", "stderr": "1", "timestamps": "1", "since": f"{int(since_s)}"}
        data = self._send("GET", f"/containers/{container.id}/logs", query=query)
        # With a terminal the log is plain text. Otherwise each line comes in a frame.
        lines = io.BytesIO(data) if container.config.tty else (line for _, line in frames(data))
        return _merge_notes(lines, notes)

    def read_file(self, container: str, path: str) -> bytes:
        """Return a regular file of a container, whether it runs or not; follow links to it."""
        for _ in range(_SYMLINK_LIMIT):
            packed = self._send("GET", f"/containers/{container}/archive", query={"path": path})
            with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
                member = archive.next()
                if member and member.isreg() and (content := archive.extractfile(member)):
                    return content.read()
            if member is None or not member.issym():
                break
            path = posixpath.join(posixpath.dirname(path), member.linkname)
        raise EngineError(f"{path} is not a regular file")

    def write_file(self, container: str, path: str, data: bytes, mode: int) -> None:
        """Write a file into a container, and create its parent directories."""
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            member = tarfile.TarInfo(path.lstrip("/"))
            member.size = len(data)
            member.mode = mode
            archive.addfile(member, io.BytesIO(data))
        target = f"/containers/{container}/archive"
        self._send("PUT", target, buffer.getvalue(), query={"path": "/"})

    def execute(
        self,
        container: str,
        argv: Sequence[str],
        stdin: bytes,
        limit_s: float,
        environment: Mapping[str, str] = MappingProxyType({}),
    ) -> tuple[int, bytes, bytes]:
        """Run a command in a container; return its exit status and both outputs.

        Raises: TimeoutError; the command is then killed.
        """
        request: Mapping[str, Value] = {
            "Cmd": [*argv],
            "Env": [f"{name}={value}" for name, value in environment.items()],
            "AttachStdin": bool(stdin),
            "AttachStdout": True,
            "AttachStderr": True,
        }
        created = self._send("POST", f"/containers/{container}/exec", json.dumps(request).encode())
        exec_id = _decode_answer(created, _Item).id
        path = f"/exec/{exec_id}"
        try:
            output = self._send("POST", f"{path}/start", b"{}", stdin=stdin, limit_s=limit_s)
        except TimeoutError:
            # The API cannot end a command, so kill its processes from this machine.
            if (state := self._get(f"{path}/json", _ExecState)).running and state.pid:
                kill_all(Daemon(argv[0], leader=state.pid), _LIMIT_S)
            raise TimeoutError(f"it did not end within {limit_s:g} s") from None
        status = self._await_exit_status(path, limit_s)
        stdout = _extract_stream(output, _STDOUT_STREAM)
        stderr = _extract_stream(output, _STDERR_STREAM)
        return status, stdout, stderr

    def _await_exit_status(self, path: str, limit_s: float) -> int:
        """Wait for the end of a command, which may come after the end of its output."""
        for _ in tries(limit_s, 0.01):
            state = self._get(f"{path}/json", _ExecState)
            if state.exit_code is not None and not state.running:
                return state.exit_code
        raise EngineError("the container engine reports no exit status")

    @functools.cached_property
    def prefix(self) -> str:
        """The API version with which the path of each request begins, such as "/v1.43"."""
        version = self._exchange("GET", "/_ping", None, b"", _LIMIT_S)[0].getheader("API-Version")
        return f"/v{version}" if version else ""

    def _get[T](self, path: str, kind: type[T], **query: str) -> T:
        return _decode_answer(self._send("GET", path, query=query), kind)

    def _send(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        *,
        stdin: bytes = b"",
        limit_s: float = _LIMIT_S,
        query: Mapping[str, str] = MappingProxyType({}),
    ) -> bytes:
        """Send a request and return the body of its answer. stdin: sent after the request."""
        target = self.prefix + (f"{path}?{urlencode(query)}" if query else path)
        answer, data = self._exchange(method, target, body, stdin, limit_s)
        if answer.status >= http.HTTPStatus.BAD_REQUEST:
            raise EngineError(_reason(data) or f"the container engine answered {answer.status}")
        return data

    def _exchange(
        self, method: str, target: str, body: bytes | None, stdin: bytes, limit_s: float
    ) -> tuple[http.client.HTTPResponse, bytes]:
        deadline_s = time.monotonic() + limit_s
        connection = http.client.HTTPConnection("engine")
        headers = {} if body is None else {"Content-Type": "application/json"}
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as stream:
            stream.settimeout(limit_s)
            try:
                stream.connect(self.path)
                connection.sock = stream.dup()  # http.client closes this copy early
                connection.request(method, target, body, headers)
                answer = connection.getresponse()
                if stdin:  # in a thread, since a command whose output is not read would block
                    threading.Thread(target=_feed, args=(stream, stdin), daemon=True).start()
                data = bytearray()
                while (piece := answer.read1(1 << 20)) and time.monotonic() < deadline_s:
                    data += piece
            except TimeoutError:
                raise
            except (OSError, http.client.HTTPException) as error:
                message = f"the container engine does not answer at {self.path}: {error}"
                raise EngineError(message) from error
            finally:
                connection.close()
        # If the last read still returned data, it was the deadline that ended the loop.
        if piece:
            raise TimeoutError(f"it did not end within {limit_s:g} s")
        return answer, bytes(data)


def _merge_notes(lines: Iterable[bytes], notes: Sequence[tuple[float, bytes]]) -> bytes:
    """Join log lines without their leading timestamps, and insert each note at its time."""
    pieces = []
    pending_notes = [*notes]
    for line in lines:
        timestamp, _, text = line.partition(b" ")
        while pending_notes:
            note_time_s, note = pending_notes[0]
            if note_time_s >= datetime.fromisoformat(timestamp.decode()).timestamp():
                break
            pieces.append(note)
            del pending_notes[0]
        pieces.append(text)
    pieces += [note for _, note in pending_notes]
    return b"".join(pieces)


def _extract_stream(output: bytes, wanted_stream: int) -> bytes:
    return b"".join(data for stream, data in frames(output) if stream == wanted_stream)


def _feed(stream: socket.socket, data: bytes) -> None:
    with contextlib.suppress(OSError):  # the command has ended
        stream.sendall(data)
        stream.shutdown(socket.SHUT_WR)


def frames(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield what a program wrote: 1 for standard output or 2 for errors, and the bytes.

    Each frame has a header of 8 bytes: the stream, three unused bytes, and the length of the data.
    """
    position = 0
    while position + 8 <= len(data):
        end = position + 8 + int.from_bytes(data[position + 4 : position + 8], "big")
        yield data[position], data[position + 8 : end]
        position = end


def _reason(data: bytes) -> str:
    try:
        return " ".join(str(json.loads(data)["message"]).split())
    except ValueError, KeyError, TypeError:
        return " ".join(data.decode(errors="replace").split())


def _decode_answer[T](data: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(data, type=kind)
    except msgspec.DecodeError as error:
        message = f"the answer of the container engine is not understood: {error}"
        raise EngineError(message) from error
