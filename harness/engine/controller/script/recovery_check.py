"""Starts the daemons after a crash, and waits until the system serves.

Each wait ends as soon as a daemon exits. That daemon gets one more start, and the check begins
again. If it then starts, that is still an outage, unless it has `restarts=True`: nobody else would
have started it again. A screening has one short deadline for all waits. Otherwise the daemons get
their `ready_timeout_s`, and then the system gets its recovery bound.
"""

import math
import time
from collections.abc import Callable
from concurrent.futures import wait
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from msgspec import structs

from splitbrain.core.crash_states import RestoreImage, Trouble
from splitbrain.core.facets import KEPT_DOWN
from splitbrain.core.log_marks import ACTION_MARK, EXPECTED_EXIT_MARK
from splitbrain.core.plugin import implemented
from splitbrain.core.system import compares_replicas
from splitbrain.engine.controller.background import in_background
from splitbrain.engine.controller.clients.completion import one_line
from splitbrain.engine.controller.optional_probes import GaveUpError
from splitbrain.engine.controller.phases.replicas import ReplicaEvidence
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.engine.controller.script.recovery_operations import RecoveryOperations
from splitbrain.user_code.calls import allowing
from splitbrain.user_code.role_systems import parts_of
from splitbrain.user_code.tracebacks import step_error_text

NO_RECOVERY = "no-recovery"
_ONLY_SECOND = "it starts only at the second attempt (set restarts=True if it has a supervisor)"
_POLL_S = 0.01
_RETRY_S = 0.05
_PEERS_S = 3.0
"""How long the other nodes run before a daemon is started for the second time."""


class TroubleError(Exception):
    """Ends a check."""

    def __init__(self, trouble: Trouble) -> None:
        self.trouble = trouble


class _ExitError(Exception):
    """Its arguments are a node, and those of its daemons that have exited."""


