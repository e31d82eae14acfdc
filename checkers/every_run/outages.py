"""Reports the items of the checklist of recovery that have not passed.

A system that serves reads and refuses all writes has not recovered. Nor has one that works on two
nodes of three, or on three shards of four, or that stayed down until a later fault happened to
restart it. One outage shows in many items, so only the *widest*, which comes first in the order of
`_Rank`, is reported as an anomaly.

An *outage* is a series of failures while no fault is active. It may be limited to one *kind* of
operation, such as `write`, to one node or to some keys. The fields `kind`, `node` and `keys` of an
`Outage` are None where it has no such limit, and `served_again_ns` is None if the outage never
ended. A *partial* outage has answers between its failures, and `shares` that compare them.

An `Item` has an outage, and the rule that excuses it or leaves it unproved. Without a rule, the
outage is *proved*: the system is to blame. For example, if all writes fail after healing, there may
be items for `write`, for `write` at each node, and for single keys. If the first is proved, the
report has one `no-recovery` for `write`. If none is, it lists their rules instead.

`Service` views the history as arrays with an element for each operation, such as `is_ok`, or
`is_final` for the final reads and retries. `outage.rows` are the indexes of the failures in them.
"""

from collections.abc import Hashable, Iterator, Sequence
from enum import IntEnum, auto

import numpy as np

from splitbrain.analysis.recovery import legacy
from splitbrain.analysis.recovery.chance import Shares
from splitbrain.analysis.recovery.checklist import Item
from splitbrain.analysis.recovery.keys import list_outage_keys
from splitbrain.analysis.recovery.model import NEVER, Outage, Service, keep_last_of_each
from splitbrain.analysis.recovery.node_events import explain_failed_disks
from splitbrain.analysis.recovery.probes import find_untried_writes
from splitbrain.checkers.every_run.refusals import (
    choose_examples,
    count_prompt_refusals,
    describe_errors,
)
from splitbrain.core.load_meter import NS
from splitbrain.core.rules import Rule
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Anomaly, OutageScope, Verdict, figures, invalid

NO_RECOVERY = "no-recovery"
UNAVAILABLE_KEY = "unavailable-key"
SHOWN = 3
"""How many failing keys a message names."""


class _Rank(IntEnum):
    """How much an outage says about the system. The first says most, and is reported first."""

    KEYS_OF_UNSETTLED_SYSTEM = auto()
    """Some keys fail, and the system itself reports that it has not settled."""
    KIND = auto()
    """One kind of operation fails at all nodes."""
    KEYS = auto()
    KIND_IN_FINAL_PHASE = auto()
    """A kind worked after healing and then failed, but the load alone does not prove that."""
    NODE = auto()
    KIND_AT_NODE = auto()
    KEYS_AT_NODE = auto()


def judge_checklist_items(service: Service, items: Sequence[Item]) -> Iterator[Verdict]:
    """Yield an anomaly for the widest proved outage, or else the rules of the other items."""
    items = sorted(items, key=lambda item: (_rank(service, item.outage), item.outage.from_ns))
    if any(item.rule is None for item in items):
        yield _report_widest_proved(service, items)
    else:
        for group in _group_unproved(service, items):
            yield _report_without_anomaly(service, group)


def _report_widest_proved(service: Service, ranked_items: Sequence[Item]) -> Verdict:
    proved = [item.outage for item in ranked_items if item.rule is None]
    widest = proved[0]
    if widest.keys is None:
        return _report_no_recovery(service, widest, proved)

    # The run stops retrying as soon as the outage of one key is proved. Other failing keys may
    # still have needed more attempts for a proof (`is_pending`), so list them too.
    undecided = [item.outage for item in ranked_items if item.is_pending]
    alike = [outage for outage in proved + undecided if _get_scope(outage) == _get_scope(widest)]
    return _report_unavailable_keys(service, alike)


def _group_unproved(service: Service, items: Sequence[Item]) -> list[list[Item]]:
    """Group items so that each reason is reported once for each node, kind or scope of keys."""
    wholly_failing_kinds = {
        (item.rule, item.outage.kind) for item in items if _rank(service, item.outage) is _Rank.KIND
    }
    groups: dict[object, list[Item]] = {}
    for item in filter(_is_worth_naming, items):
        outage = item.outage
        if outage.keys is not None and (item.rule, outage.kind) in wholly_failing_kinds:
            continue  # the report about the whole kind covers these keys
        subject = (outage.node or outage.kind) if outage.keys is None else _get_scope(outage)
        groups.setdefault((item.rule, item.why, subject), []).append(item)
    return [*groups.values()]


def report_times_and_omissions(service: Service) -> Iterator[Verdict]:
    """Yield how long each kind took to recover, and what the final phase had no time for."""
    if service.had_faults:
        yield from _measure_recovery_of_kinds(service)
    yield from _report_untried_writes(service)
    yield from _report_unread_data(service)


