"""Hazelcast's configuration and releases."""

import json
import threading
from collections.abc import Mapping
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from splitbrain import Fail, Info
from splitbrain.core.errors import UsageError
from splitbrain.core.host import Topology
from splitbrain.system_under_test.databases.hazelcast.client import Client
from splitbrain.system_under_test.databases.hazelcast.system import Hazelcast

ONE = Topology(addresses={"n1": "10.0.0.1"})
THREE = Topology(addresses={f"n{number}": f"10.0.0.{number}" for number in (1, 2, 3)})


class Files:
    """A host that only keeps the files that it is given."""

    node = "n1"

    def __init__(self) -> None:
        self.files: dict[str, bytes] = {}

    def put(self, data: bytes, path: str) -> None:
        self.files[path] = data


def configured(system: Hazelcast, topology: Topology) -> Mapping[str, Any]:
    """Return the configuration of the first member."""
    host = Files()
    system.install(host, topology)
    (text,) = host.files.values()
    return json.loads(text)["hazelcast"]


def test_members_contact_nobody_but_each_other() -> None:
    config = configured(Hazelcast(), THREE)
    join = config["network"]["join"]
    assert [name for name, way in join.items() if way["enabled"]] == ["tcp-ip"]
    assert join["tcp-ip"]["member-list"] == [*THREE.addresses.values()]
    assert config["properties"]["hazelcast.phone.home.enabled"] == "false"


def test_the_cp_subsystem_has_all_members_and_needs_three() -> None:
    assert configured(Hazelcast(), ONE)["cp-subsystem"]["cp-member-count"] == 0
    system = Hazelcast(cp=True)
    assert configured(system, THREE)["cp-subsystem"]["cp-member-count"] == 3
    with pytest.raises(UsageError, match="cp=true needs three nodes"):
        system.install(Files(), ONE)


def test_only_an_operation_that_may_take_effect_is_unknown() -> None:
    client, connection = Client(), Mock()
    client.connect = Mock(return_value=connection)
    connection.get_map().set().result.side_effect = TimeoutError
    assert isinstance(client.invoke("write", 1, 2, 1.0), Info)
    connection.lifecycle_service.is_running.return_value = False
    assert isinstance(client.invoke("write", 1, 2, 1.0), Fail)
    assert isinstance(client.invoke("release", 1, None, 1.0), Info)


def test_the_cp_subsystem_has_neither_sets_nor_queues() -> None:
    assert Hazelcast().functions - Hazelcast(cp=True).functions == {"add", "enqueue", "dequeue"}


class HealthyMember(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200 if self.path == "/hazelcast/health" else 502)
        self.end_headers()
        self.wfile.write(b'{"clusterSize": 1, "clusterSafe": true}')


def test_members_are_not_asked_through_a_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    with HTTPServer(("127.0.0.1", 0), HealthyMember) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        monkeypatch.setattr(f"{Hazelcast.__module__}.PORT", server.server_port)
        # A request for a proxy has the whole URL as its path, which this server refuses.
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{server.server_port}")
        monkeypatch.setenv("no_proxy", "")
        assert Hazelcast().unsettled(Topology(addresses={"n1": "127.0.0.1"})) is None


def test_the_version_is_that_of_the_jar(tmp_path: Path) -> None:
    system = Hazelcast()
    system.home = str(tmp_path)
    with pytest.raises(UsageError, match="has no lib/hazelcast-VERSION"):
        system.daemons("n1", ONE)
    (tmp_path / "lib").mkdir()
    (tmp_path / "lib" / "hazelcast-5.4.0.jar").touch()
    assert system.version(ONE) == "Hazelcast 5.4.0"
