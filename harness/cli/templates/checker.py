"""The checker example: every value that is read was written before."""

from splitbrain import Anomaly, Checker, Evidence, Operation, Value, Verdict, override


def written(operation: Operation) -> Value:
    """Return the value that an operation writes; compare-and-set has the argument [old, new]."""
    argument: Value = operation.argument
    return argument[1] if operation.f == "cas" and isinstance(argument, list) else argument


class Example(Checker):
    name = "example"

    @override
    def check(self, evidence: Evidence) -> Verdict:
        known = {(op.key, written(op)) for op in evidence.history if op.f in ("write", "cas")}
        reads = [op for op in evidence.history if op.f == "read" and op.took_effect]
        anomalies = [
            Anomaly(
                name="thin-air-read",
                explanation=f"key {op.key} returned {op.result}, which was never written",
                operations=(op,),
            )
            for op in reads
            if op.result is not None and (op.key, op.result) not in known
        ]
        if not reads:
            return Verdict.unknown("nothing was read")
        return Verdict.of(anomalies, reads=len(reads))
