"""A correct register server: it syncs all values before each answer. It has one failpoint."""

import json
import os
import socketserver
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path

FILE = Path("/var/lib/durable/values")
VALUES = json.loads(FILE.read_text()) if FILE.exists() else {}
LOCK = threading.Lock()


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def save():
    if not (unused := FILE.with_name("unused")).exists():
        unused.write_text("a file that faults may corrupt")
        sync(unused)
    new = FILE.with_suffix(".new")
    new.write_text(json.dumps(VALUES))
    sync(new)
    new.replace(FILE)
    sync(FILE.parent)


class Registers(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            f, key, argument = json.loads(line)
            with LOCK:
                old = VALUES.get(key)
                if f == "write" or (f == "cas" and old == argument[0]):
                    VALUES[key] = argument if f == "write" else argument[1]
                save()
            self.wfile.write(json.dumps(old).encode() + b"\n")


class Failpoints(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(b"1" if self.path.endswith("/count") else b"save=\n")

    do_PUT = do_DELETE = do_GET  # noqa: N815


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 100

    def handle_error(self, request, client_address):
        """Only close the connection: a disk error leaves the outcome unknown."""


threading.Thread(target=Server(("", 8001), Failpoints).serve_forever, daemon=True).start()
Server(("", 8000), Registers).serve_forever()
