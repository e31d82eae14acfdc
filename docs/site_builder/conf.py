"""Sphinx's settings. The source directory is the repository, since pages link beyond docs/."""

from typing import Any

from sphinx.application import Sphinx
from sphinx.environment import BuildEnvironment

from site_builder.api_reference import as_paragraphs, as_python, with_entries
from site_builder.example_files import files_named_in, with_example_files
from site_builder.listings import with_listings
from site_builder.menu import menu_of
from splitbrain import __version__

project = "splitbrain"
release = __version__
extensions = ["myst_parser", "sphinx.ext.autodoc"]

root_doc = "README"
source_suffix = {".md": "markdown"}
include_patterns = [
    "README.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "benchmarks/**",
    "decisions/**",
    "docs/**",
    "examples/README.md",
    "examples/*/README.md",
    "system_under_test/**",
]
exclude_patterns = [".*", "**/.*", "build", "store"]

myst_heading_anchors = 6  # at every level, named as on a git host
smartquotes = False  # it would turn the -- of an option into a dash
highlight_language = "text"
default_role = "code"  # docstrings mark code with single backticks
suppress_warnings = [
    "misc.highlighting_failure",  # CSV has no lexer, and excerpts need not parse
    "ref.python",  # two classes are named Trace
]

autodoc_default_options = {"members": True, "undoc-members": True, "special-members": "__call__"}
autodoc_member_order = "bysource"
python_maximum_signature_line_length = 88  # what fits the theme's column
toc_object_entries_show_parents = "hide"

html_theme = "furo"
html_title = f"splitbrain {release}"
html_extra_path = ["index.html"]
html_copy_source = False
html_show_copyright = False

_API_PAGE = "docs/reference/python-api"


def _add_directives(app: Sphinx, page: str, source: list[str]) -> None:
    if page == _API_PAGE:
        source[0] = with_entries(source[0])
    if page.startswith("examples/"):
        source[0] += files_named_in(app.srcdir / f"{page}.md")
    source[0] = with_listings(page, with_example_files(source[0])) + menu_of(page)


def _drop_members_from_contents(_app: Sphinx, environment: BuildEnvironment) -> None:
    """Leave the API's names in the list of its contents, but not their members.

    `tocdepth` would only hide them, and Sphinx would still copy them for the menu of every page.
    """
    (title,) = environment.tocs[_API_PAGE]
    _, sections = title
    for section in sections:
        for names in section.children[1:]:
            for name in names:
                del name[1:]


def _format_docstring(*event: Any) -> None:  # noqa: ANN401 - only its last item matters
    lines = event[-1]
    lines[:] = as_paragraphs(lines)


def _format_signature(*event: Any) -> tuple[str, str] | None:  # noqa: ANN401 - as above
    signature, returns = event[-2:]
    return (as_python(signature), returns) if signature else None


def setup(app: Sphinx) -> None:
    """Register what changes pages as they are read."""
    app.connect("source-read", _add_directives)
    app.connect("env-updated", _drop_members_from_contents)
    app.connect("autodoc-process-docstring", _format_docstring)
    app.connect("autodoc-process-signature", _format_signature)
