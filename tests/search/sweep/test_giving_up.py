"""Which exceptions count as the error of a broken connection."""

import errno
import http.client
import sqlite3
import subprocess
import urllib.error
from types import SimpleNamespace

import pytest

from splitbrain.core.errors import StepError, WaitTimeoutError
from splitbrain.core.evidence import Log
from splitbrain.core.verdict import Anomaly
from splitbrain.search.sweep.daemon_endings import has_daemon_given_up
from splitbrain.search.sweep.giving_up import (
    is_connection_error,
    is_connection_error_of_program,
    is_text_of_connection_error,
)


class AppError(Exception):
    pass


class OperationalError(Exception):
    sqlstate = None


class DeadlockError(OperationalError):
    sqlstate = "40P01"


class ShutdownError(OperationalError):
    sqlstate = "57P01"


class RpcError(Exception):
    def code(self):
        return self.args[0]


def receive():
    raise ConnectionResetError(104, "Connection reset by peer")


def throw(error):
    raise error


def catch(function, *arguments):
    try:
        function(*arguments)
    except Exception as error:  # noqa: BLE001
        return error
    pytest.fail("nothing was raised")


def raise_from(error, cause):
    raise error from cause


def raise_in_handler(error):
    try:
        receive()
    except OSError:
        raise error from None


def call_in_handler(function):
    try:
        receive()
    except OSError:
        function()


def parse_in_handler():
    try:
        receive()
    except OSError:
        int("")


def test_errors_of_sockets_and_drivers_count():
    errors = [
        catch(receive),
        EOFError(),
        OSError(errno.ENOTCONN, "Transport endpoint is not connected"),
        OSError(errno.EHOSTUNREACH, "No route to host"),
        RpcError("StatusCode.UNAVAILABLE"),
        http.client.IncompleteRead(b""),
        OperationalError("server closed the connection"),
        ShutdownError(),
    ]
    assert [error for error in errors if not is_connection_error(error)] == []


def test_errors_that_were_raised_from_one_count():
    errors = [
        catch(raise_from, AppError(), catch(receive)),
        catch(raise_in_handler, AppError()),
        catch(raise_in_handler, RuntimeError()),
        catch(raise_in_handler, type("BadReplyError", (ValueError,), {})()),
        catch(raise_from, OperationalError(), AppError()),
        urllib.error.URLError(catch(receive)),
        catch(raise_from, OperationalError(), ShutdownError()),
        ExceptionGroup("tasks", [catch(receive), EOFError()]),
    ]
    assert [error for error in errors if not is_connection_error(error)] == []


def test_a_mistake_in_the_handling_does_not_count():
    errors = [
        catch(call_in_handler, lambda: throw(AppError("the lock is not mine"))),
        catch(call_in_handler, lambda: None.publish()),
        catch(parse_in_handler),
        catch(raise_in_handler, ZeroDivisionError()),
        catch(raise_in_handler, AssertionError()),
        catch(raise_from, KeyError(), catch(receive)),
        catch(raise_from, WaitTimeoutError("still raised"), catch(receive)),
        ExceptionGroup("tasks", [catch(receive), AppError()]),
    ]
    assert [error for error in errors if is_connection_error(error)] == []


def test_neither_a_text_nor_another_error_of_a_database_counts():
    errors = [
        AppError("Connection reset by peer"),
        TimeoutError(),
        RpcError("StatusCode.ABORTED"),
        FileNotFoundError(2, "connection.txt"),
        DeadlockError(),
        catch(raise_from, OperationalError(), DeadlockError()),
        sqlite3.OperationalError("database is locked"),
    ]
    assert [error for error in errors if is_connection_error(error)] == []


def test_a_circular_chain_ends():
    first, second = AppError(), AppError()
    first.__cause__, second.__cause__ = second, first
    first.args, second.args = (second, second), (first, first)
    assert not is_connection_error(first)


def test_only_a_failed_program_is_judged_by_its_output():
    def fail(stderr):
        return subprocess.CalledProcessError(1, "pay", stderr=stderr)

    assert is_connection_error_of_program(fail(b"read tcp: connection reset by peer"))
    assert is_connection_error_of_program(StepError("exit 1: server closed the connection"))
    assert not is_connection_error_of_program(fail(b"panic: nil pointer"))
    assert not is_connection_error_of_program(AppError("connection reset by peer"))
    assert not is_connection_error_of_program(WaitTimeoutError("it raised connection refused"))


def make_traceback(error):
    return f'Traceback (most recent call last):\n  File "a.py", line 1, in run\n    go()\n{error}\n'


RESET = make_traceback("ConnectionResetError: [Errno 104] Connection reset by peer")
SORRY = make_traceback("app.QueueError: sorry")
FROM = "\nThe above exception was the direct cause of the following exception:\n\n"
DURING = "\nDuring handling of the above exception, another exception occurred:\n\n"
EXIT = "splitbrain: it ended by itself with status 1\n"


def has_given_up(text, nodes=("n2",), **details):
    details |= {"node": "n2", "daemon": "worker", "text": text.partition("\n")[0]}
    anomaly = Anomaly(name="crash-in-log", explanation="", evidence=(details,), signature=text)
    others = [("n1", "worker"), ("n2", "db"), ("n3", "worker")]
    logs = [
        Log(node=node, daemon=name, text="panic: nil pointer\n" + EXIT) for node, name in others
    ]
    evidence = SimpleNamespace(logs=[*logs, Log(node="n2", daemon="worker", text=text)])
    return has_daemon_given_up(anomaly, evidence, nodes)


