#!/usr/bin/python3
"""A replicated store of registers. A request is a line of JSON, and so is its answer.

Each read and write first asks a majority for the newest version, and then stores a version at a
majority: the algorithm of Attiya, Bar-Noy and Dolev. With --fallback it has a bug.
"""

import argparse
import json
import os
import socket
import socketserver
import threading
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

parser = argparse.ArgumentParser()
parser.add_argument("--port", type=int, required=True)
parser.add_argument("--data", type=Path, required=True)
parser.add_argument("--timeout", type=float, default=2.0, help="seconds to wait for a peer")
parser.add_argument("--fallback", action="store_true", help="read locally without a majority")
parser.add_argument("peers", nargs="+", help="the addresses of all nodes, this one included")
options = parser.parse_args()

NEVER_WRITTEN = [[0, ""], None]  # a version and a value


class NoMajorityError(Exception):
    pass


class Replica:
    """This node's copy: in memory, and in a log that is synced before each answer."""

    def __init__(self, folder):
        self.entries = {}
        self.lock = threading.Lock()
        folder.mkdir(exist_ok=True)
        self.log = (folder / "entries").open("a+b", buffering=0)
        os.fsync(os.open(folder, os.O_RDONLY))
        os.fsync(self.log.fileno())  # a killed server may have left unsynced entries
        self.log.seek(0)
        for line in self.log.read().splitlines():
            try:
                key, entry = json.loads(line)
            except ValueError:
                continue  # torn by a crash, and never acknowledged
            if entry[0] > self.get(key)[0]:
                self.entries[key] = entry

    def get(self, key):
        return self.entries.get(key, NEVER_WRITTEN)

    def put(self, key, entry):
        with self.lock:
            if entry[0] > self.get(key)[0]:
                record = f"\n{json.dumps([key, entry])}\n".encode()
                if self.log.write(record) < len(record):
                    raise OSError("the disk is full")
                os.fsync(self.log.fileno())
                self.entries[key] = entry


def ask(peer, request):
    try:
        stream = idle_streams[peer].pop()
    except IndexError:
        stream = socket.create_connection((peer, options.port), options.timeout).makefile("rw")
    try:
        stream.write(f"{json.dumps(request)}\n")
        stream.flush()
        answer = json.loads(stream.readline())
    except (OSError, ValueError):
        idle_streams[peer].clear()  # the others are broken too
        raise
    idle_streams[peer].append(stream)
    return answer["value"]


def ask_majority(*request):
    answers = []
    for call in as_completed([threads.submit(ask, peer, request) for peer in options.peers]):
        if call.exception() is None:
            answers.append(call.result())
        if len(answers) > len(options.peers) / 2:
            return answers
    raise NoMajorityError("no majority")


def newest(key):
    return max(ask_majority("get", key), key=lambda entry: entry[0])


def read(key):
    try:
        entry = newest(key)
        ask_majority("put", key, entry)
    except NoMajorityError:
        if not options.fallback:
            raise
        entry = replica.get(key)  # the bug: the majority may have gone on without this node
    return entry[1]


def write(key, value):
    (counter, _), _ = newest(key)
    ask_majority("put", key, [[counter + 1, os.urandom(8).hex()], value])


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        commands = {"read": read, "write": write, "get": replica.get, "put": replica.put}
        try:
            for line in self.rfile:
                name, *arguments = json.loads(line)
                try:
                    answer = {"value": commands[name](*arguments)}
                except (NoMajorityError, OSError) as error:
                    answer = {"error": str(error)}
                self.wfile.write(f"{json.dumps(answer)}\n".encode())
        except (OSError, ValueError):
            pass  # the other side has gone


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128


replica = Replica(options.data)
idle_streams = {peer: [] for peer in options.peers}
threads = ThreadPoolExecutor(200)  # calls to a peer that is cut off wait for their timeout
Server(("", options.port), Handler).serve_forever()
