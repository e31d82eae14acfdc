"""A crash is reported with the innermost line of user code, whatever called it or was called."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from splitbrain.catalog.plugins import load_reference
from splitbrain.core.value import require_value
from splitbrain.user_code.tracebacks import brief_error_text, located_error, own_frames

CODE = """
import json
from splitbrain.core.value import require_value

def itself():
    raise KeyError("x")

def in_a_library():
    json.loads("{")

def in_the_harness():
    require_value({1, 2})

def called_back():
    sorted([1, 2], key=lambda item: itself())
"""


def caught(act: Callable[[], object]) -> BaseException:
    with pytest.raises(Exception) as info:  # noqa: PT011 - whatever it is
        act()
    return info.value


@pytest.mark.parametrize(
    ("name", "line"),
    [("itself", 6), ("in_a_library", 9), ("in_the_harness", 12), ("called_back", 6)],
)
def test_location_is_the_innermost_line_of_user_code(tmp_path: Path, name: str, line: int) -> None:
    (tmp_path / "mine.py").write_text(CODE)
    made = load_reference(f"{tmp_path / 'mine.py'}:{name}")
    assert callable(made)
    error = caught(made)
    assert located_error(error).endswith(f"(mine.py, line {line})")
    assert own_frames(error)[-1].name == ("itself" if name == "called_back" else name)


def test_errors_outside_user_code_have_a_location_too() -> None:
    def from_its_own_frame(act: Callable[[], object]) -> BaseException:
        error = caught(act)
        assert error.__traceback__ is not None
        inner = error.__traceback__.tb_next
        assert inner is not None
        return error.with_traceback(inner.tb_next)

    assert "(value.py, line " in located_error(from_its_own_frame(lambda: require_value({1})))
    assert "(__init__.py, line " in located_error(from_its_own_frame(lambda: json.loads("{")))


def test_an_error_without_text_or_with_a_broken_one() -> None:
    class Mute(Exception):  # noqa: N818
        def __str__(self) -> str:
            raise RuntimeError

    assert located_error(ValueError()) == "ValueError"
    assert located_error(Mute()) == "Mute: ?"
    assert located_error(ValueError("a\n  b")) == "ValueError: a b"


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (OSError("\nno route\nto n1"), "OSError: no route"),
        (OSError("no file \udcff"), "OSError: no file ?"),
        (TimeoutError(), "TimeoutError"),
        (AssertionError("paid twice\nassert 2 == 1"), "paid twice"),
        (AssertionError(), "AssertionError"),
        (type("Mute", (Exception,), {"__str__": None})(), "Mute: ?"),
    ],
    ids=lambda value: type(value).__name__,
)
def test_any_error_has_a_first_line(error: BaseException, text: str) -> None:
    assert brief_error_text(error, plain=(AssertionError,)) == text
