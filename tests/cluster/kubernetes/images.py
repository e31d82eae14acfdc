"""Write the images of the test cluster into a folder, from programs of this machine."""

import hashlib
import json
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterable
from pathlib import Path

PATH = "/usr/sbin:/usr/bin"
LEFT_OUT = shutil.ignore_patterns("test", "config-*", "lib2to3", "sitecustomize.py")


def copy(source: str | Path, root: Path) -> None:
    target = root / Path(source).relative_to("/")
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, target)


def add_programs(root: Path, programs: Iterable[str]) -> None:
    paths = [str(shutil.which(name, path=PATH)) for name in programs]
    modules = map(str, root.glob("usr/lib/python3*/lib-dynload/*.so"))
    listed = subprocess.run(("ldd", *paths, *modules), capture_output=True, text=True, check=False)
    # The loader needs its cache to find libraries outside the usual folders.
    for path in {*paths, "/etc/ld.so.cache", *re.findall(r"(/\S+) \(0x", listed.stdout)}:
        copy(path, root)


def write_image(folder: Path, name: str, programs: Iterable[str], *entrypoint: str) -> None:
    """Write an archive as `docker save` does."""
    with tempfile.TemporaryDirectory(dir=folder) as temporary:
        root = Path(temporary, "root")
        if "python3" in programs:
            library = Path("/usr/lib", Path("/usr/bin/python3").resolve().name)
            shutil.copytree(library, root / library.relative_to("/"), ignore=LEFT_OUT)
        add_programs(root, programs)
        if "busybox" in programs:
            for tool in ("sh", "cat", "chmod", "hostname", "mkdir", "mv", "sleep", "wget"):
                (root / "usr/bin" / tool).symlink_to("busybox")
        layer = Path(shutil.make_archive(f"{temporary}/layer", "tar", root))
        digest = f"sha256:{hashlib.sha256(layer.read_bytes()).hexdigest()}"
        documents = {
            "manifest.json": [
                {
                    "Config": "image.json",
                    "RepoTags": [f"localhost/{name}:1"],
                    "Layers": [layer.name],
                }
            ],
            "image.json": {
                "os": "linux",
                "architecture": subprocess.getoutput("dpkg --print-architecture"),
                "config": {"Env": [f"PATH={PATH}"], "Entrypoint": entrypoint},
                "rootfs": {"type": "layers", "diff_ids": [digest]},
            },
        }
        with tarfile.open(folder / f"{name}.tar", "w") as archive:
            archive.add(layer, layer.name)
            for file, content in documents.items():
                Path(temporary, file).write_text(json.dumps(content))
                archive.add(Path(temporary, file), file)


if __name__ == "__main__":
    into = Path(sys.argv[1])
    write_image(into, "sandbox", ["busybox"], "sleep", "1000000")
    write_image(into, "etcd", ["etcd"])  # without a shell, like the official one
    write_image(into, "redis", ["redis-server", "redis-cli", "busybox"])
    write_image(into, "splitbrain-faults", ["python3", "nft", "ip", "mount", "umount", "nsenter"])
