"""The cluster `replay`: embedded hosts in one emulated machine, whose runs follow from the seed."""

import contextlib
import hashlib
from collections.abc import Sequence

from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.cluster.replay import preflight
from splitbrain.cluster.replay.kind import KIND


class Replay(Embedded):
    """A cluster whose runs take place as a whole in an emulated machine.

    This object only describes it: the hosts exist in the machine, where the program
    `splitbrain.runs.emulator.guest` brings them up.
    """

    name = "replay"
    cluster_kind = KIND

    def __init__(self, node_count: int = 3, disk: str = "memory") -> None:
        super().__init__(node_count, disk)
        self.disk = disk

    @property
    def homes(self) -> Sequence[str]:
        """Directories of this machine that the hosts need."""
        return self._mounts

    def precheck(self) -> None:
        """Install what an emulated machine is made with. Raises: SetupError if that fails."""
        preflight.require_programs()

    def require_packages(self, packages: Sequence[str]) -> None:
        """Install missing packages on this machine, from which the emulated one is made."""
        preflight.install(packages)

    def entered(self) -> contextlib.AbstractContextManager[None]:
        """Do nothing: no network leads into the machine."""
        return contextlib.nullcontext()

    def fingerprint(self, journal: bytes) -> str:
        """Return the hash of a run: of every operation and fault, with its time in nanoseconds."""
        return hashlib.blake2b(journal, digest_size=16).hexdigest()
