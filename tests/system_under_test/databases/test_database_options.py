"""Options of databases are checked when a system is created, before there are any hosts."""

from dataclasses import dataclass
from types import SimpleNamespace

import pytest

from splitbrain import catalog
from splitbrain.catalog import plugins
from splitbrain.core.errors import UsageError
from splitbrain.system_under_test.databases.rabbitmq.system import RabbitMQ


@pytest.mark.parametrize(
    ("system", "options", "message"),
    [
        ("rabbitmq", {"queue": "foo"}, "queue must be one of mirrored, quorum, not 'foo'"),
        ("redis", {"server": "keydb"}, "server must be one of redis, valkey, not 'keydb'"),
        ("galera", {"flush": 3}, "flush must be one of 0, 1, 2, not 3"),
        (
            "mongodb",
            {"w": "all"},
            "w must be one of majority or a whole number from 1 on, not 'all'",
        ),
        ("patroni", {"isolation": "none"}, "isolation must be one of .*read committed.*'none'"),
        ("postgres", {"settings": "fsync = off"}, "settings must be a list.*, not 'fsync = off'"),
        ("etcd", {"serializable": "yes"}, "serializable must be true or false, not 'yes'"),
        ("zookeeper", {"tick_ms": "fast"}, "tick_ms must be a whole number, not 'fast'"),
        ("cassandra", {"read": "one"}, "read must be one of ALL, ONE, QUORUM, TWO, not 'one'"),
        ("kafka", {"acks": 2}, "acks must be one of 1, all, not 2"),
        ("hazelcast", {"cp": 3}, "cp must be true or false, not 3"),
        ("nats", {"replicas": None}, "replicas must be a whole number, not None"),
    ],
)
def test_the_error_names_the_option_its_values_and_the_given_one(
    system: str, options: dict[str, object], message: str
) -> None:
    with pytest.raises(UsageError, match=f"^{system}: the option {message}$"):
        catalog.system(system, options, seed=1)


@pytest.mark.parametrize(
    ("python", "advice"),
    [((3, 14), "pip install 'splitbrain[cassandra]'"), ((3, 15), "with Python 3.14")],
)
def test_a_missing_driver_of_cassandra_gets_advice_that_works(monkeypatch, python, advice) -> None:
    monkeypatch.setattr(plugins, "sys", SimpleNamespace(version_info=python))
    error = plugins.missing_extra("cassandra", ModuleNotFoundError(name="cassandra"))
    assert str(error).endswith(advice)


def test_patroni_has_no_options_of_standbys() -> None:
    with pytest.raises(UsageError, match="has no option 'reads'"):
        catalog.system("patroni", {"reads": "own"}, seed=1)


def test_subclasses_may_add_options() -> None:
    @dataclass(kw_only=True, eq=False)
    class Mine(RabbitMQ):
        size: int = 3

    assert Mine(size=5).size == 5
    with pytest.raises(UsageError, match="the option size must be a whole number, not 'x'"):
        Mine(size="x")
    with pytest.raises(UsageError, match="the option queue must be"):
        Mine(queue="x")
