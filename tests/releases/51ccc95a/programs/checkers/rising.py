"""The log index that a process sees never decreases."""

from splitbrain import Anomaly
from splitbrain.core.evidence import Need
from splitbrain.core.verdict import invalid, unknown, valid


class RisingIndex:
    name = "rising-index"
    needs = frozenset({Need.HISTORY})

    def check(self, evidence):
        latest, anomalies = {}, []
        for operation in evidence.history:
            if operation.version is None:
                continue
            before = latest.setdefault(operation.process, operation)
            if operation.version < before.version:
                why = f"process {operation.process} saw {before.version}, then {operation.version}"
                anomalies.append(
                    Anomaly(name="index-fell", explanation=why, operations=(before, operation))
                )
            latest[operation.process] = operation
        if anomalies:
            return invalid(anomalies)
        return valid(processes=len(latest)) if latest else unknown("no reply had a log index")
