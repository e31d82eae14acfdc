"""Writes a run with its emulated machine to one file, and reads that into another cache.

The file is a tar archive, compressed with Zstandard, whose paths are those in an image's directory.

An *image* is a directory in the cache with a machine's kernel and its saved states. The archive has
the kernel, the state from which the run began, the run's directory, and a README.
"""

import hashlib
import io
import shutil
import tarfile
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pyarrow as pa

from splitbrain.cluster.replay.image import Image, image_named
from splitbrain.cluster.replay.own_machine import OwnMachine
from splitbrain.core.errors import StoreError, UsageError
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.engine.store.seal import SEAL
from splitbrain.engine.store.unpacking import unpack
from splitbrain.util.untrusted_files import readable, require_no_links

_RUN = "run"
_ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"
_MB = 1 << 20
_LIMIT_BYTES = 16 << 30
"""The most that is unpacked from an imported file: 16 GiB."""


def export_machine(run: Path, target: Path) -> str:
    """Write the file, and return a text that says how large it is and what is in it.

    Raises: UsageError if the run has no machine or a secret is in it, StoreError if writing fails.
    """
    machine = OwnMachine.of(run)
    if machine is None:
        message = f"{run} is not a run that has recorded its emulated machine"
        raise UsageError(message, advice="only those of `--cluster replay` do")
    if machine.secrets:
        message = f"the emulated machine has what may be secret: {', '.join(machine.secrets[:5])}"
        raise UsageError(message, advice="find the failure again without these files")

    require_no_links(run)
    state = machine.require_state(run)
    image = state.image
    readme = "\n".join(_describe_export(machine, image.contents.read_text().splitlines()))
    files = {f"{_RUN}/{path.relative_to(run)}": path for path in sorted(run.rglob("*"))}
    for path in (image.contents, image.kernel, state.saved.devices, state.saved.memory):
        files[str(path.relative_to(image.path))] = path

    try:
        with (
            RunDirectory(target.parent).writing(target.name) as file,
            pa.CompressedOutputStream(file, "zstd") as stream,
            tarfile.open(fileobj=stream, mode="w|", bufsize=_MB, copybufsize=_MB) as archive,  # type: ignore[call-overload]
        ):
            archive.addfile(
                _make_tar_entry("README", len(readme.encode())), io.BytesIO(readme.encode())
            )
            for name, path in files.items():
                # The seal marks a run as made by this user at this path, so it is not exported.
                if path.is_file() and path.name != SEAL:
                    with path.open("rb") as source:
                        archive.addfile(_make_tar_entry(name, path.stat().st_size), source)
    except StoreError as error:
        # The message names the option `--store`, but the target of an export is set with `--to`.
        raise StoreError(str(error).replace("--store", "--to")) from error
    return f"{target}: {target.stat().st_size / _MB:,.0f} MB\n{readme}"


def _make_tar_entry(name: str, size: int) -> tarfile.TarInfo:
    """Return the entry of a file, without its owner and its times."""
    member = tarfile.TarInfo(name)
    member.size = size
    return member


def _describe_export(machine: OwnMachine, contents: list[str]) -> Iterator[str]:
    """Yield the lines of the README. contents: one line for each package in the image."""
    debian_count = sum(line.startswith("Debian") for line in contents)
    yield f"`splitbrain run --replay FILE --trust` repeats the run, with {machine.qemu}."
    yield "Of the computer on which it was made, the file has:"
    yield "- the run's directory: its plan with all options, its history and its logs"
    python_count = len(contents) - debian_count
    yield f"- {debian_count} Debian packages, Python with {python_count} packages, splitbrain,"
    yield "  all at the paths that they had there; `tar --zstd -xOf FILE contents` lists them"
    yield "- of /etc the links, the files that are as their packages have them, and system accounts"
    yield from (f"- {name}" for name in machine.files)
    yield "It has no other files, no keys, no passwords of accounts, and no environment variables."
    yield ""


def require_export(file: Path) -> None:
    """Check that a file begins like an exported one. Raises: UsageError if not."""
    with readable(file), file.open("rb") as source:
        if source.read(len(_ZSTD_MAGIC)) != _ZSTD_MAGIC:
            raise UsageError(f"{file} is neither a run nor a file of `export --with-machine`")


def import_machine(file: Path) -> Path:
    """Put the machine of a file into the cache, and return the directory of its run.

    Raises: UsageError if it is another kind of file or incomplete, SetupError if there is no room.
    """
    with readable(file), file.open("rb") as source:
        name = f"imported-{hashlib.file_digest(source, 'sha256').hexdigest()[:16]}"
    return image_named(name, lambda path: _unpack_image(file, path)).path / _RUN


def _unpack_image(file: Path, path: Path) -> Image:
    """Unpack an exported file into the image directory `path`, which is removed if that fails."""
    try:
        with pa.CompressedInputStream(str(file), "zstd") as stream:
            _, is_whole = unpack(stream, path, _LIMIT_BYTES)
        machine = OwnMachine.of(path / _RUN) if is_whole else None
        reason = None
    except OSError as error:
        machine = None
        reason = error.strerror
    except UsageError:
        machine = None
        reason = None

    if machine is None or not (path / machine.steps[0].state / "memory").is_file():
        shutil.rmtree(path)
        raise UsageError(f"{file} cannot be replayed: {reason or 'it is damaged or incomplete'}")

    # The image has another name in this cache, so update the run's reference to it.
    msgspec.structs.replace(machine, image=path.name).write(RunDirectory(path / _RUN))
    # The size of the machine's memory is that of the memory file of its first state. An image with
    # a placeholder size of 0 is enough to locate that file.
    placeholder_image = Image(path, 0)
    first_state = machine.state(placeholder_image, number=0)
    first_state.touch()  # marks the state as complete and recently used
    return Image(path, first_state.saved.memory.stat().st_size // _MB)
