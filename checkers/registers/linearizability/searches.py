"""Choose the search for each key, and share the time among them.

There are two searches for a linearization: our own `RegisterSearch`, and Porcupine, which runs in a
helper process that needs Go. Every key first gets a short `RegisterSearch`, which decides nearly
all keys. The remaining *hard* keys go to Porcupine. If that is not available, `RegisterSearch`
searches them again for the rest of the time.

A *partition* holds the encoded operations of one key. The *culprit* of an illegal partition is
the operation whose completion first leaves it without a linearization.

An `Answer` is "ok" (linearizable), "illegal" or "unknown". Its `checked` counts the completions in
the longest prefix that was found linearizable, and its `culprit` is -1 until one is found.
"""

import time
from collections.abc import Sequence
from dataclasses import dataclass
from math import inf

from msgspec.structs import replace

from splitbrain.checkers.registers.linearizability.register_search import (
    Allowance,
    LimitReachedError,
    RegisterSearch,
)
from splitbrain.checkers.registers.porcupine.process import (
    Answer,
    Partition,
    Request,
    ask_porcupine,
)
from splitbrain.core.errors import CheckerError

OWN_SEARCH = "search"
PORCUPINE = "porcupine"
"""The names of the two searches in the statistics."""

_SHORT_ROUNDS = (20, 500)
_LONG_ROUNDS = (*_SHORT_ROUNDS, 5000, inf)
"""The limit on search steps in each round, per operation. For example, a key with 100 operations
gets 2,000 steps in the first round, and 50,000 in the second."""
_SHORT_SHARE = 0.25
"""The short rounds get at most this share of the time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyResult:
    """The answer for a key, and the search that gave it."""

    answer: Answer
    route: str = OWN_SEARCH
    helper_problem: str | None = None
    """Why Porcupine did not get the key, although it is hard."""


def search_keys(request: Request) -> tuple[Sequence[KeyResult], float]:
    """Return the result of each partition, and the seconds of the time limit that were used."""
    if not request.partitions:
        return (), 0.0
    began_s = time.monotonic()
    limit_s = request.time_limit_ms / 1000
    short_answers = _search_in_rounds(request, _SHORT_ROUNDS, began_s + limit_s * _SHORT_SHARE)
    results = [KeyResult(answer=answer) for answer in short_answers]
    short_s = time.monotonic() - began_s

    hard = [number for number, result in enumerate(results) if not _is_final(result.answer)]
    hard_request = replace(
        request,
        partitions=[request.partitions[number] for number in hard],
        time_limit_ms=max(1, int((limit_s - short_s) * 1000)),
    )
    hard_results, hard_s = _search_hard(hard_request)

    # The short search may have proved a key illegal without finding its culprit. Keep that answer
    # if the second search ended with "unknown".
    for number, result in zip(hard, hard_results, strict=True):
        if result.answer.answer != "unknown" or results[number].answer.answer == "unknown":
            results[number] = result
    return results, short_s + hard_s


def _search_hard(request: Request) -> tuple[Sequence[KeyResult], float]:
    """Search with Porcupine, or with long rounds of `RegisterSearch` if it is not available."""
    try:
        reply = ask_porcupine(request)
    except CheckerError as error:
        began_s = time.monotonic()
        answers = _search_in_rounds(request, _LONG_ROUNDS, began_s + request.time_limit_ms / 1000)
        results = [KeyResult(answer=answer, helper_problem=str(error)) for answer in answers]
        return results, time.monotonic() - began_s
    return [KeyResult(answer=answer, route=PORCUPINE) for answer in reply.partitions], reply.seconds


def _search_in_rounds(
    request: Request, rounds: Sequence[float], until_s: float
) -> Sequence[Answer]:
    """Search each partition for ever longer, so that hard ones do not delay easy ones.

    Each round begins anew, so that only one search is in memory at a time.
    """
    answers = [Answer(answer="unknown", reason="time")] * len(request.partitions)
    for steps_per_operation in rounds:
        for number, partition in enumerate(request.partitions):
            before = answers[number]
            if _is_final(before) or before.reason == "memory" or time.monotonic() > until_s:
                continue
            operation_count = len(partition.kind)  # a column with one entry for each operation
            allowance = Allowance(
                until_s=until_s,
                memory_bytes=request.memory_limit_bytes,
                steps=steps_per_operation * operation_count,
            )
            answer = search_partition(partition, request.tokens, allowance)
            answers[number] = max(answer, before, key=_rate_answer)
    return answers


def _is_final(answer: Answer) -> bool:
    """Return whether a key is linearizable, or illegal with a known culprit."""
    return answer.answer == "ok" or answer.culprit >= 0


def _rate_answer(answer: Answer) -> tuple[bool, int]:
    """Return a sort key by which the more informative answer is greater."""
    return answer.answer != "unknown", answer.checked


def search_partition(
    partition: Partition, tokens: Sequence[Sequence[int]] | None, allowance: Allowance
) -> Answer:
    """Search one partition. If it is illegal, find its shortest illegal prefix by bisection.

    tokens: for each encoded value, the elements of its list or string, from which the result of an
        append is computed. With None, values are only compared for equality.
    allowance: the limits on time, memory and steps.
    """
    whole = RegisterSearch(partition, tokens)
    try:
        if whole.find_order(allowance) is not None:
            return Answer(answer="ok", checked=whole.checked)
    except LimitReachedError as limit:
        return Answer(answer="unknown", reason=str(limit), checked=whole.checked)

    # The prefix with `legal` completions is linearizable, and that with `illegal` is not. Probe
    # with doubling strides from `legal`, but never beyond the middle of the remaining range.
    legal = whole.checked
    illegal = whole.completions
    stride = 1
    try:
        while illegal - legal > 1:
            probe = min(legal + stride, (legal + illegal) // 2)  # the culprit is usually near
            # The third argument limits the search to the prefix with that many completions.
            if RegisterSearch(partition, tokens, probe).find_order(allowance) is None:
                illegal = probe
            else:
                legal = probe
                stride = 2 * stride
        order = RegisterSearch(partition, tokens, legal).find_order(allowance)
    except LimitReachedError:
        return Answer(answer="illegal", checked=legal)

    # `whole.rows` is sorted by completion, so the culprit comes right after the legal prefix.
    assert order is not None
    return Answer(answer="illegal", checked=legal, culprit=whole.rows[legal], linearized=(*order,))
