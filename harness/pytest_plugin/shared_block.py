"""One cluster that tests share: what they have done with it, and who answers for its verdict."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import pytest
from msgspec import structs

from splitbrain.core.script import CheckpointResult, SourceLine
from splitbrain.pytest_plugin.part_entries import PartEntries

if TYPE_CHECKING:
    from splitbrain.engine.report.suite import SuiteEntry
    from splitbrain.pytest_plugin.steps.block import Block

__tracebackhide__ = True


@dataclass(slots=True, eq=False)
class SharedBlock:
    """A block that a fixture has entered, and in which it has yielded."""

    block: Block
    fixture: pytest.FixtureDef[Any]
    request: Any
    last_test: pytest.Item
    """The latest test that has used the cluster, or for which it was set up."""
    is_torn_down: bool = False
    """Whether this setup of the fixture is over. Its definition may already have another."""
    has_served_plain_test: bool = False
    """Whether a test that is not expected to fail has used the cluster."""
    is_suspected: bool = False
    """Whether a checkpoint has found harm, which `last_test` has therefore done."""
    has_dependent_teardown: bool = False
    """Whether another fixture of several tests depends on it, and may use it in its teardown."""
    failure: BaseException | None = None
    """That of the test with which the cluster is to end, once other fixtures are torn down."""
    is_in_doubt: bool = False
    """Whether the current test is unknown, unless the teardown of its fixtures checks more."""
    fault_owners: dict[str, str] = field(default_factory=dict)
    """By the id of a fault, the name of the fixture that has injected it."""
    lost_faults: dict[str, str] = field(default_factory=dict)
    """By the name of a fixture, a fault of its latest setup that a checkpoint has healed."""
    _checked_steps: int = 0
    """How many steps the block had taken after its last checkpoint."""
    _earlier_fault_count: int = 0
    """How many faults were injected before the current test."""
    entries: PartEntries = field(default_factory=PartEntries)
    _parameters: Mapping[str, object] = field(default_factory=dict)
    """Those of the first test on which this setup of the fixture depends, such as the seed."""

    @property
    def name(self) -> str:
        return self.fixture.argname

    @property
    def has_unchecked_steps(self) -> bool:
        has_new_steps = self.block.step_count > self._checked_steps
        return self.block.is_open and self.failure is None and (has_new_steps or self.is_in_doubt)

    @property
    def has_new_faults(self) -> bool:
        """Whether the current test has injected a fault."""
        return len(self.block.fault_ids) > self._earlier_fault_count

    def is_used_by(self, item: pytest.Item) -> bool:
        """Return whether a test depends on the open cluster, also through other fixtures."""
        # A fixture of another module or class may have the same name.
        is_visible = item.nodeid.startswith(self.fixture.baseid)
        return self.block.is_open and is_visible and self.name in list_fixtures(item)

    def is_needed_by(self, fixture: pytest.FixtureDef[Any], item: pytest.Item) -> bool:
        """Return whether a fixture of a test depends on the cluster, also through others."""
        return self.name in _list_dependencies(fixture, item)

    def begin_sharing(self, before_teardown: Callable[[SharedBlock], None]) -> None:
        """Note that the fixture has yielded, for `last_test`.

        before_teardown: is called after the fixtures that depend on this one have ended.
        """

        def note_teardown() -> None:
            self.is_torn_down = True
            before_teardown(self)

        self.request.addfinalizer(note_teardown)
        names = _list_dependencies(self.fixture, self.last_test)
        parameters = _get_parameters(self.last_test)
        self._parameters = {name: parameters[name] for name in names & parameters.keys()}
        self.block.begin_sharing(self.last_test.nodeid, find_definition(self.last_test))

    def is_replaced_for(self, item: pytest.Item) -> bool:
        """Return whether pytest will set the fixture up again for a test, with other parameters."""
        parameters = _get_parameters(item)
        return self.is_used_by(item) and any(
            _are_different(value, parameters.get(name, value))
            for name, value in self._parameters.items()
        )

    def begin_test(self, item: pytest.Item) -> None:
        """Note that a test begins, which may or may not use the cluster."""
        self._earlier_fault_count = len(self.block.fault_ids)
        self.block.begin_test(item.nodeid, find_definition(item), is_used=self.is_used_by(item))

    def require_faults(self, item: pytest.Item) -> None:
        """Fail a test that would run without a fault which one of its fixtures seems to hold."""
        for name in list_fixtures(item):
            if fault_id := self.lost_faults.get(name):
                advice = "inject it in a fixture of each test, or heal it before the yield"
                text = f"{fault_id} of `{name}` ended with an earlier test; {advice}"
                pytest.fail(text, pytrace=False)

    def check(self, item: pytest.Item, *, is_last: bool) -> CheckpointResult:
        """Take a checkpoint. is_last: no other follows in this test, unless it takes more steps."""
        self.last_test = item
        result = self.block.check_test(find_definition(item), allows_stopped=not is_last)
        if is_last:
            self._checked_steps = self.block.step_count
        for fault_id in self.fault_owners.keys() & result.healed:
            self.lost_faults[self.fault_owners[fault_id]] = fault_id
        self.is_suspected = result.suspicion is not None
        self.is_in_doubt = bool(result.doubts)
        return result

    def is_verdict_of(self, item: pytest.Item) -> bool:
        """Return whether no test but this one, or others that may fail, can have done the harm."""
        return item is self.last_test and (self.is_suspected or not self.has_served_plain_test)

    def drop_reported(self, entry: SuiteEntry) -> SuiteEntry:
        """Return the entry of the whole run without what the rows of its tests already have."""
        # A test within which the run has ended may have met the same rule as an earlier one.
        rules = () if self.block.was_ended_by_test else self.block.rules
        rest = self.entries.drop_reported(entry, rules)
        return structs.replace(rest, fixture=self._name_own_row(entry))

    def _name_own_row(self, entry: SuiteEntry) -> str | None:
        """Return the row for the whole run; None if it belongs to the test that it has failed."""
        if self.block.was_ended_by_test or not entry.is_as_expected:
            return None
        return f"{self.request.node.nodeid or 'session'}::{self.name} (shared)"

    def tear_down(self) -> None:
        """End the fixture before its scope does, so that pytest sets it up again when needed."""
        if not self.is_torn_down:
            self.fixture.finish(self.request)


def list_fixtures(item: pytest.Item) -> Sequence[str]:
    """Return the names of the fixtures on which a test depends."""
    # Only the request knows the fixtures that were asked for with `getfixturevalue`.
    return getattr(getattr(item, "_request", None) or item, "fixturenames", ())


def _list_dependencies(fixture: pytest.FixtureDef[Any], item: pytest.Item) -> set[str]:
    """Return the name of a test's fixture, and those of all that it depends on."""
    definitions = getattr(getattr(item, "_fixtureinfo", None), "name2fixturedefs", {})
    names = {fixture.argname}
    waiting = [*fixture.argnames]
    while waiting:
        if (name := waiting.pop()) not in names:
            names.add(name)
            waiting += [it for used in definitions.get(name, ())[-1:] for it in used.argnames]
    return names


def _get_parameters(item: pytest.Item) -> Mapping[str, object]:
    return getattr(getattr(item, "callspec", None), "params", {})


def _are_different(first: object, second: object) -> bool:
    """Compare two parameters as pytest does, for which arrays are equal only to themselves."""
    try:
        return first is not second and not bool(first == second)
    except ValueError, RuntimeError:
        return True


def find_definition(item: pytest.Item) -> SourceLine:
    """Return the line at which a test begins."""
    _, index, _ = item.location
    return SourceLine(item.path.name, (index or 0) + 1, item.name)
