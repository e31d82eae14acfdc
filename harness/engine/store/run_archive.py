"""Packs a run into a ZIP file, and unpacks such a file for the commands that take a run.

A run is unpacked into the store rather than a temporary directory, because its report prints
commands and paths that must still work afterwards. The directory is named after the content of the
archive, so each archive is unpacked only once. Archives come from other people: only regular files
are written, within limits, and the run is not sealed as one of this user's own (see `seal.py`).
"""

import hashlib
import lzma
import tempfile
import zipfile
import zlib
from collections.abc import Iterable
from pathlib import Path, PurePosixPath
from typing import IO

from splitbrain.core.errors import UsageError
from splitbrain.core.names import file_name
from splitbrain.engine.store.run_directory import is_run, store_errors
from splitbrain.engine.store.unpacking import copy_sparsely
from splitbrain.util.private_folder import make_private_folder
from splitbrain.util.untrusted_files import open_regular, readable, require_no_links

UNPACKED = "unpacked"
"""The folder of a store that holds the runs from archives."""
SIZE_LIMIT_BYTES = 4 * 1024**3
FILE_COUNT_LIMIT = 100_000
# Every Excel workbook is a ZIP file with this member.
_WORKBOOK_MEMBER = "[Content_Types].xml"
_DAMAGE = (zipfile.BadZipFile, zlib.error, lzma.LZMAError, EOFError, RuntimeError, ValueError)
"""What zipfile raises for an archive that is damaged, encrypted, or of an unknown method."""


def pack_run(run: Path, target: IO[bytes]) -> None:
    """Write a run as a ZIP file. Raises: UsageError for a symbolic link in the run."""
    require_no_links(run)
    with zipfile.ZipFile(target, "w", zipfile.ZIP_DEFLATED) as archive:
        for path in sorted(run.rglob("*")):
            if path.is_file():
                archive.write(path, Path(run.name) / path.relative_to(run))


def is_run_archive(path: Path) -> bool:
    """Return whether a path is meant as the ZIP file of a run. Workbooks are ZIP files too."""
    is_named_zip = path.suffix.lower() == ".zip"
    try:
        if not path.is_file():
            return False
        with path.open("rb") as file:
            if file.read(2) != b"PK":
                return False
            names = zipfile.ZipFile(file).namelist()
    except (OSError, *_DAMAGE):
        return is_named_zip  # `unpack_run` will then report the damage
    return bool(_find_run_folders(names)) or (is_named_zip and _WORKBOOK_MEMBER not in names)


def unpack_run(path: Path, store: Path) -> Path:
    """Unpack the run in a ZIP file into a store, and return its directory.

    Raises: UsageError unless the file is intact and has one run, StoreError if the disk is full.
    """
    try:
        with readable(path), open_regular(path) as file:
            digest = hashlib.file_digest(file, "sha256")
            archive = zipfile.ZipFile(file)
            folder = _require_one_run(archive, path)
            name = file_name(folder.name or path.stem)
            run = store / UNPACKED / f"{name}-{digest.hexdigest()[:12]}"
            with store_errors(store):
                if not is_run(run):
                    _extract(archive, folder, run)
            return run
    except UsageError:
        raise
    except _DAMAGE as error:
        raise UsageError(f"{path} cannot be unpacked: {error}", advice="fetch it again") from error


def _find_run_folders(names: Iterable[str]) -> list[PurePosixPath]:
    """Return the outermost folders with a journal: a node's data may have such a file too."""
    folders = {path.parent for path in map(PurePosixPath, names) if path.name == "journal"}
    return [folder for folder in folders if folders.isdisjoint(folder.parents)]


def _require_one_run(archive: zipfile.ZipFile, path: Path) -> PurePosixPath:
    """Return the folder of the archive's run, after checking the archive against the limits."""
    members = archive.infolist()
    size = sum(member.file_size for member in members)  # zipfile reads no more than is declared
    if size > SIZE_LIMIT_BYTES or len(members) > FILE_COUNT_LIMIT:
        message = f"{path} is too large: it holds {size:,} bytes in {len(members):,} files"
        raise UsageError(message, advice="if you trust it, unpack it yourself")

    folders = _find_run_folders(archive.namelist())
    if len(folders) != 1:
        message = f"{path} is a ZIP file with {len(folders) or 'no'} runs"
        raise UsageError(message, advice="unpack it, and name one run or history")
    return folders[0]


def _extract(archive: zipfile.ZipFile, folder: PurePosixPath, run: Path) -> None:
    """Write the files below a folder of the archive. The run appears only when it is complete."""
    make_private_folder(run.parent)
    with tempfile.TemporaryDirectory(prefix=".", dir=run.parent) as temporary:
        unfinished = Path(temporary, "run")
        make_private_folder(unfinished)
        for member in archive.infolist():
            name = PurePosixPath(member.filename)
            if folder not in name.parents or ".." in name.parts or member.is_dir():
                continue
            if name.suffix == ".html" and name.parent == folder:
                # Skip the run's HTML page. It may contain a stranger's JavaScript, and our reports
                # would tell the user to open it.
                continue
            target = unfinished / name.relative_to(folder)
            target.parent.mkdir(parents=True, exist_ok=True)
            with archive.open(member) as source:
                copy_sparsely(source, target, SIZE_LIMIT_BYTES)

        if not is_run(run):  # another process may have unpacked the same archive meanwhile
            unfinished.rename(run)
