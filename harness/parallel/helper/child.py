"""The process that performs one call. It is a fork of the helper, or runs `build_command`."""

import pickle
import signal
import sys
from pathlib import Path

from splitbrain.cluster.embedded.network_namespace import enter_program_network
from splitbrain.core.errors import HarnessError
from splitbrain.parallel.helper.messages import ANSWER, CALL, INTERRUPTS
from splitbrain.util.import_path import copy_import_path
from splitbrain.util.interruptions import interrupt_at_hangup
from splitbrain.util.own_folder import OwnFolder
from splitbrain.util.signals import end_despite_threads, note_interruptions


def build_command(folder: Path, line: int) -> list[str]:
    """Return the command with which a new interpreter answers a call."""
    code = (
        f"import sys; sys.path[:] = {copy_import_path()!r}; from {__name__} import answer_call; "
        f"answer_call(sys.argv[1], {line})"
    )
    return [sys.executable, "-c", code, str(folder)]


def answer_call(folder: Path | str, line: int) -> None:
    """Call the function in a folder, and write its result or its `HarnessError` there."""
    files = OwnFolder(folder)  # a caller that exits removes it, also while the call goes on

    # Enter the network before any thread starts. With `for_good=False` the function can still
    # return to the machine's network, if it needs that.
    enter_program_network(for_good=False)
    note_interruptions()
    interrupt_at_hangup(line)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, INTERRUPTS)

    try:
        answer = pickle.loads(files.read(CALL))()
    except HarnessError as error:
        answer = HarnessError(str(error))  # not every subclass can be unpickled
    files.write(ANSWER, pickle.dumps(answer))
    end_despite_threads(0)
