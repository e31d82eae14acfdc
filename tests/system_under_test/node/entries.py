"""A state machine of Raft alone, and the entries that drive it."""

from typing import Any

from splitbrain.system_under_test.reference.node.planted import with_bugs
from splitbrain.system_under_test.reference.node.raft.bugs import BUGS
from splitbrain.system_under_test.reference.node.raft.command import (
    Outcome,
    parse_command,
    session_text,
)
from splitbrain.system_under_test.reference.node.raft.config import Options
from splitbrain.system_under_test.reference.node.raft.log import NO_OP
from splitbrain.system_under_test.reference.node.raft.policy import Policy


class Entries:
    """Makes commands of requests, and carries them out one after the other."""

    def __init__(self, *bugs: str) -> None:
        options = Options(node="n1", members=("n1",), election_ns=None)
        self._make = with_bugs(Policy, BUGS, bugs)(options).state_machine
        self.machine = self._make()
        self.index = 0

    def do(self, f: str, argument: Any = None, key: Any = "x", **session: int) -> Outcome:
        """Carry out a command. session: its name and the sequence, where it has one."""
        request = {"f": f, "key": key, "argument": argument, **session}
        return self._enter(parse_command(request).text)

    def ask(self, f: str, argument: Any = None, key: Any = "x") -> Any:
        """Ask for what changes nothing."""
        command = parse_command({"f": f, "key": key, "argument": argument})
        assert command.is_read
        return self.machine.store.answer(self.index, command)

    def open_session(self) -> int:
        """Open a session, and return its name."""
        return self._enter(session_text(4)).index

    def begin_term(self) -> None:
        """Let somebody else lead."""
        self._enter(NO_OP)

    def restart(self) -> None:
        """Go on from a snapshot."""
        state = self.machine.state(("n1",))
        self.machine = self._make()
        self.machine.restore(state)

    def _enter(self, text: str) -> Outcome:
        self.index += 1
        return self.machine.execute(self.index, text)
