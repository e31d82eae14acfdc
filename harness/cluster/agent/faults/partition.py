"""Network partitions by nftables: a table of the agent's own, with a chain for each layer.

A packet is dropped if any chain drops it, so layers add up, and each can be added and removed
independently, in one transaction. Only incoming packets from a listed address are dropped, for IPv4
and IPv6, except for IPv6 neighbour discovery: like ARP, it is needed for sending.

Packets are dropped before they are routed, since those for a forwarded port, such as that of a
container, never pass the rules for input.

A partition may also reject packets, so that senders get an error instead of a timeout. An error
reply from the receiver could not cross the partition. So a second layer on each sender makes the
sender's own kernel refuse the packets.

On Kubernetes, `expiry.guard` adds rules that disable a chain unless the agent keeps renewing
it, so that a partition does not outlive a killed agent.
"""

from __future__ import annotations

import contextlib
import json
import time
from typing import Any

from .. import paths
from ..layers import short_name
from ..network import expiry, probe
from ..tool import RefusedError, nft, run_tool

INTENT = "partition"
"""The name under which `paths.intend` notes on disk that this node needs healing. The note is
written before any rule, and `paths.forget` removes it after the last one."""
TABLE = "inet splitbrain"
_FIRST_DROP_LIMIT_S = 0.5
_REJECTIONS = ("meta l4proto tcp reject with tcp reset", "reject")
_COUNT_SYSTEM = f"meta l4proto != {{ 1, 2, 58 }} @th,16,16 != {probe.DISCARD_PORT} counter"
"""Counts the system's packets, and lets them go on to the next rule. It leaves out what the kernel
sends by itself (ICMP, IGMP and ICMPv6), and the probes, by their destination port."""


def cut(request: dict[str, Any]) -> dict[str, Any]:
    """Drop packets from some addresses; return the rules as the kernel has them.

    request: "layer" and "addresses". "to": only packets to this address of the node, if given.
    """
    paths.intend(INTENT)
    chain = short_name(request["layer"])
    # "to" is set when the rules are for the clients' network. The bridge between the nodes is in
    # that network too. Packets between nodes may pass the `prerouting` hook there, and must not be
    # dropped, so the `input` hook is used instead.
    where = "input" if request.get("to") else "prerouting"
    rules = [
        "iif lo accept",  # a peer's floating address may move to this node
        *_rules(request["addresses"], request.get("to")),
    ]
    expiry.set_chain(TABLE, chain, f"{where} priority -150", rules)
    return _read_drops(chain)


def _rules(addresses: list[str], to: str | None) -> list[str]:
    ipv6 = sorted(address for address in addresses if ":" in address)
    ipv4 = sorted(set(addresses) - set(ipv6))
    destination = f" ip daddr {to}" if to else ""
    actions = (_COUNT_SYSTEM, "counter drop")
    rules: list[str] = []
    if ipv4:
        rules += [f"ip saddr {{ {', '.join(ipv4)} }}{destination} {action}" for action in actions]
    if ipv6:
        rules.append("icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept")
        rules += [f"ip6 saddr {{ {', '.join(ipv6)} }} {action}" for action in actions]
    return rules


def felt(request: dict[str, Any]) -> dict[str, Any]:
    """Wait briefly until a layer has dropped an IPv4 packet, and an IPv6 packet if one is due.

    A dropped packet proves that the partition has taken hold.

    request: "layer"; "ipv6": whether an IPv6 packet is sure to come.

    Returns the counts {"packets": ..., "packets_ipv6": ...}, the latter only with IPv6 rules. If an
    expected packet was not dropped in time, the additional field "unproved" explains that.
    """
    deadline = time.monotonic() + _FIRST_DROP_LIMIT_S
    while True:
        counts = _read_drops(short_name(request["layer"]))
        del counts["drops_from"]
        missing = [] if counts["packets"] else ["no packet came that it could drop"]
        if request["ipv6"] and not counts.get("packets_ipv6"):
            missing.append("no packet of IPv6 came that it could drop")
        if not missing:
            return counts
        if time.monotonic() > deadline:
            return {**counts, "unproved": "; ".join(missing)}
        time.sleep(0.05)  # poll slowly, since each `_read_drops` runs `nft`


def reject(request: dict[str, Any]) -> dict[str, Any]:
    """Let sends to some addresses fail at once; return those that have "refused" a connection.

    request: "layer" and "addresses". "probed": addresses to which a test connection is made. These
    peers drop this node's packets, so a refusal proves that the new rules work. "spared": IPv4
    addresses of this node from which it may still send.
    """
    paths.intend(INTENT)
    chain = short_name(request["layer"])
    rules = [
        "oif lo accept",
        *(f"ip saddr {address} accept" for address in request.get("spared", ())),
        # Let the probe packets pass with which other faults prove that they took hold.
        f"udp dport {probe.DISCARD_PORT} accept",
        "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept",
    ]
    for address in request["addresses"]:
        to = f"{'ip6' if ':' in address else 'ip'} daddr {address}"
        rules += [f"{to} {action}" for action in (_COUNT_SYSTEM, *_REJECTIONS)]
    expiry.set_chain(TABLE, chain, "output priority 0", rules)
    return {"refused": [*filter(probe.is_refused, request["probed"])]}


