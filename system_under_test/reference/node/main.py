"""Runs one node of a reference system: `splitbrain-node.pyz PROTOCOL --config /path/config.json`.

A `Protocol`, such as Raft, defines a node's logic, its options, and the bugs that can be planted in
it. A `Service` is one node of a protocol, without any I/O. A *shell* does the I/O for it: `Shell`
with real sockets and files, or else the simulator.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
import sys
import time
from collections.abc import Iterable, Sequence
from importlib import import_module
from pathlib import Path

from .canonical import Json
from .config import read_config
from .durable import DurableLog, log_identity
from .errors import NodeError, io_error
from .membership.beneath import make_service
from .protocol import Protocol
from .shell import Service, Shell
from .trace import TraceEncoder, TraceFile

_LOG = logging.getLogger(__name__)


_PROTOCOLS = ("raft", "store", "membership", "actors", "pubsub")


def _import_protocol(name: str) -> Protocol:
    """Import a protocol, and no other, which halves the start time of a node."""
    definition: Protocol = import_module(f".{name}.protocol", __package__).PROTOCOL
    return definition


def load_service(
    protocol: str, config_text: bytes, records: Iterable[Json], now_ns: int
) -> Service:
    """Create a node for another shell, such as the simulator, from its configuration and log.

    Raises: NodeError for an invalid configuration or log.
    """
    definition = _import_protocol(protocol)
    config = read_config(config_text, definition.options, definition.bugs)
    return make_service(definition, config.options, records, now_ns)


USAGE = f"usage: splitbrain-node.pyz {'|'.join(_PROTOCOLS)} --config FILE"


def main(arguments: Sequence[str]) -> int:
    """Run a node and return the exit status: 0 stopped, 1 failed, 2 wrong usage."""
    match list(arguments):
        case [protocol, "--config", path] if protocol in _PROTOCOLS:
            pass
        case _:
            print(USAGE, file=sys.stderr)
            return 2

    logging.basicConfig(
        stream=sys.stderr, level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s"
    )
    try:
        return asyncio.run(_run(protocol, _read_config_file(Path(path))))
    except NodeError as error:
        print(f"splitbrain-node: {error}", file=sys.stderr)
        return 1


def _read_config_file(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise io_error(what=f"the configuration {path} cannot be read", error=error) from error


async def _run(protocol: str, config_text: bytes) -> int:
    """Recover a node from its log, run it until it stops, and return the exit status."""
    definition = _import_protocol(protocol)
    config = read_config(config_text, definition.options, definition.bugs)
    node = config.options.node

    opened = DurableLog.open(config.data / f"{protocol}.log", log_identity(protocol, node))
    for note in opened.notes:
        _LOG.warning("%s", note)
    service = make_service(definition, config.options, opened.records, time.monotonic_ns())

    boot_id = secrets.token_hex(8)  # tells the trace records of this process from earlier ones
    encoder = TraceEncoder(node, boot_id)
    trace = TraceFile(config.trace, encoder, synced=config.sync_trace)
    # After this time, a connection to a peer counts as stalled.
    stall_s = definition.stall_ns(config.options) / 1e9
    try:
        return await Shell(service, config, opened.log, trace, stall_s).run()
    finally:
        trace.close()
        opened.log.close()
