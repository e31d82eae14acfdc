"""The exceptions of the harness itself, apart from what the system under test does.

Three families never mix: outcomes (Ok, Fail, Info) say what the system did, a `HarnessError` says
that the test bed or its input is at fault, and an assertion says that the harness has a bug.
"""

from collections.abc import Sequence
from pathlib import Path

COMMAND_SHOWN = 80
"""The most characters of a command that an error message shows."""


ERRORS_AND_EXITS = (Exception, SystemExit, GeneratorExit)
"""The exceptions to catch when calling code such as a plug-in, which may even call `sys.exit`.
KeyboardInterrupt is left out, so that Ctrl-C still stops the run."""


class HarnessError(Exception):
    """The harness cannot continue; the message is one line for the user.

    `advice` is a command or an action that solves the problem; it is appended to the message.
    """

    def __init__(self, message: str, *, advice: str | None = None) -> None:
        super().__init__(message if advice is None else f"{message}; {advice}")
        self.advice = advice


class UsageError(HarnessError):
    """A command, name, file or parameter from the user cannot be used (exit code 254)."""


class GuardWarning(UsageError, UserWarning):  # noqa: N818 - it is a warning first
    """A probable mistake in a test. It is a warning, and an error with `--splitbrain-strict`."""


class FaultError(UsageError):
    """A fault of a schedule cannot be used; the message names it and its field."""


class ContractError(UsageError):
    """A plug-in lacks methods or attributes that its role requires."""


class PluginError(ContractError):
    """Users' code hung, exited, raised or returned the wrong type; the message names its line.

    role: the kind of plug-in, such as "nemesis", if one of its methods was called.
    """

    def __init__(self, message: str, *, advice: str | None = None, role: str = "") -> None:
        super().__init__(message, advice=advice)
        self.role = role


class PluginTimeoutError(PluginError):
    """Users' code did not return within its time limit."""


class SetupError(HarnessError):
    """The cluster or the system could not be brought up."""


class DaemonStartError(SetupError, UsageError):
    """A daemon of the system did not come up: neither an anomaly nor a failure of the harness."""


class DaemonExitError(DaemonStartError):
    """A daemon has exited before it was ready. daemon: its name."""

    def __init__(self, message: str, daemon: str = "") -> None:
        super().__init__(message)
        self.daemon = daemon


class PluginSetupError(SetupError, PluginError):
    """The set-up of a user's system kept raising until its time was over."""


class CheckerError(HarnessError):
    """A checker failed; its verdict is unknown, with this message as the reason."""


class NobodyToHitError(HarnessError):
    """A fault's target matches no node at the moment, such as the leader during an election."""


class NotInjectedYetError(HarnessError):
    """A fault cannot be injected yet, but a later attempt may succeed.

    For example, no member can be removed while another fault leaves the cluster without a leader.
    """


class NotTriggeredYetError(NotInjectedYetError):
    """A fault is armed on all its nodes, and takes hold as soon as the system triggers it."""


class StillInjectingError(HarnessError):
    """An injection goes on in the background: other faults may be healed, but none may start."""


class NotHealedYetError(HarnessError):
    """A fault cannot be healed yet, but a later attempt may succeed.

    For example, a removed member cannot rejoin while another fault partitions it from the others.
    """


class NotReadyYetError(NotHealedYetError):
    """A daemon that a fault had stopped was restarted, and is not ready yet."""


class StepError(HarnessError):
    """A step of a test failed: a fault did not take hold, say, or a command had an error."""

    has_daemon_exited: bool = False
    """Whether a healing has failed because a restarted daemon exited before it was ready."""
    is_missed_fault: bool = False
    """Whether an armed fault has waited for its trigger in vain."""


class WaitTimeoutError(StepError, TimeoutError):
    """What a test waited for did not happen in time; the message says what was seen instead."""


class StoreError(HarnessError):
    """The store cannot be written or read: a full disk, a missing or foreign directory."""


RUN_IS_STOPPING = "the run is being stopped"
"""The reason of a `RemoteError` for a command that the harness itself has ended."""


class RemoteError(HarnessError):
    """A command on a node failed, or the node could not be reached.

    exit_status is None if no status came back: the command timed out, or the connection broke.
    """

    def __init__(
        self,
        node: str,
        argv: Sequence[str],
        *,
        exit_status: int | None = None,
        stderr: str = "",
        reason: str | None = None,
    ) -> None:
        status = "no exit status" if exit_status is None else f"exit status {exit_status}"
        message = f"{node}: {_shorten_command(argv)}: {reason or status}"
        stderr_lines = stderr.strip().splitlines()
        if stderr_lines:
            message += f": {stderr_lines[-1]}"
        super().__init__(message)

        self.node = node
        self.argv = tuple(argv)
        self.exit_status = exit_status
        self.stderr = stderr
        self.reason = reason

    def for_command(self, argv: Sequence[str]) -> RemoteError:
        """Return this error as the failure of `argv`, a larger command that it was a step of."""
        return RemoteError(
            self.node, argv, exit_status=self.exit_status, stderr=self.stderr, reason=self.reason
        )


def _shorten_command(argv: Sequence[str]) -> str:
    """Return a command on one line, shortened to `COMMAND_SHOWN` characters."""
    line = " ".join(" ".join(argv).split())
    return line if len(line) <= COMMAND_SHOWN else f"{line[: COMMAND_SHOWN - 1]}…"


class MalformedHistoryError(UsageError):
    """A history breaks a rule of histories; the message names the file, and line or operation."""

    def __init__(
        self,
        message: str,
        *,
        path: Path | str | None = None,
        line: int | None = None,
        operation: int | None = None,
    ) -> None:
        location = "" if path is None else str(path)
        if line is not None:
            location += f":{line}"
        if operation is not None:
            location += f"{', ' if location else ''}operation {operation}"
        super().__init__(f"{location}: {message}" if location else message)
        self.path = path
        self.line = line
        self.operation = operation


class JournalError(HarnessError):
    """A journal is damaged in its middle, or not a journal; the message names the byte offset."""

    def __init__(self, message: str, *, offset: int | None = None) -> None:
        super().__init__(message if offset is None else f"{message} (at byte {offset})")
        self.offset = offset


class InterruptedRunError(HarnessError):
    """The user stopped the run (Ctrl-C); the operations in the journal are still checked."""
