#!/usr/bin/python3
"""A key-value service: GET /KEY reads, PUT writes, POST compares and sets, DELETE deletes."""

import json
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

FILE = Path("/var/lib/example/values.json")
FILE.parent.mkdir(exist_ok=True)
values = json.loads(FILE.read_text()) if FILE.exists() else {}


class Handler(BaseHTTPRequestHandler):
    saved_s = 0.0

    def do_GET(self) -> None:
        self.answer(values.get(self.path))

    def do_PUT(self) -> None:
        self.store(self.body())
        self.answer(None)

    def do_POST(self) -> None:
        old, new = self.body()
        matched = values.get(self.path) == old
        if matched:
            self.store(new)
        self.answer(matched)

    def do_DELETE(self) -> None:
        self.store(None)
        self.answer(None)

    def body(self) -> Any:
        return json.loads(self.rfile.read(int(self.headers["Content-Length"])))

    def store(self, value: object) -> None:
        values[self.path] = value
        if time.monotonic() > Handler.saved_s + 1:  # save at most once a second
            self.save()

    def save(self) -> None:
        fresh = FILE.with_suffix(".new")
        fresh.write_text(json.dumps(values))
        fresh.replace(FILE)
        Handler.saved_s = time.monotonic()

    def answer(self, value: object) -> None:
        body = json.dumps(value).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))  # reveals a truncated response
        self.end_headers()
        self.wfile.write(body)


HTTPServer.request_queue_size = 100  # more than the number of clients
HTTPServer(("", int(sys.argv[1])), Handler).serve_forever()
