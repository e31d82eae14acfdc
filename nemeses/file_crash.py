"""Crashes a daemon at the moment when it changes a data file.

This finds systems that acknowledge a write before they have stored it, or that cannot recover from
a half-finished change. A fault has three steps:

1. A *trap* is set on each target node. It waits for a matching system call, such as a rename.
2. The trap *fires*: it blocks that call for `hold_ms`, by default before the call takes effect.
3. The daemons are killed (`FileCrash`), or the power is cut (`FilePower`).

While the call is blocked, the daemon's other threads go on, and may send replies that should have
waited for it. An asynchronous write is blocked when it is submitted. `FileTrap` has the parameters.
"""

import time
from typing import Any

from msgspec import structs

from splitbrain.core.effects import KILL, POWER_CUT
from splitbrain.core.errors import HarnessError
from splitbrain.core.facets import FileTrap, Testbed
from splitbrain.core.fault import ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.machine import Power
from splitbrain.nemeses.shared.node_fault import (
    VariedFault,
    explain_wait,
    get_valid_nodes,
    read_detail,
    require_facet,
    require_ready,
)

RARE_S = 2.0
"""For how long a trap waits only for *rare* calls, which have hardly been seen on their file
before. After that, any call fires it."""
_SEEDS = 2**31
"""The number of possible seeds for the random choices that are made on the nodes."""


class FileCrash(VariedFault[FileTrap]):
    """Kills daemons at a file operation, holds them down, and restarts them."""

    kind = "file-crash"
    effects = KILL
    at_file_operations = True
    parameters = FileTrap
    facet = "data_files"
    unavailable_reason = "this cluster cannot hold the system calls of its daemons"
    usual_call = "write"
    """The system call that most random faults trap. A kill loses only data that has not been
    written, so it traps writes."""

    def __init__(self) -> None:
        self._began_s_by_fault: dict[str, float] = {}
        """When the traps of each fault were set. A fault has no entry before its first `inject`."""

    def unavailable(self, testbed: Testbed) -> str | None:
        return (
            self.unavailable_reason
            if testbed.data_files is None
            else testbed.data_files.cannot_trap()
        )

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        """Draw the call to trap, and for how long it is blocked.

        The call is an ordinary one, a *rare* one, or one of a daemon that is starting. A rare call
        is one that has hardly been seen on its file before. The trap fires at the `nth` such call.
        """
        usual_params: dict[str, Value] = {"nth": 1 + rng.integer(20), "call": self.usual_call}
        rare_params: dict[str, Value] = {"nth": int(rng.log_uniform(1, 9)), "rare_s": RARE_S}
        at_start_params: dict[str, Value] = {
            "nth": int(rng.log_uniform(1, 40)),
            "rare_s": RARE_S,
            "at_start": True,
        }

        # The target {"same": id} means the nodes of another fault. That fault may cause rare work,
        # such as a compaction, which this crash should interrupt.
        joins_other_fault = isinstance(fault.target, dict) and "same" in fault.target
        if joins_other_fault:
            chosen = rare_params
        else:
            # An extra last argument, such as the 1 here, only labels a draw to make it independent.
            chosen = rng.choice([usual_params, usual_params, rare_params, at_start_params], 1)

        # The call is blocked long enough for replies to get out. A much longer time would let a
        # periodic flush store the data after all, which would hide the bug.
        hold_ms = round(rng.log_uniform(5, 200, 2))
        return structs.replace(fault, params={**chosen, "hold_ms": hold_ms})

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        """Choose the nodes and a seed. "shape" names the variant of the fault in reports."""
        trap = self.read_parameters(fault)
        seed = view.rng.child("trap").integer(_SEEDS)
        detail: Value = {"shape": "start" if trap.at_start else trap.call, "seed": seed}
        return structs.replace(super().resolve(fault, view), detail=detail)

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Set the traps, and crash all target nodes as soon as the trap of any one has fired.

        The scheduler repeats this call while it raises NotInjectedYetError. The first call sets the
        traps, and later ones only poll them. The proof names each blocked call and its file.

        Raises: NotInjectedYetError until a trap has fired, HarnessError if none has after `wait_s`.
        """
        files = require_facet(testbed.data_files, self.unavailable_reason)
        layer = resolved.fault.id
        nodes = get_valid_nodes(testbed, resolved)
        trap = self.read_parameters(resolved.fault)

        # To trap a call of a starting daemon, kill the daemon, set the trap, and start the daemon
        # again by healing the kill.
        is_first_attempt = layer not in self._began_s_by_fault
        needs_restart = trap.at_start and is_first_attempt
        if needs_restart:
            testbed.daemons.kill(layer, nodes, trap.daemon)
        reports: Any = files.trap(layer, nodes, trap, read_detail(resolved, "seed", int))
        if needs_restart:
            testbed.daemons.heal(layer)

        # A node whose trap has not fired reports under "waits" what it is waiting for.
        began_s = self._began_s_by_fault.setdefault(layer, time.monotonic())
        if all("waits" in report for report in reports.values()):
            reason = f"{nodes[0]}: {reports[nodes[0]]['waits']}"
            if trap.wait_s and time.monotonic() > began_s + trap.wait_s * testbed.pace:
                raise HarnessError(f"{reason}, for {trap.wait_s * testbed.pace:g} s now")
            raise explain_wait(reports)

        blocked_calls: Value = {node: call for node, call in reports.items() if "waits" not in call}
        proof = {"held": blocked_calls, **self._crash(testbed, resolved)}
        # Remove the traps only after the crash, since that releases the blocked calls.
        files.heal(layer)
        return Injection(resolved=resolved, proof=proof)

    def _crash(self, testbed: Testbed, resolved: ResolvedFault) -> dict[str, Value]:
        """Kill the daemons, and return the entries for the proof."""
        daemon = self.read_parameters(resolved.fault).daemon
        return {"killed": testbed.daemons.kill(resolved.fault.id, resolved.nodes, daemon)}

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Remove the traps, and start the daemons. Raises: NotReadyYetError until ready."""
        super().heal(testbed, injection)
        self._began_s_by_fault.pop(injection.layer, None)
        testbed.daemons.heal(injection.layer)
        require_ready(testbed, injection.resolved.nodes)


class FilePower(FileCrash):
    """Cuts the power at a file operation; a random part of the unsynced data reaches the disk."""

    kind = "file-power"
    effects = POWER_CUT
    # A power cut also loses data that was written but not synced, so every call matters.
    usual_call = "any"

    def unavailable(self, testbed: Testbed) -> str | None:
        return Power().unavailable(testbed) or super().unavailable(testbed)

    def _crash(self, testbed: Testbed, resolved: ResolvedFault) -> dict[str, Value]:
        """Write random pages of the unsynced data to disk, and then cut the power.

        In the proof, "torn" says how many pages each node wrote. "away_s" is how long ago the
        outage began, since a power cut returns only once the machines are back.
        """
        files = require_facet(testbed.data_files, self.unavailable_reason)
        seed = read_detail(resolved, "seed", int)
        fired_s = time.monotonic()
        torn: Value = {node: files.write_back(node, seed) for node in resolved.nodes}
        power = Power().inject(testbed, resolved).proof
        return {"torn": torn, "power": power, "away_s": round(time.monotonic() - fired_s, 3)}

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        Power().heal(testbed, injection)
        super().heal(testbed, injection)
