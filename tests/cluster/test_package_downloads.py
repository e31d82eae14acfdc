"""Packages for a host of another release and architecture, with apt and a signed repository."""

import contextlib
import hashlib
import lzma
import os
import shutil
import subprocess
import tempfile
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from splitbrain.cluster import package_downloads
from splitbrain.cluster.package_downloads import download_for, unreachable_sources
from splitbrain.core.errors import RemoteError, SetupError
from splitbrain.core.host import Completed

pytestmark = pytest.mark.skipif(
    not all(map(shutil.which, ("apt-get", "gpg", "gpg-agent"))), reason="needs apt-get and gpg"
)
ENTRY = "Package: {}\nVersion: 1+b1\nArchitecture: riscv64\n{}\n\n".format
SIGN = """trap 'gpgconf --kill gpg-agent' EXIT
gpg -q --batch --passphrase '' --quick-generate-key test ed25519
gpg -q --clearsign -o dists/other/InRelease
mkdir keys; gpg --export > keys/test.gpg"""


@pytest.fixture(scope="module")
def signed(tmp_path_factory):
    """A repository in which `db` depends on `new` and `old`."""
    folder, listing = tmp_path_factory.mktemp("signed"), ""
    for name, more in {"db": "\nDepends: new, old", "new": "", "old": ""}.items():
        (folder / f"{name}+b1.deb").write_text(name)
        digest = hashlib.sha256(name.encode()).hexdigest()
        listing += ENTRY(
            name, f"Filename: {name}+b1.deb\nSize: {len(name)}\nSHA256: {digest}{more}"
        )
    (folder / "dists/other/main/binary-riscv64").mkdir(parents=True)
    release = "Codename: other\nDate: Mon, 01 Jan 2024 00:00:00 UTC\nSHA256:\n"
    for suffix, data in {"": listing.encode(), ".xz": lzma.compress(listing.encode())}.items():
        path = f"main/binary-riscv64/Packages{suffix}"
        (folder / "dists/other" / path).write_bytes(data)
        release += f" {hashlib.sha256(data).hexdigest()} {len(data)} {path}\n"
    with tempfile.TemporaryDirectory() as short_folder:
        argv = ("env", f"GNUPGHOME={short_folder}", "sh", "-ec", SIGN)
        subprocess.run(argv, input=release.encode(), cwd=folder, check=True)
    return folder


class Guest:
    """A host with the package `old`. Its apt is this machine's, confined to a folder."""

    node = "n1"

    def __init__(self, folder, uri):
        self.folder, self.has_network = folder, False
        self.put(f"deb {uri} other main\n".encode(), folder / "etc/apt/sources.list")

    def run(self, argv, *, timeout_s=30.0, check=True):
        cut = "" if self.has_network else 'Dir::Bin::Methods::http "false";'
        config = self.folder / "config"
        config.write_text(f'Dir "{self.folder}"; APT::Sandbox::User "root"; {cut}')
        done = subprocess.run(
            ("echo", "riscv64") if argv[0] == "dpkg" else argv,
            env={**os.environ, "APT_CONFIG": str(config)},
            capture_output=True,
            timeout=timeout_s,
            check=False,
        )
        if check and done.returncode:
            raise RemoteError(self.node, argv, stderr=done.stderr.decode())
        output = {"stdout": done.stdout, "stderr": done.stderr}
        return Completed(argv=argv, exit_status=done.returncode, duration_s=0, **output)

    def get(self, path):
        assert path == package_downloads.STATUS
        return ENTRY("old", "Status: install ok installed").encode()

    def put(self, data, path):
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        Path(path).write_bytes(data)


@pytest.fixture
def guest(signed, tmp_path, monkeypatch):
    shutil.copytree(signed, tmp_path / "served")
    monkeypatch.setattr(package_downloads, "_FOLDER", f"{tmp_path}/lists")
    monkeypatch.setattr(package_downloads, "_KEY_FOLDERS", [f"{tmp_path}/served/keys"])
    monkeypatch.setattr(package_downloads, "machine_network", contextlib.nullcontext)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    handler = partial(SimpleHTTPRequestHandler, directory=tmp_path / "served")
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield Guest(tmp_path, f"http://127.0.0.1:{server.server_port}")
        server.shutdown()


@pytest.fixture(params=[True, False], ids=["controller with apt", "controller without apt"])
def download(request, guest, monkeypatch):
    monkeypatch.setattr(package_downloads, "has_program", lambda _name: request.param)
    return partial(download_for, guest, unreachable_sources(guest))


def test_a_host_with_a_network_needs_no_download(guest):
    guest.has_network = True
    assert not unreachable_sources(guest)


@pytest.mark.thorough(after=1)
def test_a_host_gets_what_it_lacks_for_its_own_architecture(download, tmp_path):
    assert download(["db"]) == {"db_1+b1_riscv64.deb": b"db", "new_1+b1_riscv64.deb": b"new"}
    assert not (tmp_path / "lists").exists()


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("file", "old", "new", "reason"),
    [
        ("new+b1.deb", "new", "bad", "(?i)sum|fetch"),
        ("dists/other/InRelease", "00:00 ", "00:01 ", "sign"),
    ],
)
def test_altered_files_are_refused(download, tmp_path, file, old, new, reason):
    path = tmp_path / "served" / file
    path.write_text(path.read_text().replace(old, new))
    with pytest.raises(SetupError, match=reason) as raised:
        download(["db"])
    assert "db cannot be downloaded for its other on riscv64" in str(raised.value)


def test_a_lax_apt_of_the_controller_still_needs_signatures(guest, tmp_path, monkeypatch):
    lax = 'Acquire::AllowInsecureRepositories "true"; APT::Get::AllowUnauthenticated "true";'
    (tmp_path / "lax").write_text(lax)
    monkeypatch.setenv("APT_CONFIG", str(tmp_path / "lax"))
    index = tmp_path / "served/dists/other/InRelease"
    index.with_name("Release").write_text(index.read_text().split("\n\n")[1].split("-----")[0])
    index.unlink()
    with pytest.raises(SetupError, match="sign"):
        download_for(guest, unreachable_sources(guest), ["db"])


def test_only_a_name_of_an_architecture_reaches_the_controllers_apt(guest, monkeypatch):
    sources = unreachable_sources(guest)
    monkeypatch.setattr(package_downloads, "_output", lambda *_: 'Welcome to "n1"\nriscv64\n')
    with pytest.raises(SetupError, match="is no architecture"):
        download_for(guest, sources, ["db"])
