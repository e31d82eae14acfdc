"""One simulated node: runs the system's core in virtual time as a real node does, until it crashes.

The core handles a batch of events; then its writes are synced, its traces written, and its messages
and replies sent. A crash can occur between any two of these steps. Events that arrive while the
node handles a batch, or waits for its disk, form the next batch.

The *core* is the system's logic, which does no I/O. `life` is its present incarnation, or None
while the node is down. For each batch it returns a `Step`: what to write, trace and send.

The usual path is `take` (into the inbox), `_drain` (to the core), `_perform` (start the write),
`_after_sync` and `_finish_step` (trace and send). Scheduled callbacks are never cancelled. They
carry the number of their boot instead, and do nothing if the node has restarted since.

The core has one *timer*, which it sets by the node's own drifting clock. A *wakeup* is the
callback in virtual time that checks whether the timer is due.
"""

import contextlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum

from splitbrain.cluster.sim.clocks import NodeClock
from splitbrain.cluster.sim.disk import SimDisk
from splitbrain.cluster.sim.virtual_time import VirtualTime
from splitbrain.core.randomness import Keyed
from splitbrain.core.simulated import Booted, ClockReading, Event, NodeDied, NodeInstance, Step
from splitbrain.core.value import Value

TRACE_LIMIT_BYTES = 256 * 1024 * 1024
MAX_WRITES_AT_STOP = 10
"""How many writes, each caused by the one before, a clean stop waits for."""

# How often a write that waits for a hanging disk checks whether the disk works again.
HANG_POLL_NS = 10_000_000

MAX_BOOTS = 1000
"""How often a node may boot in one run, so that one that dies at once is not restarted forever."""

Boot = Callable[[bytes, ClockReading, int], Booted]  # disk content, current time, boot number
Send = Callable[[str, str, bytes], None]  # sender, receiver, payload
Upcoming = Callable[[str], list[Event]]
Answer = Callable[[str, int, bytes], None]  # this node, the request's token, payload


class _CrashStage(Enum):
    """How far a step gets before a crash."""

    DURING_WRITE = 0
    DURING_TRACING = 1
    DURING_SENDING = 2
    AFTER_SENDING = 3


