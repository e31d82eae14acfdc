"""Converts replies and pushes of clients to records of the journal, and validates them.

A *push* is a message that the system sends to a session by itself, rather than as a reply.
"""

from typing import Final

from msgspec import structs

from splitbrain.core.client import Client, Fail, Info, Ok
from splitbrain.core.journal import Complete, Note, Observe, encode
from splitbrain.core.plugin import is_harness_module
from splitbrain.core.rules import Rule
from splitbrain.core.value import Value, require_value, type_names
from splitbrain.core.value_sizes.translation import Translation
from splitbrain.user_code.tracebacks import BAD_REPLY, client_error_text, definition_location
from splitbrain.util.masking import mask_text

ERROR_LIMIT = 1000
_INT64: Final = range(-(2**63), 2**63)
_SCALARS: Final = (type(None), bool, int, str)
_CONVERSIONS: Final = {
    **dict.fromkeys(("set", "frozenset"), "a list, such as sorted(value)"),
    **dict.fromkeys(("bytes", "bytearray"), "a string or a number, such as value.decode()"),
}
"""What to return instead of the types that client libraries often use."""


def encode_completion(
    invoke: int,
    reply: object,
    time_ns: int,
    texts: Translation | None = None,
    asked: tuple[str, Value] = ("", None),
    *,
    client: Client | None = None,
) -> tuple[Complete, bytes]:
    """Return the record that completes an operation, and its bytes.

    An invalid reply, or one whose value is not JSON, makes the outcome unknown: it can neither be
    trusted nor stored.

    invoke: the journal index of the operation's invocation.
    texts: set if the run sends strings to the system in place of the workload's numbers. It turns
        the strings in the reply back into numbers, and describes any that came back damaged.
    asked: the operation's function and key.
    client: the client that replied, so that the error can name its method.
    """
    try:
        if not isinstance(reply, Ok):
            record = _make_error_record(invoke, reply, time_ns)
        elif texts is None or reply.value is None:
            record = _make_ok_record(invoke, reply, time_ns, reply.value)
        else:
            result, damage = texts.result(*asked, reply.value)
            record = _make_ok_record(invoke, reply, time_ns, result)
            if damage is not None:
                record = structs.replace(record, error=one_line(damage))
        return record, encode(record)
    except (ValueError, TypeError, RecursionError) as error:
        record = make_unknown_record(
            invoke, describe_bad_reply(client, asked[0], _add_advice(str(error))), time_ns
        )
        return record, encode(record)


def describe_bad_reply(client: Client | None, f: str, problem: str) -> str:
    """Return the error text for an invalid reply, with the location of the method that made it.

    That is the client's `invoke` if the user wrote it, and otherwise the method named `f`.
    """
    if client is None:
        return BAD_REPLY + problem

    unwrapped = getattr(client, "__wrapped__", client)
    has_built_in_invoke = is_harness_module(getattr(unwrapped.invoke, "__module__", None) or "")
    method = unwrapped.invoke
    if has_built_in_invoke:
        method = getattr(unwrapped, f, method)
    location = definition_location(method)
    return f"{BAD_REPLY}{problem} ({location})" if location else BAD_REPLY + problem


def _add_advice(problem: str) -> str:
    """Add what to return instead, if the problem is a type that `require_value` refuses."""
    name, separator, _ = problem.partition(f" is not {type_names}")
    if not separator:
        return problem
    instead = _CONVERSIONS.get(name, "None, a bool, a number, a string, a list or a dict")
    return f"the type {name} is not JSON; return {instead}"


def make_unknown_record(invoke: int, error: str, time_ns: int) -> Complete:
    """Return the record of an operation whose outcome is unknown."""
    return Complete(invoke=invoke, outcome="info", time_ns=time_ns, error=one_line(error))


def encode_push(
    session: int, f: str, key: Value, value: Value, now_ns: int
) -> tuple[Observe | Note, bytes]:
    """Return the record of a push, and its bytes; a note if the push cannot be stored."""
    try:
        record: Observe | Note = Observe(
            session=session,
            f=f,
            time_ns=now_ns,
            key=require_value(key),
            value=require_value(value),
        )
        return record, encode(record)
    except (ValueError, TypeError, RecursionError) as error:
        text = one_line(f"a push to session {session} cannot be kept: {error}")
        record = Rule.LOST_OBSERVATION.record(text).to_note(now_ns)
        return record, encode(record)


def describe_exception(error: BaseException) -> str:
    """Return the text for an exception that escaped a client, with its line if it is a bug."""
    return one_line(client_error_text(error))


def one_line(text: object) -> str:
    """Return a text that can be stored: of bounded length, without secrets or lone surrogates."""
    masked = mask_text(str(text)[: 2 * ERROR_LIMIT])
    return masked[:ERROR_LIMIT].encode("utf-8", "backslashreplace").decode()


def _make_error_record(invoke: int, reply: object, time_ns: int) -> Complete:
    if isinstance(reply, Fail):
        error = one_line(reply.error)
        return Complete(invoke=invoke, outcome="fail", time_ns=time_ns, error=error)
    if isinstance(reply, Info):
        return make_unknown_record(invoke, reply.error, time_ns)
    raise TypeError(f"{type(reply).__name__} is not Ok, Fail or Info")


def _make_ok_record(invoke: int, reply: Ok, time_ns: int, value: Value) -> Complete:
    context = reply.context
    version = reply.version
    if type(value) not in _SCALARS:
        value = require_value(value)

    # Most replies have only a value, and need no further checks.
    if version is None and context is None and reply.applied is True and reply.served_by is None:
        return Complete(invoke=invoke, outcome="ok", time_ns=time_ns, result=value)

    if context is not None:
        context = require_value(context)
    if version is not None and (type(version) is not int or version not in _INT64):
        raise TypeError(f"version {version!r} is not a 64-bit integer")
    if type(reply.applied) is not bool:
        raise TypeError(f"applied is {reply.applied!r} and not a boolean")
    if reply.served_by is not None and not isinstance(reply.served_by, str):
        raise TypeError(f"served_by is {reply.served_by!r} and not the name of a node")
    return Complete(
        invoke=invoke,
        outcome="ok",
        time_ns=time_ns,
        result=value,
        applied=reply.applied,
        version=version,
        context=context,
        served_by=reply.served_by,
    )
