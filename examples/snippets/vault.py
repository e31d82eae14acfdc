"""A system with three roles: etcd, gateways with TLS and a password, and a load balancer."""

import base64
import json
import ssl
import subprocess
from contextlib import closing
from http.client import HTTPSConnection

from splitbrain import ConnectedClient, DaemonSpec, Ok, Role, System

USER, PASSWORD = "tester", "only-for-this-test"
DEFAULTS = "defaults\n retries 0\n timeout connect 1s\n timeout client 30s\n timeout server 30s\n"


def encoded(text):
    return base64.b64encode(text.encode()).decode()


class Client(ConnectedClient):
    def __init__(self, addresses, certificate):
        self.addresses = addresses
        self.tls = ssl.create_default_context(cadata=certificate)

    def connect(self, timeout_s):
        address = self.addresses[self.node]
        connection = HTTPSConnection(address, 8443, timeout=timeout_s, context=self.tls)
        connection.connect()
        return connection

    def post(self, connection, path, **fields):
        body = json.dumps({name: encoded(json.dumps(value)) for name, value in fields.items()})
        login = {"Authorization": "Basic " + encoded(f"{USER}:{PASSWORD}")}
        connection.request("POST", f"/v3/kv/{path}", body, login)
        response = connection.getresponse()
        if response.status != 200:
            raise OSError(f"status {response.status}")
        return json.load(response)

    def read(self, connection, key, _):
        found = self.post(connection, "range", key=key).get("kvs")
        return Ok(json.loads(base64.b64decode(found[0]["value"])) if found else None)

    def write(self, connection, key, value):
        self.post(connection, "put", key=key, value=value)
        return Ok()


class Vault(System):
    functions = frozenset({"read", "write"})
    packages = ("haproxy", "openssl")

    def __init__(self, *, gateways=2):
        self.roles = {
            "store": Role(3, system="etcd"),
            "gateway": Role(gateways),
            "balancer": Role(1, spared=True, clients=True),
        }
        self.certificate = None

    def clients_share(self, vocabulary):
        return True  # the certificate exists in this process only

    def install(self, host, topology):
        if topology.role_of(host.node) == "balancer":
            self.make_certificate(topology)
            config = "listen tcp\n mode tcp\n bind :8443\n"
            peers = [f"{address}:8443" for address in topology.addresses_of("gateway")]
        else:
            config = f"userlist users\n user {USER} insecure-password {PASSWORD}\n"
            config += "listen https\n mode http\n bind :8443 ssl crt /etc/vault.pem\n"
            config += " http-request auth unless { http_auth(users) }\n"
            config += " http-request del-header Authorization\n"  # etcd would take it for a token
            peers = [f"{address}:2379" for address in topology.addresses_of("store")]
        config += "".join(f" server s{n} {peer} check inter 500\n" for n, peer in enumerate(peers))
        host.put(f"global\n maxconn 200\n{DEFAULTS}{config}".encode(), "/etc/vault.cfg")

    def make_certificate(self, topology):
        """Make one for the address that clients use, and give it to the gateways."""
        (address,) = topology.addresses_of("balancer")
        command = "openssl req -x509 -newkey rsa:2048 -nodes -keyout - -subj /CN=vault -addext"
        argv = [*command.split(), f"subjectAltName=IP:{address}"]
        pem = subprocess.run(argv, check=True, capture_output=True).stdout
        self.certificate = pem.decode()
        for node in topology.of("gateway").nodes:
            topology.host(node).put(pem, "/etc/vault.pem", mode=0o600)

    def daemons(self, node, topology):
        role = topology.role_of(node)
        argv = ("/usr/sbin/haproxy", "-db", "-f", "/etc/vault.cfg")
        after = ("gateway",) if role == "balancer" else ()
        return [DaemonSpec(name=role, argv=argv, ready_port=8443, after=after)]

    def after_start(self, topology):
        """Raises, and so is repeated, until a request gets through all three roles."""
        client = Client(topology.addresses, self.certificate)
        client.open(topology.client_nodes[0], 0)
        with closing(client.connect(2)) as connection:
            client.read(connection, "first", None)

    def client(self, vocabulary, topology):
        return lambda: Client(topology.addresses, self.certificate)
