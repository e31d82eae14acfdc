"""Linearizability: each operation takes effect at one instant between invocation and completion.

Herlihy & Wing 1990. Each key is checked by itself, which decides the whole history (locality). The
first method that can decide a key is used:

- `clusters`: registers and compare-and-set where each observed value was written once. Exact, and
  one pass over all keys (Gibbons & Korach 1997);
- `versions`: the version order that replies reported. Decides a key if it explains every operation;
- `search`, and for hard keys `porcupine`: searches (Wing & Gong 1993, Lowe 2017) with limits on
  time and memory. A key that exceeds them is unknown, reported with the length of the prefix that
  was checked.

These methods apply to the register models, which `MODELS` lists from the simplest to the most
general. Other objects, such as a mutex or a queue, are described by a `Specification`: one of the
built-in `SPECIFICATIONS`, or the user's own. They are searched in `by_specification`.

If a user's specification raises an error, its keys are unknown. A specification may list the
operations that it supports in `functions`. If it has no such list, and rejects an operation in
every state, it probably does not know that operation, so that key is unknown too.
"""

from collections.abc import Container, Iterable, Mapping, Sequence
from typing import Any, ClassVar

import numpy as np

from splitbrain.checkers.registers.linearizability.decided_keys import DecidedKeys, SearchResults
from splitbrain.checkers.registers.linearizability.encoding import UNSEEN, EncodedKey, Encoder
from splitbrain.checkers.registers.linearizability.register_route import (
    ClusterResults,
    judge_by_clusters,
)
from splitbrain.checkers.registers.linearizability.searches import search_keys
from splitbrain.checkers.registers.linearizability.totals import Totals
from splitbrain.checkers.registers.linearizability.version_route import confirm_by_versions
from splitbrain.checkers.registers.models import (
    MODELS,
    SPECIFICATIONS,
    MapEntry,
    Model,
    MultiRegister,
    Specification,
    choose_keyed_store,
    find_smallest_model,
    get_model_name,
    model_named,
)
from splitbrain.checkers.registers.porcupine.process import MISMATCHED_CAS, Request
from splitbrain.checkers.registers.register_keys import (
    DELETE,
    RegisterKeys,
    check_enough_successes,
    get_required_successes,
    select_registers,
)
from splitbrain.checkers.shared.findings import decide_status
from splitbrain.checkers.shared.key_batches import key_batches
from splitbrain.checkers.shared.phrases import Phrases, shown
from splitbrain.checkers.shared.shapes import SCALAR, WRITE, Shape, Shapes
from splitbrain.core.errors import ContractError, UsageError
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.plugin import implements
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Checker, Verdict, unknown

_MOST_GENERAL_MODEL = [*MODELS][-1]
_REASONS_SHOWN = 10

_REASONS = {
    "time": "the time limit of {time_limit_s:g} s ran out",
    "memory": "the memory limit of {memory_mb} MB ran out",
    "predicted-memory": "it needs more than the memory limit of {memory_mb} MB",
}


