"""A task that ignores its cancellation neither hangs the process nor goes unnoticed."""

import asyncio
import socket
import subprocess
import sys
import time
from contextlib import suppress
from unittest.mock import Mock

import pytest

from splitbrain import ConnectedClient, Ok
from splitbrain.engine.controller.clients.client_thread import ClientThread

CATCHES_EVERYTHING = """
import asyncio, gc, os
from splitbrain.user_code.event_loop import EventLoop

async def retry(leave=os._exit, freed=GeneratorExit):
    while True:
        try:
            await asyncio.Event().wait()
        except freed:
            leave(1)  # instead of spinning
        except BaseException:
            pass

loop = EventLoop()
loop.call(lambda: bool(asyncio.create_task(retry())), None)
gc.collect()
loop.close(lambda: None)
del loop
gc.collect()
"""


@pytest.mark.thorough
def test_it_is_not_freed_while_its_loop_runs_nor_afterwards_nor_at_exit():
    command = [sys.executable, "-c", CATCHES_EVERYTHING]
    done = subprocess.run(command, capture_output=True, timeout=100, check=False)
    assert (done.returncode, done.stderr) == (0, b"")


async def goes_on(streams):
    while True:
        with suppress(asyncio.CancelledError):
            await streams[0].read()


def test_its_connection_is_closed_and_the_run_warns():
    near, far = socket.socketpair()

    class Client(ConnectedClient):
        async def connect(self, timeout_s):
            return asyncio.create_task(goes_on(await asyncio.open_connection(sock=near)))

        async def read(self, connection, key, argument):
            return Ok()

    events = Mock(on_completion=Mock(return_value=None))
    thread = ClientThread(0, "n1", Client, 60, events, texts=None)
    thread.enqueue((0, "read", 1, None, None, time.monotonic_ns() + 10**11, 0, 0))
    thread.enqueue(None)
    thread.start()
    thread.join()
    with far:
        assert far.recv(1, socket.MSG_DONTWAIT) == b""
    note = events.on_push.call_args.args[0]
    assert (note.level, note.node) == ("warning", "n1")
    line = goes_on.__code__.co_firstlineno + 3
    assert f"abandoned (test_abandoned_tasks.py, line {line})" in note.text