def _measure_recovery_of_kinds(service: Service) -> Iterator[Verdict]:
    """Yield `figures`, a verdict with only statistics, for each kind whose outage ended."""
    for kind in service.kind_masks:
        for outage in service.find_outages(kind, None, service.quiet_periods[-1:]):
            if outage.from_ns > service.healed_ns:
                break
            if outage.is_significant and outage.served_again_ns is not None:
                yield figures(recovery_s=round((outage.served_again_ns - outage.from_ns) / NS, 3))


def _report_untried_writes(service: Service) -> Iterator[Verdict]:
    served_at_end = service.is_ok[service.is_final].any()
    # A final phase without retries tried no writes, so none can be expected of it.
    if legacy.lacks_retries(service.evidence) or not served_at_end:
        return
    if kinds := find_untried_writes(service):
        text = f"no {' or '.join(kinds)} was tried after healing, so that may still be broken"
        yield Rule.OUTAGE_AT_END.apply(figures(), text)


def _report_unread_data(service: Service) -> Iterator[Verdict]:
    if service.final_record.unread_servers is not None:
        servers = ", ".join(service.final_record.unread_servers)
        text = f"the final reads could not reach {servers} through the load balancer"
        yield Rule.UNREAD_SERVER.apply(figures(), f"{text}, so the replicas may differ")

    if service.final_record.unread_keys is not None:
        unread, written = service.final_record.unread_keys
        text = f"the final reads had no time for {unread:,} of {written:,} written keys"
        yield Rule.UNFINISHED_READS.apply(figures(), text)


def _rank(service: Service, outage: Outage) -> _Rank:
    if outage.node is not None:
        if outage.keys is not None:
            return _Rank.KEYS_AT_NODE
        return _Rank.NODE if outage.kind is None else _Rank.KIND_AT_NODE
    if outage.keys is not None:
        return _Rank.KEYS_OF_UNSETTLED_SYSTEM if service.is_unsettled_but_serving else _Rank.KEYS

    # In a relapse, the kind has worked since healing. If it then fails mainly in the final reads,
    # which go to old keys, an outage of these keys describes the problem better.
    load_rows = outage.rows[~service.is_final[outage.rows]]
    is_proved_by_load = service.outlasts_bound(load_rows, outage.from_ns)
    if outage.is_relapse and not is_proved_by_load:
        return _Rank.KIND_IN_FINAL_PHASE
    return _Rank.KIND


def _get_scope(outage: Outage) -> Hashable:
    """Return what two outages must share to be reported together."""
    return outage.kind, outage.node, outage.keys is not None, outage.is_stuck_lock


def _is_worth_naming(item: Item) -> bool:
    """Return False for a few failures at the end of the load, which chance may explain."""
    # `OUTAGE_AT_END` only warns. An outage is significant if it has too many failures in a row to
    # be a coincidence.
    is_minor = item.rule is Rule.OUTAGE_AT_END and item.outage.keys is None
    return not is_minor or item.outage.is_significant


def _report_without_anomaly(service: Service, items: Sequence[Item]) -> Verdict:
    """Return the verdict for a group of items that are excused or unproved for one reason."""
    item = items[0]
    outage = items[0].outage
    assert item.rule is not None
    if outage.keys is not None:
        text = _describe_key_outages(service, [other.outage for other in items])
        return item.rule.apply(figures(), f"{text}; {item.why}", excused=UNAVAILABLE_KEY)
    # A node that was left stopped has had no healing to count from.
    headline = _write_headline(outage, names_healing=item.rule is not Rule.EXPLAINED_OUTAGE)
    text = f"{headline}{describe_errors(service, outage.rows)}"
    if outage.shares is not None:
        text = _describe_partial_outage(service, outage, outage.shares)
    # An explained outage, such as that of a removed node, is not a failure to recover. Any other
    # that never ended is marked as one, by a `recovery_s` of None.
    is_still_out = outage.served_again_ns is None and item.rule is not Rule.EXPLAINED_OUTAGE
    verdict = figures(recovery_s=None) if is_still_out else figures()
    return item.rule.apply(verdict, f"{text}; {item.why}", excused=NO_RECOVERY)


def _write_headline(outage: Outage, *, names_healing: bool = True) -> str:
    where = f" at {outage.node}" if outage.node else ""
    fault = outage.period.after_fault
    since = f" after {fault} was healed" if fault and names_healing else ""
    return f"no {outage.kind or 'operation'} succeeded{where} for {outage.length_s:.1f} s{since}"


def _report_no_recovery(service: Service, outage: Outage, all_proved: Sequence[Outage]) -> Verdict:
    if outage.shares is not None:
        text = _describe_partial_outage(service, outage, outage.shares)
    elif outage.node:
        text = _describe_node_outage(service, outage)
    else:
        text = _describe_kind_outage(service, outage, all_proved)
    # The anomaly may be withdrawn later if the machine was overloaded. `prompt_refusals` argues
    # against that, because overload does not explain requests that were refused at once. It is left
    # at 0 if the system came back by itself before the next fault, which ends `outage.period`.
    recovered_by_itself = (
        outage.served_again_ns is not None and outage.served_again_ns <= outage.period.until_ns
    )
    anomaly = Anomaly(
        name=NO_RECOVERY,
        explanation=text,
        operations=choose_examples(service, outage.rows),
        scope=OutageScope(kind=outage.kind),
        prompt_refusals=0 if recovered_by_itself else count_prompt_refusals(service, outage.rows),
    )
    return invalid([anomaly], recovery_s=None)


