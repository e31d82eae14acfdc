"""Renders HTML templates with all values escaped and a strict content security policy."""

import base64
import hashlib
import pickle
from contextlib import suppress
from functools import cache
from importlib.resources import files
from typing import Any

import jinja2
import platformdirs

from splitbrain.util.own_folder import is_own

_OPTIONS: dict[str, Any] = {
    "autoescape": True,
    "undefined": jinja2.StrictUndefined,
    "trim_blocks": True,
    "lstrip_blocks": True,
}


def html(
    template: str, *, style: str, script: str = "", asks_server: bool = False, **values: object
) -> str:
    """Render a template; no value can become markup.

    style, script: the only ones that the page may use; the template inserts them. asks_server: the
    script may send requests to the page's own server.
    """
    policy = [
        "default-src 'none'",
        "img-src data:",
        f"style-src '{_digest(style)}'",
        f"script-src '{_digest(script)}'",
        *(["connect-src 'self'"] if asks_server else []),
        "base-uri 'none'",
        "form-action 'none'",
    ]
    assets = {"policy": "; ".join(policy), "style": style, "script": script}
    return str(_template(template).render(**assets, **values))


@cache
def asset(package: str, *names: str) -> str:
    """Return the concatenated text of files in a package."""
    texts = ((files(package) / name).read_text(encoding="utf-8") for name in names)
    return "".join(texts)


@cache
def _template(text: str) -> jinja2.Template:
    """Return a compiled template. Compiling takes longer than a small test, so keep the result."""
    # Jinja compiles again if the text, or the version of Python, differs from the cached one.
    name = hashlib.sha256(f"{jinja2.__version__} {_OPTIONS} {text}".encode()).hexdigest()
    environment = jinja2.Environment(loader=jinja2.DictLoader({name: text}), **_OPTIONS)
    folder = platformdirs.user_cache_path("splitbrain") / "templates"
    with suppress(OSError, EOFError, pickle.UnpicklingError):  # it is read-only, or damaged
        folder.mkdir(parents=True, exist_ok=True)
        # Jinja executes what it finds there, and the cache may be in a folder such as /tmp.
        if is_own(folder.parent.lstat()) and is_own(folder.lstat()):
            bytecode = jinja2.FileSystemBytecodeCache(str(folder))
            return environment.overlay(bytecode_cache=bytecode).get_template(name)
    return environment.from_string(text)


def _digest(text: str) -> str:
    digest = hashlib.sha256(text.encode()).digest()
    return f"sha256-{base64.b64encode(digest).decode()}"
