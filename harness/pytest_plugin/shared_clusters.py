"""Lets several tests use the cluster that a fixture of a class, module or session has started.

The problem: the block of such a fixture is left only after its last test. An anomaly would be an
error of that teardown, and one test that breaks the cluster would fail all later ones.

The method: each test ends with a checkpoint (`controller/script/checkpoints.py`). A test that
would be unknown on a cluster of its own fails. If the test has failed, or the checkpoint has a
suspicion, the block is left at once, as if it stood in that test. So the test gets the verdict and
the report. The fixture is then torn down early, and pytest sets it up anew for the next test.

But the other fixtures of a failed test may need the cluster for their teardown, as when they flush
a database. It is then healed and *ends late*, after them. The test has its failure by then, so the
run's report becomes a section of the teardown.

This happens in the hook that makes a test's report. Only there is it known how the test has ended,
since unittest and subtests raise nothing.
"""

import inspect
from collections.abc import Generator
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import pytest

from splitbrain.core.errors import GuardWarning
from splitbrain.pytest_plugin.guards import HOOKS, defer_guards
from splitbrain.pytest_plugin.outcome import ENDS_OF_SESSION, continue_phase, is_skip
from splitbrain.pytest_plugin.recording import RECORDING, Recording
from splitbrain.pytest_plugin.shared_block import SharedBlock, find_definition, list_fixtures
from splitbrain.pytest_plugin.steps.connection import CALLING_LINE, SharingEndedError
from splitbrain.util.interruptions import is_from_signal_handler

if TYPE_CHECKING:
    from splitbrain.pytest_plugin.runner import Runner
    from splitbrain.pytest_plugin.steps.block import Block

__tracebackhide__ = True

_NAME = "splitbrain-shared-clusters"


@dataclass(slots=True)
class _Test:
    """The test that pytest is busy with."""

    item: pytest.Item
    is_running: bool = False
    """Whether its function has been called and has not returned. A report is then a subtest's."""
    has_teardown: bool = False
    """Whether one of its own fixtures may do something afterwards."""
    error: BaseException | None = None
    """Why it has failed, or else the first of its subtests."""
    is_reported_as_failed: bool = False
    """Whether the report of its call says so, which `xfail` prevents."""
    shown_verdicts: list[BaseException | None] = field(default_factory=list)
    """Those of the clusters that have ended late, which must not fail the test once more."""


