"""Reads symbols in Rust's mangling "v0", which recent compilers use by default."""

import re

import pycxxfilt

_TYPE_ARGUMENTS = re.compile(r"(?:::|(?<=\w))<[^<>]*>")
"""Matches the innermost ones, as in `Log<u8>` and `apply::<u8>`."""


def demangle_v0(symbol: str) -> str | None:
    """Return a function's name without type arguments; None if the symbol is no whole one of v0.

    The name is spelled as with the older mangling, so that it does not depend on the compiler:
    `<kv::Log<u8>>::commit::{closure#0}` becomes `kv::Log::commit::{{closure}}`.
    """
    if not symbol.startswith("_R"):
        return None
    try:
        name: str | None = pycxxfilt.demangle(symbol.partition(".")[0])
    except ValueError:
        return None
    if not name:
        return None
    name = name.replace(" -> ", " ")  # the arrow of a function type is no bracket
    while (shorter := _TYPE_ARGUMENTS.sub("", name)) != name:
        name = shorter
    name = re.sub(r"^<(\w+::[\w:]+)>", r"\1", name)
    return re.sub(r"\{closure#\d+\}", "{{closure}}", name)
