"""Random histories of small stores that mostly keep their promises, and sometimes do not."""

from dataclasses import dataclass, field

from hypothesis import strategies as st

from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical, same

REGISTER = ("read", "write", "cas")
KEYS_ALIKE = (1, "1", 1.0, True, ":a", "~:a", [1, None], {"#set": [1]}, 2**70)
VALUES = (1, 2, "1", ":a", "~:a", 2**70, [1], [2, None], {"#set": [1]}, -(2**63), 2.0, "\\a")


@dataclass
class Store:
    """What each key holds, and what any of them ever held."""

    initial: Value
    now: dict[str, Value] = field(default_factory=dict)
    ever: list[Value] = field(default_factory=list)

    def get(self, key: Value) -> Value:
        """Give what a key holds."""
        return self.now.get(canonical(key), self.initial)

    def take(self, f: str, key: Value, argument: Value) -> tuple[Value, bool]:
        """Carry out an operation; give its result, and whether it was not refused."""
        held = self.get(key)
        if f == "read":
            return held, True
        if f == "cas":
            assert isinstance(argument, list)
            if not same(held, argument[0]):
                return None, False
            argument = argument[1]
        self.now[canonical(key)] = None if f == "delete" else argument
        self.ever.append(held)
        return None, True


@st.composite
def small_histories(draw, functions=REGISTER, keys=(None,), initial=None):
    """Histories of at most ten operations, of three sessions whose processes may be retired.

    What is written is mostly new, since of much else checkers say that they cannot tell.
    """
    store, operations, busy = Store(initial), [], {}
    process_of = {session: session for session in range(3)}
    fresh = list(draw(st.permutations(VALUES)))
    for place, session in enumerate(draw(st.lists(st.integers(0, 2), min_size=8, max_size=20))):
        if session in busy:
            begun = busy.pop(session)
            outcome = draw(st.sampled_from([Outcome.OK] * 8 + [Outcome.FAIL, Outcome.INFO]))
            operations.append(_ended(draw, store, begun, outcome, place))
            if outcome is Outcome.INFO:
                process_of[session] += 3
            continue
        f, key = draw(st.sampled_from(functions)), draw(st.sampled_from(keys))
        new = draw(st.sampled_from([fresh.pop()] * 9 + [None, 1]))
        expected = store.get(key) if draw(st.integers(0, 3)) else 1
        busy[session] = {
            "process": process_of[session],
            "session": session,
            "f": f,
            "key": key,
            "argument": {"write": new, "cas": [expected, new]}.get(f),
            "invoke_index": place,
            "start_ns": place * 10**6,
        }
    operations += [Operation(**begun, outcome=Outcome.INFO) for begun in busy.values()]
    return History.of(operations)


def _ended(draw, store, begun, outcome, place):
    result, applied = None, True
    if outcome is Outcome.OK or (outcome is Outcome.INFO and draw(st.booleans())):
        result, applied = store.take(begun["f"], begun["key"], begun["argument"])
    if outcome is not Outcome.OK:
        result, applied = None, draw(st.booleans())  # of these, it says nothing
    elif begun["f"] == "read" and store.ever and draw(st.integers(0, 3)) == 0:
        result = draw(st.sampled_from(store.ever))  # mostly a stale one
    return Operation(
        **begun,
        outcome=outcome,
        result=result,
        applied=applied,
        complete_index=place,
        end_ns=place * 10**6,
    )
