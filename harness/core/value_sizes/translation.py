"""The layer between workload and client: numbers go out as texts, and come back verified.

Workloads and checkers use small numbers, while the system should store values of many sizes.
`shapes.py` finds the numbers in an operation, and `texts.py` converts and verifies each one.

For example, a write of 17 reaches the client as the short text "n17x", or as a longer one such as
"v17KQZTA300x8fLq...": the number, a hash of the key, the size, and filler. A read of either text is
recorded as 17. If its filler is damaged, the read also gets an error.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import repeat
from typing import cast

from msgspec import Raw, json

from splitbrain.core.encoded_dumps import EncodedDumps
from splitbrain.core.value import Value, canonical
from splitbrain.core.value_sizes.shapes import ARGUMENT, ELEMENT, LISTS, RESULT, walks
from splitbrain.core.value_sizes.sizes import ValueSettings
from splitbrain.core.value_sizes.texts import (
    SHORT,
    damage_of,
    json_with_numbers,
    number_of,
    text_of,
)

CORRUPT = "corrupt value: "
"""The prefix of the `error` of a successful operation that returned a corrupt value. The kind of
damage and its description follow."""
MOST_REMEMBERED = 256 * 1024
"""The size in bytes at which the cache of intact texts is emptied. A small cache is enough, since
most reads return texts that were written or read a moment ago."""
LONGEST_REMEMBERED = 256
"""The longest text that is remembered, unless it is an element of a collection. Hashing a longer
one takes about as long as verifying it."""
ENTRY_BYTES = 64
"""What remembering a text costs besides its length."""
_ALL_SHORT = repeat(SHORT)
_NOTHING: Mapping[str, int] = {}


class Translation:
    """Translates the operations of a run. Any thread may use it, and each process has its own."""

    def __init__(self, settings: ValueSettings) -> None:
        self._initial = settings.initial
        """What a key reads as before its first write. It is never translated."""

        # `opaque` says which parts of each operation hold the values. `walks` makes a function for
        # each such operation, which copies its argument or result and passes those parts through
        # our method. That also gets their `kind`, which is `ELEMENT` within a list or set.
        self._arguments = walks(settings.opaque, ARGUMENT, self._expand_value)
        self._results = walks(settings.opaque, RESULT, self._verify_value)
        self._known: dict[str, dict[str, int]] = defaultdict(dict)
        """A cache of intact texts, which saves verifying them: `_known[key][text]` is the
        number."""
        self._known_bytes = 0

    def argument(self, f: str, key: Value, argument: Value, sizes: Sequence[int] | None) -> Value:
        """Return an argument for the client, with texts in place of its numbers.

        sizes: the size in bytes of each text, in order; None if all have the short form.
        """
        walk = self._arguments.get(f)
        return walk(key, argument, iter(sizes or _ALL_SHORT)) if walk else argument

    def result(self, f: str, key: Value, result: Value) -> tuple[Value, str | None]:
        """Return a result for the history, and what is wrong with its first corrupt value."""
        walk = self._results.get(f)
        if walk is None:
            # The result has no declared values, so any intact texts are converted, but damaged ones
            # go unnoticed.
            return with_numbers(result), None
        errors: list[str] = []
        return walk(key, result, errors), errors[0] if errors else None

    def _expand_value(self, kind: str, key: Value, value: object, sizes: Iterator[int]) -> object:
        """Return the text of a number, or those of a list. Each number consumes one of `sizes`."""
        if type(value) is int:
            size = next(sizes)
            if value == self._initial:
                return value
            key_text = canonical(key)
            text = text_of(key_text, value, size)
            if kind == ELEMENT or size <= LONGEST_REMEMBERED:
                self._remember(key_text, text, value)
            return text
        if isinstance(value, LISTS):
            return [self._expand_value(kind, key, item, sizes) for item in value]
        return value

    def _verify_value(self, kind: str, key: Value, value: object, errors: list[str]) -> object:
        """Return the number of a text, or those of a list. Describe corrupt texts in `errors`."""
        key_text = canonical(key)
        remembered = self._known.get(key_text, _NOTHING)
        if isinstance(value, LISTS):
            try:
                return [remembered[text] for text in value]
            except KeyError, TypeError:  # a new text, or a list of lists
                # Take each number from the cache if it is there, and verify the other items.
                return [
                    (type(item) is str and remembered.get(item))
                    or self._verify_value(kind, key, item, errors)
                    for item in value
                ]

        if not isinstance(value, str) or value == self._initial:
            return value
        if (kind == ELEMENT or len(value) <= LONGEST_REMEMBERED) and value in remembered:
            return remembered[value]
        if (number := number_of(key_text, value)) is not None:
            # Each read of a list or set returns its elements again, so they are worth caching.
            if kind == ELEMENT:
                self._remember(key_text, value, number)
            return number

        damage = damage_of(key_text, value)
        errors.append(f"{CORRUPT}{damage.kind}: key {key_text} has {damage.description}")
        # This is the number at the start of the text, or -1 if it is missing or for another key.
        return damage.number

    def _remember(self, key: str, text: str, number: int) -> None:
        if self._known_bytes > MOST_REMEMBERED:
            self._known = defaultdict(dict)
            self._known_bytes = 0
        self._known[key][text] = number
        self._known_bytes += ENTRY_BYTES + len(text)


def with_numbers[T](value: T) -> T:
    """Return JSON of any shape with numbers for its intact texts, as the history has them."""
    if not isinstance(value, str | list | tuple | dict):
        return value
    try:
        encoded = json.encode(value)
    except TypeError, ValueError, RecursionError:  # not JSON; reported when it is stored
        return value
    changed = json_with_numbers(encoded)
    return value if changed == encoded else cast("T", json.decode(changed))


def dumps_with_numbers(dumps: Mapping[str, Value]) -> Mapping[str, Value]:
    """Return the dumps of nodes with numbers for their intact texts."""
    if not isinstance(dumps, EncodedDumps):
        return {node: with_numbers(dump) for node, dump in dumps.items()}
    encoded = dumps.encoded.items()
    return EncodedDumps({node: Raw(json_with_numbers(bytes(dump))) for node, dump in encoded})
