"""Records what really happens in the simulator, and compares printed accounts with it.

It taps the simulated nodes, network, disks and clocks, and knows nothing of the journal's faults or
of how reports find their events. A sentence that it cannot read counts as false.
"""

import json
import re
from collections import defaultdict
from contextlib import suppress
from dataclasses import replace

from splitbrain.cluster.layers import Hold
from splitbrain.cluster.sim.calls import SimCalls
from splitbrain.cluster.sim.clocks import SimClocks
from splitbrain.cluster.sim.disk import SimDisks
from splitbrain.cluster.sim.hosts import SimDaemons, SimHosts
from splitbrain.cluster.sim.network import SimNetwork
from splitbrain.cluster.sim.node import SimNode
from splitbrain.engine.report.explanation.what_happened import step_lines

ROUNDING_S = 0.00101
LINE = re.compile(r" *(?:(-?[\d.]+) to )?(-?[\d.]+) s  (.*)")
NODES = r"((?:n\d+(?: \(leader\))?(?:, | and )?)+|\d+ nodes(?:, among them the leader n\d+,)?)"
DEEDS = {
    r"(?:was|were) killed": "killed",
    r"(?:was|were) stopped": "stopped",
    r"(?:was|were) paused": "paused",
    r"(?:was|were) rebooted": "rebooted",
    r"lost power": "power",
    r"had \w+ clock changed": "skew",
    r"had \w+ packets disturbed": "shape",
    r"had a disk fault": "fail",
    r"had \w+ data damaged": "corrupt",
    r"(?:was|were) seen running again": "active",
    r"(?:was|were) allowed to start again": "free",
    r"became leader": "record lead",
    r"started with (?:a phi threshold|mailboxes)": "record boot",
}
RECORDS = {
    "boot": r"started in term (?P<term>\d+) with a log up to (?P<last_index>\d+)",
    "vote": r"voted for (?P<for>\w+) in term (?P<term>\d+)",
    "lead": r"became leader of term (?P<term>\d+) with a log up to (?P<last_index>\d+)",
    "step-down": r"stepped down as leader of term (?P<term>\d+)",
    "append": r"appended entr",
    "truncate": r"dropped its entries from (?P<from>\d+) on",
    "commit": r"committed up to entry (?P<index>\d+) of term (?P<entry_term>\d+)",
    "apply": r"applied entries (?P<first>\d+) to (?P<last>\d+)",
    "config": r"changed the members to .* in entry (?P<index>\d+)",
    "snapshot": r"took a snapshot at entry (?P<index>\d+)",
    "install": r"installed a snapshot at entry (?P<index>\d+)",
    "acked": r"coordinated the write of .* \(timestamp (?P<stamp>-?\d+)",
    "member": r"marked (?P<member>\w+) (?P<status>\w+) \(incarnation (?P<incarnation>\d+)",
    "answered": r"coordinated a read of key .* needed: (?P<needed>\d+)",
    "stored": r"stored (?:no )?version .*of key (?P<key>\S+)",
    "applied": r"applied write \S+ to key (?P<key>\S+)",
    "peer": r"considered (?P<peer>\w+) (?P<status>\w+)",
    "compacted": r"compacted its log from (?P<records>\d+) records to (?P<kept>\d+)",
    "buried": r"removed the tombstone of key ",
    "repaired": r"sent a read repair of key ",
    "handed-off": r"deleted its hint of key .* for (?P<for>\w+)",
    "claim": r"declared itself (?P<status>\w+) in incarnation (?P<incarnation>\d+)",
    "doubt": r"doubted (?P<peer>\w+) at phi",
    "heartbeat": r"recorded a heartbeat of (?P<peer>\w+)",
    "vouched": r"got an answer to its probe of (?P<peer>\w+)",
    "slept": r"noticed that it had been paused",
    "started": r"started actor (?P<path>\S+) .* version (?P<version>\d+)",
    "restarted": r"restarted actor (?P<path>\S+)",
    "stopped": r"stopped actor (?P<path>\S+)",
    "sent": r"sent message .* to (?P<to>\S+)",
    "delivered": r"put message \S+ into the mailbox of (?P<path>\S+)",
    "dead-letter": r"dropped message \S+ for (?P<to>\S+)",
    "begin": r"began to handle message \S+ in actor (?P<path>\S+)",
    "end": r"finished message \S+ in actor (?P<path>\S+), at version (?P<version>\d+)",
    "failed": r"saw actor (?P<path>\S+) fail .* chose to (?P<directive>\w+)",
    "asked": r"began to wait for the answer to ask ",
    "resolved": r"ended ask \S+ \(by: (?P<by>\w+)",
    "watched": r"let (?P<path>\S+) watch (?P<target>\S+)",
    "notified": r"told (?P<path>\S+) that (?P<target>\S+) .*had terminated",
}
ENDS = {
    "partition": "cut",
    "pause": "pause",
    "clock": "skew",
    "packets": "shape",
    "disk": "fail",
    "kills": "kill",
}