@dataclass(kw_only=True)
class RecoveryCheck:
    """One start on an image. Its methods block, and raise TroubleError."""

    run: RunState
    image: RestoreImage
    operations: RecoveryOperations
    replicas: ReplicaEvidence
    needs_set_up: bool
    patience_s: float | None
    """None unless the run screens."""
    judge_reads: Callable[[], None]
    begin_reads: Callable[[], None]
    first_exit: str | None = None
    _deadline_s: float = math.inf

    def __post_init__(self) -> None:
        self._daemons: Any = self.run.cluster.daemons
        self._topology = self.run.cluster.topology.without(self.image.layout.stopped)

    def perform(self) -> None:
        """Start the daemons, and check that the system serves and has its data."""
        nodes = self._topology.nodes
        if self.patience_s is None:
            for node in nodes:
                self._mark(node, [spec.name for spec in self._daemons.get_specs(node)], ACTION_MARK)
        starting, retried = nodes, set()
        unsupervised: Trouble | None = None
        while True:
            try:
                self._start(starting)
                self._check()
                break
            except _ExitError as error:
                node, names = error.args
                lasting = {it.name for it in self._daemons.get_specs(node) if it.restarts}
                name = min(names, key=lasting.__contains__)
                words = self._daemons.last_lines(node, name)
                text = f"{name} on {node} exits: {words}"
                trouble = Trouble(symptom=NO_RECOVERY, text=text, signature=words, is_outage=True)
                if node in retried:
                    raise TroubleError(trouble) from None
                if name not in lasting:
                    text_of_both = f"{text}; {_ONLY_SECOND}"
                    unsupervised = unsupervised or structs.replace(trouble, text=text_of_both)
                self.first_exit = self.first_exit or text
                retried.add(node)
                starting = (node,)
                self._prepare_second_start(node, names)
        if unsupervised is not None:
            raise TroubleError(unsupervised)

    def _prepare_second_start(self, node: str, names: list[str]) -> None:
        if self.patience_s is None:
            self._mark(node, names, EXPECTED_EXIT_MARK)
        if len(self._topology.nodes) > 1:
            self.run.wait(_PEERS_S * self._topology.pace)
        for name in names:
            self._daemons.kill(KEPT_DOWN, [node], name)

    def _mark(self, node: str, names: list[str], mark: str) -> None:
        for name in names:
            self._daemons.mark_log(node, name, mark)

    def _start(self, nodes: tuple[str, ...]) -> None:
        self._deadline_s = time.monotonic() + (self.patience_s or math.inf)
        refusals = self._daemons.start_held(nodes)

        def find_failure() -> str | None:
            failures = map(self._daemons.why_not_started, self._topology.nodes)
            return next(filter(None, [*refusals.values(), *failures]), None)

        while (reason := self._daemons.starting(self._topology.nodes)) and not find_failure():
            self.run.control.raise_if_stopped()
            if self._is_late():
                break
            time.sleep(_POLL_S)
        if reason := find_failure() or reason:
            self._require_daemons()
            raise self._make_hang("does not get ready", reason)
        if self.patience_s is None:
            self._deadline_s = time.monotonic() + self.run.recovery_bound_s()

    def _check(self) -> None:
        self.operations.connect(self._topology.nodes)
        if self.needs_set_up:
            self._repeat("cannot be set up", partial(self._call_in_thread, self._set_up))
        unsettled = self._settle()

        if self.image.checks_data:
            self._repeat("does not serve reads", self._read)
            self.judge_reads()
        self._compare_replicas()
        if self.image.checks_data and (example := self.image.write) is not None:
            self._repeat("does not serve writes", partial(self.operations.write, example))
        self._require_daemons()
        if unsettled is not None:
            raise unsettled

    def _read(self) -> str | None:
        self.begin_reads()
        return self.operations.read(self._is_late)

    def _set_up(self) -> None:
        system = self.run.system
        parts = [(part, self._topology.of(role)) for role, part in parts_of(system).items()]
        for part, topology in (*parts, (system, self._topology)):
            if implemented(part.after_start) is not None:
                self.run.probes.watch(part, "after_start")(topology)

    def _settle(self) -> TroubleError | None:
        """Wait for the system to settle. If it does not, it may still prove that it serves."""
        if implemented(self.run.system.unsettled) is None:
            return None
        ask = partial(self.run.probes.watch(self.run.system, "unsettled"), self._topology)
        try:
            self._repeat("does not settle", partial(self._call_in_thread, ask), is_outage=False)
        except TroubleError as error:
            if self.patience_s is not None:
                raise
            return error
        return None

    def _compare_replicas(self) -> None:
        if not compares_replicas(self.run.system, self._topology):
            return
        self.run.healed_s = self.run.now_s()
        reader = self.replicas.make_reader()
        for pause_s in reader.read_in_rounds():
            if self.patience_s is not None and self._is_late():
                break
            self.run.wait(pause_s)
        if self.patience_s is None and (reader.has_diverged or reader.has_stuck_replica):
            self.replicas.keep_failed_check(reader.get_last_dumps())
        elif self.patience_s is None or reader.are_equal:
            return
        text = "the replicas do not agree"
        is_hang = not reader.has_diverged
        raise TroubleError(
            Trouble(symptom="divergence", text=text, signature=text, is_hang=is_hang)
        )

    def _repeat(
        self, what: str, attempt: Callable[[], str | None], *, is_outage: bool = True
    ) -> None:
        """Call a function until it gives no reason to go on, or has failed after the deadline."""
        reason = None
        while True:
            was_late = self._is_late()
            earlier_reason, reason = reason, attempt()
            if reason is None:
                return
            self._require_daemons()
            if was_late or (self.patience_s is not None and self._is_late()):
                raise self._make_hang(what, reason or earlier_reason, is_outage=is_outage)
            self.run.wait(_RETRY_S)

    def _call_in_thread(self, function: Callable[[], str | None]) -> str | None:
        """Return a reason or an error of the system's code; "" if that has not returned in time."""

        def call() -> str | None:
            with suppress(GaveUpError), allowing(self.run.recovery_bound_s()):
                return function()
            return None

        future = in_background(call, "check of a recovery")
        while not wait([future], _RETRY_S).done:
            self._require_daemons()
            if self._is_late():
                return ""
        error = future.exception()
        return future.result() if error is None else one_line(step_error_text(error))

    def _is_late(self) -> bool:
        return time.monotonic() > self._deadline_s

    def _require_daemons(self) -> None:
        self.run.control.raise_if_stopped()
        for node in self._topology.nodes:
            exited = self._daemons.list_start_exits(node)
            running = self._daemons.running(node)
            # A supervisor may have started the daemon again.
            names = [it for it in running if it in exited]
            if not self._daemons.starting([node]):  # then one may be waiting for its turn
                names = [it for it in running if it in names or not running[it]]
            if names:
                raise _ExitError(node, names)

    def _make_hang(self, what: str, reason: str | None, *, is_outage: bool = True) -> TroubleError:
        text = f"the system {what}: {reason or 'it does not answer'}"
        trouble = Trouble(
            symptom=NO_RECOVERY, text=text, signature=what, is_hang=True, is_outage=is_outage
        )
        return TroubleError(trouble)
