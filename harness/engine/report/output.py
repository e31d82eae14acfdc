"""Writes to consoles and files, and reports closed pipes and write errors."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from rich.console import Console

from splitbrain.core.errors import StoreError


@contextmanager
def buffered_output(console: Console) -> Iterator[None]:
    """Buffer everything that is printed inside, and write it in one piece.

    Raises: BrokenPipeError if the reader has closed the pipe.
    """
    with closed_pipe_raises(), console:
        yield


@contextmanager
def closed_pipe_raises() -> Iterator[None]:
    """Raise BrokenPipeError if the reader has closed the pipe, instead of ending the process.

    Rich would exit with code 1, which is the code of an invalid verdict. It leaves the console
    quiet, so that later output is discarded.
    """
    try:
        yield
    except SystemExit as error:
        if isinstance(error.__context__, BrokenPipeError):
            raise BrokenPipeError("the reader has closed the pipe") from error
        raise


def write_text(target: Path, text: str) -> None:
    """Write a file. Raises: StoreError when it cannot be written."""
    with writing(target):
        target.write_text(text, encoding="utf-8")


@contextmanager
def writing(target: Path) -> Iterator[None]:
    """Raise StoreError, which names the file, when it cannot be written."""
    try:
        yield
    except OSError as error:
        raise StoreError(f"cannot write {target}: {error.strerror}") from error
