"""Patroni's timing parameters and modes depend on the installed version."""

from unittest.mock import Mock

import pytest

from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.host import Topology
from splitbrain.system_under_test.databases.postgres.patroni import Patroni, timing


@pytest.mark.parametrize("pace", [1.0, 1.7, 4.0])
@pytest.mark.parametrize(
    ("version", "ttl_s", "ttl"),
    [
        ("patroni 3.0.2\n", None, 6),
        ("patroni 3.1.1\n", 9, 9),
        ("patroni 3.2.0\n", None, 20),
        ("patroni 3.10.0\n", None, 20),
        ("patroni 4.0.4\n", 30, 30),
        ("unknown", None, 20),
    ],
)
def test_times_are_as_short_as_the_version_allows(version, ttl_s, ttl, pace):
    times = timing(version, ttl_s, pace)
    assert times["ttl"] == round(ttl * pace)
    assert times["loop_wait"] + 2 * times["retry_timeout"] <= times["ttl"]
    if ttl >= 20:
        assert times["loop_wait"] >= 2
        assert times["retry_timeout"] >= 3


def test_a_ttl_below_the_minimum_of_the_version_is_an_error():
    with pytest.raises(SetupError, match=r"^patroni 3\.2\.2 needs ttl_s=20 or more, not 6$"):
        timing("patroni 3.2.2\n", 6, 1.0)


def test_quorum_commit_is_refused_where_patroni_would_replicate_asynchronously():
    with pytest.raises(UsageError, match="quorum=true needs synchronous=true"):
        Patroni(quorum=True)
    host = Mock(node="n1", run=Mock(return_value=Mock(stdout=b"patroni 3.0.2\n")))
    with pytest.raises(SetupError, match=r"patroni 3\.0\.2 has no quorum commit"):
        Patroni(synchronous=True, quorum=True).install(host, Topology(addresses={"n1": "::1"}))
