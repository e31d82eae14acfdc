"""A store with a backlog of orders, whose audits and progress reports come in many shapes."""

from collections import Counter

from analysis.recovery.order_store import Backlog, Orders, ReportedBacklog

from splitbrain import Anomaly, Checker, Need, Verdict

STOCK = 999
SHAPES = {
    "number": lambda count: count,
    "list": lambda count: list(range(count)),
    "map": lambda count: {"count": count},
    "map-by-order": lambda count: {f"order {number}": "paid" for number in range(count)},
    "nested": lambda count: {"hits": {"total": count, "is_exact": True}},
    "rows": lambda count: [["orders", count]],
    "text": lambda count: f"{count} orders",
    "stock": lambda count: {"left": STOCK - count},
    "constant-sum": lambda count: {"sold": count, "left": STOCK - count},
    "states": lambda count: ["paid"] * count + ["open"] * (60 - count),
}
"""The ways in which an audit says how many orders of an article are done."""
REPORTS = (
    "{left} orders are waiting",
    "{left} orders are waiting, {done} are done",
    "done={done},waiting={left}",
    "lag {left}ms",
    "n2 is {seconds:.3f} s behind n1",
    "{size:,} bytes are not applied",
    "poll {polls}: {left} of {total} remain",
)
"""The lines that `unsettled` returns. Each has a number that falls with the backlog."""


class ShapedBacklog(Backlog):
    """is_stamped: whether each audit comes with a request number, so that no two are equal."""

    def __init__(self, *, amount, shape, is_stamped, report=None):
        super().__init__(amount=amount)
        self.shape = SHAPES[shape]
        self.is_stamped = is_stamped
        self.report = report
        self.audits = 0

    def reply(self, node, f, key, argument):
        reply = super().reply(node, f, key, argument)
        if f != "read":
            return reply

        self.audits += 1
        value = self.shape(len(self._data.values.get(key, ())))
        if self.is_stamped:
            value = {"request": self.audits, "body": value}
        return {"value": value, "applied": True}


class ReportedShapedBacklog(ShapedBacklog, ReportedBacklog):
    def unsettled(self, topology):
        if super().unsettled(topology) is None:
            return None

        left = len(self.backlog)
        return self.report.format(
            left=left,
            done=self.count - left,
            total=self.count,
            seconds=left / 70,
            size=left * 517,
            polls=self.questions,
        )


class AllOrdersCounted(Checker):
    """The last audit of an article counts all orders that were acknowledged."""

    name = "counted"
    needs = (Need.HISTORY,)

    def __init__(self, shape):
        self._shape = SHAPES[shape]

    def check(self, evidence):
        done = [operation for operation in evidence.history if operation.took_effect]
        orders = Counter(operation.key for operation in done if operation.f == "order")
        audits = {operation.key: operation for operation in done if operation.f == "audit"}
        anomalies = [
            Anomaly(name="lost-order", explanation="too few are counted", operations=(audit,))
            for key, audit in audits.items()
            if self._counts_fewer(audit.result, orders[key])
        ]
        return Verdict.of(anomalies)

    def _counts_fewer(self, answer, expected):
        if isinstance(answer, dict):
            answer = answer.get("body", answer)
        return any(answer == self._shape(count) for count in range(expected))


class CountedOrders(Orders):
    def checkers(self, load):
        return [AllOrdersCounted(load.params["shape"])]
