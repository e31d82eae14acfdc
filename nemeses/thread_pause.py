"""Pauses single threads of a daemon at chosen places, while its other threads go on.

A race condition shows only if another thread acts between two steps of one thread, which are often
a few instructions apart. Pausing the thread there widens this window to milliseconds, and needs no
special build of the program. `ThreadPauses` is the nemesis, and `ThreadPause` holds its parameters.

A single pause (`once`) takes hold when its thread stops, and lasts until it is healed. So a kill,
a power cut or a partition that starts `after` it happens while the thread is stopped there.

An extra last argument of a random draw, such as the 2 in `rng.choice(items, 2)`, is not a bound or
a count. It labels the draw, so that draws from the same `rng` are independent.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import structs

from splitbrain.core.effects import Effect
from splitbrain.core.facets import Testbed, ThreadPause
from splitbrain.core.fault import ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.shared.node_fault import (
    VariedFault,
    explain_wait,
    get_valid_nodes,
    read_detail,
    require_facet,
)

MOST_MS = (10, 30, 30, 100)
"""The choices for the maximum length of repeated pauses. With short pauses, more places in the code
are tried. With long ones, more requests can overtake the paused thread."""
RARE_S = 1.5
"""How long a single pause waits for a thread to reach rarely run code, before any place will do."""
_SEEDS = 2**31


class ThreadPauses(VariedFault[ThreadPause]):
    """Pauses threads; see the module."""

    kind = "thread-pause"
    effects = (Effect.PAUSES_THREADS,)
    parameters = ThreadPause
    facet = "threads"
    unavailable_reason = "this cluster cannot pause the threads of its daemons"
    changes_programs = True

    def unavailable(self, testbed: Testbed) -> str | None:
        return (
            self.unavailable_reason if testbed.threads is None else testbed.threads.cannot_pause()
        )

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        """Choose short pauses everywhere, or one pause for the whole fault.

        Two faults in three get short pauses. Only the parameters change, and the target stays.
        """
        repeated_pauses = self.repeated(rng)
        single_pause = self.aimed("one", rng, context)
        return structs.replace(
            fault, params=rng.choice((repeated_pauses, repeated_pauses, single_pause), 3)
        )

    def repeated(self, rng: Keyed) -> Mapping[str, Value]:
        """Return the parameters of short pauses everywhere, which a hunt keeps for a whole run."""
        return {"most_ms": rng.choice(MOST_MS, 1)}

    def aimed(self, target: str, rng: Keyed, context: DrawContext) -> Mapping[str, Value]:
        """Return the parameters of a single pause, mostly in rare code.

        A hunt calls this for a target that it has chosen, such as "leader". These parameters are
        the same for every target.
        """
        return {"once": True, "rare_s": rng.choice((0.0, RARE_S, RARE_S), 2)}

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        pause = self.read_parameters(fault)
        # The nodes use this seed to choose where threads pause. `detail` is stored with the
        # resolved fault, from which `inject` reads it.
        seed = view.rng.child("turns").integer(_SEEDS)
        detail: Value = {"shape": "once" if pause.once else "repeated", "seed": seed}
        return structs.replace(super().resolve(fault, view), detail=detail)

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Pause threads; the proof is where they have paused.

        Raises: NotInjectedYetError until a thread has paused.

        The controller then calls this again, which only checks on the pauses that are set up.
        """
        threads = require_facet(testbed.threads, self.unavailable_reason)
        nodes = get_valid_nodes(testbed, resolved)
        pause = self.read_parameters(resolved.fault)
        seed = read_detail(resolved, "seed", int)
        reports: Any = threads.pause(resolved.fault.id, nodes, pause, seed)
        # A node on which no thread has paused yet reports under "waits" what it is waiting for.
        paused: dict[str, Value] = {
            node: report for node, report in reports.items() if "waits" not in report
        }
        if not paused:
            raise explain_wait(reports)
        return Injection(resolved=resolved, proof={"paused": paused})
