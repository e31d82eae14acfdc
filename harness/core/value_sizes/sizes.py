"""Chooses the size of each value, so that all sizes occur and no disk or row fills up.

A workload writes numbers, and `texts.py` turns each into a text of the size chosen here. A hash of
the seed, the key and the number puts each value into one of three classes:

- Short: the number alone, without filler. Its size is given as `SHORT`, which is 0.
- Small: up to `LEAST_VALUE_BYTES`.
- Large: mostly near a power of two, or at the system's limit.

A large size must be granted, which subtracts it from the run's budget. The less of the budget is
left, the fewer are granted, so that it lasts for any run. A collection, which is the list, set or
queue under one key, has a limit of its own. A value that gets no grant is short.

A value must keep its size, or a compare-and-set would expect another text than was written. So
grants are remembered. Denials need not be: room only shrinks, so they would be denied again.
A value that is written again is charged again. It cannot become smaller, so a workload that keeps
repeating it after the budget is spent is stopped.

The opaque values of an argument are the numbers that become texts. Their kind is `VALUE` if they
are stored alone, `ELEMENT` in a list or set, and `MESSAGE` in a queue or log.
"""

from bisect import bisect_right
from itertools import accumulate
from typing import Annotated, Any
from zlib import crc32

import msgspec

from splitbrain.core.errors import ContractError
from splitbrain.core.randomness import Keyed, mix
from splitbrain.core.system import LEAST_VALUE_BYTES
from splitbrain.core.value import Value, canonical
from splitbrain.core.value_sizes.shapes import (
    ARGUMENT,
    ELEMENT,
    LISTS,
    MESSAGE,
    VALUE,
    OpaqueValues,
    walks,
)
from splitbrain.core.value_sizes.texts import SHORT

KIB = 1024
MIB = 1024 * 1024
FACT = "value_sizes"
"""The fact with the `ValueSettings` of a run that wrote texts."""

LARGE_PERCENT = 15
SMALL_PERCENT = 25
"""The percentages of large and of small values. The rest are short."""
AT_LIMIT_SHARE = 0.03
"""The share of large values whose size is at the limit."""
FILLING_PERCENT = 75
"""With `fills`, this further percentage of values is large, with sizes within `FILLING_BYTES`."""
FILLING_BYTES = (8 * KIB, 512 * KIB)
LEAST_COST_BYTES = KIB
"""The least that a grant takes from the budget. This limits how many grants must be remembered."""
MOST_OVERDRAFT_BYTES = 32 * MIB
"""Repeated values may exceed the budget by so much, but by no more than the budget itself."""
# A row is here the list or set under one key, as a database stores it.
KEYS_PER_WIDE_ROW = 32
"""One in this many keys has `WIDE_ROW_BYTES` of room instead of `ROW_BYTES`."""
WIDE_ROW_BYTES = 128 * KIB
ROW_BYTES = 4 * KIB
"""The total size allowed for the large elements of one list or set. It is small for most keys,
because every read returns all elements."""

# A `Keyed` generator gives one fixed random number for each label. These are the labels.
_SIZE_DRAW = 1
_OFFSET_DRAW = 2


class ValueSettings(msgspec.Struct, frozen=True, kw_only=True):
    """All that determines the texts of a run, besides its operations."""

    opaque: OpaqueValues
    seed: int
    max_bytes: Annotated[int, msgspec.Meta(ge=LEAST_VALUE_BYTES, le=1 << 60)]
    budget_bytes: Annotated[int, msgspec.Meta(ge=1)]
    """For all large values together."""
    share: float = 1.0
    """The share of large values that is granted at first."""
    fills: bool = False
    """Whether most values are large, until the budget is spent."""
    initial: Any = None
    """What a key reads as that was never written."""


