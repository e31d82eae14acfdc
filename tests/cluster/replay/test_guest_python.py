"""The emulated machine gets this Python with all that it loads, wherever that is installed."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

import pytest

from splitbrain.cluster.replay import guest_files, image
from splitbrain.cluster.replay.loaded_files import at_real_paths, libraries_of, with_links

pytestmark = pytest.mark.linux


def _build(target: Path, source: str, *flags: str | Path) -> Path:
    if shutil.which("cc") is None:
        pytest.skip("needs a C compiler")
    target.parent.mkdir(parents=True, exist_ok=True)
    argv = ("cc", "-o", target, "-xc", "-", "-xnone", *flags)
    subprocess.run(argv, input=source, text=True, check=True)
    return target


def _library(path: Path, source: str, *flags: str | Path) -> Path:
    """Build `path` as a link to a file with a longer version, as libraries are installed."""
    real = path.with_name(f"{path.name}.0")
    _build(real, source, "-shared", "-fPIC", f"-Wl,-soname,{path.name}", *flags)
    path.symlink_to(real.name)
    return path


@pytest.mark.thorough
def test_a_module_gets_the_libraries_that_its_interpreter_finds_for_it(tmp_path: Path):
    """As with conda: only the interpreter says where the libraries of a wheel's module are."""
    top = tmp_path / "with space"
    inner = _library(top / "lib/libinner.so.1", "int inner(void) { return 1; }")
    outer = _library(
        top / "lib/libouter.so.1", "int inner(void); int outer(void) { return inner(); }", inner
    )
    _library(top / "lib/libunused.so.1", "int unused;")
    source = "int outer(void); int module(void) { return outer(); }"
    module = _build(top / "packages/module.so", source, "-shared", "-fPIC", outer)
    search = "-Wl,--disable-new-dtags,-rpath,$ORIGIN/../lib"
    program = _build(top / "bin/python", "int main(void) { return 0; }", search)
    (top / "packages/text.so").write_text("INPUT(-lc)")

    found = libraries_of(program, [top / "packages/text.so", module])
    assert {path.name for path in found if path.parent == top / "lib"} == {
        *("libinner.so.1", "libinner.so.1.0", "libouter.so.1", "libouter.so.1.0")
    }
    assert "libc.so.6" in {path.name for path in libraries_of(program, [])}


def test_a_path_comes_with_every_link_on_its_way(tmp_path: Path):
    (tmp_path / "real/deep").mkdir(parents=True)
    (tmp_path / "real/file").touch()
    (tmp_path / "real/name").symlink_to("file")
    (tmp_path / "short").symlink_to(tmp_path / "real/deep")
    (tmp_path / "loop").symlink_to("loop")

    def names(paths: Iterable[Path]) -> list[str]:
        return [str(path.relative_to(tmp_path)) for path in paths]

    assert names(with_links(tmp_path / "short/../name")) == [
        *("short", "real/deep", "real/name", "real/file")
    ]
    assert names(with_links(tmp_path / "loop")) == []
    (tmp_path / "real/deep/link").symlink_to("../file")
    assert names(at_real_paths([tmp_path / "short/link"])) == [
        *("short", "real/deep", "real/deep/link")
    ]


def test_a_library_of_a_package_may_lead_to_a_file_of_none(monkeypatch: pytest.MonkeyPatch):
    """`ldconfig` points a package's link at the newest version, whoever has installed that."""
    link = next(path for path in Path("/usr/lib").glob("*/libz.so.1") if path.is_symlink())
    monkeypatch.setattr(guest_files, "files_of", lambda _: [str(link)])
    monkeypatch.setattr(guest_files, "public_settings", lambda _: ())
    assert {link, link.resolve()} <= {*guest_files._files_of_packages(["zlib1g"])}


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_every_file_that_this_python_maps_is_copied():
    script = """
import bz2, ctypes, hashlib, lzma, sqlite3, ssl, zlib, msgspec, numpy
print(open("/proc/self/maps").read())
"""
    environment = {"LC_ALL": "C", "PATH": os.environ["PATH"]}
    maps = subprocess.check_output((sys.executable, "-c", script), env=environment, text=True)
    mapped = {
        Path(line[line.index("/") :])
        for line in maps.splitlines()
        if " r-xp " in line and "/" in line
    }
    assert Path(sys.executable).resolve() in mapped
    assert mapped - {*guest_files._python_files()} == set()


def test_another_build_of_python_gets_another_image(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(image, "qemu_version", lambda: "7")
    monkeypatch.setattr(image, "sources_hash", lambda: "same")
    monkeypatch.setattr(image, "versions", lambda _: ())
    monkeypatch.setattr(image, "python_packages", lambda: ())
    before = image._content_hash((), (), "")
    monkeypatch.setattr(sys, "version", f"{sys.version} built again")
    assert image._content_hash((), (), "") != before
