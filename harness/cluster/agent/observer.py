"""The observer: a process that counts incoming packets, and reports the folders with data.

A system need not say which node leads or where it keeps its data, but faults need to know. The
controller guesses the leader from the packets.

After each *tick* of 0.1 s the observer writes a report to a file, which the command `observe`
returns. That command also starts `data_finder`, a second process that traces daemons for a few
seconds to *infer* their data folders, if those are not known.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import time
from collections import Counter, deque
from typing import Any

from . import background, daemon_records, paths, processes
from .files import data_finder, ownership
from .network.loopback import FIRST_ROUTED

_REPORT = paths.VOLATILE / "observed.json"
_TICK_S = 0.1
_TICKS = 4
"""For how many ticks a packet stays in the report."""
_MOST_PACKETS = 500
"""How many packets are read from each socket in one tick."""
_MOST_SIZES = 32
"""How many distinct packet sizes are reported for each sender."""
_TCP = 6
_UDP = 17


def observe(request: dict[str, Any]) -> dict[str, Any]:
    """Return what has been observed, and start or stop the observer.

    The request has these fields:

    - "watches": whether the observer is to run.
    - "data_dirs": by daemon, the inferred data folders that the controller knows.
    - "found": the data folders that this node had inferred before it rebooted.
    - "logs": files that `data_finder` must not take for data.
    - "is_brief": whether `data_finder` may end early, as another node traces for longer.
    """
    inferred_dirs = request["data_dirs"]
    names = daemon_records.known()

    # Store both sets of folders in files, where the agent's other processes look them up.
    if inferred_dirs != paths.read_json(paths.GIVEN_DATA):
        paths.write_whole(paths.GIVEN_DATA, json.dumps(inferred_dirs))
    if request.get("found"):
        paths.write_whole(paths.FOUND_DATA, json.dumps(request["found"]))

    has_running_process = _has_running_process(names)
    report = paths.read_json(_REPORT) or {}
    report.setdefault("data_dirs", paths.read_json(paths.FOUND_DATA) or {})

    if not request["watches"]:
        _stop_observing()
    elif not paths.OBSERVER.exists():  # the observer has not been started yet
        background.start(paths.OBSERVER, _watch)
        _start_data_finder(names, request)
    return {**report, "runs": has_running_process}


def _has_running_process(names: list[str]) -> bool:
    """Return whether any process of these daemons is alive and not paused (state "T")."""
    daemons = map(daemon_records.identity, names)
    return any(
        process.state != "T" for daemon in daemons for process in processes.of_daemon(daemon)
    )


def _stop_observing() -> None:
    background.stop(paths.FINDER)
    background.stop(paths.OBSERVER)
    _REPORT.unlink(missing_ok=True)
    paths.FOUND_DATA.unlink(missing_ok=True)


def _start_data_finder(names: list[str], request: dict[str, Any]) -> None:
    """Start `data_finder` for the daemons whose data folders are unknown.

    It is not started on a host that outlives the run (`is_lasting`). There, `_watch` reports the
    files and folders that the daemons have created instead.
    """
    unknown = [
        name
        for name in names
        if name not in request["data_dirs"] and not daemon_records.data_folders(name)
    ]
    if unknown and not ownership.is_lasting():
        logs = request["logs"]
        is_brief = request.get("is_brief", False)
        background.start(paths.FINDER, lambda: data_finder.find(unknown, logs, is_brief=is_brief))


def undeclared_data(_request: dict[str, Any]) -> dict[str, Any]:
    """Return the "paths" of the data of daemons that declare none, as far as it is known."""
    own_files = ownership.OwnFiles()
    files = []
    for name in daemon_records.known():
        if not daemon_records.record(name).get("data_dirs"):
            # A place is a folder, or a pattern of files such as /tmp/wal-*.
            for place in daemon_records.list_inferred_places(name):
                for folder, _, names in daemon_records.walk(place):
                    files += [f"{folder}/{file}" for file in names]

    # A host that outlives the run also has other programs' files, which are left out.
    return {"paths": [*filter(own_files.may_touch, files)]}


def _watch() -> None:
    """Write the report after each tick, for ever.

    "heard" has the number of recent packets and their bytes, by sender, and "sizes" their most
    common sizes.
    """
    import socket  # noqa: PLC0415 - costs milliseconds that other commands need not pay

    raw_sockets = []
    report: dict[str, Any] = {}
    try:  # raw sockets get a copy of what the firewall lets in, so they see partitions
        kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
        raw_sockets = [socket.socket(socket.AF_INET, kind, protocol) for protocol in (_TCP, _UDP)]
    except OSError as error:
        report["reason"] = f"traffic is not observed: {error.strerror}"
    recent: deque[dict[bytes, list[int]]] = deque(maxlen=_TICKS)

    # The controller's SSH traffic is left out. The variable ends with the server's port.
    ssh_port = int(os.environ.get("SSH_CONNECTION", "22").split()[-1]).to_bytes(2, "big")
    for tick in itertools.count():
        if tick % 10 == 0 and ownership.is_lasting():  # once a second
            places = {name: daemon_records.created_places(name) for name in daemon_records.known()}
            report["data_dirs"] = {name: folders for name, folders in places.items() if folders}
        time.sleep(_TICK_S)
        recent.append(_packet_sizes([raw_socket.fileno() for raw_socket in raw_sockets], ssh_port))

        sizes = _merge_ticks(recent)
        report["heard"] = {
            socket.inet_ntoa(sender): [len(lengths), sum(lengths)]
            for sender, lengths in sizes.items()
        }
        report["sizes"] = {
            socket.inet_ntoa(sender): Counter(lengths).most_common(_MOST_SIZES)
            for sender, lengths in sizes.items()
        }
        paths.write_whole(_REPORT, json.dumps(report))


def _merge_ticks(ticks: deque[dict[bytes, list[int]]]) -> dict[bytes, list[int]]:
    """Return the packet sizes of all these ticks together, by sender."""
    merged: dict[bytes, list[int]] = {}
    for sizes_by_sender in ticks:
        for sender, sizes in sizes_by_sender.items():
            merged.setdefault(sender, []).extend(sizes)
    return merged


def _packet_sizes(raw_sockets: list[int], ssh_port: bytes) -> dict[bytes, list[int]]:
    """Read the waiting packets, and return their payload sizes by sender.

    Packets without payload, such as bare ACKs, are skipped: the kernel sends those even while its
    daemon is paused.
    """
    sizes: dict[bytes, list[int]] = {}
    for raw_socket in raw_sockets:
        with contextlib.suppress(BlockingIOError, IndexError):
            for _ in range(_MOST_PACKETS):
                packet = os.read(raw_socket, 80)

                # Read the IPv4 header, and the TCP or UDP header after it. The lengths of headers
                # are given in units of 4 bytes.
                ip_header_bytes = 4 * (packet[0] & 15)
                total_bytes = 256 * packet[2] + packet[3]
                is_tcp = packet[9] == _TCP
                sender = packet[12:16]
                segment = packet[ip_header_bytes:]
                destination_port = segment[2:4]
                segment_header_bytes = 4 * (segment[12] >> 4) if is_tcp else 8

                payload_bytes = total_bytes - ip_header_bytes - segment_header_bytes
                is_loopback = sender[0] == 127 and sender[1] < FIRST_ROUTED
                if payload_bytes > 0 and destination_port != ssh_port and not is_loopback:
                    sizes.setdefault(sender, []).append(payload_bytes)
    return sizes