class Sizes:
    """The sizes of one run. It must be asked for each operation, in the order of the history."""

    def __init__(self, settings: ValueSettings) -> None:
        self._settings = settings
        self._seed_hash = Keyed.of(settings.seed, "sizes").state
        # For each operation name, a function that calls `_collect` on its opaque values.
        self._walks = walks(settings.opaque, ARGUMENT, self._collect)
        self._large_percent = LARGE_PERCENT + (FILLING_PERCENT if settings.fills else 0)

        # The powers of two from 32 up to the limit, and their cumulative weights. A size that is 16
        # times as large is half as likely.
        self._powers = [1 << bits for bits in range(5, settings.max_bytes.bit_length())]
        self._weights = [*accumulate(power ** (-1 / 4) for power in self._powers)]
        self._left_bytes = settings.budget_bytes
        self._granted: dict[tuple[str, int], int] = {}
        """The size of each large value, by its key and number."""
        self._collection_bytes: dict[str, int] = {}
        """By key, the total size of the large values in its collection."""
        self._overdraft_bytes = 0
        """The total size of the repeated values that no longer fitted into the budget."""
        self._repeated_positions: list[int] = []
        """The positions, among the sizes of this operation, of those that were granted before."""

    def of(self, f: str, key: Value, argument: Value) -> list[int] | None:
        """Return the size of each opaque value of an argument; None if all have the short form.

        Raises: ContractError if one is no integer, or is repeated far beyond the budget.
        """
        walk = self._walks.get(f)
        if walk is None:
            return None
        sizes: list[int] = []
        walk(key, argument, sizes)  # calls `_collect`, which fills `sizes`

        # New grants have been charged by now. A repeated value costs only if it is written, which
        # depends on its position among all values.
        while self._repeated_positions:
            at = self._repeated_positions.pop()
            # A compare-and-set has [expected, new], and writes only the last of them.
            is_written = f != "cas" or at == len(sizes) - 1
            if is_written:
                self._charge_again(f, sizes[at])
        return sizes if any(sizes) else None

    @property
    def spent_bytes(self) -> int:
        """What the large values have cost so far."""
        return self._settings.budget_bytes - self._left_bytes

    def _collect(self, kind: str, key: Value, value: object, sizes: list[int]) -> None:
        """Append to `sizes` the size of a number, or of each number in a list."""
        if type(value) is int and value.bit_length() <= 63:
            sizes.append(self._choose_size(kind, canonical(key), value, len(sizes)))
        elif isinstance(value, LISTS):
            for item in value:
                self._collect(kind, key, item, sizes)
        elif value is not None and value != self._settings.initial:
            message = f"the workload's `opaque_values` must be 64-bit integers, not {value!r:.40}"
            raise ContractError(message, advice="write numbers, or do not declare this part")

    def _choose_size(self, kind: str, key: str, number: int, at: int) -> int:
        """Return the size of one value, and charge the budget for a new grant.

        The value's hash gives a percentile, which selects its class:

                     large    filling   small     short
            usually  0 to 14            15 to 39  40 to 99
            `fills`  0 to 14  15 to 89  90 to 99

        Only a value that is stored alone can be small; in a collection it is short instead.

        at: its position among the values of the operation. If the value was granted before, this
            is added to `_repeated_positions`, for `of` to charge.
        """
        if kind == ELEMENT:
            # To add an element, many systems store a new version of the whole collection.
            self._left_bytes -= self._collection_bytes.get(key, 0)

        bits = mix(self._seed_hash ^ crc32(key.encode()), number)
        percentile = bits % 100
        if percentile < self._large_percent:
            if size := self._granted.get((key, number)):
                self._repeated_positions.append(at)
                return size
            return self._grant(
                kind, key, number, Keyed(bits), is_filling=percentile >= LARGE_PERCENT
            )
        if kind == VALUE and percentile < self._large_percent + SMALL_PERCENT:
            return LEAST_VALUE_BYTES - (bits >> 60)  # the top four bits: 0 to 15 bytes less
        return SHORT

    def _charge_again(self, f: str, size: int) -> None:
        """Subtract a repeated value from the budget. Raises: ContractError far beyond it."""
        if size <= LEAST_COST_BYTES:  # like the small values, these are no reason to stop a run
            return
        if size > self._left_bytes:
            self._overdraft_bytes += size
        self._left_bytes -= size
        if self._overdraft_bytes > min(self._settings.budget_bytes, MOST_OVERDRAFT_BYTES):
            raise ContractError(
                f"the workload's {f!r} keeps repeating a number whose text has {size:,} bytes, "
                "which could fill a disk",
                advice="write each number once to a key, or do not declare `opaque_values`",
            )

    def _grant(self, kind: str, key: str, number: int, rng: Keyed, *, is_filling: bool) -> int:
        """Return a large size and charge it to the budget, or return `SHORT` to deny it."""
        settings = self._settings
        left_share = max(0, self._left_bytes) / settings.budget_bytes
        grant_chance = settings.share * left_share**2
        if not settings.fills and rng.uniform(0, 1) >= grant_chance:
            return SHORT

        size = (
            int(rng.log_uniform(*FILLING_BYTES, _SIZE_DRAW)) if is_filling else self._draw_size(rng)
        )
        size = max(LEAST_VALUE_BYTES, min(size, settings.max_bytes))
        if size > self._left_bytes:
            return SHORT
        if kind != VALUE:
            total = self._collection_bytes.get(key, 0) + size
            if total > self._room(kind, key):
                return SHORT
            self._collection_bytes[key] = total
        self._left_bytes -= max(size, LEAST_COST_BYTES)
        self._granted[key, number] = size
        return size

    def _draw_size(self, rng: Keyed) -> int:
        """Draw a large size, mostly near a power of two, where buffers and pages end."""
        # The range of the draw goes beyond the weights of all powers. That part selects the limit.
        total_weight = self._weights[-1]
        weight = rng.uniform(0, total_weight / (1 - AT_LIMIT_SHARE), _SIZE_DRAW)
        if weight >= total_weight:
            return self._settings.max_bytes
        power = self._powers[bisect_right(self._weights, weight)]

        # Two in five sizes are within a byte of the power, two are a little below it, and one is
        # anywhere up to the next power.
        bits, fifth = divmod(rng.bits(_OFFSET_DRAW), 5)
        if fifth < 2:
            return power - 1 + bits % 3
        if fifth < 4:
            # Leave room for the key and the system's header, so that the whole stored record may be
            # exactly as large as the power of two.
            return power - bits % min(96, power // 2)
        return power + bits % power

    def _room(self, kind: str, key: str) -> int:
        """Return how many bytes the large values of a collection may have together."""
        if kind == MESSAGE:
            return 2 * self._settings.max_bytes
        is_wide = mix(self._seed_hash, crc32(key.encode())) % KEYS_PER_WIDE_ROW == 0
        return min(WIDE_ROW_BYTES if is_wide else ROW_BYTES, self._settings.max_bytes // 4)
