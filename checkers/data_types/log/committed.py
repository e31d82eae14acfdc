"""Check the committed offsets that a log reports.

A consumer commits an offset to record how far it has processed a log, and the operation `committed`
queries it. Consumers commit only what their polls have returned. So a committed offset beyond an
entry that no poll has reached was made up by the system.
"""

import math
from bisect import bisect_right
from collections.abc import Iterator

import numpy as np

from splitbrain.checkers.data_types.log.record import Record
from splitbrain.checkers.shared.findings import anomaly
from splitbrain.checkers.shared.phrases import shown
from splitbrain.core.history import History
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Anomaly

QUERY_COMMITTED = "committed"


def find_impossible_commits(queries: History, record: Record) -> Iterator[Anomaly]:
    """Yield committed offsets from which a consumer would skip an entry that nobody had polled.

    An offset that lags is allowed. It may name either the last processed entry or the next one.
    """
    # The comparison needs offsets that are integers, and the results of all polls.
    if not len(queries) or not record.scale.has_integer_offsets or len(record.malformed_polls):
        return

    history = record.history
    sent = record.sent
    polled = record.polled
    logs, rows = np.unique(record.key, return_index=True)
    log_by_key = {
        canonical(history[int(row)].key): log for log, row in zip(logs, rows, strict=True)
    }
    sent_to = record.key[sent.row]
    polled_from = record.key[polled.row]

    for key, key_queries in queries.by_key():
        log = log_by_key.get(canonical(key), -1)
        is_sent = sent_to == log
        is_polled = polled_from == log
        entries = sorted(zip(sent.offset[is_sent], sent.row[is_sent], strict=True))

        # Polled entries are in the order of their polls' starts. `highest[n]` is the highest offset
        # among the first n of them.
        poll_starts = history.invoke_index[polled.row[is_polled]]
        highest = [-math.inf, *np.maximum.accumulate(polled.offset[is_polled]).tolist()]

        # The first entry beyond what any poll had reached must not lie below the committed offset.
        for query in key_queries:
            reached = highest[int(np.searchsorted(poll_starts, query.complete_index or 0))]
            first_unpolled = bisect_right(entries, reached, key=lambda entry: entry[0])

            if first_unpolled == len(entries):
                continue
            offset, row = entries[first_unpolled]
            if isinstance(query.result, int) and int(offset) < query.result:
                text = (
                    f"process {query.process} was told that {shown(key)} is committed up to "
                    f"offset {query.result}, but no poll had reached the entry at {offset}"
                )
                yield anomaly("thin-air-read", text, [history[int(row)], query])
