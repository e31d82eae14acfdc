"""Compare the checker for Raft with literal definitions, on traces of a simulated cluster.

The cluster is correct, or has a few bugs, or its records were modified.
"""

import hashlib
import itertools
import random
from collections import Counter
from dataclasses import dataclass, field

import pytest
from hypothesis import assume, event, given, settings
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.checkers.protocols.raft import Raft
from splitbrain.core.evidence import Evidence, Trace
from splitbrain.core.verdict import Status

ZERO = "0" * 16


def roll(before, term, command):
    text = f"{before}/{term}/{command}".encode()
    return hashlib.blake2b(text, digest_size=8).hexdigest()


@dataclass
class Node:
    name: str
    term: int = 0
    vote: str | None = None
    log: list = field(default_factory=list)  # (term, hash)
    commit: int = 0
    applied: int = 0
    leading: bool = False
    match: dict = field(default_factory=dict)
    boots: int = 0
    seq: int = 0
    records: list = field(default_factory=list)

    @property
    def last_term(self):
        return self.log[-1][0] if self.log else 0

    def hash(self, index):
        return self.log[index - 1][1] if index else ZERO

    def write(self, name, **fields):
        record = {"node": self.name, "boot": f"{self.name}-{self.boots}", "seq": self.seq}
        self.records.append(record | {"event": name} | fields)
        self.seq += 1


