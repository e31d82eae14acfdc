"""Numbers that are converted all at once are those that `int` gives."""

import random

import numpy as np
import pytest

from splitbrain.util.digits import digits_in, numbers_at, runs_of


@pytest.mark.thorough
def test_numbers_are_exact_or_refused():
    rng = random.Random(1)
    for _ in range(3000):
        numbers = [
            "".join(rng.choices("01234567899", k=rng.choice([1, 1, 2, 3, rng.randint(1, 21)])))
            for _ in range(rng.randrange(4))
        ]
        text = "[" + "".join(number + rng.choice([",", "/", ":", "],["]) for number in numbers)
        letters = np.frombuffer(text.encode(), np.uint8)
        is_digit = digits_in(letters)
        found = numbers_at(letters, is_digit, *runs_of(is_digit))
        if all(str(int(number)) == number and int(number) < 2**63 for number in numbers):
            assert found.tolist() == [*map(int, numbers)]
        else:
            assert found is None
