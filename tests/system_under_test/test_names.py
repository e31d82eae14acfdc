"""Names that encode values."""

import re

from hypothesis import given
from hypothesis import strategies as st

from splitbrain.system_under_test.client.names import name_of, value_of

VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
    max_leaves=5,
)


@given(VALUES)
def test_name_is_unique_and_has_only_allowed_characters(value):
    name = name_of(value)
    assert re.fullmatch("[A-Za-z0-9_-]+", name)
    assert value_of(name) == value
    assert name_of(value_of(name)) == name
