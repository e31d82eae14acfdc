"""Reads the table of situations of release 0.4.0, whose keys were the labels of its reports."""

from splitbrain.search.planner.fault_kinds import ALL, FOLLOWER, LEADER, ONLY_NODE, UNAIMED
from splitbrain.search.planner.situations import Situation, State

_VICTIMS = {
    "leader": LEADER,
    "follower": FOLLOWER,
    "all": ALL,
    "single node": ONLY_NODE,
    "any": UNAIMED,
}
_STATES = {
    "serving": State.SERVING,
    "just elected": State.ELECTED,
    "in an election": State.ELECTION,
    "a follower lags": State.LAGGING,
    "catching up": State.CATCHING_UP,
    "far behind": State.FAR_BEHIND,
    "starting": State.STARTING,
    "throughout": State.THROUGHOUT,
    "with": State.BESIDE,
    "at": State.AT_FILE,
}


def parse_situation_label(label: str) -> Situation | None:
    """Parse a key such as "crash: store leader, with clock skew"; None if it is no such key."""
    effect, _, rest = label.partition(": ")
    nodes, _, state = rest.partition(", ")
    other = ""
    if state not in _STATES:
        state, _, other = state.partition(" ")
    for word, who in _VICTIMS.items():
        if state in _STATES and (nodes == word or nodes.endswith(f" {word}")):
            role = nodes.removesuffix(word).strip() or None
            return Situation(effect, who, _STATES[state], role, other)
    return None
