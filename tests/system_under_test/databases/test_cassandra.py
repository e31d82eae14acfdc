"""Cassandra's options, and its releases."""

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import missing_driver
import pytest

from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.host import Topology

if missing_driver.IS_MISSING:
    pytest.skip(missing_driver.REASON, allow_module_level=True)

from splitbrain.system_under_test.databases.cassandra.system import Cassandra

ONE = Topology(addresses={"n1": "127.0.0.1"})


@pytest.mark.parametrize("jar", ["cassandra-all-5.0.9.jar", "apache-cassandra-5.0.9.jar"])
def test_releases_of_maven_and_of_the_project_are_found(tmp_path: Path, jar: str) -> None:
    (tmp_path / "lib").mkdir()
    (tmp_path / "lib" / jar).touch()
    system = Cassandra()
    system.home = str(tmp_path)
    (daemon,) = system.daemons("n1", ONE)
    assert f"{tmp_path}/lib/*" in daemon.argv


def test_a_home_without_cassandra_is_refused(tmp_path: Path) -> None:
    system = Cassandra()
    system.home = str(tmp_path)
    with pytest.raises(UsageError, match="has no lib/apache-cassandra-VERSION"):
        system.daemons("n1", ONE)


def java_options(version: str) -> bytes:
    """Return the options of Java that are installed on a host with this version."""
    files: dict[str, bytes] = {}
    host = SimpleNamespace(
        node="n1",
        put=lambda data, path: files.update({path: data}),
        run=lambda _: SimpleNamespace(stderr=f'openjdk version "{version}" 2025-04-15'.encode()),
    )
    Cassandra().install(host, ONE)
    return files["/etc/splitbrain/cassandra/jvm.options"]


def test_the_security_manager_is_requested_where_java_needs_that() -> None:
    assert java_options("11.0.2") == java_options("17.0.15") == b""
    assert java_options("21.0.9") == b"-Djava.security.manager=allow\n"
    for version, major in (("1.8.0_402", 8), ("25", 25)):
        with pytest.raises(SetupError, match=f"needs Java 11 to 23, .* of n1 is Java {major};"):
            java_options(version)


def test_a_level_needs_enough_nodes() -> None:
    with pytest.raises(UsageError, match="read=TWO needs 2 nodes"):
        Cassandra(read="TWO").daemons("n1", ONE)


def test_only_lightweight_transactions_compare_and_set() -> None:
    assert "cas" not in Cassandra().functions
    assert "cas" in Cassandra(lightweight_transactions=True).functions


def test_tables_that_a_node_has_missed_are_created_again(monkeypatch: pytest.MonkeyPatch) -> None:
    sent: list[str] = []
    session = SimpleNamespace(execute=lambda query: sent.append(" ".join(query.split()[:2])))
    reasons = iter(["n2: timed out", "n1: INCOMPATIBLE_SCHEMA from n2", None])
    monkeypatch.setattr(f"{Cassandra.__module__}._session", lambda *_, **__: nullcontext(session))
    monkeypatch.setattr(Cassandra, "unsettled", lambda *_: next(reasons))
    monkeypatch.setattr(Cassandra, "_first_requests", lambda *_: None)
    Cassandra().after_start(ONE)
    created = ["CREATE KEYSPACE", *["CREATE TABLE"] * 3]
    assert sent == [*created, *created, "DROP KEYSPACE", *created]
