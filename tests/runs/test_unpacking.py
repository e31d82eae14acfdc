"""Archives of nodes and of other people yield only files, below the directory, within a limit."""

import io
import tarfile

from splitbrain.engine.store.unpacking import unpack


def archive(files: dict[str, bytes | str]) -> bytes:
    """Return a tar archive, in which a text stands for a link to it."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            if isinstance(content, str):
                member.type, member.linkname = tarfile.SYMTYPE, content
                tar.addfile(member)
            else:
                member.size = len(content)
                tar.addfile(member, io.BytesIO(content))
    return buffer.getvalue()


def found(folder) -> set[str]:
    return {str(path.relative_to(folder)) for path in folder.rglob("*") if not path.is_dir()}


def test_nothing_is_written_outside(tmp_path):
    packed = archive({"link": "..", "link/a": b"1", "../b": b"2", "/var/c": b"3"})
    assert unpack(io.BytesIO(packed), tmp_path / "in", 100) == (2, True)
    assert found(tmp_path) == {"in/link/a", "in/var/c"}


def test_zeros_do_not_count(tmp_path):
    log = b"entry" + bytes(8 << 20)
    assert unpack(io.BytesIO(archive({"wal": log})), tmp_path, 1 << 20)[1]
    assert (tmp_path / "wal").read_bytes() == log


def test_no_file_is_kept_in_part(tmp_path):
    packed = archive({"small": b"1" * 10, "large": b"2" * 300_000})
    assert unpack(io.BytesIO(packed), tmp_path / "limit", 1000) == (10, False)
    assert unpack(io.BytesIO(packed[:200_000]), tmp_path / "cut", 1 << 20) == (10, False)
    assert found(tmp_path) == {"limit/small", "cut/small"}
