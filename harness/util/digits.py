"""Finds and converts all decimal numbers in a text at once, with NumPy.

The text is an array of bytes, called *letters*. An array operation on all bytes is faster than one
that picks a byte for each number. So `numbers_at` first computes, at every byte, the value of the
up to four digits that end there. A number then needs only one lookup for each four digits.

    letters    [   1   2    3     4     5   ]
    twos       0   1  12   23    34    45   0
    fours      0   1  12  123  1234  2345   -

The number is `fours` at its last digit, plus 10,000 times `fours` four bytes earlier: 2345 + 10000.
"""

import numpy as np
from numpy.typing import NDArray

from splitbrain.core.columns import Booleans, Integers

Letters = NDArray[np.uint8]

PART_BYTES = 1 << 18
"""The best size of a text: temporary arrays then fit into the processor's cache."""

_MOST_DIGITS = 19
"""Numbers with this many digits fit into 64 bits without a sign."""


def digits_in(letters: Letters) -> Booleans:
    """Return which letters are digits."""
    # Bytes are unsigned, so those below "0" wrap around to large values.
    return letters - ord("0") < 10


def runs_of(is_digit: Booleans) -> tuple[Integers, Integers]:
    """Return the position before each number, and that of its last digit.

    The text must neither begin nor end with a digit.
    """
    # The borders between digits and other bytes are, in turn, the start and the end of a number.
    borders = np.flatnonzero(is_digit[1:] != is_digit[:-1])
    return borders[::2].copy(), borders[1::2].copy()


def numbers_at(
    letters: Letters, is_digit: Booleans, ahead: Integers, last: Integers
) -> Integers | None:
    """Return the numbers that `runs_of` found; None if one is too large or has a leading zero.

    ahead, last: the position before each number, and that of its last digit.
    """
    length = last - ahead
    if length.max(initial=0) > _MOST_DIGITS or _has_leading_zero(letters, is_digit):
        return None

    numbers = _combine_groups(_compute_fours(letters, is_digit), last, length)
    has_overflowed = numbers.min(initial=0) < 0
    return None if has_overflowed else numbers


def _has_leading_zero(letters: Letters, is_digit: Booleans) -> bool:
    """Return whether any "0" has a digit after it, and none before it."""
    is_zero = (letters[1:-1] == ord("0")) & is_digit[1:-1]
    has_digit_only_after = is_digit[2:] > is_digit[:-2]
    return bool((is_zero & has_digit_only_after).any())


def _compute_fours(letters: Letters, is_digit: Booleans) -> NDArray[np.uint16]:
    """Return, at each digit, the value of the up to four digits that end there."""
    one_at_digits = is_digit.view(np.uint8)

    # Begin with the value of each digit, and add ten times the digit before it.
    twos = (letters - ord("0")) * one_at_digits
    twos[1:] += twos[:-1] * one_at_digits[1:] * 10

    # Add a hundred times the pair that ends two bytes earlier, if a digit connects it to this one.
    fours: NDArray[np.uint16] = twos.astype(np.uint16)
    fours[2:] += (twos[:-2] * one_at_digits[1:-1]).astype(np.uint16) * 100
    return fours


def _combine_groups(fours: NDArray[np.uint16], last: Integers, length: Integers) -> Integers:
    """Return numbers from their groups of four digits; those of over 63 bits become negative."""
    numbers = fours.take(last).astype(np.int64)
    longer = np.flatnonzero(length > 4)
    last = last.take(longer)
    length = length.take(longer)
    higher = np.zeros(len(longer), np.int64)
    for digits in range(4, int(length.max(initial=0)), 4):
        # The next four digits to the left; 0 for numbers that are not so long.
        group = fours.take(last - digits, mode="clip") * (length > digits)
        higher += group.astype(np.int64) * 10**digits
    numbers[longer] += higher
    return numbers