class Linearizable(Checker):
    """Checker for linearizability. Checks each key of a history against a sequential model.

    model: the name of a model or a `Specification`; None takes the smallest of register,
    cas-register and keyed-store that supports every `f` in the history.
    time_limit_s, memory_mb: limits of the search, for all keys together.
    """

    name = "linearizable"
    relies_on_final_reads = False
    needs = frozenset({Need.HISTORY})
    functions = frozenset({"read", "write", "cas", "append", DELETE})
    """The operations of the register models. `shapes` also describes only those models."""
    shapes: ClassVar[Shapes] = {"write": WRITE, "read": Shape(argument=SCALAR, of_scalars=SCALAR)}

    def __init__(
        self,
        model: Any = None,  # noqa: ANN401 - a name or a Specification
        time_limit_s: float = 60,
        memory_mb: int = 2048,
    ) -> None:
        if time_limit_s <= 0 or memory_mb < 1:
            message = "linearizable needs a time limit above 0 s and a memory limit of 1 MB or more"
            raise UsageError(message)

        # `_specification` is None for the register models, which have the fast methods.
        built_in = SPECIFICATIONS.get(model) if isinstance(model, str) else None
        self._specification = _validate_specification(model if built_in is None else built_in())
        self._model = model

        # Only register models also judge the writes that test recovery after the final reads. The
        # state of another model, such as a lock, may end with its client's session.
        self.judges_retries = self._specification is None
        self._time_limit_s = time_limit_s
        self._memory_mb = memory_mb

    @property
    def model(self) -> object:
        """The model as it was given."""
        return self._model

    def parameters(self) -> Mapping[str, Value]:
        """Return the parameters from which the catalogue can rebuild this checker."""
        model = self._model
        if not isinstance(model, str | None):
            model = f"{type(model).__module__}:{type(model).__qualname__}"
        return {
            "model": model,
            "time_limit_s": self._time_limit_s,
            "memory_mb": self._memory_mb,
        }

    def check(self, evidence: Evidence) -> Verdict:
        """Check the history.

        Raises: UsageError for an unknown model.
        """
        history = evidence.history
        initial = Facts(evidence.facts).initial
        if history is None:
            return unknown("there is no history")

        required_successes = get_required_successes(evidence)
        why_unknown = check_enough_successes(history, required_successes)
        specification = _adapt_specification(self._specification, history, initial)
        if specification is not None:
            why_unknown = _describe_unsupported(specification, history) or why_unknown
        if why_unknown is not None:
            return unknown(why_unknown, operations=len(history))

        phrases = Phrases(evidence.origin_ns or 0)
        if specification is None:
            return self._check_registers(history, initial, required_successes, phrases)
        from splitbrain.checkers.registers.linearizability.by_specification import (  # noqa: PLC0415
            judge_by_specification,
        )

        return judge_by_specification(
            specification,
            history,
            phrases,
            time_s=self._time_limit_s,
            memory_mb=self._memory_mb,
        )

    def _check_registers(
        self, history: History, initial: Value, required_successes: int, phrases: Phrases
    ) -> Verdict:
        """Check a history against a register model, one batch of keys at a time."""
        registers = self._select_supported_keys(history, initial)
        if registers.reasons and not len(registers.history):
            return unknown(*registers.reasons, operations=len(history))

        history = registers.history
        model = self._choose_model(history, initial)

        totals = Totals()
        reasons = [*registers.reasons]
        left_s = self._time_limit_s
        for batch in key_batches(history):
            results = self._judge(batch, model, initial, phrases, left_s)
            left_s -= results.searched.seconds
            reasons += self._describe_undecided(results)
            totals.add(results)

        anomalies = registers.restore_deletes(totals.anomalies(), phrases)
        omitted = len(reasons) - _REASONS_SHOWN
        if omitted > 0:
            reasons[_REASONS_SHOWN:] = [f"and {omitted} keys more"]

        is_unknown = bool(reasons)
        if not reasons and (why_nothing_seen := totals.explain_emptiness()):
            # Such a history is trivially linearizable. That counts as valid only if the run
            # requires no successful operations.
            reasons = [why_nothing_seen]
            is_unknown = bool(required_successes)

        return Verdict(
            status=decide_status(anomalies, is_in_doubt=is_unknown),
            anomalies=anomalies,
            reasons=tuple(reasons),
            stats={"model": model.name, **totals.stats()},
        )

    def _select_supported_keys(self, history: History, initial: Value) -> RegisterKeys:
        """Keep the keys whose operations are all supported by the model.

        If the user has named no model, the most general one decides.
        """
        model = model_named(self._model or _MOST_GENERAL_MODEL, history)
        names = ", ".join([self._model] if self._model else MODELS)
        why = f"no model of {names} supports the operation"
        return select_registers(history, {*model.functions, DELETE}, initial, why=why)

    def _choose_model(self, history: History, initial: Value) -> Model:
        """Return the model that the user named, or else the smallest one that fits the history."""
        if self._model is None and (smallest := find_smallest_model(history, initial)):
            return smallest
        return model_named(self._model or _MOST_GENERAL_MODEL, history, initial)

    def _judge(
        self, history: History, model: Model, initial: Value, phrases: Phrases, left_s: float
    ) -> DecidedKeys:
        """Decide a batch of keys by clusters, then by versions, and search the remaining keys.

        left_s: the time that is left for searching.
        """
        judged = judge_by_clusters(history, model, initial)
        confirmed = confirm_by_versions(history, judged, model, initial)

        is_undecided_key = judged.mask_undecided_keys()
        is_undecided_key[confirmed] = False
        is_undecided_row = is_undecided_key[judged.parts.key]
        undecided = history if is_undecided_row.all() else history.take(is_undecided_row)

        # For speed, first search without the writes of unknown outcome whose values nobody saw.
        unseen = _find_unseen_operations(history, judged)
        searched = self._search(undecided.by_key(), model, initial, unseen, left_s)
        searched = self._retry_with_unseen(searched, model, initial, left_s - searched.seconds)
        return DecidedKeys(history, model, initial, phrases, judged, confirmed, searched)

    def _retry_with_unseen(
        self, searched: SearchResults, model: Model, initial: Value, left_s: float
    ) -> SearchResults:
        """Search some keys again, now with the operations that the first search left out.

        An *unseen* operation has an unknown outcome, and nobody observed its value. It may still be
        the reason why a compare-and-set did not match, so a key can look illegal without it.
        """
        to_retry = [
            encoded
            for encoded, answer in searched.answers
            if answer.answer != "ok" and _may_need_unseen(encoded)
        ]
        if not to_retry:
            return searched

        histories = [(encoded.key, encoded.history) for encoded in to_retry]
        retried = self._search(histories, model, initial, unseen=(), left_s=left_s)

        replaced_ids = {id(encoded) for encoded in to_retry}
        kept_keys = [encoded for encoded in searched.keys if id(encoded) not in replaced_ids]
        kept_results = [
            (encoded, key_result)
            for encoded, key_result in searched.results
            if id(encoded) not in replaced_ids
        ]
        return SearchResults(
            keys=[*kept_keys, *retried.keys],
            results=[*kept_results, *retried.results],
            seconds=searched.seconds + retried.seconds,
        )

    def _search(
        self,
        parts: Iterable[tuple[Value, History]],
        model: Model,
        initial: Value,
        unseen: Container[int],
        left_s: float,
    ) -> SearchResults:
        """Encode and search keys. unseen: the `invoke_index` of each operation to leave out."""
        encoder = Encoder(model)
        keys = [encoder.encode(key, part, initial, unseen) for key, part in parts]
        searchable = [encoded for encoded in keys if encoded.problem is None]
        request = Request(
            time_limit_ms=max(1, int(left_s * 1000)),
            memory_limit_bytes=self._memory_mb * 1024 * 1024,
            partitions=[encoded.partition for encoded in searchable],
            tokens=encoder.tokens,
        )
        results, seconds = search_keys(request)
        pairs = list(zip(searchable, results, strict=True))
        return SearchResults(keys=keys, results=pairs, seconds=seconds)

    def _describe_undecided(self, results: DecidedKeys) -> Sequence[str]:
        """Return, for each undecided key, the reason and how far it was checked."""
        searched = results.searched
        lines = [f"{_name_key(key)}: {key.problem}" for key in searched.keys if key.problem]
        for encoded, result in searched.results:
            answer = result.answer
            if answer.answer == "unknown":
                why = _REASONS.get(answer.reason, answer.reason).format(
                    time_limit_s=self._time_limit_s, memory_mb=self._memory_mb
                )
                line = f"{_name_key(encoded)}: {why}; {results.describe_progress(encoded, answer)}"
                if result.helper_problem is not None:
                    line += f". Porcupine may get further, but {result.helper_problem}"
                lines.append(line)
        return lines


