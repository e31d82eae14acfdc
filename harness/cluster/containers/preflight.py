"""Checks what this machine needs for faults in containers."""

import os
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

from splitbrain.cluster.clock_libraries import clock_libraries
from splitbrain.cluster.containers.compose_file import ComposeFile, compose_program
from splitbrain.cluster.containers.engine import Engine, socket_path
from splitbrain.cluster.programs import has_program
from splitbrain.core.cluster_kind import Examined
from splitbrain.core.errors import SetupError

_IN_CONTAINER = "run splitbrain in a privileged container on the engine's machine"


def examine(source: str) -> Iterator[Examined]:
    """Check what containers and their faults need. Raises: UsageError for a bad Compose file."""

    def check(subject: str, act: Callable[[], object], otherwise: str = "DEGRADED") -> Examined:
        """Call `act`; return the subject, its status, and any problem with its advice."""
        try:
            act()
        except SetupError as error:
            advice = error.advice or ""
            return subject, otherwise, [(str(error).removesuffix(f"; {advice}"), advice)]
        return subject, "OK", ()

    yield (compose := check("compose", compose_program, "MISSING"))
    if compose[1] == "OK":
        # Called only for the error that it raises if the file is bad.
        ComposeFile.read(source)
    yield check("engine", find_engine, "MISSING")
    yield check("partition", require_nft)
    yield check("packets", require_tun)
    yield check("clock", clock_libraries)


def find_engine() -> Engine:
    """Return the container engine. Raises: SetupError if faults cannot hit its containers."""
    if sys.platform != "linux":
        raise SetupError("faults in containers need Linux", advice=_IN_CONTAINER)
    if os.geteuid() != 0:
        raise SetupError("faults in containers need root", advice="use sudo")
    engine = Engine(socket_path())
    reason = engine.about().unreachable()
    if reason is not None:
        raise SetupError(reason, advice=_IN_CONTAINER)
    return engine


def require_nft() -> None:
    """Check for the program that makes partitions. Raises: SetupError."""
    if not has_program("nft"):
        raise SetupError("nft is missing", advice="apt-get install nftables")


def require_tun() -> None:
    """Check for the device through which packets are changed. Raises: SetupError."""
    if not Path("/dev/net/tun").exists():
        raise SetupError("/dev/net/tun is missing", advice="modprobe tun")