@dataclass(eq=False)
class SharedClusters:
    """The pytest plug-in that watches the runners of scopes wider than one test."""

    _test: _Test
    _runners: list[Runner] = field(default_factory=list)
    _shared: list[SharedBlock] = field(default_factory=list)
    _broken_by: dict[tuple[object, object], str] = field(default_factory=dict)
    """By a fixture and its class or module, the test that has ended its cluster, until another test
    has got a new one."""

    @classmethod
    def register(cls, item: pytest.Item) -> SharedClusters:
        """Return the session's plug-in, which is created for the first test that needs it."""
        plugin: SharedClusters | None = item.config.pluginmanager.get_plugin(_NAME)
        if plugin is None:
            plugin = cls(_Test(item))
            item.config.pluginmanager.register(plugin, _NAME)
        return plugin

    def watch(self, runner: Runner) -> None:
        """Share the clusters that fixtures start with this runner."""
        self._runners.append(runner)

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(
        self, fixturedef: pytest.FixtureDef[Any], request: pytest.FixtureRequest
    ) -> Generator[None, object, object]:
        """Note the blocks that a fixture leaves open, and the faults that it injects."""
        known = self._list_open_blocks()
        earlier_faults = {shared: {*shared.block.fault_ids} for shared in self._shared}
        can_tear_down = (
            inspect.isgeneratorfunction(fixturedef.func) or "request" in fixturedef.argnames
        )
        if can_tear_down and request.node is self._test.item:
            self._test.has_teardown = True
        elif can_tear_down:
            for shared in self._shared:
                shared.has_dependent_teardown |= shared.is_needed_by(fixturedef, self._test.item)
        value = yield

        known += [shared.block for shared in self._shared]  # of fixtures that it has asked for
        for block in self._list_open_blocks():
            if block not in known:
                shared = SharedBlock(block, fixturedef, request, self._test.item)
                shared.begin_sharing(self._before_teardown)
                self._shared.append(shared)

        for shared in self._shared:
            shared.lost_faults.pop(fixturedef.argname, None)
            for fault_id in {*shared.block.fault_ids} - earlier_faults.get(shared, set()):
                shared.fault_owners.setdefault(fault_id, fixturedef.argname)
        return value

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> Generator[None]:
        """Let the load go on before the test's own fixtures are set up."""
        self._test = _Test(item)
        for shared in self._shared:
            shared.begin_test(item)
        return (yield)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None]:
        """Tell a test what has become of its clusters, and stop them if it is interrupted."""
        for shared in self._list_used():
            if culprit := self._broken_by.pop((shared.fixture, shared.request.node), None):
                text = f"the cluster of `{shared.name}` is new: it ended with {culprit}"
                _get_recording(item).warnings.append(text)
            shared.require_faults(item)

        self._test.is_running = True
        try:
            yield
        except ENDS_OF_SESSION as error:  # no report follows
            self._end_all(error)
            self._hand_over_runs(item)
            raise
        finally:
            self._test.is_running = False

    # Like the hook of `outcome.py`, this runs after unittest has set the test's exception.
    @pytest.hookimpl(specname="pytest_runtest_makereport")
    def pytest_conclude_test(self, item: pytest.Item, call: pytest.CallInfo[None]) -> None:
        """End a test with a checkpoint of each of its clusters, or else with their ends."""
        test = self._test
        if call.when == "call" and call.excinfo is not None:
            error = call.excinfo.value
            if test.is_running and not _is_skip_or_xfail(error):
                test.error = test.error or error
            elif not (test.is_running or is_skip(error) or _is_unittest_xfail(item, error)):
                test.error = error

        if call.when == "call" and not test.is_running and self._list_used():
            own_excinfo = call.excinfo
            continue_phase(item, call, self._conclude)
            if own_excinfo is not None and _is_unittest_xfail(item, own_excinfo.value):
                call.excinfo = own_excinfo  # `expectedFailure` expects the verdict too
        self._hand_over_runs(item)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Keep the mark `xfail` of one test from excusing the harm that others may have done."""
        used = self._list_used()
        report = yield
        is_marked = hasattr(report, "wasxfail")
        self._test.is_reported_as_failed |= call.when == "call" and report.failed
        for shared in self._shared:
            if shared in used and call.when == "call" and not self._test.is_running:
                shared.has_served_plain_test |= not is_marked
            if is_marked and call.excinfo and _has_verdict(call.excinfo.value, shared.block):
                _limit_xfail(report, item, shared)
        self._shared = [shared for shared in self._shared if not shared.is_torn_down]
        return report

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_teardown(self, nextitem: pytest.Item | None) -> Generator[None]:
        """Check the steps of the test's own fixtures, and drop the clusters that have ended."""
        # The callbacks run last to first, and each does so whatever has failed before it.
        with ExitStack() as afterwards:
            if self._test.error is not None:
                afterwards.push(_is_about_ended_cluster)  # which then tells nothing new
            afterwards.callback(self._drop_ended, nextitem)
            for shared in self._list_used():
                afterwards.callback(self._check_after_teardown, shared)
            yield

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> Generator[None]:
        """End the clusters that an interrupted session has left, while reports can still be made.

        pytest would tear their fixtures down later, and let a verdict end the process.
        """
        while self._shared:
            shared = self._shared[-1]
            # A worker of pytest-xdist can only report on its current test.
            is_worker = hasattr(session.config, "workerinput")
            item = self._test.item if is_worker else shared.last_test
            call = pytest.CallInfo.from_call(shared.tear_down, "teardown")
            shared.is_torn_down = True
            report = item.ihook.pytest_runtest_makereport(item=item, call=call)
            item.ihook.pytest_runtest_logreport(report=report)
            if report.failed and session.exitstatus == pytest.ExitCode.OK:
                session.exitstatus = pytest.ExitCode.TESTS_FAILED
        return (yield)

    def _conclude(self) -> None:
        """Check the clusters of a test whose function is over, or end them if it has failed."""
        test = self._test
        with ExitStack() as steps:
            for shared in self._list_used():
                if test.error is None:
                    is_last = not self._may_change_later(shared)
                    steps.callback(self._check, shared, is_last=is_last, may_read=test.has_teardown)
                else:
                    steps.callback(self._end_after_failure, shared, test.error)

    def _end_after_failure(self, shared: SharedBlock, error: BaseException) -> None:
        """End a cluster of a failed test: now, or late if something may still need it."""
        test = self._test
        has_teardown = test.has_teardown or shared.has_dependent_teardown
        can_go_on = shared.block.takes_steps and not is_from_signal_handler(error)
        if test.item.get_closest_marker("xfail") is not None:  # which also covers the teardown
            if shared.has_served_plain_test:  # find out whether the harm is this test's
                shared.check(test.item, is_last=True)
            self._end(shared, error)
        elif test.item.config.getoption("usepdb", None):  # the debugger needs the faults too
            shared.failure = error
        elif has_teardown and can_go_on:
            shared.failure = error
            shared.block.heal_for_teardown(find_definition(test.item))
        else:
            self._end(shared, error)

    def _before_teardown(self, shared: SharedBlock) -> None:
        """Conclude the last test of a cluster, whose other fixtures have now ended."""
        try:
            if shared.is_in_doubt:
                self._check_after_teardown(shared)
        finally:
            if shared.failure is not None and shared.block.is_open:
                self._end_late(shared, shared.failure)

    def _end_late(self, shared: SharedBlock, error: BaseException) -> None:
        """End a cluster after the report of its test's failure, and add what the run has shown."""
        test = self._test
        note_count = len(getattr(error, "__notes__", ()))
        try:
            self._end(shared, error)
            lines = getattr(error, "__notes__", ())[note_count:]
        except AssertionError as verdict:
            if not test.is_reported_as_failed:
                raise
            lines = [str(verdict)]
        if test.is_reported_as_failed:
            test.shown_verdicts.append(shared.block.raised_verdict)
            test.item.add_report_section("teardown", "splitbrain", "\n".join(lines).strip("\n"))

    def _may_change_later(self, shared: SharedBlock) -> bool:
        """Return whether the teardown of the test's own fixtures may mend or harm a cluster."""
        # A fixture that has stopped a node may start it again in its teardown.
        owners = {*shared.fault_owners.values()}
        has_own_faults = not owners.isdisjoint(list_fixtures(self._test.item))
        # A teardown can do harm with a driver, and so without any step.
        return has_own_faults or (shared.block.has_drivers and self._test.has_teardown)

    def _check_after_teardown(self, shared: SharedBlock) -> None:
        if shared.has_unchecked_steps:
            self._check(shared, is_last=True)

    def _check(self, shared: SharedBlock, *, is_last: bool, may_read: bool = False) -> None:
        """Take a checkpoint. may_read: a teardown follows, which may still check something."""
        result = shared.check(self._test.item, is_last=is_last)
        if result.suspicion is not None:
            self._end(shared, None, f" ({result.suspicion})")
        elif not result.doubts:
            entry = shared.entries.summarize(result, shared.name, shared.block.run_path)
            _get_recording(self._test.item).add([entry])
        elif not may_read:
            reason = next(iter(result.doubts.values()))
            error = pytest.fail.Exception(f"unknown: {reason}", pytrace=False)
            self._test.error = error
            self._end_after_failure(shared, error)
            raise error

    def _end_all(self, error: BaseException) -> None:
        with ExitStack() as ends:
            for shared in self._list_used():
                ends.callback(self._end, shared, error)

    def _end(self, shared: SharedBlock, error: BaseException | None, why: str = "") -> None:
        shared.last_test = self._test.item
        culprit = f"{self._test.item.name}{why}"
        self._broken_by[shared.fixture, shared.request.node] = culprit
        with CALLING_LINE.set(find_definition(self._test.item)):  # for an error without a line
            shared.block.end_sharing(culprit, error)

    def _drop_ended(self, next_item: pytest.Item | None) -> None:
        with ExitStack() as teardowns:
            for shared in self._shared:
                # pytest would end a replaced cluster only within the next test, and fail that.
                is_replaced = next_item is not None and shared.is_replaced_for(next_item)
                if is_replaced or shared.failure is not None or not shared.block.is_open:
                    teardowns.callback(shared.tear_down)

    def _hand_over_runs(self, item: pytest.Item) -> None:
        """Attach to a test the runs that have just ended, with their verdicts."""
        by_path = {shared.block.run_path: shared for shared in self._shared}
        for runner in self._runners:
            for entry in runner.recording.entries:
                shared = by_path.get(entry.path or "")
                _get_recording(item).add([shared.drop_reported(entry) if shared else entry])
            runner.recording.entries.clear()
            for verdict in runner.recording.take_verdicts():
                if verdict.error not in self._test.shown_verdicts:
                    _get_recording(item).note_verdict(verdict)

    def _list_open_blocks(self) -> list[Block]:
        return [block for runner in self._runners for block in runner.unfinished.open_blocks]

    def _list_used(self) -> list[SharedBlock]:
        return [shared for shared in self._shared if shared.is_used_by(self._test.item)]


