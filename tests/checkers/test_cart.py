"""Test the checker for carts: examples, and a comparison with its definition."""

import itertools
import random

import hypothesis.strategies as st
from disguise import Disguise
from hypothesis import assume, given

from splitbrain.checkers.data_types.cart import Cart
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status, Verdict

FINAL = 1000


def judge(*steps, settled=True, final=True, **facts) -> Verdict:
    """Check steps (f, argument, outcome) of one cart. The final read has the index FINAL."""
    operations, at = [], 0
    for f, argument, outcome in steps:
        read = f == "read"
        at = FINAL + 1 if read else at + 2
        operations.append(
            Operation(
                process=len(operations),
                session=0,
                f=f,
                key="siblings/1",
                argument=None if read else argument,
                result=argument if read else None,
                outcome=Outcome("ok" if outcome == "refused" else outcome),
                applied=outcome != "refused",
                invoke_index=at,
                complete_index=None if outcome == "info" else at + 1,
            )
        )
    phases = ((FINAL, Phase(name="final", time_ns=0, settled=settled)),) if final else ()
    return Cart().check(Evidence(history=History.of(operations), phases=phases, facts=facts))


def names(verdict: Verdict) -> list[str]:
    return [anomaly.name for anomaly in verdict.anomalies]


def test_acknowledged_item_must_be_in_cart() -> None:
    assert judge(("add", 1, "ok"), ("add", 2, "ok"), ("read", [[1], [2]], "ok")).valid
    verdict = judge(("add", 1, "ok"), ("add", 2, "ok"), ("read", [[2]], "ok"))
    assert names(verdict) == ["lost-item"]
    assert len(verdict.anomalies[0].operations) == 2


def test_lost_items_are_not_reported_without_repair() -> None:
    steps = (("add", 1, "ok"), ("add", 2, "ok"), ("read", [[2], [3]], "ok"))
    bare = {"mends": False, "n": 3, "r": 1, "w": 2}
    assert names(judge(*steps, **bare)) == ["phantom-item"]
    verdict = judge(*steps[:2], ("read", [[2]], "ok"), **bare)
    assert verdict.valid
    assert "missing items are not reported" in verdict.reasons[0]
    for more in ({"r": 2}, {"mends": True}, {"mends": True, "sloppy": True}):
        assert names(judge(*steps[:2], ("read", [[2]], "ok"), **{**bare, **more})) == ["lost-item"]
    sloppy = {**bare, "r": 2, "sloppy": True}
    assert judge(*steps[:2], ("read", [[2]], "ok"), **sloppy).valid


def test_removed_and_unknown_items_are_optional() -> None:
    for held in ([], [1], [2], [1, 2]):
        steps = [("add", 1, "ok"), ("remove", 1, "info"), ("add", 2, "info"), ("add", 3, "ok")]
        assert judge(*steps, ("read", [*held, 3], "ok")).valid


def test_phantom_item() -> None:
    assert names(judge(("add", 1, "ok"), ("read", [1, 7], "ok"))) == ["phantom-item"]
    assert names(judge(("add", 1, "ok"), ("add", 2, "fail"), ("read", [1, 2], "ok"))) == [
        "phantom-item"
    ]


def test_unread_or_unsettled_cart_is_unknown() -> None:
    assert judge(("add", 1, "ok")).status is Status.UNKNOWN
    assert judge(("add", 1, "ok"), ("read", [1], "ok"), final=False).status is Status.UNKNOWN
    assert judge(("read", [], "ok")).status is Status.UNKNOWN
    loss = judge(("add", 1, "ok"), ("read", [], "ok"), settled=False)
    assert loss.status is Status.UNKNOWN, "nothing is lost before all has settled"


def test_refused_operation_has_no_effect() -> None:
    one, refused = ("add", 1, "ok"), ("add", 2, "refused")
    assert judge(one, refused, ("read", [1], "ok")).valid
    assert names(judge(one, refused, ("read", [1, 2], "ok"))) == ["phantom-item"]
    assert names(judge(one, ("remove", 1, "refused"), ("read", [], "ok"))) == ["lost-item"]
    read = at(11, 12, "read", None, result=[1])
    assert check(at(1, 2, "add", 1), read, at(13, 14, "read", None, "refused")).valid


def test_item_may_be_list() -> None:
    steps = (("add", [1], "ok"), ("add", [2, 3], "ok"))
    assert judge(*steps, ("read", [[1], [2, 3]], "ok")).valid
    assert judge(*steps, ("read", [[[2, 3]], [[1]]], "ok")).valid
    assert names(judge(*steps, ("read", [[2, 3]], "ok"))) == ["lost-item"]
    assert names(judge(*steps, ("read", [[1], [2, 3], [4]], "ok"))) == ["phantom-item"]


def test_unsupported_operations_are_reported() -> None:
    verdict = judge(
        ("add", 1, "ok"), ("write", [], "ok"), ("clear", None, "ok"), ("read", [], "ok")
    )
    assert verdict.status is Status.UNKNOWN
    assert verdict.reasons == ("cart checks add, read and remove, not clear, write",)


def at(begin, end, f, argument, outcome="ok", result=None) -> Operation:
    return Operation(
        process=begin,
        session=0,
        f=f,
        key="c",
        argument=argument,
        result=result,
        outcome=Outcome("ok" if outcome == "refused" else outcome),
        applied=outcome != "refused",
        invoke_index=begin,
        complete_index=None if outcome == "info" else end,
    )


