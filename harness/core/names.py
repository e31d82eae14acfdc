"""Names from users: parses lists of them, suggests similar ones, and makes file names of them."""

import re
from collections.abc import Iterable
from difflib import get_close_matches

from splitbrain.core.errors import UsageError

SHORT = 200
"""A list of names of up to this many characters is printed in full. A longer one is replaced by the
command that lists the names, if there is such a command."""
LONG = 400
"""A printed list of names is cut after about this many characters."""


def did_you_mean(name: str, known: Iterable[str], *, listing: str = "", also: str = "") -> str:
    """Return the end of an "unknown name" message: similar names, or the known ones.

    listing: a command with which the user can list all known names, if there is one.
    also: text about other possibilities, which is appended as it is if no name is similar.
    """
    names = list(known)
    similar = get_close_matches(name, names) or _find_by_prefix(name, names)
    listing_hint = f"`{listing}` lists all"
    if similar:
        suggestion = f"did you mean {' or '.join(similar)}?"
        return f"{suggestion} ({listing_hint})" if listing else suggestion

    name_list = ", ".join(names)
    if listing and len(name_list) > SHORT:
        return listing_hint + also
    if len(name_list) > LONG and len(names) > 1:
        fitting_count = name_list.count(", ", 0, LONG)
        shown = names[: max(1, fitting_count)]
        name_list = f"{', '.join(shown)} and {len(names) - len(shown)} more"
    return f"there are {name_list}{also}" if names else f"there are none{also}"


def _find_by_prefix(name: str, names: Iterable[str]) -> list[str]:
    """Return the names that are abbreviations of a name, or the other way round."""
    return [
        candidate
        for candidate in names
        if candidate and name and (candidate.startswith(name) or name.startswith(candidate))
    ]


_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")


def file_name(name: str) -> str:
    """Return a safe file name for a name; equal names give equal file names."""
    cleaned = re.sub(r"[^A-Za-z0-9_.-]", "_", name)[:64]
    return cleaned if _NAME.fullmatch(cleaned) else f"x{cleaned.lstrip('._-')}"


def listed_names(given: str | Iterable[str], called: str) -> tuple[str, ...]:
    """Split texts such as "kill,pause" at commas, and return each name once, in order.

    called: what error messages call the list.
    Raises: UsageError for an empty name.
    """
    texts = (given,) if isinstance(given, str) else tuple(map(str, given))
    names = [name.strip() for text in texts for name in text.split(",")]
    if "" in names:
        raise UsageError(f"{called} {','.join(texts)!r} is not a list of names such as `one,other`")
    return tuple(dict.fromkeys(names))


def listed_kinds(given: str | Iterable[str], called: str) -> tuple[str, ...]:
    """Return the names of nemeses; the name `none` means no faults.

    Raises: UsageError for an empty name, or if `none` is combined with other names.
    """
    names = listed_names(given, called)
    if "none" in names and len(names) > 1:
        message = f"{called} {','.join(names)!r}: `none` cannot be combined with other names"
        raise UsageError(message)
    return () if names == ("none",) else names
