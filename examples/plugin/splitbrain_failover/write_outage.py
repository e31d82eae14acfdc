"""The checker `write-outage`: writes never keep failing for longer than a failover may take."""

from splitbrain import Anomaly, Checker, Outcome, Verdict

LIMIT_S = 5.0


class WriteOutage(Checker):
    """Writes never keep failing for over five seconds. For faults that leave a majority."""

    def check(self, evidence):
        writes = [operation for operation in evidence.history if operation.f == "write"]
        if not any(write.end_ns for write in writes):
            return Verdict.unknown("the history has no completed write with a time")
        anomalies = []
        for first, last in outages(writes):
            seconds = (last.start_ns - first.start_ns) / 1e9
            if seconds > LIMIT_S:
                anomaly = Anomaly(
                    name="write-outage",
                    explanation=f"no write that began within these {seconds:.1f} s succeeded",
                    operations=(first, last),  # the report shows them
                )
                anomalies.append(anomaly)
        return Verdict.of(anomalies, writes=len(writes))


def outages(writes):
    """Yield the first and the last write of each series in which none succeeded."""
    series = []
    for write in sorted(writes, key=lambda write: write.start_ns):
        if write.outcome is not Outcome.OK:
            series.append(write)
        elif series:
            yield series[0], series[-1]
            series = []
    if series:
        yield series[0], series[-1]
