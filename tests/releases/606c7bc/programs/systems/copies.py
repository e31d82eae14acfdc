from splitbrain.core.errors import UsageError
from splitbrain.core.simulated import OnlySimulated
from splitbrain.system_under_test.reference.node.effects import (
    Persist,
    Received,
    Reply,
    Requested,
    Send,
    Trace,
)
from splitbrain.system_under_test.reference.conversation import LeaderClient
from splitbrain.system_under_test.reference.simulated_service import SimulatedNodes

PRIMARY = "n1"


class Node:
    """A node from one start to the next; `records` is what its disk has kept."""

    def __init__(self, node, nodes, records, *, read_anywhere):
        self.node, self.others = node, [name for name in nodes if name != node]
        self.values = dict(map(tuple, records))
        self.read_anywhere = read_anywhere
        self.core = self

    def start(self):
        return []

    def handle_batch(self, events):
        effects = []
        for event in events:
            if isinstance(event, Requested):
                effects += self.on_request(event.token, event.request)
            elif isinstance(event, Received):
                key, value = event.message["key"], event.message["value"]
                self.values[key] = value
                effects.append(Persist(([key, value],)))
        return effects

    def on_request(self, token, request):
        key, value = request["key"], request["argument"]
        if self.node != PRIMARY and not (self.read_anywhere and request["f"] == "read"):
            refusal = {"ok": False, "error": "not-leader", "definite": True, "leader": PRIMARY}
            return [Reply(token, refusal)]
        if request["f"] == "read":
            return [Reply(token, {"ok": True, "value": self.values.get(key)})]
        self.values[key] = value
        copies = [
            Send(other, {"type": "copy", "key": key, "value": value}) for other in self.others
        ]
        trace = Trace("write", {"key": key, "value": value})
        return [Persist(([key, value],)), trace, *copies, Reply(token, {"ok": True})]

    # How messages and requests look on the wire: here they are JSON already.

    def encode_message(self, message):
        return message

    def decode_message(self, value):
        return value

    def decode_request(self, value):
        return value

    def admin(self, name):  # what an operator asks
        return {"leads": self.node == PRIMARY}


class Copies(OnlySimulated, SimulatedNodes):
    """The system: how to make a node, and how to make a client."""

    name = "copies"
    default_workload = "register"
    functions = frozenset({"read", "write"})
    checkers = ()
    facts = {"initial": None, "recovery_bound_s": 5.0}

    def __init__(self, *, read_anywhere=False):
        self.read_anywhere = read_anywhere

    def make(self, node, topology, records, now_ns):
        return Node(node, topology.nodes, records, read_anywhere=self.read_anywhere)

    def client_core(self, vocabulary, topology):
        if set(vocabulary.functions) - self.functions - {"cas"}:
            raise UsageError("copies can read and write, and nothing else")
        return lambda: LeaderClient(known=topology.addresses)

    def primaries(self, topology):
        answers = self.ask_all(topology, "status")
        return tuple(node for node, status in answers.items() if status["leads"])
