"""A schedule without some kinds: what depended on one of their faults comes all the same."""

from splitbrain.core.fault import After, At, Condition, Fault, Schedule, When
from splitbrain.core.schedule_validation import without_kinds

CUT = Fault(id="cut", kind="partition", start=At(1.0), duration_s=2.0, target="leader")


def kill(name: str, start: After | At, target: object = "one") -> Fault:
    """Give a fault of a kind that stays."""
    return Fault(id=name, kind="kill", start=start, duration_s=1.0, target=target)


def test_it_comes_when_and_where_it_would_have() -> None:
    schedule = Schedule(
        (
            CUT,
            kill("into", After("cut", 0.5), {"same": "cut"}),
            kill("behind", After("cut", 0.25, healed=True), {"others": "cut", "size": 1}),
            kill("later", After("into", 0.1), {"same": "into"}),
        )
    )
    assert without_kinds(schedule, {"clock"}) == schedule
    assert without_kinds(schedule, {"partition"}) == Schedule(
        (
            kill("into", At(1.5), "leader"),
            kill("behind", At(3.25), "one"),
            kill("later", After("into", 0.1), {"same": "into"}),
        )
    )


def test_a_chain_of_what_is_gone_is_followed() -> None:
    first = kill("first", At(1.0), ["n2"])
    cut = Fault(id="cut", kind="partition", start=After("first", 0.5), target={"same": "first"})
    last = kill("last", After("cut", 0.25), {"same": "cut"})
    endless = kill("never", After("cut", healed=True))
    found = without_kinds(Schedule((first, cut, last, endless)), {"partition"})
    assert found == Schedule(
        (first, kill("last", After("first", 0.75), {"same": "first"}), endless)
    )


def test_what_waits_for_a_condition_still_does() -> None:
    condition = When(Condition("trace", {"event": "lead"}), within_s=3.0, delay_s=0.5)
    cut = Fault(id="cut", kind="partition", start=condition, duration_s=1.0)
    (left,) = without_kinds(Schedule((cut, kill("a", After("cut", 0.25)))), {"partition"})
    assert left.start == When(condition.condition, within_s=3.0, delay_s=0.75)


def test_a_condition_after_a_removed_fault_has_that_much_more_time() -> None:
    condition = Condition("log", "became leader")

    def cut(name: str, start: After | When) -> Fault:
        return Fault(id=name, kind="partition", start=start, duration_s=1.0)

    def waiting(name: str, other: str) -> Fault:
        return Fault(id=name, kind="kill", start=When(condition, within_s=3.0, after=other))

    schedule = Schedule(
        (
            CUT,
            kill("first", At(1.0)),
            cut("late", After("first", 0.5)),
            cut("seen", When(condition, within_s=2.0, after="first")),
            waiting("a", "cut"),
            waiting("b", "late"),
            waiting("c", "seen"),
        )
    )
    _, a, b, c = without_kinds(schedule, {"partition"})
    assert a.start == When(condition, within_s=4.0)
    assert b.start == When(condition, within_s=3.5, after="first")
    assert c.start == When(condition, within_s=5.0, after="first")


def test_a_condition_also_gets_the_time_until_the_healing_that_a_removed_fault_awaited() -> None:
    condition = Condition("log", "became leader")
    first = Fault(id="first", kind="kill", start=At(1.0), duration_s=10.0)
    cut = Fault(id="cut", kind="partition", start=After("first", 0.5, healed=True))
    last = Fault(id="last", kind="kill", start=When(condition, within_s=3.0, after="cut"))
    _, rewritten = without_kinds(Schedule((first, cut, last)), {"partition"})
    assert rewritten.start == When(condition, within_s=13.5, after="first")

    endless = Fault(id="first", kind="kill", start=At(1.0))
    assert without_kinds(Schedule((endless, cut, last)), {"partition"}) == Schedule((endless, last))
