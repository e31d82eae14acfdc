"""The program `splitbrain`.

Ctrl-C is handled before anything large is imported, so that it never prints a traceback. The
program also enters a private network first, since imported modules may start threads. Commands that
need the machine's network return to it with `leave_program_network`.
"""

import sys
from typing import NoReturn

from splitbrain.cluster.embedded.network_namespace import enter_program_network
from splitbrain.util.process_tuning import tune_process
from splitbrain.util.signals import is_interruption, note_interruptions

_UNKNOWN = 2
"""The exit code for "unknown". `splitbrain.core.exit_code` is not imported yet."""


def entry() -> NoReturn:
    """Run the command line and leave with the right exit code."""
    tune_process()
    try:
        note_interruptions()
        enter_program_network(for_good=False)
        from splitbrain.cli import main  # noqa: PLC0415

        main.entry()
    except SystemExit:
        raise
    except BaseException as error:
        if not is_interruption(error):
            raise
        sys.stderr.write("splitbrain: interrupted\n")
        sys.exit(_UNKNOWN)


if __name__ == "__main__":
    entry()
