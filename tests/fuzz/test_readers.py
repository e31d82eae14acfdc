"""The kept corpus, and small changes of it, through every reader: the short pass of `make fuzz`."""

import sys
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

sys.path.insert(0, str(Path(__file__).parent))

from change import changed
from readers import CORPUS, READERS

KEPT = {name: sorted((CORPUS / name).iterdir()) for name in READERS}
TOKENS = [b"{", b"}", b"[", b"]", b'"', b"\\", b"\n", b"\t", b"#", b";", b":", b",", b"null", b"-1"]


@pytest.mark.thorough(after=12)
@pytest.mark.parametrize(
    ("name", "path"), [(name, path) for name, paths in KEPT.items() for path in paths]
)
def test_what_is_kept_is_read_or_refused(name, path):
    READERS[name](path.read_bytes())


@pytest.mark.parametrize("name", READERS)
def test_what_is_near_it_is_read_or_refused(name):
    edit = st.tuples(
        st.floats(0, 1), st.integers(0, 12), st.sampled_from(TOKENS) | st.binary(max_size=4)
    )

    @given(st.sampled_from(KEPT[name]), st.lists(edit, max_size=3), st.randoms(), st.integers(0, 3))
    def survives(path, edits, random, values):
        data = path.read_bytes()
        for _ in range(values):
            data = changed(data, random)
        for part, length, replacement in edits:
            place = int(part * len(data))
            data = data[:place] + replacement + data[place + length :]
        READERS[name](data)

    survives()
