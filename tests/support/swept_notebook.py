"""A tiny durable store for the tests of the sweep of files. Each bug is one small change."""

import socket

import splitbrain as sb

PORT, DATA = 7000, "/var/lib/notebook"
SERVER = f"""
import os, socketserver, sys, time
bug, values = sys.argv[1], {{}}
os.chdir({DATA!r})

def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)

def save_format():
    name = "format" if bug in ("in-place", "hang", "second-attempt") else "format.new"
    with open(name, "w") as file:
        file.write("1")
    sync(name)
    if name != "format":
        os.rename(name, "format")
    sync(".")

if not os.path.exists("format"):
    save_format()
if open("format").read() != "1":
    if bug == "hang":
        time.sleep(999)
    if bug == "second-attempt":
        os.remove("format")
    sys.exit("the format is unknown")
if bug == "birth":  # no bug: only a copy of a file has another time of change
    changed = str(os.stat("format").st_ctime_ns)
    if not os.path.lexists("birth"):
        os.symlink(changed, "birth")
    if os.readlink("birth") != changed:
        sys.exit("the files are a copy")

log = os.open("log", os.O_RDWR | os.O_CREAT | os.O_APPEND)
sync(".")

def load():
    text = open("log").read()
    whole = text[: text.rfind("\\n") + 1]
    for line in whole.splitlines():
        if line.count(" ") == 2:
            values[line.split()[0]] = line.split()[1]
    if whole != text and bug != "torn-tail":
        os.ftruncate(log, len(whole))

def write(key, value):
    try:
        os.write(log, f"{{key}} {{value}} {{'.' * 5000}}\\n".encode())
        if bug != "no-sync":
            os.fsync(log)
    except OSError:
        if bug != "ignores-errors":
            load()
            return "error"
    values[key] = value
    return "done"

class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        key, *value = self.rfile.readline().decode().split() or ["nothing"]
        reply = write(key, *value) if value else values.get(key, "0")
        self.wfile.write(reply.encode())

load()
socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer(("", {PORT}), Handler).serve_forever()
"""


def call(address, request):
    """Send "KEY" or "KEY VALUE" on a new connection."""
    with socket.create_connection((address, PORT), timeout=10) as server:
        server.sendall(f"{request}\n".encode())
        reply = server.recv(99).decode()
    if reply in ("", "error"):
        raise ConnectionError("the server has failed")
    return reply


class Client(sb.ConnectedClient):
    def connect(self, timeout_s):
        return socket.socket()  # each call has a connection of its own

    def read(self, connection, key, argument):
        return sb.Ok(int(call(self.addresses["n1"], key)) or None)

    def write(self, connection, key, value):
        call(self.addresses["n1"], f"{key} {value}")
        return sb.Ok()


class Notebook(sb.System):
    client_class = Client
    usual_nodes = 1
    recovery_bound_s = 5

    def __init__(self, bug="none", survives_power_cut=True, restarts=False):
        self.restarts = restarts
        self.bug = bug
        self.survives_power_cut = survives_power_cut

    def daemons(self, node, topology):
        argv = ("/usr/bin/python3", "-ISc", SERVER, self.bug)
        return [
            sb.DaemonSpec(
                name="notebook",
                argv=argv,
                data_dirs=(DATA,),
                ready_port=PORT,
                ready_timeout_s=8 * topology.pace,
                restarts=self.restarts,
            )
        ]
