"""The test's end of the connection to its run: sends a step, and blocks until it is taken.

"The block" is the test's `with splitbrain.start(...)` block, within which it can take steps.

Any thread may take a step. Each call has an id, and its thread waits for a future. A thread of the
connection reads the answers, which come in any order, and completes these futures.
"""

import inspect
import itertools
import linecache
import socket
import sys
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import Future, wait
from contextlib import suppress
from contextvars import ContextVar
from pathlib import Path
from traceback import walk_stack
from types import FrameType

import msgspec

from splitbrain.core.errors import StepError, UsageError, WaitTimeoutError
from splitbrain.core.operating import AwaitArmed
from splitbrain.core.scenario import AwaitFault, Heal
from splitbrain.core.script import (
    STEP_LIMIT,
    Answer,
    Call,
    ClusterDescription,
    End,
    Remark,
    ScriptStep,
    SourceLine,
    StepStatus,
)
from splitbrain.core.spec_changes import Configure, collect_changes, describe_idle_configure
from splitbrain.engine.controller.script.channel import Channel
from splitbrain.engine.controller.script.live_test import SOCKET
from splitbrain.pytest_plugin.guards import defer_guards, raise_guard
from splitbrain.pytest_plugin.own_output import SIMULATED_TIMES_S
from splitbrain.pytest_plugin.steps.addresses import Addresses
from splitbrain.pytest_plugin.steps.thread_count import ThreadCount
from splitbrain.user_code.tracebacks import brief_error_text
from splitbrain.util.concealed import learn_inputs
from splitbrain.util.masking import add_secrets

__tracebackhide__ = True  # pytest shows the line of the test instead

POLL_S = 0.1
UNJUDGED = "no checker judges operations after finish(); send them before that call"
BY_DRIVER = "the test's own driver made the calls"
"""Why a replay cannot repeat a step."""
_ENDED_EARLY = "the run has ended early"
_ERRORS = {
    StepStatus.TIMED_OUT: WaitTimeoutError,
    StepStatus.FAILED: StepError,
    StepStatus.REFUSED: UsageError,
}
_PLUMBING = (
    *("splitbrain.pytest_plugin.", "splitbrain.core.", "splitbrain.engine.controller.", "_pytest."),
    *(
        "contextlib.",
        "threading.",
        "concurrent.",
        "asyncio.",
        "pluggy.",
        "splitbrain.search.sweep.",
    ),
    "multiprocessing.",
)
"""The modules whose stack frames are skipped when looking for the test's own line."""
NO_LINE = SourceLine("unknown", 0, "")

CALLING_LINE: ContextVar[SourceLine] = ContextVar("calling_line", default=NO_LINE)
"""In a thread that runs none of the test's code, the line for which it takes steps."""


class RunEndedError(StepError):
    """The run has ended in the middle of the block. Its result says why."""


class SharingEndedError(UsageError):
    """A fixture takes a step after a test has ended its shared cluster."""


