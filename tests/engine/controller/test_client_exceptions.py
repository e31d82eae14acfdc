"""The first traceback of each kind of client exception reaches the run."""

from contextlib import closing

import pytest
from only_clients import SYSTEM, assignment

from splitbrain.catalog.plugins import load_reference
from splitbrain.engine.controller.clients.client_processes import ClientProgram
from splitbrain.engine.controller.clients.interpreter import Interpreter
from splitbrain.engine.controller.clients.multiprocess_interpreter import MultiprocessInterpreter
from splitbrain.engine.store.journal_file import MemoryJournal
from splitbrain.generators import once, sequence
from splitbrain.runs import client_process
from splitbrain.user_code.client_exceptions import (
    BACKGROUND,
    MOST_CHARACTERS,
    MOST_KINDS,
    ClientExceptions,
)

CLIENT = """
import asyncio, json
import splitbrain as sb

class Client(sb.ConnectedClient):
    errors = {PermissionError: sb.Meaning.REFUSED}

    def connect(self, timeout_s):
        return object()

    def read(self, connection, key, argument):
        if key == 1:
            json.loads("?")
        json.loads("?")

    def write(self, connection, key, argument):
        raise PermissionError

    async def cas(self, connection, key, argument):
        asyncio.get_running_loop().call_soon(lambda: 1 / 0)
        return await asyncio.sleep(0, sb.Ok())
"""


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("is_apart", [False, True])
def test_each_kind_is_kept_once(is_apart, tmp_path):
    (file := tmp_path / "raising.py").write_text(SYSTEM + CLIENT)
    common = {"journal": MemoryJournal(), "nodes": ["a"]}
    if is_apart:
        given = assignment(f"{file}:OnlyClients", concurrency=1)
        program = ClientProgram(processes=1, module=client_process.__name__, assignment=given)
        workers = MultiprocessInterpreter(**common, program=program)
    else:
        client = load_reference(f"{file}:Client")
        workers = Interpreter(**common, client_factory=client, concurrency=1)
    kept = []
    workers.exceptions.keep = kept.append
    calls = [("read", 1), ("read", 2), ("write", 1), ("cas", 1)] * 2
    with closing(workers):
        workers.run(sequence(*(once(*call) for call in calls)))
    assert [(it.kind.f, it.kind.name, it.kind.is_expected) for it in kept] == [
        *[("read", "JSONDecodeError", False)] * 2,
        ("write", "PermissionError", True),
        (BACKGROUND, "ZeroDivisionError", False),
    ]
    assert "raising.py" in kept[0].traceback.splitlines()[1]
    assert "decoder.py" in kept[0].traceback


def test_what_is_kept_is_bounded():
    exceptions, kept = ClientExceptions(), []
    exceptions.keep = kept.append
    for number in range(MOST_KINDS + 1):
        exceptions.add(ValueError("\ud800" + "x" * 3 * MOST_CHARACTERS), str(number))
    assert len(kept) == MOST_KINDS
    assert len(kept[0].traceback.encode()) < 2 * MOST_CHARACTERS
