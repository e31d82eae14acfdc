"""Runs of the defective store, and the strategies that generate them."""

from __future__ import annotations

from dataclasses import asdict, dataclass, replace

from hypothesis import strategies as st
from recovery import defective_store, shops
from recovery.defective_store import BOUND_S, DECLINABLE, NODES, SHARDS, SYMPTOMS, Defect

from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.workload import LOAD_EDITION

KINDS = {
    "register": ("write", "read", "cas"),
    "set": ("add", "read"),
    "list-append": ("append", "read"),
    "mutex": ("acquire", "release"),
    "queue": ("enqueue", "dequeue"),
    "Shop": ("add", "read"),
    "DeclaredShop": ("add", "read"),
}
"""The kinds of operation of each workload, as the store names them."""
SCOPES = ((), ("kind",), ("node",), ("kind", "node"), ("shard",), ("kind", "shard"))
KILL_AT_S, DOWN_S = 1.2, 1.3
TAILS_S = (1.0, -0.1, 0.1, BOUND_S + 1)
"""For how long the load goes on after the fault. If negative, it ends under the fault."""
BRIEF_S = (0.0, BOUND_S / 20, BOUND_S / 4, BOUND_S / 2)
WORDINGS = (
    "read-only replica",
    "not the leader: ask n3",
    "timed out",
    "connection refused",
    "conflict: try again",
    "not found",
)


@dataclass(frozen=True, kw_only=True)
class Case:
    """A run in which n1 is killed once. Its restart brings the defect."""

    workload: str
    defect: Defect
    tail_s: float = 1.0
    seed: int = 0
    has_new_keys: bool = False
    """Whether a shop uses each key once, and a built-in workload changes its keys often."""
    is_renamed: bool = False
    has_idle_role: bool = False
    rate_hz: float = 50.0

    @property
    def shop(self) -> type[shops.Shop] | None:
        return getattr(shops, "Renamed" * self.is_renamed + self.workload, None)

    @property
    def aliases(self) -> dict[str, str]:
        if self.shop is None:
            return {}
        return dict(zip(self.shop.vocabulary.functions, KINDS[self.workload], strict=True))

    def plan(self) -> Plan:
        kill = Fault(id="kill", kind="kill", start=At(KILL_AT_S), duration_s=DOWN_S, target=["n1"])
        return Plan(
            system=f"{defective_store.__file__}:DefectiveStore",
            options={
                "defect": asdict(self.defect),
                "aliases": self.aliases,
                "has_idle_role": self.has_idle_role,
            },
            workload=f"{shops.__file__}:{self.shop.__name__}" if self.shop else self.workload,
            parameters=self._parameters(),
            cluster="sim",
            node_count=NODES + self.has_idle_role,
            concurrency=2 * NODES,
            seed=self.seed,
            time_limit_s=KILL_AT_S + DOWN_S + self.tail_s,
            rate_hz=self.rate_hz,
            operation_timeout_s=0.25,
            schedule=Schedule((kill,)),
            contended=True,
            load_edition=LOAD_EDITION,
        )

    def _parameters(self) -> dict:
        if self.shop:
            return {"new_keys": self.has_new_keys}
        return {"ops_per_key": 20} if self.has_new_keys and self.workload != "list-append" else {}

    def is_decidable(self, result: RunResult) -> bool:
        """Return whether the properties say anything about this run.

        A lasting defect must break something that had worked before the fault. And it must be more
        than an undeclared order that is turned down: a shop that is sold out does that too.
        """
        defect, evidence, aliases = self.defect, result.evidence, self.aliases
        if defect.duration_s is not None:
            return True
        killed_ns = evidence.origin_ns + KILL_AT_S * 1e9
        broken = {
            f
            for item in evidence.history
            if item.took_effect and item.end_ns < killed_ns
            if defect.hits(item.node, f := aliases.get(item.f, item.f), item.key, item.argument)
        }
        if self.workload == "Shop" and defect.symptom in ("refusal", "not-applied"):
            broken.discard("add")
        return bool(broken)


@st.composite
def cases(draw, durations_s) -> Case:
    workload = draw(st.sampled_from([*KINDS]))
    declinable = [kind for kind in KINDS[workload] if kind in DECLINABLE]
    symptom = draw(st.sampled_from([s for s in SYMPTOMS if declinable or s != "not-applied"]))
    choices = {
        "kind": declinable if symptom == "not-applied" else KINDS[workload],
        "node": ("n1", "n2"),
        "shard": range(SHARDS),
    }
    scope = {part: draw(st.sampled_from(choices[part])) for part in draw(st.sampled_from(SCOPES))}
    return Case(
        workload=workload,
        defect=Defect(symptom=symptom, duration_s=draw(durations_s), **scope),
        tail_s=draw(st.sampled_from(TAILS_S)),
        seed=draw(st.integers(0, 99)),
        has_new_keys=draw(st.booleans()),
    )


LASTING = cases(st.none())
BRIEF = cases(st.sampled_from(BRIEF_S))


@st.composite
def twins(draw) -> tuple[Case, Case]:
    """Return a case, and the same with one change that must not matter."""
    case = draw(LASTING | BRIEF)
    changes = [{"has_idle_role": True}, {"rate_hz": 3 * case.rate_hz}]
    if case.defect.symptom in ("error", "refusal"):
        changes.append({"defect": replace(case.defect, wording=draw(st.sampled_from(WORDINGS)))})
    if case.shop:
        changes.append({"is_renamed": True})
    return case, replace(case, **draw(st.sampled_from(changes[::-1])))
