"""A checker that objects to each kill, so that a hunt has a finding as soon as one took hold."""

from splitbrain import Anomaly
from splitbrain.core.evidence import Need
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.verdict import invalid, valid


class NeverKilled:
    name = "never-killed"
    needs = frozenset({Need.FAULTS})

    def check(self, evidence):
        kills = [it for it in fault_lives(evidence.faults) if it.kind == "kill" and it.took_hold]
        anomalies = [Anomaly(name="killed", explanation=f"{it.id} took hold") for it in kills]
        return invalid(anomalies) if anomalies else valid()
