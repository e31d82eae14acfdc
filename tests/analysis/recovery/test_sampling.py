"""The sample of a generated property does not depend on the sources that are imported."""

from analysis.recovery.sampling import sample
from hypothesis import given
from hypothesis import strategies as st
from hypothesis.internal.conjecture import providers
from hypothesis.internal.constants_ast import Constants


def draw_numbers():
    numbers = []

    @sample(10)
    @given(st.tuples(*[st.integers(0, 999)] * 20))
    def note(drawn):
        numbers.append(drawn)

    note()
    return numbers


def test_new_constants_in_the_sources_do_not_change_a_sample(monkeypatch):
    before = draw_numbers()
    monkeypatch.setattr(providers, "_local_constants", Constants(integers={123, 456}))
    monkeypatch.setattr(providers, "CONSTANTS_CACHE", {})
    assert draw_numbers() == before