def timed(lines):
    """Yield the earliest time, the latest time and the sentence of each line that has times."""
    for match in filter(None, map(LINE.fullmatch, lines)):
        yield float(match[1] or match[2]) - ROUNDING_S, float(match[2]) + ROUNDING_S, match[3]


def with_ranges(account, steps):
    """Return a story's lines with both times of each step; the printed time must lie between."""
    lines = step_lines(account, [replace(step, shown_ns=None) for step in steps])
    for printed, whole in zip(timed(step_lines(account, steps)), timed(lines), strict=True):
        assert whole[0] <= printed[0] <= printed[1] <= whole[1], printed
    return lines


class Truth:
    """The true times of everything in one simulated run."""

    def __init__(self, monkeypatch):
        self._times, self._layers = defaultdict(list), defaultdict(set)
        self._leads, self._written = defaultdict(list), defaultdict(list)
        self._patch = monkeypatch
        self._tap_nodes()
        self._tap_faults()

    def _tap(self, owner, name, listen):
        original = getattr(owner, name)

        def tapped(*arguments, **options):
            listen(*arguments, **options)
            return original(*arguments, **options)

        self._patch.setattr(owner, name, tapped)

    def _note(self, what, *nodes):
        for node in nodes:
            self._times[what, node].append(self._clock.now_ns)

    def _tap_nodes(self):
        self._tap(SimNode, "start", lambda node: setattr(self, "_clock", node.time))
        for name, what in {"crash": "killed", "stop": "stopped", "pause": "paused"}.items():
            self._tap(SimNode, name, lambda it, what=what: it.life and self._note(what, it.name))
        self._tap(SimNode, "_perform", lambda node, *_: self._note("active", node.name))
        self._tap(SimNode, "_die", lambda node, _: self._note("exit", node.name))
        self._tap(SimNode, "_trace", self._traced)
        self._tap(SimNode, "_end", self._ended)
        self._tap(SimCalls, "_deliver_reply", lambda _, it, __: self._note("reply", it.node))
        self._traced_bytes = defaultdict(int)
        self._pushes = []
        self._tap(SimCalls, "_deliver_push", self._note_push)

    def _note_if_free(self, daemons, node):
        if not daemons.ended and daemons._layers.held((node, daemons.daemon)) is not Hold.DOWN:
            self._note("free", node)

    def _note_push(self, calls, _call, payload, _record):
        self._pushes.append((self._clock.now_ns, repr(calls.system.decode_reply(payload))))

    def rank_delivery(self, value, time_ns):
        """Return the position of a delivery among all pushes, and within its own push."""
        for position, (pushed_ns, text) in enumerate(self._pushes):
            is_then = abs(pushed_ns - time_ns) <= ROUNDING_S * 1e9
            if is_then and (match := re.search(rf"\b{value}\b", text)):
                return position, match.start()
        raise AssertionError(f"{value} was not delivered then")

    def list_nodes(self, what):
        """Return the nodes of which something such as "killed" or "reply" was noted."""
        return {node for noted, node in self._times if noted == what}

    def _traced(self, node, lines):
        self._note("active", node.name)
        self._traced_bytes[node.name] = len(node.trace) + len(lines)
        self._written[node.name].append((self._clock.now_ns, bytes(lines)))
        for event in map(bytes.decode, re.findall(rb'"event": ?"([\w-]+)"', lines)):
            self._note(f"record {event}", node.name)
            if event in ("lead", "step-down"):
                self._leads[node.name].append((self._clock.now_ns, event == "lead"))

    def _ended(self, node):
        if written_while_dying := bytes(node.trace[self._traced_bytes[node.name] :]).strip():
            self._traced(node, written_while_dying)
        self._leads[node.name].append((self._clock.now_ns, False))

    def _tap_faults(self):
        self._tap(SimHosts, "cut_power", lambda _, nodes: self._note("power", *nodes))
        self._tap(SimHosts, "reboot", lambda _, node: self._note("rebooted", node))
        self._tap(SimDaemons, "settle", self._note_if_free)
        self._tap(SimDisks, "corrupt", lambda _, nodes: self._note("corrupt", *nodes))
        owners = {"cut": SimNetwork, "shape": SimNetwork, "skew": SimClocks, "fail": SimDisks}
        for name, owner in (owners | {"pause": SimDaemons, "kill": SimDaemons}).items():
            self._tap(owner, name, lambda _, layer, hit, *__, at=name: self._hit(at, layer, hit))
        for owner in (SimNetwork, SimClocks, SimDisks, SimDaemons):
            self._tap(owner, "heal", self._healed)

    def _hit(self, what, layer, targets):
        nodes = {*targets}
        for node in targets if what in ("cut", "shape") else ():
            nodes.update(targets[node])
            self._note(f"{what} {node} from", *targets[node])
        self._note(what, *nodes)
        self._layers[layer] |= {(what, node) for node in nodes}

    def _healed(self, _, layer):
        for what, node in self._layers[layer]:
            self._note(f"healed {what}", node)

    def contradictions(self, lines, evidence):
        """Return the lines that are false, or that stand below one which certainly came later."""
        self._origin_ns, self._history = evidence.phase_start_ns("main"), evidence.history
        is_order_open = any("the order is not known" in line for line in lines)
        wrong, floor_s = [], -float("inf")
        for earliest_s, latest_s, text in timed(lines):
            self._window, self._matched = (earliest_s, latest_s), []
            if not self._is_true(text):
                wrong.append(f"false: {text}")
                continue
            times_s = self._window if is_order_open else self._matched or self._window
            if max(times_s) < floor_s - ROUNDING_S:
                wrong.append(f"out of order: {text}")
            floor_s = max(floor_s, min(times_s))
        return wrong

    def _seconds(self, time_ns):
        return (time_ns - self._origin_ns) / 1e9

    def _did(self, what, node):
        times_s = map(self._seconds, self._times.get((what, node), ()))
        found = [at for at in times_s if self._window[0] <= at <= self._window[1]]
        self._matched += found
        return bool(found)

    def _led(self, node):
        changes = [(self._seconds(at), leads) for at, leads in self._leads[node]]
        before = [leads for at, leads in changes if at < self._window[0]][-1:]
        return any(before) or any(
            it for at, it in changes if self._window[0] <= at <= self._window[1]
        )

    def _each(self, words, holds):
        """Return whether something holds for "n1 and n2", or for as many as in "5 nodes"."""
        if count := re.match(r"(\d+) nodes", words):
            return sum(map(holds, {node for _, node in self._times})) >= int(count[1])
        return all(map(holds, re.findall(r"n\d+", words)))

    def _is_true(self, text):
        text = text.partition("; ")[0]  # a count follows
        leaders = re.findall(r"n\d+(?= \(leader\)| was leader)|(?<=them the leader )n\d+", text)
        if not all(map(self._led, leaders)):
            return False
        if missed := re.match(r"a crash of (.*) was begun, but is counted as missed", text):
            return not self._each(missed[1], lambda node: self._did("killed", node))
        for event, words in RECORDS.items():
            if told := re.match(rf"(n\d+) {words}", text):
                return self._wrote(told[1], {"event": event, **told.groupdict()})
        if claim := _claim(text):
            return self._each(claim[0], lambda node: self._did(claim[1], node))
        if cut := re.match(rf"{NODES} (.*(?:cut off from|heard by|heard)) {NODES}$", text):
            return self._each(
                cut[1], lambda a: self._each(cut[3], lambda b: self._cut(a, cut[2], b))
            )
        return text.endswith("was leader when the load began") or self._is_operation(text)

    def _wrote(self, node, fields):
        """Return whether a node wrote a record with these fields at the time of the sentence."""
        bare = {name: re.escape(value.strip('"')) for name, value in fields.items()}
        patterns = [rf'"{name}": ?"?{value}[",}}]'.encode() for name, value in bare.items()]
        return self._did(f"record {fields['event']}", node) and any(
            all(re.search(pattern, line) for pattern in patterns)
            for time_ns, lines in self._written[node]
            if self._window[0] <= self._seconds(time_ns) <= self._window[1]
            for line in lines.splitlines()
        )

    def _cut(self, node, how, peer):
        is_deaf, is_mute = self._did(f"cut {node} from", peer), self._did(f"cut {peer} from", node)
        return is_deaf and is_mute if "cut off" in how else is_mute if "by" in how else is_deaf

    def _is_operation(self, text):
        server = re.match(r"(n\d+) ", text)
        if server and not self._did("reply", server[1]):
            return False
        starts_s = self._seconds(self._history.start_ns) - self._window[0]
        (rows,) = ((starts_s >= 0) & (starts_s <= 2 * ROUNDING_S)).nonzero()
        return any(
            _describes(text, item) and self._seconds(item.end_ns or 0) <= self._window[1]
            for item in (self._history[int(row)] for row in rows)
        )


