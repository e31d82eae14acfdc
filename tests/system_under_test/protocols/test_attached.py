"""A protocol named on the command line tests a server that runs already, with TLS and a login."""

import shutil
import socket
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from command_line import run_cli

from splitbrain import EtcdProtocol, RedisProtocol
from splitbrain.core.host import Topology
from splitbrain.system_under_test.databases.etcd.client import Gateway
from splitbrain.util.polling import wait_until

pytestmark = pytest.mark.thorough

HERE = Topology(addresses={"db": "127.0.0.1"})
CERTIFICATE = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=db -keyout key -out cert"


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


@pytest.fixture
def serve(tmp_path: Path) -> Iterator[Callable[[str], None]]:
    """Start a server on the loopback address, in a folder with a certificate."""
    servers: list[subprocess.Popen[bytes]] = []

    def start(command: str) -> None:
        for program in ("openssl", command.split(maxsplit=1)[0]):
            if shutil.which(program) is None:
                pytest.skip(f"{program} is not installed")
        subprocess.run(CERTIFICATE.split(), cwd=tmp_path, check=True, capture_output=True)
        (tmp_path / "hosts.toml").write_text('[nodes.db]\naddress = "127.0.0.1"\n')
        servers.append(subprocess.Popen(command.split(), cwd=tmp_path))

    yield start
    for server in servers:
        server.kill()
        server.wait()


def require_valid(system: str, port: int, folder: Path, *options: str) -> None:
    done = run_cli(
        *("run", "--cluster", "hosts.toml", "--attach", "--system", system, *options),
        *("--option", f"port={port}", "--option", "tls=true", "--time-limit", "3", "--rate", "50"),
        *("--concurrency", "3"),
        cwd=folder,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    stored = b"".join(path.read_bytes() for path in folder.glob("store/latest/*.*"))
    assert b"-protocol" in stored
    assert b"open-sesame" not in stored


def test_redis(serve, tmp_path: Path, monkeypatch) -> None:
    port = free_port()
    serve(
        f"redis-server --bind 127.0.0.1 --port 0 --tls-port {port} --tls-cert-file cert"
        " --tls-key-file key --tls-auth-clients no --requirepass open-sesame"
    )
    monkeypatch.setenv("SPLITBRAIN_PASSWORD", "open-sesame")
    assert wait_until(lambda: RedisProtocol(port=port, tls=True).unsettled(HERE), 60) is None
    assert "invalid username" in RedisProtocol(port=port, tls=True, password="no").unsettled(HERE)
    require_valid("redis-protocol", port, tmp_path)


def test_etcd(serve, tmp_path: Path, monkeypatch) -> None:
    port, peers = free_port(), f"http://127.0.0.1:{free_port()}"
    url = f"https://127.0.0.1:{port}"
    serve(
        f"etcd --listen-client-urls {url} --advertise-client-urls {url} --listen-peer-urls {peers}"
        " --cert-file cert --key-file key --bcrypt-cost 4"
    )
    anonymous = EtcdProtocol(port=port, tls=True)
    assert wait_until(lambda: anonymous.unsettled(HERE), 60) is None
    gateway = Gateway(anonymous.served(HERE).addresses["db"], 30)
    for name in ("root", "app"):
        gateway.post("/v3/auth/user/add", {"name": name, "password": "open-sesame"})
        gateway.post("/v3/auth/user/grant", {"user": name, "role": "root"})
    gateway.post("/v3/auth/enable", {})
    gateway.close()
    assert "authentication failed" in anonymous.unsettled(HERE)
    monkeypatch.setenv("SPLITBRAIN_PASSWORD", "open-sesame")
    require_valid("etcd-protocol", port, tmp_path, "--option", "user=app")