class Connection:
    """Listens for a run on a socket in a folder, and then talks to it.

    The methods are called in this order: `wait_for_cluster`, `take` for each step, `end`, `close`.
    The run first sends a `ClusterDescription`, and then one `Answer` for each `Call`. Before
    that it may send the daemons of each node, and wait for the test's changes to them.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.now_s = 0.0
        """The run's time at the end of the last step."""
        self.last_step = threading.local()
        """Its `text` is the outcome of this thread's last step, in words."""
        self.is_usable = False
        """False outside of the block, and once a step was interrupted or the run has ended."""
        self.ended_with: str | None = None
        """The test that has ended this shared cluster, before its fixtures were torn down."""
        self.call_count = 0
        """How many steps have been sent."""
        self.ids = itertools.count(1)
        """Numbers for the steps that later ones refer to."""
        self.pending_remarks: dict[int, tuple[Remark, SourceLine]] = {}
        """By an id, what to say of a line unless the test completes it: by awaiting its step, by a
        `with` statement, or by using what an operation after `finish` has read."""
        self.missing_waits: dict[int, Callable[[], None] | None] = {}
        """By the id of a watch or operation that the test took for true, a function that complains
        of that. It is None once the test has waited."""
        self.has_finished = False
        """Whether the judged part of the run is over."""
        self.fault_ids: list[str] = []
        """Those of the faults so far."""
        self.armed_faults: set[str] = set()
        """The ids of the faults that wait for their trigger, as far as the test knows."""
        self.postponed_steps: list[tuple[ScriptStep, SourceLine]] = []
        """Steps that are taken only before another one."""
        self.addresses: Addresses | None = None
        """Those of the nodes for the test's own drivers. The block sets and closes them."""
        self.on_close: list[Callable[[], None]] = []
        """Functions that end what the test has begun in its own process."""
        self.on_step: Callable[[ScriptStep], None] | None = None
        """Is told of each step that has been taken."""
        self._simulated_run: str | None = None
        """The path of the run, if its time is simulated."""
        self._channel: Channel | None = None
        self._reader: threading.Thread | None = None
        self._lock = threading.Lock()
        self._answers: dict[int, Future[Answer]] = {}
        """By the id of their call, the answers that have not come yet."""
        self._raised_guards: set[str] = set()
        self._reported_remarks: set[Remark] = set()
        self._threads = ThreadCount()

        self._listener = socket.socket(socket.AF_UNIX)
        try:
            self._listener.bind(str(folder / SOCKET))
        except OSError as error:
            self._listener.close()
            message = f"cannot create a socket in {folder}: {error}"
            raise UsageError(message, advice="set TMPDIR to a short path, such as /tmp") from None
        self._listener.listen()
        self._listener.settimeout(POLL_S)

    def wait_for_cluster(
        self, has_run_ended: Callable[[], bool], configure: Configure | None = None
    ) -> ClusterDescription:
        """Wait until the system is up. Raises: RunEndedError if the run ends before that.

        configure: the test's function, if the script says that the run is to ask for changes.
        """
        self._has_run_ended = has_run_ended
        while self._channel is None:
            try:
                self._channel = Channel(self._listener.accept()[0])
            except TimeoutError:
                self._require_run()
        idle_configure = None
        if configure is not None:
            specs = msgspec.json.decode(self._receive())
            changes = {node: collect_changes(configure, node, specs[node]) for node in specs}
            if not any(changes.values()):
                idle_configure = describe_idle_configure(specs)
            with suppress(EOFError):  # the next `_receive` reports that
                self._channel.send({node: changes[node] for node in changes if changes[node]})
        message = self._receive()

        self._reader = threading.Thread(target=self._read_answers, name="answers", daemon=True)
        self._reader.start()
        self.is_usable = True
        if idle_configure is not None:  # as a remark, this guard does not end the run's start
            self._ask(Remark(idle_configure), find_calling_line())
        description = msgspec.json.decode(message, type=ClusterDescription)
        add_secrets(description.secrets)
        self._simulated_run = description.run_path if description.network is None else None
        return description

    def _receive(self) -> bytes:
        assert self._channel is not None
        try:
            while (message := self._channel.receive(POLL_S)) is None:
                self._require_run()
        except EOFError:
            raise RunEndedError(_ENDED_EARLY) from None
        return message

    def require_usable(self) -> None:
        if self.ended_with is not None:
            message = f"this shared cluster has ended with {self.ended_with}"
            raise SharingEndedError(message, advice="take this step within the test")
        if not self.is_usable:
            advice = "use it inside of its `with` block, and join threads there"
            raise UsageError("this cluster takes no more steps", advice=advice)

    def take(
        self, step: ScriptStep, line: SourceLine | None = None, *, unrepeatable: str | None = None
    ) -> Answer:
        """Send a step, by default with the test's current line, and wait until it is taken.

        unrepeatable: why a replay cannot repeat the step, if that is so.
        Raises: WaitTimeoutError, StepError or UsageError if it was not done.
        """
        if self.call_count >= STEP_LIMIT:
            message = f"a test can take at most {STEP_LIMIT:,} steps"
            raise UsageError(message, advice="let a workload send the operations")

        self.take_postponed_steps()
        self._announce_drivers(line)
        valid_step = _validate(step)
        learn_inputs(msgspec.to_builtins(valid_step))
        answer = self._ask(valid_step, line or find_calling_line(), unrepeatable)
        if self.addresses is not None:
            self.addresses.follow_step(step)
        if self.on_step is not None:
            self.on_step(step)
        if isinstance(step, AwaitFault | Heal):
            self.armed_faults.discard(step.fault)
        elif isinstance(step, AwaitArmed) and answer.status is StepStatus.DONE:
            self.armed_faults.add(step.fault)
        if answer.status is not StepStatus.DONE:
            error = _ERRORS[answer.status](answer.text)
            if isinstance(error, StepError):
                error.has_daemon_exited = answer.has_daemon_exited
            raise error
        return answer

    def take_postponed_steps(self) -> None:
        with self._lock:
            postponed, self.postponed_steps = self.postponed_steps, []
        for step, line in postponed:
            self.take(step, line)

    def warn(self, text: str) -> None:
        """Raise a guard for the test's current line, and store it in the run.

        Raises: GuardWarning under strictness.
        """
        line = find_calling_line()
        if self.is_usable and (shown := f"{line}: {text}") not in self._raised_guards:
            self._raised_guards.add(shown)
            self.take(Remark(text), line)
        raise_guard(text, line)

    def end(self, error: str | None, line: SourceLine) -> None:
        """Tell the run that the test has left the block.

        If an exception ended the block, `error` describes it, and `line` is where it was raised.
        """
        if error is None:
            self.report_mistakes(line)
        else:
            self._report_drivers(line)
        self._ask(End(error), line)

    def _announce_drivers(self, line: SourceLine | None) -> None:
        for step in self.addresses.take_unannounced() if self.addresses else ():
            self._ask(step, line or find_calling_line(), BY_DRIVER)

    def _report_drivers(self, line: SourceLine) -> None:
        remarks = self.addresses.collect_remarks() if self.addresses else ()  # may find drivers
        self._announce_drivers(line)
        for remark in remarks:
            if remark not in self._reported_remarks:
                self._reported_remarks.add(remark)
                self._ask(remark, line)

    def report_mistakes(self, line: SourceLine) -> None:
        """Tell the run of the test's lines that have not done what they seem to do.

        line: the current one, for problems that have none of their own.
        """
        self._report_drivers(line)
        for remark, its_line in dict.fromkeys(self.pending_remarks.copy().values()):
            self._ask(remark, its_line)
        self.pending_remarks.clear()
        for key, complain in self.missing_waits.copy().items():
            if complain is not None:
                self.missing_waits[key] = None
                complain()

    def close(self) -> None:
        """Hang up. A run that has not ended heals its faults and stops, as after Ctrl-C."""
        self.is_usable = False
        for end in self.on_close:
            end()
        SIMULATED_TIMES_S.pop(self._simulated_run or "", None)
        self._listener.close()
        if self._channel is not None:
            self._channel.hang_up()
            if self._reader is not None:
                self._reader.join()
            self._channel.close()

    def _ask(self, step: ScriptStep, line: SourceLine, unrepeatable: str | None = None) -> Answer:
        """Have the run take a step, and return its answer."""
        try:
            answer = self._await_answer(self._send(step, line, unrepeatable))
        except BaseException:
            # The run has ended, or Ctrl-C or a timeout has interrupted the wait. Then the test must
            # not go on, since it cannot know what the step has done.
            self.is_usable = False
            raise
        self.now_s = max(self.now_s, answer.now_s)
        if self._simulated_run is not None:
            SIMULATED_TIMES_S[self._simulated_run] = self.now_s
        self.last_step.text = answer.text
        defer_guards(text for text in answer.guards if text not in self._raised_guards)
        return answer

    def _send(self, step: ScriptStep, line: SourceLine, unrepeatable: str | None) -> Future[Answer]:
        with self._lock:
            self.require_usable()
            if isinstance(step, End) and not step.has_epilogue:
                self.is_usable = False

            self.call_count += 1
            call = Call(
                step,
                line,
                id=self.call_count,
                threads=self._threads.count(),
                unrepeatable=unrepeatable,
                handling=None if (error := sys.exception()) is None else brief_error_text(error),
            )
            answer = self._answers[call.id] = Future()
            assert self._channel is not None
            try:
                self._channel.send(call)
            except EOFError:
                raise RunEndedError(_ENDED_EARLY) from None
            return answer

    def _await_answer(self, answer: Future[Answer]) -> Answer:
        assert self._reader is not None
        while True:
            # Ask this first, since the last answer may come just before the end.
            can_come = self._reader.is_alive() and not self._has_run_ended()
            if wait([answer], POLL_S).done:
                return answer.result()
            if not can_come:
                raise RunEndedError(_ENDED_EARLY)

    def _read_answers(self) -> None:
        assert self._channel is not None
        with suppress(EOFError):
            while message := self._channel.receive(timeout_s=None):
                answer = msgspec.json.decode(message, type=Answer)
                self._answers.pop(answer.call).set_result(answer)

    def _require_run(self) -> None:
        if self._has_run_ended():
            raise RunEndedError(_ENDED_EARLY) from None


