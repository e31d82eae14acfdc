"""Failover: whether the healthy nodes serve while others are down, paused or cut off.

A system that stands still until its failed node returns recovers at once after healing, and so
passes every other check. But failures during a fault are usual: the clients of the failed node get
no answer, followers may refuse, and an election takes time.

For example, n1 is dead from 5 s to 20 s, and the recovery bound is 10 s. Its downtime is an
*absence*, and n2 and n3 are the *rest*. Their first successful write is the *takeover*. A series of
failures of their clients, with no answer between them, is an *outage*. If it goes on after 15 s at
both nodes, the system has not failed over. Both must fail, since perhaps only one of them serves.

Other modules measure, and this one judges. `Traffic` finds the takeover. `find_outages` finds
the outages of all operations and of each *kind* (such as `read`), and `KeyJudge` those of keys. An
outage that does not end in time is a *problem*, and has one of three results:

- It is the anomaly `no-failover` if it proves that the system is to blame.
- It makes the run unknown (`UNPROVED_OUTAGE`) if the evidence is too weak.
- It is only a warning (`OUTAGE_AT_END`) if it has an excuse, such as a fault that was too short.

A node is *isolated* if it runs but is cut off from the rest. Its answers do not count as a
takeover. But clients that stay connected to it never ask the rest. Then a takeover shows only if
the system's `primaries` names one of the rest as a leader. Otherwise the run is unknown.

Arrays named `rows` or `in_absence` hold rows of the history. The arrays of `Service` have one
element for each row.
"""

import math
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from splitbrain.analysis.recovery.absences import Absence, find_absences
from splitbrain.analysis.recovery.exemptions import Circumstances, find_exemption
from splitbrain.analysis.recovery.key_failover import KeyFailover
from splitbrain.analysis.recovery.kinds import MIN_ATTEMPTS
from splitbrain.analysis.recovery.model import Outage, Service
from splitbrain.checkers.every_run.failover_doubts import find_unexplained_failures
from splitbrain.checkers.every_run.failover_keys import KeyJudge
from splitbrain.checkers.every_run.failover_outages import (
    find_ends_of_initial_failures_ns,
    find_outages,
    to_period,
)
from splitbrain.checkers.every_run.failover_traffic import Traffic
from splitbrain.checkers.every_run.refusals import (
    choose_examples,
    count_prompt_refusals,
    describe_errors,
)
from splitbrain.core.columns import Integers
from splitbrain.core.episode import failover_s
from splitbrain.core.facts import Facts
from splitbrain.core.load_meter import NS
from splitbrain.core.quorum import Quorum
from splitbrain.core.rules import Rule, recorded_rules
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Anomaly, OutageScope, Verdict, figures, invalid

NO_FAILOVER = "no-failover"
FAILOVER_OUTAGE = "failover_outage_s"
"""The figure for the longest outage during a fault that was no proof against the system."""
FAILOVER_PROBLEM = "failover_problem"
"""The figure that has the warning or reason about that outage, under one of these three names."""
UNDECLARED_TOLERATES = "undeclared-tolerates"
"""A warning: the system does not declare that the rest must serve."""
UNPROVED_FAILOVER = "unproved-failover"
"""A warning: the outage has another excuse."""
UNDECIDED_FAILOVER = "undecided-failover"
"""The reason why the run is unknown."""
_OTHER_MEMBERS = "the members had been changed, so these nodes may not have been a quorum"
_ONLY_ISOLATED = (
    "their clients still wrote to an isolated node, and no other primary was seen: if the system "
    "does fail over, define `primaries`, or let the client look for the new primary"
)
_UNEXPLAINED = (
    "that was after the recovery bound, but is no proof: declare the operation, let the client "
    "return `Fail` or `Info` for errors, and use each key for longer"
)
_DECLARE_TOLERATES = (
    'if the system is replicated to survive that, declare `tolerates = "minority"` to have it '
    "checked; if not, `tolerates = 0`"
)


@dataclass(frozen=True, slots=True)
class _Problem:
    """An outage during an absence."""

    absence: Absence
    outage: Outage
    """Its `rows` are the failures, and `served_again_ns` is None if it never ended. It
    `outlasts_bound` if enough of the failures began after the recovery bound."""
    rule: Rule | None = None
    """The rule that applies instead of an anomaly; None if the system is to blame."""
    why: str = ""

    @property
    def only_warns(self) -> bool:
        return self.rule is Rule.OUTAGE_AT_END

    @property
    def name(self) -> str:
        """The name by which hunts recognise a problem that has a doubt."""
        if not self.only_warns:
            return UNDECIDED_FAILOVER
        has_declared = self.absence.is_tolerance_declared or self.absence.have_members_changed
        return UNPROVED_FAILOVER if has_declared else UNDECLARED_TOLERATES


