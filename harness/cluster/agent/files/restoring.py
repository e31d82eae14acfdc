"""Replaces all that is in the data directories by the files of a crash image.

A sweep restores hundreds of images, of which each differs little from the one before. So the node
keeps the packed contents of the last image, and leaves a file alone if it has not changed since it
was restored, and is wanted again.
"""

from __future__ import annotations

import base64
import io
import json
import os
import shutil
import struct
import time
import zlib
from pathlib import Path
from typing import Any

from .. import paths
from ..tool import RefusedError
from . import ownership
from .known_files import list_xattrs
from .shared_folders import refuse_shared

_CONTENTS = paths.VOLATILE / "image"
_STAMPS = paths.VOLATILE / "image.json"
_CHUNK = struct.Struct("<QQ")
"""The offset and the length of the data that follows, as `core/crash_states.py` packs them."""
_AGE_NS = 50_000_000
"""A file without times looks older than a tick of the kernel, so that a write changes them."""


def restore(request: dict[str, Any]) -> dict[str, Any]:
    """Restore an image while no daemon runs.

    request: "folders": the daemon that declares each data directory; "files" and "contents": as
    in a `NodeImage`. Raises: RefusedError, before any change, if a file lies elsewhere.
    """
    for folder, daemon in request["folders"].items():
        refuse_shared(folder, daemon)
        ownership.declare(folder)
    roots = {os.path.realpath(folder) for folder in request["folders"]}
    files = request["files"]
    _require_within(files, roots)
    _keep_contents(request["contents"], {file["digest"] for file in files if "digest" in file})

    stamps = paths.read_json(_STAMPS) or {}
    wanted = {file["path"]: file for file in files}
    for root in sorted(roots):
        Path(root).mkdir(parents=True, exist_ok=True)
        _remove_others(Path(root), wanted, stamps, roots)
    for file in files:
        _make(file)
    for file in files:  # only now, since each new name has changed the time of its folder
        if "times_ns" in file:
            os.utime(file["path"], ns=(*file["times_ns"],), follow_symlinks=False)
    stamps = {file["path"]: _stamp(file) for file in files if file["kind"] == "file"}
    paths.write_whole(_STAMPS, json.dumps(stamps))
    return {}


def _require_within(files: list[dict[str, Any]], roots: set[str]) -> None:
    """Require that no path leaves the data directories, not even through a symbolic link."""
    kinds = dict.fromkeys(roots, "folder")
    for file in files:
        path = file["path"]
        parent, name = os.path.split(path)
        is_root = path in roots and file["kind"] == "folder"
        is_new = path not in kinds and name not in ("", ".", "..")
        is_inside = is_new and kinds.get(parent) == "folder"
        # A "file" that is a hard link of a symbolic link would get its mode through that link.
        is_alike = "same_as" not in file or kinds.get(file["same_as"]) == file["kind"]
        if not ((is_root or is_inside) and is_alike):
            raise RefusedError(f"the image has {path}, which is in none of the `data_dirs`")
        kinds[path] = file["kind"]


def _keep_contents(new: dict[str, str], digests: set[str]) -> None:
    """Store the new contents, and delete those that this image does not have."""
    _CONTENTS.mkdir(exist_ok=True)
    for path in list(_CONTENTS.iterdir()):
        if path.name not in digests:
            path.unlink()
    for digest in digests:
        if not digest.isalnum() or not (digest in new or (_CONTENTS / digest).exists()):
            raise RefusedError(f"the image lacks the content {digest}")
        if digest in new:
            (_CONTENTS / digest).write_bytes(base64.b64decode(new[digest]))


def _stamp(file: dict[str, Any]) -> str:
    """Return a text that changes with what is wanted at a path, and with what is there."""
    status = os.lstat(file["path"])
    return f"{file} {status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"


def _remove_others(
    folder: Path, wanted: dict[str, Any], stamps: dict[str, str], roots: set[str]
) -> None:
    for path in list(folder.iterdir()):
        file = wanted.get(str(path))
        if path.is_symlink() or not path.is_dir():
            is_kept = file and path.lstat().st_nlink == 1 and stamps.get(str(path)) == _stamp(file)
            if not is_kept:
                path.unlink()
        elif (file and file["kind"] == "folder") or str(path) in roots or path.is_mount():
            _remove_others(path, wanted, stamps, roots)
        else:
            shutil.rmtree(path)


def _make(file: dict[str, Any]) -> None:
    path = Path(file["path"])
    if file["kind"] == "folder":
        path.mkdir(exist_ok=True)
    elif os.path.lexists(path):
        return
    elif "same_as" in file:
        os.link(file["same_as"], path, follow_symlinks=False)
    elif file["kind"] == "symlink":
        path.symlink_to(file["target"])
    else:
        chunks = io.BytesIO(zlib.decompress((_CONTENTS / file["digest"]).read_bytes()))
        with path.open("xb") as output:
            while head := chunks.read(_CHUNK.size):
                offset, length = _CHUNK.unpack(head)
                output.seek(offset)
                output.write(chunks.read(length))
            output.truncate(file.get("size", 0))
        os.utime(path, ns=(time.time_ns() - _AGE_NS,) * 2)
    os.lchown(path, *file["owner"])
    if file["kind"] != "symlink":
        for name in list_xattrs(file["path"]):
            os.removexattr(path, name)
        for name, value in file.get("xattrs", ()):
            os.setxattr(path, name, base64.b64decode(value))
        path.chmod(file["mode"] & 0o7777)
