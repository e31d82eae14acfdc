"""Writes a crash image as archives, so that users can start their own server on its files."""

import tarfile
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path

from splitbrain.core.crash_states import IMAGE_FOLDER, NodeImage, StoredFile, unpack
from splitbrain.core.names import file_name
from splitbrain.engine.store.run_directory import store_errors
from splitbrain.util.private_folder import make_private_folder


def write_archives(images: Mapping[str, NodeImage], run: Path) -> None:
    """Write NODE.tar.gz for each node. Its paths are those on the node, without the first slash."""
    folder = run / IMAGE_FOLDER
    with store_errors(run):
        make_private_folder(folder)  # few users may read the originals
        for node, image in images.items():
            with tarfile.open(folder / f"{file_name(node)}.tar.gz", "w:gz", compresslevel=1) as tar:
                for file in image.files:
                    _add(tar, file, image.contents)


def _add(archive: tarfile.TarFile, file: StoredFile, contents: Mapping[str, bytes]) -> None:
    member = tarfile.TarInfo(file.path.lstrip("/"))
    member.mode, member.mtime = file.mode & 0o777, int(time.time())
    member.uid, member.gid = file.owner
    if file.times_ns is not None:
        member.mtime = file.times_ns[1] / 1e9
    member.pax_headers = {
        f"SCHILY.xattr.{name}": value.decode(errors="surrogateescape")
        for name, value in file.xattrs
    }
    with tempfile.TemporaryFile() as content:
        if file.same_as is not None:
            member.type, member.linkname = tarfile.LNKTYPE, file.same_as.lstrip("/")
        elif file.kind == "symlink":
            member.type, member.linkname = tarfile.SYMTYPE, file.target
        elif file.kind == "folder":
            member.type = tarfile.DIRTYPE
        else:
            for offset, data in unpack(contents[file.digest]):
                content.seek(offset)
                content.write(data)
            member.size = content.truncate(file.size)
            content.seek(0)
        archive.addfile(member, content)
