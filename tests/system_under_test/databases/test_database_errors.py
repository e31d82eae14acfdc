"""The file errors.md of each database lists how its clients classify errors."""

import re
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pymysql
import pytest
from aio_pika import exceptions as amqp
from confluent_kafka import KafkaError, KafkaException
from hazelcast import errors as hazelcast_errors
from kazoo.exceptions import EXCEPTIONS
from nats.errors import NoRespondersError
from nats.js.errors import APIError
from pamqp.commands import Basic
from psycopg import errors as postgres_errors
from psycopg.pq import DiagnosticField
from pymongo import errors as mongodb_errors
from redis._parsers.base import BaseParser

from splitbrain import Meaning
from splitbrain.catalog.lookup import load_builtin
from splitbrain.system_under_test.client.connected_client import ConnectedClient
from splitbrain.system_under_test.databases.etcd import client as etcd
from splitbrain.system_under_test.databases.etcd.client import error_of
from splitbrain.system_under_test.databases.galera import client as maria
from splitbrain.system_under_test.databases.hazelcast import client as hazelcast
from splitbrain.system_under_test.databases.kafka import client as kafka
from splitbrain.system_under_test.databases.mongodb import client as mongodb
from splitbrain.system_under_test.databases.mysql import client as mysql
from splitbrain.system_under_test.databases.nats import client as nats
from splitbrain.system_under_test.databases.postgres import client as postgres
from splitbrain.system_under_test.databases.rabbitmq import client as rabbitmq
from splitbrain.system_under_test.databases.redis import client as redis
from splitbrain.system_under_test.databases.zookeeper.client import ZooKeeperClient

PAGES = Path(__file__).parents[3] / "system_under_test/databases"
UNCERTAIN = Path(__file__).with_name("uncertain_errors.md")
ROW = re.compile(r"^\| `(?P<error>[^`]+)` \| (?P<outcome>\w+) \|", re.MULTILINE)


def etcd_error(text: str) -> Exception:
    code, message = text.split(" ", 1)
    return error_of({"code": int(code), "message": message})


def nats_error(text: str) -> Exception:
    if text == "no responders":
        return NoRespondersError()
    return APIError(code=503, err_code=int(text), description="")


def rabbitmq_error(text: str) -> Exception:
    if text == "basic.return":
        return amqp.PublishError(SimpleNamespace(delivery=Basic.Return()), Basic.Return())
    if text == "basic.nack":
        return amqp.DeliveryError(None, Basic.Nack())
    kind = amqp.ChannelNotFoundEntity if text.startswith("404") else amqp.ConnectionClosed
    return kind(text)


def postgres_error(text: str) -> Exception:
    severity, state, *_ = text.split()
    fields = {DiagnosticField.SEVERITY_NONLOCALIZED: severity.encode()}
    return postgres_errors.lookup(state)(text, info=fields)


def mariadb_error(text: str) -> Exception:
    number, message = text.split(" ", 1)
    return pymysql.OperationalError(int(number), message)


def mongodb_error(text: str) -> Exception:
    code, message = text.split(" ", 1)
    if code == "11000":
        return mongodb_errors.DuplicateKeyError(message, int(code), {"code": int(code)})
    if message.endswith(" in writeConcernError"):
        return mongodb_errors.WriteConcernError(message, int(code), {"code": int(code)})
    error = mongodb_errors.OperationFailure(message, int(code), {"code": int(code)})
    for label in ("TransientTransactionError", "UnknownTransactionCommitResult"):
        if label in message:
            error._add_error_label(label)
    return error


def kafka_error(text: str) -> Exception:
    return KafkaException(KafkaError(int(text.split(maxsplit=1)[0])))


def make_cassandra_client(**options) -> ConnectedClient:
    """Import it late, so that only its cases are skipped where its driver is missing."""
    kind = load_builtin("splitbrain.system_under_test.databases.cassandra.client:Registers")
    return kind({}, **options)


