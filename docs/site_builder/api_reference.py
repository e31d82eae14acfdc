"""Reads the public names from docs/reference/python-api.md, and has autodoc describe them."""

import importlib
import inspect
import re
from pathlib import Path

PAGE = Path(__file__).parents[1] / "reference/python-api.md"
_ITEM = re.compile(r"^- `(splitbrain[\w.]*)`: (.*)\n", re.MULTILINE)
_FIELD = re.compile(r"(\w+(?:, \w+)*): ")
_LIST = re.compile(f"(?:{_ITEM.pattern})+", re.MULTILINE)


def public_names(text: str) -> list[tuple[str, str]]:
    """Return the module and name of everything in the lists of a text."""
    return [
        (module, name)
        for module, names in _ITEM.findall(text)
        for name in re.findall(r"`(\w+)`", names)
    ]


def listed(module: str) -> set[str]:
    """Return the public names of a module."""
    return {name for home, name in public_names(PAGE.read_text()) if home == module}


def with_entries(page: str) -> str:
    """Return the page with autodoc's directives in place of its lists of names."""
    return _LIST.sub(lambda names: "".join(_entry(*pair) for pair in public_names(names[0])), page)


def as_paragraphs(docstring: list[str]) -> list[str]:
    """Return the lines of a docstring with a paragraph for each `name: meaning`.

    reStructuredText would run them together, and refuse their hanging indentation.
    """
    lines: list[str] = []
    in_field = False
    for line in docstring:
        if field := _FIELD.match(line):
            in_field = True
            lines += ["", f"**{field[1]}**: {line[field.end() :]}"]
        else:
            in_field = in_field and bool(line)
            lines.append(line.lstrip() if in_field else line)
    return lines


def as_python(signature: str) -> str:
    """Replace defaults such as `<factory>`: Sphinx links types only in what it can parse."""
    signature = re.sub(r"<class '([\w.]+)'>", r"\1", signature)
    return re.sub(r"<\w(?:[^<>]|<\w+>)*>", "...", signature)


def _entry(module: str, name: str) -> str:
    item = getattr(importlib.import_module(module), name)
    if inspect.isclass(item):
        directive = f".. autoclass:: {module}.{name}"
        if name.endswith("Protocol"):  # users only construct these
            directive += "\n   :no-members:"
        else:
            foreign = [base.__name__ for base in item.__mro__ if not _is_ours(base)]
            directive += f"\n   :inherited-members: {', '.join(foreign)}"
    elif inspect.isfunction(item):
        directive = f".. autofunction:: {module}.{name}"
    else:
        directive = f".. autodata:: {module}.{name}"
    return f"```{{eval-rst}}\n{directive}\n```\n\n"


def _is_ours(base: type) -> bool:
    return base.__module__.startswith("splitbrain")
