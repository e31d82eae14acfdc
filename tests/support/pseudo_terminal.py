"""Runs a program in a pseudo-terminal, and types into it as a user would."""

import os
import select
import subprocess
import sys
from contextlib import suppress

_LOGIN = "import os, sys; os.login_tty(0); os.execv(sys.executable, sys.argv[1:])"
PATIENCE_S = 180


class Terminal:
    """`python -m WORDS` in a terminal; use it with `closing`."""

    def __init__(self, *words: str) -> None:
        self.descriptor, far = os.openpty()
        argv = [sys.executable, "-c", _LOGIN, sys.executable, "-m", *words]
        self._program = subprocess.Popen(argv, stdin=far, env={**os.environ, "TERM": "dumb"})
        os.close(far)
        self._unread = ""

    def type(self, keys: str) -> None:
        os.write(self.descriptor, keys.encode())

    def until(self, text: str) -> str:
        """Return the output before the next occurrence of a text."""
        while text not in self._unread:
            assert self._read(), f"it ended without {text!r}:\n{self._unread}"
        before, _, self._unread = self._unread.partition(text)
        return before

    def finish(self) -> tuple[int, str]:
        """Return the exit code, and the rest of the output."""
        while self._read():
            pass
        return self._program.wait(), self._unread

    def close(self) -> None:
        os.close(self.descriptor)  # the program gets SIGHUP
        self._program.wait(PATIENCE_S)

    def _read(self) -> bool:
        assert select.select([self.descriptor], [], [], PATIENCE_S)[0], self._unread
        data = b""
        with suppress(OSError):  # the program has ended
            data = os.read(self.descriptor, 1 << 16)
        self._unread += data.decode(errors="replace").replace("\r", "")
        return bool(data)
