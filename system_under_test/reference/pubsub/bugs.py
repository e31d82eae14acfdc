"""Planted bugs of the reference brokers, each with the schedule that triggers it.

Five subscribers listen, one at each of n1 to n5, and five publishers publish there.

The positional arguments of a bug are its name, the promise that it breaks, the defect, the expected
"checker: anomaly", and the schedule. Those of a `fault` are its name, kind, start and duration in
seconds, and target nodes.

The parameter "kinds" selects the subscribers' topic filters: "exact" is like t/1/2, "level" like
t/+/2, and "rest" like t/1/#. "lasting_ms" is the mean lifetime of a temporary subscription.
"""

from collections.abc import Mapping
from functools import partial

from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.planted_bug import planted_bug
from splitbrain.system_under_test.schedules import fault, grudge, schedule

_PERMANENT: Mapping[str, Value] = {"lasting_ms": 0}
"""Subscriptions never end, so that every missing message counts."""

_EVERYTHING: Mapping[str, Value] = {**_PERMANENT, "kinds": ["rest"], "topics": 1}
"""Subscribers receive every message, so that any defect is visible."""

_NO_FAULTS = schedule()
_N5_AWAY = schedule(fault("n5-away", "partition", 1.5, 1.5, ["n5"]))

_bug = partial(planted_bug, system="pubsub", workload="topics", time_limit_s=5.0, rate_hz=150.0)

BUGS = (
    _bug(
        "prefix-or-suffix",
        "a filter with wildcards matches topics level by level",
        "a filter with wildcards matches every topic that begins or ends with its text",
        "delivery: lost-message",
        _NO_FAULTS,
        parameters={**_PERMANENT, "kinds": ["level", "exact"]},
        time_limit_s=3.0,
    ),
    _bug(
        "any-regex",
        "a regular expression matches only the topics that it describes",
        "a regular expression matches every topic",
        "delivery: spurious-delivery",
        _NO_FAULTS,
        parameters={"kinds": ["regex"], "lasting_ms": 500},
        time_limit_s=3.0,
    ),
    _bug(
        "local-nowhere",
        "messages reach the subscribers of the broker where they were published",
        "a broker drops the messages for its own subscribers",
        "delivery: lost-message",
        _NO_FAULTS,
        parameters=_PERMANENT,
        time_limit_s=3.0,
    ),
    _bug(
        "kept-route",
        "messages published after an unsubscribe are not delivered",
        "routes are only added, never removed",
        "delivery: delivery-after-unsubscribe",
        _NO_FAULTS,
        parameters={"lasting_ms": 500},
        time_limit_s=4.0,
    ),
    _bug(
        "fire-and-forget",
        "a message is kept until its subscribers have received it",
        "a message is dropped once it was sent",
        "delivery: lost-message",
        _N5_AWAY,
        parameters=_PERMANENT,
    ),
    _bug(
        "forgotten-broker",
        "subscribers of a broker that was down receive the messages published meanwhile",
        "the routes to a failed broker are deleted, with the messages waiting for it",
        "delivery: lost-message",
        _N5_AWAY,
        parameters=_PERMANENT,
    ),
    _bug(
        "volatile-publish",
        "acknowledged messages survive a crash of their broker",
        "a message is acknowledged before it is on disk",
        "delivery: lost-message",
        schedule(
            fault("n5-away", "partition", 1.0, 2.5, ["n5"]),
            fault("n1-forgets", "kill", 2.0, 0.5, ["n1"]),
        ),
        parameters=_EVERYTHING,
    ),
    _bug(
        "republished-twice",
        "a retried publish is one message",
        "a retried publish is a new message: it is not deduplicated by its sequence number",
        "delivery: duplicate-delivery",
        schedule(fault("slow", "pause", 1.5, 1.2, ["n1", "n2"])),
        parameters=_EVERYTHING,
    ),
    _bug(
        "hasty-discard",
        "messages published after a subscribe arrive, also from brokers that were partitioned",
        "a broker deletes messages without known subscribers before it has asked other brokers",
        "delivery: lost-message",
        schedule(
            fault("all-alone", "partition", 1.0, 5.0, grudge=grudge("n1", "n2", "n3", "n4", "n5"))
        ),
        parameters={"lasting_ms": 1500, "kinds": ["rest"]},
        time_limit_s=6.0,
    ),
    _bug(
        "unread-acknowledged",
        "only the subscriber acknowledges a message",
        "a broker acknowledges messages for an absent subscriber (Saltzer et al. 1984)",
        "delivery: lost-message",
        # n5's subscriber moves to n1, and the other brokers learn of it late.
        schedule(
            fault("n1-away", "partition", 1.4, 3.0, ["n1"]),
            fault("n5-again", "kill", 1.5, 0.5, ["n5"]),
        ),
        parameters=_EVERYTHING,
        time_limit_s=6.0,
    ),
    _bug(
        "forgotten-cursor",
        "a subscriber that changes brokers misses no message",
        "a subscriber that changes brokers continues with the newest message",
        "delivery: lost-message",
        # The more dead brokers a subscriber has to try, the more messages it misses meanwhile.
        schedule(fault("three-down", "kill", 1.5, 1.0, ["n3", "n4", "n5"])),
        parameters=_EVERYTHING,
    ),
    _bug(
        "pushed-again",
        "messages that a broker resends reach the subscriber once",
        "resent messages are not deduplicated",
        "delivery: duplicate-delivery",
        schedule(fault("slow", "packets", 1.0, 3.0, ["n5"], shape="delay", delay_ms=400.0)),
        parameters=_PERMANENT,
    ),
    _bug(
        "newest-first",
        "a publisher's messages arrive in the order in which they were published",
        "messages that waited for a subscriber are delivered newest first",
        "delivery: reordered-delivery",
        _N5_AWAY,
        parameters=_PERMANENT,
    ),
)
