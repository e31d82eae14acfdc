"""Finds the keys on which a kind of operation still fails in the final phase.

Checkers of consistency pass over an operation that failed, so a store that answers only errors for
its old data, or for one shard, would satisfy them all. An operation on several keys counts for each
of them.

The *kind* of an operation is its name, such as `read`. The final phase has two parts: the final
reads, and from `retry_start_ns` on the retries.

For example, say that the final reads of key 7 fail at n1 and n2. That is one outage of the key, for
the whole cluster. If a retry then succeeds at n1, what remains is an outage of the key at n2. But
that counts only if reads hardly ever failed before the faults. Otherwise n2 may be right to refuse,
because it does not lead the key's shard.

Sets of operations are masks over the history, or arrays of its rows. `Service` has ready-made
masks, such as `is_final` for the final phase and `node_masks[node]` for the clients of a node. An
`Outage` is a series of failures with no answer between them.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

import numpy as np

from splitbrain.analysis.recovery.chance import Tally, estimate_chance
from splitbrain.analysis.recovery.kinds import EVEN_SHARE
from splitbrain.analysis.recovery.model import Outage, Service
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.value import Value, canonical


def find_key_outages(service: Service) -> Iterator[Outage]:
    """Yield an outage for each key that has only failed, or that one node has failed to serve."""
    for kind, is_kind in service.kind_masks.items():
        has_ever_succeeded = service.is_ok[is_kind].any()
        if not has_ever_succeeded and not service.is_unsettled_but_serving:
            # The client may have a bug, which the checker `stats` reports. Such a kind is examined
            # only if the system says that it has not settled, and yet serves other final requests.
            continue
        attempts = is_kind & service.is_final & service.has_ended
        # A node that serves no key at all gets an outage of its own, not one for each key.
        if serving_nodes := service.find_serving_nodes(kind):
            attempts &= service.select_clients(serving_nodes)
        failed = attempts & _select_failures(service, kind)
        if failed.any():
            yield from _find_outages_of_kind(service, kind, attempts, failed)


def list_outage_keys(outages: Iterable[Outage]) -> Sequence[Value]:
    """Return the keys of these outages, each once."""
    return [*{canonical(key): key for outage in outages for key in outage.keys or ()}.values()]


def _select_failures(service: Service, kind: str) -> Booleans:
    """Return the operations that count as failed, by the rules for this kind.

    Some failures may be proper answers, and get the benefit of the doubt. They lose it if the
    system itself reports a problem, that is, says that it has not settled.
    """
    # `is_declared` means that the operation's meaning is known. `may_be_refused` means that a
    # healthy system may refuse it, as it may a compare-and-set.
    function = service.meanings[kind]
    has_benefit_of_doubt = not service.is_unsettled_but_serving
    if has_benefit_of_doubt and function.is_declared and function.may_be_refused:
        # Refusals are expected. Count only failures that prove a lack of service (`shows_outage`),
        # and programming errors in the client.
        return service.shows_outage | ~service.ended_without_client_bug
    if has_benefit_of_doubt and function.only_reads:
        # A client may report a key that was never written as an error. So count failed reads only
        # for keys on which some operation took effect.
        used_keys = service.key_codes[service.history.took_effect]
        return ~service.is_ok & np.isin(service.key_codes, used_keys)
    if function.may_be_refused:
        return ~service.is_ok
    # A write that a healthy system never refuses has also failed if it was ok but not applied.
    return ~service.shows_service


def _find_outages_of_kind(
    service: Service, kind: str, attempts: Booleans, failed: Booleans
) -> Iterator[Outage]:
    """Yield the outages of the keys on which the last attempts of one kind have failed.

    A key's recovery bound is counted from its own first failure, because a few failures long after
    healing may only be due to a brief election. The exception is a system that has reported all
    along that it has not settled: there `build_open_outage` counts the bound from the healing.
    """
    # Followers refuse every key, so only the nodes that served the kind show what is usual.
    usual = service.select_usual(kind)
    usual &= np.isin(service.node_indexes, service.node_indexes[usual & service.is_ok])
    baseline = Tally.of(~service.is_ok[usual])
    has_refusals = baseline.share > EVEN_SHARE
    last_sample_ns = service.final_record.last_sample_ns
    sampled_ns = last_sample_ns[1] if last_sample_ns and has_refusals else 0
    nodes_serve_all_keys = _do_nodes_serve_all_keys(service, kind)

    for key, rows in _find_failed_keys(service, kind, attempts, failed):
        rows_by_node: dict[str | None, Integers]
        fails_everywhere = failed[_keep_last_phase(service, rows)].all()
        if fails_everywhere:
            rows_by_node = {None: rows}  # None stands for the whole cluster
        elif nodes_serve_all_keys:
            rows_by_node = {
                node: rows[at_node[rows]] for node, at_node in service.node_masks.items()
            }
        else:
            continue  # some node serves the key, and the others need not

        for node, node_rows in rows_by_node.items():
            last_success = node_rows[~failed[node_rows]].max(initial=-1)
            failures = node_rows[node_rows > last_success]
            # Where refusals are usual, a sample may ask so often that a busy key has a bad streak.
            failures = failures[max(0, (service.started_ns[failures] < sampled_ns).sum() - 1) :]
            if len(failures):
                # Without usual refusals, failures count however short the baseline is.
                sample = Tally(len(failures), len(failures))
                chance = estimate_chance(sample, baseline) if has_refusals else 0.0
                outage = service.build_open_outage(kind, node, failures, chance=chance)
                yield replace(outage, keys=() if key is None else (key,))


def _find_failed_keys(
    service: Service, kind: str, attempts: Booleans, failed: Booleans
) -> Iterator[tuple[Value, Integers]]:
    """Yield each key that has a failure, with all attempts on it in the order of the history.

    The key is None for reads without a key, which read all data.
    """
    rows_by_text: dict[str, list[int]] = defaultdict(list)
    failed_keys_by_text: dict[str, Value] = {}
    default_keys = [None] if service.meanings[kind].reads else []
    for row in np.flatnonzero(attempts).tolist():
        for key in service.list_keys(row) or default_keys:
            text = canonical(key)
            rows_by_text[text].append(row)
            if failed[row]:
                failed_keys_by_text[text] = key

    for text, failed_key in failed_keys_by_text.items():
        yield failed_key, np.array(rows_by_text[text])


def _do_nodes_serve_all_keys(service: Service, kind: str) -> bool:
    """Return whether a kind hardly ever failed before the faults.

    A kind that the load never used is judged by the load as a whole.
    """
    is_unused_in_load = service.is_final[service.kind_masks[kind]].all()
    judged_kind = None if is_unused_in_load else kind
    return not service.has_many_refusals(service.select_usual(judged_kind))


def _keep_last_phase(service: Service, rows: Integers) -> Integers:
    """Return the retries of a key, or its final reads if it was not retried.

    A key that was read before the retries must also be readable after them, so they alone decide.
    """
    is_retry = service.is_retry[rows]
    return rows[is_retry] if is_retry[-1] else rows[~is_retry]
