"""What a fault is called, and what it did to its nodes, in words.

The details come from two JSON values in the journal. `fault.resolved` says what was ordered, such
as the grudge of a partition, and `fault.proof` says what was then observed. Their form depends on
the nemesis, so `_field` and `_names` accept any value.
"""

from collections.abc import Collection, Mapping, Sequence

from splitbrain.core.effects import BUILT_IN_FAULTS, EFFECTS, Effect, find_gravest_effect
from splitbrain.core.facets import KEPT_DOWN
from splitbrain.core.fault import find_unproved_reason
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.findings import NeededFault
from splitbrain.core.places import describe_place
from splitbrain.core.value import Value
from splitbrain.engine.report.explanation.versions import describe_move
from splitbrain.engine.report.glyphs import UNICODE

NAMES_SHOWN = 4
PARAMETERS_LIMIT = 60
SERIES = "restart"
"""The kind of fault that kills and starts daemons again and again."""

_PHRASES_BY_KIND = {
    "stop": "was stopped",
    "rolling-restart": "was restarted in turn",
    SERIES: "was killed, for the first time in a series",
    "file-crash": "was killed at a file operation",
    "file-power": "lost power at a file operation",
    KEPT_DOWN: "was kept down by the test",
    "failpoint": "reached a failpoint",
}
"""Phrases that are more exact than the general one for the fault's effect."""
_PLURALS = (("was ", "were "), (" its ", " their "))


def fault_name(fault: FaultLife) -> str:
    """Return a text such as "a partition of n1"; a user's own fault keeps the name of its kind."""
    count = len(fault.nodes)
    nodes = " ".join(fault.nodes) if count <= NAMES_SHOWN else f"{count} nodes"
    if fault.is_rollback:
        return f"a rollback of {nodes}"
    if fault.is_rolling and Effect.ENDS_PROCESS in fault.effects:
        return f"a rolling restart of {nodes}"
    effect = find_gravest_effect(fault.effects) if _is_built_in(fault) else Effect.UNKNOWN
    return str(NeededFault(fault.shown_kind, effect, count, nodes))


def node_label(
    node: str, leaders: Collection[str], roles: Mapping[str, str], version: str | None = None
) -> str:
    """Return "n1", "n1 (leader)" or "n1 (store, leader, 3.7.5)". roles: by node."""
    leadership = "leader" if node in leaders else None
    words = dict.fromkeys(filter(None, [roles.get(node), leadership, version]))
    return f"{node} ({', '.join(words)})" if words else node


def hit_text(
    fault: FaultLife,
    leaders: Collection[str],
    involved: Collection[str],
    roles: Mapping[str, str] | None = None,
) -> str:
    """Return a sentence such as "n1 (leader) and n2 were killed".

    A fault may do different things to its nodes, as some partitions do. So one main node is chosen:
    a leader if one was hit, or else preferably one of the `involved` nodes. The sentence is about
    all nodes to which the fault did the same as to the main node.
    """
    spared_nodes = find_spared_nodes(fault)
    hit_nodes = [node for node in fault.nodes if node not in spared_nodes]
    if fault.member_wish == "transfer":  # only the first node is asked to take over as leader
        hit_nodes = hit_nodes[:1]
    doubt = " (unproved)" if fault.unproved is not None and not spared_nodes else ""
    if not hit_nodes:
        return f"{fault_name(fault)} took hold{doubt}"

    main_node = min(hit_nodes, key=lambda node: (node not in leaders, node not in involved))
    phrase = effect_on(fault, main_node)
    subject_nodes = [node for node in hit_nodes if effect_on(fault, node) == phrase]
    if len(subject_nodes) > 1:
        phrase = _make_plural(phrase)

    subject = _describe_subject(subject_nodes, leaders, roles or {})
    place = _crash_point(fault) or _struck_message(fault) or _first_pause(fault, main_node)
    return f"{subject} {phrase}{place}{_other_cuts(fault, subject_nodes)}{doubt}"


def _make_plural(phrase: str) -> str:
    for singular, plural in _PLURALS:
        phrase = phrase.replace(singular, plural, 1)
    return phrase


