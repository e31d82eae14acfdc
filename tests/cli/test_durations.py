"""Durations in options."""

import math

import pandas as pd
import pytest

from splitbrain.cli.options import seconds_of


@pytest.mark.parametrize(
    "text",
    ["3m", "1h30m", "1.1h", "2 min 5 sec", "700ms", "2 days", "1 hour", "-5s", "00:03:00", "PT3M"],
)
def test_a_duration_means_what_it_does_to_pandas(text):
    assert seconds_of(text) == pd.Timedelta(text).total_seconds()


@pytest.mark.parametrize("text", ["", "m", "3x", "3M", "1h30"])
def test_other_texts_are_no_duration(text):
    assert math.isnan(seconds_of(text))