def judge_failovers(service: Service) -> Iterator[Verdict]:
    """Yield the failover times, and a verdict on the worst outage.

    service: the history, with the recovery bound (`bound_s`), and masks of the operations of each
    kind (`kind_masks`) and of the clients of each node (`node_masks`).
    """
    quorum = Quorum.of(service.evidence.facts)
    if not (quorum.limits and service.node_masks):
        return  # the run did not record its quorum or its clients

    judge = _Judge(service)
    # An absence is identified by the joined ids of its faults. `times_s` has its failover time, and
    # `unfinished` has the absences during which some outage did not end.
    times_s: dict[str, float] = {}
    unfinished: set[str] = set()
    problems: list[_Problem] = []
    for absence in find_absences(service.faults, quorum):
        faults = ", ".join(absence.faults)
        time_s, new_problems = judge.examine(absence)
        problems += new_problems
        if time_s is not None:
            times_s.setdefault(faults, time_s)
        if any(problem.outage.served_again_ns is None for problem in new_problems):
            unfinished.add(faults)

    if by_fault := {faults: times_s[faults] for faults in times_s if faults not in unfinished}:
        # `figures` makes a verdict that only carries statistics.
        yield figures(failovers_s={**by_fault})
        if not unfinished:  # else the slowest failover has no known length
            yield figures(slowest_failover_s=max(by_fault.values()))
    if problems:
        yield _report_worst(service, problems)


def _rank(problem: _Problem) -> tuple[bool, float]:
    """Return a key that is highest for the worst outage.

    That is the first outage for which the system is to blame. If there is none, it is the longest
    one that makes the run unknown, or else the longest one that causes a warning.
    """
    return not problem.only_warns, math.inf if problem.rule is None else problem.outage.length_s


def _report_worst(service: Service, problems: Sequence[_Problem]) -> Verdict:
    """Return the verdict on the worst outage."""
    worst = max(problems, key=_rank)
    if worst.rule is None:
        return invalid([_build_anomaly(service, worst.absence, worst.outage)])

    text = f"{_write_headline(worst.absence, worst.outage)}; {worst.why}"
    stats: dict[str, Value] = {
        FAILOVER_OUTAGE: round(worst.outage.length_s, 3),
        FAILOVER_PROBLEM: {worst.name: text},
    }
    return worst.rule.apply(figures(**stats), text)


def read_failover_problem(verdict: Verdict) -> dict[str, str]:
    """Return the figure `FAILOVER_PROBLEM` of a verdict, which is empty if there was none."""
    problem = verdict.stats.get(FAILOVER_PROBLEM)
    return {name: str(text) for name, text in problem.items()} if isinstance(problem, dict) else {}


