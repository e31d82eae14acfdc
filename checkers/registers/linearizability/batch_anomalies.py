"""Explains the illegal keys of one batch as anomalies.

A *route* is the method that decided a key: clusters, versions, or one of two searches. A key is
*illegal* if it is not linearizable.
"""

from dataclasses import replace

from splitbrain.checkers.registers.linearizability.decided_keys import DecidedKeys
from splitbrain.checkers.registers.linearizability.encoding import EncodedKey
from splitbrain.checkers.registers.porcupine.process import Answer
from splitbrain.checkers.registers.version_order import find_stale_by_version
from splitbrain.checkers.shared.observations import (
    drop_end_if_unknown,
    get_observed_value,
    is_well_formed,
)
from splitbrain.checkers.shared.other_form import format_other_form_hint
from splitbrain.core.history import History
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly

ANOMALY_LIMIT = 10
_UNWRITTEN = ("failed-write-observed", "thin-air-read")


def explain_anomalies(batch: DecidedKeys) -> tuple[Anomaly, ...]:
    """Return the anomalies of keys that are not linearizable, up to a limit.

    Keys that lost a write come first.
    """
    illegal_by_search = {
        batch.get_key_number(encoded): (encoded, answer)
        for encoded, answer in batch.searched.answers
        if answer.answer == "illegal"
    }
    illegal = [*batch.list_illegal_by_clusters(), *illegal_by_search]
    if not illegal:
        # The values can be ordered, but the reported versions may still prove a read stale.
        return tuple(find_stale_by_version(batch.history, batch.initial, batch.phrases))

    # Only illegal histories need the modules that explain them, which take time to import.
    from splitbrain.checkers.registers.linearizability import lost_writes  # noqa: PLC0415

    lost = lost_writes.find_lost_writes(batch.history, batch.clusters.parts)
    with_lost_write = [key for key in lost.keys.tolist() if key in illegal]
    lost_first = list(dict.fromkeys([*with_lost_write, *illegal]))

    anomalies = []
    for key in lost_first[:ANOMALY_LIMIT]:
        if key in with_lost_write:
            anomalies.append(lost.build_proof(key).anomaly(batch.phrases))
        else:
            anomalies.append(_explain_key(batch, key, illegal_by_search))
    return tuple(anomalies)


def _explain_key(
    batch: DecidedKeys, key: int, illegal_by_search: dict[int, tuple[EncodedKey, Answer]]
) -> Anomaly:
    """Explain an illegal key with the results of the route that decided it."""
    from splitbrain.checkers.registers.linearizability import anomaly, blame  # noqa: PLC0415

    if key in illegal_by_search:
        encoded, answer = illegal_by_search[key]
        violation = anomaly.explain_by_search(encoded, answer, batch.initial, batch.phrases)
    else:
        violation = anomaly.explain_by_clusters(
            batch.history, batch.clusters, batch.initial, batch.phrases, key
        )

    # If a stale read only made an update look wrong, accuse the read instead.
    key_history = batch.history.take(batch.clusters.parts.key == key)
    blamed = blame.blame_read(violation, key_history, batch.model, batch.initial, batch.phrases)
    if blamed is not violation:  # the milder name may no longer be the worst of the key
        blamed = _find_unwritten_value(batch, key_history) or blamed
    return _add_hint(batch, blamed)


def _find_unwritten_value(batch: DecidedKeys, key_history: History) -> Anomaly | None:
    """Return the anomaly of an operation on a short register that saw what nobody wrote."""
    from splitbrain.checkers.registers.linearizability import diagnosis  # noqa: PLC0415

    if len(key_history) > diagnosis.SMALL_KEY_LIMIT or key_history.is_f("append").any():
        return None
    operations = [drop_end_if_unknown(it) for it in key_history if is_well_formed(it)]
    case = diagnosis.RegisterCase(operations, operations, batch.initial, batch.phrases)
    return next((it for it in case.find_violations() if it.name in _UNWRITTEN), None)


def _add_hint(batch: DecidedKeys, anomaly: Anomaly) -> Anomaly:
    """Add a hint to a read of an unwritten value, if that was written in another form."""
    if anomaly.name != "thin-air-read":
        return anomaly
    observer = anomaly.operations[-1]
    other_form = format_other_form_hint(batch.history, observer, get_observed_value(observer))
    return replace(anomaly, explanation=f"{anomaly.explanation}{other_form}")


def list_lost_indexes(batch: DecidedKeys) -> list[Value]:
    """Return the invocations of all lost writes, whether or not they are shown."""
    from splitbrain.checkers.registers.linearizability import lost_writes  # noqa: PLC0415

    return lost_writes.find_lost_writes(batch.history, batch.clusters.parts).invoke_indexes()
