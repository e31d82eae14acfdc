"""Known anomalies of Cassandra, and controls that differ in one setting.

Each entry describes a run that reproduces a finding. Its positional arguments are the name, a
summary, the workload, and the expected failure as "checker: anomaly ...". A control has no expected
failure. `consequences`, `caused_by` and `logged` let a hunt recognise the finding in other runs;
`KnownFinding` documents all fields. In a schedule, `fault` takes a name, a nemesis, the start and
the duration in seconds, and the target.
"""

from functools import partial

from splitbrain.system_under_test.databases.shared.known_finding import known_finding
from splitbrain.system_under_test.schedules import fault, schedule

ONE_CUT_OFF = schedule(fault("apart", "partition", 3.0, 15.0, ["n1"], shape="group"))
CLOCK_AHEAD = schedule(fault("ahead", "clock", 3.0, 10.0, ["n1"], shape="jump", offset_s=5.0))
ALL_KILLED = schedule(fault("crash", "kill", 6.0, 1.0, "all"))

_finding = partial(
    known_finding,
    system="cassandra",
    source="https://aphyr.com/posts/294-call-me-maybe-cassandra",
)
_cut_off = partial(
    _finding,
    workload="register",
    schedule=ONE_CUT_OFF,
    parameters={"consistency": "linearizable"},
)
_clock_ahead = partial(
    _finding,
    workload="register",
    schedule=CLOCK_AHEAD,
    source="https://aphyr.com/posts/299-the-trouble-with-timestamps",
)
_all_killed = partial(
    _finding,
    workload="set",
    schedule=ALL_KILLED,
    time_limit_s=10.0,
    source="https://cassandra.apache.org/doc/latest/cassandra/architecture/storage-engine.html",
)

FINDINGS = (
    _cut_off(
        "cassandra-one",
        "with `read=ONE` a node that is cut off answers reads from its own data",
        nature="documented",
        found_as="linearizable: stale-read",
        options={"read": "ONE"},
    ),
    _cut_off("cassandra-quorum-control", "with `read=QUORUM` it answers none"),
    _clock_ahead(
        "cassandra-clocks",
        "a node whose clock is ahead gives writes a later timestamp; acknowledged writes of other "
        "nodes then have no effect",
        nature="documented",
        found_as="linearizable: stale-read lost-write lost-update",
        options={"timestamps": "server"},
    ),
    _clock_ahead(
        "cassandra-clocks-control",
        "with timestamps of clients, which share a clock, the clocks of nodes do not matter",
    ),
    _clock_ahead(
        "cassandra-paxos-clocks-control",
        "for lightweight transactions the clocks of nodes do not matter",
        options={"timestamps": "server", "lightweight_transactions": True},
    ),
    _all_killed(
        "cassandra-periodic-commit-log",
        "with `commitlog_sync=periodic`, Cassandra's default, the last acknowledged writes are "
        "lost when all nodes are killed",
        nature="documented",
        found_as="set: lost-element",
        options={"commitlog_sync": "periodic"},
        is_certain=False,
    ),
    _all_killed("cassandra-batch-control", "with `commitlog_sync=batch` none is lost"),
    _finding(
        "cassandra-counters-control",
        "counters are correct while a node is cut off, if no client repeats an increment",
        "counter",
        schedule=ONE_CUT_OFF,
    ),
)
