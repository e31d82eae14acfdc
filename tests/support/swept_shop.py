"""A tiny system for the tests of the sweep: a store with lists, and a worker that takes jobs."""

import socket

import splitbrain as sb

PORT = 7000
STORE = f"""
import collections, socketserver
lists = collections.defaultdict(list)

class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            verb, name = line.decode().split()
            reply = "done"
            if verb == "PUSH":
                lists[name].append("item")
            elif verb == "POP":
                reply = lists[name].pop() if lists[name] else "nothing"
            else:
                reply = str(len(lists[name]))
            self.wfile.write(reply.encode() + b"\\n")

socketserver.ThreadingTCPServer.allow_reuse_address = True
server = socketserver.ThreadingTCPServer(("", {PORT}), Handler)
print("ready", flush=True)
server.serve_forever()
"""
WORKER = f"""
import socket, sys, time
print("ready", flush=True)
while True:
    try:
        with socket.create_connection((sys.argv[1], {PORT})) as store:
            store.sendall(b"POP jobs\\n")
            if store.recv(99) == b"item\\n":
                print("job is done", flush=True)
    except OSError:
        pass
    time.sleep(0.1)
"""

FRAGILE_WORKER = f"""
import socket, sys, time
print("ready", flush=True)
while socket.socket().connect_ex((sys.argv[1], {PORT})):
    time.sleep(0.1)
while True:
    with socket.create_connection((sys.argv[1], {PORT})) as store:
        store.sendall(b"COUNT first\\n")
        store.recv(99)
        try:
            store.sendall(b"COUNT second\\n")
            store.recv(99)
        except OSError:
            store.reconnect()
    time.sleep(0.1)
"""


class Store(sb.System):
    def daemons(self, node, topology):
        return [_make_daemon("store", STORE)]


class Shop(sb.System):
    roles = {"store": sb.Role(1), "worker": sb.Role(1)}  # noqa: RUF012

    def daemons(self, node, topology):
        if node in topology.of("store").nodes:
            return [_make_daemon("store", STORE)]
        return [_make_daemon("worker", WORKER, topology.addresses_of("store")[0])]


class FragileShop(Shop):
    """Its worker ends with any connection error, and has a bug in the handling of one."""

    def daemons(self, node, topology):
        if node in topology.of("store").nodes:
            return super().daemons(node, topology)
        address = topology.addresses_of("store")[0]
        return [_make_daemon("worker", FRAGILE_WORKER, address, restarts=True)]


def _make_daemon(name, program, *arguments, restarts=False):
    argv = ("/usr/bin/python3", "-ISc", program, *arguments)
    return sb.DaemonSpec(name=name, argv=argv, ready_line="ready", restarts=restarts)


def start_store(runner):
    return runner.start(system=Store, nodes=1, workload="none")


def call(cluster, request):
    """Send one request to the store, on a new connection."""
    with socket.create_connection((cluster.address(cluster.nodes[0]), PORT), timeout=30) as store:
        store.sendall(f"{request}\n".encode())
        if not (reply := store.recv(99)):
            raise ConnectionError("the store has closed the connection")
        return reply.decode().strip()
