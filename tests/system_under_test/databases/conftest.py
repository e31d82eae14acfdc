"""Stand-ins for the releases of databases, and for their HTTP interfaces."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from empty_releases import use_empty_releases


@pytest.fixture
def empty_releases(monkeypatch, tmp_path):
    use_empty_releases(monkeypatch.setattr, tmp_path / "releases")


@pytest.fixture
def json_server():
    """A server on the loopback address; `server.answer(path, body)` returns each response."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            text = json.dumps(server.answer(self.path, json.loads(body or "null"))).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

        def do_POST(self):
            self.do_GET()

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.daemon_threads, server.block_on_close = True, False
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()