def _describe_subject(
    nodes: Sequence[str], leaders: Collection[str], roles: Mapping[str, str]
) -> str:
    """Return "n1 (leader) and n2", or for many nodes "5 nodes, among them the leader n1,"."""
    if len(nodes) <= NAMES_SHOWN:
        return _join_words([node_label(node, leaders, roles) for node in nodes])
    for node in nodes:
        if node in leaders:
            return f"{len(nodes)} nodes, among them the leader {node},"
    return f"{len(nodes)} nodes"


def find_spared_nodes(fault: FaultLife) -> frozenset[str]:
    """Return the targets on which a fault could not be proved.

    If it was proved on no target, the result is empty: the whole fault then counts as unproved.
    """
    unproved_nodes = frozenset(
        node for node in fault.nodes if find_unproved_reason(_field(fault.proof, node))
    )
    return unproved_nodes if len(unproved_nodes) < len(fault.nodes) else frozenset()


def _other_cuts(fault: FaultLife, subject_nodes: Collection[str]) -> str:
    """Return "; 2 other links were cut too" for cut links that touch none of `subject_nodes`."""
    grudge = _field(_field(fault.resolved, "detail"), "grudge")
    if not isinstance(grudge, dict):
        return ""
    links = {frozenset((node, peer)) for node, peers in grudge.items() for peer in _names(peers)}
    count = sum(link.isdisjoint(subject_nodes) for link in links)
    return f"; {count} other {'link was' if count == 1 else 'links were'} cut too" if count else ""


def healing_text(fault: FaultLife) -> str:
    """Return a sentence such as "the partition of n1 ended"."""
    if fault.kind == KEPT_DOWN and fault.nodes:
        return f"the test started {_name_nodes({*fault.nodes})}, or took its last step"
    if fault.kind == SERIES and fault.nodes:
        return f"the series of kills of {_name_nodes({*fault.nodes})} ended"
    if Effect.ENDS_PROCESS in fault.effects and fault.nodes and (daemon := daemon_of(fault)):
        return f"{daemon} on {_name_nodes({*fault.nodes})} was allowed to start again"
    if fault.member_wish == "remove" and fault.nodes:
        return f"the removal of {_name_nodes({*fault.nodes})} ended"

    name = fault_name(fault)
    article, _, rest = name.partition(" ")
    return f"the {rest if article in ('a', 'an', 'the') else name} ended"


def nodes_text(nodes: set[str]) -> str:
    """Return "n1 was" or "n1 and n2 were"."""
    return f"{_name_nodes(nodes)} {'was' if len(nodes) == 1 else 'were'}"


def daemon_of(fault: FaultLife) -> str | None:
    """Return the daemon that a fault hit, if it left the others of its nodes alone."""
    daemon = _field(_field(fault.resolved, "detail"), "daemon")
    return daemon if isinstance(daemon, str) else None


def _is_built_in(fault: FaultLife) -> bool:
    """Return whether a fault is of a built-in kind.

    Only those are described by the standard phrases for their effects, which may not fit the faults
    of a user's nemesis.
    """
    return fault.kind in BUILT_IN_FAULTS


def _crash_point(fault: FaultLife) -> str:
    """Return at which call a node was crashed, as ": write of /data/log"; else nothing."""
    for node, held in fault.held_calls.items():
        where = f" on {node}" if len(fault.nodes) > 1 else ""
        return f": {held.get('call')} of {held['file']}{where}"
    return ""


def _struck_message(fault: FaultLife) -> str:
    """Return at which message a fault struck, as ": the reply to GET from n2"; else nothing."""
    message = fault.struck_message
    if not message:
        return ""
    is_reply = message.get("is_reply")
    words = UNICODE.text(str(message.get("request" if is_reply else "text", "")), PARAMETERS_LIMIT)
    request = f"{words or 'a request'} from {message.get('client')}"
    return f": the reply to {request}" if is_reply else f": {request}"