def test_a_daemon_may_end_with_a_connection_error():
    assert has_given_up(RESET + EXIT)
    assert has_given_up(RESET + FROM + SORRY + EXIT)
    assert has_given_up(make_traceback("asyncpg.InterfaceError: connection is closed") + EXIT)
    assert has_given_up(RESET + EXIT + RESET + EXIT.replace("1", "127"))
    assert has_given_up(make_traceback("KeyError: 7") + RESET + "closing the pool\n" + EXIT)
    assert has_given_up("  + Exception Group " + RESET.replace("\n", "\n  | ") + "\n" + EXIT)
    assert has_given_up("panic: read tcp: connection reset by peer\n" + EXIT)


def test_other_endings_of_a_daemon_stay_crashes():
    assert not has_given_up(RESET + DURING + SORRY + EXIT)
    assert not has_given_up(RESET + FROM + make_traceback("KeyError: 'connection lost'") + EXIT)
    assert not has_given_up(make_traceback("psycopg.OperationalError: deadlock") + EXIT)
    assert not has_given_up(RESET + EXIT + make_traceback("ValueError") + EXIT)
    assert not has_given_up(RESET + EXIT.replace("1", "139"))
    assert not has_given_up(RESET + EXIT.replace("1", "128"))
    assert not has_given_up(RESET + EXIT.replace("1", "0"))
    assert not has_given_up(RESET)
    assert not has_given_up(RESET + EXIT + "panic: nil pointer\n" + EXIT)
    assert not has_given_up(make_traceback("app.BugError") + FROM + SORRY + EXIT)
    assert not has_given_up(RESET + FROM + SORRY + DURING + SORRY + EXIT)
    assert not has_given_up(RESET + EXIT + RESET.partition("ConnectionReset")[0] + EXIT)
    assert not has_given_up("panic: nil pointer\n" + EXIT)
    assert not has_given_up(RESET + EXIT, nodes=("n1", "n3"))
    assert not has_given_up(RESET + EXIT, stays_down=True)


@pytest.mark.parametrize("name", ["crash-in-log", "assertion-in-log", "lost-write"])
@pytest.mark.parametrize("daemon", ["worker", "other"])
def test_only_a_crash_whose_log_is_there_can_be_excused(name, daemon):
    details = {"node": "n2", "daemon": "worker", "text": RESET}
    anomaly = Anomaly(name=name, explanation="", evidence=(details,))
    evidence = SimpleNamespace(logs=[Log(node="n2", daemon=daemon, text=RESET + EXIT)])
    is_excused = (name, daemon) == ("crash-in-log", "worker")
    assert has_daemon_given_up(anomaly, evidence, ["n2"]) is is_excused


def test_in_last_words_the_class_of_a_driver_counts_whatever_its_message():
    assert is_text_of_connection_error("redis.exceptions.ConnectionError: no. 7")
    assert is_text_of_connection_error("EOFError")
    assert not is_text_of_connection_error("ValueError: bad ConnectionError.name")
    assert not is_text_of_connection_error("psycopg.OperationalError: deadlock detected")


@pytest.mark.parametrize(
    "text",
    [
        "OSError: [Errno 113] No route to host",
        "socket.gaierror: [Errno -3] Temporary failure in name resolution",
        "socket.gaierror: [Errno -2] Name or service not known",
        "dial tcp: lookup db on 127.0.0.11:53: no such host",
        "Error: getaddrinfo ENOTFOUND db",
    ],
)
def test_a_container_that_is_down_has_neither_an_address_nor_a_name(text):
    assert is_text_of_connection_error(text)


def make_error(name, base, *arguments):
    """Return an error of a driver whose own `ConnectionError` is not Python's."""
    return type(name, (type(base, (Exception,), {}),), {})(*arguments)


@pytest.mark.parametrize(
    "error",
    [
        make_error("AuthenticationError", "ConnectionError", "refused"),
        make_error("MaxConnectionsError", "ConnectionError"),
        make_error("ConnectionError", "RedisError", "Too many connections"),
        make_error("PoolTimeout", "TransportError"),
        make_error("NotAllowed", "ConnectionError", "attempt to reuse consumer tag"),
        make_error("InterfaceError", "Error", "the cursor is closed"),
        make_error("InterfaceError", "Error", "another operation is in progress"),
        make_error("OperationalError", "Error", 'connection failed: database "x" does not exist'),
        type("RpcError", (Exception,), {"code": 14})(),
    ],
)
def test_the_base_class_of_a_driver_does_not_cover_its_other_errors(error):
    assert not is_connection_error(error)


@pytest.mark.parametrize(
    ("error", "is_hint"),
    [
        (EOFError("Compressed file ended before the end-of-stream marker"), True),
        (make_error("BusyLoadingError", "ConnectionError", "loading"), True),
        (make_error("InterfaceError", "Error", 0, ""), True),
        (catch(raise_from, AppError(), EOFError()), True),
        (catch(receive), False),
        (make_error("ConnectionError", "RedisError", "no. 7"), False),
        (make_error("StreamLost", "ConnectionError", "Connection to n1 was closed"), False),
        (OperationalError("FATAL: the database system is starting up"), False),
        (AppError("Unable to complete", {"n1": catch(receive)}), False),
    ],
)
def test_a_mere_hint_does_not_count_once_a_node_has_answered(error, is_hint):
    assert is_connection_error(error)
    assert is_connection_error(error, has_reply_since=True) is not is_hint


def test_a_daemon_may_not_end_over_its_login():
    assert not is_text_of_connection_error("redis.exceptions.MaxConnectionError: no. 7")
    assert not is_text_of_connection_error("redis.exceptions.ConnectionError: invalid password")
