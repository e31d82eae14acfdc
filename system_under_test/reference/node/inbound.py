"""Incoming connections: of clients, or with messages of other nodes."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Mapping
from typing import Protocol, cast

from .canonical import Json
from .wire import FrameDecoder, WireError

_LOG = logging.getLogger(__name__)

MAX_UNREAD_BYTES = 64 * 1024 * 1024
"""Maximum amount of unread data before a client's connection is closed."""


class Receiver(Protocol):
    """Handles incoming frames."""

    def on_client(self, connection: Inbound, value: Mapping[str, Json]) -> None:
        """Handle a frame of a client. Raises: WireError."""

    def on_peer(self, node: str, value: Mapping[str, Json]) -> None:
        """Handle a frame of another node. Raises: WireError."""

    def on_hello(self, connection: Inbound, node: str) -> None:
        """Handle the identification of another node. Raises: WireError when it is unknown."""

    def on_closed(self, connection: Inbound) -> None:
        """Handle the end of a connection."""


class Inbound(asyncio.Protocol):
    """One incoming connection. The first frame identifies the other side."""

    def __init__(self, receiver: Receiver) -> None:
        self.node: str | None = None
        """The node at the other end; None for a client, and before the first frame."""
        self._receiver = receiver
        self._decoder = FrameDecoder()
        self._transport: asyncio.Transport | None = None
        self._has_hello = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Store the connection, and enable TCP keepalive to detect a dead peer."""
        self._transport = cast("asyncio.Transport", transport)
        tcp_socket = transport.get_extra_info("socket")
        tcp_socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        tcp_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 10)
        tcp_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 5)
        tcp_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3)

    def data_received(self, data: bytes) -> None:
        """Decode frames; close the connection when they are invalid."""
        try:
            for value in self._decoder.feed(data):
                self._handle_frame(value)
        except WireError as error:
            _LOG.warning("connection=%s closed: %s", self.node or "client", error)
            self.close()

    def connection_lost(self, exc: Exception | None) -> None:
        if exc is not None:
            _LOG.info("connection=%s lost reason=%s", self.node or "client", exc)
        self._transport = None
        self._receiver.on_closed(self)

    def send(self, data: bytes) -> None:
        """Send whole frames, unless the other side is gone or does not read."""
        transport = self._transport
        if transport is None or transport.is_closing():
            return
        transport.write(data)
        if transport.get_write_buffer_size() > MAX_UNREAD_BYTES:
            _LOG.warning("connection=%s closed: it does not read", self.node or "client")
            transport.abort()

    @property
    def is_open(self) -> bool:
        return self._transport is not None and not self._transport.is_closing()

    @property
    def unsent_bytes(self) -> int:
        return 0 if self._transport is None else self._transport.get_write_buffer_size()

    def close(self) -> None:
        """Close the connection once everything is sent."""
        if self._transport is not None:
            self._transport.close()

    def _handle_frame(self, value: Mapping[str, Json]) -> None:
        if self._transport is None or self._transport.is_closing():
            return
        if not self._has_hello:
            self._handle_hello(value)
        elif self.node is not None:
            self._receiver.on_peer(self.node, value)
        else:
            self._receiver.on_client(self, value)

    def _handle_hello(self, value: Mapping[str, Json]) -> None:
        match value:
            case {"hello": "client"}:
                pass
            case {"hello": "peer", "node": str(node)}:
                self._receiver.on_hello(self, node)
                self.node = node
            case _:
                raise WireError("the first frame must be a hello")
        self._has_hello = True