def _limit_xfail(report: pytest.TestReport, item: pytest.Item, shared: SharedBlock) -> None:
    """Fail a report whose mark `xfail` has excused the verdict of a cluster, unless it may."""
    if shared.is_verdict_of(item) or not hasattr(report, "wasxfail"):
        return
    doubt = f"other tests have used `{shared.name}` too, and may have done the harm"
    if item is shared.last_test and shared.has_new_faults:  # so the mark is probably meant for it
        try:
            with item.config.stash[HOOKS].ending_with_guards(item):
                defer_guards([f"xfail covers a verdict, but {doubt}; use a cluster of its own"])
        except GuardWarning:
            pass  # under strictness, the mark covers nothing
        else:
            return
    report.outcome = "failed"
    del report.wasxfail
    report.sections.append(("splitbrain", f"xfail does not cover this verdict: {doubt}"))


def _has_verdict(error: BaseException, block: Block) -> bool:
    """Return whether an exception is the verdict of a block, or a group that contains it."""
    if isinstance(error, BaseExceptionGroup):
        return any(_has_verdict(member, block) for member in error.exceptions)
    return error is block.raised_verdict


def _is_skip_or_xfail(error: BaseException) -> bool:
    return is_skip(error) or isinstance(error, pytest.xfail.Exception)


def _is_unittest_xfail(item: pytest.Item, error: BaseException) -> bool:
    """Return whether a test has failed as `unittest.expectedFailure` says."""
    owners = (getattr(item, "obj", None), getattr(item, "cls", None))
    is_decorated = any(getattr(it, "__unittest_expecting_failure__", False) for it in owners)
    return is_decorated and isinstance(error, pytest.xfail.Exception)


def _is_about_ended_cluster(_type: object, error: BaseException | None, _traceback: object) -> bool:
    """Return whether teardowns have failed only because their cluster is gone."""
    if isinstance(error, BaseExceptionGroup):
        return error.split(SharingEndedError)[1] is None
    return isinstance(error, SharingEndedError)


def _get_recording(item: pytest.Item) -> Recording:
    return item.stash.setdefault(RECORDING, Recording())
