"""The wall clocks that daemons see: skewed by a preloaded library, or the machine's own clock.

A skew has an *offset*, a *rate* of drift, and perhaps a *strobe*: an interval at which the offset
is switched off and on. Each skew is verified, and the measurements are returned as its *proof*.
"""

import logging
import time
from abc import abstractmethod
from collections.abc import Callable, Mapping
from typing import Any, ClassVar

from msgspec.structs import asdict

from splitbrain.cluster.agent.faults.clock import LAYER_LIMIT
from splitbrain.cluster.agent.paths import SKEW
from splitbrain.cluster.agent_client import PRELOAD, ask
from splitbrain.cluster.host_facets import HostFacet
from splitbrain.cluster.layers import BasedSkew, skewed_ns
from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.core.errors import HarnessError, RemoteError
from splitbrain.core.facets import Skew
from splitbrain.core.value import Value

logger = logging.getLogger(__name__)

ENVIRONMENT: Mapping[str, str] = {"LD_PRELOAD": PRELOAD, "SPLITBRAIN_SKEW_FILE": str(SKEW)}
_EXCHANGES = 3
_SKEW_LIMIT_S = 120.0
_TOLERANCE_NS = 5_000_000
"""Clocks that differ by no more than this count as equal."""
_LEAST_VERIFIED_JUMP_NS = 10_000_000_000
"""Smaller jumps are not verified from the controller: slow round trips could hide them."""
_ATTEMPTS = 3
PROBE: Mapping[str, str] = {"SPLITBRAIN_PROBE": "1"}
"""Keeps a program of the harness from being counted as a reader of the skewed clock."""
_PROBE_VARIABLES = [f"{name}={value}" for name, value in {**ENVIRONMENT, **PROBE}.items()]
_READ_CLOCK = ("env", *_PROBE_VARIABLES, "date", "+%s%N")


