"""The scheduler with fake nemeses: every fault's life is in the journal, and all is healed."""

import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from splitbrain.core import fault_targets as targets
from splitbrain.core.errors import (
    HarnessError,
    NobodyToHitError,
    NotHealedYetError,
    NotInjectedYetError,
    NotReadyYetError,
    RemoteError,
    UsageError,
)
from splitbrain.core.facets import Daemons, Testbed
from splitbrain.core.fault import (
    After,
    At,
    ClusterView,
    Condition,
    DrawContext,
    Fault,
    Injection,
    ResolvedFault,
    Schedule,
    When,
    find_unproved_reason,
)
from splitbrain.core.journal import FaultEvent, Note, Record
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.engine.controller.faults import fault_scheduler
from splitbrain.engine.controller.faults.conditions import (
    BackgroundWatch,
    FileWatch,
    JournalWatch,
    Watch,
)
from splitbrain.engine.controller.faults.fault_scheduler import HEAL_ATTEMPTS, PATIENCE_S
from splitbrain.engine.controller.faults.scheduler import Scheduler
from splitbrain.engine.store.journal_file import JournalReader, JournalWriter, read_journal

DEADLINE_S = 20.0
NODES = ("n1", "n2", "n3", "n4", "n5")


class FakeNemesis(Nemesis):
    """Records active faults; fails for the configured ones."""

    def __init__(self, kind: str = "kill") -> None:
        self.kind = kind
        self.broken: dict[str, ResolvedFault] = {}
        self.calls: list[tuple[str, str]] = []
        self.inject_errors: list[Exception] = []
        self.heal_errors: list[Exception] = []

    def unavailable(self, testbed: Testbed) -> str | None:
        return "no disks" if self.kind == "disk" else None

    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        return ()

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        if fault.target == "primaries":
            if not view.primaries:
                raise NobodyToHitError("nobody leads")
            return ResolvedFault(fault=fault, nodes=view.primaries)
        if fault.target is not None:
            return ResolvedFault(fault=fault, nodes=targets.resolve(fault.target, view))
        return ResolvedFault(fault=fault, nodes=(view.rng.choice(view.nodes),), detail={"n": 1})

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        self.calls.append(("inject", resolved.fault.id))
        self.broken[resolved.fault.id] = resolved
        if self.inject_errors:
            raise self.inject_errors.pop(0)
        return Injection(resolved=resolved, proof={"dead": list(resolved.nodes)})

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        self.calls.append(("heal", injection.layer))
        if self.heal_errors:
            raise self.heal_errors.pop(0)
        self.broken.pop(injection.layer, None)


class Stage:
    """A scheduler with its journal."""

    def __init__(self, folder: Path) -> None:
        self.path = folder / "journal"
        self.journal = JournalWriter(self.path)
        self.nemesis = FakeNemesis()
        self.primaries: Callable[[], tuple[str, ...]] | None = None
        self.network: Any = None
        self.watches: list[Watch] = []
        self.watched: list[When] = []
        self.scheduler: Scheduler | None = None

    def start(self, *faults: Fault, **options: Any) -> Scheduler:
        testbed = Testbed(
            nodes=NODES,
            host=lambda node: cast("Any", None),
            daemons=cast("Daemons", None),
            network=self.network,
            primaries=self.primaries,
        )
        options = {"nemeses": {"kill": self.nemesis}, "seed": 1, **options}
        self.scheduler = Scheduler(
            testbed=testbed,
            schedule=Schedule(faults),
            journal=self.journal,
            make_watch=self.make_watch,
            **options,
        )
        self.scheduler.start()
        return self.scheduler

    def make_watch(self, start: When) -> Watch:
        self.watched.append(start)
        return self.watches.pop(0)

    def records(self) -> tuple[Record, ...]:
        with self.journal.lock:  # the scheduler may be writing
            return read_journal(self.path)

    def events(self) -> list[FaultEvent]:
        return [record for record in self.records() if isinstance(record, FaultEvent)]

    def states(self, fault: str) -> list[str]:
        return [event.state for event in self.events() if event.fault == fault]

    def error(self, fault: str) -> str:
        return str(next(e.error for e in self.events() if e.fault == fault and e.error))

    def wait_for(self, fault: str, state: str) -> None:
        wait_for(lambda: state in self.states(fault))


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[Stage]:
    made = Stage(tmp_path)
    yield made
    if made.scheduler is not None:
        made.scheduler.stop()
    made.journal.close()