class Toy:
    """A simulated Raft cluster without messages: each step is atomic."""

    def __init__(self, count, bugs=()):
        self.bugs = set(bugs)
        self.nodes = [Node(f"n{number}") for number in range(1, count + 1)]
        self.commands = itertools.count()
        self.changes = {}  # members by the hash of the configuration entry
        for node in self.nodes:
            self.boot(node)

    def traces(self):
        return {
            node.name: Trace(node=node.name, records=tuple(node.records)) for node in self.nodes
        }

    def changes_of(self, node):
        """Return the configurations in a node's log, including the initial one."""
        first = (0, {other.name for other in self.nodes})
        found = [(n, self.changes.get(h)) for n, (_, h) in enumerate(node.log, 1)]
        return [first, *((index, names) for index, names in found if names is not None)]

    def members(self, node):
        return self.changes_of(node)[-1][1]

    def boot(self, node, lost=0):
        if node.boots and "lose_vote" in self.bugs:
            node.vote = None
        if node.boots and "lose_term" in self.bugs:
            node.term = max(0, node.term - 1)
        if node.boots and "lose_disk" in self.bugs:
            node.log = node.log[: max(0, len(node.log) - lost)]
        node.boots += 1
        node.seq, node.commit, node.applied, node.leading = 0, 0, 0, False
        last = len(node.log)
        node.write(
            "boot", term=node.term, vote=node.vote, last_index=last, last_term=node.last_term,
            hash=node.hash(last), commit=0, members=[other.name for other in self.nodes],
        )  # fmt: skip
        for start in range(0, last, 2):
            self.wrote(node, start)

    def wrote(self, node, start, step=2):
        part = node.log[start : start + step]
        node.write(
            "append", term=node.term, first=start + 1, terms=[t for t, _ in part],
            hashes=[h for _, h in part],
        )  # fmt: skip
        for index, names in self.changes_of(node):
            if start < index <= start + len(part):
                node.write("config", term=node.term, index=index, members=sorted(names))

    def rise(self, node, term):
        if term > node.term:
            if node.leading:
                node.write("step-down", term=node.term, reason="higher-term")
            node.term, node.vote, node.leading = term, None, False

    def elect(self, node, mask):
        members = self.members(node)
        if node.name not in members:
            return
        self.rise(node, node.term + 1)
        votes = []
        for position, voter in enumerate(self.nodes):
            if voter.name not in members or (voter is not node and not mask >> position & 1):
                continue
            if voter.term > node.term:
                continue
            self.rise(voter, node.term)
            mine = (voter.last_term, len(voter.log))
            fresh = (node.last_term, len(node.log)) >= mine or "no_uptodate" in self.bugs
            free = voter.vote in (None, node.name) or "double_vote" in self.bugs
            if fresh and free:
                if voter.vote != node.name:
                    voter.vote = node.name
                    voter.write("vote", term=voter.term, **{"for": node.name})
                votes.append(voter.name)
        if len(votes) > len(members) // 2 or "minority" in self.bugs:
            last = len(node.log)
            node.leading, node.match = True, {node.name: last}
            node.write(
                "lead", term=node.term, last_index=last, last_term=node.last_term,
                hash=node.hash(last), votes=sorted(votes), members=sorted(members),
            )  # fmt: skip
            self.propose(node)

    def propose(self, node, members=None):
        if not node.leading:
            return
        if "rewrite" in self.bugs and len(node.log) > 2:
            node.write("truncate", term=node.term, **{"from": len(node.log)})
            node.log.pop()
        digest = roll(node.hash(len(node.log)), node.term, next(self.commands))
        node.log.append((node.term, digest))
        if members is not None:
            self.changes[digest] = members
        self.wrote(node, len(node.log) - 1)
        node.match[node.name] = len(node.log)

    def change(self, node, number):
        """Add or remove a node, if the last change and an entry of this term are committed."""
        index, members = self.changes_of(node)[-1]
        own = any(term == node.term for term, _ in node.log[: node.commit])
        ready = (own or "unready" in self.bugs) and (index <= node.commit or "hasty" in self.bugs)
        wanted = {self.nodes[number % len(self.nodes)].name}
        if "jump" in self.bugs:
            wanted.add(self.nodes[(number + 1) % len(self.nodes)].name)
        if node.leading and ready and node.name not in wanted:
            self.propose(node, members ^ wanted)

    def replicate(self, node, other):
        if not node.leading or node is other:
            return
        if other.term > node.term:
            self.rise(node, other.term)
            return
        self.rise(other, node.term)
        if other.leading:  # two leaders of one term, by a bug
            return
        pairs = zip(node.log, other.log, strict=False)
        same = sum(1 for _ in itertools.takewhile(lambda pair: pair[0] == pair[1], pairs))
        if "unverified" in self.bugs:
            same = min(len(node.log), len(other.log))
        if same < len(other.log) and same < len(node.log):
            other.write("truncate", term=other.term, **{"from": same + 1})
            other.log = other.log[:same]
        if same < len(node.log):
            other.log += node.log[same : same + 2]
            self.wrote(other, same)
        node.match[other.name] = min(same + 2, len(node.log))
        index = min(node.commit, len(other.log))
        self.set_commit(other, max(1, index - 2) if index and "back" in self.bugs else index)

    def set_commit(self, node, index, **more):
        if index > node.commit or ("back" in self.bugs and 0 < index < node.commit):
            node.commit = index
            node.write(
                "commit", index=index, term=node.term, entry_term=node.log[index - 1][0],
                hash=node.hash(index), **more,
            )  # fmt: skip

    def commit(self, node):
        if not node.leading:
            return
        members = self.members(node)
        counted = {other.name for other in self.nodes} if "learner" in self.bugs else members
        held = sorted((node.match.get(name, 0) for name in counted), reverse=True)
        index = min(held[len(members) // 2], len(node.log))
        if "alone" in self.bugs:
            index = len(node.log)
        own = index and node.log[index - 1][0] == node.term
        if own or (index and "old_commit" in self.bugs):
            by = sorted(name for name in counted if node.match.get(name, 0) >= index)
            self.set_commit(node, index, by=by)

    def apply(self, node):
        first, last = node.applied + 1, node.commit
        if "skip" in self.bugs:
            first += 1
        if "eager" in self.bugs:
            last = len(node.log)
        last = min(last, len(node.log))
        if first > last:
            return
        node.applied = last if "again" not in self.bugs else last - 1
        node.write(
            "apply", first=first, last=last, entry_term=node.log[last - 1][0],
            hash=node.hash(last),
        )  # fmt: skip


BUGS = (
    "lose_vote", "lose_term", "lose_disk", "no_uptodate", "double_vote", "minority", "rewrite",
    "unverified", "back", "alone", "old_commit", "skip", "eager", "again",
    "unready", "hasty", "jump", "learner",
)  # fmt: skip

KEEPING = [bug for bug in BUGS if bug != "rewrite" and not bug.startswith("lose")]
"""Those that need a disk that loses records."""

steps = st.lists(
    st.tuples(
        st.sampled_from(
            [
                "elect",
                "propose",
                "replicate",
                "replicate",
                "commit",
                "apply",
                "boot",
                "change",
            ]
        ),
        st.integers(0, 4),
        st.integers(0, 31),
    ),
    max_size=45,
)


def run(count, moves, bugs=()):
    toy = Toy(count, bugs)
    toy.elect(toy.nodes[0], 31)
    for move, position, number in moves:
        node, other = toy.nodes[position % count], toy.nodes[number % count]
        if move == "elect":
            toy.elect(node, number)
        elif move == "replicate":
            toy.replicate(next((n for n in toy.nodes if n.leading), node), other)
        elif move == "boot":
            toy.boot(node, lost=number % 4)
        elif move == "change":
            toy.change(next((n for n in toy.nodes if n.leading), node), number)
        else:
            getattr(toy, move)(node)
    return toy


def check(traces):
    return Raft().check(Evidence(traces=traces))


def found(verdict):
    return set(verdict.stats["found"])


# --- the definitions ---------------------------------------------------------------------------


@dataclass
class Moment:
    node: str
    boot: int
    record: dict
    before: dict  # index -> (term, hash) before the record
    after: dict
    restating: bool
    leading: dict | None
    configs: list  # before the record, as (index, members), the latest last


class ContradictionError(Exception):
    pass


def moments(trace):
    log, boot, leading, restating, configs = {}, 0, None, None, []
    for record in trace.records:
        kind, before, was = record["event"], dict(log), restating is not None
        in_force = list(configs)
        if was and kind not in ("append", "boot", "config"):
            raise ContradictionError
        if kind == "boot":
            log, boot, leading = {}, boot + 1, None
            configs = [(0, set(record["members"]))]
            restating = record if record["last_index"] else None
        elif kind == "append":
            if not 1 <= record["first"] <= len(log) + 1:
                raise ContradictionError
            log = {index: entry for index, entry in log.items() if index < record["first"]}
            configs = [one for one in configs if one[0] < record["first"]]
            added = zip(record["terms"], record["hashes"], strict=True)
            log |= dict(enumerate(added, record["first"]))
            if restating and len(log) >= restating["last_index"]:
                if (len(log), log[len(log)][1]) != (restating["last_index"], restating["hash"]):
                    raise ContradictionError
                restating = None
        elif kind == "truncate":
            log = {index: entry for index, entry in log.items() if index < record["from"]}
            configs = [one for one in configs if one[0] < record["from"]]
        elif kind == "config":
            configs = [*configs, (record["index"], set(record["members"]))]
        elif kind == "lead" and record["last_index"] != len(log):
            raise ContradictionError
        if leading and type(record.get("term")) is int and record["term"] != leading["term"]:
            leading = None if kind != "step-down" else leading
        yield Moment(trace.node, boot, record, before, dict(log), was, leading, in_force)
        if kind == "lead":
            leading = record
        elif kind == "step-down":
            leading = None


def definitions(traces):
    """Return the names of all anomalies by the definitions of reference/raft/README.md."""
    alls = [moment for trace in traces.values() for moment in moments(trace)]
    names = set()
    unseen = set(unseen_leads(traces))

    def of(kind):
        return [m for m in alls if m.record["event"] == kind]

    def pairs(items):
        return itertools.combinations(items, 2)

    def entry_hash(log, index):
        return log[index][1] if index in log else None

    leads, commits, applies = of("lead"), of("commit"), of("apply")
    claims = {}  # the first vote of each node and term, or the boot record that shows it
    for m in alls:
        chosen = m.record.get("for", m.record.get("vote"))
        if chosen is not None:
            first = claims.setdefault((m.node, m.record["term"]), chosen)
            if m.record["event"] == "vote" and chosen != first:
                names.add("double-vote")
    for a, b in pairs(leads):
        if a.record["term"] == b.record["term"]:
            names.add("two-leaders")
    for lead in leads:
        term = lead.record["term"]
        members = set(lead.record["members"])
        given_ = {lead.node} & members
        for voter in set(lead.record["votes"]) & members:
            own = [m.record for m in alls if m.node == voter]
            gave = any(
                r["term"] == term and lead.node in (r.get("for"), r.get("vote"))
                for r in own
                if r["event"] in ("vote", "boot")
            )
            later = any(r.get("term", -1) > term for r in own)
            # a power cut may have taken the records of a term before the next start
            lost = any(
                r["event"] == "boot"
                and max(other.get("term", -1) for other in own[:at]) <= term <= r["term"]
                for at, r in enumerate(own)
                if at
            )
            if gave or lost or not later:
                given_.add(voter)
        if len(given_) <= len(members) // 2:
            names.add("elected-without-majority")
    # log matching
    entries = {
        (index, term, digest)
        for m in of("append")
        for index, (term, digest) in enumerate(
            zip(m.record["terms"], m.record["hashes"], strict=True), m.record["first"]
        )
    }
    if len({(index, term) for index, term, _ in entries}) < len(entries):
        names.add("log-mismatch")
    for m in commits + applies + leads:
        index = m.record.get("index", m.record.get("last", m.record.get("last_index")))
        if entry_hash(m.before, index) not in (None, m.record["hash"]):
            names.add("log-mismatch")
    for lead in leads:
        for commit in commits:
            if commit.record["term"] < lead.record["term"]:
                index, digest = commit.record["index"], commit.record["hash"]
                held = entry_hash(lead.before, index)
                if index == lead.record["last_index"]:
                    held = lead.record["hash"]
                if held != digest:
                    names.add("leader-incomplete")

    # what each record implies: (index, hash)
    def vouched(m, first, last):
        known = {(i, entry_hash(m.before, i)) for i in range(first, last) if i in m.before}
        return known | {(last, m.record["hash"])}

    committed, applied = [], []
    for trace in traces.values():
        own = [m for m in alls if m.node == trace.node]
        at, done, last_term = 0, 0, 0
        ever = []  # commits of all boots
        logs = {}
        for m in own:
            r, kind = m.record, m.record["event"]
            if type(r.get("term")) is int and kind != "step-down":
                if r["term"] < last_term:
                    names.add("forgotten-term" if kind == "boot" else "term-decreased")
                last_term = r["term"]
            if kind == "boot":
                at, done = 0, 0
                shown = [
                    v.record.get("for", v.record.get("vote"))
                    for v in own[: own.index(m)]
                    if v.record["event"] in ("vote", "boot") and v.record["term"] == r["term"]
                ]
                voted = next((v for v in shown if v is not None), None)
                if voted is not None and voted != r["vote"]:
                    names.add("forgotten-vote")
                if not m.restating:
                    logs["before"] = m.before
                logs["boot"] = r
            awaited = logs.get("boot") if kind in ("boot", "append") else None
            if awaited and len(m.after) >= awaited["last_index"]:
                if any(entry_hash(m.after, i) != h for i, h in ever):
                    names.add("committed-entry-lost")
                names |= forgotten(logs["before"], m.after, leads, unseen, awaited["term"])
                logs["boot"] = None
            start = r["from"] if kind == "truncate" else None
            if kind == "append" and r["first"] <= len(m.before):
                start = r["first"]
            if start is not None and m.leading:
                names.add("leader-rewrote-log")
            if start is not None and any(start <= i for i, _ in ever):
                names.add("committed-entry-lost")
            if kind == "commit":
                if r["index"] < at:
                    names.add("commit-backwards")
                if m.leading and m.leading["term"] == r["term"] != r["entry_term"]:
                    names.add("stale-term-commit")
                if r["index"] > len(m.before):
                    names.add("commit-beyond-log")
                if r["index"]:
                    committed.append(vouched(m, min(at + 1, r["index"]), r["index"]))
                    ever.append((r["index"], r["hash"]))
                at = r["index"]
            if kind == "config" and m.configs:
                position, old = m.configs[-1]
                new = set(r["members"])
                if not meet(old, new):
                    names.add("disjoint-majorities")
                if m.leading and position > at:
                    names.add("two-changes")
                if m.leading and at <= m.leading["last_index"]:
                    names.add("unready-change")
            if kind == "commit" and m.leading and m.configs and "by" in r:
                members = m.configs[-1][1]
                if len(members & set(r["by"])) <= len(members) // 2:
                    names.add("committed-without-majority")
            if kind == "apply":
                if r["first"] != done + 1:
                    names.add("apply-gap" if r["first"] > done + 1 else "apply-twice")
                if r["last"] > at:
                    names.add("applied-uncommitted")
                applied.append(vouched(m, r["first"], r["last"]))
                done = r["last"]
    for name, entries in (("divergent-commit", committed), ("divergent-apply", applied)):
        if any(i == j and h != g for a, b in pairs(entries) for i, h in a for j, g in b):
            names.add(name)
    everything = [set().union(*entries) for entries in (committed, applied)]
    for index in {i for i, _ in everything[0]} & {i for i, _ in everything[1]}:
        one = [{h for i, h in entries if i == index} for entries in everything]
        if len(one[0]) == len(one[1]) == 1 and one[0] != one[1]:
            names.add("divergent-apply")
    return names


def meet(old, new):
    """Return whether every two majorities of two configurations overlap, by trying all."""
    return all(
        set(left) & set(right)
        for left in itertools.combinations(sorted(old), len(old) // 2 + 1)
        for right in itertools.combinations(sorted(new), len(new) // 2 + 1)
    )


def forgotten(old, new, leads, unseen, term):
    """Return whether a restarted node lost an entry that no leader can have made it drop."""
    for index in sorted(old):
        if new.get(index, (0, None))[1] != old[index][1]:
            excused = any(
                lead.record["term"] > old[index][0]
                and lead.before.get(index, (0, None))[1] != old[index][1]
                for lead in leads
            ) or any(old[index][0] < hidden <= term for hidden in unseen)
            return set() if excused else {"forgotten-entries"}
    return set()


def unseen_leads(traces):
    """Return the terms in which a node may have led whose last records were lost in a power cut."""
    for node, trace in traces.items():
        led = [r["term"] for r in trace.records if r["event"] == "lead"]
        for at, record in enumerate(trace.records):
            if record["event"] == "boot" and at:
                before = max(r.get("term", -1) for r in trace.records[:at])
                yield from range(before, record["term"])
                if record["vote"] == node and record["term"] not in led:
                    yield record["term"]


# --- the properties ----------------------------------------------------------------------------


@settings(max_examples=scaled(200))
@given(st.integers(3, 5), steps)
def test_correct_cluster_is_valid(count, moves):
    verdict = check(run(count, moves).traces())
    assert not verdict.anomalies
    committed = verdict.stats["highest_commit"] > 0
    assert verdict.status is (Status.VALID if committed else Status.UNKNOWN)


@settings(max_examples=scaled(300))
@given(st.integers(3, 5), steps, st.sets(st.sampled_from(BUGS), min_size=1, max_size=3))
def test_buggy_cluster_matches_definitions(count, moves, bugs):
    traces = run(count, moves, bugs).traces()
    expected = definitions(traces)
    for name in expected:
        event(name)
    verdict = check(traces)
    assert found(verdict) == expected
    assert (verdict.status is Status.INVALID) == bool(expected)
    for anomaly in verdict.anomalies:
        assert anomaly.explanation
        assert all(record["node"] in traces for record in anomaly.evidence)


def tampered(record, change, amount):
    names = ("term", "index", "first", "last", "from", "entry_term", "last_index")
    numbers = [name for name in names if name in record]
    if change == "number" and numbers:
        name = numbers[amount % len(numbers)]
        return record | {name: max(1, record[name] + (1 if amount % 2 else -1))}
    if change == "hash" and "hash" in record:
        return record | {"hash": f"{amount:016x}"}
    if change == "hashes" and record.get("hashes"):
        position = amount % len(record["hashes"])
        hashes = [*record["hashes"]]
        hashes[position] = f"{amount:016x}"
        return record | {"hashes": hashes}
    if change == "for" and "for" in record:
        return record | {"for": f"n{amount % 3 + 1}"}
    return record


@settings(max_examples=scaled(300))
@given(
    st.integers(3, 5),
    steps,
    st.lists(
        st.tuples(
            st.integers(0, 4),
            st.integers(0, 200),
            st.sampled_from(["number", "hash", "hashes", "for", "drop"]),
            st.integers(0, 50),
        ),
        min_size=1,
        max_size=3,
    ),
)
def test_modified_traces_match_definitions(count, moves, changes):
    toy = run(count, moves)
    for position, at, change, amount in changes:
        node = toy.nodes[position % count]
        at %= len(node.records)
        if change == "drop" and node.records[at]["event"] != "boot":
            del node.records[at]
        else:
            node.records[at] = tampered(node.records[at], change, amount)
    for node in toy.nodes:
        boot, number = None, 0
        for record in node.records:
            number = number + 1 if record["boot"] == boot else 0
            boot = record["boot"]
            record["seq"] = number
    traces = toy.traces()
    verdict = check(traces)
    if any(r["event"] == "apply" and r["first"] > r["last"]
           for t in traces.values() for r in t.records):  # fmt: skip
        assert verdict.status is not Status.VALID
        return
    try:
        expected = definitions(traces)
    except ContradictionError:
        event("contradiction")
        assert verdict.status is not Status.VALID
        return
    for name in expected:
        event(name)
    assert found(verdict) == expected


@settings(max_examples=scaled(300))
@given(
    st.integers(3, 5),
    steps,
    st.sets(st.sampled_from(BUGS), max_size=2),
    st.integers(0, 4),
    st.integers(0, 200),
    st.integers(1, 8),
    st.booleans(),
)
def test_gap_never_creates_anomalies(count, moves, bugs, position, at, length, is_start):
    toy = run(count, moves, bugs)
    whole = check(toy.traces())
    node = toy.nodes[position % count]
    starts = [n for n, record in enumerate(node.records) if record["event"] == "boot"]
    at = starts[at % len(starts)] if is_start else at % len(node.records)
    rest = node.records[at + length :]
    # A crash may lose the last record of a boot if no other node has seen its effect.
    assume(not rest or rest[0]["seq"] != 0)
    del node.records[at : at + length]
    torn = check(toy.traces())
    assert found(torn) <= found(whole)
    if rest:
        assert torn.status is not Status.VALID
        assert torn.reasons


@pytest.mark.thorough
@settings(max_examples=scaled(300))
@given(
    st.integers(3, 5), steps, st.sets(st.sampled_from(KEEPING), max_size=2),
    st.lists(st.tuples(st.integers(0, 4), st.integers(0, 9), st.integers(1, 8)), min_size=1),
)  # fmt: skip
def test_records_lost_in_power_cut_create_no_anomalies(count, moves, bugs, cuts):
    """The records of a boot end early and the next boot continues, so no number is missing."""
    toy = run(count, moves, bugs)
    whole = check(toy.traces())
    lost = 0
    for position, at, length in cuts:
        node = toy.nodes[position % count]
        starts = [n for n, record in enumerate(node.records) if record["event"] == "boot"][1:]
        if starts:
            end = starts[at % len(starts)]
            length = min(length, node.records[end - 1]["seq"])
            node.records = node.records[: end - length] + node.records[end:]
            lost += length
    assume(lost)
    assert found(check(toy.traces())) <= found(whole)


@settings(max_examples=scaled(200))
@given(
    st.integers(3, 5),
    steps,
    st.sets(st.sampled_from(BUGS), max_size=2),
    st.sets(st.integers(0, 4), min_size=1, max_size=3),
)
def test_missing_trace_never_creates_anomalies(count, moves, bugs, gone):
    traces = run(count, moves, bugs).traces()
    absent = {f"n{position % count + 1}" for position in gone}
    left = check({node: trace for node, trace in traces.items() if node not in absent})
    assert found(left) <= found(check(traces)) if len(absent) < count else not left.anomalies
    assert left.status is not Status.VALID
    assert left.reasons
    if len(absent) < count:
        for node in absent:
            assert any(reason.startswith(f"{node} ") for reason in left.reasons)


def mixed_up(records, others, how, at, length, to):
    """Repeat or misplace records of a trace; return None if that changes nothing."""
    at %= len(records)
    part = [dict(record) for record in records[at : at + length]]
    if how == "doubled":
        to = at + to % (len(records) - at) + 1
        return records[:to] + part + records[to:]
    if how == "twice":
        return records + [dict(record) for record in records]
    if how == "foreign":
        return records[:at] + [dict(record) for record in others[:length]] + records[at:]
    boot = records[at]["boot"]
    part = [record for record in part if record["boot"] == boot]
    behind = [n for n in range(at + len(part), len(records)) if records[n]["boot"] == boot]
    if not behind:
        return None
    to = behind[to % len(behind)] + 1
    return records[:at] + records[at + len(part) : to] + part + records[to:]


@pytest.mark.thorough
@settings(max_examples=scaled(300))
@given(
    st.integers(3, 5),
    steps,
    st.sets(st.sampled_from(BUGS), max_size=2),
    st.sampled_from(["doubled", "twice", "foreign", "moved"]),
    st.tuples(st.integers(0, 4), st.integers(0, 200), st.integers(1, 8), st.integers(0, 200)),
)
def test_repeated_or_misplaced_records_create_no_anomalies(count, moves, bugs, how, where):
    toy = run(count, moves, bugs)
    whole = check(toy.traces())
    position, at, length, to = where
    node, other = (toy.nodes[(position + shift) % count] for shift in (0, 1))
    mixed_records = mixed_up(node.records, other.records, how, at, length, to)
    assume(mixed_records is not None)
    node.records = mixed_records
    mixed = check(toy.traces())
    assert found(mixed) <= found(whole)
    assert mixed.status is not Status.VALID
    assert mixed.reasons


def expected_of_seed(seed):
    """Return the expected and the actual anomalies of a long random run with one or two bugs."""
    rng = random.Random(seed)
    moves = [
        "elect",
        "boot",
        "change",
        *["propose"] * 3,
        *["replicate"] * 4,
        *["commit"] * 3,
        "apply",
    ]
    count = rng.randrange(150)
    drawn = [(rng.choice(moves), rng.randrange(5), rng.randrange(32)) for _ in range(count)]
    bugs = rng.sample(BUGS, rng.randrange(3))
    toy = run(rng.choice([3, 5]), drawn, bugs)
    return toy, toy.traces()


@pytest.mark.thorough
def test_long_runs_match_definitions():
    seen = Counter()
    for seed in range(1600):
        _, traces = expected_of_seed(seed)
        expected = definitions(traces)
        assert found(check(traces)) == expected, seed
        seen.update(expected)
    # the runs have shown every anomaly that these bugs can cause
    assert {"leader-incomplete", "divergent-commit", "divergent-apply", "stale-term-commit",
            "commit-backwards", "apply-gap", "apply-twice", "applied-uncommitted", "two-leaders",
            "double-vote", "elected-without-majority", "leader-rewrote-log", "log-mismatch",
            "committed-entry-lost", "forgotten-vote", "forgotten-term",
            "forgotten-entries", "two-changes", "unready-change", "disjoint-majorities",
            "committed-without-majority"} <= set(seen)  # fmt: skip