def check_reject(_request: dict[str, Any]) -> dict[str, Any]:
    """Return why the kernel cannot reject packets, or null: {"reason": ...}. It changes nothing."""
    commands = [
        f"add table {TABLE}",
        f"add chain {TABLE} trial {{ type filter hook output priority 0; }}",
        *(f"add rule {TABLE} trial {action}" for action in _REJECTIONS),
    ]
    try:  # the kernel gets the transaction, but does not commit it
        run_tool("nft", "--check", "-f", "-", stdin="\n".join(commands) + "\n")
    except RefusedError as error:
        return {"reason": f"rejecting packets needs the kernel module nft_reject_inet ({error})"}
    return {"reason": None}


COMMANDS = {
    "cut": cut,
    "cut-reject": reject,
    "cut-reject-reason": check_reject,
    "cut-felt": felt,
    "probe": probe.probe,
    "reach": probe.reach_further,
    "addresses": probe.addresses,
}


def count_met(layer: str) -> dict[str, Any]:
    """Return how many of the system's packets a layer has dropped or rejected."""
    counting_rules = [rule for rule in _list_rules(short_name(layer)) if not _drops(rule)]
    counters = [e["counter"] for rule in counting_rules for e in rule if "counter" in e]
    # Without counters, another program has removed the rules.
    return {"met": sum(counter["packets"] for counter in counters)} if counters else {}


def heal(layer: str | None) -> list[str]:
    """Remove a layer, or all for None; the table is removed with the last.

    Return the kinds of fault that were undone: ["partition"], or [] if there was no layer at all.
    """
    chains = _chains()
    chain = None if layer is None else short_name(layer)
    has_other_layers = any(other != chain for other in chains)
    if chain is None or not has_other_layers:
        # Adding the table first keeps the deletion from failing if there is no such table.
        nft(f"add table {TABLE}", f"delete table {TABLE}")
        paths.forget(INTENT)
    elif chain in chains:
        nft(f"flush chain {TABLE} {chain}", f"delete chain {TABLE} {chain}")
    return [INTENT] if chains else []


def _chains() -> list[str]:
    with contextlib.suppress(RefusedError):  # there is no such table
        items = json.loads(run_tool("nft", "-j", "list", "table", *TABLE.split()))["nftables"]
        return [item["chain"]["name"] for item in items if "chain" in item]
    return []


def _list_rules(chain: str) -> list[list[dict[str, Any]]]:
    """Return the expressions of each rule of a chain."""
    listed = json.loads(run_tool("nft", "-j", "list", "chain", *TABLE.split(), chain))
    return [item["rule"]["expr"] for item in listed["nftables"] if "rule" in item]


def _drops(rule: list[dict[str, Any]]) -> bool:
    return any("drop" in expression for expression in rule)


def _read_drops(chain: str) -> dict[str, Any]:
    """Return the addresses from which a layer drops packets, and how many it has dropped so far.

    A chain has at most one drop rule for each IP version. `nft -j` lists its expressions like this:

        {"match": {"left": {"payload": {"protocol": "ip", ...}}, "right": SOURCES, ...}}
        {"counter": {"packets": 3, ...}}

    SOURCES is one address, or {"set": [...]}.
    """
    drops: dict[str, Any] = {"drops_from": [], "packets": 0}
    for expressions in filter(_drops, _list_rules(chain)):
        packets = next((int(e["counter"]["packets"]) for e in expressions if "counter" in e), None)
        match = next((e["match"] for e in expressions if "match" in e), None)
        if packets is None or match is None:
            continue
        sources = match["right"]
        drops["drops_from"] += [sources] if isinstance(sources, str) else _elements(sources["set"])
        is_ipv6 = match["left"]["payload"]["protocol"] == "ip6"
        drops["packets_ipv6" if is_ipv6 else "packets"] = packets
    if not drops["drops_from"]:
        raise RefusedError(f"the kernel does not show the rules of {chain}")
    return {**drops, "drops_from": sorted(drops["drops_from"])}


def _elements(items: list[Any]) -> list[str]:
    """Return every address of a set; some versions show neighbouring ones as a range or prefix."""
    import ipaddress  # noqa: PLC0415 - costs milliseconds that other commands need not pay

    addresses: list[str] = []
    for item in items:
        if isinstance(item, str):
            addresses.append(item)
        elif "range" in item:
            first, last = (ipaddress.ip_address(end) for end in item["range"])
            addresses += [str(first + n) for n in range(int(last) - int(first) + 1)]
        elif "prefix" in item:
            network = ipaddress.ip_network((item["prefix"]["addr"], item["prefix"]["len"]))
            addresses += [str(address) for address in network]
    return addresses
