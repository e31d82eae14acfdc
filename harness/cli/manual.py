"""The command `manual`: the pages of the manual, in a checkout as well as from the wheel."""

import re
import sys
from pathlib import Path

import click

from splitbrain.catalog.builtins import CHECKERS
from splitbrain.cli.examples import examples
from splitbrain.cli.output import console, ignoring_closed_pipe
from splitbrain.core.errors import UsageError
from splitbrain.core.exit_code import VALID

_LINK = re.compile(r"\[([^\]]+)\]\(([^):#\s]*)(?:#[^)]*)?\)")
"""A link to a file of the manual: its text, and its path without the heading."""
_EXAMPLE_FILE = re.compile(r"(?<=\n\n)\[`[^`]+`\]\(((?:\.\./)+examples/[^)]+)\)\n(?=\n|\Z)")
"""Matches a paragraph that consists only of a link to an example file, and captures its path."""
_CODE_BLOCK = re.compile(r"(^```.*?^```)", re.MULTILINE | re.DOTALL)


def folder() -> Path:
    """Return the directory `docs`: the copy in the wheel, or that of the checkout."""
    package = Path(__file__).resolve().parents[1]  # an editable install consists of links
    shipped = package / "manual_files" / "docs"
    return shipped if shipped.is_dir() else package.parent / "docs"


def pages() -> dict[str, Path]:
    """Return the file of each page by its name, such as guides/hunting or databases."""
    docs = folder()
    files = {_name(file.relative_to(docs).as_posix()): file for file in docs.rglob("*.md")}
    return dict(sorted(files.items()))


def find_page(wanted: str) -> Path:
    """Return the file of the page that has this name, or whose name ends with it.

    "checkers/NAME" also finds the page that describes a built-in checker.

    Raises: UsageError if there is no such page, or more than one.
    """
    files = pages()
    name = _name(wanted.removeprefix("docs/"))
    if name in files:
        return files[name]
    matching = [page for page in files if page.endswith(f"/{name}")]
    if len(matching) == 1:
        return files[matching[0]]
    if matching:
        message = f"several pages of the manual are called {wanted!r}"
        raise UsageError(message, advice=f"choose {' or '.join(matching)}")
    if name.startswith("checkers/") and (checker := name.removeprefix("checkers/")) in CHECKERS:
        family = CHECKERS[checker].reference.split(".")[2]  # "splitbrain.checkers.FAMILY..."
        file = files.get(f"reference/checkers/{family.replace('_', '-')}")
        return file if file and checker in file.read_text("utf-8") else files["reference/anomalies"]
    message = f"the manual has no page {wanted!r}"
    raise UsageError(message, advice="`splitbrain manual` lists the pages")


@click.command(epilog=examples("manual", "manual tutorial", "manual reference/faults --path"))
@click.argument("page", required=False)
@click.option(
    "--path",
    "wants_path",
    is_flag=True,
    help="Print the path of the page's Markdown file, or without PAGE that of the whole manual.",
)
def manual(page: str | None, *, wants_path: bool) -> int:
    """Show a page of the manual, or list the pages.

    PAGE is a name from that list, or its last part.
    """
    with ignoring_closed_pipe():
        if wants_path:
            click.echo(folder() if page is None else find_page(page))
        elif page is None:
            click.echo(_contents())
        else:
            _show(find_page(page))
    return VALID


def _name(path: str) -> str:
    """Return the name of the page at a path below `docs`; a README has that of its directory."""
    return path.removesuffix(".md").removesuffix("/README")


def _contents() -> str:
    """Return the names and titles of the pages: those of the table of contents, then the rest."""
    files = pages()
    listed = [_name(path) for _, path in _LINK.findall(files.pop("README").read_text("utf-8"))]
    titles = {
        name: files[name].read_text("utf-8").partition("\n")[0].removeprefix("# ")
        for name in (*listed, *files)
        if name in files
    }
    formatter = click.HelpFormatter(max_width=100)
    formatter.write_dl(list(titles.items()))
    return f"{formatter.getvalue()}\nTo begin: splitbrain manual tutorial"


def _show(page: Path) -> None:
    """Print a page: formatted and in a pager on a terminal, otherwise as Markdown."""
    text = _for_terminal(page)
    if not sys.stdout.isatty():
        click.echo(text, nl=False)
        return
    from rich.markdown import Markdown  # noqa: PLC0415 - slow to import

    terminal = console()
    with terminal.capture() as formatted:
        terminal.print(Markdown(text, code_theme="ansi_dark"))
    click.echo_via_pager(formatted.get())


def _for_terminal(page: Path) -> str:
    """Return the Markdown of a page, rewritten for a reader who cannot follow links.

    The content of a linked example file is inserted as a code block. A link to another page becomes
    text such as "hunts (see guides/hunting)".
    """
    names = {file: name for name, file in pages().items()}

    def insert_example(link: re.Match[str]) -> str:
        file = page.parent / link[1]
        return f"{link[0]}\n```{file.suffix[1:]}\n{file.read_text('utf-8')}```\n"

    def spell_out_link(link: re.Match[str]) -> str:
        text, path = link[1], link[2]
        if not path:
            return text  # a heading of the same page
        file = (page.parent / path).resolve()
        return f"{text} (see {names.get(file, file)})"

    # The parts alternate between prose and code blocks. Only links in prose are rewritten.
    parts = _CODE_BLOCK.split(_EXAMPLE_FILE.sub(insert_example, page.read_text("utf-8")))
    parts[::2] = [_LINK.sub(spell_out_link, prose) for prose in parts[::2]]
    return "".join(parts)
