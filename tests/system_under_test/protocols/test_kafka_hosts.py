"""Which hosts a Kafka broker may advertise."""

import pytest

from splitbrain.system_under_test.protocols.kafka import _is_usable_host


@pytest.mark.parametrize(
    ("advertised", "broker", "is_usable"),
    [
        ("localhost", "127.0.0.1", True),
        ("localhost", "192.0.2.11", False),
        ("localhost", "127.192.7.11", False),
        ("127.192.7.12", "127.192.7.11", True),
    ],
)
def test_only_a_broker_of_this_machine_may_advertise_localhost(advertised, broker, is_usable):
    assert _is_usable_host(advertised, broker) == is_usable