def check(*operations, begun=0) -> Verdict:
    phases = ((begun, Phase(name="final", time_ns=0, settled=True)),)
    return Cart().check(Evidence(history=History.of(operations), phases=phases))


def test_item_added_several_times() -> None:
    ok, fail, info = (("add", 1, outcome) for outcome in ("ok", "fail", "info"))
    for steps in ((ok, fail), (fail, ok), (ok, info), (info, ok), (fail, info), (info, fail)):
        held = judge(*steps, ("add", 2, "ok"), ("read", [1, 2], "ok"))
        assert not held.anomalies, steps
        lost = judge(*steps, ("add", 2, "ok"), ("read", [2], "ok"))
        assert names(lost) == (["lost-item"] if ok in steps else []), steps
    assert names(judge(fail, fail, ("read", [1], "ok"))) == ["phantom-item"]


def test_item_added_after_last_read_is_unknown() -> None:
    first = at(1, 2, "add", 1)
    for late in (at(11, 15, "add", 2), at(14, 15, "add", 2)):
        verdict = check(first, late, at(12, 13, "read", None, result=[1]))
        assert verdict.status is Status.UNKNOWN
        assert verdict.reasons == ("items added too late to be in the last read of their cart: 1",)
    during = at(11, 15, "add", 2)
    assert check(first, during, at(12, 13, "read", None, result=[1, 2])).valid
    alone = check(at(14, 15, "add", 2), at(12, 13, "read", None, result=[]))
    assert alone.reasons == ("nothing was added to a cart that was read in the end",)


def test_item_read_before_it_was_added() -> None:
    late = (at(1, 2, "add", 1), at(14, 15, "add", 2), at(12, 13, "read", None, result=[1, 2]))
    assert names(check(*late)) == ["phantom-item"]


def test_removal_after_last_read_is_ignored() -> None:
    added, read = at(1, 2, "add", 1), at(12, 15, "read", None, result=[])
    assert names(check(added, read, at(16, 17, "remove", 1))) == ["lost-item"]
    assert not check(added, read, at(13, 17, "remove", 1)).anomalies
    assert not check(added, read, at(3, 9, "remove", 1, "info")).anomalies


def allowed(operations, read, item) -> bool:
    """Try every choice of the operations that took effect before the read."""
    choices = []
    for o in operations:
        happens = o.outcome is not Outcome.FAIL and o.applied
        before = happens and o.invoke_index < read.complete_index
        sure = before and o.outcome is Outcome.OK and o.complete_index < read.invoke_index
        choices.append((True,) if sure else (True, False) if before else (False,))
    for happened in itertools.product(*choices):
        did = {o.f for o, is_done in zip(operations, happened, strict=True) if is_done}
        if (item in read.result and "add" in did) or (
            item not in read.result and ("add" not in did or "remove" in did)
        ):
            return True
    return False


@st.composite
def carts(draw):
    count = draw(st.integers(2, 7))
    positions = draw(st.permutations(range(1, 2 * count + 1)))
    spans = [tuple(sorted(positions[2 * n : 2 * n + 2])) for n in range(count)]
    outcomes = st.sampled_from(("ok", "ok", "fail", "info", "refused"))
    changes = [
        at(*span, draw(st.sampled_from(("add", "add", "remove"))), draw(st.integers(1, 2)),
           draw(outcomes))
        for span in spans[1:]
    ]  # fmt: skip
    held = draw(st.lists(st.integers(1, 3), unique=True))
    return changes, at(*spans[0], "read", None, result=held)


@given(carts())
def test_all_small_carts_match_definition(cart) -> None:
    changes, read = cart
    wrong = {
        item
        for item in (1, 2, 3)
        if not allowed([o for o in changes if o.argument == item], read, item)
    }
    verdict = check(*changes, read)
    lost = {o.argument for a in verdict.anomalies for o in a.operations if o.f == "add"}
    assert (verdict.status is Status.INVALID) == bool(wrong)
    assert verdict.stats.get("found", 0) == len(wrong)
    assert lost == wrong - set(read.result)


STEPS = st.lists(
    st.tuples(
        st.sampled_from(("add", "remove")),
        st.integers(1, 3),
        st.sampled_from(("ok", "fail", "info", "refused")),
    ),
    min_size=1,
    max_size=6,
    unique_by=lambda step: step[:2],
)


@given(STEPS, st.sets(st.integers(1, 4)))
def test_random_carts_match_definition(steps, held) -> None:
    look = Disguise(random.Random(repr((steps, held))))
    shown = [look.value(item) for item in sorted(held)]
    lists = [item for item in shown if isinstance(item, list)]
    if lists == shown:  # it may be several versions of a cart, with other items
        known = [look.value(item) for _, item, _ in steps]
        assume(all(part and not any(item in known for item in part) for part in lists))

    def did(f: str, *outcomes: str) -> set[int]:
        return {argument for g, argument, outcome in steps if g == f and outcome in outcomes}

    lost = did("add", "ok") - did("remove", "ok", "info") - held
    strange = held - did("add", "ok", "info")
    changed = [(f, look.value(item), outcome) for f, item, outcome in steps]
    verdict = judge(*changed, ("read", shown, "ok"))
    assert ("lost-item" in names(verdict)) == bool(lost)
    assert (verdict.status is Status.INVALID) == bool(lost or strange)
