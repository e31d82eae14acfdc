"""Builds and caches the harness's own box, the disk image from which Vagrant creates machines.

The script build.sh assembles the box from Debian packages, either with debootstrap as root or in a
container. A suite is a Debian release, such as bookworm. The name of a cached box contains its
seal, a hash of the build files, so that a change to those files causes a rebuild.
"""

import hashlib
import os
import platform
import tarfile
from collections.abc import Callable, Iterator, Mapping
from importlib import resources
from importlib.resources.abc import Traversable
from pathlib import Path

from splitbrain.cluster.agent.tool import errors_as
from splitbrain.cluster.embedded.network_namespace import machine_network
from splitbrain.cluster.programs import has_program, run_program, try_tool
from splitbrain.cluster.vagrant.as_root import can_become_root, run_as_root
from splitbrain.core.errors import SetupError
from splitbrain.releases.architecture import ARCHITECTURES, VARIABLE, architecture

BUILD_PROGRAMS = ("debootstrap", "mkfs.ext4", "qemu-img")
"""What a build without a container needs."""
_ENGINES = {"docker": "start Docker", "podman": "podman machine init; podman machine start"}
"""The container engines in the order in which build.sh tries them, and how to start each on a
Mac."""
_ENGINE_LIMIT_S = 30.0
_BUILD_LIMIT_S = 3600.0
_BOOT_FILES = ("vmlinuz", "initrd.img")
_PACKAGE = "vagrant_files"
_EXECUTABLES = ("build.sh", "place.sh", "qemu-tcg.sh", "init", "dhcp")


def cached_box(cache: Path, suite: str, provider: str = "libvirt") -> Path:
    """Return where this version of the box for a release of Debian is, once it is built."""
    suffix = "" if provider == "libvirt" else f"-{provider}"
    return cache / f"{suite}-{architecture()}-{box_seal()}{suffix}.box"


def builds_with_debootstrap() -> bool:
    """Return whether this machine can build the box without a container."""
    has_tools = platform.system() == "Linux" and all(map(has_program, BUILD_PROGRAMS))
    return has_tools and can_become_root()


def find_container_engine() -> str | None:
    """Return the container engine that answers this user, if any."""
    for engine in _ENGINES:
        completed = try_tool((engine, "info"), limit_s=_ENGINE_LIMIT_S)
        if completed is not None and completed.returncode == 0:
            return engine
    return None


def check_build_tools() -> list[tuple[str, str]]:
    """Return what is missing to build the box, and how to get it."""
    if architecture() not in ARCHITECTURES:
        what = f"a box for this processor, {architecture()}: the built one is for x86-64 or ARM"
        return [(what, "name a Debian box for it: export SPLITBRAIN_BOX=FILE-OR-URL")]
    if builds_with_debootstrap() or find_container_engine():
        return []

    fix = "splitbrain doctor --fix --cluster vagrant"
    if platform.system() != "Linux":
        start_commands = [start for engine, start in _ENGINES.items() if has_program(engine)]
        advice = start_commands[0] if start_commands else fix
        return [("a running Docker or Podman, once, for building the box", advice)]
    if absent := [name for name in BUILD_PROGRAMS if not has_program(name)]:
        return [(f"for building the box: {', '.join(absent)}; or else Docker or Podman", fix)]
    advice = f"in a terminal, as a user who may use sudo: {fix}; or start Docker or Podman"
    return [("sudo, once, for building the box", advice)]


def ensure_box(
    cache: Path, files: Path, log: Path, report: Callable[[str], None], suite: str = "bookworm"
) -> Path:
    """Return the box for libvirt. Unless it is cached, build it and the box for VirtualBox."""
    path = cached_box(cache, suite)
    if not path.is_file():
        report("building the box from Debian packages: a minute or three, once")
        script = (str(files / "box" / "build.sh"), str(path))
        variables = build_variables(cache, suite)
        if builds_with_debootstrap():
            purpose = "build the box with debootstrap"
            run_as_root(script, variables, purpose=purpose, log=log, report=report)
        else:
            # This thread may be in a private network namespace. The build downloads packages, so it
            # runs in the machine's own network.
            with machine_network():
                run_program(
                    ("sh", *script),
                    limit_s=_BUILD_LIMIT_S,
                    log=log,
                    environment={**os.environ, **variables},
                    on_line=report,
                    what="build.sh",
                )
        drop_old_boxes(cache)
    return path


