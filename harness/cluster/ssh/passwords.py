"""Reads passwords from the environment or the terminal, and passes them to sudo.

Secrets are kept only in memory, and never appear on a command line.
"""

import functools
import getpass
import os
import secrets
from collections.abc import Sequence
from dataclasses import dataclass, field

from splitbrain.core.errors import UsageError
from splitbrain.util.masking import add_secrets


def read_secret(variable: str | None, description: str, field: str) -> str:
    """Return a secret: from the environment variable, or entered by the user if none is named.

    description: as in "the sudo password of admin on n1".
    field: the field of the inventory that names the variable.

    Raises: UsageError when the variable is not set, or there is no terminal to ask for it.
    """
    if variable is None:
        return _prompt(description, field)
    value = os.environ.get(variable)
    if not value:
        message = f"{description} is to be in the environment variable {variable}, which is not set"
        raise UsageError(message, advice=f"export {variable}")
    add_secrets([value])
    return _require_one_line(value, description)


@functools.cache
def _prompt(description: str, field: str) -> str:
    """Ask once for each secret; answers are kept as long as this process."""
    try:
        with open("/dev/tty", "rb"):  # noqa: PTH123 - only checks whether there is one
            pass
        return _require_one_line(getpass.getpass(f"{description}: "), description)
    except (OSError, EOFError) as error:
        message = f"{description} is needed, and there is no terminal to ask for it"
        advice = f"name the environment variable that holds it with {field}"
        raise UsageError(message, advice=advice) from error


def _require_one_line(value: str, description: str) -> str:
    if "\n" in value or "\0" in value:
        raise UsageError(f"{description} must be one line")
    return value


# The command's standard input starts with the password and a random token, each on its own line.
# If sudo does not ask for the password, that line stays unread. So this script discards everything
# up to the token before it runs the command. `read` consumes no byte beyond its line.
_SKIP_PREAMBLE = 'while IFS= read -r line; do [ "$line" = "$1" ] && break; done; shift; exec "$@"'


@dataclass(frozen=True, slots=True, kw_only=True)
class Sudo:
    """Runs commands as root."""

    password: str | None = field(default=None, repr=False)
    """None if sudo needs none; it is sent over standard input, never as an argument."""
    _token: str = field(default_factory=lambda: secrets.token_hex(8), repr=False, compare=False)

    def command(self, argv: Sequence[str]) -> tuple[str, ...]:
        if self.password is None:
            return ("sudo", "-n", "-H", "--", *argv)
        # -k: sudo asks for the password each time, so that all commands behave alike.
        sudo = ("sudo", "-S", "-k", "-H", "-p", "")
        # In the script, "skip" becomes $0, which is only a name, and the token becomes $1.
        return (*sudo, "--", "sh", "-c", _SKIP_PREAMBLE, "skip", self._token, *argv)

    @property
    def preamble(self) -> bytes:
        """The bytes to send on standard input before the command's own input."""
        if self.password is None:
            return b""
        return f"{self.password}\n{self._token}\n".encode()
