"""Echo: every ping is answered with its own payload."""

from dataclasses import dataclass
from typing import ClassVar, cast

from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import SHOWN, anomaly
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.checkers.shared.shapes import NOT_NULL, Shape
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Verdict, invalid, unknown, valid

_ECHO = (":echo", "echo")
"""The field with the payload in Maelstrom's answers."""


@dataclass(frozen=True)
class Echo(HistoryChecker):
    """Checker for `ping` (or `echo`), whose result must equal its argument."""

    name = "echo"
    functions = frozenset({"ping", "echo", "read"})
    shapes: ClassVar = dict.fromkeys(("ping", "echo"), Shape(argument=NOT_NULL))

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        pings = [o for o in history if o.f != "read" and o.took_effect]
        if not pings:
            return unknown("no ping was answered")
        wrong = [o for o in pings if canonical(_payload(o)) != canonical(o.argument)]
        if not wrong:
            return valid(pings=len(pings))
        anomalies = [
            anomaly(
                "foreign-answer", f"{Phrases().describe(o)} instead of {canonical(o.argument)}", [o]
            )
            for o in wrong[:SHOWN]
        ]
        return invalid(anomalies, pings=len(pings), found=len(wrong))


def _payload(ping: Operation) -> Value:
    """Return the payload of an answer. Maelstrom's answers are messages with a field for it."""
    if ping.f == "echo" and isinstance(ping.result, dict):
        return next((ping.result[name] for name in _ECHO if name in ping.result), ping.result)
    return cast("Value", ping.result)
