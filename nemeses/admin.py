"""Administration as a fault: the commands that a system declares, such as a defragmentation.

`params["command"]` names one of them; without it they take turns. With `params["every_s"]` it is
repeated after this pause for as long as the fault lasts. A command that a node refuses is tried
again: the fault is active once a node has carried one out.
"""

import itertools
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Annotated

import msgspec
from msgspec import structs

from splitbrain.core.effects import Effect
from splitbrain.core.errors import ERRORS_AND_EXITS, NotInjectedYetError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.names import did_you_mean
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.shared.node_fault import VariedFault, get_valid_nodes, require_facet

EVERY_S = (0.02, 1.0)
"""The range from which random faults draw `every_s`, the pause between two commands."""
_RETRY_S = 0.2
_ANSWER_CHARACTERS = 200


class AdminParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Which command, and how often; see the module."""

    command: str | None = None
    every_s: Annotated[float, msgspec.Meta(gt=0)] | None = None


@dataclass(slots=True)
class _Repetition:
    """The commands of one fault. Each node has a thread, since a command may take long."""

    commands: Mapping[str, Callable[[str], object]]
    every_s: float | None
    done: dict[str, Value] = field(default_factory=dict)
    """The first command that each node has carried out, with its answer."""
    failure: str = "no node has answered"
    """The latest error, which is reported for as long as no node has carried out a command."""
    ending: threading.Event = field(default_factory=threading.Event)
    """Set when the fault is healed, which ends the threads."""

    def repeat(self, node: str) -> None:
        """Run the commands in turn until healing. Without `every_s`, stop at the first success."""
        for name, command in itertools.cycle(self.commands.items()):
            pause_s: float | None = self.every_s
            try:
                answer = str(command(node))[:_ANSWER_CHARACTERS]
            except ERRORS_AND_EXITS as error:  # other faults may keep the node from answering
                self.failure = " ".join(f"{name} fails on {node}: {error!s:.200}".split())
                pause_s = _RETRY_S
            else:
                self.done.setdefault(node, {"command": name, "answer": answer})
            # A pause of None waits until the fault is healed, so that no further command is sent.
            if self.ending.wait(pause_s):
                return


class Admin(VariedFault[AdminParameters]):
    """Runs a system's own commands of administration; see the module."""

    kind = "admin"
    effects = (Effect.ADMINISTERS,)
    parameters = AdminParameters
    facet = "admin"
    unavailable_reason = "this system declares no `admin_commands`, or has no real nodes"
    # Random schedules also crash the same nodes while the commands run.
    invites_crash = True

    def __init__(self) -> None:
        self._repetitions: dict[str, _Repetition] = {}

    def refused(self, fault: Fault, testbed: Testbed) -> str | None:
        name = self.read_parameters(fault).command
        commands = testbed.admin
        if name is None or commands is None or name in commands:
            return None
        return f"params: there is no command {name!r}; {did_you_mean(name, [*commands])}"

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        names: Sequence[str | None] = context.commands or (None,)
        every_s = round(rng.log_uniform(*EVERY_S), 3)
        # The last argument of `choice` only labels the draw, to make it independent.
        return structs.replace(fault, params={"command": rng.choice(names, 1), "every_s": every_s})

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        shape = self.read_parameters(fault).command or "every command"
        return structs.replace(super().resolve(fault, view), detail={"shape": shape})

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Start the commands; the proof is the answer of each node that has carried one out.

        Raises: NotInjectedYetError until one has.
        """
        layer = resolved.fault.id
        # `inject` is called again after `NotInjectedYetError`. Only the first call starts threads.
        if layer not in self._repetitions:
            parameters = self.read_parameters(resolved.fault)
            declared = require_facet(testbed.admin, self.unavailable_reason)
            commands = {
                name: declared[name] for name in declared if parameters.command in (None, name)
            }
            repetition = _Repetition(commands, parameters.every_s)
            self._repetitions[layer] = repetition
            for node in get_valid_nodes(testbed, resolved):
                threading.Thread(
                    target=repetition.repeat, args=(node,), name=layer, daemon=True
                ).start()

        repetition = self._repetitions[layer]
        if not repetition.done:
            raise NotInjectedYetError(repetition.failure)
        return Injection(resolved=resolved, proof=dict(repetition.done))

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Send no further commands; the system ends one that is in progress by itself."""
        if injection.layer in self._repetitions:
            self._repetitions.pop(injection.layer).ending.set()