def _claim(text):
    """Return whom a sentence is about, and the name of what it says of them."""
    for words, what in DEEDS.items():
        if match := re.match(f"{NODES} {words}", text):
            return match[1], what
    if match := re.match(r'(n\d+) reported "([\w-]+)"', text):
        return match[1], f"record {match[2]}"
    if match := re.fullmatch(r"\w+ on (n\d+) exited", text):
        return match[1], "exit"
    if match := re.fullmatch(rf"the .*?({'|'.join(ENDS)}).*? o[fn] (.*) ended", text):
        return match[2], f"healed {ENDS[match[1]]}"
    return None


def _describes(text, operation):
    """Return whether a sentence fits the outcome, the function, and the values of an operation."""
    verbs = {
        "fail": " failed",
        "info": " had an unknown outcome",
        "ok": "acknowledged|answered|returned|committed" if operation.applied else "not appl",
    }
    name = {"cas": "compare-and-set", "txn": r"transaction|T\d"}.get(operation.f, operation.f)
    checks = [re.search(verbs[operation.outcome.value], text), re.search(rf"{name}|T\d", text)]
    result = operation.result
    claims = {
        r"(?:write|add) of (\d+)": lambda value: value == operation.argument,
        r" key (\d+)\b": lambda value: value == operation.key,
        r"(?:with|returned) (\d+|null|\[[\d, ]*\])": lambda value: value == result,
        r"(?:with|returned) a list of (\d+) ": lambda value: value == len(result),
        r", not (\d+|null)": lambda value: value != result,
        r"the value was not (\d+)": lambda value: value != operation.argument[0],
        r", without (\d+)": lambda value: value not in result,
        r", which has (\d+) twice": lambda value: result.count(value) == 2,
    }
    with suppress(TypeError, AttributeError):  # then it is about another operation
        for pattern, holds in claims.items():
            checks += [holds(json.loads(value)) for value in re.findall(pattern, text)]
        return all(checks)
    return False
