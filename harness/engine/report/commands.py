"""The commands that reports tell people to type; each can be pasted into a shell."""

from contextlib import suppress
from pathlib import Path

from splitbrain.engine.report.glyphs import UNICODE, Glyphs


def command_line(*words: object, glyphs: Glyphs = UNICODE) -> str:
    """Return a command of splitbrain, with each word quoted."""
    return " ".join(["splitbrain", *map(glyphs.argument, words)])


def command_to_repeat(path: Path, *, is_run: bool = True, glyphs: Glyphs = UNICODE) -> str:
    """Return the command that repeats a stored run, or checks a history file again."""
    return command_line(*(("run", "--replay") if is_run else ("check",)), path, glyphs=glyphs)


def short_path(path: Path) -> Path:
    """Return a path relative to the working directory, if it is below that."""
    with suppress(OSError, ValueError):
        return path.relative_to(Path.cwd())
    return path
