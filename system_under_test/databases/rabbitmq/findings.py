"""Known anomalies of RabbitMQ, and controls."""

from __future__ import annotations

from functools import partial

from splitbrain.system_under_test.databases.shared.known_finding import known_finding
from splitbrain.system_under_test.schedules import fault, schedule

APART = schedule(
    fault("apart", "partition", 5.0, 40.0, ["n1"], shape="group"),
)
"""Longer than the brokers need to notice, so that each side continues alone."""

_finding = partial(
    known_finding, system="rabbitmq", source="https://aphyr.com/posts/315-call-me-maybe-rabbitmq"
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
)
