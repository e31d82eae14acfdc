"""A store with several releases, which keeps its values in a file; all clients use the first node.

Release 3.0 does not start on the data of others. The systems at the end run it as their own build.
"""

import json
import urllib.request
from http.client import HTTPConnection
from pathlib import Path
from typing import ClassVar

from splitbrain import ConnectedClient, DaemonSpec, Meaning, Ok, Role, System
from splitbrain.system_under_test.client.home import program

PORT = 8000
DATA = "/var/lib/splitbrain/released"
_SERVER = """#!/usr/bin/python3
import json, os, sys
from http.server import BaseHTTPRequestHandler, HTTPServer

version, file = "{version}", sys.argv[1] + "/values.json"
if os.path.exists(file):
    if version == "3.0":
        sys.exit("unknown format of values.json")
else:
    open(file, "w").write("{{}}")
values = json.load(open(file))

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = version if self.path == "/version" else json.dumps(values.get(self.path))
        self.answer(body.encode())

    def do_PUT(self):
        size = int(self.headers["Content-Length"])
        values[self.path] = json.loads(self.rfile.read(size))
        with open(file + ".new", "w") as new:
            json.dump(values, new)
        os.replace(file + ".new", file)
        self.answer(b"")

    def answer(self, body):
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

HTTPServer.request_queue_size = 100
HTTPServer(("0.0.0.0", 8000), Handler).serve_forever()
"""


class Releases:
    program, origin = "released", "a local directory"

    def versions(self):
        return ("1.0", "2.0", "3.0", "4.0-rc.1")

    def size_bytes(self, version):
        return None

    def fetch(self, version: str, target: Path) -> None:
        server = target / "bin/released"
        server.parent.mkdir()
        if version != "4.0-rc.1":
            server.write_text(_SERVER.format(version=version))
            server.chmod(0o755)


class Client(ConnectedClient):
    errors: ClassVar = {ConnectionRefusedError: Meaning.MOVED}

    def __init__(self, address):
        self.address = address

    def connect(self, timeout_s):
        return HTTPConnection(self.address, PORT, timeout=timeout_s)

    def disconnect(self, connection):
        connection.close()

    def read(self, connection, key, argument):
        connection.request("GET", f"/{key}")
        return Ok(json.loads(connection.getresponse().read()))

    def write(self, connection, key, value):
        connection.request("PUT", f"/{key}", json.dumps(value))
        connection.getresponse().read()
        return Ok()


class Released:
    name = "released"
    functions = frozenset({"read", "write"})
    facts: ClassVar = {"recovery_bound_s": 20.0}
    releases = Releases()
    home = None

    def install(self, host, topology):
        """Do nothing: the programs are in the home."""

    def daemons(self, node, topology):
        argv = (program(self.home, ("released",), "/usr/bin/released"), DATA)
        return [DaemonSpec(name="released", argv=argv, data_dirs=(DATA,), ready_port=PORT)]

    def client(self, vocabulary, topology):
        first = topology.addresses[topology.nodes[0]]
        return lambda: Client(first)

    def version(self, topology):
        (address,) = list(topology.addresses.values())[:1]
        with urllib.request.urlopen(f"http://{address}:{PORT}/version", timeout=1) as answer:
            return f"released {answer.read().decode()}"


class FromHome(System):
    """Runs the program in its home. Its option changes nothing."""

    functions = frozenset({"read", "write"})
    recovery_bound_s = 20.0
    home = None

    def __init__(self, *, colour: str = "red"):
        self._colour = colour

    def daemons(self, node, topology):
        argv = (self._get_program(), DATA)
        return [DaemonSpec(name="released", argv=argv, data_dirs=(DATA,), ready_port=PORT)]

    def client(self, vocabulary, topology):
        return lambda: Client(topology.addresses[topology.client_nodes[0]])

    def _get_program(self):
        return f"{self.home}/bin/released"


class Copied(FromHome):
    """Its program and its option reach the nodes only through `install`."""

    def install(self, host, topology):
        host.put(self._colour.encode(), "/opt/deployed/colour")
        host.run(["cp", super()._get_program(), self._get_program()])

    def _get_program(self):
        return "/opt/deployed/server"


class OneWay(FromHome):
    can_roll_back = False


class WithRoles(FromHome):
    roles = {"db": Role(1, system="etcd"), "api": Role(2), "proxy": Role(1, spared=True)}  # noqa: RUF012


class SparedStore(FromHome):
    """Its spared store has the program in its home, and its spared proxy a fixed one."""

    roles = {"store": Role(1, spared=True), "api": Role(1), "proxy": Role(1, spared=True)}  # noqa: RUF012

    def daemons(self, node, topology):
        if topology.role_of(node) == "proxy":
            return [DaemonSpec(name="proxy", argv=("/usr/bin/sleep", "infinity"))]
        return super().daemons(node, topology)


class InstalledOnce(Copied):
    """Its `install` keeps the first program and ignores the option, but writes down the home."""

    def install(self, host, topology):
        host.put(self.home.encode(), "/opt/deployed/home")
        host.run(["cp", "-n", f"{self.home}/bin/released", self._get_program()], check=False)


class ConstantInstall(FromHome):
    def install(self, host, topology):
        host.put(b"level=info\n", "/etc/released.conf")


class Migrating(FromHome):
    """Its homes are named like v1. It skips no version, and its migration leaves a file."""

    survives_full_stop = False

    def find_release(self, home):
        return Path(home).name.removeprefix("v")

    def supports_upgrade(self, old, new):
        return int(new) == int(old) + 1

    def is_upgrade_final(self, old, new):
        return True

    def finalize_upgrade(self, topology):
        topology.host("n1").put(self.find_release(self.home).encode(), f"{DATA}/migrated")


class Doubting(FromHome):
    """Its homes are named like v1, and it advises against each change of release."""

    def find_release(self, home):
        return Path(home).name.removeprefix("v")

    def advise_against_upgrade(self, old, new):
        return f"{new} is not made for the data of {old}"


class InOrder(FromHome):
    """Its homes are named like v1, and n2 leads. Only followers may be ahead with v3."""

    upgrade_order = "followers-first"

    def find_release(self, home):
        return Path(home).name.removeprefix("v")

    def needs_upgrade_order(self, old, new):
        return new == "3"

    def primaries(self, topology):
        return ("n2",)


class InReverse(InOrder):
    upgrade_order = "primaries-first"


class Draining(FromHome):
    """Its second daemon drains after SIGUSR1, and has a child that the same signal would end."""

    def daemons(self, node, topology):
        script = f"trap 'pgrep -P $$ sleep >{DATA}/child; exit' USR1; "
        script += f"trap 'echo upgraded >{DATA}/child; exit' USR2; sleep 1000 & echo up; wait"
        draining = DaemonSpec(
            name="draining",
            argv=("/bin/sh", "-c", script),
            ready_line="up",
            grace_s=30,
            stop_signal="SIGUSR1",
            upgrade_signal="SIGUSR2",
            stop_target="first",
        )
        return [*super().daemons(node, topology), draining]
