"""Known anomalies of RabbitMQ, and controls.

Each entry describes a run that reproduces a finding. Its positional arguments are the name, a
summary, the workload, and the expected failure as "checker: anomaly ...". A control has no expected
failure. `consequences`, `caused_by` and `logged` let a hunt recognise the finding in other runs;
`KnownFinding` documents all fields. In a schedule, `fault` takes a name, a nemesis, the start and
the duration in seconds, and the target.
"""

from functools import partial

from splitbrain.system_under_test.databases.shared.known_finding import (
    FAILOVER,
    OUTAGE,
    STAYS_DOWN,
    known_finding,
)
from splitbrain.system_under_test.schedules import fault, schedule

APART = schedule(
    fault("apart", "partition", 5.0, 40.0, ["n1"], shape="group"),
)
"""Cuts n1 off for longer than the brokers need to notice a partition, so that each side continues
alone."""
_AVAILABILITY = "https://www.rabbitmq.com/docs/quorum-queues#availability"

_finding = partial(
    known_finding, system="rabbitmq", source="https://aphyr.com/posts/315-call-me-maybe-rabbitmq"
)
_without_power = partial(
    _finding,
    workload="queue",
    schedule=schedule(fault("outage", "power", 3.0, 0.0, "all")),
    cluster_options={"disk": "ext4"},
    node_count=1,
    time_limit_s=30.0,
    rate_hz=30.0,
    source="https://www.rabbitmq.com/docs/reliability",
)

FINDINGS = (
    _finding(
        "rabbitmq-mirrored-queues",
        "a mirrored queue loses confirmed messages: both sides of a partition accept some, "
        "and `autoheal` discards those of one side",
        "queue",
        "queue: lost-message",
        schedule=APART,
        options={"queue": "mirrored", "partitions": "autoheal"},
        time_limit_s=50.0,
        rate_hz=30.0,
    ),
    _finding(
        "rabbitmq-locks",
        "a queue with one message is not a lock: the broker delivers the message to another "
        "client when it loses the connection to the holder",
        "mutex",
        "mutex: mutual-exclusion-violation",
        consequences=("mutex: mutual-exclusion-violation",),
        caused_by=(FAILOVER,),  # any fault that ends sessions or lets another node take over
        schedule=APART,
        parameters={"held_ms": 20_000, "concurrent_keys": 10, "ops_per_key": 10_000},
        time_limit_s=50.0,
        concurrency=20,
        rate_hz=100.0,
    ),
    _finding(
        "rabbitmq-quorum-control",
        "a quorum queue loses no confirmed message",
        "queue",
        schedule=APART,
        time_limit_s=50.0,
        rate_hz=30.0,
        source="https://www.rabbitmq.com/docs/quorum-queues",
    ),
    _finding(
        "rabbitmq-interrupted-declaration",
        "a quorum queue stays unusable if one broker is killed while it declares the queue: the "
        "queue exists, and never elects a leader",
        "queue",
        "recovery: unavailable-key",
        nature="defect",
        consequences=("recovery: unavailable-key",),
        parameters={"concurrent_keys": 60, "ops_per_key": 1},
        schedule=schedule(fault("crash", "kill", 1.5, 1.0, ["n2"])),
        is_certain=False,  # Debian's release lacks the health check that reports such queues
        time_limit_s=3.0,
        concurrency=60,
        rate_hz=1000.0,
        source=_AVAILABILITY,
    ),
    _finding(
        "rabbitmq-lost-messages",
        "a broker that fails to reach one replica of a new quorum queue deletes the others, with "
        "the messages that were confirmed meanwhile",
        "queue",
        "queue: lost-message",
        nature="defect",
        consequences=("queue: lost-message",),
        logged="ra: failed to form new cluster",
        caused_by=(OUTAGE,),  # any fault that keeps a node from answering in time
        parameters={"concurrent_keys": 30, "ops_per_key": 6},
        schedule=APART,
        is_certain=False,
        concurrency=30,
        source="https://www.rabbitmq.com/docs/quorum-queues",
    ),
    _finding(
        "rabbitmq-declared-control",
        "quorum queues that were declared before stay usable when one broker is killed",
        "queue",
        parameters={"concurrent_keys": 10, "ops_per_key": 10_000},
        schedule=schedule(fault("crash", "kill", 10.0, 5.0, ["n2"])),
        time_limit_s=16.0,
        concurrency=30,
        rate_hz=50.0,
        source=_AVAILABILITY,
    ),
    _without_power(
        "rabbitmq-empty-feature-flags",
        "a new broker never boots again after a power cut: its file of feature flags was not "
        "synced, and is empty",
        nature="defect",
        found_as="logs: crash-in-log",
        consequences=STAYS_DOWN,
        stops_node=True,
        logged="try_to_read_enabled_feature_flags_list",
    ),
    _without_power(
        "rabbitmq-synced-control",
        "with `sync_after_start=true` it boots, and has all confirmed messages",
        options={"sync_after_start": True},
    ),
)
