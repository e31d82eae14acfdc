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


def installed(javas: dict[str, str], home: Path) -> tuple[str, bytes]:
    """Return the Java that runs Cassandra on a host with these versions, and its options."""
    files: dict[str, bytes] = {}
    links: dict[str, str] = {}

    def run(argv: tuple[str, ...], **_: object) -> SimpleNamespace:
        if argv[0] == "ln":
            links[argv[-1]] = argv[-2]
        said = f'openjdk version "{javas[argv[0]]}" 2025-04-15' if argv[0] in javas else "not found"
        listed = ["/usr/bin/java", *(java for java in javas if java.startswith("/usr/"))]
        return SimpleNamespace(stdout="\n".join(listed).encode(), stderr=said.encode())

    host = SimpleNamespace(node="n1", put=lambda data, path: files.update({path: data}), run=run)
    system = Cassandra()
    system.home = str(home)
    system.install(host, ONE)
    (daemon,) = system.daemons("n1", ONE)
    return links[daemon.argv[0]], files[daemon.argv[1].removeprefix("@")]


@pytest.fixture
def home(tmp_path: Path) -> Path:
    (tmp_path / "lib").mkdir()
    (tmp_path / "lib/cassandra-all-5.0.9.jar").touch()
    return tmp_path


@pytest.mark.parametrize(
    ("version", "options"),
    [("11.0.2", b""), ("17.0.15", b""), ("21.0.9", b"-Djava.security.manager=allow\n")],
)
def test_the_first_java_that_fits_gets_its_options(
    home: Path, version: str, options: bytes
) -> None:
    fitting = "/usr/lib/jvm/b/bin/java"
    javas = {"/usr/bin/java": "25", "/usr/lib/jvm/a/bin/java": "1.8.0_402", fitting: version}
    assert installed(javas, home) == (fitting, options)
    assert installed(javas | {"/usr/bin/java": "17"}, home) == ("/usr/bin/java", b"")


def test_the_java_of_the_home_comes_first(home: Path) -> None:
    bundled = home / "java/bin/java"
    bundled.parent.mkdir(parents=True)
    bundled.touch()
    assert installed({"/usr/bin/java": "21", str(bundled): "11"}, home) == (str(bundled), b"")


def test_a_host_without_a_java_that_fits_is_refused(home: Path) -> None:
    with pytest.raises(SetupError, match="needs Java 11 to 23, and n1 has only Java 8 and 25; ins"):
        installed({"/usr/bin/java": "25", "/usr/local/bin/java": "1.8.0_402"}, home)
    with pytest.raises(SetupError, match="n1 has none; install"):
        installed({}, home)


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
