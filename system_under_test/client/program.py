"""A client program in any language, which speaks JSON lines on its standard streams.

A *process* here is one client's sequence of operations in the history. Each has its own instance of
the program, which starts with the first operation of the process and ends with the process.
docs/extend/system.md describes the protocol.
"""

import json
import os
import shutil
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Literal

import msgspec

from splitbrain.core.client import ClientFactory, Fail, Info, Ok, Reply
from splitbrain.core.errors import UsageError
from splitbrain.core.host import Topology
from splitbrain.core.operation import Vocabulary
from splitbrain.core.value import Value
from splitbrain.system_under_test.client.line_process import LineProcess, NoAnswerError

GRACE_S = 0.5
"""Extra time for an answer: a program that enforces the time limit itself gives a better reason."""
_SHOWN_BYTES = 80


class Program:
    """Creates clients that run a command: a system has `client = Program("./client")`.

    A relative path is resolved from the directory where `splitbrain` was started.
    """

    def __init__(self, *argv: str | Path) -> None:
        self._argv = tuple(map(str, argv))

    def __call__(self, vocabulary: Vocabulary, topology: Topology) -> ClientFactory:
        """Return a factory of clients. Raises: UsageError when the program does not exist."""
        del vocabulary  # the program itself refuses unknown operations
        argv = (_program_path(self._argv[0]), *self._argv[1:])
        # A program is killed when the thread that started it ends, and worker threads last for only
        # one phase of a run. So all programs are started by the one thread of `starter`, which
        # lasts until the last client is gone. Like the workers, it is in the network of the hosts.
        starter = ThreadPoolExecutor(max_workers=1, thread_name_prefix="client-programs")

        def start(node: str, session: int) -> LineProcess:
            environment = {
                **os.environ,
                "SPLITBRAIN_NODE": node,
                "SPLITBRAIN_ADDRESS": topology.addresses[node],
                "SPLITBRAIN_ADDRESSES": json.dumps(dict(topology.addresses)),
                "SPLITBRAIN_SESSION": str(session),
            }
            name = f"the client of {node} for process {session}"
            return starter.submit(LineProcess, name, argv, environment).result()

        return lambda: ProgramClient(start)


class ProgramClient:
    """The program of one process. Any failure of the program leaves the outcome unknown."""

    def __init__(self, start: Callable[[str, int], LineProcess]) -> None:
        self._start = start
        self._program: LineProcess | None = None

    def open(self, node: str, session: int) -> None:
        self._program = self._start(node, session)

    def invoke(self, f: str, key: Value, argument: Value, timeout_s: float) -> Reply:
        assert self._program is not None
        request = {"f": f, "key": key, "value": argument, "timeout_s": timeout_s}
        try:
            line = self._program.ask(msgspec.json.encode(request), timeout_s + GRACE_S)
        except NoAnswerError as error:
            return Info(f"the client program {error}")
        return _reply(line)

    def close(self) -> None:
        if self._program is not None:
            self._program.end()
            self._program = None


class _Answer(msgspec.Struct, forbid_unknown_fields=True):
    """The answer of a program to an operation; see `Ok`."""

    type: Literal["ok", "fail", "info"]
    value: Any = None
    error: str = "the client program gives no reason"
    applied: bool = True
    version: int | None = None
    node: str | None = None
    """The node that served it."""


def _reply(line: bytes) -> Reply:
    try:
        answer = msgspec.json.decode(line, type=_Answer)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        shown = line[:_SHOWN_BYTES].decode(errors="replace")
        return Info(f"the client program answered {shown!r}: {error}")
    if answer.type == "fail":
        return Fail(answer.error)
    if answer.type == "info":
        return Info(answer.error)
    return Ok(answer.value, version=answer.version, applied=answer.applied, served_by=answer.node)


def _program_path(name: str) -> str:
    """Return the absolute path of a program. Raises: UsageError when it cannot be executed."""
    path = shutil.which(name)
    if path is not None:
        return str(Path(path).absolute())
    if "/" not in name:
        message = f"there is no program {name!r} on the path"
        raise UsageError(message, advice=f"name a file as ./{name}")
    if not Path(name).is_file():
        message = f"there is no client program {name} in {Path.cwd()}"
        raise UsageError(message, advice="build it, or name its path")
    raise UsageError(f"the client program {name} cannot be executed", advice=f"chmod +x {name}")
