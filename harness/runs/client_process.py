"""The program of a client process: it creates the clients of a system that it looks up by name."""

import sys
from socket import socket

import msgspec

from splitbrain import catalog
from splitbrain.core.client import with_addresses
from splitbrain.core.errors import ERRORS_AND_EXITS, HarnessError
from splitbrain.core.journal import encode
from splitbrain.engine.controller.clients.client_process import (
    Assignment,
    Ready,
    end_process,
    ignore_signals,
    serve_clients,
)
from splitbrain.engine.controller.clients.completion import describe_exception
from splitbrain.runs.preparation.local_files import use_home


def main() -> None:
    """Read an assignment from standard input, and serve requests on the inherited connection."""
    ignore_signals()
    assignment = msgspec.json.decode(sys.stdin.buffer.read(), type=Assignment)
    connection = socket(fileno=int(sys.argv[1]))
    try:
        system = catalog.system(assignment.system, assignment.options, seed=assignment.seed)
        use_home(system, assignment.home)
        factory = system.client(assignment.vocabulary, assignment.topology)
    except ERRORS_AND_EXITS as error:
        reason = str(error) if isinstance(error, HarnessError) else describe_exception(error)
        connection.sendall(encode(Ready(error=f"a client process cannot create clients: {reason}")))
    else:
        serve_clients(connection, with_addresses(factory, assignment.topology), assignment)
    end_process()
