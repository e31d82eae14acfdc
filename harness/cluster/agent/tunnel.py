"""Carries the clients' IP packets into the pod network, through the standard streams of a program.

Unlike a forwarded port, that passes on a refused connection as such.
"""

from __future__ import annotations

import contextlib
import os
import select
import sys
import threading
from pathlib import Path
from typing import IO, Any

from .faults.packets import open_device
from .tool import nft, run_tool

CLIENTS = "198.18.0.1"


def open_end(name: str, route: str) -> int:
    """Create the device at one end of the tunnel, with a route into it. Raises: RefusedError."""
    device = open_device(name)
    run_tool("ip", "link", "set", name, "mtu", "1280", "up")
    run_tool("ip", "route", "replace", route, "dev", name)
    return device


def carry(device: int, source: IO[bytes], sink: IO[bytes]) -> None:
    """Pass packets between a device and two streams, until the source ends."""
    ended = threading.Event()

    def send() -> None:
        with contextlib.suppress(OSError):
            while not ended.is_set():
                if select.select([device], [], [], 0.2)[0]:
                    packet = os.read(device, 1 << 16)
                    sink.write(len(packet).to_bytes(2, "big") + packet)
                    sink.flush()

    sender = threading.Thread(target=send, name="tunnel", daemon=True)
    sender.start()
    while size := int.from_bytes(source.read(2), "big"):
        with contextlib.suppress(OSError):
            os.write(device, source.read(size))
    ended.set()
    sender.join()


def serve() -> None:
    """Be the end of the tunnel in a fault pod."""
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1", encoding="ascii")
    carry(open_end(f"clients{os.getpid()}", CLIENTS), sys.stdin.buffer, sys.stdout.buffer)


def redirect(request: dict[str, Any]) -> dict[str, Any]:
    """Lead each "former" address of a node to its present one; refuse it if that is null.

    Clients may keep an address for the whole run, and it may be somebody else's by now.
    """
    former = request["former"].items()
    moved = "".join(f"ip daddr {old} dnat to {new};" for old, new in former if new)
    gone = "".join(f"ip daddr {old} reject with tcp reset;" for old, new in former if not new)
    rules = f"""add table ip clients; flush table ip clients; table ip clients {{
        chain moved {{ type nat hook prerouting priority -100; {moved} }}
        chain gone {{ type filter hook prerouting priority -150; {gone} }}
        chain out {{ type nat hook postrouting priority 100; ip saddr {CLIENTS} masquerade; }}
    }}"""
    nft(rules)
    return {}
