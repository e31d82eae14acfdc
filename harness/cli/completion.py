"""Shell completion: names in the catalogue, planted bugs and stored runs."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from itertools import islice
from pathlib import Path

import click
from click.shell_completion import CompletionItem

RUNS_SHOWN = 200

Completer = Callable[[click.Context, click.Parameter, str], list[CompletionItem]]


def names_of(role: str) -> Completer:
    """Return a completer for names of a role, also in comma-separated lists, and for files."""

    def complete(_: click.Context, __: click.Parameter, typed: str) -> list[CompletionItem]:
        from splitbrain import catalog  # noqa: PLC0415 - slow to import

        names = catalog.names(role)
        before, comma, last = typed.rpartition(",")
        kinds = catalog.cluster_kinds().items() if role == "cluster" else ()

        # Do not offer names that are in the list already, or kinds of cluster that are chosen by a
        # pattern such as HOSTS.toml instead of by their name.
        excluded = {*before.split(","), *(name for name, kind in kinds if kind.patterns)}
        offered = {name: text for name, text in names.items() if name not in excluded}
        return _matching(offered, last, before + comma) or _file(typed)

    return complete


def bugs(_: click.Context, __: click.Parameter, typed: str) -> list[CompletionItem]:
    """Complete the names of planted bugs."""
    from splitbrain import catalog  # noqa: PLC0415

    return _matching({bug.name: bug.promise for bug in catalog.bugs()}, typed)


def findings(_: click.Context, __: click.Parameter, typed: str) -> list[CompletionItem]:
    """Complete the names of known findings."""
    from splitbrain import catalog  # noqa: PLC0415

    return _matching({item.name: item.summary for item in catalog.findings()}, typed)


def runs(context: click.Context, _: click.Parameter, typed: str) -> list[CompletionItem]:
    """Complete the names of runs below the store, the newest first; if none match, paths."""
    store = Path(context.params.get("store") or "store")
    names: list[str] = []
    with suppress(OSError):
        journals = (path.parent for path in store.glob("*/*/journal"))
        directories = [run for run in journals if not run.is_symlink()]
        directories.sort(key=lambda run: run.name, reverse=True)  # names begin with the time
        names = [run.relative_to(store).as_posix() for run in directories]
    latest = ["latest"] if (store / "latest").exists() else []
    matching = (name for name in [*latest, *names] if name.startswith(typed))
    return [CompletionItem(name) for name in islice(matching, RUNS_SHOWN)] or _file(typed)


def files(_: click.Context, __: click.Parameter, typed: str) -> list[CompletionItem]:
    """Complete paths, which the shell does itself."""
    return _file(typed)


def _matching(names: Mapping[str, str], typed: str, before: str = "") -> list[CompletionItem]:
    return [
        CompletionItem(before + name, help=text)
        for name, text in names.items()
        if name.startswith(typed)
    ]


def _file(typed: str) -> list[CompletionItem]:
    return [CompletionItem(typed, type="file")]
