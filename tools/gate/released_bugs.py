"""Bugs that were really released, and the evidence by which a failure counts as one of them.

Only the measurement in `recall.py` may read this: nothing that chooses a load or faults.
"""

import re
from dataclasses import dataclass
from fnmatch import fnmatchcase

from splitbrain.core.fault_history import fault_lives
from splitbrain.core.run import RunResult
from splitbrain.core.value import canonical
from splitbrain.core.verdict import found_anomalies

DEBIAN = "Debian"
"""In place of a release: the one that is installed, as NATS 2.9.10 is on Debian 12."""
_CRASH = "kill|stop|restart|reboot|power|file-crash|file-power|failpoint|image-crash|image-power"
_POWER = "power|file-power|image-power"
_LOSS = ("*: lost-write", "*: lost-element", "*: lost-message")
_TOTAL_LOSS = "recovery: total-loss"
_DIVERGED = ("convergence: diverged-replicas",)
_DAMAGE = 'corruption|disk(?! .*"shape": ?"slow")|wipe'
_MEMBERS_AGREE = "!^anomaly .*(diverged-replicas|inconsistent-revisions)"
_ETCD = "https://github.com/etcd-io/etcd/issues"
_APACHE = "https://issues.apache.org/jira/browse"
_JEPSEN = "https://jepsen.io/analyses"


@dataclass(frozen=True, slots=True, kw_only=True)
class ReleasedBug:
    """A bug with a public report."""

    number: int
    system: str
    title: str
    source: str
    affected: str | None
    """A release that has it; None if none can be run."""
    repaired: str | None = None
    failures: tuple[str, ...]
    """Patterns for "checker: anomaly", one of which a run must have."""
    says: str = ""
    """A regular expression that the explanation of that anomaly must contain."""
    has: tuple[str, ...] = ()
    """Regular expressions that must all be found in the run's `circumstances`; one that begins with
    "!" must not."""
    miss: str = ""
    """Why hunts may miss it, and what they would need."""

    @property
    def names(self) -> tuple[str, str]:
        return str(self.number), self.system

    def fits(self, run: RunResult) -> bool:
        """Return whether a run has the anomaly of the report, under its circumstances."""
        has_anomaly = any(
            any(fnmatchcase(f"{checker}: {anomaly.name}", one) for one in self.failures)
            and re.search(self.says, anomaly.explanation)
            for checker, anomaly in found_anomalies(run.verdicts)
        )
        text = circumstances(run) if has_anomaly else ""
        return has_anomaly and all(
            bool(re.search(one.removeprefix("!"), text, re.MULTILINE)) != one.startswith("!")
            for one in self.has
        )


def circumstances(run: RunResult) -> str:
    """Return a run's nodes, anomalies, options, faults that took hold and logs, as lines."""
    plan, evidence = run.plan, run.evidence
    assert plan is not None
    held = {life.id for life in fault_lives(evidence.faults) if life.took_hold}
    lines = [
        f"nodes {plan.node_count}",
        f"workload {plan.workload}",
        *(f"anomaly {name}: {one.name}" for name, one in found_anomalies(run.verdicts)),
        *(f"option {name}={canonical(value)}" for name, value in plan.options.items()),
        *(f"parameter {name}={canonical(value)}" for name, value in plan.parameters.items()),
        *(
            f"fault {fault.kind} {canonical({**fault.params})}"
            for fault in run.schedule or ()
            if fault.id in held
        ),
        *("".join(log.pieces()) for log in evidence.logs or ()),
    ]
    return "\n".join(lines)


def _fault(kinds: str) -> str:
    return f"^fault ({kinds}) "


def _no_fault(*kinds: str) -> str:
    return f"!{_fault('|'.join(kinds))}"


