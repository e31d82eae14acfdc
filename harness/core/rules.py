"""The table of rules: every way in which a verdict can differ from what the operations show.

A checker compares evidence with a guarantee. Whatever else excuses an anomaly, or keeps a verdict
from being valid, is a row of `Rule`, with its reason and its thresholds. A rule that applies is
recorded in the verdict, so result.json and the reports name it. The manual's table is generated
from the rows. `core/anomalies.py` lists the anomalies to which some rules are limited.

The rows are in the order in which they apply. Checkers apply the rules of `Stage.CHECKER`
themselves, and `verdicts/judge.py` then goes through those of the next stages.
`Rule.NAME.apply(verdict, text)` applies a rule, and `Rule.NAME["share"]` returns its threshold
named "share". If a rule applies during the run, the controller writes its record into the journal,
where `recorded_rules` finds it.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Any, Protocol, Self

from splitbrain.core.journal import Note

_ENDED_IN_OLDER_RUNS = re.compile(r"the daemon (.+) had died by itself")
"""Releases up to 0.3.0 recorded `ENDED_DAEMON` as a note with this text, and no rule name."""


class Stage(Enum):
    """Who applies a rule."""

    CHECKER = "Within checkers"
    VERDICT = "For each verdict"
    RUN = "For all verdicts together"
    RESULT = "For the result"
    FILE = "For history files"
    HUNT = "For hunts"


class Action(Enum):
    """What a rule does to a verdict."""

    EXCUSE = "excused"
    """Something does not count, and the verdict may be valid."""
    WARN = "warning"
    """Like EXCUSE, but the report shows a warning."""
    DOUBT = "not valid"
    """Valid becomes unknown; anomalies stay."""
    WITHDRAW = "withdrawn"
    """Anomalies do not count, and the verdict is unknown unless others remain."""
    KEEP = "invalid"
    """Anomalies that were found earlier still count, although the evidence no longer shows them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AppliedRule:
    """The record that a rule excused something, or kept a verdict from being valid."""

    rule: str
    """The name of the rule, such as "lost-log"."""
    text: str
    """What it applied to, in one line."""
    excused: str | None = None
    """The name of the anomaly that would have been reported without it."""
    checker: str | None = None
    """In the list of a whole result, the checker whose verdict has this record."""
    node: str | None = None
    """The node that it is about, if that is recorded."""
    daemon: str | None = None
    """The daemon or log on that node."""

    def to_note(self, time_ns: int) -> Note:
        """Return this record as a note for the journal."""
        data = {"node": self.node, "daemon": self.daemon}
        return Note(text=self.text, time_ns=time_ns, level="warning", data=data, gap=self.rule)


class Row:
    """The definition of a rule.

    reason: the explanation for the manual. It is a format string, in which a field such as {share}
    is replaced by the threshold of that name.
    """

    def __init__(self, stage: Stage, action: Action, reason: str, **thresholds: float) -> None:
        self.stage = stage
        self.action = action
        self.reason = reason.format(**thresholds)
        self.thresholds = thresholds


class _Verdict(Protocol):
    """What rules use of a `Verdict`. Its module builds on this one, and so cannot be imported."""

    @property
    def anomalies(self) -> Sequence[Any]: ...
    def with_rules(self, records: Iterable[AppliedRule]) -> Self: ...
    def with_only_reason(self, reason: str) -> Self: ...
    def without(self, anomalies: Sequence[Any]) -> Self: ...