def _validate(step: ScriptStep) -> ScriptStep:
    """Return a step as the run will see it. Raises: UsageError for an invalid argument.

    A struct is validated only when it is decoded, so the step is converted to JSON and back.
    """
    try:
        return msgspec.json.decode(msgspec.json.encode(step), type=type(step))
    except (TypeError, ValueError, msgspec.MsgspecError) as error:
        # msgspec names a field as in " - at `$.count`". Reword that to " for `count`".
        problem = str(error).replace(" - at `$.", " for `")
        raise UsageError(f"an argument of this call is wrong: {problem}") from None


def find_calling_line() -> SourceLine:
    """Return the line of the test on whose behalf this thread is running now."""
    return find_line(walk_stack(inspect.currentframe()))


def describe_call(method: str) -> str:
    """Return the current call as in "test_it.py:7: kill()". One by a pool has no such line."""
    line = find_calling_line()
    return f"{method}()" if line == NO_LINE else f"{line}: {method}()"


def find_line(frames: Iterable[tuple[FrameType, int]]) -> SourceLine:
    """Return the first of some frames that belongs to the test, or to one of its helpers.

    A helper that sets `__tracebackhide__` is skipped, as it is in pytest's tracebacks.
    """
    for frame, number in frames:
        is_plumbing = f"{frame.f_globals.get('__name__')}.".startswith(_PLUMBING)
        if not is_plumbing and "__tracebackhide__" not in frame.f_code.co_varnames:
            file = frame.f_code.co_filename
            return SourceLine(Path(file).name, number, linecache.getline(file, number).strip())
    return CALLING_LINE.get()