class _Judge:
    """Looks at the operations during the absences of one run."""

    def __init__(self, service: Service) -> None:
        self._service = service
        self._circumstances = Circumstances(service)
        usual_s = failover_s(service.evidence.facts, service.bound_s)
        # An outage is suspicious once it has lasted for two usual failovers, and for the share of
        # the recovery bound at which a hunt would doubt the run.
        suspicious_s = max(2 * usual_s, Rule.OPEN_OUTAGE["share"] * service.bound_s)
        self._least_outage_ns = min(suspicious_s * NS, service.bound_ns)
        """A shorter outage is a usual failover, and is not reported."""
        self._key_judge = KeyJudge(service)

    def examine(self, absence: Absence) -> tuple[float | None, Sequence[_Problem]]:
        """Return how many seconds the failover took in an absence, and the problems found in it.

        The time runs until the last kind and key stopped failing. It is None if the rest never took
        over. Outages of all operations come first, then those of kinds, then those of keys.
        """
        # `traffic.rows` are the operations during the absence, and `rest_rows` are the same without
        # the successes at isolated nodes. `keys` follows the consecutive failures of each key.
        traffic = Traffic(self._service, absence)
        keys = self._key_judge.track_streaks(traffic.rest_rows, absence.rest)
        problems = self._find_problems(absence, traffic, keys)
        if traffic.takeover_ns is None:
            return None, problems

        finished_ns = max(
            traffic.takeover_ns,
            *find_ends_of_initial_failures_ns(self._service, absence, traffic.rows),
            keys.find_last_failure_ns(self._service.bound_ns),
        )
        return round((finished_ns - absence.from_ns) / NS, 3), problems

    def _find_problems(
        self, absence: Absence, traffic: Traffic, keys: KeyFailover
    ) -> list[_Problem]:
        if absence.until_ns - absence.from_ns < self._least_outage_ns:
            return []

        # If clients stay with an isolated node, the rest may get no chance to answer. The
        # successes at isolated nodes then end outages too, so that the rest is not blamed.
        judged_rows = traffic.rows if traffic.clients_stay_isolated else traffic.rest_rows
        problems = [
            *self._judge_long_outages(absence, judged_rows, keys),
            *self._find_unreplaced_primary(absence, traffic),
        ]

        # If the run would still be valid, look for weaker signs that make it unknown.
        if all(problem.only_warns for problem in problems) and not self._may_have_lost_node:
            weak_signs = find_unexplained_failures(
                self._service, absence, traffic.rows, self._least_outage_ns
            )
            problems += [
                _Problem(absence, outage, Rule.UNPROVED_OUTAGE, _UNEXPLAINED)
                for outage in weak_signs
            ]
        return problems

    def _judge_long_outages(
        self, absence: Absence, in_absence: Integers, keys: KeyFailover
    ) -> Iterator[_Problem]:
        """Yield the outages that are too long for a usual failover."""
        outages: list[Outage] = []
        for kind in (None, *self._service.kind_masks):  # None stands for all operations together
            outages += find_outages(
                self._service, kind, absence, in_absence, least_ns=self._least_outage_ns
            )
        outages += self._key_judge.find_outages(absence, keys, self._least_outage_ns)

        for outage in outages:
            has_ended_in_time = outage.served_again_ns is not None and not outage.outlasts_bound
            if has_ended_in_time:
                continue
            if reason := self._find_excuse(absence, outage):
                yield _Problem(absence, outage, Rule.OUTAGE_AT_END, reason)
            elif outage.keys is not None and (doubt := self._key_judge.find_doubt(absence, outage)):
                yield _Problem(absence, outage, *doubt)  # failures of some keys are a weaker proof
            else:
                yield _Problem(absence, outage)

    @cached_property
    def _may_have_lost_node(self) -> bool:
        """Whether more nodes may have been away than the faults took."""
        rules = (Rule.ENDED_DAEMON, Rule.RESTARTED_DAEMON)
        exits = recorded_rules(self._service.evidence.notes, *rules)
        return any(exits) or bool(self._circumstances.nodes.left_cluster)

    def _find_unreplaced_primary(self, absence: Absence, traffic: Traffic) -> Iterator[_Problem]:
        """Yield a problem if only isolated nodes took writes until after the bound."""
        service = self._service
        writes = traffic.isolated_writes
        from_ns = absence.find_bound_start_ns(service.bound_ns)
        if not absence.is_tolerance_declared or not service.outlasts_bound(writes, from_ns):
            return

        # These writes succeeded, but not at the rest. Present them as an outage of the rest, so
        # that they are reported like the other problems.
        outage = service.build_outage(
            "write",
            None,
            writes,
            to_period(absence),
            from_ns,
            served_again_ns=traffic.takeover_ns,
            chance=0.0,
        )
        yield _Problem(absence, outage, Rule.UNPROVED_OUTAGE, _ONLY_ISOLATED)

    def _find_excuse(self, absence: Absence, outage: Outage) -> str | None:
        """Return why an outage is no proof against the system."""
        service = self._service
        if not absence.is_tolerance_declared:
            return _OTHER_MEMBERS if absence.have_members_changed else _DECLARE_TOLERATES
        if not outage.outlasts_bound:
            return f"the fault was too short to test the recovery bound of {service.bound_s:g} s"

        # If an earlier fault hit the rest, it first gets one bound to recover from that, and then
        # one for the failover. Only failures after both are proof.
        from_ns = max(outage.from_ns, absence.find_bound_start_ns(service.bound_ns))
        late = outage.rows[service.started_ns[outage.rows] >= from_ns + service.bound_ns]
        if len(late) < MIN_ATTEMPTS:
            return "the other nodes may still have been recovering from an earlier fault"
        if not all(
            service.select_clients([node])[late].any() for node in self._list_nodes_to_ask(absence)
        ):
            return "not every other node was asked after the recovery bound: raise --concurrency"

        # Use the exemptions for whole kinds, not those for keys. What excuses a key after healing,
        # such as a wiped node, is already counted in the absence.
        run = self._circumstances
        exemption = find_exemption(run, replace(outage, keys=None))
        if exemption or run.nodes.exited or run.nodes.down or self._may_have_lost_node:
            return "another node may have exited or left"
        return None

    def _list_nodes_to_ask(self, absence: Absence) -> Collection[str]:
        """Return the nodes of the rest that accept clients, even those that got no client."""
        nodes = Facts(self._service.evidence.facts).client_nodes
        return absence.rest.intersection(map(str, nodes or ()))


def _write_headline(absence: Absence, outage: Outage) -> str:
    place = f"at {', '.join(sorted(absence.rest))}"
    match outage.keys:
        case [key]:
            place = f"on the key {canonical(key)} {place}"
        case [key, *others]:
            place = f"on {1 + len(others):,} keys in turn ({canonical(key)}, ...) {place}"
    return (
        f"no {outage.kind or 'operation'} succeeded {place} for "
        f"{outage.length_s:.1f} s while only {', '.join(sorted(absence.away))} "
        f"{'was' if len(absence.away) == 1 else 'were'} away ({', '.join(absence.faults)})"
    )


def _build_anomaly(service: Service, absence: Absence, outage: Outage) -> Anomaly:
    rows = outage.rows
    return Anomaly(
        name=NO_FAILOVER,
        explanation=(
            f"{_write_headline(absence, outage)}, which the system declares that it tolerates; "
            f"{len(rows):,} were tried; the recovery bound is {service.bound_s:g} s"
            f"{describe_errors(service, rows)}"
        ),
        operations=choose_examples(service, rows),
        scope=OutageScope(kind=outage.kind, is_of_one_key=len(outage.keys or ()) == 1),
        prompt_refusals=count_prompt_refusals(service, rows)
        if outage.served_again_ns is None
        else 0,
    )
