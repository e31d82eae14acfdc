"""Chooses the workload of each run of a hunt, so that each operation gets the same time."""

from collections import Counter
from collections.abc import Collection, Mapping

from splitbrain.core.operation import DELETE, TXN
from splitbrain.core.randomness import Keyed

REGISTER = "register"
TRANSACTIONS = "list-append"
ACCUMULATING_WORKLOADS = ("set", TRANSACTIONS, "log")
"""Workloads that show every lost write; in a register a later write hides it."""
CATCH_UP_WORKLOADS = ("set", "log", "watch")
"""Workloads that test how a node catches up. Their writes are so cheap that an absent node can miss
thousands, and each of those must be visible afterwards."""
STRONG = 2.0
"""The weight factor for the workloads whose checkers detect the most."""
IMPLIED = 0.25
"""The weight factor for workloads that use only operations of the register workload. They add
little, because that workload checks linearizability, which implies their guarantees."""
OWN_SHARE = 0.5
"""The share of runs that is reserved for the workloads that the user wrote."""
_TXN_OPERATIONS = 3
"""A transaction weighs as much as this many operations, since it reads, writes and commits."""


class WorkloadTurns:
    """Hands out the runs of a hunt to workloads, in proportion to their weights.

    Workloads with the same operations test much the same code, so they share the weight of those
    operations; see `_weigh_workloads`.

    functions: the operations of each workload.
    turns: how many runs each workload has had under light and under heavy load. `assign_next_run`
    updates it.
    own: the workloads that the user wrote. They come first, and get at least `OWN_SHARE` of the
    runs.
    """

    def __init__(
        self,
        functions: Mapping[str, Collection[str]],
        turns: dict[str, tuple[int, int]],
        own: Collection[str] = (),
    ) -> None:
        self._weights = _weigh_workloads(functions)
        self._turns = turns
        self._user_workloads = own
        self._untried = {*own}
        self.unfit: dict[str, str] = {}
        """The workloads that the client does not fit, each with why. They get no more turns."""

    @property
    def runs(self) -> Counter[str]:
        return Counter({name: sum(self._turns.get(name, ())) for name in self._weights})

    def assign_next_run(self, rng: Keyed, preferred: Collection[str], *, is_heavy: bool) -> str:
        """Return the workload that is furthest behind its share of runs, and count this run.

        Runs under light and heavy load are counted separately. The candidates are the user's
        workloads while one is untried, and later with the probability `OWN_SHARE`. Otherwise they
        are the `preferred` workloads, or all if none of those is available.
        """

        def count_turns_per_weight(name: str) -> float:
            light, heavy = self._turns.get(name, (0, 0))
            turns = heavy if is_heavy else light
            # About half a turn is added, so that weights matter at 0 turns and ties break randomly.
            return (turns + rng.child(name).uniform(0.3, 0.7)) / self._weights[name]

        names = [name for name in self._weights if name not in self.unfit] or [*self._weights]
        is_own_turn = rng.child("own").uniform(0, 1) < OWN_SHARE
        due_user_workloads = self._untried or (self._user_workloads if is_own_turn else ())
        user_names = [name for name in names if name in due_user_workloads]
        preferred_names = [name for name in names if name in preferred]
        name = min(user_names or preferred_names or names, key=count_turns_per_weight)
        self._untried.discard(name)
        light, heavy = self._turns.get(name, (0, 0))
        self._turns[name] = (light, heavy + 1) if is_heavy else (light + 1, heavy)
        return name


def _weigh_workloads(functions: Mapping[str, Collection[str]]) -> dict[str, float]:
    """Return the weight of each workload. functions: the operations of each.

    An operation weighs 1, which is divided among the workloads that use it. For example, if one
    workload reads and writes while another only reads, they get 1.5 and 0.5. The factors `STRONG`
    and `IMPLIED` are applied afterwards.
    """
    # If the register workload deletes, a delete is just another write, and adds no weight.
    if DELETE.name in functions.get(REGISTER, ()):
        functions = {
            workload: [function for function in used if function != DELETE.name]
            for workload, used in functions.items()
        }

    workload_counts = Counter(function for used in functions.values() for function in used)
    share_by_function = {
        function: (_TXN_OPERATIONS if function == TXN.name else 1) / count
        for function, count in workload_counts.items()
    }

    register_functions = set(functions.get(REGISTER, ()))
    weights = {}
    for workload, used in functions.items():
        weight = sum(share_by_function[function] for function in used) or 1.0
        if workload in (REGISTER, *ACCUMULATING_WORKLOADS):
            weight *= STRONG
        elif register_functions.issuperset(used):
            weight *= IMPLIED
        weights[workload] = weight
    return weights