def build_variables(cache: Path, suite: str) -> Mapping[str, str]:
    """Create the cache folder, and return the environment variables for build.sh.

    The script may run as root. Creating the folder here makes it belong to the current user.
    """
    with errors_as(SetupError, f"the cache {cache} cannot be used"):
        cache.mkdir(parents=True, exist_ok=True)
    return {
        "SPLITBRAIN_BOX_CACHE": str(cache / "packages"),
        "SPLITBRAIN_BOX_SUITE": suite,
        VARIABLE: architecture(),
    }


def drop_old_boxes(cache: Path) -> None:
    """Delete the boxes that other versions of the harness have built."""
    seal = box_seal()
    # The pattern matches the names that contain any seal, a fixed number of hexadecimal digits.
    for box in cache.glob(f"*-{'[0-9a-f]' * len(seal)}*.box"):
        if seal not in box.name:
            box.unlink(missing_ok=True)


def extract_kernel(box: Path, folder: Path) -> Path:
    """Extract a box's kernel and initrd, which QEMU can boot directly, and return their folder.

    Raises: SetupError if the box is damaged.
    """
    folder.mkdir(parents=True, exist_ok=True)
    errors = (OSError, KeyError, tarfile.TarError)
    advice = f"remove it, and it will be rebuilt: rm {box}"
    reporting_damage = errors_as(SetupError, f"the box {box} is damaged", errors, advice=advice)
    with reporting_damage, tarfile.open(box) as archive:
        for name in _BOOT_FILES:
            member = archive.extractfile(name)
            assert member is not None
            (folder / name).write_bytes(member.read())
    return folder


def copy_files(target: Path) -> Path:
    """Copy the packaged Vagrantfile and scripts to a folder, replacing older copies.

    Raises: SetupError when they cannot be written.
    """
    # libvirt passes no environment variables to the wrapper of QEMU. So there is one copy for each
    # architecture, and the wrapper reads the architecture from its own file name.
    emulators = [
        (f"qemu-tcg-{name}", _locate_packaged_files() / "qemu-tcg.sh") for name in ARCHITECTURES
    ]
    with errors_as(SetupError, f"the Vagrantfile cannot be copied to {target}"):
        for name, source in (*_walk(_locate_packaged_files(), ""), *emulators):
            path = target / name
            path.parent.mkdir(parents=True, exist_ok=True)
            temporary = path.with_name(f".{path.name}.new")
            temporary.write_bytes(source.read_bytes())
            temporary.chmod(0o755 if source.name in _EXECUTABLES else 0o644)
            temporary.replace(path)
    return target


def packaged_file(name: str) -> str:
    """Return the path of a packaged Vagrant file, for a program that only reads it."""
    return str(_locate_packaged_files() / name)


def box_seal() -> str:
    """Return a short hash of everything from which a box is built."""
    digest = hashlib.sha256()
    for name, source in sorted(_walk(_locate_packaged_files() / "box", "")):
        digest.update(name.encode() + b"\0" + source.read_bytes() + b"\0")
    return digest.hexdigest()[:12]


def _locate_packaged_files() -> Traversable:
    return resources.files("splitbrain") / _PACKAGE


def _walk(folder: Traversable, prefix: str) -> Iterator[tuple[str, Traversable]]:
    """Yield each file below a folder, with its relative path appended to `prefix`."""
    for entry in folder.iterdir():
        name = f"{prefix}{entry.name}"
        if entry.is_dir():
            if entry.name != "__pycache__":
                yield from _walk(entry, f"{name}/")
        else:
            yield name, entry
