"""Arguments and exit codes of the programs in this package."""

import argparse
import sys
from collections.abc import Callable, Sequence
from typing import NoReturn

from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.exit_code import BAD_USAGE, FAILED, UNKNOWN
from splitbrain.util.signals import note_interruptions


class Parser(argparse.ArgumentParser):
    """Raises UsageError for invalid arguments, as all commands do."""

    def error(self, message: str) -> NoReturn:
        raise UsageError(message)


def count(text: str) -> int:
    """Parse a number of runs. Raises: ArgumentTypeError."""
    if not (text.isdecimal() and text.isascii()):
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number from 0 on")
    return int(text)


def names(text: str) -> list[str]:
    """Parse names that are separated by commas or spaces."""
    return text.replace(",", " ").split()


def run_command(
    name: str, main: Callable[[Sequence[str] | None], int], arguments: Sequence[str] | None
) -> int:
    """Run a command, and convert every error to one line and an exit code."""
    note_interruptions()
    try:
        return main(arguments)
    except UsageError as error:
        problem, code = str(error), BAD_USAGE
    except HarnessError as error:
        problem, code = str(error), FAILED
    except KeyboardInterrupt:
        problem, code = "interrupted", UNKNOWN
    sys.stderr.write(f"{name}: {problem}\n")
    return code
