"""The values that describe a finding: how it shows, and which faults it needs.

A finding is one cause of failures. It often has several symptoms: a write that was not synced is
a `lost-write` in one run, a `stale-read` in the next, and a `lost-element` with another workload.
The name of an anomaly therefore says little about its cause, and the faults that it needs say more.

A signature tells anomalies of the same name apart. For a crash, it is the message and the innermost
stack frames. Which faults a finding needs is learned by experiment: the failing run is repeated
with and without them, and `Needs` holds the tally of each group.
"""

import math
from collections import Counter
from collections.abc import Mapping, Sequence

import msgspec

from splitbrain.core.anomalies import ANOMALIES
from splitbrain.core.effects import BUILT_IN_FAULTS, EFFECTS, Effect
from splitbrain.core.effects import Trigger as Trigger  # noqa: PLC0414 - findings are named by it
from splitbrain.core.places import describe_place
from splitbrain.core.verdict import Anomaly, Failure, Verdict, found_anomalies

OUTAGES = frozenset(name for name, kind in ANOMALIES.items() if kind.is_outage)
"""The anomalies in which a system stops working. In all others it does something wrong."""


FORMER_SIGNATURE = "former_signature"
"""In the evidence of a crash: the signature that release 0.5 gave it, if that differs. Accepted
findings, written tests and the files of `--known` still name the crash by it."""
OTHER_SIGNATURES = "other_signatures"
"""In the evidence of a crash: the signatures of the other log lines about the same exit. Releases
up to 0.8 reported each as a crash, so users' files may name it by any of them."""


class Symptom(msgspec.Struct, frozen=True):
    """One way in which a finding shows. The checker "" is the harness itself."""

    checker: str
    anomaly: str
    signature: str | None = None
    """As in `Anomaly`."""

    @property
    def failure(self) -> Failure:
        return Failure(self.checker, self.anomaly)

    @property
    def rank(self) -> tuple[object, ...]:
        """Sort key, the worst first. A crash comes before the outage that it explains."""
        # Failures of the harness have `is_of_system` false, and so sort first.
        is_of_system, severity, failure = self.failure.rank
        is_unexplained_outage = self.is_outage and not self.signature
        return is_of_system, is_unexplained_outage, severity, failure, self.signature or ""

    @property
    def is_outage(self) -> bool:
        return self.anomaly in OUTAGES

    def is_like(self, other: Symptom) -> bool:
        """Return whether two symptoms may belong to the same finding.

        Failures of the harness must be identical, and symptoms with a signature must share it.
        Other symptoms are alike if both are outages, or if neither is. Further conditions for
        grouping failures are in `findings/matching.py`.
        """
        has_harness_failure = not (self.checker and other.checker)
        if has_harness_failure:
            return self == other
        if self.signature or other.signature:
            return self.signature == other.signature
        return self.is_outage == other.is_outage

    def __str__(self) -> str:
        return f"{self.failure}: {self.signature}" if self.signature else str(self.failure)


def group_by_symptom(verdicts: Mapping[str, Verdict]) -> Mapping[Symptom, Sequence[Anomaly]]:
    """Return the symptoms of a run, the worst first, each with its anomalies."""
    symptoms: dict[Symptom, list[Anomaly]] = {}
    for checker, anomaly in found_anomalies(verdicts):
        symptoms.setdefault(Symptom(checker, anomaly.name, anomaly.signature), []).append(anomaly)
    return symptoms


def former_signature(anomaly: Anomaly) -> str | None:
    """Return the signature that an earlier release gave a crash, if it was another one."""
    signatures = (
        entry.get(FORMER_SIGNATURE) for entry in anomaly.evidence if isinstance(entry, dict)
    )
    return next((text for text in signatures if isinstance(text, str)), None)


def list_signatures(anomaly: Anomaly) -> Sequence[str]:
    """Return the signature of an anomaly, and all others by which users' files may name it."""
    signatures = [anomaly.signature, former_signature(anomaly)]
    match anomaly.evidence:
        case [dict() as only_entry]:
            others = only_entry.get(OTHER_SIGNATURES)
            if isinstance(others, list):
                signatures += map(str, others)
    return [signature for signature in signatures if signature is not None]


class Tally(msgspec.Struct, frozen=True):
    """How many runs showed a finding, of those that had a verdict and whose faults took hold."""

    failed: int = 0
    runs: int = 0

    def __str__(self) -> str:
        return f"{self.failed} of {self.runs}"


DECISIVE_CHANCE = 0.05
"""The significance level. Three failing runs with a fault and three passing ones without it just
reach this level."""