def cassandra_error(text: str) -> Exception:
    from cassandra import ConsistencyLevel, WriteType
    from cassandra.cluster import NoHostAvailable
    from cassandra.protocol import error_classes

    if text.startswith("NoHostAvailable"):
        return NoHostAvailable(text, {})
    number, message = text.split(" ", 1)
    code = int(number, 16)
    level = ConsistencyLevel.name_to_value.get(message.split()[-1])
    details = {"write_type": WriteType.SIMPLE} if level is None else {"consistency": level}
    return error_classes[code](code, message, details).to_exception()


def hazelcast_error(text: str) -> Exception:
    kind: type[Exception] = getattr(hazelcast_errors, text)
    return kind()


def zookeeper_error(text: str) -> Exception:
    return EXCEPTIONS[int(text.split(maxsplit=1)[0])]()


DATABASES: Mapping[str, tuple[ConnectedClient | partial, Callable[[str], Exception]]] = {
    "etcd": (etcd.Registers({}, serializable=False), etcd_error),
    "redis": (redis.Registers({}), BaseParser.parse_error),
    "nats": (nats.Registers({}, {}), nats_error),
    "rabbitmq": (rabbitmq.Queues({}, {}, {}), rabbitmq_error),
    "postgres": (postgres.Locks({}, lambda *_: None), postgres_error),
    "galera": (maria.DATA_TYPES[0]({}, {}), mariadb_error),
    "mysql": (mysql.DATA_TYPES[0]({}, {}), mariadb_error),
    "mongodb": (mongodb.Registers({}, {}), mongodb_error),
    "kafka": (kafka.Logs({}, {}), kafka_error),
    "cassandra": (partial(make_cassandra_client), cassandra_error),
    "cassandra: Lightweight transactions": (
        partial(make_cassandra_client, lightweight_transactions=True),
        cassandra_error,
    ),
    "hazelcast": (hazelcast.Client(), hazelcast_error),
    "zookeeper": (ZooKeeperClient({}, sync=True, seen={}), zookeeper_error),
}


def rows() -> list[tuple[str, str, str]]:
    """Return (table, error, outcome) for each row of the files errors.md, and of `UNCERTAIN`.

    A table is named after its database, and after its own heading if it has one.
    """
    found = []
    for page in sorted(PAGES.glob("*/errors.md")):
        database = page.parent.name
        for part in page.read_text().split("\n## "):
            heading = part.partition("\n")[0]
            table = database if heading.startswith("# ") else f"{database}: {heading}"
            found += [(table, row["error"], row["outcome"]) for row in ROW.finditer(part)]
    for part in UNCERTAIN.read_text().split("\n## ")[1:]:
        table = part.partition("\n")[0]
        found += [(table, row["error"], row["outcome"]) for row in ROW.finditer(part)]
    return found


@pytest.mark.parametrize(("database", "error", "outcome"), rows())
def test_clients_classify_errors_as_the_page_says(database, error, outcome):
    client, made = DATABASES[database]
    if isinstance(client, partial):
        client = client()
    assert client.meaning(made(error)) is Meaning(outcome)


def test_every_definite_error_is_on_the_page():
    listed = {(database, error.split()[0]) for database, error, _ in rows()}
    definite = {("nats", str(code)) for code in nats.JetStreamClient.codes}
    definite |= {
        ("zookeeper", str(code))
        for code, kind in EXCEPTIONS.items()
        if kind in ZooKeeperClient.errors
    }
    definite |= {("kafka", str(code)) for code in kafka.KafkaClient.codes}
    definite |= {("galera", str(number)) for number in maria.MariaClient.codes}
    definite |= {("mysql", str(number)) for number in mysql.MySqlClient.codes}
    definite |= {("mongodb", str(code)) for code in mongodb.MongoDbClient.codes}
    assert definite <= listed
    assert {database for database, _ in listed} >= set(DATABASES)
