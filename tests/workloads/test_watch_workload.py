"""What the watchers of the workload `watch` ask for."""

from itertools import pairwise
from types import SimpleNamespace
from typing import Any

from splitbrain.core.generator import Invocation
from splitbrain.core.randomness import Keyed
from splitbrain.workloads.watch import Watcher


def asked(*, may_compact: bool) -> list[Invocation]:
    watcher: Any = Watcher(Keyed.of(1), may_compact)
    found = []
    for _ in range(1000):
        invocation, watcher = watcher.step(SimpleNamespace(process=0))
        found.append(invocation)
    return found


def test_a_watcher_that_has_compacted_watches_from_the_oldest_revision() -> None:
    pairs = [*pairwise(asked(may_compact=True))]
    after = [(one.f, one.argument["start"]) for before, one in pairs if before.f == "compact"]
    assert len(after) >= 5
    assert set(after) == {("watch", None)}
    others = [one for before, one in pairs if before.f != "compact" and one.f == "watch"]
    assert all(isinstance(one.argument["start"], int) for one in others)


def test_no_watcher_compacts_if_writers_do_not() -> None:
    assert {one.f for one in asked(may_compact=False)} == {"watch", "receive"}
