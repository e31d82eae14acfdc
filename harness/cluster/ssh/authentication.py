"""Proves to an sshd who the user is, in as many steps as its `AuthenticationMethods` demand.

A server may demand several credentials, such as a key and then a password. When it accepts one but
needs more, it names the methods that may follow (RFC 4252, section 5.1). Each key is tried at most
once, and so is each of the two methods that send the password.
"""

import contextlib
import threading
from collections.abc import Callable, Mapping, Sequence
from functools import partial

import paramiko

_AGENT_LOCK = threading.Lock()
_KEY = "publickey"
_PASSWORD = "password"
_PROMPTS = "keyboard-interactive"

_Attempt = Callable[[], list[str]]
"""Offers one key or the password. If that is accepted, it returns the methods that may follow."""


class LoginRefusedError(Exception):
    """A login that no retry will complete. Its text says why, and `advice` what to do."""

    def __init__(self, why: str, advice: str) -> None:
        super().__init__(f"{why}; {advice}")
        self.why = why
        self.advice = advice


def log_in(
    transport: paramiko.Transport, user: str, keys: Sequence[paramiko.PKey], password: str | None
) -> None:
    """Log in. Raises: AuthenticationException if no key is accepted, or LoginRefusedError."""
    untried = _list_attempts(transport, user, keys, password)
    allowed = [*untried]  # until the server names its methods, assume that it allows all of ours
    has_passed_a_step = False
    while method := _choose_method(untried, allowed):
        attempt = untried[method][0]
        try:
            allowed = attempt()
            has_passed_a_step = True
        except paramiko.BadAuthenticationType as error:
            # The server does not allow this method now. It may in a later step, so the attempt
            # stays in `untried`.
            allowed = error.allowed_types
            continue
        except paramiko.AuthenticationException as error:
            if is_timeout(error) or not transport.is_active():
                raise
            if method != _KEY:  # further attempts could lock the account
                why = f"the password of {user} is not accepted"
                raise LoginRefusedError(why, "check the variable of `password_env`") from error

        if transport.is_authenticated():
            return
        del untried[method][0]

    if _KEY in allowed and not has_passed_a_step:
        raise paramiko.AuthenticationException("Authentication failed.")
    raise _explain_missing_credential(allowed, "also demands" if has_passed_a_step else "demands")


def _list_attempts(
    transport: paramiko.Transport, user: str, keys: Sequence[paramiko.PKey], password: str | None
) -> dict[str, list[_Attempt]]:
    """Return the attempts that we can make with each method, the preferred method first."""
    attempts: dict[str, list[_Attempt]] = {
        _KEY: [partial(_offer_key, transport, user, key) for key in keys]
    }
    if password is not None:
        answer_prompts = partial(_answer_prompts, password)
        attempts[_PASSWORD] = [partial(transport.auth_password, user, password, fallback=False)]
        attempts[_PROMPTS] = [partial(transport.auth_interactive, user, answer_prompts)]
    return attempts


def _choose_method(untried: Mapping[str, Sequence[_Attempt]], allowed: Sequence[str]) -> str | None:
    """Return the first allowed method that has an attempt left, or None."""
    for method, attempts in untried.items():
        if method in allowed and attempts:
            return method
    return None


def is_timeout(error: paramiko.AuthenticationException) -> bool:
    """Return whether the server did not answer in time; paramiko has no class for that."""
    return "timeout" in str(error)


def _offer_key(transport: paramiko.Transport, user: str, key: paramiko.PKey) -> list[str]:
    # An SSH agent has one connection, so only one thread may use it at a time.
    with _AGENT_LOCK if isinstance(key, paramiko.AgentKey) else contextlib.nullcontext():
        return transport.auth_publickey(user, key)


def _answer_prompts(
    password: str, _title: str, _instructions: str, prompts: Sequence[tuple[str, bool]]
) -> list[str]:
    """Answer the prompts for a password. A run logs in often, so one-time codes cannot work."""
    for prompt, is_echoed in prompts:
        if is_echoed or "password" not in prompt.lower():
            why = f"its sshd asks {prompt.strip()!r}, and only a password can be given"
            raise LoginRefusedError(why, "let this user log in with keys")
    return [password] * len(prompts)


def _explain_missing_credential(allowed: Sequence[str], verb: str) -> LoginRefusedError:
    """Return the error for a server that allows only methods for which we have nothing left."""
    if _KEY in allowed:
        credential = "another key"
        advice = "add it to `key`, or as an IdentityFile"
    elif _PASSWORD in allowed or _PROMPTS in allowed:
        credential = "a password"
        advice = "name its variable with `password_env` in an inventory"
    else:
        credential = repr(",".join(allowed))
        advice = "let this user log in with keys"
    return LoginRefusedError(f"its sshd {verb} {credential}", advice)
