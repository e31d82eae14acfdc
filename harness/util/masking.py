"""Masks secrets in whatever is stored or printed.

The problem: a password may turn up anywhere, as when a daemon logs its settings or a driver quotes
its address in an error. But it may also be "1" or "postgres", and masking that everywhere would
ruin reports, or hide from a checker the very line that it looks for.

The method: the shapes of `passwords.py` are always masked. In addition, this process *learns* the
secrets of its environment, of plans, of daemons and of steps. Those that are *distinct*, which
means that they can hardly occur with another meaning, are masked wherever they stand. So is
what an ellipsis leaves of one: pytest and the nodes shorten texts before they get here.

Few places need to call this module: the writers of the store, the collector of logs, `safe` for all
that reports show, and the reports of pytest. The data under test is never masked in the store.
"""

import base64
import json
import os
import re
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache, lru_cache
from itertools import repeat
from typing import Any
from urllib.parse import quote, unquote

import msgspec

from splitbrain.util.passwords import (
    CLUES,
    Span,
    find_secrets,
    find_secrets_in_items,
    find_secrets_in_value,
    has_clue,
    join_spans,
)
from splitbrain.util.sources import is_in_sources

MASK = "***"
REFERENCE = re.compile(r"\$\{(SPLITBRAIN_(?:PASSWORD|SECRET_[\dA-F]{4}))#([\da-f]*)\}")
"""Stands for a secret in a stored plan (`util/concealed.py`). A stranger's plan must not get at
any other variable."""

type Replace = Callable[[str | int], str]
"""Returns what is to stand for a secret."""

_LEAST_LENGTH = 6
_LEAST_LENGTH_OF_NUMBER = 12
_LEAST_LENGTH_OF_LINE = 16
_WORDS = re.compile(r"[A-Za-z][a-z]*(?:[-_. ][a-z]+)*|[A-Z_]+")
_LONGEST_LINE_BYTES = 1 << 20
_LONGEST_CACHED = 2000
_ELLIPSIS = re.compile(r"(?:\.\.\.|…) ?")


class _Known:
    """The secrets that this process has learned. Any thread may read and add."""

    def __init__(self) -> None:
        self.secrets: frozenset[str] = frozenset()
        self.names: frozenset[str] = frozenset()
        """Texts whose parts have a meaning of their own, such as the names of nodes."""
        self.spellings: tuple[str, ...] = ()
        """Those of the distinct secrets."""
        self._variables: frozenset[tuple[str, str]] = frozenset()
        self._lock = threading.Lock()

    def add(self, secrets: Iterable[str] = (), names: Iterable[str] = ()) -> None:
        new_secrets, new_names = {*secrets} - self.secrets, {*names} - self.names
        if not new_secrets and not new_names:
            return
        with self._lock:
            self.secrets |= new_secrets
            self.names |= new_names
            forms = {form for it in self.secrets if self.is_distinct(it) for form in _spell(it)}
            self.spellings = tuple(sorted(forms))
            _mask_short_text.cache_clear()

    def add_environment(self) -> None:
        variables = frozenset(os.environ.items())
        for name, value in variables - self._variables:
            self.add(value[begin:end] for begin, end in find_secrets_in_value(value, name))
        self._variables = variables

    def has_clue(self, text: str) -> bool:
        return has_clue(text) or any(find_spellings(text, self.spellings))

    def is_distinct(self, secret: str) -> bool:
        has_letter = any(map(str.isalpha, secret))
        if len(secret) < (_LEAST_LENGTH if has_letter else _LEAST_LENGTH_OF_NUMBER):
            return False
        if any(secret in name for name in self.names):
            return False
        # Our code has every word that decides something: verdicts, options, signs of a crash.
        return not (_WORDS.fullmatch(secret) and is_in_sources(secret))

    def renew_lock(self) -> None:
        self._lock = threading.Lock()


@cache
def _get_known() -> _Known:
    known = _Known()
    os.register_at_fork(after_in_child=known.renew_lock)
    known.add(names=[os.environ.get(name, "") for name in ("HOME", "PWD")])
    known.add_environment()
    return known