def _find_unseen_operations(history: History, judged: ClusterResults) -> frozenset[int]:
    """Return the `invoke_index` of each operation of unknown outcome whose value nobody saw.

    The first search leaves these *unseen* operations out, since each doubles its work. Keys with
    appends have none, since a value can be seen there as part of another.
    """
    key_by_row = judged.parts.key
    non_register_keys = key_by_row[judged.parts.unsupported_rows]
    rows = judged.find_unseen_rows()
    rows = rows[~np.isin(key_by_row[rows], non_register_keys)]
    return frozenset(history.invoke_index[rows].tolist())


def _may_need_unseen(encoded: EncodedKey) -> bool:
    """Return whether an unseen operation may be why a compare-and-set of a key was not applied."""
    has_omitted_unseen = encoded.unused[UNSEEN] > 0
    return has_omitted_unseen and MISMATCHED_CAS in encoded.partition.kind


def _adapt_specification(
    specification: Specification | None, history: History, initial: Value
) -> Specification | None:
    """Rebuild the two built-in specifications that depend on the initial value."""
    if isinstance(specification, MultiRegister):
        return MultiRegister(unwritten=canonical(initial))
    if isinstance(specification, MapEntry):
        store = choose_keyed_store(history, initial) if "append" in history.functions else None
        return MapEntry(store, initial)
    return specification


def _describe_unsupported(specification: Specification, history: History) -> str | None:
    """Return a reason if a specification lists its operations, and the history has others."""
    supported = getattr(specification, "functions", history.functions)
    unsupported = sorted(set(history.functions) - set(supported))
    if not unsupported:
        return None
    return f"the model {get_model_name(specification)} does not support {', '.join(unsupported)}"


def _validate_specification(model: object) -> Specification | None:
    """Return the model if it is a specification, or None for a name.

    Raises: ContractError if it is neither.
    """
    if model is None or isinstance(model, str):
        return None
    if isinstance(model, Model):
        message = f"the built-in model {model.name} is chosen by its name: model={model.name!r}"
        raise ContractError(message)
    if not implements(model, Specification) or not callable(model.step):
        raise ContractError(
            f"the model {model!r} must have `initial`, which is not None, and `step(state, "
            "operation)`"
        )
    try:
        hash(model.initial)
    except TypeError as error:
        raise ContractError(
            f"the model {get_model_name(model)} has the `initial` state {model.initial!r}, "
            "which cannot be hashed: make states of tuples, not lists"
        ) from error
    return model


def _name_key(encoded: EncodedKey) -> str:
    return "the history" if encoded.key is None else f"key {shown(encoded.key)}"
