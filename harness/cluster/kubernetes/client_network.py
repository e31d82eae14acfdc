"""The network of the clients: a private one, whose only way out is a tunnel to the pod network.

So clients use the addresses and the name server of pods, and this machine's routes stay unchanged.

The tunnel is a TUN device whose packets travel through `kubectl exec` to the *relay*: one of the
privileged pods that the run starts, see `fault_pods`.
"""

import contextlib
import os
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

from splitbrain.cluster.agent import tunnel
from splitbrain.cluster.agent.network import probe
from splitbrain.cluster.agent.tool import (
    RefusedError,
    errors_as,
    run_tool,
    wait_until,
)
from splitbrain.cluster.embedded.network_namespace import STAYS, loopback_up, require_namespaces
from splitbrain.cluster.kubernetes.fault_pods import FaultPod
from splitbrain.cluster.mounts import BIND, mount, unshare_mounts
from splitbrain.cluster.programs import search_path
from splitbrain.core.errors import SetupError

_AS_ROOT = ("unshare", "--user", "--map-root-user")
_DEVICE = "splitbrain"


def become_root() -> None:
    """Execute this command again as root of a user namespace, if that is needed and possible."""
    require_namespaces()
    if os.geteuid() != 0:
        with contextlib.suppress(RefusedError):
            run_tool(*_AS_ROOT, "true")
            argv = (*_AS_ROOT, sys.executable, *sys.orig_argv[1:])
            # `STAYS` keeps the restarted command from leaving the machine's network at start-up.
            os.execvpe(
                argv[0], argv, {**os.environ, "PATH": search_path(), STAYS: str(os.getpid())}
            )


class ClientNetwork:
    """The private network and mounts of one run."""

    def __init__(self) -> None:
        self._network_id: int | None = None

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Move the calling thread into new network and mount namespaces.

        The thread stays there after the block ends, because the root user of a user namespace is
        not allowed to return to the original ones.
        """
        advice = (
            "use `sudo --preserve-env=HOME,KUBECONFIG`, "
            "or allow user namespaces: `splitbrain doctor` says how"
        )
        with _as_setup_error("clients cannot get a network of their own", advice=advice):
            os.unshare(os.CLONE_NEWNET)
            unshare_mounts()
        loopback_up()
        self._network_id = _get_network_id()
        yield

    def connect(self, relay: FaultPod, resolv_conf: str, ended: threading.Event) -> None:
        """Open the tunnel, and start a thread that reopens it after failures until `ended` is set.

        resolv_conf: the text that clients get as /etc/resolv.conf. Raises: SetupError.
        """
        if self._network_id != _get_network_id():
            raise SetupError("the cluster must be used within `entered`")
        with _as_setup_error("the tunnel to the pods cannot be opened"):
            # Resolve names as pods do.
            _cover_etc_file("resolv.conf", resolv_conf)
            _cover_etc_file("nsswitch.conf", "hosts: files dns\n")
            device = tunnel.open_end(_DEVICE, "default")
            run_tool("ip", "address", "add", tunnel.CLIENTS, "dev", _DEVICE)

        threading.Thread(
            target=_carry_packets, args=(device, relay, ended), name="tunnel", daemon=True
        ).start()
        with _as_setup_error("the tunnel to the pods carries no packets"):
            if not wait_until(lambda: _is_reachable(relay.pod.address), 30):
                raise TimeoutError


def _cover_etc_file(name: str, text: str) -> None:
    """Mount a text over a file of /etc, if it exists. Only the clients see the mount."""
    if Path("/etc", name).exists():
        with tempfile.NamedTemporaryFile("w", buffering=1) as file:
            file.write(text)
            mount(file.name, f"/etc/{name}", BIND)


def _carry_packets(device: int, relay: FaultPod, ended: threading.Event) -> None:
    """Pass packets between the TUN device and the relay, and reconnect until the run ends."""
    while not ended.wait(0.1):
        process = relay.kubectl.start(*relay.command("tunnel", "serve"))
        with contextlib.suppress(BrokenPipeError), process:
            assert process.stdout is not None
            assert process.stdin is not None
            tunnel.carry(device, process.stdout, process.stdin)
        ended.wait(1.0)
    os.close(device)


def _is_reachable(address: str) -> bool:
    return bool(probe.reach({"addresses": [address]})["reached"])


def _get_network_id() -> int:
    """Return the inode number that identifies the calling thread's network namespace."""
    return Path("/proc/thread-self/ns/net").stat().st_ino


def _as_setup_error(message: str, **details: str) -> contextlib.AbstractContextManager[None]:
    return errors_as(SetupError, message, (OSError, RefusedError), **details)