def learn_secrets(value: object) -> None:
    """Remember the secrets at any depth of a value, such as options or the words of a command."""
    add_secrets(list_secrets(value))


def add_names(names: Iterable[str]) -> None:
    """Remember names of nodes, files and the like. A secret within one of them is not distinct."""
    _get_known().add(names=names)


def learn_environment() -> None:
    """Remember the secrets of variables that were set since this process began."""
    _get_known().add_environment()


def add_secrets(secrets: Iterable[str]) -> None:
    """Remember texts that are known to be secrets."""
    _get_known().add(filter(None, secrets))


def get_secrets() -> frozenset[str]:
    """Return all secrets that were learned, including those that are not distinct."""
    return _get_known().secrets


def is_distinct(secret: str) -> bool:
    """Return whether a secret can hardly occur with another meaning."""
    return _get_known().is_distinct(secret)


def get_spellings() -> Sequence[str]:
    """Return the texts that are masked wherever they stand."""
    return _get_known().spellings


def list_secrets(value: object, name: str = "") -> list[str]:
    """Return the secrets that their shape gives away, at any depth of a value."""
    found: list[str] = []

    def note(secret: str | int) -> str:
        found.append(str(secret))
        return MASK

    if may_have_secret({name: value}):
        replace_secrets(value, note, name, spellings=())
    return found


def mask_text(text: str) -> str:
    """Return a text with `MASK` in place of each secret."""
    return _mask_short_text(text) if len(text) <= _LONGEST_CACHED else _mask_text(text)


def may_have_secret(value: object) -> bool:
    """Return False if a value or a struct certainly has none. This is much quicker than masking."""
    try:
        text = msgspec.json.encode(value).decode()
    except TypeError, ValueError, RecursionError:
        return True
    return _get_known().has_clue(text.replace('","', " "))  # as the words of a command


def mask_value[T](value: T) -> T:
    """Return a JSON value with the same structure and numbers, and its texts masked."""
    if not may_have_secret(value):
        return value
    masked: T = replace_secrets(value, lambda _: MASK, has_secret_numbers=False)
    return masked


def mask_struct[T: msgspec.Struct](struct: T) -> T:
    """Like `mask_value`, for a struct."""
    return msgspec.convert(mask_value(msgspec.to_builtins(struct)), type(struct))


def mask_options(options: Mapping[str, Any]) -> dict[str, Any]:
    """Like `mask_value`, for what users have set. There a number can be a password too."""
    references = [found[0] for found in REFERENCE.finditer(repr(options))]
    spellings = [*get_spellings(), *references]
    masked: dict[str, Any] = replace_secrets(options, lambda _: MASK, spellings=spellings)
    return masked


def mask_bytes(data: bytes) -> bytes:
    """Return the lines of a log masked. Only those with a clue are decoded, which is quick."""
    lowered = data.lower()
    line_ends: dict[int, int] = {}
    known = [text.encode(errors="surrogateescape").lower() for text in get_spellings()]
    for clue in (*CLUES, *(re.compile(re.escape(text)) for text in known if text in lowered)):
        end = 0
        while found := clue.search(lowered, end):
            end = lowered.find(b"\n", found.start()) + 1 or len(data)
            line_ends[lowered.rfind(b"\n", 0, found.start()) + 1] = end

    parts = []
    position = 0
    for begin, end in sorted(line_ends.items()):
        line = _mask_text(data[begin:end].decode(errors="surrogateescape"))
        parts += [data[position:begin], line.encode(errors="surrogateescape")]
        position = end
    return b"".join([*parts, data[position:]])