class LayeredClocks(HostFacet[BasedSkew]):
    """A `clocks` facet: adds up the offset, rate and strobe of all layers."""

    _command: ClassVar[str]

    def skew(self, layer: str, skews: Mapping[str, Skew]) -> Value:
        """Skew the clocks of these nodes; return the offsets measured before and after.

        Raises: HarnessError when too many faults skew a clock, or no daemon of a node would see it.
        """
        with self._lock:
            for node in skews:
                if len({*self._layers.on(node), layer}) > LAYER_LIMIT:
                    message = f"{node}: more than {LAYER_LIMIT} faults skew its clock at once"
                    raise HarnessError(message)
            self._layers.set(layer, {node: BasedSkew(skew) for node, skew in skews.items()})
            return dict(on_nodes(skews, lambda node: self._skew(node, layer)))

    def sample(self, node: str) -> tuple[int, int]:
        """Measure the daemons' clock against the controller's: (offset_ns, uncertainty_ns).

        Takes the best of a few exchanges; the uncertainty is half its round trip.
        """
        measured = [self._exchange(node) for _ in range(_EXCHANGES)]
        return min(measured, key=lambda pair: pair[1])

    def _skew(self, node: str, layer: str) -> Value:
        before_ns, _ = self.sample(node)
        proof = self._proof(node, self._apply(node, layer))
        after_ns, uncertainty_ns = self.sample(node)
        skew = self._layers.on(node)[layer].skew

        # A strobe may have switched between the two samples, so their difference says nothing.
        strobes = any(item.skew.strobe_ns for item in self._layers.on(node).values())
        if not strobes and not _has_jumped(skew.offset_ns, after_ns - before_ns):
            mismatch = (
                f"{(after_ns - before_ns) / 1e9:.3f} s instead of {skew.offset_ns / 1e9:.3f} s"
            )
            raise RemoteError(node, ("skew",), reason=f"its clock has moved by {mismatch}")
        return {
            "before_ns": before_ns,
            "after_ns": after_ns,
            "uncertainty_ns": uncertainty_ns,
            **proof,
            "asked": asdict(skew),
        }

    def _apply(self, node: str, layer: str) -> dict[str, Any]:
        """Send a layer's skew to a node, and record `base_ns`, the node's time when it began."""
        item = self._layers.on(node)[layer]
        skew: dict[str, Value] = {"layer": layer, "base_ns": item.base_ns, **asdict(item.skew)}
        answer = ask(self._host(node), self._command, skew, timeout_s=_SKEW_LIMIT_S)
        self._layers.set(layer, {node: BasedSkew(item.skew, answer["base_ns"])})
        if not answer.get("is_counted"):
            self.doubt_count(layer)
        return answer

    def _exchange(self, node: str) -> tuple[int, int]:
        """Read a node's clock once; return its offset from ours, and half of the round trip."""
        sent_ns = time.time_ns()
        shown_ns = self._read_ns(node)
        received_ns = time.time_ns()
        half_ns = max(1, (received_ns - sent_ns) // 2)
        return shown_ns - (sent_ns + half_ns), half_ns

    @abstractmethod
    def _proof(self, node: str, answer: Mapping[str, Any]) -> dict[str, Value]:
        """Return what the answer proves. Raises: RemoteError when the clock is not skewed."""

    @abstractmethod
    def _read_ns(self, node: str) -> int:
        """Read the clock of a node, in nanoseconds. Raises: RemoteError."""


class PreloadClocks(LayeredClocks):
    """Clocks skewed by a library in the daemons; the machine's own clock is never changed."""

    kind = "clock"
    counted = "reading of the wall clock"
    _command = "skew"
    _host: Callable[[str], SshHost]

    def _proof(self, node: str, answer: Mapping[str, Any]) -> dict[str, Value]:
        """Check every process of every daemon: one that sees another time invalidates the fault."""
        proof_by_daemon: dict[str, Value] = {}
        for name, processes in answer["daemons"].items():
            proof_by_daemon[name] = None
            if processes is not None:
                self._require_skewed(node, name, processes)
                proof_by_daemon[name] = {way: listed for way, listed in processes.items() if listed}
        return {"daemons": proof_by_daemon}

    def _require_skewed(self, node: str, name: str, processes: Mapping[str, Any]) -> None:
        """Raise RemoteError if a process could not be skewed, or reads a wrong time.

        processes: a daemon's entry in the result of `agent.faults.clock.reach`. "preload" lists the
            processes that the library skews. "vdso" has a clock reading of each process that the
            agent had to patch instead. "not" has the reason for each process where that failed.
        """
        for pid, why in processes["not"].items():
            reason = f"the clock of {name} is unavailable to faults: process {pid}: {why}"
            raise RemoteError(node, ("skew",), reason=reason)
        for reading in processes["vdso"].values():
            offset_ns = reading["offset_ns"]
            wanted_ns = skewed_ns(reading["real_ns"], self._layers.on(node).values())
            if abs(offset_ns - wanted_ns) > _TOLERANCE_NS:
                mismatch = f"off by {offset_ns / 1e9:.3f} s, not by {wanted_ns / 1e9:.3f} s"
                raise RemoteError(node, ("skew",), reason=f"the clock of {name} is {mismatch}")

    def _read_ns(self, node: str) -> int:
        # While the clock is not skewed, ask the agent. That is far cheaper than running `date` with
        # the preloaded library, which is needed to see a skew.
        if not self._layers.on(node):
            time_ns = ask(self._host(node), "unskewed-time", {}, timeout_s=10.0)["time_ns"]
            if time_ns is not None:
                return int(time_ns)
        done = self._host(node).run(_READ_CLOCK, timeout_s=10.0)
        try:
            return int(done.stdout)
        except ValueError as error:
            raise RemoteError(node, ("date",), reason="it shows no time") from error


def _has_jumped(wanted_ns: int, seen_ns: int) -> bool:
    """Return whether a measured jump is within 50% of the wanted one, or is too small to verify."""
    return abs(wanted_ns) < _LEAST_VERIFIED_JUMP_NS or abs(seen_ns - wanted_ns) < abs(wanted_ns) / 2


class RealClocks(LayeredClocks):
    """Clocks skewed for the whole machine; its time synchronisation is stopped meanwhile."""

    kind = "wall_clock"
    _command = "wall-clock-skew"

    def set_right(self, node: str) -> tuple[int, int]:
        """Set a clock by the controller's; return (offset_ns, uncertainty_ns) afterwards.

        A guest that has just started may be off by seconds. Raises: RemoteError when setting fails.
        """
        for _ in range(_ATTEMPTS):
            offset_ns, uncertainty_ns = self.sample(node)
            if abs(offset_ns) <= max(_TOLERANCE_NS, uncertainty_ns):
                break
            ask(self._host(node), "wall-clock-step", {"step_ns": -offset_ns})
            logger.info("%s: its clock was off by %+.3f s", node, offset_ns / 1e9)
        else:
            offset_ns, uncertainty_ns = self.sample(node)
        return offset_ns, uncertainty_ns

    def _proof(self, node: str, answer: Mapping[str, Any]) -> dict[str, Value]:
        del node
        return {"synchronisation_stopped": answer.get("stopped")}

    def _read_ns(self, node: str) -> int:
        return int(ask(self._host(node), "wall-clock-now", {}, timeout_s=10.0)["time_ns"])
