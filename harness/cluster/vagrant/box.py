"""The harness's own box, built from Debian packages, and the files from which it is built."""

from __future__ import annotations

import hashlib
import tarfile
from collections.abc import Callable, Iterator, Mapping
from importlib import resources
from importlib.resources.abc import Traversable
from pathlib import Path

from splitbrain.cluster.agent.tool import errors_as
from splitbrain.cluster.vagrant.as_root import run_as_root
from splitbrain.core.errors import SetupError

_TRIAL = ("vmlinuz", "initrd.img")


def cached_box(cache: Path, suite: str, provider: str = "libvirt") -> Path:
    """Return where this version of the box for a release of Debian is, once it is built."""
    return cache / f"{suite}-{box_seal()}{'' if provider == 'libvirt' else f'-{provider}'}.box"


def built_box(
    cache: Path, files: Path, log: Path, report: Callable[[str], None], suite: str = "bookworm"
) -> Path:
    """Return the box for libvirt; build it, and that for VirtualBox, unless they are cached."""
    path = cached_box(cache, suite)
    if not path.is_file():
        report("building the box from Debian packages: a minute or three, once")
        script = (str(files / "box" / "build.sh"), str(path))
        purpose = "build the box with debootstrap"
        run_as_root(script, build_variables(cache, suite), purpose=purpose, log=log, report=report)
        drop_old_boxes(cache)
    return path


def build_variables(cache: Path, suite: str) -> Mapping[str, str]:
    """Return the settings of build.sh. The cache is created, so that it belongs to this user."""
    with errors_as(SetupError, f"the cache {cache} cannot be used"):
        cache.mkdir(parents=True, exist_ok=True)
    return {"SPLITBRAIN_BOX_CACHE": str(cache / "packages"), "SPLITBRAIN_BOX_SUITE": suite}


def drop_old_boxes(cache: Path) -> None:
    """Delete the boxes that other versions of the harness have built."""
    seal = box_seal()
    for box in cache.glob(f"*-{'[0-9a-f]' * len(seal)}*.box"):
        if seal not in box.name:
            box.unlink(missing_ok=True)


def trial_image(box: Path, folder: Path) -> Path:
    """Extract kernel and initrd, to start them directly. Raises: SetupError if it is damaged."""
    folder.mkdir(parents=True, exist_ok=True)
    errors = (OSError, KeyError, tarfile.TarError)
    advice = f"remove it, and it will be rebuilt: rm {box}"
    damaged = errors_as(SetupError, f"the box {box} is damaged", errors, advice=advice)
    with damaged, tarfile.open(box) as archive:
        for name in _TRIAL:
            member = archive.extractfile(name)
            assert member is not None
            (folder / name).write_bytes(member.read())
    return folder


_PACKAGE = "vagrant_files"
_PROGRAMS = ("build.sh", "place.sh", "qemu-tcg.sh", "init", "dhcp")


def copy_files(target: Path) -> Path:
    """Copy all files, replacing existing ones. Raises: SetupError when they cannot be written."""
    with errors_as(SetupError, f"the Vagrantfile cannot be copied to {target}"):
        for name, source in _walk(_source(), ""):
            path = target / name
            path.parent.mkdir(parents=True, exist_ok=True)
            fresh = path.with_name(f".{path.name}.new")
            fresh.write_bytes(source.read_bytes())
            fresh.chmod(0o755 if path.name in _PROGRAMS else 0o644)
            fresh.replace(path)
    return target


def packaged_file(name: str) -> str:
    """Return the path of one of these files, for a program that only reads it."""
    return str(_source() / name)


def box_seal() -> str:
    """Return a short hash of everything from which a box is built."""
    digest = hashlib.sha256()
    for name, source in sorted(_walk(_source() / "box", "")):
        digest.update(name.encode() + b"\0" + source.read_bytes() + b"\0")
    return digest.hexdigest()[:12]


def _source() -> Traversable:
    return resources.files("splitbrain") / _PACKAGE


def _walk(folder: Traversable, prefix: str) -> Iterator[tuple[str, Traversable]]:
    for item in folder.iterdir():
        name = f"{prefix}{item.name}"
        if item.is_dir():
            if item.name != "__pycache__":
                yield from _walk(item, f"{name}/")
        else:
            yield name, item