def mask_pieces(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Like `mask_bytes`, for a log that comes in pieces, which may end within a secret."""
    rest = b""
    for piece in pieces:
        data = rest + piece
        end = data.rfind(b"\n") + 1
        if len(data) - end > _LONGEST_LINE_BYTES:
            end = len(data)
        rest = data[end:]
        yield mask_bytes(data[:end])
    yield mask_bytes(rest)


def replace_secrets(
    value: object,
    replace: Replace,
    name: str = "",
    *,
    spellings: Sequence[str] | None = None,
    has_secret_numbers: bool = True,
) -> Any:  # noqa: ANN401 - any JSON
    """Return a value with the secrets at any depth replaced. Keys of objects stay.

    name: the key under which the value stands, which may make it a secret.
    spellings: what is a secret wherever it stands; by default `get_spellings`.
    """

    def change(item: object, key: str, spans: Sequence[Span] | None = None) -> object:
        if isinstance(item, Mapping):
            return {key: change(part, str(key)) for key, part in item.items()}
        if isinstance(item, list | tuple):
            if any(isinstance(part, str) for part in item):
                parts = [*map(change, item, repeat(""), find_secrets_in_items(item))]
            else:
                parts = [change(part, "") for part in item]
            return parts if isinstance(item, list) else tuple(parts)
        if type(item) is str:
            found = find_secrets_in_value(item, key) if spans is None else spans
            return _replace_spans(item, [*found, *find_spellings(item, spellings)], replace)
        if has_secret_numbers and type(item) is int and (spans or find_secrets_in_value(item, key)):
            return replace(item)
        return item

    return change(value, name)


def find_spellings(text: str, spellings: Sequence[str] | None = None) -> Iterator[Span]:
    """Yield where a text has distinct secrets, or else these spellings; whole or cut."""
    for spelling in get_spellings() if spellings is None else spellings:
        at = text.find(spelling)
        while at >= 0:
            yield at, at + len(spelling)
            at = text.find(spelling, at + len(spelling))
        if spelling[:_LEAST_LENGTH] in text or spelling[-_LEAST_LENGTH:] in text:
            yield from _find_cut_ends(text, spelling)


def mask_spans(text: str, spans: Sequence[Span]) -> str:
    """Return a text with `MASK` in place of some parts."""
    return _replace_spans(text, spans, lambda _: MASK)


def _find_cut_ends(text: str, spelling: str) -> Iterator[Span]:
    """Yield where a spelling's beginning precedes an ellipsis, and where its end follows one."""
    lengths = range(len(spelling) - 1, _LEAST_LENGTH - 1, -1)
    for ellipsis in _ELLIPSIS.finditer(text):
        begin, end = ellipsis.span()
        if head := next((it for it in lengths if text.endswith(spelling[:it], 0, begin)), 0):
            yield begin - head, begin
        if tail := next((it for it in lengths if text.startswith(spelling[-it:], end)), 0):
            yield end, end + tail


def _mask_text(text: str) -> str:
    text = REFERENCE.sub(MASK, text)
    return mask_spans(text, [*find_secrets(text), *find_spellings(text)])


_mask_short_text = lru_cache(maxsize=4096)(_mask_text)


def _replace_spans(text: str, spans: Sequence[Span], replace: Replace) -> str:
    if not spans:
        return text
    parts = []
    position = 0
    for begin, end in join_spans(spans):
        parts += [text[position:begin], replace(text[begin:end])]
        position = end
    return "".join([*parts, text[position:]])


def _spell(secret: str) -> Iterator[str]:
    """Yield a secret as URLs, JSON, Python, shells, base64 and recorded messages write it."""
    if "\n" in secret:  # logs are masked line by line
        lines = map(str.strip, secret.splitlines())
        yield from (it for it in lines if len(it) >= _LEAST_LENGTH_OF_LINE and "-----" not in it)
        return
    data = secret.encode(errors="surrogateescape")
    forms = (
        *(secret, unquote(secret), quote(data, safe=""), secret.replace("'", "'\"'\"'")),
        *(json.dumps(secret)[1:-1], json.dumps(secret, ensure_ascii=False)[1:-1]),
        *(repr(secret)[1:-1], repr(data)[2:-1], base64.b64encode(data).decode().rstrip("=")),
        re.sub(r"[^!-~]+", " ", secret).strip(),
    )
    yield from (form for form in forms if len(form) >= _LEAST_LENGTH)