@dataclass(slots=True, kw_only=True)
class SimNode:
    """A node, with its present incarnation and all that outlasts a crash.

    send: sends a message to another node.
    push, answer: send a client an interim message, or the reply. A token identifies its request.
    """

    name: str
    time: VirtualTime
    clock: NodeClock
    disk: SimDisk
    rng: Keyed
    busy_ns: int
    """How long a batch takes."""
    boot_ns: tuple[int, int]
    """Minimum and maximum time until a started daemon runs."""
    boot: Boot
    """Starts an incarnation."""
    send: Send
    push: Answer
    answer: Answer
    upcoming: Upcoming
    """Returns what will reach the node next; a crash may occur while it handles that."""
    on_end: Callable[[str], None]
    life: NodeInstance | None = None
    boots: int = 0
    """Number of incarnations; callbacks scheduled for an earlier one are stale."""
    starting: int = 0
    """Number of pending starts."""
    crashes: int = 0
    paused: bool = False
    inbox: list[Event] = field(default_factory=list)
    trace: bytearray = field(default_factory=bytearray)
    # The lines of the node's text log. The core's durable log of data is on `disk`.
    log: list[str] = field(default_factory=list)
    step_awaiting_disk: Step | None = None
    """The step whose writes are being synced."""
    step_awaiting_resume: Step | None = None
    """The step whose sync ended while the node was paused."""
    busy_until_ns: int = 0
    """When the last batch is done."""
    # Whether a callback is scheduled that handles the inbox once the node is free.
    _is_drain_scheduled: bool = False
    # When the core wants to be woken, by the node's monotonic clock.
    _core_timer_ns: int | None = None
    # When the next wakeup is due, in virtual time. Wakeups for any other time are ignored.
    _wakeup_ns: int | None = None

    @property
    def runs(self) -> bool:
        return self.life is not None and not self.paused

    # -- start and end

    def start(self) -> None:
        if self.life is not None or self.boots >= MAX_BOOTS:
            return
        self.boots += 1
        self._clear_volatile_state()
        try:
            booted = self.boot(bytes(self.disk.data), self.clock.moment(), self.boots)
        except NodeDied as error:
            self._die(error)
            return
        self.disk.data[:] = booted.disk
        for note in booted.notes:
            self._note(note)
        # A crash may have left half a line.
        if self.trace and not self.trace.endswith(b"\n"):
            self.trace += b"\n"
        self.life = booted.life
        self._perform(self.life.start)

    def crash(self) -> None:
        """End at once, in the middle of any step; nothing else is sent or written."""
        if self.life is None:
            return
        self.crashes += 1
        if self.step_awaiting_disk is not None:
            # The crash interrupts a write, of which the disk keeps all, a part or nothing.
            self.disk.tear(self.step_awaiting_disk)
        elif self.step_awaiting_resume is None and not self.paused:
            self._interrupt_step()
        self._end()

    def stop(self) -> None:
        """End as after SIGTERM: answer waiting clients first."""
        if self.life is None:
            return
        self._await_disk()
        if not self.paused:
            self._drain()
            self._await_disk()
        if not self.paused and self.life is not None:
            self._perform(self.life.stop)
            self._await_disk()
        self._note("stopping")
        self._end()

    def _await_disk(self) -> None:
        """Complete pending disk writes, which a clean stop waits for."""
        for _ in range(MAX_WRITES_AT_STOP):
            if self.step_awaiting_disk is None:
                return
            self._after_sync(self.boots)

    def pause(self) -> None:
        self.paused = self.life is not None

    def resume(self) -> None:
        """Resume after a pause; events that arrived meanwhile are handled now."""
        if not self.paused:
            return
        self.paused = False
        step = self.step_awaiting_resume
        self.step_awaiting_resume = None
        if step is not None:
            self._finish_step(step)
        if self._wakeup_ns is None:
            self._ensure_wakeup()  # the timer may have fired during the pause, without effect
        self._drain_when_free()

    def _end(self) -> None:
        self.life = None
        self._clear_volatile_state()
        self.on_end(self.name)

    def _clear_volatile_state(self) -> None:
        self.paused = False
        self.inbox.clear()
        self.step_awaiting_disk = self.step_awaiting_resume = None
        self._is_drain_scheduled = False
        self._core_timer_ns = self._wakeup_ns = None

    def _note(self, text: str) -> None:
        self.log.append(f"{self.time.now_ns / 1e9:.6f} {text}")

    def _die(self, error: NodeDied) -> None:
        self._note("the node ends by itself:")
        # A traceback gets lines of its own, as on a host.
        self.log.append(str(error) or "no reason given")
        self._end()

    def query(self, question: str) -> Mapping[str, Value] | None:
        """Answer an operator's query; None when the node is not running, or has no answer."""
        if self.life is None or self.paused:
            return None
        try:
            return self.life.answer(question)
        except NodeDied as error:
            self._die(error)
            return None

    # -- incoming events

    def take(self, event: Event) -> bool:
        """Take an event; return whether the node was alive, since otherwise the event is lost."""
        if self.life is None:
            return False
        self.inbox.append(event)
        self._drain_when_free()
        return True

    def _drain_when_free(self) -> None:
        """Handle waiting events, or schedule that for when the node is free."""
        if not self.inbox or self._is_drain_scheduled:
            return
        if self.paused or self.step_awaiting_disk is not None:
            return  # `resume` or `_after_sync` calls this again

        busy_for_ns = self.busy_until_ns - self.time.now_ns
        if busy_for_ns <= 0:
            self._drain()
        else:
            self._is_drain_scheduled = True
            self.time.after(busy_for_ns, self._on_free, self.boots)

    def _on_free(self, boot_number: int) -> None:
        if boot_number == self.boots:
            self._is_drain_scheduled = False
            self._drain_when_free()

    def _drain(self) -> None:
        """Pass all waiting events to the core. An empty batch lets the core act on its timer."""
        if self.life is None:
            return
        self.busy_until_ns = self.time.now_ns + self.busy_ns
        events = self.inbox
        self.inbox = []
        self._perform(self.life.handle, events)

    def _on_wakeup(self, boot_number: int, at_ns: int) -> None:
        """Wake the core if its timer is due.

        If the core has postponed the timer, or the node is still busy, schedule another wakeup.
        """
        if boot_number != self.boots or self.life is None or self._wakeup_ns != at_ns:
            return
        self._wakeup_ns = None
        if self.paused or self.step_awaiting_disk is not None or self._core_timer_ns is None:
            return  # checked again once the node continues
        if self.clock.monotonic_ns() < self._core_timer_ns:
            self._ensure_wakeup()
        elif self.time.now_ns < self.busy_until_ns:
            self._schedule_wakeup(self.busy_until_ns)
        else:
            self._drain()

    def _ensure_wakeup(self) -> None:
        """Schedule a callback for the core's timer, unless one is due no later.

        Cores postpone their timers all the time. A callback that comes too early and then schedules
        the next is cheaper than a new callback for each change.
        """
        if self._core_timer_ns is None:
            return
        at_ns = self.time.now_ns + self.clock.delay_until(self._core_timer_ns)
        if self._wakeup_ns is None or self._wakeup_ns > at_ns:
            self._schedule_wakeup(at_ns)

    def _schedule_wakeup(self, at_ns: int) -> None:
        self._wakeup_ns = at_ns
        self.time.after(at_ns - self.time.now_ns, self._on_wakeup, self.boots, at_ns)

    # -- steps

    def _perform(self, act: Callable[..., Step], *arguments: object) -> None:
        """Make the core handle something now, and carry out the resulting step."""
        try:
            step = act(self.clock.moment(), *arguments)
        except NodeDied as error:
            self._die(error)
            return
        if not step.writes:
            self._finish_step(step)
            return
        taken_ns, failure = self.disk.begin()
        if failure is not None:
            self._die(NodeDied(f"the log cannot be written: {failure}"))
            return
        self.step_awaiting_disk = step
        self.time.after(taken_ns, self._on_sync_due, self.boots)

    def _on_sync_due(self, boot_number: int) -> None:
        if self.disk.faults and self.disk.hangs:
            self.time.after(HANG_POLL_NS, self._on_sync_due, boot_number)
        else:
            self._after_sync(boot_number)

    def _after_sync(self, boot_number: int) -> None:
        if boot_number != self.boots or self.life is None or self.step_awaiting_disk is None:
            return
        step = self.step_awaiting_disk
        self.step_awaiting_disk = None
        self.disk.keep(step)
        if self.paused:
            self.step_awaiting_resume = step
            return
        self._finish_step(step)
        self._drain_when_free()

    def _finish_step(self, step: Step) -> None:
        """Complete a step whose writes are durable: trace, send, and set the core's timer."""
        life = self.life
        assert life is not None
        try:
            if step.traces:
                self._trace(life.encode_traces(self.clock.moment(), step.traces))
            if step.sends or step.replies or step.pushes:
                self._send_all(step.sends, step.pushes, step.replies)
        except NodeDied as error:
            self._die(error)
            return

        timer_moved_earlier = False
        if step.sets_timer:
            old_timer_ns = self._core_timer_ns
            self._core_timer_ns = step.timer_ns
            timer_moved_earlier = old_timer_ns is None or (step.timer_ns or 0) < old_timer_ns
        if self._wakeup_ns is None or timer_moved_earlier:
            self._ensure_wakeup()
        # The core has asked to be told when these writes are durable.
        if step.marks:
            self._perform(life.persisted, step.marks)

    def _trace(self, lines: bytes) -> None:
        if len(self.trace) > TRACE_LIMIT_BYTES:
            raise NodeDied("the trace cannot be written: it is too long")
        self.trace += lines

    def _send_all(
        self,
        sends: Sequence[tuple[str, bytes]],
        pushes: Sequence[tuple[int, bytes]],
        replies: Sequence[tuple[int, bytes]],
    ) -> None:
        for receiver, payload in sends:
            self.send(self.name, receiver, payload)
        for token, payload in pushes:
            self.push(self.name, token, payload)
        for token, payload in replies:
            self.answer(self.name, token, payload)

    def _interrupt_step(self) -> None:
        """Crash within a step: carry out a part of what the node was about to do.

        Half of the crashes come between steps, and do nothing here. In the others, the core handles
        its next events, and the crash comes at a random stage of the resulting step.
        """
        draws = self.rng.child("crash", self.crashes)
        is_within_step = draws.integer(2)
        if not is_within_step:
            return
        life = self.life
        events = self.inbox or self.upcoming(self.name)
        assert life is not None
        moment = self.clock.moment()
        try:
            step = life.handle(moment, events)
            lines = life.encode_traces(moment, step.traces) if step.traces else b""
        except NodeDied:
            return

        self._perform_partly(step, lines, draws)

    def _perform_partly(self, step: Step, trace_lines: bytes, draws: Keyed) -> None:
        """Write, trace and send up to a random point. Each `number` gives an independent draw."""
        stage = _CrashStage(draws.integer(len(_CrashStage), number=1))
        if stage is _CrashStage.DURING_WRITE and not step.writes:
            stage = _CrashStage.DURING_TRACING

        if stage is _CrashStage.DURING_WRITE:
            self.disk.begin()
            self.disk.tear(step)
            return
        self.disk.keep(step)

        if stage is _CrashStage.DURING_TRACING:
            traced_bytes = draws.integer(len(trace_lines) + 1, number=2)
            self.trace += trace_lines[:traced_bytes]
            return
        self.trace += trace_lines

        message_count = len(step.sends) + len(step.pushes) + len(step.replies)
        if stage is _CrashStage.DURING_SENDING:
            message_count = draws.integer(message_count + 1, number=3)
        self._send_first(step, message_count)

    def _send_first(self, step: Step, message_count: int) -> None:
        """Send only the first messages of a step, in the order of `_send_all`."""
        sends = step.sends[:message_count]
        pushes = step.pushes[: message_count - len(sends)]
        replies = step.replies[: message_count - len(sends) - len(pushes)]
        with contextlib.suppress(NodeDied):
            self._send_all(sends, pushes, replies)