class Rule(Enum):
    """The rules. Users see their names as `str` returns them, such as "lost-log"."""

    # Checkers apply these. First, the load:
    TOO_LITTLE_LOAD = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "Too few operations succeeded during or after faults, or no two overlapped on a key. Or "
        "the controller was paused for most of the load, and for at least {pause_s} s.",
        pause_s=5,  # a busy machine can cause shorter pauses
    )
    NOTHING_COULD_SERVE = Row(
        Stage.CHECKER,
        Action.EXCUSE,
        "Too few operations succeeded during faults, but none could have. Each fault stopped the "
        "whole system or a whole role, made all its disks fail, or cut it off from another role.",
    )
    UNCONTENDED_LOAD = Row(
        Stage.CHECKER,
        Action.WARN,
        "No operations overlapped on a key, under a load that you chose.",
    )
    FAILING_OPERATION = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "A kind of operation never succeeded, or rarely succeeded even without faults. Rarely "
        "means in under {share:.0%} of at least {tried} attempts, and fewer than {enough} times.",
        enough=100,
        share=0.05,
        tried=20,
    )
    HINDERED_OPERATION = Row(
        Stage.CHECKER,
        Action.WARN,
        "A kind of operation rarely succeeded, but faults may explain that. A failing `delete` in "
        "the `register` workload also gets only this warning.",
    )
    UNREAD_WRITES = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "At least {operations} writes succeeded, and their keys were never read. Or the load "
        "read at least {operations} times, but only keys that nobody wrote.",
        operations=20,
    )
    UNFINISHED_READS = Row(
        Stage.CHECKER, Action.DOUBT, "The final reads had no time for some of the written keys."
    )
    UNREAD_SERVER = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "Several servers took turns in answering reads, and the final reads could not reach one.",
    )
    UNCONFIRMED_WRITES = Row(
        Stage.CHECKER,
        Action.WARN,
        "Writes were never read back, but the run's checkers may see them elsewhere, such as in "
        "dumps.",
    )
    REFUSED_VALUES = Row(
        Stage.CHECKER,
        Action.WARN,
        "Before any fault, at least {values} writes failed, each larger than every successful "
        "write. The system's `max_value_bytes` may be too high.",
        values=3,
    )
    UNREACHED_NODE = Row(
        Stage.CHECKER,
        Action.WARN,
        "A node never sent its clients a packet, although {operations} of their operations "
        "succeeded.",
        operations=10,
    )
    UNWATCHED_PARTITION = Row(
        Stage.CHECKER, Action.WARN, "Packets may have got around a partition without being seen."
    )
    PROBABLE_MISTAKE = Row(
        Stage.CHECKER,
        Action.WARN,
        "A guard noticed that the test may check less than it seems to. With "
        "`--splitbrain-strict`, the test fails.",
    )
    SKIPPED_COMMAND = Row(Stage.CHECKER, Action.DOUBT, "A test command never ran to its end.")
    NO_GOAL_REACHED = Row(
        Stage.CHECKER, Action.DOUBT, "The test commands declare goals, and reached none."
    )

    # Faults:
    MISSED_FAULTS = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "At least {faults} planned faults were missed, and they were more than {share:.0%} of "
        "all. Or a requested kind of fault, or a pause at a named pause point, never took hold.",
        share=0.5,
        faults=3,
    )
    UNMET_FAULTS = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "Faults took hold, but the system met none of them, as when it never writes to a full "
        "disk.",
    )
    UNFINISHED_SCHEDULE = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "The load ended before a fault of your schedule took hold.",
    )
    UNFINISHED_UPGRADE = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "A step of `--upgrade-to` was missed, or never reached.",
    )
    UNPROVED_BUILD = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "An upgrade changed nothing that its nodes run, or a node still runs a replaced file.",
    )
    MISSED_SCHEDULE = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "More than {share:.0%} of the faults of your schedule were missed.",
        share=0.5,
    )
    PARTIAL_SCHEDULE = Row(
        Stage.CHECKER,
        Action.WARN,
        "A fault of your schedule was missed, or lasted less than {share:.0%} of its duration. Or "
        "a requested kind of fault did not reach the system, or a part of it.",
        share=0.5,
    )
    EXCESSIVE_MEMORY_LOSS = Row(
        Stage.CHECKER, Action.WARN, "Your faults exceeded `tolerates_memory_loss`."
    )
    BYPASSED_FAULT = Row(
        Stage.CHECKER, Action.DOUBT, "A fault was injected, but the system escaped it."
    )
    UNCERTAIN_HEALING = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "A fault was not healed, or a node healed itself at an unknown time.",
    )

    # Daemons and their logs:
    REPORTED_DAMAGE = Row(
        Stage.CHECKER,
        Action.WARN,
        "An error or a log reports damaged data, and no fault explains that.",
    )
    EXPLAINED_DAMAGE = Row(
        Stage.CHECKER,
        Action.EXCUSE,
        "An error or a log reports damaged data, and a fault did damage files. A log may also "
        "report damage after a power cut or disk error on its node, or a repair after a crash.",
    )
    EXPLAINED_CRASH = Row(
        Stage.CHECKER,
        Action.EXCUSE,
        "A stack trace shows an error that a fault causes, or a daemon aborted within {lines} log "
        "lines of an injected disk error.",
        lines=100,
    )
    ORDINARY_LINE = Row(
        Stage.CHECKER,
        Action.EXCUSE,
        "A log line looks like a crash, but the system declares it ordinary, or it only reports a "
        "client's disconnection.",
    )
    SURVIVED_TRACE = Row(Stage.CHECKER, Action.WARN, "A daemon logged a stack trace and went on.")
    NEVER_STARTED = Row(
        Stage.CHECKER,
        Action.WITHDRAW,
        "A daemon crashed before any client had reached the system, which may be set up wrongly.",
    )
    RESTARTED_DAEMON = Row(
        Stage.CHECKER,
        Action.WARN,
        "A daemon exited and was restarted. After the load, splitbrain restarts it only if a "
        "fault explains the exit, by hitting its disk, clock, resources or membership. A "
        "disturbed start also counts: within {start_s} s of starting, the daemon was delayed or "
        "could not reach its peers.",
        start_s=3,
    )
    RESOURCE_LEAK = Row(
        Stage.CHECKER,
        Action.WARN,
        "A daemon's descriptors or threads kept growing from fault to fault. Over the last two "
        "thirds of the faults, their number doubled and rose by at least {growth} plus "
        "{per_client} per client.",
        growth=30,
        per_client=2,
    )
    FORCED_STOP = Row(
        Stage.CHECKER,
        Action.WARN,
        "Stopping a daemon needed SIGKILL, but no `grace_s` was set, or a fault slowed its node.",
    )
    ENDED_DAEMON = Row(
        Stage.CHECKER,
        Action.WARN,
        "A daemon exited, but is not blamed, for example because a fault damaged its files.",
    )

    # Recovery:
    UNPROVED_OUTAGE = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "Something still failed, but the run cannot blame the system or a fault; the report says "
        "why. Blame needs {attempts} failures after the recovery bound, failures all through it, "
        "or [a clearly worse share](../concepts/final-phase.md#how-shares-are-compared).",
        worse_share=0.04,  # a share is worse if it exceeds about twice the earlier one by this
        false_alarms=1e-4,  # the probability below which a worse share is blamed
        attempts=3,
        gap_share=1 / 3,  # of the bound: how far apart failures "all through it" may be
        chance=1e-9,  # of a coincidence during the load; a hunt looks at millions of series
    )
    UNTESTED_RECOVERY = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "A test records its own calls, and none succeeded after the last fault was healed.",
    )
    EXPLAINED_OUTAGE = Row(
        Stage.CHECKER,
        Action.EXCUSE,
        "A node no longer serves, but it was removed, or as many nodes serve as before the faults. "
        "Or a fault has damaged its files.",
    )
    EXCUSED_KEYS = Row(
        Stage.CHECKER,
        Action.WARN,
        "Some keys cannot be read, but they were deleted, and this client returns `Fail` for "
        "missing keys.",
    )
    OUTAGE_AT_END = Row(
        Stage.CHECKER,
        Action.WARN,
        "Operations failed at the end, but were normal refusals (such as a sold-out item) or "
        "could not be retried. Or declared refusals stayed clearly more frequent than before the "
        "faults. Or healthy nodes did not serve during a fault, but `tolerates` is undeclared or "
        "the evidence is too weak.",
    )
    LASTING_DEGRADATION = Row(
        Stage.CHECKER,
        Action.WARN,
        "The system stayed slow for {calm_s} s or more beyond the recovery bound. Throughput was "
        "{throughput_factor} times lower than before the faults, or a median latency was "
        "{latency_factor} times higher. Earlier latencies count as at least {floor_ms} ms. If "
        "this machine became overloaded, both factors are multiplied by {overload_factor}.",
        calm_s=2,
        throughput_factor=3,
        latency_factor=4,
        floor_ms=4,
        overload_factor=2,
    )
    SLOW_NODE_OUTAGE = Row(
        Stage.CHECKER,
        Action.WARN,
        "One slow node stopped all writes, although the system should manage without it. The "
        "outage must last {failovers} times `failover_s` (at least {outage_s} s), or the recovery "
        "bound if that is shorter. Overload multiplies this time by {overload_factor}.",
        failovers=3,
        outage_s=5,
        overload_factor=2,
    )
    DOWN_DAEMON = Row(Stage.CHECKER, Action.DOUBT, "A daemon stays down, and may not be to blame.")

    # Any checker:
    DECLARED_WEAKNESS = Row(
        Stage.CHECKER,
        Action.WARN,
        "Writes were lost or nodes disagree at the end, but the system's `facts` allow that.",
    )
    NOT_CHECKED = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "A checker crashed, reached a limit, was interrupted, or lacked the evidence that it "
        "needs.",
    )
    FOREIGN_CHECKER = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "A stored run or a file names a checker or model that is not built in. Such code is "
        "imported only if you name it.",
    )
    UNDECIDED = Row(
        Stage.CHECKER,
        Action.DOUBT,
        "A checker could not decide, and says why.",
    )

    # `rule_steps.py` applies these to the verdict of each checker.
    MISSING_EVIDENCE = Row(
        Stage.VERDICT,
        Action.DOUBT,
        "Some of the run's evidence is missing or was changed. If all checkers need it, none runs.",
    )
    LOST_LOG = Row(Stage.VERDICT, Action.DOUBT, "Part of a daemon's log file could not be copied.")
    LOST_OBSERVATION = Row(
        Stage.VERDICT,
        Action.WITHDRAW,
        "splitbrain could not read or store an assertion or a pushed message, so an apparent loss "
        "may be its own.",
    )
    DISTURBED_DAEMONS = Row(
        Stage.VERDICT,
        Action.WITHDRAW,
        "splitbrain may have harmed the daemons by accident.",
    )
    LEFTOVER_DATA = Row(
        Stage.VERDICT, Action.WITHDRAW, "The daemons used data from before the run."
    )
    NOT_PROMISED = Row(
        Stage.VERDICT,
        Action.WITHDRAW,
        "The system does not promise what the checker tests. To count its anomalies anyway, name "
        "it with `--checker`.",
    )
    TOO_FEW_SAMPLES = Row(
        Stage.VERDICT,
        Action.WITHDRAW,
        "A time limit was missed, but too few requests were measured to rule out chance. The "
        "usual minimum is {samples}.",
        samples=20,
    )
    # A busy machine can make a correct system look slow. The next four rules allow for that, each
    # for another kind of time limit.
    OVERLOAD_IN_TIMING = Row(
        Stage.VERDICT,
        Action.WITHDRAW,
        "A timing objective was missed while this machine was overloaded.",
    )
    OVERLOAD = Row(
        Stage.VERDICT,
        Action.WITHDRAW,
        "A short time limit was missed, and this machine was overloaded at some point after the "
        "load began.",
    )
    OVERLOAD_IN_RECOVERY = Row(
        Stage.VERDICT,
        Action.WITHDRAW,
        "This machine was overloaded for {share:.0%} of the recovery bound. Overload excuses "
        "neither an exited daemon nor prompt refusals: an outage counts if at least {refusals} "
        "operations, and {refused_share:.0%} of all that failed, were refused within {prompt_s} "
        "s.",
        share=0.25,
        refusals=50,
        refused_share=0.8,
        prompt_s=0.5,
    )
    OVERLOAD_IN_SETTLING = Row(
        Stage.VERDICT,
        Action.WITHDRAW,
        "This machine was overloaded for {share:.0%} of the recovery bound, and the system did "
        "not report that it had settled.",
        share=0.25,
    )
    STILL_DRAINING = Row(
        Stage.VERDICT,
        Action.WITHDRAW,
        "A checker rejects the final reads, but the system was still working off a backlog after "
        "{bounds} more recovery bounds, or when the run was stopped.",
        bounds=4,
    )
    SHORTENED_WAIT = Row(
        Stage.VERDICT,
        Action.WITHDRAW,
        "A checker rejects the final state, but the system had not settled, and a hunt stopped "
        "waiting before its `settle_limit_s`.",
    )
    UNFIT_CLIENT = Row(
        Stage.VERDICT,
        Action.WITHDRAW,
        "The client seems written for another workload. One kind of operation never worked, and "
        "at least {operations} attempts returned the wrong type or raised an error such as "
        "`TypeError`.",
        operations=3,
    )

    # `rule_steps.py` applies these to all verdicts together.
    FOUND_EARLIER = Row(
        Stage.RUN,
        Action.KEEP,
        "A stored run has lost evidence. The anomalies that were found before that remain.",
    )
    INCOMPLETE_RUN = Row(
        Stage.RUN, Action.DOUBT, "Evidence is missing, even if no checker depends on it."
    )
    FAILED_PLUGIN = Row(
        Stage.RUN, Action.DOUBT, "Your own code failed during the run or its checks."
    )

    # `judge.py` applies these last.
    ENDED_EARLY = Row(
        Stage.RESULT,
        Action.DOUBT,
        "The run or hunt was interrupted, failed, or has not ended; or the test that drove the "
        "run failed.",
    )
    NOTHING_CHECKED = Row(Stage.RESULT, Action.DOUBT, "No checker gave more than statistics.")

    # `history_file.py` applies these, since it has to guess what a file means.
    UNFIT_OPERATIONS = Row(
        Stage.FILE,
        Action.DOUBT,
        "Some operations do not have the form that the checker expects, and were left out.",
    )
    DOUBTFUL_FILE = Row(
        Stage.FILE,
        Action.DOUBT,
        "The file contradicts itself in details that checkers do not see, such as etcd's "
        "revisions.",
    )
    NOTHING_CHANGED = Row(
        Stage.FILE,
        Action.DOUBT,
        "Every change failed, or there are only reads: any system would pass.",
    )
    # Elle is Jepsen's checker for transactions.
    ALLOWED_BY_ELLE = Row(
        Stage.FILE,
        Action.WITHDRAW,
        "The model that the Jepsen test names allows the anomaly, as Elle defines that model.",
    )
    NO_TRANSFERS = Row(
        Stage.FILE,
        Action.WITHDRAW,
        "Reads have different totals, but nothing shows that their values are account balances.",
    )
    EVIDENT_READING = Row(
        Stage.FILE,
        Action.EXCUSE,
        "The reads show that the first interpretation of the file was wrong, so it is judged by "
        "another.",
    )
    OTHER_READING = Row(
        Stage.FILE,
        Action.WITHDRAW,
        "The anomaly disappears under another plausible interpretation of the file.",
    )
    STRICTER_READING = Row(
        Stage.FILE,
        Action.DOUBT,
        "The history is valid only if parts of its answers are ignored, such as those of deletes.",
    )

    # Hunts apply these. They keep a hunt that found no anomaly from counting as valid.
    OPEN_OUTAGE = Row(
        Stage.HUNT,
        Action.DOUBT,
        "A run had an unproved outage, such as failures at its end for {share:.0%} of the "
        "recovery bound. Up to {repetitions} repetitions neither proved nor cleared it. One "
        "repetition that recovers clears it; {recoveries} are needed if the outage never ended.",
        share=1 / 3,
        repetitions=3,
        recoveries=2,
    )
    FEW_VERDICTS = Row(
        Stage.HUNT, Action.DOUBT, "Less than {share:.0%} of the runs had a verdict.", share=0.2
    )
    LOST_WORKERS = Row(Stage.HUNT, Action.DOUBT, "All workers were lost.")
    NO_FAULTS = Row(
        Stage.HUNT,
        Action.DOUBT,
        "Faults were requested, but none took hold in a run with a verdict.",
    )
    UNFIT_SERVICE = Row(
        Stage.HUNT,
        Action.DOUBT,
        "An attached service was left in a state that allows no further run.",
    )
    UNDECIDED_FINDING = Row(
        Stage.HUNT,
        Action.DOUBT,
        "An earlier finding was retried, and the runs did not show whether it is still there.",
    )
    UNDECIDED_IMAGE = Row(
        Stage.HUNT,
        Action.DOUBT,
        "A crash image has failed, and a real kill or a second run there has not repeated that.",
    )

    @classmethod
    def of(cls, stage: Stage) -> Sequence[Rule]:
        """Return the rules of a stage, in their order."""
        return [rule for rule in cls if rule.value.stage is stage]

    @classmethod
    def named(cls, name: str) -> Rule:
        """Return the rule that users know by this name. Raises: KeyError."""
        return cls[name.upper().replace("-", "_")]

    def __str__(self) -> str:
        return self.name.lower().replace("_", "-")

    def __getitem__(self, threshold: str) -> float:
        return self.value.thresholds[threshold]

    def record(
        self,
        text: str,
        excused: str | None = None,
        *,
        node: str | None = None,
        daemon: str | None = None,
    ) -> AppliedRule:
        """Return the record that this rule applied. excused: the name of an anomaly."""
        return AppliedRule(rule=str(self), text=text, excused=excused, node=node, daemon=daemon)

    def apply[V: _Verdict](self, verdict: V, *texts: str, excused: str | None = None) -> V:
        """Return the verdict after this rule's action, with a record for each text.

        texts: one line for each case to which the rule applies. Without any, nothing changes.
        excused: the name of the anomaly that would have been reported without this rule. It is
        dropped if the rule lets a verdict stay valid. Users' scripts search the output for the
        names of anomalies, and must not find one in a valid run.
        """
        if not texts:
            return verdict
        if self.value.action in (Action.EXCUSE, Action.WARN):
            excused = None
        return verdict.with_rules(self.record(text, excused) for text in texts)

    def discard[V: _Verdict](self, verdict: V, text: str) -> V:
        """Replace a meaningless verdict by an unknown one, without anomalies or statistics."""
        verdict = verdict.with_only_reason(text)
        return self.withdraw(verdict, text) if verdict.anomalies else self.apply(verdict, text)

    def withdraw[V: _Verdict](
        self, verdict: V, text: str, anomalies: Sequence[Any] | None = None
    ) -> V:
        """Return the verdict without these anomalies, by default all, and with records of them."""
        anomalies = verdict.anomalies if anomalies is None else anomalies
        if not anomalies:
            return verdict
        verdict = verdict.without(anomalies)
        for name in dict.fromkeys(anomaly.name for anomaly in anomalies):
            verdict = self.apply(verdict, text, excused=name)
        return verdict


def recorded_rules(notes: Iterable[tuple[int, Note]], *rules: Rule) -> Iterator[AppliedRule]:
    """Yield the records of these rules that the notes of a journal contain."""
    by_name: dict[str | None, Rule] = {str(rule): rule for rule in rules}
    for _, note in notes:
        # A note that records a rule has the rule's name in its field `gap`.
        rule = by_name.get(note.gap)
        data = note.data
        if rule is not None and isinstance(data, dict):
            yield rule.record(note.text, node=data.get("node"), daemon=data.get("daemon"))
        elif Rule.ENDED_DAEMON in rules and (match := _ENDED_IN_OLDER_RUNS.fullmatch(note.text)):
            text = f"{note.node}: {note.text}"
            yield Rule.ENDED_DAEMON.record(text, node=note.node, daemon=match[1])
