"""A mutant has the normal form of its source only if it cannot change a result."""

from importlib import import_module
from pathlib import Path
from types import ModuleType

import pytest

DECLARATIONS = """
class Reads:
    is_ok: Booleans
    found: Booleans
    def is_late(self) -> Booleans: ...

class Tally:
    found: int
"""
FUNCTION = "def f(mask: Booleans, n, reads):\n    "
PRIVATE = "def _f(a, @, b): ...\n"

SAME = [
    (FUNCTION + "return mask @ (n > 0)", "&", "*"),
    (FUNCTION + "return mask & ~reads.is_ok[n] @ reads.is_late()", "&", "*"),
    (FUNCTION + "big = n > 9; return big @ reads.is_ok", "|", "+"),
    ("len(a) @ 0", ">", "!="),
    ("len(a) @ 0", "==", "<="),
    ("0 @ len(a) < 5", "<", "!="),
    ("type(a) @ int", "is", "=="),
    ("2 @ 2", "*", "**"),
    ("dataclass(slots=@)", "True", "False"),
    ("def f(self, @, b): ...", "*", "/"),
    (PRIVATE + "_f(1, b=2)", "*", "/"),
    ("a: int @ None", "|", "&"),
]
DIFFERENT = [
    (FUNCTION + "return mask @ n", "&", "*"),
    (FUNCTION + "return mask @ reads.found", "&", "*"),
    (FUNCTION + "mask = n; return mask @ (n > 0)", "&", "*"),
    (FUNCTION + "return mask @ (n > 0)", "&", "+"),
    (FUNCTION + "big = n > 9; return big @ (n > 0)", "|", "+"),
    (FUNCTION + "return mask @ mask & (n > 0)", "|", "+"),
    (FUNCTION + "return ((n > 0) + (n > 1)) @ mask", "&", "*"),
    ("len(a) @ 0", ">", ">="),
    ("len(a) @ 1", "==", "<="),
    ("a @ 0", ">", "!="),
    ("a @ int", "is", "=="),
    ("2 @ 3", "*", "**"),
    ("2 @ 2", "//", "/"),
    ("dataclass(frozen=@)", "True", "False"),
    ("dataclass(slots=@, weakref_slot=True)", "True", "False"),
    ("def f(a, @, b): ...", "*", "/"),
    (PRIVATE + "_f(a=1, b=2)", "*", "/"),
    (PRIVATE + "partial(_f, a=1)", "*", "/"),
]


@pytest.fixture
def normal_form(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.syspath_prepend(Path(__file__).parent)
    return import_module("normal_form")


def count_forms(normal_form: ModuleType, source: str, *fillings: str) -> int:
    """Return how many normal forms a source has with each filling in place of its `@`."""
    names = normal_form.find_mask_names([DECLARATIONS])
    forms = {normal_form.normalize(source.replace("@", it), names) for it in fillings}
    assert None not in forms
    return len(forms)


def test_a_change_that_provably_does_nothing_keeps_the_form(normal_form: ModuleType) -> None:
    assert [case for case in SAME if count_forms(normal_form, *case) != 1] == []


def test_a_change_that_some_values_reveal_has_another_form(normal_form: ModuleType) -> None:
    assert [case for case in DIFFERENT if count_forms(normal_form, *case) != 2] == []


def test_a_source_that_does_not_compile_has_no_form(normal_form: ModuleType) -> None:
    assert normal_form.normalize("break") is None
