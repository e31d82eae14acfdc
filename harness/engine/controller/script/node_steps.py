"""The steps that ask the nodes something: who leads, what they log, whether they have settled.

Methods that return `Waiting` yield whenever they have to wait, so that the scheduler can go on.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from functools import partial

from splitbrain.core.errors import PluginError, UsageError
from splitbrain.core.fault import Condition, When
from splitbrain.core.script import (
    Answer,
    AwaitLeader,
    AwaitLog,
    AwaitSettled,
    SourceLine,
    StepStatus,
    UseAddress,
    WatchLog,
)
from splitbrain.engine.controller.background import in_background
from splitbrain.engine.controller.clients.completion import one_line
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.controller.faults.conditions import Watch
from splitbrain.engine.controller.faults.pacer import Pacer, Waiting
from splitbrain.engine.controller.optional_probes import GaveUpError, OptionalProbes, Probe
from splitbrain.engine.controller.script.leaders import Leaders
from splitbrain.user_code.role_systems import reports_settling
from splitbrain.user_code.tracebacks import error_text
from splitbrain.util.own_polls import call_as_own_poll

POLL_S = 0.05
"""The pause between two questions to the nodes."""


@dataclass(kw_only=True)
class NodeSteps:
    """Takes a test's steps for nodes. Each method raises UsageError for an invalid step."""

    pacer: Pacer
    experiment: Experiment
    leaders: Leaders
    probes: OptionalProbes
    stopped: Collection[str] = ()
    """The nodes that the test keeps stopped, for which nothing waits."""
    _watches: dict[int, tuple[WatchLog, Watch]] = field(default_factory=dict)
    _unawaited_watches: dict[int, SourceLine] = field(default_factory=dict)

    def await_leader(self, step: AwaitLeader) -> Waiting[Answer]:
        ask_leaders = self.leaders.choose_query(step)
        limit_s = step.timeout_s * self.pacer.pace
        deadline_s = self.pacer.now_s() + limit_s
        while True:
            try:
                leaders = ask_leaders()
                last_seen = f"{' and '.join(leaders) or 'no node'} claimed to lead"
            except PluginError:
                raise
            except Exception as error:  # noqa: BLE001 - the system's own code, during a fault
                leaders = ()
                last_seen = f"`primaries` raised {error_text(error)}"

            for node in leaders:
                if node not in step.other_than:
                    return Answer(f"{node} was leader", nodes=(node,))
            if self.pacer.now_s() >= deadline_s:
                break
            yield from self.pacer.sleep(POLL_S)

        which = f" of {step.role}" if step.role else ""
        which += f" other than {' or '.join(step.other_than)}" if step.other_than else ""
        text = f"there was no leader{which} within {limit_s:g} s; at the end, {last_seen}"
        return Answer(text, StepStatus.TIMED_OUT)

    def await_settled(self, step: AwaitSettled) -> Waiting[Answer]:
        system = self.experiment.system
        if not reports_settling(system):
            message = f"the system {system.name} cannot tell whether it has settled"
            raise UsageError(message, advice="give it a method `unsettled`")
        return (yield from self._await_settled(system.unsettled, step.timeout_s))

    def examine_fixture(self) -> Waiting[None]:
        """Check whether the probes still work, so that no test is blamed for its fixture."""
        system = self.experiment.system
        if (
            self.probes.is_optional(system, "unsettled")
            and not self.pacer.scheduler.describe_active_faults()
        ):
            yield from self.await_settled_between_tests(
                self.pacer.recovery_bound_s / self.pacer.pace
            )

    def await_settled_between_tests(self, timeout_s: float) -> Waiting[Answer]:
        """Wait until the system has settled, unless its probes failed before this test too."""
        had_given_up = self.probes.has_given_up
        probe = self.probes.watch(self.experiment.system, "unsettled")
        try:
            return (yield from self._await_settled(probe, timeout_s))
        except GaveUpError as error:
            return Answer() if had_given_up else Answer(str(error), StepStatus.TIMED_OUT)

    def _await_settled(self, probe: Probe, timeout_s: float) -> Waiting[Answer]:
        limit_s = timeout_s * self.pacer.pace
        deadline_s = self.pacer.now_s() + limit_s
        while True:
            pending_work = yield from self._call(partial(self._ask_unsettled, probe))
            if not pending_work:
                return Answer("the system had settled")
            if self.pacer.now_s() >= deadline_s:
                text = f"the system did not settle within {limit_s:g} s: {pending_work}"
                return Answer(text, StepStatus.TIMED_OUT)
            yield from self.pacer.sleep(POLL_S)

    def watch_log(self, step: WatchLog, line: SourceLine) -> Waiting[Answer]:
        if not step.text.strip():
            raise UsageError("the text to look for is empty", advice="give a part of a log line")
        condition = Condition("log", step.text, step.node, step.count)
        # `make_watch` skips the lines that are already in the log if `after` is set. That field
        # usually names a fault; "now" is only a placeholder. The timeout comes from the later
        # `AwaitLog` step, not from `within_s`.
        start = When(condition, within_s=0, after="now" if step.skips_old_lines else None)
        watch = yield from self._call(partial(self.pacer.scheduler.make_watch, start))
        self._watches[step.id] = (step, watch)
        self._unawaited_watches[step.id] = line
        return Answer()

    def take_unawaited_watches(self) -> list[str]:
        """Return a warning for each watch that nobody has waited for, once."""
        lines = dict.fromkeys(self._unawaited_watches.values())
        self._unawaited_watches.clear()
        return [
            f"{line}: nobody waited for this watch, so it checked nothing; call its wait()"
            for line in lines
        ]

    def await_log(self, step: AwaitLog) -> Waiting[Answer]:
        if step.watch not in self._watches:
            raise UsageError(f"the log watch {step.watch} was never begun")
        watch_step, watch = self._watches[step.watch]
        self._unawaited_watches.pop(step.watch, None)

        limit_s = step.timeout_s * self.pacer.pace
        deadline_s = self.pacer.now_s() + limit_s
        while not watch.poll():
            if self.pacer.now_s() >= deadline_s:
                who = watch_step.node or "the nodes"
                text = f"{who} did not log {watch_step.text!r} within {limit_s:g} s"
                return Answer(f"{text}; {watch.describe()}", StepStatus.TIMED_OUT)
            yield from self.pacer.sleep(POLL_S)

        node = str(watch.get_matched_node())
        return Answer(f"{node} logged it", nodes=(node,))

    def use_address(self, step: UseAddress) -> Waiting[Answer]:
        cluster = self.experiment.cluster
        if cluster.cluster_kind.is_simulated:
            raise UsageError("no driver can reach simulated nodes", advice="use --cluster embedded")
        if step.aliases:
            yield from self._call(lambda: cluster.add_aliases(step.aliases))
        return Answer()

    def _ask_unsettled(self, probe: Probe) -> str | None:
        try:
            return call_as_own_poll(probe, self.experiment.cluster.topology.without(self.stopped))
        except PluginError, GaveUpError:
            raise
        except Exception as error:  # noqa: BLE001 - the system's own code, during a fault
            return one_line(error_text(error))

    def _call[T](self, ask: Callable[[], T]) -> Waiting[T]:
        """Call something slow without blocking the scheduler, which must go on healing."""
        if self.experiment.cluster.cluster_kind.is_simulated:
            return ask()
        return (yield from await_thread(ask))


def await_thread[T](act: Callable[[], T]) -> Waiting[T]:
    """Call a function in a thread, and let the scheduler go on until it has returned."""
    future = in_background(act, "step of a test")
    while not future.done():
        yield
    return future.result()
