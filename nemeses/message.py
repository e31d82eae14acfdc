"""A fault at one message: it is lost, or one of its two ends is killed at that very moment.

`params["at"]` names the message, and `params["shape"]` says what happens; `core/tcp_messages.py`
describes both. The fault waits for its message on the nodes that it would kill, or else on the
servers. If the name leaves these open with "any", the fault's target chooses them.
"""

import time
from collections.abc import Sequence

import msgspec
from msgspec import structs

from splitbrain.core.effects import Effect
from splitbrain.core.errors import HarnessError, NotTriggeredYetError, UsageError
from splitbrain.core.facets import CLIENTS, Testbed
from splitbrain.core.fault import ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.fault_targets import nodes_of
from splitbrain.core.names import did_you_mean
from splitbrain.core.randomness import Keyed
from splitbrain.core.roles import Roles
from splitbrain.core.tcp_messages import ANY, UNSUPPORTED, MessageTrap, Pattern, Shape
from splitbrain.nemeses.shared.node_fault import (
    VariedFault,
    get_valid_nodes,
    require_facet,
    require_ready,
)

_TEXT_LIMIT = 200
"""The characters of a message that its proof shows."""


class MessageParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Which message, and what happens to it; see the module."""

    at: str = f"{ANY}/{ANY}/{ANY}"
    shape: Shape = Shape.REPLY_LOST

    def read_pattern(self) -> Pattern:
        """Raises: UsageError if the name is malformed, or does not fit the shape."""
        pattern = Pattern.parse(self.at)
        if pattern.reply and not self.shape.is_at_reply:
            raise UsageError(f"{self.shape} strikes before any reply", advice="leave out /reply=")
        if pattern.counts_writes and self.shape.is_at_reply:
            advice = "use request-lost or killed-before"
            raise UsageError(f"{self.shape} strikes at a reply, not at a write", advice=advice)
        if pattern.client == CLIENTS and self.shape.kills_client:
            advice = "run that code as a daemon of a node, or use reply-lost or request-lost"
            raise UsageError("the test's own process is never killed", advice=advice)
        return pattern


class MessageFault(VariedFault[MessageParameters]):
    """Waits for one message, and strikes once. Healing starts the daemons that it has killed."""

    kind = "message"
    # A kill is recorded when it happens. To declare it would make every node on which a fault
    # merely waits count as one that may have crashed.
    effects = (Effect.BREAKS_REQUESTS,)
    parameters = MessageParameters
    facet = "taps"
    unavailable_reason = UNSUPPORTED

    def unavailable(self, testbed: Testbed) -> str | None:
        return UNSUPPORTED if testbed.taps is None else testbed.taps.cannot_tap()

    def prepare(self, testbed: Testbed) -> None:
        """Follow the connections from their start, so that earlier requests are known."""
        require_facet(testbed.taps, UNSUPPORTED).watch()

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        """Lose one of the next messages of the target, whatever it says."""
        pattern = Pattern(ANY, ANY, nth=1 + rng.integer(3))
        shape = rng.child("shape").choice([Shape.REPLY_LOST, Shape.REQUEST_LOST])
        return structs.replace(fault, params={"at": str(pattern), "shape": shape.value})

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        parameters = self.read_parameters(fault)
        pattern = parameters.read_pattern()
        party = pattern.client if parameters.shape.kills_client else pattern.server
        if party == ANY:
            nodes = tuple(view.nodes) if fault.target is None else nodes_of(fault, view)
        else:
            nodes = _list_nodes(party, view.cluster or view.nodes, view.roles)
        return ResolvedFault(fault=fault, nodes=nodes, detail={"shape": parameters.shape.value})

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Set the traps, and strike on the first node that has caught the message.

        The proof is a `Hit`, the node that it "struck_on", and how long ago that was ("away_s").
        Raises: NotTriggeredYetError until then, HarnessError if a kill ends no process.
        """
        taps = require_facet(testbed.taps, UNSUPPORTED)
        parameters = self.read_parameters(resolved.fault)
        layer = resolved.fault.id
        trap = _make_trap(parameters, testbed)
        node, matched = taps.arm(layer, get_valid_nodes(testbed, resolved), trap)
        if node is None:
            came = f"only {matched} messages" if matched else "no message"
            raise NotTriggeredYetError(f"{came} like {parameters.at} came")

        if trap.kills:
            _kill(testbed, layer, node)
        hit = taps.strike(layer, node)
        taps.heal(layer)  # other nodes may hold a message too

        texts = {it: getattr(hit.message, it)[:_TEXT_LIMIT] for it in ("text", "request", "after")}
        message = structs.replace(hit.message, **texts)
        hit = structs.replace(hit, message=message, killed=node if trap.kills else None)
        away_s = round((time.monotonic_ns() - hit.struck_ns) / 1e9, 3)
        proof = {**msgspec.to_builtins(hit), "struck_on": node, "away_s": away_s}
        return Injection(resolved=resolved, proof=proof)

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Remove the traps, and start the daemons. Raises: NotReadyYetError until ready."""
        super().heal(testbed, injection)
        if self.read_parameters(injection.resolved.fault).shape.kills:
            testbed.daemons.heal(injection.layer)
            require_ready(testbed, injection.resolved.nodes)


def _kill(testbed: Testbed, layer: str, node: str) -> None:
    """Kill a node's daemons, and the test's commands there. Raises: HarnessError if none dies."""
    answers = msgspec.convert(testbed.daemons.kill(layer, [node]), dict[str, dict[str, object]])
    by_daemon = answers.get(node, {})
    command_count = require_facet(testbed.taps, UNSUPPORTED).kill_commands(node)
    if "unproved" in by_daemon:
        raise HarnessError(str(by_daemon["unproved"]))
    if not (command_count or any(by_daemon.values())):
        raise HarnessError(f"no daemon or command ran on {node}, so the kill has ended no process")


def _make_trap(parameters: MessageParameters, testbed: Testbed) -> MessageTrap:
    pattern = parameters.read_pattern()
    if pattern.client == CLIENTS:
        clients: tuple[str, ...] = (CLIENTS,)
    else:
        clients = _list_nodes(pattern.client, testbed.nodes, testbed.roles)
    if pattern.client == ANY and not parameters.shape.kills_client:
        clients += (CLIENTS,)
    return MessageTrap(
        clients=clients,
        servers=_list_nodes(pattern.server, testbed.nodes, testbed.roles),
        request=pattern.request,
        after=pattern.after,
        reply=pattern.reply,
        nth=pattern.nth,
        counts_writes=pattern.counts_writes,
        is_reply=parameters.shape.is_at_reply,
        kills=parameters.shape.kills,
        is_at_client=parameters.shape.kills_client,
    )


def _list_nodes(party: str, nodes: Sequence[str], roles: Roles) -> tuple[str, ...]:
    """Return the nodes that a name in a pattern stands for. Raises: UsageError."""
    known = {ANY: tuple(nodes), **{node: (node,) for node in nodes}}
    known |= {name: role.nodes for name, role in roles.items()}
    if party not in known:
        raise UsageError(f"there is no node or role {party!r}; {did_you_mean(party, [*known])}")
    return known[party]