def _describe_kind_outage(service: Service, outage: Outage, all_proved: Sequence[Outage]) -> str:
    """Describe an outage, and name the other kinds that failed in the same period."""
    text = (
        f"{_write_headline(outage)}, though no fault was active and {len(outage.rows):,} were "
        f"tried; the recovery bound is {service.bound_s:g} s"
    )
    kind_outages = (other for other in all_proved if other.node is None and other.keys is None)
    kinds = {str(other.kind) for other in kind_outages if other.period == outage.period}
    if others := sorted(kinds - {str(outage.kind)}):
        text += f"; {', '.join(others)} failed too"

    if successes := _count_successes_meanwhile(service, outage):
        text += f"; {successes:,} other operations succeeded meanwhile"
    if outage.served_again_ns is not None and outage.served_again_ns > outage.period.until_ns:
        text += "; it worked again only after a later fault"
    hint = explain_failed_disks(service, outage.from_ns)
    return text + describe_errors(service, outage.rows) + (f"; {hint}" if hint else "")


def _count_successes_meanwhile(service: Service, outage: Outage) -> int:
    """Count the successes and normal refusals between the first and last failure of an outage."""
    between = slice(int(outage.rows[0]), int(outage.rows[-1]))
    has_ended = service.ended_ns[between] <= service.started_ns[outage.rows[-1]]
    return int((service.is_proper_reply[between] & has_ended).sum())


def _describe_partial_outage(service: Service, outage: Outage, shares: Shares) -> str:
    sample, baseline = shares
    what = f"{outage.kind} operations" if outage.kind else "operations"
    where = f" at {outage.node}" if outage.node else ""
    after_s = (int(service.started_ns[outage.rows[-1]]) - outage.period.from_ns) / NS
    return (
        f"{sample.share:.0%} of the {what}{where} still failed {after_s:.1f} s after "
        f"{outage.period.after_fault} was healed: {sample.failures:,} of {sample.attempts:,}, "
        f"against {baseline.failures:,} of {baseline.attempts:,} before the faults; the recovery "
        f"bound is {service.bound_s:g} s{describe_errors(service, outage.rows)}"
    )


def _describe_node_outage(service: Service, outage: Outage) -> str:
    text = (
        f"{_write_headline(outage)}, while other nodes served; {len(outage.rows):,} were tried"
        f"{describe_errors(service, outage.rows)}; the recovery bound is {service.bound_s:g} s"
    )
    if outage.served_again_ns is not None:
        text += "; it served again only after a later fault had restarted it"
    return text


def _name_keys(outages: Sequence[Outage]) -> str:
    keys = list_outage_keys(outages)
    if not keys:
        return "the data"
    names = ", ".join(map(canonical, keys[:SHOWN]))
    if len(keys) > SHOWN:
        names += ", ..."
    return f"the key {names}" if len(keys) == 1 else f"{len(keys):,} keys ({names})"


def _describe_key_outages(service: Service, outages: Sequence[Outage]) -> str:
    first = outages[0]
    keys = _name_keys(outages)
    kind = str(first.kind)
    function = service.meanings[kind]
    # Say "could not be read" of pure reads. Say it of an operation that also changes data only if
    # it served as a final read. Never say it of one that a healthy system may refuse.
    reads_unconditionally = function.reads and not function.may_be_refused
    is_worded_as_read = reads_unconditionally and (
        function.only_reads or service.is_final_read_outage(first)
    )
    text = f"{keys} could not be read" if is_worded_as_read else f"no {kind} succeeded on {keys}"
    if first.is_stuck_lock:
        text = f"after a confirmed release, {text}"
    rows = np.unique(np.concatenate([outage.rows for outage in outages]))
    length_s = service.meter.measure_outage_s(rows, NEVER)
    others_worked = service.is_ok[service.is_final].any()
    return (
        f"{text}{f' at {first.node}' if first.node else ''} for {length_s:.1f} s without faults, "
        f"{'while other keys worked' if others_worked else 'nor could anything else'}; "
        f"the recovery bound is {service.bound_s:g} s{describe_errors(service, rows)}"
    )


def _report_unavailable_keys(service: Service, outages: Sequence[Outage]) -> Verdict:
    report = f"; the system reports: {service.unsettled_reason}" if service.unsettled_reason else ""
    # As examples, show the last failure of the first outage at each node.
    last_at_each_node = keep_last_of_each(outages[0].rows, service.history.node.items)
    rows = np.unique(np.concatenate([outage.rows for outage in outages]))
    anomaly = Anomaly(
        name=UNAVAILABLE_KEY,
        explanation=_describe_key_outages(service, outages) + report,
        operations=tuple(service.history[row] for row in last_at_each_node.tolist()),
        prompt_refusals=count_prompt_refusals(service, rows),
    )
    # A failed read of all data names no key, but still counts as one anomaly.
    return invalid([anomaly], found={UNAVAILABLE_KEY: max(1, len(list_outage_keys(outages)))})
