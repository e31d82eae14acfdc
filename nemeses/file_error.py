"""Lets one system call on a data file fail, with EIO or ENOSPC.

This finds errors that are ignored, or after which a daemon goes on in a wrong state. The call has
no effect, except as on a real disk: with ENOSPC, a write that crosses a page does a first part, and
the next one fails. With `drops_data`, a failed sync loses its data, as with the fault `fsync`. The
daemon may exit over the error, and healing then starts it again, as after any disk fault.
"""

from typing import Any

from msgspec import structs

from splitbrain.core.effects import Effect
from splitbrain.core.facets import FailedFileCall, Testbed
from splitbrain.core.fault import DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.disk import mark_for_restart
from splitbrain.nemeses.shared.node_fault import (
    VariedFault,
    explain_wait,
    get_valid_nodes,
    require_facet,
    require_ready,
)

_MOST_RANDOM_CALLS = 20


class FileError(VariedFault[FailedFileCall]):
    """Fails one call on each target node, and restarts the daemons that do not survive it."""

    kind = "file-error"
    effects = (Effect.DENIES_WRITES,)
    parameters = FailedFileCall
    facet = "data_files"
    unavailable_reason = "this cluster cannot fail the system calls of its daemons"

    def __init__(self) -> None:
        self._restarted_layers: set[str] = set()
        """The layers whose daemons were restarted, so that a repeated `heal` skips that step."""

    def unavailable(self, testbed: Testbed) -> str | None:
        files = testbed.data_files
        return self.unavailable_reason if files is None else files.cannot_fail_calls()

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        """Draw the error, and which of the next calls gets it."""
        error = rng.child("error").choice(["EIO", "ENOSPC"])
        nth = 1 + rng.child("nth").integer(_MOST_RANDOM_CALLS)
        return structs.replace(fault, params={"error": error, "nth": nth})

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Set the traps. The proof names the calls that have failed so far.

        Raises: NotInjectedYetError until a call has failed on some node.
        """
        files = require_facet(testbed.data_files, self.unavailable_reason)
        nodes = get_valid_nodes(testbed, resolved)
        reports: Any = files.trap(resolved.fault.id, nodes, self.read_parameters(resolved.fault), 0)
        failed: Value = {node: call for node, call in reports.items() if "waits" not in call}
        if not failed:
            raise explain_wait(reports)
        return Injection(resolved=resolved, proof={"failed": failed})

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Remove the traps, start the daemons that have exited, and restart the disabled ones."""
        super().heal(testbed, injection)
        if injection.layer not in self._restarted_layers:
            for node in injection.resolved.nodes:
                mark_for_restart(testbed, injection.layer, node, had_errors=True)
            testbed.daemons.heal(injection.layer)
            self._restarted_layers.add(injection.layer)
        require_ready(testbed, injection.resolved.nodes)
