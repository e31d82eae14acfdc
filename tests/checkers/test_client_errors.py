"""Programming errors in clients are reported with their line, not as errors of the system."""

import pytest
from test_recovery import check, tries

from splitbrain.checkers.every_run.stats import Stats
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.verdict import Status
from splitbrain.user_code.tracebacks import client_error_text, is_programming_error

LINE = "TypeError: can only concatenate str (client.py, line 12)"


def failing(error, *moments, first=0, outcome="fail"):
    from dataclasses import replace

    return [replace(item, error=error) for item in tries(*moments, first=first, outcome=outcome)]


def raise_in_code_of_a_user(code: str) -> str:
    try:
        exec(compile(code, "/home/me/client.py", "exec"), {"__name__": "client"})
    except BaseException as error:  # noqa: BLE001
        return client_error_text(error)
    raise AssertionError


@pytest.mark.parametrize(
    ("code", "name"),
    [
        ("1 + ''", "TypeError"),
        ("None.send()", "AttributeError"),
        ("{}['value']", "KeyError"),
        ("[][0]", "IndexError"),
        ("conection", "NameError"),
        ("import no_such_module", "ModuleNotFoundError"),
        ("from os import no_such_name", "ImportError"),
        ("1 / 0", "ZeroDivisionError"),
        ("raise NotImplementedError", "NotImplementedError"),
        ("raise TypeError('x' * 5000 + '\\n(y)')", "TypeError"),
    ],
)
def test_programming_errors_are_recognised(code: str, name: str) -> None:
    text = raise_in_code_of_a_user(f"pass\n{code}")
    assert text.startswith(name)
    assert text.endswith("(client.py, line 2)")
    assert len(text) < 1000
    assert is_programming_error(text)
    assert is_programming_error(f"cannot open: {text}")


@pytest.mark.parametrize(
    "text",
    [
        "ConnectionRefusedError: [Errno 111] Connection refused",
        "AssertionError: 503 (client.py, line 2)",
        "the server said: TypeError: x (server.py, line 3)",
        "KeyError: 'x'",
        "timeout",
    ],
)
def test_errors_caused_by_the_system_are_not_programming_errors(text: str) -> None:
    assert not is_programming_error(text)


@pytest.mark.parametrize(
    "operations",
    [
        failing(LINE, 31, 32, 33),
        [*tries(12, outcome="ok"), *failing(f"cannot open: {LINE}", 31, 32, 33, first=5)],
        [*failing(LINE, 31), *failing("OSError: Bad file descriptor", 32, 33, 34, first=5)],
    ],
)
def test_client_error_is_not_a_recovery_violation(operations) -> None:
    verdict = check(operations)
    assert verdict.status is Status.UNKNOWN
    assert LINE in verdict.reasons[0]


def test_dead_system_is_reported_despite_client_errors() -> None:
    operations = [*failing(LINE, 12), *failing("ConnectionRefusedError", 31, 32, 33, first=5)]
    assert check(operations).status is Status.INVALID


def stats(operations):
    phases = ((0, Phase(name="main", time_ns=0)),)
    return Stats(floor_after=0).check(Evidence(history=History.of(operations), phases=phases))


def test_frequent_client_errors_make_the_run_unknown() -> None:
    verdict = stats([*tries(1, outcome="ok"), *failing(LINE, 2, 3, first=5)])
    assert verdict.status is Status.UNKNOWN
    assert verdict.reasons[0].startswith(LINE)
    few = stats([*tries(1, 2, outcome="ok"), *failing(LINE, 3, first=5)])
    assert few.status is Status.VALID
