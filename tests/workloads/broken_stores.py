"""Stores for the simulator that break the most basic promises, with the data type of any workload.

Each is the correct server of `racy_server`, with one defect that needs no fault.
"""

import copy

from racy_server import PRIMARY, Node, RacyServer

LOAD_S = 2.0
"""The time limit that runs must have, since the defects begin at certain points of the load."""
RECOVERY_BOUND_S = 1.0
INVENTED = 987_654_321
LAGGING_NODE = "n3"


class TimedNode(Node):
    """A node that knows how far the load has got, and which request it is working on."""

    first_request_ns = None
    request = None

    def perform(self, record):
        if self.first_request_ns is None:
            self.first_request_ns = record["now_ns"]
        if "f" in record:
            self.request = record
            self.begin_request()
        return super().perform(record)

    def begin_request(self):
        pass

    def has_passed(self, share_of_load):
        return self.request["now_ns"] - self.first_request_ns >= share_of_load * LOAD_S * 1e9

    def erase_data(self):
        self.data.values = type(self.data)().values


class StoresNothing(TimedNode):
    """Acknowledges every change, and forgets it at once."""

    def begin_request(self):
        self.erase_data()


class LosesEverything(TimedNode):
    """Forgets all data once, late in the load, and then works correctly again."""

    has_erased = False

    def begin_request(self):
        has_data_to_lose = self.data.values and self.request["f"] != "release"
        if self.has_passed(0.95) and has_data_to_lose and not self.has_erased:
            self.erase_data()
            self.has_erased = True


class NeverReplicates(Node):
    """Every node is a primary with data of its own."""

    def __init__(self, name, data, records, *, locks):
        super().__init__(PRIMARY, data, records, locks=locks)


class StopsReplicating(TimedNode):
    """All changes reach the primary, but one node answers reads from a copy that stays old."""

    old_copy = None

    def perform(self, record):
        answer = super().perform(record)
        if self.old_copy is None and self.has_passed(0.3):
            self.old_copy = copy.deepcopy(self.data)
        if self.old_copy is None or "f" in record:
            return answer
        if self.request["via"] != LAGGING_NODE or not only_reads(self.request):
            return answer

        replica = Node(PRIMARY, self.old_copy, [self.request], locks=True)
        return replica.perform(record)


class CatchesUp(StopsReplicating):
    """No defect at a level with stale reads: the node catches up within the recovery bound."""

    def begin_request(self):
        if self.has_passed(1 + RECOVERY_BOUND_S / 2 / LOAD_S):
            self.old_copy = self.data


class InventsValues(TimedNode):
    """From the middle of the load on, answers contain a value that nobody has written."""

    def perform(self, record):
        answer = super().perform(record)
        if not answer or "value" not in answer or not self.has_passed(0.5):
            return answer
        return {**answer, "value": falsify_result(self.request["f"], answer["value"])}


def only_reads(request):
    if request["f"] == "txn":
        return all(f == "r" for f, _, _ in request["argument"])
    return request["f"] in ("read", "poll", "leased", "watch", "receive")


def falsify_result(f, result):
    """Return the result of an operation with an invented value, in the same shape."""
    match f:
        case "txn":
            return [falsify_step(*step) for step in result]
        case "poll":
            return [[offset, INVENTED + offset] for offset, _ in result]
        case "receive":
            return [falsify_events(response) for response in result]
        case "read" | "dequeue" | "drain" | "leased" | "generate" | "ping" | "echo":
            return falsify_value(result)
    return result


def falsify_step(f, key, value):
    if f == "r" and value is not None:
        return [f, key, falsify_value(value)]
    return [f, key, value]


def falsify_events(response):
    events = [[revision, item, INVENTED] for revision, item, _ in response["events"]]
    return {**response, "events": events}


def falsify_value(value):
    if isinstance(value, list):
        return [*value, INVENTED]
    if isinstance(value, dict):
        return {**value, min(value): INVENTED}
    return INVENTED


DEFECTS = {
    "stores-nothing": StoresNothing,
    "loses-everything": LosesEverything,
    "never-replicates": NeverReplicates,
    "stops-replicating": StopsReplicating,
    "invents-values": InventsValues,
}


class BrokenStore(RacyServer):
    """defect: one of `DEFECTS`, "catches-up" or "none". weakness: a fact that is false."""

    name = "broken"

    def __init__(self, *, workload: str = "register", defect: str = "none", weakness: str = ""):
        super().__init__(workload=workload, locks=True)
        self.node_class = {**DEFECTS, "none": Node, "catches-up": CatchesUp}[defect]
        self.facts["recovery_bound_s"] = RECOVERY_BOUND_S
        if weakness:
            self.facts[weakness] = False

    def make(self, node, topology, records, now_ns):
        return self.node_class(node, self.data_type(), records, locks=True)