def wait_for(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + DEADLINE_S
    while not condition():
        assert time.monotonic() < deadline, "it did not come to pass"
        time.sleep(0.002)


def kill(name: str, start: Any = None, **more: Any) -> Fault:
    return Fault(id=name, kind="kill", start=start or At(0.0), **more)


class Flag:
    """A watch that a test turns on."""

    def __init__(self) -> None:
        self.holds = threading.Event()
        self.looks = 0

    def poll(self) -> bool:
        self.looks += 1
        return self.holds.is_set()


WHEN = When(Condition("trace", {"event": "elected"}), within_s=DEADLINE_S)


def test_a_fault_lives_and_is_healed_after_its_duration(stage: Stage):
    stage.start(kill("a", duration_s=0.02))
    stage.wait_for("a", "healed")
    assert stage.states("a") == ["planned", "injecting", "active", "healing", "healed"]
    assert stage.nemesis.broken == {}


def test_what_it_resolved_to_is_in_the_journal_before_it_is_injected(stage: Stage):
    seen: list[list[str]] = []
    original = stage.nemesis.inject

    def inject(testbed: Testbed, resolved: ResolvedFault) -> Injection:
        seen.append(stage.states("a"))
        return original(testbed, resolved)

    stage.nemesis.inject = inject  # type: ignore[method-assign]
    stage.start(kill("a"))
    stage.wait_for("a", "active")
    assert seen == [["planned", "injecting"]]
    injecting = next(e for e in stage.events() if e.state == "injecting")
    resolved = ResolvedFault.from_value(injecting.resolved)
    assert resolved.fault == kill("a")
    active = next(e for e in stage.events() if e.state == "active")
    assert active.proof == {"dead": list(resolved.nodes)}


def test_a_leak_that_shows_when_a_fault_is_healed_is_recorded(stage: Stage):
    stage.network = SimpleNamespace(leak={"a": "packets got through"}.get)
    stage.start(kill("a", duration_s=0.01))
    stage.wait_for("a", "healed")
    healed = next(e for e in stage.events() if e.state == "healed")
    assert healed.proof == {"unproved": "packets got through", "bypassed": True}


def test_a_partition_that_was_not_watched_is_recorded(stage: Stage):
    stage.network = SimpleNamespace(unwatched={"a": "nft is old"}.get)
    stage.start(kill("a", duration_s=0.01))
    stage.wait_for("a", "healed")
    healed = next(e for e in stage.events() if e.state == "healed")
    assert healed.proof == {"unwatched": "nft is old"}


def test_an_injection_without_proof_is_recorded_as_unproved(stage: Stage):
    stage.nemesis.inject = lambda testbed, resolved: Injection(resolved=resolved)  # type: ignore[method-assign]
    stage.start(kill("a"))
    stage.wait_for("a", "active")
    active = next(e for e in stage.events() if e.state == "active")
    assert find_unproved_reason(active.proof) == "its inject gave no proof"


def test_a_fault_without_duration_lasts_until_all_is_healed_in_reverse_order(stage: Stage):
    scheduler = stage.start(kill("a"), kill("b", After("a")), kill("c", After("b")))
    stage.wait_for("c", "active")
    assert len(scheduler.describe_active_faults()) == 3
    scheduler.stop()
    assert set(stage.nemesis.broken) == {"a", "b", "c"}
    assert scheduler.heal_all() == []
    assert stage.nemesis.broken == {}
    assert scheduler.describe_active_faults() == ()
    assert [name for what, name in stage.nemesis.calls if what == "heal"] == ["c", "b", "a"]
    before = list(stage.nemesis.calls)
    assert scheduler.heal_all() == []
    assert stage.nemesis.calls == before


def test_faults_can_be_added_while_it_runs(stage: Stage):
    scheduler = stage.start(kill("a"))
    stage.wait_for("a", "active")
    scheduler.add(Schedule((kill("b", After("a")),)))
    stage.wait_for("b", "active")
    assert scheduler.heal_all() == []
    assert stage.states("b")[-1] == "healed"


def test_after_waits_until_the_other_took_hold_or_was_healed(stage: Stage):
    stage.start(
        kill("c", After("b", 0.01, healed=True)),
        kill("b", After("a", 0.01), duration_s=0.03),
        kill("a"),
    )
    stage.wait_for("c", "active")
    order = [(e.fault, e.state) for e in stage.events()]
    assert order.index(("a", "active")) < order.index(("b", "injecting"))
    assert order.index(("b", "healed")) < order.index(("c", "injecting"))
    times = {(e.fault, e.state): e.time_ns for e in stage.events()}
    assert times["b", "injecting"] - times["a", "active"] >= 9_000_000
    assert times["c", "injecting"] - times["b", "healed"] >= 9_000_000


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("healed", [False, True])
def test_what_waits_for_a_fault_that_is_not_there_or_was_missed_is_missed(
    stage: Stage, healed: bool
):
    stage.start(
        kill("a", After("gone", healed=healed)),
        kill("b", target="primaries"),
        kill("c", After("b", healed=healed)),
        kill("d", After("c", healed=healed)),
    )
    for name in "abcd":
        stage.wait_for(name, "missed")
        assert "injecting" not in stage.states(name)
    assert "not in the schedule" in stage.error("a")
    assert stage.error("b") == "nobody leads"
    assert "was missed" in stage.error("c")
    assert stage.nemesis.calls == []


def test_leaders_are_queried_when_the_fault_is_due(stage: Stage):
    leaders = [("n2",)]
    stage.primaries = lambda: leaders[-1]
    flag = Flag()
    stage.watches = [flag]
    stage.start(kill("a", WHEN, target="primaries"))
    wait_for(lambda: flag.looks > 0)
    leaders.append(("n4",))
    flag.holds.set()
    stage.wait_for("a", "active")
    assert stage.nemesis.broken["a"].nodes == ("n4",)


def test_a_fault_waits_for_a_node_that_matches_its_target(stage: Stage):
    leaders: list[tuple[str, ...]] = [()]
    requests: list[None] = []

    def primaries() -> tuple[str, ...]:
        requests.append(None)
        return leaders[-1]

    stage.primaries = primaries
    stage.start(kill("a", target="primaries"), kill("b"), kill("c", After("a")))
    wait_for(lambda: len(requests) > 2)
    stage.wait_for("b", "active")
    assert stage.states("a") == ["planned"]
    leaders.append(("n4",))
    stage.wait_for("c", "active")
    assert stage.nemesis.broken["a"].nodes == ("n4",)


def test_a_fault_with_the_target_of_another_waits_for_it(stage: Stage):
    flag = Flag()
    stage.watches = [flag]
    stage.start(
        kill("a", target={"same": "b"}),
        kill("b", WHEN),
        kill("c", After("b"), target={"others": "b"}),
        kill("d", target={"same": "gone"}),
        kill("e", target={"same": "d"}),
    )
    wait_for(lambda: flag.looks > 0)
    assert stage.states("a") == ["planned"]
    flag.holds.set()
    for name in "ac":
        stage.wait_for(name, "active")
    hit = {name: resolved.nodes for name, resolved in stage.nemesis.broken.items()}
    assert hit["a"] == hit["b"]
    assert sorted(hit["b"] + hit["c"]) == [*NODES]
    stage.wait_for("e", "missed")
    assert stage.error("d") == "its target depends on 'gone', which is not in the schedule"
    assert stage.error("e") == "its target depends on 'd', which was missed"


@pytest.mark.thorough
def test_a_fault_waits_for_somebody_to_hit_only_so_long(stage: Stage):
    now_s = [0.0]
    stage.primaries = tuple
    stage.start(kill("a", target="primaries"), now_ns=lambda: int(now_s[0] * 1e9))

    def is_missed_later() -> bool:
        now_s[0] += 0.5
        return "missed" in stage.states("a")

    wait_for(is_missed_later)
    assert now_s[0] >= PATIENCE_S
    assert stage.error("a") == f"nobody leads, for {PATIENCE_S:g} s now"
    assert stage.nemesis.calls == []


def test_a_fault_without_a_node_at_the_end_of_the_run_is_missed_with_its_reason(stage: Stage):
    requests: list[None] = []

    def primaries() -> tuple[str, ...]:
        requests.append(None)
        return ()

    stage.primaries = primaries
    scheduler = stage.start(kill("a", target="primaries"))
    wait_for(lambda: len(requests) > 1)
    scheduler.stop()
    assert stage.error("a") == "nobody leads, and the run ended meanwhile"


def test_when_waits_for_its_condition(stage: Stage):
    flag = Flag()
    stage.watches = [flag]
    stage.start(kill("a", WHEN))
    wait_for(lambda: flag.looks > 1)
    assert stage.states("a") == ["planned"]
    flag.holds.set()
    stage.wait_for("a", "active")


def test_when_is_neither_watched_nor_expires_before_its_time(stage: Stage):
    stage.watches = [Flag()]
    late = When(WHEN.condition, within_s=0.01, from_s=10 * DEADLINE_S)
    stage.start(kill("late", late), kill("other", duration_s=0.2))
    stage.wait_for("other", "healed")
    assert (stage.states("late"), stage.watched) == (["planned"], [])


def test_when_is_missed_if_its_condition_does_not_hold_in_time(stage: Stage):
    flag = Flag()
    stage.watches = [flag]
    stage.start(kill("a", When(WHEN.condition, within_s=0.05)), kill("b", After("a")))
    stage.wait_for("a", "missed")
    assert "did not hold within 0.05 s" in stage.error("a")
    assert flag.looks > 0
    stage.wait_for("b", "missed")


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("error", [HarnessError("it writes no traces"), KeyError("term")])
def test_a_condition_that_cannot_be_watched_misses_only_its_own_fault(
    stage: Stage, error: Exception
):
    class Blind:
        def poll(self) -> bool:
            raise error

    stage.watches = [Blind()]
    stage.start(kill("a", WHEN), kill("b", After("a")), kill("c", duration_s=0.02))
    stage.wait_for("c", "healed")
    stage.wait_for("b", "missed")
    assert stage.error("a").startswith("its condition cannot be watched: ")
    assert str(error) in stage.error("a")


def test_when_after_another_begins_to_look_once_that_took_hold(stage: Stage):
    first, second = Flag(), Flag()
    stage.watches = [first, second]
    late = When(WHEN.condition, within_s=DEADLINE_S, after="a")
    stage.start(kill("a", WHEN), kill("b", late))
    wait_for(lambda: first.looks > 2)
    assert stage.watched == [WHEN]
    first.holds.set()
    wait_for(lambda: second.looks > 0)
    assert stage.watched == [WHEN, late]
    second.holds.set()
    stage.wait_for("b", "active")


def test_pinned_targets_are_taken_as_they_are(stage: Stage):
    fault = kill("a", target="primaries")
    pinned = ResolvedFault(fault=fault, nodes=("n3", "n5"), detail={"ports": [1]})
    stage.start(fault, recorded_targets={"a": pinned})
    stage.wait_for("a", "active")
    assert stage.nemesis.broken["a"] == pinned
    injecting = next(e for e in stage.events() if e.state == "injecting")
    assert ResolvedFault.from_value(injecting.resolved) == pinned


@pytest.mark.parametrize("error", [RemoteError("n1", ["kill"]), ZeroDivisionError("a bug")])
def test_an_injection_that_fails_is_undone_and_missed(stage: Stage, error: Exception):
    stage.nemesis.inject_errors = [error]
    stage.start(kill("a"), kill("b", After("a")), kill("c"))
    stage.wait_for("a", "missed")
    stage.wait_for("b", "missed")
    stage.wait_for("c", "active")
    assert "a" not in stage.nemesis.broken
    assert stage.states("a") == ["planned", "injecting", "healing", "healed", "missed"]
    notes = [r for r in stage.records() if isinstance(r, Note)]
    assert bool(notes) == isinstance(error, ZeroDivisionError)
    if notes:
        assert "a bug" in str(notes[0].data)


def test_an_injection_that_others_are_in_the_way_of_lets_them_have_their_turn(stage: Stage):
    joins, cut = FakeNemesis("membership"), stage.nemesis

    def inject(testbed: Testbed, resolved: ResolvedFault) -> Injection:
        if cut.broken:
            raise NotInjectedYetError("nobody leads")
        return FakeNemesis.inject(joins, testbed, resolved)

    first = Fault(id="cut", kind="kill", start=At(0), duration_s=0.2)
    second = Fault(id="out", kind="membership", start=After("cut"))
    third = Fault(id="next", kind="kill", start=After("out"))
    joins.inject = inject  # type: ignore[method-assign]
    stage.start(first, second, third, nemeses={"membership": joins, "kill": cut})
    stage.wait_for("next", "active")
    assert stage.states("cut")[-1] == "healed"
    assert stage.states("out") == ["planned", "injecting", "active"]


@pytest.mark.thorough
def test_an_injection_that_never_gets_through_is_undone_and_missed(stage: Stage, monkeypatch):
    monkeypatch.setattr(fault_scheduler, "INJECT_PATIENCE_S", 0.3)
    stage.nemesis.inject_errors = [NotInjectedYetError("nobody leads")] * 1000
    stage.start(kill("a"), kill("b", After("a")))
    stage.wait_for("b", "missed")
    assert stage.states("a") == ["planned", "injecting", "healing", "healed", "missed"]
    assert stage.nemesis.calls.count(("inject", "a")) > 1
    assert stage.error("a") == "nobody leads, for 0.3 s now"
    assert stage.nemesis.broken == {}


def test_an_injection_that_is_not_through_when_the_run_ends_is_undone_and_missed(stage: Stage):
    stage.nemesis.inject_errors = [NotInjectedYetError("nobody leads")] * 1000
    scheduler = stage.start(kill("a"))
    wait_for(lambda: stage.nemesis.calls.count(("inject", "a")) > 1)
    scheduler.stop()
    assert stage.states("a") == ["planned", "injecting", "healing", "healed", "missed"]
    assert stage.error("a") == "nobody leads, and the run ended meanwhile"
    assert scheduler.heal_all() == []


def test_undoing_a_failed_injection_is_retried_at_the_end(stage: Stage):
    stage.nemesis.inject_errors = [HarnessError("half-way")]
    stage.nemesis.heal_errors = [HarnessError("unreachable")] * HEAL_ATTEMPTS
    scheduler = stage.start(kill("a"))
    stage.wait_for("a", "missed")
    assert "a" in stage.nemesis.broken
    scheduler.stop()
    assert scheduler.heal_all() == []
    assert stage.nemesis.broken == {}
    assert stage.states("a")[-1] == "healed"


def test_healing_is_retried(stage: Stage):
    stage.nemesis.heal_errors = [OSError("once")] * (HEAL_ATTEMPTS - 1)
    stage.start(kill("a", duration_s=0.01))
    stage.wait_for("a", "healed")
    assert stage.nemesis.calls.count(("heal", "a")) == HEAL_ATTEMPTS


@pytest.mark.thorough
@pytest.mark.parametrize("inject_errors", [[], [HarnessError("half-way")]])
def test_healing_that_failed_is_tried_again_during_the_run(stage, monkeypatch, inject_errors):
    monkeypatch.setattr("splitbrain.engine.controller.faults.fault_scheduler.HEAL_AGAIN_S", 0.01)
    stage.nemesis.inject_errors = [*inject_errors]
    stage.nemesis.heal_errors = [HarnessError("unreachable")] * (2 * HEAL_ATTEMPTS)
    stage.start(kill("a", duration_s=0.01))
    stage.wait_for("a", "healed")
    assert stage.nemesis.broken == {}


def test_an_unexpected_error_of_healing_is_recorded_with_its_type(stage: Stage):
    stage.nemesis.heal_errors = [ValueError("odd")] * (2 * HEAL_ATTEMPTS)
    scheduler = stage.start(kill("a"))
    stage.wait_for("a", "active")
    scheduler.stop()
    (line,) = scheduler.heal_all()
    assert line.startswith("kill a: the nemesis crashed: ValueError: odd (test_scheduler.py, line ")


def test_healing_that_other_faults_are_in_the_way_of_lets_them_have_their_turn(stage: Stage):
    joins, cut = FakeNemesis("membership"), stage.nemesis

    def heal(testbed: Testbed, injection: Injection) -> None:
        if cut.broken:
            raise NotHealedYetError("n1 does not answer")
        joins.broken.clear()

    joins.heal = heal  # type: ignore[method-assign]
    first = Fault(id="out", kind="membership", start=At(0), duration_s=0)
    second = Fault(id="cut", kind="kill", start=At(0), duration_s=0.2)
    third = Fault(id="next", kind="kill", start=After("out", healed=True))
    nemeses = {"membership": joins, "kill": cut}
    scheduler = stage.start(first, second, third, nemeses=nemeses)
    stage.wait_for("next", "active")
    scheduler.stop()
    assert stage.states("out") == ["planned", "injecting", "active", "healing", "healed"]
    assert scheduler.heal_all() == []


class Starts:
    """Has a nemesis wait, when it heals, until a test says that the daemons are ready."""

    def __init__(self, stage: Stage) -> None:
        self.ready = threading.Event()
        self.requests = threading.Event()
        heal = stage.nemesis.heal

        def heal_slowly(testbed: Testbed, injection: Injection) -> None:
            heal(testbed, injection)
            if injection.layer == "slow" and not self.ready.is_set():
                self.requests.set()
                raise NotReadyYetError("not ready yet: raft on n1")

        stage.nemesis.heal = heal_slowly  # type: ignore[method-assign]


@pytest.mark.thorough
def test_the_next_fault_waits_until_daemons_are_ready_and_others_are_healed_in_time(stage: Stage):
    starts = Starts(stage)
    stage.start(
        kill("slow", duration_s=0),
        kill("meanwhile", After("slow"), duration_s=0.1),
        kill("next", At(0.2)),
        kill("after", After("slow", healed=True)),
        kill("starting", After("slow", healed=True, ready=False)),
        kill("ready", After("slow", 0.05, healed=True, ready=True)),
    )
    stage.wait_for("starting", "active")
    stage.wait_for("meanwhile", "healed")
    stage.wait_for("after", "active")
    wait_for(lambda: stage.scheduler is not None and stage.scheduler.elapsed_s() > 0.3)
    assert stage.states("next") == ["planned"]
    assert stage.states("ready") == ["planned"]
    assert stage.states("slow")[-1] == "healing"
    starts.ready.set()
    stage.wait_for("next", "active")
    stage.wait_for("ready", "active")


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("healed", [False, True])
def test_a_missed_fault_stays_missed_while_its_daemons_restart(stage: Stage, healed: bool):
    starts = Starts(stage)
    stage.nemesis.inject_errors = [HarnessError("n2 does not answer")]
    stage.start(kill("slow"), kill("next", After("slow", healed=healed)))
    stage.wait_for("slow", "missed")
    stage.wait_for("next", "missed")
    assert "was missed" in stage.error("next")
    assert "injecting" not in stage.states("next")
    starts.ready.set()
    stage.wait_for("slow", "healed")


@pytest.mark.parametrize("hurried", [False, True])
def test_the_end_waits_for_daemons_unless_somebody_wants_the_run_to_stop(stage: Stage, hurried):
    starts = Starts(stage)
    scheduler = stage.start(kill("slow"), skips_readiness_wait=lambda: hurried)
    stage.wait_for("slow", "active")
    scheduler.stop()
    healing = threading.Thread(target=scheduler.heal_all)
    healing.start()
    assert starts.requests.wait(DEADLINE_S)
    if not hurried:
        assert stage.states("slow")[-1] == "healing"
        starts.ready.set()
    healing.join(DEADLINE_S)
    assert stage.states("slow")[-1] == "healed"


def test_healing_in_the_end_waits_for_what_is_in_its_way_wherever_it_stands(stage: Stage):
    stage.nemesis.heal_errors = [NotHealedYetError("not yet"), NotHealedYetError("nor now")]
    scheduler = stage.start(
        Fault(id="a", kind="kill", start=At(0)), Fault(id="b", kind="kill", start=At(0))
    )
    stage.wait_for("b", "active")
    scheduler.stop()
    assert scheduler.heal_all() == []
    assert not stage.nemesis.broken
    stage.nemesis.heal_errors = []


def test_what_cannot_be_healed_is_reported_and_hides_no_other(stage: Stage):
    scheduler = stage.start(kill("a"), kill("b", After("a")))
    stage.wait_for("b", "active")
    scheduler.stop()
    stage.nemesis.heal_errors = [HarnessError("gone")] * HEAL_ATTEMPTS
    assert scheduler.heal_all() == ["kill b: gone"]
    assert stage.states("a")[-1] == "healed"
    assert stage.states("b")[-1] == "healing"
    assert stage.error("b") == "gone"
    assert scheduler.heal_all() == []
    assert stage.states("b")[-1] == "healed"


def test_what_is_not_due_before_the_end_is_missed(stage: Stage):
    scheduler = stage.start(kill("a", At(3600.0)), kill("b", After("a")))
    scheduler.stop()
    for name in "ab":
        assert stage.states(name)[-1] == "missed"
        assert stage.nemesis.calls == []
    assert "before it was due" in stage.error("a")
    assert scheduler.heal_all() == []


@pytest.mark.thorough
def test_removing_a_fault_does_not_reshuffle_the_targets_of_the_rest(tmp_path: Path):
    faults = [kill(name) for name in "abcdef"]

    def targets(kept: Sequence[Fault], folder: str) -> Mapping[str, tuple[str, ...]]:
        (tmp_path / folder).mkdir()
        stage = Stage(tmp_path / folder)
        scheduler = stage.start(*kept, seed=9)
        for fault in kept:
            stage.wait_for(fault.id, "active")
        scheduler.stop()
        stage.journal.close()
        return {name: resolved.nodes for name, resolved in stage.nemesis.broken.items()}

    every = targets(faults, "every")
    assert len(set(every.values())) > 1
    for gone in range(len(faults)):
        kept = faults[:gone] + faults[gone + 1 :]
        assert targets(kept, f"without-{gone}") == {f.id: every[f.id] for f in kept}


def test_an_idle_task_runs_during_the_faults(stage: Stage):
    ran = threading.Event()
    stage.start(kill("a", At(3600.0)), periodic_work=ran.set)
    assert ran.wait(DEADLINE_S)


# Watches


def trace_source(traces: dict[str, bytes], chunk: int = 1 << 20) -> Callable[[str, int], bytes]:
    def source(node: str, offset: int) -> bytes:
        if node not in traces:
            raise RemoteError(node, ["cat"])
        return traces[node][offset : offset + chunk]

    return source


ELECTED = b'{"event":"elected","term":%d}\n'


def test_a_trace_watch_counts_what_matches_on_all_its_nodes():
    traces = {"n1": ELECTED % 1 + b"not json\n[1]\n", "n2": b""}
    condition = Condition("trace", {"event": "elected", "term": {"at_least": 2}}, count=2)
    watch = FileWatch(condition, ("n1", "n2", "n3"), trace_source(traces))
    assert not watch.poll()
    traces["n1"] += ELECTED % 2
    assert not watch.poll()
    assert not watch.poll()
    traces["n2"] += (ELECTED % 3)[:-5]
    assert not watch.poll(), "a line counts once it is whole"
    traces["n2"] += (ELECTED % 3)[-5:]
    assert watch.poll()
    assert watch.poll(), "it stays so"


def test_a_trace_watch_reads_lines_that_come_in_pieces():
    traces = {"n1": b"".join(ELECTED % term for term in range(30))}
    condition = Condition("trace", {"event": "elected"}, count=30)
    watch = FileWatch(condition, ("n1",), trace_source(traces, chunk=7))
    wait_for(watch.poll)
    assert watch.match_count == 30


def test_a_watch_that_skips_looks_only_at_what_is_new():
    traces = {"n1": ELECTED % 1}
    watch = FileWatch(Condition("trace", {"event": "elected"}), ("n1",), trace_source(traces))
    watch.skip_existing()
    assert not watch.poll()
    traces["n1"] += ELECTED % 1
    assert watch.poll()


def test_a_log_watch_finds_text_in_lines():
    logs = {"n1": b"", "n2": b"raft: n2 became follower at term 2\n"}
    watch = FileWatch(Condition("log", "became leader"), ("n1", "n2"), trace_source(logs))
    assert not watch.poll()
    logs["n1"] += b"\xff raft: n1 became leader at term 3"
    assert not watch.poll(), "a line counts once it is whole"
    logs["n1"] += b"\n"
    assert watch.poll()


@pytest.mark.parametrize(
    ("source", "match"), [("log", {"event": "lead"}), ("log", " "), ("trace", "lead")]
)
def test_a_condition_has_text_for_logs_and_fields_for_records(source: str, match: Value):
    start = {"when": {"source": source, "match": match}, "within_s": 1}
    faults: Value = [{"id": "a", "kind": "kill", "start": start}]
    with pytest.raises(UsageError, match=f"match: for the source {source}, give"):
        Schedule.from_value({"version": 1, "faults": faults})


def test_a_journal_watch_counts_records(stage: Stage):
    def fault(state: str) -> None:
        with stage.journal.lock:
            stage.journal.append(FaultEvent(fault="a", kind="kill", state=state, time_ns=1))

    fault("active")
    match: dict[str, Value] = {"type": "fault", "state": "active"}
    reader = JournalReader(stage.path)
    fresh = JournalWatch(Condition("journal", match, count=2), reader.read_from)
    skipped = JournalWatch(Condition("journal", match), reader.read_from)
    skipped.skip_existing()
    assert not fresh.poll()
    assert not skipped.poll()
    fault("healed")
    assert not skipped.poll()
    fault("active")
    assert fresh.poll()
    assert skipped.poll()


def test_a_condition_of_a_malformed_schedule_never_comes_this_far():
    with pytest.raises(UsageError):
        Schedule.from_value({"version": 1, "faults": [{"id": "a", "kind": "kill", "start": {}}]})


def test_what_is_done_by_the_way_keeps_no_fault_waiting(stage: Stage):
    slow, began = threading.Event(), threading.Event()

    def sample() -> None:
        began.set()
        slow.wait(DEADLINE_S)

    scheduler = stage.start(kill("a", At(0.1), duration_s=0.05), periodic_work=sample)
    assert began.wait(DEADLINE_S)
    stage.wait_for("a", "healed")
    assert not slow.is_set()
    slow.set()
    scheduler.stop()


@pytest.mark.thorough
def test_a_pending_query_for_the_leader_delays_nothing(stage: Stage):
    """One node is paused: who asks it waits long, and who asks later learns of the new leader."""
    silent, requests = threading.Event(), iter(range(1000))

    def primaries() -> tuple[str, ...]:
        if next(requests) == 0:
            silent.wait(DEADLINE_S)
            return ()
        return ("n2",)

    stage.primaries = primaries
    stage.start(kill("on-leader", target="leader"), kill("other", At(0.01), duration_s=0.01))
    stage.wait_for("on-leader", "active")
    stage.wait_for("other", "healed")
    assert not silent.is_set()
    silent.set()
    event = next(e for e in stage.events() if e.fault == "on-leader" and e.resolved)
    assert ResolvedFault.from_value(event.resolved).nodes == ("n2",)


def test_a_slow_query_for_the_leader_aims_the_fault(stage: Stage, monkeypatch):
    monkeypatch.setattr("splitbrain.engine.controller.faults.leader_queries.ANSWER_S", 0)
    stage.primaries = lambda: time.sleep(0.01) or ("n2",)
    stage.start(kill("on-leader", target="leader"))
    stage.wait_for("on-leader", "active")


def test_a_failed_query_for_the_leader_misses_the_fault(stage: Stage):
    def primaries() -> tuple[str, ...]:
        raise ValueError("no such port")

    stage.primaries = primaries
    stage.start(kill("on-leader", target="leader"))
    stage.wait_for("on-leader", "missed")
    assert "no such port" in stage.error("on-leader")


def test_effects_of_a_fault_before_its_proof_are_detected(stage: Stage):
    """A leader is elected while packets are still counted to prove the partition."""
    written: list[bytes] = [b'{"event": "lead"}\n']

    def source(node: str, offset: int) -> bytes:
        return b"".join(written)[offset:]

    condition = Condition("trace", {"event": "lead"})
    watch = FileWatch(condition, ("n1",), source)

    def make_watch(_start: When) -> Watch:
        watch.skip_existing()
        return watch

    stage.make_watch = make_watch  # type: ignore[method-assign]
    inject = stage.nemesis.inject

    def cause(testbed: Testbed, resolved: ResolvedFault) -> Injection:
        if resolved.fault.id == "cut":
            written.append(b'{"event": "lead"}\n')
        return inject(testbed, resolved)

    stage.nemesis.inject = cause  # type: ignore[method-assign]
    stage.start(kill("cut"), kill("next", When(condition, within_s=DEADLINE_S, after="cut")))
    stage.wait_for("next", "active")


def test_old_records_of_a_node_that_was_down_are_skipped():
    down = [True]

    def source(node: str, offset: int) -> bytes:
        if down[0]:
            raise RemoteError(node, ["get"], reason="the host is down")
        return (b'{"event": "lead"}\n' * len(down))[offset:]

    watch = FileWatch(Condition("trace", {"event": "lead"}), ("n1",), source)
    watch.skip_existing()
    assert not watch.poll()
    down[0] = False
    assert not watch.poll()
    down.append(False)
    assert watch.poll()


def test_a_slow_condition_delays_nothing():
    flag = Flag()
    flag.poll = lambda: flag.holds.wait(DEADLINE_S)  # type: ignore[method-assign]
    watch = BackgroundWatch(flag)
    assert not watch.poll()
    assert not watch.poll()
    flag.holds.set()
    wait_for(watch.poll)
