"""Runs of a store that stays partly broken after any kind of fault, and the strategy for them."""

from dataclasses import dataclass, replace

from analysis.recovery import partial_store
from analysis.recovery.cases import DOWN_S, KILL_AT_S, Case, cases
from analysis.recovery.defective_store import Defect
from analysis.recovery.deployed_store import LAYOUTS, WITH_LEADERS
from hypothesis import strategies as st

from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.run import Plan, RunResult

FAULTS = (
    *("kill", "stop", "restart", "rolling-restart", "reboot", "power", "pause"),
    *("partition", "packets", "clock", "disk", "corruption"),
)
PARAMETERS = {"packets": {"delay_ms": 20}, "clock": {"offset_s": 5}}
SHARES = (0.1, 0.2, 0.4, 0.6, 0.9)
LIMITS = {
    "rate": (75, 150),
    "lockout": (150, 300),
    "quota": (300, 450, 800),
    "drift": (0.005, 0.02),
}
"""The amounts of `LimitedStore`, for a load of 50 operations a second and a fault until 2.5 s."""


@dataclass(frozen=True, kw_only=True)
class PartialCase(Case):
    """A run with one fault on n1. The defect has begun by the time that fault ends."""

    share: float
    fault: str = "kill"
    store: str = "PartlyBrokenStore"
    store_options: tuple[tuple[str, object], ...] = ()

    def is_decidable(self, result: RunResult) -> bool:
        """Leave out defects that look like the usual refusals, and are not far more frequent.

        The baseline of these runs has only some dozen operations.
        """
        refuses = self.defect.symptom in ("refusal", "not-applied")
        is_used_once = self.has_new_keys or self.workload in ("mutex", "list-append")
        has_usual_refusals = self.conflict_s or (self.layout == "shard-leaders" and is_used_once)
        is_hidden = refuses and has_usual_refusals and self.defect.duration_s is None
        return not is_hidden and super().is_decidable(result)

    def plan(self) -> Plan:
        plan = super().plan()
        fault = Fault(
            id=self.fault,
            kind=self.fault,
            start=At(KILL_AT_S),
            duration_s=DOWN_S,
            target=["n1"],
            params=PARAMETERS.get(self.fault, {}),
        )
        # A short load may end some tenths of a second early, and the fault is healed then.
        from_s = KILL_AT_S + (DOWN_S if self.tail_s >= 1 else DOWN_S / 2)
        return replace(
            plan,
            system=f"{partial_store.__file__}:{self.store}",
            options={
                **plan.options,
                "share": self.share,
                "from_s": from_s,
                **dict(self.store_options),
            },
            schedule=Schedule((fault,)),
        )


@st.composite
def partial_cases(draw, durations_s) -> PartialCase:
    # The leaders of these layouts change only if n1 dies.
    fault = draw(st.sampled_from(FAULTS))
    layouts = LAYOUTS if fault == "kill" else [it for it in LAYOUTS if it not in WITH_LEADERS]
    case = draw(cases(durations_s, layouts=layouts))
    return PartialCase(**vars(case), share=draw(st.sampled_from(SHARES)), fault=fault)


@st.composite
def limited_cases(draw) -> PartialCase:
    """Return a run of a correct store with a limit or a drift."""
    limit, amount = draw(st.sampled_from([(name, it) for name in LIMITS for it in LIMITS[name]]))
    # The limits go by the nodes' clocks.
    case = draw(partial_cases(st.just(0.0)).filter(lambda case: case.fault != "clock"))
    return replace(case, store="LimitedStore", store_options=(("limit", limit), ("amount", amount)))


@st.composite
def stale_cases(draw) -> PartialCase:
    """Return a run whose defect lives in old connections, which a refusal does not close."""
    case = draw(cases(st.none(), layouts=["peers"]))
    return PartialCase(
        **{
            **vars(case),
            "defect": Defect(symptom="refusal", node=draw(st.sampled_from([None, "n2"]))),
        },
        share=draw(st.sampled_from([0.4, 1.0])),
        fault=draw(st.sampled_from(["kill", "partition", "clock"])),
        store="StoreWithStaleConnections",
    )
