"""Known anomalies of Hazelcast, and controls that use its CP subsystem.

Each entry describes a run that reproduces a finding. Its positional arguments are the name, a
summary, the workload, and the expected failure as "checker: anomaly ...". A control has no expected
failure. `consequences`, `caused_by` and `logged` let a hunt recognise the finding in other runs;
`KnownFinding` documents all fields. In a schedule, `fault` takes a name, a nemesis, the start and
the duration in seconds, and the target.
"""

from functools import partial

from splitbrain.analysis.consequences import LOST_OR_STALE
from splitbrain.core.bug import Cause
from splitbrain.core.effects import Effect
from splitbrain.system_under_test.databases.shared.known_finding import known_finding
from splitbrain.system_under_test.schedules import fault, schedule

ONE_CUT_OFF = schedule(fault("apart", "partition", 3.0, 16.0, ["n1"], shape="group"))
"""n1 is alone for longer than the 5 s after which both parts consider the other one dead."""

_finding = partial(
    known_finding,
    system="hazelcast",
    schedule=ONE_CUT_OFF,
    time_limit_s=22.0,
    source="https://jepsen.io/analyses/hazelcast-3-8-3",
)
_control = partial(
    _finding,
    options={"cp": True},
    source="https://docs.hazelcast.com/hazelcast/5.4/cp-subsystem/cp-subsystem",
)

FINDINGS = (
    _finding(
        "hazelcast-lost-writes",
        "both parts of a split cluster acknowledge writes to a map, and one value of each entry "
        "is discarded when they merge",
        "register",
        "linearizable: stale-read lost-write lost-update",
        nature="documented",
    ),
    _control(
        "hazelcast-lost-writes-control",
        "with `cp=true` only the part with a majority acknowledges writes",
        "register",
    ),
    _finding(
        "hazelcast-in-memory",
        "an entry is lost if its member and its backup both crash, since it is only in memory",
        "set",
        "set: lost-element",
        nature="documented",
        consequences=(*LOST_OR_STALE, "recovery: total-loss"),
        caused_by=(Cause((Effect.ENDS_PROCESS,), nodes=2),),
        schedule=schedule(fault("crash", "kill", 3.0, 1.0, "all")),
        time_limit_s=6.0,
        source="https://docs.hazelcast.com/hazelcast/5.4/fault-tolerance/backups",
    ),
    _finding(
        "hazelcast-locks",
        "two clients hold one lock of a map, one in each part of a split cluster",
        "mutex",
        "mutex: mutual-exclusion-violation",
        nature="documented",
    ),
    _control(
        "hazelcast-locks-control",
        "with `cp=true` only the part with a majority has locks",
        "mutex",
        parameters={"level": "exclusive"},
    ),
)