def _first_pause(fault: FaultLife, node: str) -> str:
    """Return where a node's first thread paused, as ", first before send"; else nothing."""
    place = _field(_field(_field(fault.proof, "paused"), node), "at")
    where = f" on {node}" if len(fault.nodes) > 1 else ""
    return f", first{where} {describe_place(place)}" if isinstance(place, str) else ""


def effect_on(fault: FaultLife, node: str) -> str:
    """Return what a fault did to a node that it hit, such as "was killed"."""
    text = _describe_effect(fault, node)
    for stop in fault.forced_stops:
        if stop.node == node:
            return f"{text} (SIGKILL after {stop.grace_s:g} s)"
    return text


def _describe_effect(fault: FaultLife, node: str) -> str:
    detail = _field(fault.resolved, "detail")
    if cut_off := _cut_off(_field(detail, "grudge"), node):
        return cut_off
    if change := _member_change(fault, node) or describe_move(fault, node):
        return change
    signalled = _field(fault.proof, node)
    if fault.kind == "signal" and (outcome := _field(signalled, "outcome")):
        process = UNICODE.text(str(_field(signalled, "process")), PARAMETERS_LIMIT)
        return f"got {fault.shape} for {process}, which {outcome}"
    if daemon := daemon_of(fault):
        return f"had a {fault.shown_kind} of its {daemon}"
    if not _is_built_in(fault):
        return f"was hit by {fault.shown_kind}{_describe_parameters(fault)}"
    shape = f" ({fault.shape})" if fault.shape else ""
    effect = find_gravest_effect([effect for effect in fault.effects if node in fault.hit(effect)])
    text = EFFECTS[effect].on_node.format(shape=shape)
    if fault.is_silent:
        text += " without closing its connections"
    return _PHRASES_BY_KIND.get(fault.kind) or text or f"was hit by {fault.shown_kind}"


def _describe_parameters(fault: FaultLife) -> str:
    """Return a text such as " (build=2)", which tells the faults of a user's nemesis apart."""
    words = [
        f"{name}={UNICODE.key(value, PARAMETERS_LIMIT)}" for name, value in fault.params.items()
    ]
    return f" ({UNICODE.text(', '.join(words), PARAMETERS_LIMIT)})" if words else ""


def _member_change(fault: FaultLife, node: str) -> str | None:
    """Describe how a fault changed the membership of a node; None if it asked for no change.

    `member_wish` is the change that was requested. The text says "removed" or "added" only if the
    list of members after the fault confirms it, and otherwise "being removed" or "being added".
    """
    members = _names(_field(fault.proof, "after"))
    match fault.member_wish:
        case "remove":
            is_out = members and node not in members
            return f"was {'removed' if is_out else 'being removed'} from the cluster"
        case "add":
            return f"was {'added' if node in members else 'being added'} to the cluster"
        case "transfer" if node in fault.nodes[:1]:
            return "was asked to take over as leader"
    return None


def _cut_off(grudge: Value, node: str) -> str | None:
    """Describe which nodes a node could not reach. grudge: by victim, whose packets it drops."""
    if not isinstance(grudge, dict):
        return None
    cannot_hear = _names(grudge.get(node))
    not_heard_by = {victim for victim, peers in grudge.items() if node in _names(peers)}
    if cannot_hear & not_heard_by:
        return f"was cut off from {_name_nodes(cannot_hear & not_heard_by)}"
    if cannot_hear:
        return f"no longer heard {_name_nodes(cannot_hear)}"
    return f"was no longer heard by {_name_nodes(not_heard_by)}" if not_heard_by else None


def _name_nodes(nodes: set[str]) -> str:
    if len(nodes) > NAMES_SHOWN:
        return f"{len(nodes)} nodes"
    return _join_words(sorted(nodes))


def _join_words(words: Sequence[str]) -> str:
    *names, last = words
    return f"{', '.join(names)} and {last}" if names else last


def _names(peers: Value) -> set[str]:
    return {str(peer) for peer in peers} if isinstance(peers, list) else set()


def _field(value: Value, name: str) -> Value:
    return value.get(name) if isinstance(value, Mapping) else None
