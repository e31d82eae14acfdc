"""Corrects the replay command on the page of a run that was copied to another directory.

Workers perform many runs in temporary directories, and write their pages there. Drawing such a page
again would mean reading the whole run, so only the path in its command is replaced.
"""

import html
import os
import re
import shlex
from pathlib import Path

from splitbrain.engine.store.run_directory import RunDirectory

_PAGE = "report.html"
_PATH_IN_COMMAND = re.compile(rb'(?<=<code id="replay">splitbrain run --replay )[^<]*')


def correct_page_command(run: Path, named_as: Path | None = None) -> None:
    """Make a run's page name the run's directory, or another path. Raises: StoreError."""
    try:
        page = (run / _PAGE).read_bytes()
    except FileNotFoundError:
        return

    word = os.fsencode(html.escape(shlex.quote(str(named_as or run))))
    RunDirectory(run).write(_PAGE, _PATH_IN_COMMAND.sub(lambda _: word, page, count=1))
