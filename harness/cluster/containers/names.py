"""Lets clients find containers by name, since servers advertise names: Kafka and MongoDB do."""

import tempfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from splitbrain.cluster.containers.services import container_name
from splitbrain.cluster.mounts import BIND, mount, unshare_mounts
from splitbrain.cluster.programs import run_tool

HOSTS = Path("/etc/hosts")


class ClientNames:
    """A copy of /etc/hosts that only the clients see."""

    def __init__(self) -> None:
        self._copy: Path | None = None
        self._original_hosts = b""

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Show the copy to this thread and to those that it starts, if the kernel allows that."""
        with tempfile.NamedTemporaryFile(prefix="splitbrain-") as file, ExitStack() as undo:
            undo.callback(setattr, self, "_copy", None)
            with suppress(OSError):
                unshare_mounts()
                self._copy = Path(file.name)
                self._original_hosts = HOSTS.read_bytes()
                self._copy.chmod(0o644)
                self.publish({})
                mount(file.name, HOSTS, BIND)
                undo.callback(run_tool, ("umount", "--lazy", str(HOSTS)))
            yield

    def publish(self, addresses: Mapping[str, str]) -> None:
        """Add these names with their addresses, in place of those added before."""
        lines = "".join(f"{address} {name}\n" for name, address in addresses.items() if address)
        if self._copy is not None:
            self._copy.write_bytes(lines.encode() + self._original_hosts)


def names_of(name: str, service: Mapping[str, Any], project: str) -> set[str]:
    """Return the names by which other containers find the container of a service."""
    networks = (service.get("networks") or {}).values()
    aliases = (alias for endpoint in networks for alias in (endpoint or {}).get("aliases", ()))
    return {name, service.get("hostname", name), container_name(name, service, project), *aliases}
