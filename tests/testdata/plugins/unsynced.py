"""A set on one node that never syncs its file: every power cut loses what it has acknowledged."""

import json
from typing import ClassVar

from splitbrain import ConnectedClient, DaemonSpec, HTTPConnection, Meaning, Ok

PORT = 8000
SERVER = """#!/usr/bin/python3
import json, logging, os
from http.server import BaseHTTPRequestHandler, HTTPServer

logging.basicConfig(level="INFO", format="%(asctime)s %(message)s")
logging.info("WARNING: this server is not for production")
file = open("/var/lib/unsynced/elements", "a+", buffering=1)
file.seek(0)
elements = [json.loads(line) for line in file if line.endswith("\\n")]
logging.info("the elements are loaded" if elements else "no elements found")

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer([element for path, element in elements if path == self.path])

    def do_PUT(self):
        elements.append([self.path, int(self.rfile.read(int(self.headers["Content-Length"])))])
        file.write(json.dumps(elements[-1]) + "\\n")
        self.answer(None)

    def answer(self, value):
        body = json.dumps(value).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass

HTTPServer.request_queue_size = 100
HTTPServer(("", 8000), Handler).serve_forever()
"""


class Client(ConnectedClient):
    errors: ClassVar = {ConnectionRefusedError: Meaning.MOVED}

    def __init__(self, addresses):
        self.addresses = addresses

    def connect(self, timeout_s):
        return HTTPConnection(self.addresses[self.node], PORT, timeout=timeout_s)

    def disconnect(self, connection):
        connection.close()

    def read(self, connection, key, argument):
        connection.request("GET", f"/{key}")
        return Ok(json.loads(connection.getresponse().read()))

    def add(self, connection, key, element):
        connection.request("PUT", f"/{key}", str(element))
        return Ok(json.loads(connection.getresponse().read()))


class Unsynced:
    name = "unsynced"
    functions = frozenset({"read", "add"})
    facts: ClassVar = {"recovery_bound_s": 5.0}

    def install(self, host, topology):
        host.put(SERVER.encode(), "/opt/unsynced", mode=0o755)

    def daemons(self, node, topology):
        data = ("/var/lib/unsynced",)
        return [DaemonSpec(name="set", argv=("/opt/unsynced",), data_dirs=data, ready_port=PORT)]

    def client(self, vocabulary, topology):
        return lambda: Client(topology.addresses)
