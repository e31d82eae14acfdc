"""Runs of the defective store, and the strategies that generate them."""

from dataclasses import asdict, dataclass, replace

from analysis.recovery import deployed_store, shops
from analysis.recovery.defective_store import BOUND_S, DECLINABLE, NODES, SHARDS, SYMPTOMS, Defect
from analysis.recovery.deployed_store import LAYOUTS, WITH_BALANCER, WITH_LEADERS, find_server
from hypothesis import strategies as st

from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.operation import BUILT_IN
from splitbrain.core.run import Plan, RunResult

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
SHOPS = ("Shop", "DeclaredShop")
GREETINGS = sorted(name for name, function in BUILT_IN.items() if function.keys == "key")
"""The built-in names that fit an undeclared operation without an argument."""
CONFLICTS_S = (0.1, 0.03, 0.0)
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
    layout: str = "peers"
    conflict_s: float = 0.0
    names: tuple[str, str] = ("order", "audit")
    """What a shop calls its write and its read."""
    greeting: str | None = None
    """The name of a third operation of a shop, which does nothing."""
    has_idle_role: bool = False
    rate_hz: float = 50.0

    @property
    def aliases(self) -> dict[str, str]:
        if self.workload not in SHOPS:
            return {}

        aliases = dict(zip(self.names, KINDS[self.workload], strict=True))
        if self.greeting:
            aliases[self.greeting] = "greet"
        return aliases

    def plan(self) -> Plan:
        kill = Fault(id="kill", kind="kill", start=At(KILL_AT_S), duration_s=DOWN_S, target=["n1"])
        return Plan(
            system=f"{deployed_store.__file__}:DeployedStore",
            options={
                "defect": asdict(self.defect),
                "aliases": self.aliases,
                "has_idle_role": self.has_idle_role,
                "layout": self.layout,
                "conflict_s": self.conflict_s,
            },
            workload=self._name_workload(),
            parameters=self._parameters(),
            cluster="sim",
            node_count=NODES + self.has_idle_role,
            concurrency=2 * NODES,
            seed=self.seed,
            time_limit_s=KILL_AT_S + DOWN_S + self.tail_s,
            rate_hz=self.rate_hz,
            operation_timeout_s=0.25,
            schedule=Schedule((kill,)),
        )

    def _name_workload(self) -> str:
        if self.workload not in SHOPS:
            return self.workload
        return f"{shops.__file__}:{'__'.join([self.workload, *self.aliases])}"

    def _parameters(self) -> dict:
        if self.workload in SHOPS:
            return {"new_keys": self.has_new_keys}
        return {"ops_per_key": 20} if self.has_new_keys and self.workload != "list-append" else {}

    def is_decidable(self, result: RunResult) -> bool:
        """Return whether the properties say anything about this run.

        A lasting defect must break something that had worked before the fault. And it must be more
        than an undeclared order that is turned down: a shop that is sold out does that too.
        """
        if self.defect.duration_s is not None:
            return True

        killed_ns = result.evidence.origin_ns + KILL_AT_S * 1e9
        broken = set()
        for operation in result.evidence.history:
            if operation.took_effect and operation.end_ns < killed_ns:
                f = self.aliases.get(operation.f, operation.f)
                server = find_server(
                    self.layout, operation.node, operation.key, has_failed_over=True
                )
                if self.defect.hits(server, f, operation.key, operation.argument):
                    broken.add(f)

        broken.discard("greet")
        if self.workload == "Shop" and self.defect.symptom in ("refusal", "not-applied"):
            broken.discard("add")
        return bool(broken)


@st.composite
def defects(draw, workload: str, layout: str, durations_s, scopes) -> Defect:
    declinable = [kind for kind in KINDS[workload] if kind in DECLINABLE]
    symptom = draw(st.sampled_from([s for s in SYMPTOMS if declinable or s != "not-applied"]))
    choices = {
        "kind": declinable if symptom == "not-applied" else KINDS[workload],
        "node": ("n2",) if layout in WITH_LEADERS else ("n1", "n2"),
        "shard": range(SHARDS),
    }
    if layout in WITH_BALANCER:
        # A failure names no server, and every client gets its answer when it tries again.
        scopes = [scope for scope in scopes if "node" not in scope]

    scope = {part: draw(st.sampled_from(choices[part])) for part in draw(st.sampled_from(scopes))}
    return Defect(symptom=symptom, duration_s=draw(durations_s), **scope)


@st.composite
def cases(draw, durations_s, scopes=SCOPES, layouts=LAYOUTS) -> Case:
    workload = draw(st.sampled_from([*KINDS]))
    layout = draw(st.just("peers") | st.sampled_from(layouts))
    case = Case(
        workload=workload,
        defect=draw(defects(workload, layout, durations_s, scopes)),
        layout=layout,
        tail_s=draw(st.sampled_from(TAILS_S)),
        seed=draw(st.integers(0, 99)),
        has_new_keys=draw(st.booleans()),
    )
    if workload == "list-append":
        return replace(case, conflict_s=draw(st.sampled_from(CONFLICTS_S)))
    if workload in SHOPS:
        return replace(case, greeting=draw(st.none() | st.sampled_from(GREETINGS)))
    return case


LASTING = cases(st.none())
BRIEF = cases(st.sampled_from(BRIEF_S))


@st.composite
def twins(draw) -> tuple[Case, Case]:
    """Return a case, and the same with one change that must not matter."""
    case = draw(LASTING | BRIEF)
    changes = [{"has_idle_role": True}]
    if (case.workload, case.layout) != ("mutex", "shard-leaders"):
        # A known limit: if a slow load has used only one lock before the fault, the refusals of
        # other shards' followers look new, and the run is unknown.
        changes.append({"rate_hz": 3 * case.rate_hz})
    if case.defect.symptom in ("error", "refusal"):
        changes.append({"defect": replace(case.defect, wording=draw(st.sampled_from(WORDINGS)))})
    if case.workload == "Shop":
        changes.append({"names": ("take_and_lock", "get")})
    if case.workload == "DeclaredShop":
        # A declaration replaces the meaning of a built-in name.
        built_in = st.sampled_from(sorted(BUILT_IN.keys() - {case.greeting}))
        names = draw(st.lists(built_in, min_size=2, max_size=2, unique=True))
        changes.append({"names": tuple(names)})
    return case, replace(case, **draw(st.sampled_from(changes[::-1])))