def is_decisive(with_faults: Tally, without_faults: Tally) -> bool:
    """Return whether there are enough runs to tell if a failure needs certain faults.

    A single failure without the faults shows that it does not. Otherwise, suppose that the faults
    made no difference. The runs are decisive if it is then unlikely that all failures would fall on
    the runs with the faults (Fisher's exact test).
    """
    if without_faults.failed > 0:
        return True

    # Count the ways in which the failures can be spread over the runs.
    all_ways = math.comb(with_faults.runs + without_faults.runs, with_faults.failed)
    ways_only_with_faults = math.comb(with_faults.runs, with_faults.failed)
    return ways_only_with_faults / max(1, all_ways) <= DECISIVE_CHANCE


class NeededFault(msgspec.Struct, frozen=True):
    """A fault that a finding needs, or is suspected to need."""

    kind: str
    effect: Effect
    """The gravest of its effects."""
    nodes: int = 1
    """How many nodes it hit."""
    target: str = ""
    """The nodes that it hit in words, such as "the leader" or "all nodes"."""
    place: str | msgspec.UnsetType = msgspec.UNSET
    """Where it pauses threads, if that is one place. Other faults do not have this key in JSON."""

    def __str__(self) -> str:
        if isinstance(self.place, str):
            return f"a thread paused {describe_place(self.place)}"
        # A built-in fault is described by its effect, such as "a partition". For a user's fault
        # that would suggest a built-in fault that was never planned. So it gets the wording of
        # `UNKNOWN`, which has no noun, and is called by its own name.
        wording = EFFECTS[self.effect if self.kind in BUILT_IN_FAULTS else Effect.UNKNOWN]
        name = wording.noun or f"the fault {self.kind}"
        return f"{name} {wording.preposition} {self.target}" if self.target else name


def describe_needed_faults(faults: Sequence[NeededFault]) -> str:
    """Return faults as "a pause of the leader and a crash of one node (2 times)"."""
    counts = Counter(str(fault) for fault in faults)
    phrases = [name if count == 1 else f"{name} ({count} times)" for name, count in counts.items()]
    *leading, last = phrases
    return f"{', '.join(leading)} and {last}" if leading else last


class Needs(msgspec.Struct, frozen=True):
    """What experiments have shown about the faults that a finding needs."""

    faults: tuple[NeededFault, ...]
    with_faults: Tally
    """The tally of the runs with these faults and no others."""
    without_faults: Tally = Tally()
    """The tally of the same runs without any fault."""
    is_minimal: bool = True
    """Whether every fault was shown to be needed: the run passed when any one was removed, and when
    power cuts were replaced by kills."""
    # If runs are deterministic, no statistics are needed. Otherwise this is UNSET instead of False,
    # which omits the key, so that the JSON still equals what users' scripts have stored.
    is_exact: bool | msgspec.UnsetType = msgspec.UNSET
    """True if its runs repeat exactly, so that one with the faults and one without decide.

    Otherwise JSON does not have this key: scripts compare `needs` with what they stored earlier.
    """

    @property
    def is_decided(self) -> bool:
        """Whether the runs show that the faults matter, or that they do not."""
        if self.is_exact is True or not self.faults:
            return True
        return is_decisive(self.with_faults, self.without_faults)

    @property
    def is_confirmed(self) -> bool:
        """Whether the runs show that the finding occurs with these faults, and only with them.

        If `faults` is empty, it is enough that the finding occurred.
        """
        also_fails_without_faults = bool(self.faults and self.without_faults.failed)
        return self.is_decided and self.with_faults.failed > 0 and not also_fails_without_faults

    def __str__(self) -> str:
        runs = f"{self.with_faults} {'run' if self.with_faults.runs == 1 else 'runs'}"
        if not self.faults:
            return f"needs no fault: {runs} without any"
        faults = describe_needed_faults(self.faults)
        them = "it" if len(self.faults) == 1 else "them"
        if not self.with_faults.failed:
            return f"occurred with {faults}, but not in a run in which all took hold"
        if not self.without_faults.runs:
            return f"occurs with {faults}: {runs}; not tested without {them}"

        tallies = f"{runs} with {them}, {self.without_faults} without"
        if not self.is_decided:
            return f"occurs with {faults}: {tallies}; too few runs to tell whether it needs {them}"
        if self.without_faults.failed:
            return f"does not need {faults}: {tallies}"
        # No experiment on real nodes tries a fault on fewer nodes. A partition has no such variant.
        fewer_may_do = self.is_exact is not True and any(
            fault.nodes > 1 and fault.effect is not Effect.CUTS_MESSAGES for fault in self.faults
        )
        verb = "needs" if self.is_minimal and not fewer_may_do else "needs at most"
        return f"{verb} {faults}: {tallies}"
