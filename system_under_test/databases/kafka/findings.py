"""Known anomalies of Kafka, and controls that differ in one setting.

Each entry describes a run that reproduces a finding. Its positional arguments are the name and a
summary. `found_as` is the expected failure, as "checker: anomaly ...". A control has no expected
failure. `consequences`, `caused_by` and `logged` let a hunt recognise the finding in other runs;
`KnownFinding` documents all fields. In a schedule, `fault` takes a name, a nemesis, the start and
the duration in seconds, and the target.
"""

from functools import partial

from splitbrain.analysis.consequences import UNSYNCED
from splitbrain.core.bug import Cause
from splitbrain.core.effects import Effect
from splitbrain.system_under_test.databases.shared.known_finding import OUTAGE, known_finding
from splitbrain.system_under_test.schedules import fault, schedule

ONE_CUT_OFF = schedule(fault("apart", "partition", 5.0, 25.0, ["n1"], shape="group"))
"""n1 is alone for longer than the 9 s after which Kafka's controller replaces it as a leader."""

ALL_WITHOUT_POWER = schedule(fault("outage", "power", 20.0, 0.0, "all"))
"""The power fails at 20 s, before the kernel writes unsynced data to disk after half a minute."""

BEHIND_THEN_ALONE = schedule(
    fault("behind", "pause", 5.0, 30.0, ["n2"]),
    fault("away", "pause", 33.0, 30.0, ["n1"]),
)
"""n2 misses records that n1 acknowledges, and returns while n1 is away. If n2 is then elected
leader, those records are lost.

Each pause is longer than the 9 s after which Kafka's controller replaces a broker. The brokers are
paused rather than killed, since a busy machine may restart both brokers at about the same time.
"""

LOST = "log: lost-write inconsistent-offsets"
"""A loss shows as either anomaly, since another record may have taken the lost record's offset."""

_finding = partial(
    known_finding,
    system="kafka",
    workload="log",
    parameters={"concurrent_keys": 10},  # so that all partitions have new records at any time
    rate_hz=50.0,
)
_cut_off = partial(
    _finding,
    schedule=ONE_CUT_OFF,
    time_limit_s=35.0,
    source="https://aphyr.com/posts/293-call-me-maybe-kafka",
)
_without_power = partial(
    _finding,
    schedule=ALL_WITHOUT_POWER,
    cluster_options={"disk": "ext4"},
    time_limit_s=30.0,
    source="https://kafka.apache.org/documentation/#appvsosflush",
)
_behind = partial(
    _finding,
    schedule=BEHIND_THEN_ALONE,
    time_limit_s=68.0,
    source="https://kafka.apache.org/documentation/#design_uncleanleader",
)

FINDINGS = (
    _cut_off(
        "kafka-acks-1",
        "with `acks=1` a leader that is cut off acknowledges records, and discards them when it "
        "returns",
        nature="documented",
        found_as=LOST,
        options={"acks": 1},
    ),
    _cut_off("kafka-acks-control", "with `acks=all` it acknowledges nothing"),
    _without_power(
        "kafka-power-cut",
        "acknowledged records are lost when all nodes lose power, since the kernel writes them to "
        "the disk later",
        nature="documented",
        found_as=LOST,
        # Three nodes must lose unsynced data at once, or as many as the option `replicas` says.
        caused_by=(Cause((Effect.LOSES_UNSYNCED,), 3, "replicas"),),
        consequences=UNSYNCED,
    ),
    _without_power(
        "kafka-power-cut-control",
        "with `flush.messages=1` they are on the disk before they are acknowledged",
        options={"flush_messages": 1},
    ),
    _finding(
        "kafka-skipped-markers",
        "if a transaction ends while one of its partitions has no leader, that partition never "
        "learns of it; aborted records are read later, or the transaction stays open",
        nature="defect",
        found_as="log: failed-write-observed",
        consequences=("log: failed-write-observed", "log: lost-write"),
        logged="these partitions are likely deleted already and hence can be skipped",
        caused_by=(OUTAGE,),
        introduced_in="4.1.0",  # a lower bound: the defect may have come in a later release
        schedule=schedule(*(fault(f"crash-{n}", "kill", 8.0 + 40 * n, 8.0, "all") for n in (0, 1))),
        options={"transactions": True, "records_per_transaction": 4},
        helping_options=("records_per_transaction",),
        # The defect shows only if the restarted broker happens to end a transaction before it leads
        # its partitions again.
        is_certain=False,
        node_count=1,
        time_limit_s=90.0,
        concurrency=14,
        source="https://github.com/apache/kafka/pull/22680",
    ),
    _behind(
        "kafka-unclean-election",
        "a replica that lacks acknowledged records is elected when the others are gone",
        nature="documented",
        found_as=LOST,
        options={"replicas": 2, "min_insync_replicas": 1, "unclean_leader_election": True},
    ),
    _behind(
        "kafka-clean-election-control",
        "without `unclean.leader.election.enable` partitions wait for a replica that is in sync",
        options={"replicas": 2, "min_insync_replicas": 1},
    ),
)
