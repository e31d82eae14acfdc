"""Keeps secrets out of stored plans and faults, which must still replay.

The problem: a replay needs the password of an option or of a command, but people upload their runs.

The method: a *reference* stands for each secret, such as `${SPLITBRAIN_SECRET_5E0C#5e0c91...}`. The
digits are the secret, encrypted with this user's own key (`user_secret.py`). So their own
replays need nothing. Elsewhere the value comes from the variable that the reference names.
"""

import base64
import hashlib
import hmac
import json
import os
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.value import Value
from splitbrain.util.masking import (
    REFERENCE,
    add_secrets,
    learn_secrets,
    mask_value,
    may_have_secret,
    replace_secrets,
)
from splitbrain.util.user_secret import read_user_secret

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESSIV

_PASSWORD = "SPLITBRAIN_PASSWORD"
_BLOCK = 32
"""Secrets are padded to a multiple of this length."""
_DATA_UNDER_TEST = frozenset(
    {"operations", "images", "history", "write", "key", "argument", "result"}
)
_ONLY_SHOWN = frozenset({"line", "error", "handling", "test"})
_PARCELS = frozenset({"content", "stdin"})
"""These fields of steps have their bytes in base64."""
_USERS_OWN = frozenset({"options", "parameters", "cluster_options", "params", "env"})
"""Below these fields, users choose the keys, which then mean none of the above."""

_encode = msgspec.json.Encoder(enc_hook=str).encode
_without_key: dict[str, str | int] = {}
"""By reference, the secrets of a user who has nowhere to keep a key."""


def conceal(value: Value) -> Value:
    """Return a plan or its faults, as JSON, with a reference in place of each secret."""
    if not _is_suspect(value):
        return value
    learn_inputs(value)  # a secret that one step names may stand without a name in another
    concealed: Value = _change_inputs(
        value, lambda item, name: replace_secrets(item, _make_reference, name), shown=mask_value
    )
    return concealed


def learn_inputs(value: Value) -> None:
    """Learn the secrets in a plan or in a part of one, such as a step."""

    def learn(item: object, name: str) -> object:
        learn_secrets({name: item})
        return item

    if _is_suspect(value):
        _change_inputs(value, learn)


def reveal(value: Value) -> Value:
    """Undo `conceal`. References stay if their secrets cannot be had here."""
    if not _is_suspect(value):
        return value
    revealed: Value = _change_inputs(value, lambda item, _: _map_texts(item, _reveal_text))
    return revealed


def require_revealed(value: Value) -> None:
    """Check that a plan has all its secrets, and learn them. Raises: UsageError."""
    missing: dict[str, str] = {}

    def inspect(item: Any, name: str) -> Any:  # noqa: ANN401 - any JSON
        for place, variable in _list_references(item, name):
            missing.setdefault(variable, place)
        return item

    learn_inputs(value)
    if _is_suspect(value):
        _change_inputs(value, inspect)
    if missing:
        places = ", ".join(f"{variable} (for {place})" for variable, place in missing.items())
        message = "the run has secrets that only the user who made it can read, on that machine"
        raise UsageError(message, advice=f"put them into the environment: {places}")


def _is_suspect(value: Value) -> bool:
    """Return False for what has neither a secret nor a reference, as nearly every plan."""
    if may_have_secret(value):
        return True
    encoded = _encode(value)
    return b"${SPLITBRAIN_" in encoded or b'{"data":"' in encoded  # the latter is a parcel


def _change_inputs(
    value: Any,  # noqa: ANN401 - any JSON
    change: Callable[[Any, str], Any],
    name: str = "",
    shown: Callable[[Any], Any] = lambda item: item,
) -> Any:  # noqa: ANN401
    """Apply a function to the parts of a plan that set up a run, each with its name.

    shown: is applied to those that only reports use.
    """
    if name in _DATA_UNDER_TEST or value is None or isinstance(value, int | float):
        return value
    if name in _ONLY_SHOWN:
        return shown(value)
    if name in _PARCELS and isinstance(value, dict) and isinstance(value.get("data"), str):
        with suppress(ValueError):
            text = base64.b64decode(value["data"]).decode(errors="surrogateescape")
            data = str(change(text, name)).encode(errors="surrogateescape")
            return {**value, "data": base64.b64encode(data).decode()}
    if isinstance(value, dict) and name not in _USERS_OWN:
        return {key: _change_inputs(item, change, key, shown) for key, item in value.items()}
    if isinstance(value, list | tuple) and not any(isinstance(item, str) for item in value):
        return [_change_inputs(item, change, "", shown) for item in value]
    return change(value, name)


def _map_texts(value: Value, change: Callable[[str], Value]) -> Value:
    if isinstance(value, dict):
        return {key: _map_texts(item, change) for key, item in value.items()}
    if isinstance(value, list):
        return [_map_texts(item, change) for item in value]
    return change(value) if isinstance(value, str) else value


def _list_references(value: Value, name: str) -> Iterator[tuple[str, str]]:
    """Yield the key under which each reference stands, and its variable."""
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _list_references(item, key)
    elif isinstance(value, list | tuple):
        for item in value:
            yield from _list_references(item, name)
    elif isinstance(value, str):
        yield from ((name, found[1]) for found in REFERENCE.finditer(value))


def _reveal_text(text: str) -> Value:
    if whole := REFERENCE.fullmatch(text):
        return _look_up(whole)  # it may be a number
    return REFERENCE.sub(lambda found: str(_look_up(found)), text)


def _look_up(reference: re.Match[str]) -> str | int:
    from cryptography.exceptions import InvalidTag  # noqa: PLC0415 - slow to import

    secret = _without_key.get(reference[0]) or os.environ.get(reference[1])
    with suppress(OSError, ValueError, InvalidTag):
        secret = json.loads(_make_cipher().decrypt(bytes.fromhex(reference[2]), None))
    if secret is None or secret == "":
        return reference[0]
    add_secrets([str(secret)])
    return secret


def _make_reference(secret: str | int) -> str:
    if isinstance(secret, str) and REFERENCE.search(secret):
        return secret
    text = json.dumps(secret)
    try:
        digits = _make_cipher().encrypt(f"{text}{' ' * (-len(text) % _BLOCK)}".encode(), None).hex()
    except OSError:
        digits = ""
    is_password = secret == os.environ.get(_PASSWORD)
    number = digits[:4].upper() or f"{_number_without_key(secret):04X}"
    reference = f"${{{_PASSWORD if is_password else f'SPLITBRAIN_SECRET_{number}'}#{digits}}}"
    if not digits:
        _without_key[reference] = secret
    return reference


def _number_without_key(secret: str | int) -> int:
    earlier = [*dict.fromkeys(_without_key.values())]
    return earlier.index(secret) if secret in earlier else len(earlier)


def _make_cipher() -> AESSIV:
    """Return a cipher that gives equal secrets equal references. Raises: OSError."""
    from cryptography.hazmat.primitives.ciphers.aead import AESSIV  # noqa: PLC0415 - slow to import

    return AESSIV(hmac.digest(read_user_secret(), b"secrets of plans", hashlib.sha512))
