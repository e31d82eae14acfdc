"""Finds the results of `run`, `hunt` and `recheck` that are not valid, and that nobody has read.

The problem: these methods return their verdict, so that a test can expect an anomaly. A test that
forgets its assertion would pass with any verdict.

The method: such a result is listed until one of its attributes is read. What is still listed when
the test is over fails it. A result that a fixture has made for several tests is due only after the
last of them, or else when that fixture ends.
"""

from collections.abc import Generator
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, NoReturn

import pytest

from splitbrain.util.watched import call_on_first_look

if TYPE_CHECKING:
    from splitbrain.pytest_plugin.results import Checked, Hunted
    from splitbrain.shrinking.recheck import Recheck


@dataclass(slots=True)
class _Unseen:
    result: Checked | Hunted | Recheck
    call: str
    """The line and the method, as in "test_it.py:7: run()"."""
    fixture: pytest.FixtureRequest | None = None
    """The request of the fixture that shares it between tests, until that is torn down."""


class UnseenResults:
    """The pytest plug-in that lists these results."""

    def __init__(self) -> None:
        self._unseen: dict[int, _Unseen] = {}

    def watch(self, result: Checked | Hunted | Recheck, call: str) -> None:
        """List a result that is about to be returned to the test, unless it is valid."""
        if not result:
            self._unseen[id(result)] = _Unseen(result, call)
            call_on_first_look(result, partial(self._unseen.pop, id(result), None))

    def take_due(self, item: pytest.Item, *, is_call: bool) -> list[str]:
        """Return a complaint for each result that nobody can read after a call or a teardown."""
        due = [
            unseen
            for unseen in self._unseen.copy().values()
            if unseen.fixture is None or (is_call and _is_last_user(item, unseen.fixture))
        ]
        # Reading the explanation takes a result off the list.
        return [
            f"{unseen.call} was not valid, and the test never looked at the result; "
            f"assert on it\n{unseen.result.explanation}"
            for unseen in due
        ]

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(
        self, request: pytest.FixtureRequest
    ) -> Generator[None, object, object]:
        """Leave the results of a class's, module's or session's fixture to all of its tests."""
        earlier = self._unseen.copy()
        value = yield
        if request.scope != "function":
            for key, unseen in self._unseen.copy().items():
                if key not in earlier and unseen.fixture is None:
                    unseen.fixture = request
        return value

    def pytest_fixture_post_finalizer(self, request: pytest.FixtureRequest) -> None:
        """Make a fixture's results due, unless the session stops before their readers."""
        if not (request.session.shouldfail or request.session.shouldstop):
            for unseen in self._unseen.copy().values():
                if unseen.fixture is request:
                    unseen.fixture = None


UNSEEN = pytest.StashKey[UnseenResults]()


def fail_for(complaints: list[str]) -> NoReturn:
    """Raise pytest's failure with what `take_due` has returned."""
    pytest.fail("\n\n".join(complaints), pytrace=False)


def _is_last_user(item: pytest.Item, fixture: pytest.FixtureRequest) -> bool:
    users = (
        test
        for test in reversed(item.session.items)
        if fixture.fixturename in getattr(test, "fixturenames", ())
        and fixture.node in test.listchain()
    )
    return next(users, None) is item