BUGS: tuple[ReleasedBug, ...] = (
    ReleasedBug(
        number=1, system="etcd", title="a member skips an entry",
        source=f"{_ETCD}/13766", affected="3.5.0", repaired="3.5.37",
        failures=_DIVERGED,
        has=(_fault(_CRASH), "!^fault admin .*defrag", "!defragmenting", "!permission denied"),
        miss="A kill must fall between two steps of a commit, which takes many crashes at "
        "thousands of writes a second.",
    ),
    ReleasedBug(
        number=2, system="etcd", title="a single node loses writes",
        source=f"{_ETCD}/14370", affected="3.5.0", repaired="3.5.37",
        failures=(*_LOSS, "*: stale-read"),
        has=("^nodes 1$", _fault(_CRASH), _no_fault(_DAMAGE)),
        miss="A single node must crash at a write of its log, while its replies get out.",
    ),
    ReleasedBug(
        number=3, system="etcd", title="revisions diverge",
        source=f"{_ETCD}/14685", affected="3.5.0", repaired="3.5.37",
        failures=_DIVERGED,
        says="the revision is", has=("defragmenting", _fault(_CRASH)),
    ),
    ReleasedBug(
        number=4, system="etcd", title="a read transaction panics",
        source=f"{_ETCD}/14110", affected="3.5.0", repaired="3.5.37",
        failures=("logs: crash-in-log",), says="unexpected error during txn",
        miss="A client must give up a read-only transaction while it runs, which takes some "
        "hundred cancelled requests.",
    ),
    ReleasedBug(
        number=5, system="etcd", title="a new member diverges",
        source=f"{_ETCD}/14571", affected="3.5.5", repaired="3.5.37",
        failures=_DIVERGED,
        has=("^option authentication=true", "applied snapshot", "permission denied"),
        miss="A member without data must get a snapshot, which takes 5,000 writes before it joins.",
    ),
    ReleasedBug(
        number=6, system="etcd", title="a progress notice comes early",
        source=f"{_ETCD}/15220", affected="3.5.0", repaired="3.5.37",
        failures=("watch: early-progress",),
    ),
    ReleasedBug(
        number=7, system="etcd", title="a watch goes back",
        source=f"{_ETCD}/15271", affected="3.5.0", repaired="3.5.37",
        failures=("log: *nonmonotonic-poll", "watch: nonmonotonic-watch"),
        has=("applied snapshot", _MEMBERS_AGREE),
        miss="A member with watches must be cut off for 5,000 writes, without a compaction.",
    ),
    ReleasedBug(
        number=8, system="etcd", title="a watch loses events",
        source=f"{_ETCD}/17529", affected="3.5.0", repaired="3.5.37",
        failures=("watch: lost-event",),
        has=("finished scheduled compaction", _MEMBERS_AGREE),
    ),
    ReleasedBug(
        number=10, system="etcd", title="a delete event is dropped",
        source=f"{_ETCD}/18089", affected="3.5.0", repaired="3.5.37",
        failures=("watch: lost-deletion",),
        says=r"from revision (\d+) skipped a deletion at revision \1,",
        has=(_MEMBERS_AGREE,),
        miss="A watch must start at a deletion that is also the revision of a compaction.",
    ),
    ReleasedBug(
        number=12, system="etcd", title="a future watch gets old events",
        source=f"{_ETCD}/20221", affected="3.5.0", repaired="3.5.37",
        failures=("watch: event-before-start", "watch: progress-before-start"),
    ),
    ReleasedBug(
        number=13, system="etcd", title="reads are stale",
        source=f"{_ETCD}/20418", affected="3.5.0", repaired="3.5.37",
        failures=("*: stale-read",),
        has=(_fault("pause"), "!^nodes 1$"),
        miss="A leader must be paused within a read, and deposed meanwhile; it takes many more "
        "pauses.",
    ),
    ReleasedBug(
        number=15, system="postgres", title="serializable has G2-item",
        source=f"{_JEPSEN}/postgresql-12.3", affected="12.3", repaired="13.2",
        failures=("list-append: G2-item",),
        has=("!^option isolation=.(?!serializable)",),
        miss="It needs `list-append`, which only a few runs of a hunt have.",
    ),
    ReleasedBug(
        number=16, system="postgres", title="serializable has G2-item again",
        source="https://hackorum.dev/topics/139733", affected="18.4",
        failures=("list-append: G2-item",),
        has=("!^option isolation=.(?!serializable)",),
        miss="We do not know its cause. Our transactions are like its own, but a hunt has only "
        "about a minute of them without faults.",
    ),
    ReleasedBug(
        number=17, system="nats", title="a stream vanishes",
        source=f"{_JEPSEN}/nats-2.12.1", affected="2.10.22", repaired="2.10.23",
        failures=(_TOTAL_LOSS,),
        has=(_fault(_CRASH), _no_fault(_POWER, _DAMAGE)),
        miss="It needs many runs with crashes alone, since a power cut would explain it too.",
    ),
    ReleasedBug(
        number=18, system="nats", title="one damaged file loses messages",
        source=f"{_JEPSEN}/nats-2.12.1", affected="2.12.1",
        failures=(*_LOSS, _TOTAL_LOSS),
        has=(_fault("corruption"), "!^nodes 1$", _no_fault(_POWER)),
        miss="A bit must flip in a message on a follower, which must then lead. Most flips "
        "hit other data, and a hunt has few runs with damaged files.",
    ),
    ReleasedBug(
        number=19, system="nats", title="messages are acknowledged before a sync",
        source=f"{_JEPSEN}/nats-2.12.1", affected="2.12.1",
        failures=(*_LOSS, _TOTAL_LOSS),
        has=(_fault(_POWER), _no_fault(_DAMAGE)),
    ),
    ReleasedBug(
        number=21, system="nats", title="two compare-and-sets win",
        source="https://github.com/nats-io/nats-server/issues/4320",
        affected=DEBIAN, repaired="2.9.25",
        failures=("linearizable*: lost-update",),
        has=(_no_fault(_POWER, _DAMAGE),),
    ),
    ReleasedBug(
        number=22, system="zookeeper", title="commits are lost",
        source=f"{_APACHE}/ZOOKEEPER-4785", affected="3.9.1", repaired="3.9.2",
        failures=_LOSS,
        has=(_fault(_CRASH), "!^nodes 1$", _no_fault(_DAMAGE)),
        miss="It needs several crashes in a certain order, each between two writes of a follower "
        "that catches up. The finding `zookeeper-lost-transactions` has them; random faults "
        "would need far more than the few runs of a hunt.",
    ),
    ReleasedBug(
        number=24, system="zookeeper", title="an ephemeral node stays",
        source=f"{_APACHE}/ZOOKEEPER-2355", affected="3.4.10", repaired="3.4.11",
        failures=(*_DIVERGED, "leases: outlived-lease"), says="/leased|still has the items",
        has=("^workload leases", "!^nodes 1$", _no_fault(_DAMAGE)),
        miss="A follower's link must fail a second time while it catches up with a session's end. "
        "Resets of connections do make it skip a transaction, but only runs of `leases` count.",
    ),
    ReleasedBug(
        number=26, system="mongodb", title="snapshot isolation is broken",
        source=f"{_JEPSEN}/mongodb-4.2.6", affected="4.2.6", repaired="4.2.8",
        failures=("list-append: *",),
        has=("^option retries=true", _fault("partition|packets|reset"), _no_fault(_DAMAGE)),
        miss="Its cause, SERVER-48307, is in the router of a sharded cluster. It needs `mongos` "
        "and two shards; we test one replica set.",
    ),
    ReleasedBug(
        number=27, system="kafka", title="transactions are torn",
        source=f"{_APACHE}/KAFKA-17754", affected="3.8.0",
        failures=("log: lost-write", "log: failed-write-observed"),
        has=("^option transactions=true", _no_fault(_POWER, _DAMAGE)),
        miss="A request to commit or abort must be held on one connection until the same "
        "producer has sent it again on another, and has begun its next transaction.",
    ),
    ReleasedBug(
        number=29, system="kafka", title="an empty replica leads",
        source=f"{_APACHE}/KAFKA-14139", affected="3.4.1", repaired="3.5.0",
        failures=_LOSS,
        has=(_fault("wipe"), _no_fault(_POWER)),
        miss="A request of the leader must be delayed while a follower loses its disk, and the "
        "leader must then fail; `wipe` allows no other fault at that time.",
    ),
    ReleasedBug(
        number=30, system="cassandra", title="Paxos reads are inconsistent",
        source=f"{_APACHE}/CASSANDRA-12126", affected="3.11.9", repaired="3.11.10",
        failures=("linearizable: *",),
        has=("^option lightweight_transactions=true", _no_fault("clock", _POWER, _DAMAGE)),
        miss="A write that timed out appears after later reads have missed it. Linearizability "
        "allows that; it needs a checker for Cassandra's stronger promise.",
    ),
    ReleasedBug(
        number=32, system="redis", title="`WAITAOF` returns early",
        source="https://github.com/redis/redis/pull/13793", affected="7.4.0", repaired="8.6.0",
        failures=_LOSS,
        has=("^option waitaof=true", "^nodes 1$", _fault(_POWER), _no_fault(_DAMAGE)),
        miss="A single node with `waitaof` must start again after a power cut, which often "
        "tears its log instead. A gap that only the polls of `log` show does not count.",
    ),
)  # fmt: skip
