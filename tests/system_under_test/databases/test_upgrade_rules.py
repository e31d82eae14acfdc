"""The upgrades that each database documents, and Galera's return from a full stop."""

from io import BytesIO
from unittest.mock import Mock

import pytest

from splitbrain import catalog
from splitbrain.core.host import Topology
from splitbrain.system_under_test.databases.galera import choose_first
from splitbrain.system_under_test.databases.kafka import features
from splitbrain.system_under_test.databases.shared.versions import ask_version


@pytest.mark.parametrize(
    ("name", "allowed", "forbidden"),
    [
        ("etcd", "3.4.0>3.5.0 3.5.9>3.6.0 3.7.5>3.7.4", "3.5.37>3.7.0 3.7.0>3.6.18"),
        ("postgres", "17>17.10 17.10>17.9 9.6.3>9.6.9", "17.10>18.6 9.5.4>9.6.9 9.6.9>10.6"),
        (
            "mongodb",
            "7.0.34>8.0.23 4.4.1>5.0.3 8.0.23>8.3.7",
            "7.0.34>8.3.7 8.0.1>7.0.1 5.0.3>7.0.1",
        ),
        (
            "rabbitmq",
            "3.12.13>3.13.7 3.13.7>4.2.5 4.2.5>4.3.0",
            "3.12.1>4.0.1 4.1.3>4.3.0 4.2.5>4.2.4",
        ),
        ("mysql", "8.0.33>8.4.2 8.4.0>9.6.0 8.4.2>8.4.0", "8.3.0>9.0.1 9.6.0>9.5.0 8.0.33>8.0.32"),
        ("kafka", "3.3.1>4.4.0", "3.2.3>4.0.0 4.4.0>4.3.2"),
        ("cassandra", "4.0.1>5.0.9", "3.11.17>5.0.9 5.0.9>4.1.3"),
        ("zookeeper", "3.4.6>3.5.5 3.4.5>3.4.14 3.8.4>3.10.0", "3.4.5>3.5.10 3.10.0>3.9.7"),
        ("nats", "2.12.15>2.14.0 2.14.2>2.14.0", "2.10.0>2.9.25"),
        ("redis", "8.6.0>8.6.2 8.6.2>8.6.0 7.4.7>8.8.0", "8.8.0>8.6.2"),
        ("galera", "10.11.6>11.4.2", "11.4.2>10.11.6"),
    ],
)
def test_a_database_allows_only_its_documented_paths(name, allowed, forbidden):
    system = catalog.system(name, {}, seed=0)
    pairs = f"{allowed} {forbidden}".split()
    assert [pair for pair in pairs if system.supports_upgrade(*pair.split(">"))] == allowed.split()


@pytest.mark.parametrize(
    ("name", "documented", "doubtful"),
    [
        ("etcd", "3.4.0>3.5.0 3.5.26>3.6.0 3.6.11>3.7.0 3.5.9>3.5.16", "3.5.25>3.6.1 3.6.10>3.7.5"),
        ("zookeeper", "3.4.6>3.5.6 3.4.5>3.4.14 3.5.4>3.5.5", "3.4.14>3.5.5"),
        (
            "nats",
            "2.10.22>2.11.17 2.12.15>2.14.0 2.14.0>2.14.9 2.14.1>2.14.0",
            "2.14.2>2.14.0 2.10.22>2.12.0 2.12.15>2.15.4",
        ),
    ],
)
def test_a_path_that_may_work_against_the_documents_only_gets_advice(name, documented, doubtful):
    system = catalog.system(name, {}, seed=0)
    pairs = [pair.split(">") for pair in f"{documented} {doubtful}".split()]
    assert all(system.supports_upgrade(*pair) for pair in pairs)
    advised = [">".join(pair) for pair in pairs if system.advise_against_upgrade(*pair)]
    assert advised == doubtful.split()


@pytest.mark.parametrize(
    ("release", "files", "is_trusted"),
    [
        ("3.4.14", b"", True),
        ("3.5.10", b"", False),
        ("3.5.10", b"currentEpoch\nlog.1\n", True),
        ("3.5.10", b"log.1\nsnapshot.0\n", False),
    ],
)
def test_zookeeper_starts_without_a_snapshot_only_on_data_of_3_4(
    tmp_path, release, files, is_trusted
):
    (tmp_path / "lib").mkdir()
    (tmp_path / f"lib/zookeeper-{release}.jar").touch()
    system = catalog.system("zookeeper", {}, seed=0)
    system.home = str(tmp_path)
    host = Mock(node="n1", run=Mock(return_value=Mock(stdout=files)))
    system.install(host, Topology(addresses={"n1": "127.0.0.1"}))

    written = {call.args[1]: call.args[0] for call in host.put.call_args_list}
    config = written["/etc/splitbrain/zookeeper/zoo.cfg"]
    assert (b"snapshot.trust.empty=true" in config) == is_trusted


def test_kafka_is_finalized_with_the_features_of_its_release_but_keeps_its_quorum(
    tmp_path, monkeypatch
):
    (tmp_path / "lib").mkdir()
    (tmp_path / "lib/kafka-clients-4.1.0.jar").touch()
    system = catalog.system("kafka", {}, seed=0)
    system.home = str(tmp_path)
    mapping = b"metadata.version=27 (4.1-IV1)\nkraft.version=1\ngroup.version=1\nshare.version=0\n"
    topology = Mock(nodes=("n1",), addresses={"n1": "127.0.0.1"}, pace=1.0)
    topology.host("n1").run.return_value.stdout = mapping
    send = Mock(return_value=BytesIO(bytes(8) + b"\1"))  # no error, and no result of a feature
    monkeypatch.setattr(features, "_send", send)
    system.finalize_upgrade(topology)

    updates = b"\3\x11metadata.version\0\x1b\1\0\x0egroup.version\0\1\1\0"
    assert send.call_args.args[2][4:-2] == updates


def test_the_version_of_a_program_is_not_taken_from_its_path(tmp_path):
    program = tmp_path / "1.2.3"
    program.write_text('#!/bin/sh\necho "$0  Ver 9.6.0 for Linux"\n')
    program.chmod(0o755)
    assert ask_version(str(program)) == "9.6.0"


@pytest.mark.parametrize(
    ("positions", "serving", "choices"),
    [
        ({"a": b"7", "b": b"12", "c": b"12"}, "", ["wait", "bootstrap", "wait"]),
        ({"a": b"7", "b": b"12"}, "", ["wait", "wait"]),
        ({"a": b"7", "b": b"12"}, "c", ["join", "join"]),
    ],
)
def test_galera_bootstraps_the_most_advanced_of_all_nodes(monkeypatch, positions, serving, choices):
    def ask(address, port):
        if port == choose_first.CLIENT_PORT:
            return b"hello" if address == serving else b""
        return positions.get(address, b"")

    def choose(own):
        try:
            return choose_first.choose(own, ["a", "b", "c"])
        except TypeError:  # it was about to pause, and then to ask again
            return "wait"

    monkeypatch.setattr(choose_first, "ask", ask)
    monkeypatch.setattr(choose_first, "_PAUSE_S", None)
    assert [choose(own) for own in positions] == choices
