"""Notices faults under which a test did nothing, so that its situation never happened.

A crash has tested something once it is injected. A partition has not: it acts only on what happens
while it lasts. Such a fault is *idle* until the test tries something, or lets time pass.

Operations of the load do not count by themselves. On real hosts, a few may fall between injecting
and healing by chance, and the verdict must not depend on that.

An idle fault meets a guard. If all faults of a test are idle, it has tested none, and is unknown.

The run does not see the calls of a test's own driver. So once there is one, no fault is idle.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from splitbrain.core.effects import Effect
from splitbrain.core.operating import AwaitCommand, RunCommand, StartNodes
from splitbrain.core.scenario import AwaitFault, AwaitQuorum, Heal, Sleep
from splitbrain.core.script import (
    AwaitLeader,
    AwaitLog,
    AwaitOperations,
    AwaitReply,
    AwaitSettled,
    BeginOperation,
    Call,
    Checkpoint,
    End,
    ScriptStep,
    Send,
    SourceLine,
    TryCondition,
    UseAddress,
)
from splitbrain.engine.controller.faults.pacer import Pacer

LEAST_S = 0.1
"""A fault that lasts this long is not idle, whatever the test did meanwhile."""

_NEED_TIME = frozenset(
    {
        *(Effect.CUTS_MESSAGES, Effect.DELAYS_MESSAGES, Effect.BREAKS_DNS, Effect.CHANGES_CLOCKS),
        *(Effect.PAUSES_PROCESS, Effect.HOLDS_DOWN, Effect.SLOWS_PROCESS),
        *(Effect.SLOWS_DISK, Effect.DENIES_WRITES),
    }
)
"""The effects that do nothing by being injected."""
_PROVED_BY_ACTING = frozenset({"failpoint", "fsync", "file-error"})
"""The faults with such effects whose proof shows that the system has met them."""
_ATTEMPTS = (
    *(Send, AwaitReply, BeginOperation, RunCommand, AwaitCommand, StartNodes, TryCondition),
    *(AwaitOperations, AwaitQuorum, AwaitLeader, AwaitSettled, AwaitLog),
)


@dataclass
class IdleFaults:
    """Follows the steps of a test."""

    pacer: Pacer
    _findings: list[str] = field(default_factory=list)
    """A sentence for each fault that was still idle at its end."""
    _idle: dict[str, tuple[SourceLine, float]] = field(default_factory=dict)
    """For each idle fault, its line and when it took hold."""
    _open_attempts: int = 0
    _faults: set[str] = field(default_factory=set)
    """All that have taken hold."""

    def take_findings(self) -> tuple[list[str], bool]:
        """End a test. Return its findings, and whether it had any fault that was not idle."""
        findings, self._findings = self._findings, []
        has_other_faults = len(self._faults) > len(findings)
        self._faults.clear()
        return findings, has_other_faults

    @contextmanager
    def following(self, call: Call) -> Iterator[None]:
        """Take note of a step that is taken within this context."""
        step = call.step
        if isinstance(step, Heal):
            self._end(step.fault)
        elif isinstance(step, End | Checkpoint):
            for fault in list(self._idle):
                self._end(fault)

        is_attempt = _is_attempt(step)
        if is_attempt:
            self._idle.clear()
        self._open_attempts += is_attempt
        try:
            yield
        finally:
            self._open_attempts -= is_attempt

        if isinstance(step, UseAddress):  # an attempt that never ends
            self._idle.clear()
            self._open_attempts += 1
        if isinstance(step, AwaitFault):
            if self.pacer.scheduler.get_entry(step.fault).took_hold_s is not None:
                self._faults.add(step.fault)
            if not self._open_attempts and self._needs_time(step):
                self._idle[step.fault] = (call.line, self.pacer.now_s())

    def _needs_time(self, step: AwaitFault) -> bool:
        entry = self.pacer.scheduler.get_entry(step.fault)
        if entry.took_hold_s is None or entry.recorder is None:
            return False
        effects = entry.recorder.effects()
        return bool(effects) and effects <= _NEED_TIME and entry.fault.kind not in _PROVED_BY_ACTING

    def _end(self, fault: str) -> None:
        if fault not in self._idle:
            return
        line, began_s = self._idle.pop(fault)
        if self.pacer.now_s() - began_s < LEAST_S:
            self._findings.append(
                f"nothing was tried and no time passed under {fault} ({line}): "
                "send an operation, wait, or call cluster.sleep() before it ends"
            )


def _is_attempt(step: ScriptStep) -> bool:
    return isinstance(step, _ATTEMPTS) or (isinstance(step, Sleep) and step.s > 0)
