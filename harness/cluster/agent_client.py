"""The controller's side of the agent: installs it on a node and sends it commands."""

import functools
import io
import json
import tarfile
import threading
import zlib
from collections.abc import Mapping, Sequence
from importlib import resources
from typing import Any, Protocol

from splitbrain.cluster.agent.program import python_arguments
from splitbrain.cluster.clock_libraries import crash_library
from splitbrain.core.errors import RemoteError
from splitbrain.core.host import Host
from splitbrain.core.optional_members import with_defaults
from splitbrain.core.value import Value
from splitbrain.user_code.calls import supervision

PYTHON = "/usr/bin/python3"
FOLDER = "/usr/local/lib/splitbrain"
PRELOAD = f"{FOLDER}/clock_preload.so"
_INSTALL_LIMIT_S = 120.0
"""Installing may take this long if the node is emulated on an overloaded computer."""
_PACKING = threading.Lock()


def agent_files() -> Mapping[str, bytes]:
    """Return the agent's files by their path under `FOLDER`."""
    package = resources.files("splitbrain.cluster.agent")
    return {
        f"agent/{folder}{item.name}": item.read_bytes()
        for folder in ("", "faults/", "files/", "network/", "ptrace/")
        for item in sorted((package / folder).iterdir(), key=lambda item: item.name)
        if item.name.endswith(".py")
    }


def put_agent(host: Host, more: Mapping[str, bytes]) -> None:
    """Install the agent on a node in one step, with more files: preloaded libraries, bytecode."""
    script = 'mkdir -p "$1" && exec tar -x -C "$1" -f -'
    # Each node is installed by its own thread. With the lock, only the first thread packs the
    # agent, and the others get the cached result.
    with _PACKING:
        packed = archive((*more.items(), *crash_library().items()))
    host.run(("sh", "-c", script, "install", FOLDER), stdin=packed, timeout_s=_INSTALL_LIMIT_S)


@functools.lru_cache(maxsize=2)
def archive(more: tuple[tuple[str, bytes], ...]) -> bytes:
    """Return the agent and more files for `FOLDER` as one tar archive, which is reproducible."""
    files = {**agent_files(), **dict(more)}
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as packed:
        for name, data in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(data)
            # A node's Python caches the agent's bytecode, and tells by size and time whether that
            # is outdated. So the time follows from the content, and is always in the past.
            member.mtime = zlib.crc32(data) >> 2
            member.mode = 0o755 if name.endswith(".so") else 0o644
            packed.addfile(member, io.BytesIO(data))
    return buffer.getvalue()


class AgentChannel(Protocol):
    """Something with an agent: a program that stays running and answers requests."""

    @property
    def node(self) -> str:
        """The node's name."""

    def converse(self, argv: Sequence[str], line: bytes, *, timeout_s: float) -> bytes:
        """Send a line to the program, and return the line that it answers."""


class AgentPaths:
    """The optional members of an `AgentChannel`."""

    python = PYTHON
    """The interpreter that runs the agent."""
    agent = FOLDER
    """The directory in which the agent is installed."""


class AgentHost(Host, AgentChannel, Protocol):
    """A host with the agent."""

    def interrupt(self) -> None:
        """Make all calls that are waiting for this host fail soon."""


def ask(
    host: AgentChannel, command: str, request: Mapping[str, Value], *, timeout_s: float = 30.0
) -> dict[str, Any]:
    """Send one command to a node's agent, and return its answer.

    Raises: NodeRefusedError with the node's reason, RemoteError when it gives none.
    """
    line = json.dumps({"command": command, "request": request}).encode()
    try:
        paths: AgentPaths = with_defaults(host, AgentPaths)
        argv = (paths.python, *python_arguments(paths.agent))
        with supervision().agent_command(host.node, command):
            text = host.converse(argv, line, timeout_s=timeout_s)
    except RemoteError as error:
        raise RemoteError(host.node, (command,), reason=reason_of(error)) from error
    try:
        reply = json.loads(text)
    except ValueError as error:
        raise RemoteError(host.node, (command,), reason="its answer is not JSON") from error
    if isinstance(reply, dict) and isinstance(reply.get("answer"), dict):
        answer: dict[str, Any] = reply["answer"]
        return answer
    if isinstance(reply, dict) and isinstance(reply.get("error"), str):
        raise NodeRefusedError(host.node, (command,), reason=reply["error"])
    raise RemoteError(host.node, (command,), reason="its answer has no known format")


class NodeRefusedError(RemoteError):
    """The node understood a command but could not carry it out; `why` is its reason."""

    def __init__(self, node: str, argv: Sequence[str], *, reason: str) -> None:
        super().__init__(node, argv, reason=reason)
        self.why = reason


def reason_of(error: RemoteError) -> str:
    """Return the reason alone, without the node and the command."""
    return str(error).removeprefix(f"{error.node}: {' '.join(error.argv)}: ")


LEAST = "3.9"
"""The oldest version of Python that runs the agent."""
_PATHS = (
    f"{PYTHON} /usr/local/bin/python3 /usr/bin/python3.[1-9][0-9] /usr/local/bin/python3.[1-9][0-9]"
)

# Prints "PATH VERSION" of the first Python that is new enough, or else of the first one found.
# Distributions keep an old python3 for their own tools, and package newer ones separately.
FIND = f"""find_python() {{
    any=
    for python in ${{1:-{_PATHS}}}; do
        version=$("$python" -ISc 'import sys; print("%d.%d" % sys.version_info[:2])
sys.exit(sys.version_info < (3, 9))' 2>/dev/null) && {{ echo "$python $version"; return; }}
        [ -n "$any" ] || [ -z "$version" ] || any="$python $version"
    done
    echo "$any"
}}
"""


def find_python(host: Host, chosen: str | None) -> str:
    """Return the path of a host's Python. chosen: the path set by the host's owner, if any.

    If none is new enough, return an older one or the default path; using it fails later.
    """
    if chosen is not None:
        return chosen
    argv: Sequence[str] = ("sh", "-c", f"{FIND}find_python")
    try:
        path_and_version = host.run(argv).stdout.decode(errors="replace").split()
    except RemoteError:
        return PYTHON
    return path_and_version[0] if path_and_version else PYTHON
